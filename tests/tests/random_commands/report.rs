//! Reads what a command reports with `--json`, and the records of keys in it.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kv_tests::Ran;
use serde_json::Value as Json;

use super::store::{Contents, Lifetime, Space, Value, Values};

// The exit codes of the manual.
pub(super) const DONE: i32 = 0;
pub(super) const USAGE: i32 = 2;
pub(super) const NOT_FOUND: i32 = 4;
pub(super) const CONDITION: i32 = 5;
pub(super) const SIBLINGS: i32 = 6;
pub(super) const DENIED: i32 = 7;
pub(super) const UNAVAILABLE: i32 = 8;
pub(super) const UNKNOWN: i32 = 9;
pub(super) const PARTIAL: i32 = 10;
pub(super) const DAMAGED: i32 = 11;

pub(super) struct Report {
    pub(super) code: i32,
    /// The lines of standard output.
    pub(super) results: Vec<Json>,
    /// The last line of standard error, or null.
    pub(super) error: Json,
}

impl Report {
    /// Requires that all lines are JSON, and that an error says the same as the exit code.
    pub(super) fn read(ran: &Ran) -> Result<Self, String> {
        let code = ran.code.ok_or("a signal has ended it")?;
        let results = json_lines(&ran.out)?;
        let error = json_lines(&ran.err)?.pop().unwrap_or_default();

        let outcome = match code {
            UNKNOWN => "unknown",
            PARTIAL => "partial",
            _ => "unchanged",
        };
        if code != DONE && (error["exit_code"] != code || error["outcome"] != outcome) {
            return Err(format!("its error does not fit the exit code {code}"));
        }
        Ok(Self { code, results, error })
    }

    /// A field of the only result, as a JSON pointer such as `/keys/strong` names it.
    pub(super) fn field(&self, pointer: &str) -> Result<&Json, String> {
        let field = self.results.first().and_then(|result| result.pointer(pointer));
        field.ok_or_else(|| format!("it prints no {pointer}"))
    }

    pub(super) fn number(&self, pointer: &str) -> Result<usize, String> {
        serde_json::from_value(self.field(pointer)?.clone()).map_err(|error| error.to_string())
    }

    /// The keys that it has printed.
    pub(super) fn records(&self, space: Space) -> Result<Contents, String> {
        let mut contents = Contents::new();
        for record in &self.results {
            let key = record["key"].as_str().ok_or("it prints a record without a key")?;
            if contents.insert(space.at(key), values_of(record)).is_some() {
                return Err(format!("it prints {key} twice"));
            }
        }
        Ok(contents)
    }
}

fn json_lines(text: &str) -> Result<Vec<Json>, String> {
    let parse = |line| serde_json::from_str(line).map_err(|_| format!("this is not JSON: {line}"));
    text.lines().map(parse).collect()
}

/// The values in a record of a command or of the API.
pub(super) fn values_of(record: &Json) -> Values {
    match record["siblings"].as_array() {
        Some(siblings) => siblings.iter().filter_map(value_of).collect(),
        None => value_of(record).into_iter().collect(),
    }
}

fn value_of(fields: &Json) -> Option<Value> {
    let text = match fields["value_base64"].as_str() {
        Some(encoded) => {
            String::from_utf8_lossy(&BASE64_STANDARD.decode(encoded).unwrap()).into_owned()
        }
        None => fields["value"].as_str()?.to_owned(),
    };
    let lifetime = match fields["lease"].as_str() {
        Some(id) => Lifetime::Lease(id.to_owned()),
        None if fields["ttl_ms"].is_number() => Lifetime::Limited,
        None => Lifetime::Unlimited,
    };
    Some(Value { text, lifetime })
}
