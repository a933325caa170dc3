//! Parses the options in a query string, and the keys and names in paths, for the handlers of the HTTP APIs.
//!
//! Options and keys are bytes, because keys need not be text. A handler lists the options that it knows, and
//! [`Query::parse`] refuses all others. The other methods read one option each, and return `None` or a default if it is
//! absent. Several of them serve *scans*, which list the keys with a prefix page by page.

use std::borrow::Borrow;
use std::fmt::Display;

use axum::extract::FromRequestParts;
use axum::http::Uri;
use axum::http::request::Parts;
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::request::Coverage;
use kv_core::model::request::strong::PAGE_MAX;
use kv_core::model::time::Micros;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::Failure;
use crate::service::decimal;

/// The characters that are percent-encoded in a key: all but letters, digits and `-._~`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The number of records in a page, unless the client sets a limit.
const PAGE_RECORDS_DEFAULT: u32 = 1_000;

/// The options of a request. If an option is repeated, all its values must be valid, and the last one counts. `/v1` is
/// stricter, and [refuses](Self::refuse_repeated) values that differ.
#[derive(Debug)]
pub(crate) struct Query {
    options: Vec<QueryOption>,
}

/// A decoded `name=value` from a query string.
#[derive(Debug)]
struct QueryOption {
    name: Bytes,
    value: Bytes,
}

impl Query {
    /// Decodes a query string, and refuses options that are not `known`. A name without `=` has an empty value.
    pub(crate) fn parse(uri: &Uri, known: &[impl Borrow<str>]) -> Result<Self, Failure> {
        let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect::<Bytes>();
        let parts = uri.query().unwrap_or_default().split('&').filter(|part| !part.is_empty());

        let mut options = Vec::new();
        for part in parts {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let name = decode(name);
            let is_known = known.iter().any(|known| name == known.borrow());
            if !is_known {
                return Err(unsupported(&name, known));
            }
            options.push(QueryOption { name, value: decode(value) });
        }
        Ok(Self { options })
    }

    /// Refuses an option that has two different values, because one of them would be ignored.
    pub(crate) fn refuse_repeated(&self) -> Result<(), Failure> {
        for option in &self.options {
            let first = self.options.iter().find(|other| other.name == option.name);
            if first.is_some_and(|first| first.value != option.value) {
                let name = String::from_utf8_lossy(&option.name);
                return Err(invalid_option(format!(
                    "the option {name} has two values; nothing was changed. Send only one"
                )));
            }
        }
        Ok(())
    }

    /// An option that may have any value.
    pub(crate) fn bytes(&self, name: &str) -> Option<Bytes> {
        let last = self.options.iter().rfind(|option| option.name == name)?;
        Some(last.value.clone())
    }

    /// An option as text, in which invalid UTF-8 is replaced.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.bytes(name).map(|value| String::from_utf8_lossy(&value).into_owned())
    }

    /// An option that is `1` or `true`, or else `0` or `false`.
    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>, Failure> {
        self.parsed(name, "1 or 0", |text| match text {
            "1" | "true" => Some(true),
            "0" | "false" => Some(false),
            _ => None,
        })
    }

    /// The option `timeout_ms`.
    pub(crate) fn timeout(&self) -> Result<Option<Micros>, Failure> {
        self.millis("timeout_ms")
    }

    /// The option `prefix`, which is empty by default.
    pub(crate) fn prefix(&self) -> Bytes {
        self.bytes("prefix").unwrap_or_default()
    }

    /// A positive number of milliseconds.
    pub(crate) fn millis(&self, name: &str) -> Result<Option<Micros>, Failure> {
        Ok(self.positive(name)?.map(Micros::from_millis))
    }

    /// A positive number, cut off at `u32::MAX`. The node checks the upper limit.
    pub(crate) fn count(&self, name: &str) -> Result<Option<u32>, Failure> {
        Ok(self.positive(name)?.map(|number| u32::try_from(number).unwrap_or(u32::MAX)))
    }

    /// The key after which a scan continues, from the option `after` or `cursor`.
    ///
    /// A page's `next` is percent-encoded, so it can be copied into a URL, as in `after=a%2Fb`. Clients that escape
    /// every value encode it a second time, and send `cursor=a%252Fb`. Both stand for the key `a/b`.
    pub(crate) fn scan_position(&self) -> Result<Option<Bytes>, Failure> {
        let cursor = self.parsed("cursor", "the previous page's `next` field", decoded)?;
        match (cursor, self.bytes("after")) {
            (Some(_), Some(_)) => Err(invalid_option(
                "cursor and after cannot be combined; send only one of them".into(),
            )),
            (cursor, after) => Ok(cursor.map(Bytes::from).or(after)),
        }
    }

    /// Checks the key after which a scan is to continue. A key from outside the scan's prefix would make the scan leave
    /// out keys, and still seem complete. An empty key stands for the beginning.
    pub(crate) fn check_scan_key(&self, key: &[u8]) -> Result<(), Failure> {
        // A page may end just before the first key of the prefix. So the check applies to the smallest key after `key`,
        // which is `key` with a zero byte appended.
        let next_key = [key, &[0]].concat();
        if key.is_empty() || next_key.starts_with(&self.prefix()) {
            return Ok(());
        }
        Err(invalid_option(
            "cursor or after is not from a scan of this prefix; send the previous page's `next` field with the same prefix".into(),
        ))
    }

    /// The option `read` of a scan in `eventual` or `causal`: whether the scan must be complete, or may be limited to
    /// the nodes that can be reached.
    pub(crate) fn coverage(&self) -> Result<Coverage, Failure> {
        let coverage = self.parsed("read", "complete or stale", |text| match text {
            "complete" => Some(Coverage::Complete),
            "stale" => Some(Coverage::Reachable),
            _ => None,
        });
        Ok(coverage?.unwrap_or_default())
    }

    /// The option `limit` of a scan, or its default.
    pub(crate) fn limit(&self) -> Result<u32, Failure> {
        let parse = |text: &str| {
            let limit = u32::try_from(decimal::parse(text)?).ok()?;
            (1..=PAGE_MAX).contains(&limit).then_some(limit)
        };
        let limit =
            self.parsed("limit", format_args!("a positive integer up to {PAGE_MAX}"), parse);
        Ok(limit?.unwrap_or(PAGE_RECORDS_DEFAULT))
    }

    /// An option that `parse` must accept. `expected` completes the sentence "it must be …".
    pub(crate) fn parsed<T>(
        &self,
        name: &str,
        expected: impl Display,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let mut last = None;
        for option in self.options.iter().filter(|option| option.name == name) {
            last = str::from_utf8(&option.value).ok().and_then(&parse);
            if last.is_none() {
                let text = String::from_utf8_lossy(&option.value);
                return Err(invalid_option(format!(
                    "{name} must be {expected}, not {text:?}; nothing was changed"
                )));
            }
        }
        Ok(last)
    }

    /// A positive number.
    pub(crate) fn positive(&self, name: &str) -> Result<Option<u64>, Failure> {
        self.parsed(name, "a positive integer", |text| {
            decimal::parse(text).filter(|number| *number > 0)
        })
    }
}

