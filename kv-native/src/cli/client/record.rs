//! A key with its values, as all commands print it and `kv import` reads it: as JSON, or as lines of text.
//!
//! Such a *record* usually has one value: `{"key": "a", "value": "b"}`. Concurrent writes can leave several values,
//! which are listed as `siblings`, and `concurrent_delete` says that one of those writes was a delete. A record without
//! a value has `"deleted": true`. Bytes that are not text go into `key_base64` or `value_base64` instead.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kv_client::Record;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value, json};

use crate::api::v1::bodies::Base64;

/// The one form that `--json` uses for a record.
pub(crate) struct AsJson<'a>(pub(crate) &'a Record);

impl Serialize for AsJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(record) = self;
        let mut fields = text_or_base64_field("key", &record.key);
        match record.values.as_slice() {
            [] => {
                fields.insert("deleted".into(), true.into());
            }
            [value] => fields.extend(text_or_base64_field("value", value)),
            _ => {
                fields.insert("siblings".into(), siblings(record));
            }
        }

        for (name, number) in [
            ("revision", record.revision),
            ("created", record.created),
            ("version", record.version),
            ("ttl_ms", record.lifetime().map(millis)),
        ] {
            if let Some(number) = number {
                fields.insert(name.into(), number.into());
            }
        }
        if let Some(lease) = &record.lease {
            fields.insert("lease".into(), lease.clone().into());
        }
        if record.concurrent_delete {
            fields.insert("concurrent_delete".into(), true.into());
        }
        fields.serialize(serializer)
    }
}

/// The list of a record's values, each with its own lifetime.
fn siblings(record: &Record) -> Value {
    let mut siblings = Vec::new();
    for (value, lifetime) in record.values.iter().zip(&record.lifetimes) {
        let mut fields = text_or_base64_field("value", value);
        if let Some(lifetime) = lifetime {
            fields.insert("ttl_ms".into(), millis(*lifetime).into());
        }
        siblings.push(fields);
    }
    siblings.into()
}

fn millis(lifetime: Duration) -> u64 {
    lifetime.as_millis() as u64
}

/// The field `NAME` for text, which is UTF-8 without zero bytes, and otherwise `NAME_base64`.
pub(super) fn text_or_base64_field(name: &str, bytes: &Bytes) -> Map<String, Value> {
    let field = match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => (name.to_owned(), json!(text)),
        _ => (format!("{name}_base64"), json!(Base64(bytes.clone()))),
    };
    Map::from_iter([field])
}

/// One line for each value: the key, a tab and the value.
pub(super) fn lines(record: &Record) -> impl Iterator<Item = String> {
    let key = printed(&record.key);
    record.values.iter().map(move |value| format!("{key}\t{}\n", printed(value)))
}

/// Bytes as one line: text as it is, and anything else as `base64:…`. Text that itself begins with `base64:` is encoded
/// too, so that the output is never ambiguous.
pub(super) fn printed(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) && !text.starts_with("base64:") => {
            text.to_owned()
        }
        _ => format!("base64:{}", STANDARD.encode(bytes)),
    }
}

/// One line of an import, as [`AsJson`] writes it. Exports of release 0.4.0 have each key and value twice, as text and
/// in base64.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = r#"a record such as {"key": "a", "value": "b"}"#)]
struct Line {
    key: Option<String>,
    key_base64: Option<Base64>,
    value: Option<String>,
    value_base64: Option<Base64>,
    ttl_ms: Option<u64>,
    siblings: Vec<Sibling>,
    concurrent_delete: bool,
    deleted: bool,
    // The next four fields are ignored, because they describe the cluster that the record comes from.
    #[serde(rename = "revision")]
    _revision: IgnoredAny,
    #[serde(rename = "created")]
    _created: IgnoredAny,
    #[serde(rename = "version")]
    _version: IgnoredAny,
    #[serde(rename = "receipt")]
    _receipt: IgnoredAny,
    /// Read only to refuse a record that has a lease but no `ttl_ms`, whose value would otherwise never expire.
    lease: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sibling {
    value: Option<String>,
    value_base64: Option<Base64>,
    ttl_ms: Option<u64>,
}

/// Reads one line of JSON. The error says what is wrong with it.
pub(super) fn parse(line: &[u8]) -> Result<Record, String> {
    let line: Line = serde_json::from_slice(line).map_err(|error| {
        // The parser sees only one line, so its "line 1" says nothing about the position in the file.
        let reason = error.to_string().replace(" at line 1 column ", " at column ");
        if error.is_data() { reason } else { format!("it is not JSON ({reason})") }
    })?;
    let Line { value, value_base64, ttl_ms, mut siblings, concurrent_delete, .. } = line;

    let has_value = value.is_some() || value_base64.is_some();
    let forms = [has_value, !siblings.is_empty(), line.deleted];
    if forms.into_iter().filter(|is_used| *is_used).count() != 1 {
        return Err(r#"it needs exactly one of a value, siblings, and "deleted": true"#.into());
    }
    if line.lease.is_some() && ttl_ms.is_none() {
        return Err("a lease cannot be imported; give the record ttl_ms, as kv export does".into());
    }

    // A single value is read like an only sibling.
    if has_value {
        siblings.push(Sibling { value, value_base64, ttl_ms });
    }
    let key = decode_field("key", line.key, line.key_base64)?;
    let mut record = Record { key, concurrent_delete, ..Record::default() };
    for sibling in siblings {
        record.values.push(decode_field("value", sibling.value, sibling.value_base64)?);
        record.lifetimes.push(sibling.ttl_ms.map(Duration::from_millis));
    }
    Ok(record)
}

/// The bytes in the field `NAME` or `NAME_base64`. If both are given they must agree, as somebody may have edited only
/// one.
fn decode_field(name: &str, text: Option<String>, base64: Option<Base64>) -> Result<Bytes, String> {
    match (text.map(Bytes::from), base64) {
        (Some(text), Some(Base64(bytes))) if text != bytes => {
            Err(format!("{name} and {name}_base64 differ; remove one of them"))
        }
        (Some(bytes), _) | (_, Some(Base64(bytes))) => Ok(bytes),
        (None, None) => Err(format!("it has neither {name} nor {name}_base64")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_as_it_was_printed() {
        let record = Record {
            key: b"\xff\n"[..].into(),
            values: vec!["new".into(), b"\xfe"[..].into()],
            lifetimes: vec![None, Some(Duration::from_secs(5))],
            concurrent_delete: true,
            ..Record::default()
        };
        for record in [Record { key: "deleted".into(), ..Record::default() }, record] {
            assert_eq!(parse(json!(AsJson(&record)).to_string().as_bytes()), Ok(record));
        }
    }

    #[test]
    fn a_line_that_is_in_doubt_is_refused() {
        for (line, reason) in [
            (r#"{"key": "a"}"#, "exactly one of"),
            (r#"{"key": "a", "value": "b", "deleted": true}"#, "exactly one of"),
            (r#"{"value": "b"}"#, "neither key"),
            (r#"{"key": "a", "value": "b", "value_base64": "YQ=="}"#, "differ"),
            (r#"{"key": "a", "value": "b", "ttl": 5}"#, "unknown field `ttl`"),
            (r#"{"key": "a", "value": "b", "lease": "7"}"#, "ttl_ms"),
            ("a\tb", "at column 1"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
