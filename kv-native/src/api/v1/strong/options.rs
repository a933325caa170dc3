//! The query parameters of the `strong` keyspace.

use axum::http::Uri;
use bytes::Bytes;
use kv_core::model::id::{LeaseId, Revision};
use kv_core::model::request::strong::Freshness;
use kv_core::model::time::Micros;

use crate::api::http::error::Failure;
use crate::api::http::query::Query;
use crate::service::decimal;

/// The parsed query parameters of a request.
#[derive(Debug)]
pub(super) struct Options {
    /// How fresh a read must be.
    pub(super) freshness: Freshness,
    /// How long the request may take.
    pub(super) timeout: Option<Micros>,
    /// Whether to return a receipt, which says how the request was carried out.
    pub(super) receipt: bool,
    /// The lifetime of the value.
    pub(super) ttl: Option<Micros>,
    /// The lease with which the value ends.
    pub(super) lease: Option<LeaseId>,
    /// The revision to read, instead of the current one.
    pub(super) revision: Option<Revision>,
    /// The number of a shard.
    pub(super) shard: Option<u32>,
    /// Whether to list the keys of a lease.
    pub(super) keys: bool,
    /// The prefix of the keys to return.
    pub(super) prefix: Bytes,
    /// The key after which a scan continues.
    pub(super) after: Option<Bytes>,
    /// The key before which a scan ends.
    pub(super) end: Option<Bytes>,
    /// The most records to return.
    pub(super) limit: u32,
}

impl Options {
    /// Parses the options of a request. Refuses options that are not in `known`.
    pub(super) fn of(uri: &Uri, known: &[&'static str]) -> Result<Self, Failure> {
        let query = Query::parse(uri, known)?;
        let freshness = query.parsed("read", "linearizable or stale", |text| match text {
            "linearizable" => Some(Freshness::Linearizable),
            "stale" => Some(Freshness::Stale),
            _ => None,
        });
        Ok(Self {
            freshness: freshness?.unwrap_or_default(),
            timeout: query.millis("timeout_ms")?,
            receipt: query.flag("receipt")?.unwrap_or(false),
            ttl: query.millis("ttl_ms")?,
            lease: query.parsed("lease", "the id of a lease", decimal::parse)?.map(LeaseId),
            revision: query.parsed("revision", "a positive integer", |text| {
                decimal::parse(text).filter(|number| *number > 0).map(Revision)
            })?,
            shard: query.parsed("shard", "the number of a shard", |text| {
                u32::try_from(decimal::parse(text)?).ok()
            })?,
            keys: query.flag("keys")?.unwrap_or(false),
            prefix: query.bytes("prefix").unwrap_or_default(),
            after: query.scan_position()?,
            end: query.bytes("end"),
            limit: query.limit()?,
        })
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
        assert_eq!((all.freshness, all.receipt, all.limit), (Freshness::Stale, true, 3));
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
