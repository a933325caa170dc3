//! The query parameters of the `strong` keyspace.

use bytes::Bytes;
use kv_core::model::id::{LeaseId, Revision};
use kv_core::model::request::strong::Freshness;
use kv_core::model::time::Micros;

use super::header;
use crate::api::http::{Failure, HttpCall, Query};
use crate::service::decimal;

/// The parsed options of a request. [`crate::api::v1::params`] says what each means.
#[derive(Debug)]
pub(super) struct Options {
    pub(super) freshness: Freshness,
    pub(super) timeout: Option<Micros>,
    pub(super) wants_receipt: bool,
    pub(super) ttl: Option<Micros>,
    pub(super) lease: Option<LeaseId>,
    pub(super) revision: Option<Revision>,
    pub(super) shard: Option<u32>,
    pub(super) keys: bool,
    pub(super) prefix: Bytes,
    pub(super) after: Option<Bytes>,
    pub(super) end: Option<Bytes>,
    pub(super) limit: u32,
}

impl Options {
    /// Parses the options of a request, and refuses the headers that it does not support.
    pub(super) fn of(call: &HttpCall) -> Result<Self, Failure> {
        header::refuse_conditions(call)?;
        Self::parse(&call.query)
    }

    fn parse(query: &Query) -> Result<Self, Failure> {
        let freshness = query.parsed("read", "linearizable or stale", |text| match text {
            "linearizable" => Some(Freshness::Linearizable),
            "stale" => Some(Freshness::Stale),
            _ => None,
        });
        Ok(Self {
            freshness: freshness?.unwrap_or_default(),
            timeout: query.timeout()?,
            wants_receipt: query.flag("receipt")?.unwrap_or(false),
            ttl: query.millis("ttl_ms")?,
            lease: query.parsed("lease", "the id of a lease", decimal::parse)?.map(LeaseId),
            revision: query.positive("revision")?.map(Revision),
            shard: query.parsed("shard", "the number of a shard", |text| {
                u32::try_from(decimal::parse(text)?).ok()
            })?,
            keys: query.flag("keys")?.unwrap_or(false),
            prefix: query.prefix(),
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
        Options::parse(&Query::parse(&uri, &ALL).ok()?).ok()
    }

    #[test]
    fn options_are_parsed() {
        let all =
            options("read=stale&timeout_ms=5&receipt=1&ttl_ms=7&prefix=%FF&after=a+b&limit=3");
        let all = all.unwrap();
        assert_eq!((all.freshness, all.wants_receipt, all.limit), (Freshness::Stale, true, 3));
        assert_eq!((all.timeout, all.ttl), (Some(Micros(5_000)), Some(Micros(7_000))));
        assert_eq!((all.prefix.as_ref(), all.after.as_deref()), (&b"\xff"[..], Some(&b"a b"[..])));
        let none = options("").unwrap();
        assert_eq!((none.freshness, none.wants_receipt), (Freshness::Linearizable, false));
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
        assert!(Query::parse(&uri, &["read"]).is_err());
    }
}
