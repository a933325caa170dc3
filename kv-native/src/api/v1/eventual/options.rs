//! The query parameters of reads and writes in the `eventual` keyspace.

use axum::http::Uri;
use kv_core::model::request::eventual::QuorumOptions;
use kv_core::model::settings::{Setting, Settings};

use crate::api::http::error::Failure;
use crate::api::http::query::Query;

/// The options that a put supports.
pub(super) const PUT: &[&str] =
    &["n", "w", "dw", "pw", "r", "pr", "mode", "ttl_ms", "siblings_max", "timeout_ms", "receipt"];
/// The options that a delete or a batch supports.
pub(super) const DELETE: &[&str] =
    &["n", "w", "dw", "pw", "r", "pr", "mode", "timeout_ms", "receipt"];
const READ: &[&str] = &["n", "r", "pr", "mode", "timeout_ms", "receipt"];

/// The parsed parameters of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options {
    /// Quorums and timeout.
    pub(super) quorum: QuorumOptions,
    /// Whether the client wants a receipt.
    pub(super) receipt: bool,
}

impl Options {
    /// Parses the parameters of a read.
    pub(super) fn of_read(uri: &Uri) -> Result<Self, Failure> {
        Self::of(&Query::parse(uri, READ)?)
    }

    /// Parses the parameters of a write, which are [`PUT`] or [`DELETE`].
    pub(super) fn of_write(
        uri: &Uri,
        settings: &Settings,
        known: &[&'static str],
    ) -> Result<Self, Failure> {
        let query = Query::parse(uri, known)?;
        let mut options = Self::of(&query)?;
        if let Some(durable) = query.count("dw")? {
            let default = u32::try_from(settings.get(Setting::WriteQuorum)).unwrap_or(u32::MAX);
            let quorum = options.quorum.write_quorum.unwrap_or(default);
            options.quorum.write_quorum = Some(quorum.max(durable));
        }
        Ok(options)
    }

    fn of(query: &Query) -> Result<Self, Failure> {
        let quorum = QuorumOptions {
            replicas: query.count("n")?,
            read_quorum: query.count("r")?,
            write_quorum: query.count("w")?,
            owner_reads: query.count("pr")?,
            owner_writes: query.count("pw")?,
            timeout: query.millis("timeout_ms")?,
            sloppy: query.parsed("mode", "strict or sloppy", |mode| match mode {
                "strict" => Some(false),
                "sloppy" => Some(true),
                _ => None,
            })?,
            ttl: query.millis("ttl_ms")?,
            siblings_max: query.count("siblings_max")?,
        };
        Ok(Self { quorum, receipt: query.flag("receipt")?.unwrap_or(false) })
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Micros;

    use super::*;

    fn of_write(query: &str) -> Result<QuorumOptions, String> {
        let uri = format!("/v1/eventual/keys/k?{query}").parse().unwrap();
        let options = Options::of_write(&uri, &Settings::default(), PUT);
        options.map(|options| options.quorum).map_err(|failure| format!("{failure:?}"))
    }

    #[test]
    fn the_mode_of_a_request_is_strict_or_sloppy() {
        assert_eq!(of_write("w=1").unwrap().sloppy, None);
        assert_eq!(of_write("mode=strict").unwrap().sloppy, Some(false));
        assert_eq!(of_write("w=1&mode=sloppy").unwrap().sloppy, Some(true));
        for query in ["mode=Sloppy", "mode"] {
            let failure = of_write(query).unwrap_err();
            assert!(failure.contains("mode must be strict or sloppy"), "{failure}");
        }
    }

    #[test]
    fn the_greater_of_w_and_dw_counts() {
        assert_eq!(of_write("dw=1").unwrap().write_quorum, Some(2), "the setting is 2");
        assert_eq!(of_write("dw=3").unwrap().write_quorum, Some(3));
        assert_eq!(of_write("w=1&dw=2").unwrap().write_quorum, Some(2));
        assert_eq!(of_write("pw=1&n=2").unwrap().owner_writes, Some(1));
    }

    #[test]
    fn only_values_have_a_lifetime() {
        assert_eq!(of_write("ttl_ms=5").unwrap().ttl, Some(Micros(5_000)));
        let uri = Uri::from_static("/v1/eventual/keys/k?ttl_ms=5");
        assert!(Options::of_write(&uri, &Settings::default(), DELETE).is_err());
    }

    #[test]
    fn reads_have_no_write_quorum() {
        let uri = Uri::from_static("/v1/eventual/keys/k?w=1");
        let failure = format!("{:?}", Options::of_read(&uri).unwrap_err());
        assert!(failure.contains("n, r, pr, mode, timeout_ms, receipt"), "{failure}");
    }
}
