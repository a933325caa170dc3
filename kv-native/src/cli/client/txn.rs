//! `kv txn`: sends a *transaction*, which carries out conditions, reads and writes of `strong` atomically.
//!
//! The command takes and prints the JSON of the API, except for keys. The API percent-encodes them. Here they stand as
//! they are, as in every other command, and bytes that are not text go into a field such as `key_base64`.

use std::io;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_client::http::{Method, Request};
use serde_json::Value;

use super::args::TargetArgs;
use super::record::text_or_base64_field;
use crate::api::http::query::{decoded, encoded};
use crate::cli::{Exit, input, json_line, report};

/// No node accepts more: the largest value in base64, and the JSON around it.
const TRANSACTION_BYTES_MAX: u64 = 90 << 20;

/// The fields that hold keys.
const KEY_FIELDS: [&str; 4] = ["key", "prefix", "start", "end"];

/// Runs `kv txn`.
pub(crate) fn txn(target: &TargetArgs, file: &Path) -> Result<(), Exit> {
    let is_piped = file == Path::new("-");
    let name = if is_piped { Path::new("standard input") } else { file };
    let read = if is_piped {
        input::read_text(io::stdin(), TRANSACTION_BYTES_MAX)
    } else {
        input::read_text_file(file, TRANSACTION_BYTES_MAX)
    };
    let body = read.and_then(|json| with_encoded_keys(&json)).map_err(|error| {
        Exit::misuse(format!(
            "the transaction cannot be read from {}: {error}; nothing was changed",
            name.display()
        ))
    })?;

    let request = Request::new(Method::POST, "/v1/strong/transaction").body(body);
    target.run(|client| {
        let mut outcome: Value = client.fetch(&request)?;
        decode_keys(&mut outcome);
        report(&outcome, &json_line(&outcome))
    })
}

/// The transaction with its keys as the API takes them.
///
/// This goes from string to string, and copies all else for the node to check. A tree of the whole JSON could take many
/// times its size, and would hide a field that is given twice.
fn with_encoded_keys(json: &str) -> io::Result<String> {
    let mut result = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(start) = rest.find('"') {
        result += &rest[..start];
        rest = &rest[start..];

        let from_string = rest;
        let string = take_string(&mut rest)?;
        let field = string.strip_suffix("_base64").unwrap_or(&string);
        match rest.trim_start().strip_prefix(':').map(str::trim_start) {
            Some(from_key) if KEY_FIELDS.contains(&field) && from_key.starts_with('"') => {
                rest = from_key;
                let key = key_of(&string, take_string(&mut rest)?)?;
                result += &format!(r#""{field}": "{}""#, encoded(&key));
            }
            _ => result += &from_string[..from_string.len() - rest.len()],
        }
    }
    Ok(result + rest)
}

/// Reads the JSON string with which a text begins, and moves the text past it.
fn take_string(text: &mut &str) -> io::Result<String> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter();
    let Some(Ok(string)) = strings.next() else {
        let beginning: String = text.chars().take(20).collect();
        return Err(io::Error::other(format!(
            "the string that begins with {beginning} is not JSON"
        )));
    };
    *text = &text[strings.byte_offset()..];
    Ok(string)
}

/// The bytes of a key, from the text of the field with this name.
fn key_of(name: &str, text: String) -> io::Result<Vec<u8>> {
    if !name.ends_with("_base64") {
        return Ok(text.into_bytes());
    }
    STANDARD.decode(text).map_err(|_| io::Error::other(format!("{name} is not base64")))
}

/// Gives all records in an outcome their keys as they are.
fn decode_keys(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(decode_keys),
        Value::Object(fields) => {
            if let Some(key) = fields.get("key").and_then(Value::as_str).and_then(decoded) {
                fields.remove("key");
                fields.extend(text_or_base64_field("key", &key.into()));
            }
            fields.values_mut().for_each(decode_keys);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use kv_core::primitives::rng::Rng;
    use serde_json::json;

    use super::*;

    #[test]
    fn any_key_reaches_the_node_and_returns_unchanged() {
        let pieces: [&[u8]; 10] =
            [b"%", b"20", b"\"", b"\\", b"key", b":", b" ", b"\xff", b"\0", "ä".as_bytes()];
        for seed in 0..500 {
            let mut random = Rng::new(seed);
            let mut key = Vec::new();
            for _ in 0..random.below(8) {
                key.extend(pieces[random.below(10) as usize]);
            }
            // The value looks like a field with a key, and must stay as it is.
            let value = r#""key": "a b""#;
            let mut put = text_or_base64_field("key", &key.clone().into());
            put.insert("value".into(), value.into());
            let typed = json!({ "then": [{ "put": put }] });

            let text = if seed % 2 == 0 { format!("{typed}") } else { format!("{typed:#}") };
            let mut sent: Value = with_encoded_keys(&text).unwrap().parse().unwrap();
            assert_eq!(sent["then"][0]["put"], json!({ "key": encoded(&key), "value": value }));
            decode_keys(&mut sent);
            assert_eq!(sent, typed, "seed {seed}");
        }
    }

    #[test]
    fn all_else_is_left_for_the_node_to_check() {
        for json in [r#"{"if": [], "if": [], "key": 5, "value": "key"}"#, r#"["key", "%"]"#, "{"] {
            assert_eq!(with_encoded_keys(json).unwrap(), json);
        }
        let range = with_encoded_keys(r#"{"st\u0061rt" : "/", "end_base64": "/w=="}"#);
        assert_eq!(range.unwrap(), r#"{"start": "%2F", "end": "%FF"}"#);
        assert!(with_encoded_keys(r#"{"key": "a"#).is_err());
    }
}