/// The part of a path after `prefix`, decoded.
pub(crate) fn rest_of_path(uri: &Uri, prefix: &str) -> Vec<u8> {
    percent_decode_str(uri.path().strip_prefix(prefix).unwrap_or_default()).collect()
}

/// Decodes a percent-encoded key, as JSON bodies contain them. `None` if a `%` lacks its two hexadecimal digits.
pub(crate) fn decoded(text: &str) -> Option<Vec<u8>> {
    let starts_with_two_digits =
        |part: &str| part.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = text.split('%').skip(1).all(starts_with_two_digits);
    if is_valid { Some(percent_decode_str(text).collect()) } else { None }
}

/// Percent-encodes a key for a path.
pub(crate) fn encoded(key: &[u8]) -> String {
    percent_encode(key, ESCAPED).to_string()
}

fn unsupported(name: &[u8], known: &[impl Borrow<str>]) -> Failure {
    let name = String::from_utf8_lossy(name);
    let known = if known.is_empty() { "none".into() } else { known.join(", ") };
    invalid_option(format!(
        "the option {name:?} is not supported by this request; nothing was changed. Supported options: {known}"
    ))
}

/// The parameter in a path, as text. Unlike axum's `Path`, this extractor fails with one of kv's error codes.
pub(crate) struct Name(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for Name {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        let name = axum::extract::Path::from_request_parts(parts, state).await;
        let message = "the name in the path must be UTF-8; nothing was changed";
        name.map(|name| Self(name.0)).map_err(|_| Failure::new(Code::InvalidRequest, message))
    }
}

fn invalid_option(message: String) -> Failure {
    Failure::new(Code::InvalidOption, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_may_contain_any_bytes() {
        let uri = Uri::from_static("/items/a%2Fb%FF?prefix=%00a+b&local&x=1=2");
        assert_eq!(rest_of_path(&uri, "/items/"), b"a/b\xff");
        let query = Query::parse(&uri, &["prefix", "local", "x"]).unwrap();
        assert_eq!(query.bytes("prefix").unwrap(), "\0a b");
        assert_eq!(query.bytes("local").unwrap(), "");
        assert_eq!(query.bytes("x").unwrap(), "1=2");
        let binary = Query::parse(&Uri::from_static("/?x=%FF"), &["x"]).unwrap();
        assert!(binary.parsed("x", "text", |text| Some(text.len())).is_err(), "only keys may");
        assert_eq!(encoded(b"a/b \xff-1"), "a%2Fb%20%FF-1");
    }

    #[test]
    fn no_value_of_an_option_goes_unchecked() {
        let flag = |query: &str| {
            let uri = format!("/?{query}").parse().unwrap();
            Query::parse(&uri, &["local"]).and_then(|query| query.flag("local")).ok()
        };
        assert_eq!(flag(""), Some(None));
        assert_eq!(flag("local=0&%6Cocal=true"), Some(Some(true)));
        for wrong in ["local", "local=yes", "local=yes&local=1", "other=1"] {
            assert_eq!(flag(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn percent_encoded_keys_in_json_are_decoded() {
        assert_eq!(
            decoded("a/b%2F%ff%25ü+"),
            Some("a/b/".bytes().chain([0xff]).chain("%ü+".bytes()).collect())
        );
        for wrong in ["%", "a%2", "%%25", "%zz", "%ü1"] {
            assert_eq!(decoded(wrong), None, "{wrong}");
        }
    }
}
