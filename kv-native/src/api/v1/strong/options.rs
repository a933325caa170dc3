//! The query parameters of the `strong` keyspace.

use axum::http::Uri;
use bytes::Bytes;
use kv_core::model::request::strong::{Freshness, PAGE_MAX};
use kv_core::model::time::Micros;

use super::{bad_request, header};
use crate::api::http::error::Failure;
use crate::api::http::query;
use crate::api::v1::eventual::unsupported_option;

/// The parsed query parameters of a request.
#[derive(Debug, Default)]
pub(crate) struct Options {
    /// How fresh a read must be.
    pub(crate) freshness: Freshness,
    /// How long the request may take.
    pub(crate) timeout: Option<Micros>,
    /// Whether to return a receipt, which says how the request was carried out.
    pub(crate) receipt: bool,
    /// The lifetime of the value.
    pub(crate) ttl: Option<Micros>,
    /// The prefix of the keys to return.
    pub(crate) prefix: Bytes,
    /// Where to continue: a key or an event id, as the client sent it.
    pub(crate) after: Option<Bytes>,
    /// The most records to return.
    pub(crate) limit: Option<u32>,
}

impl Options {
    /// Parses the options of a request. Refuses options that are not in `known`.
    pub(crate) fn of(uri: &Uri, known: &[&str]) -> Result<Self, Failure> {
        let mut options = Self::default();
        for (name, value) in query::pairs(uri) {
            if !known.contains(&name.as_str()) {
                return Err(unsupported_option(&name, &known.join(", ")));
            }
            options.set(&name, value)?;
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: Vec<u8>) -> Result<(), Failure> {
        let text = String::from_utf8_lossy(&value).into_owned();
        let invalid = |what: &str| {
            bad_request(format!("{name} must be {what}, not {text:?}; nothing was changed"))
        };
        let positive = || {
            header::number(&text)
                .filter(|number| *number > 0)
                .ok_or_else(|| invalid("a positive integer"))
        };
        match name {
            "read" => {
                self.freshness = match text.as_str() {
                    "linearizable" => Freshness::Linearizable,
                    "stale" => Freshness::Stale,
                    _ => return Err(invalid("linearizable or stale")),
                };
            }
            "timeout_ms" => self.timeout = Some(Micros::from_millis(positive()?)),
            "ttl_ms" => self.ttl = Some(Micros::from_millis(positive()?)),
            "receipt" => {
                self.receipt = match text.as_str() {
                    "1" | "true" => true,
                    "0" | "false" => false,
                    _ => return Err(invalid("1 or 0")),
                };
            }
            "limit" => {
                let limit = u32::try_from(positive()?).ok().filter(|limit| *limit <= PAGE_MAX);
                let expected = format!("an integer from 1 to {PAGE_MAX}");
                self.limit = Some(limit.ok_or_else(|| invalid(&expected))?);
            }
            "prefix" => self.prefix = value.into(),
            "after" => self.after = Some(value.into()),
            _ => return Err(unsupported_option(name, "none")),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [&str; 7] = ["read", "timeout_ms", "receipt", "ttl_ms", "prefix", "after", "limit"];

    fn options(query: &str) -> Option<Options> {
        let uri = format!("/v1/strong/keys?{query}").parse().unwrap();
        Options::of(&uri, &ALL).ok()
    }

    #[test]
    fn options_are_parsed() {
        let all =
            options("read=stale&timeout_ms=5&receipt=1&ttl_ms=7&prefix=%FF&after=a+b&limit=3");
        let all = all.unwrap();
        assert_eq!((all.freshness, all.receipt, all.limit), (Freshness::Stale, true, Some(3)));
        assert_eq!((all.timeout, all.ttl), (Some(Micros(5_000)), Some(Micros(7_000))));
        assert_eq!((all.prefix.as_ref(), all.after.as_deref()), (&b"\xff"[..], Some(&b"a b"[..])));
        let none = options("").unwrap();
        assert_eq!((none.freshness, none.receipt), (Freshness::Linearizable, false));
    }

    #[test]
    fn invalid_options_are_rejected() {
        for query in [
            "read=lease",
            "read",
            "read=",
            "timeout_ms=0",
            "timeout_ms=-1",
            "timeout_ms=1.5",
            "ttl_ms=0",
            "ttl_ms=x",
            "receipt=yes",
            "limit=0",
            "limit=10001",
            "r=1",
            "local=true",
        ] {
            assert!(options(query).is_none(), "{query}");
        }
        let uri = "/v1/strong/keys/k?ttl_ms=5".parse().unwrap();
        assert!(Options::of(&uri, &["read"]).is_err());
    }
}
