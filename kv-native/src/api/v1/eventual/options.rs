//! The query parameters of reads and writes in the `eventual` keyspace.

use kv_core::model::request::eventual::QuorumOptions;
use kv_core::model::settings::Setting;

use crate::api::http::{Failure, HttpCall, Query};

/// The parsed options of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options {
    pub(super) quorum: QuorumOptions,
    /// Whether to describe in the header `KV-Receipt` which nodes took part.
    pub(super) wants_receipt: bool,
}

impl Options {
    pub(super) fn of(call: &HttpCall) -> Result<Self, Failure> {
        Self::parse(&call.query, || call.service.status().settings.get(Setting::WriteQuorum))
    }

    /// Parses the query. `default_write_quorum` looks up the cluster's write quorum, which only `dw` needs.
    fn parse(query: &Query, default_write_quorum: impl Fn() -> u64) -> Result<Self, Failure> {
        let mut quorum = QuorumOptions {
            replicas: query.count("n")?,
            read_quorum: query.count("r")?,
            write_quorum: query.count("w")?,
            owner_reads: query.count("pr")?,
            owner_writes: query.count("pw")?,
            timeout: query.timeout()?,
            sloppy: query.parsed("mode", "strict or sloppy", |mode| match mode {
                "strict" => Some(false),
                "sloppy" => Some(true),
                _ => None,
            })?,
            ttl: query.millis("ttl_ms")?,
            siblings_max: query.count("siblings_max")?,
        };

        // `dw` is how many replicas must have the write on disk. A replica confirms a write only once it is on disk, so
        // `dw` counts the same confirmations as `w`, and the greater of the two applies.
        if let Some(durable) = query.count("dw")? {
            let default = u32::try_from(default_write_quorum()).unwrap_or(u32::MAX);
            quorum.write_quorum = Some(quorum.write_quorum.unwrap_or(default).max(durable));
        }
        Ok(Self { quorum, wants_receipt: query.flag("receipt")?.unwrap_or(false) })
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Micros;

    use super::*;
    use crate::api::http::call::HandlerState;
    use crate::api::http::openapi::{Endpoint, Parameters, endpoints};
    use crate::api::v1::eventual;

    fn parse(mut one: Vec<Endpoint<HandlerState>>, query: &str) -> Result<QuorumOptions, String> {
        let (_, description, _) = one.remove(0);
        let known = Parameters::of(description).options;
        let query = Query::parse(&format!("/?{query}").parse().unwrap(), &known);
        let options = query.and_then(|query| Options::parse(&query, || 2));
        options.map(|options| options.quorum).map_err(|failure| format!("{failure:?}"))
    }

    fn of_write(query: &str) -> Result<QuorumOptions, String> {
        parse(endpoints![eventual::put], query)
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
        assert!(parse(endpoints![eventual::delete], "ttl_ms=5").is_err());
    }

    #[test]
    fn reads_have_no_write_quorum() {
        let failure = parse(endpoints![eventual::get], "w=1").unwrap_err();
        assert!(failure.contains("n, r, pr, mode, timeout_ms, receipt"), "{failure}");
    }
}
