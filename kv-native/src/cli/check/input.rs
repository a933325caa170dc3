//! Reads the input of `kv check`: a *history*, which records what clients asked, what answers they got, and when.
//!
//! Each line is one operation in JSON, as described in `docs/simulate.md`. `call` and `return` are the times at which
//! it began and ended, and the kind `cas` means compare-and-set:
//!
//! ```text
//! {"client":1,"kind":"read","key":"k","value":"a","call":0,"return":1,"outcome":"ok"}
//! ```
//!
//! Anything that deviates from the format is refused with its line number, because a guess could change the
//! verdict. The checker names each operation by the number of its line.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::mem::size_of;
use std::path::Path;

use bytes::Bytes;
use kv_core::model::time::Mono;
use kv_sim::checker::{Answer, End as Ended, Kind, Operation, Outcome};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::{Map, Value};

use crate::cli::Exit;

/// The most operations in a history.
const OPERATIONS_MAX: usize = 1_000_000;

/// The longest line, in bytes.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// The most memory that all keys and values may take, in bytes.
const MEMORY_BYTES_MAX: usize = 1 << 30;

/// The byte order mark, which some programs write at the beginning of a text.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The fields of an operation.
const FIELDS: [&str; 7] = ["client", "kind", "key", "value", "call", "return", "outcome"];

/// Reads a history from a file, or from the standard input if it is named `-`.
pub(super) fn read(file: &Path) -> Result<Vec<Operation>, Exit> {
    if file == Path::new("-") {
        return parse(io::stdin().lock(), MEMORY_BYTES_MAX).map_err(Exit::misuse);
    }

    let history = File::open(file)
        .map_err(|error| Exit::misuse(format!("cannot read {}: {error}", file.display())))?;
    parse(BufReader::new(history), MEMORY_BYTES_MAX).map_err(Exit::misuse)
}

/// Parses a history whose keys and values take at most `memory_left` bytes. The error names the line and the
/// problem.
fn parse(mut from: impl BufRead, mut memory_left: usize) -> Result<Vec<Operation>, String> {
    let mut history = Vec::new();
    let mut bytes = Vec::new();
    for number in 1.. {
        bytes.clear();
        let in_line = |problem: String| format!("line {number}: {problem}");
        // Reading one byte more than the limit shows that a line is too long, without loading all of it.
        let read = from.by_ref().take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut bytes);
        if read.map_err(|error| format!("cannot read the history: {error}"))? == 0 {
            break;
        }
        if bytes.len() as u64 > LINE_BYTES_MAX {
            return Err(in_line(format!("the line is longer than {LINE_BYTES_MAX} bytes")));
        }

        let line = match bytes.strip_prefix(BYTE_ORDER_MARK) {
            Some(rest) if number == 1 => rest,
            _ => &bytes,
        };
        if line.trim_ascii().is_empty() {
            continue;
        }

        if history.len() == OPERATIONS_MAX {
            return Err(in_line(format!(
                "a history can have at most {OPERATIONS_MAX} operations; each key is checked separately, so split the history by key"
            )));
        }
        let operation = parse_operation(number, line).map_err(in_line)?;
        memory_left = memory_left.checked_sub(memory_of(&operation)).ok_or_else(|| {
            in_line("the keys and values up to this line take too much memory; each key is checked separately, so split the history by key".into())
        })?;
        history.push(operation);
    }

    if history.is_empty() {
        return Err("the history contains no operations".into());
    }
    Ok(history)
}

/// The bytes that the key and values of an operation take in memory. Even an empty value takes the size of a `Bytes`.
fn memory_of(operation: &Operation) -> usize {
    let found = operation.done().map_or(&[][..], |(_, answer)| &answer.values);
    let (old, new) = match &operation.kind {
        Kind::Read | Kind::Delete => (None, None),
        Kind::Write(value) => (None, Some(value)),
        Kind::CompareAndSet { old, new } => (old.as_ref(), new.as_ref()),
    };
    let all = found.iter().chain(old).chain(new).chain([&operation.key]);
    all.map(|bytes| size_of::<Bytes>() + bytes.len()).sum()
}

/// The fields of one line. The type has its own parser, because a plain map would hide a field that occurs twice.
#[derive(Default)]
struct Fields {
    fields: Map<String, Value>,
    /// The name of a field that occurs twice.
    duplicate: Option<String>,
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((field, value)) = map.next_entry::<String, Value>()? {
            if self.fields.contains_key(&field) {
                self.duplicate = Some(field);
            } else {
                self.fields.insert(field, value);
            }
        }
        Ok(self)
    }
}

/// Text from a history for error messages: shortened, and with control characters escaped.
fn shown(text: &str) -> String {
    const SHOWN_CHARACTERS_MAX: usize = 24;
    let mut shown: String =
        text.chars().take(SHOWN_CHARACTERS_MAX).flat_map(char::escape_debug).collect();
    if text.chars().nth(SHOWN_CHARACTERS_MAX).is_some() {
        shown.push('…');
    }
    shown
}

