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

use crate::api::http::query::{decoded, encoded};
use crate::api::v1::bodies::Base64;
use crate::api::v1::bodies::auth::KeyspaceName;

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
    let field = match as_text(bytes) {
        Some(text) => (name.to_owned(), json!(text)),
        None => (format!("{name}_base64"), json!(Base64(bytes.clone()))),
    };
    Map::from_iter([field])
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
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
    keyspace: Option<KeyspaceName>,
    key: Option<String>,
    key_base64: Option<Base64>,
    value: Option<String>,
    value_base64: Option<Base64>,
    ttl_ms: Option<u64>,
    siblings: Vec<Sibling>,
    concurrent_delete: bool,
    deleted: bool,
    // The next four fields are not stored, because they describe the cluster that the record comes from.
    revision: Option<IgnoredAny>,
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

/// What a line of an import says.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) record: Record,
    /// The keyspace that the record comes from, if the line shows that.
    pub(super) keyspace: Option<KeyspaceName>,
    pub(super) key_origin: KeyOrigin,
}

/// How a line seems to write its key. The HTTP API has records of almost the same form, but percent-encodes their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyOrigin {
    Base64,
    /// The API cannot have written the line.
    Export,
    /// The API may have written the line, but the key has no escapes.
    Plain,
    /// The API may have written the line, and `kv export` cannot.
    Http,
    /// The API may have written the line, but so may `kv export` of release 0.5.0, which names no keyspace.
    EarlierExportOrHttp,
}

impl KeyOrigin {
    /// Whether the line shows that its input is not from the API.
    pub(super) fn rules_out_http(self) -> bool {
        matches!(self, Self::Base64 | Self::Export)
    }
}

impl Line {
    /// `json` is the text of this line.
    fn key_origin(&self, json: &[u8]) -> KeyOrigin {
        let (Some(key), None) = (&self.key, &self.key_base64) else { return KeyOrigin::Base64 };
        let has_text =
            self.value.is_some() || self.siblings.iter().any(|sibling| sibling.value.is_some());
        if has_text || self.keyspace.is_some() {
            return KeyOrigin::Export;
        }

        let is_encoded = decoded(key).is_some_and(|bytes| encoded(&bytes) == *key);
        if !is_encoded {
            return KeyOrigin::Export;
        }
        if !key.contains('%') {
            return KeyOrigin::Plain;
        }

        // An export has base64 only for what is not text, and sorts its fields by their names.
        let of_siblings = self.siblings.iter().flat_map(|sibling| &sibling.value_base64);
        let mut values = self.value_base64.iter().chain(of_siblings);
        let has_encoded_text = values.any(|value| as_text(&value.0).is_some());
        let is_unsorted = self.revision.is_some() && json.starts_with(br#"{"key""#);
        if has_encoded_text || is_unsorted {
            KeyOrigin::Http
        } else {
            KeyOrigin::EarlierExportOrHttp
        }
    }
}

/// Reads one line of JSON. The error says what is wrong with it.
pub(super) fn parse(json: &[u8]) -> Result<Parsed, String> {
    let line: Line = serde_json::from_slice(json).map_err(|error| {
        // The parser sees only one line, so its "line 1" says nothing about the position in the file.
        let reason = error.to_string().replace(" at line 1 column ", " at column ");
        if error.is_data() { reason } else { format!("it is not JSON ({reason})") }
    })?;
    let key_origin = line.key_origin(json);
    // Exports of earlier releases name no keyspace, but only records of `strong` have a revision.
    let keyspace = line.keyspace.or_else(|| line.revision.map(|_| KeyspaceName::Strong));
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
    Ok(Parsed { record, keyspace, key_origin })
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
            assert_eq!(
                parse(json!(AsJson(&record)).to_string().as_bytes()).unwrap().record,
                record
            );
        }
    }

    #[test]
    fn a_record_of_the_api_is_told_from_an_export() {
        use KeyOrigin::{EarlierExportOrHttp, Export, Http, Plain};
        for (line, origin) in [
            (r#"{"key":"a%2Fb","value_base64":"YQ=="}"#, Http),
            (r#"{"key":"a%2Fb","siblings":[{"value_base64":"YQ=="}]}"#, Http),
            (r#"{"key":"a%2Fb","revision":1,"created":1,"value_base64":"/w=="}"#, Http),
            (
                r#"{"created":1,"key":"a%2Fb","revision":1,"value_base64":"/w=="}"#,
                EarlierExportOrHttp,
            ),
            (r#"{"key":"a%2Fb","value_base64":"/w=="}"#, EarlierExportOrHttp),
            (r#"{"key":"a","value_base64":"/w=="}"#, Plain),
            (r#"{"key":"a%2Fb","keyspace":"causal","value_base64":"/w=="}"#, Export),
            (r#"{"key":"a%2Fb","value":"a"}"#, Export),
            (r#"{"key":"url/a%20b","value_base64":"YQ=="}"#, Export),
            (r#"{"key":"100%","value_base64":"YQ=="}"#, Export),
        ] {
            assert_eq!(parse(line.as_bytes()).unwrap().key_origin, origin, "{line}");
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