/// Parses the operation in a line. The error says what is wrong.
fn parse_operation(number: u64, line: &[u8]) -> Result<Operation, String> {
    let Fields { fields, duplicate } = serde_json::from_slice(line).map_err(|error| {
        // A data error means that the line is valid JSON, but of another type.
        if error.is_data() {
            return "not an object; an operation looks like {\"client\":1, …}".into();
        }
        format!("invalid JSON: {error}")
    })?;

    if let Some(unknown) = fields.keys().find(|field| !FIELDS.contains(&field.as_str())) {
        return Err(format!(
            "unknown field `{}`; the fields are {}",
            shown(unknown),
            FIELDS.join(", ")
        ));
    }
    if let Some(field) = duplicate {
        return Err(format!("duplicate field `{field}`"));
    }

    let client = integer_field(&fields, "client")?.ok_or("`client` is missing")?;
    let key = Bytes::from(text_field(&fields, "key")?.to_owned());
    let called = Mono(integer_field(&fields, "call")?.ok_or("`call` is missing")?);
    let returned = integer_field(&fields, "return")?.map(Mono);
    if returned.is_some_and(|returned| returned < called) {
        return Err("`return` is earlier than `call`".into());
    }

    let outcome = text_field(&fields, "outcome")?;
    let kind = parse_kind(&fields)?;
    let outcome = match outcome {
        "ok" => Outcome::Done(Answer { values: values_read(&kind, &fields)?, versions: None }),
        "failed" => Outcome::Failed,
        "unknown" => Outcome::Unknown,
        other => {
            return Err(format!("`outcome` must be ok, failed or unknown, not {}", shown(other)));
        }
    };

    let end = match returned {
        Some(at) => Some(Ended { at, outcome }),
        None if outcome == Outcome::Unknown => None,
        None => {
            return Err(
                "`return` is missing; it can be left out only if the outcome is unknown".into()
            );
        }
    };
    Ok(Operation { number, client, key, kind, called, end })
}

/// What an operation does, from its fields `kind` and `value`.
fn parse_kind(fields: &Map<String, Value>) -> Result<Kind, String> {
    let value = fields.get("value").unwrap_or(&Value::Null);
    Ok(match (text_field(fields, "kind")?, value) {
        ("read", _) => Kind::Read,
        ("write", Value::String(value)) => Kind::Write(Bytes::from(value.clone())),
        ("write", _) => return Err("the `value` of a write must be a string".into()),
        ("delete", Value::Null) => Kind::Delete,
        ("delete", _) => return Err("a delete must not have a `value`".into()),
        ("cas", Value::Array(pair)) if pair.len() == 2 => {
            Kind::CompareAndSet { old: string_or_null(&pair[0])?, new: string_or_null(&pair[1])? }
        }
        ("cas", _) => return Err("the `value` of a cas must be [old, new]".into()),
        (other, _) => {
            return Err(format!("`kind` must be read, write, delete or cas, not {}", shown(other)));
        }
    })
}

/// The values that a completed operation has read. `value` is null, one string, or a list of concurrent values.
fn values_read(kind: &Kind, fields: &Map<String, Value>) -> Result<Vec<Bytes>, String> {
    if *kind != Kind::Read {
        return Ok(Vec::new());
    }
    match fields.get("value") {
        None => Err("`value` is missing; write null if the read found nothing".into()),
        Some(Value::Array(values)) => values
            .iter()
            .map(|value| {
                string_or_null(value)?
                    .ok_or_else(|| "a list of values must not contain null".into())
            })
            .collect(),
        Some(value) => Ok(string_or_null(value)?.into_iter().collect()),
    }
}

/// A value that may be null, which stands for an absent key.
fn string_or_null(value: &Value) -> Result<Option<Bytes>, String> {
    match value {
        Value::Null => Ok(None),
        Value::String(value) => Ok(Some(Bytes::from(value.clone()))),
        other => {
            Err(format!("a value must be a string or null, not {}", shown(&other.to_string())))
        }
    }
}

fn text_field<'a>(fields: &'a Map<String, Value>, field: &str) -> Result<&'a str, String> {
    let value = fields.get(field).ok_or_else(|| format!("`{field}` is missing"))?;
    value.as_str().ok_or_else(|| format!("`{field}` must be a string"))
}

fn integer_field(fields: &Map<String, Value>, field: &str) -> Result<Option<u64>, String> {
    match fields.get(field) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => match value.as_u64() {
            Some(number) => Ok(Some(number)),
            None => Err(format!("`{field}` must be an integer from 0 to {}", u64::MAX)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Many empty values take much memory, although the line is short.
    #[test]
    fn the_memory_for_keys_and_values_is_limited() {
        let read = |values: usize| {
            let values = vec!["\"\""; values].join(",");
            format!(
                r#"{{"client":1,"kind":"read","key":"k","value":[{values}],"call":0,"return":1,"outcome":"ok"}}"#
            )
        };
        // Room for two keys of one byte, and ten empty values.
        let memory_left = 2 * (1 + size_of::<Bytes>()) + 10 * size_of::<Bytes>();
        let fits = format!("{}\n{}\n", read(4), read(6));
        assert_eq!(parse(fits.as_bytes(), memory_left).unwrap().len(), 2);
        let refused = parse(format!("{}\n{}\n", read(4), read(7)).as_bytes(), memory_left);
        let error = refused.unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains("too much memory"), "{error}");
    }
}
