//! The query parameters of reads and writes in the `eventual` keyspace.

use axum::http::{StatusCode, Uri};
use kv_core::model::request::eventual::QuorumOptions;
use kv_core::model::settings::{Setting, Settings};
use kv_core::model::time::Micros;

use crate::api::http::error::{Failure, Style};
use crate::api::http::query;

/// The parameters of a read, for the documentation.
pub(super) const OF_READS: &[(&str, &str)] = &[N, R, PR, MODE, TIMEOUT, RECEIPT];
/// The parameters of a delete, for the documentation.
pub(super) const OF_DELETES: &[(&str, &str)] =
    &[N, W, DW, PW, R_OF_WRITES, PR, MODE, TIMEOUT, RECEIPT];
/// The parameters of a put, for the documentation.
pub(super) const OF_PUTS: &[(&str, &str)] =
    &[N, W, DW, PW, R_OF_WRITES, PR, MODE, TTL, SIBLINGS_MAX, TIMEOUT, RECEIPT];

const W: (&str, &str) = ("w", "how many replicas must have the write on disk");
const DW: (&str, &str) =
    ("dw", "the same as w: a replica confirms a write only when it is on disk");
const PW: (&str, &str) =
    ("pw", "how many of these must be owners of the key, if other nodes stand in for some of them");
const R_OF_WRITES: (&str, &str) =
    ("r", "how many replicas must answer the read that precedes a write without KV-Context");
const TTL: (&str, &str) = ("ttl_ms", "the lifetime in milliseconds; no limit if omitted");
const SIBLINGS_MAX: (&str, &str) =
    ("siblings_max", "refuse the write if it would leave more siblings on its coordinator");
const N: (&str, &str) = ("n", "how many of the key's owners to use, in order of preference");
const R: (&str, &str) = ("r", "how many replicas must answer");
const PR: (&str, &str) =
    ("pr", "how many of these must be owners of the key, if other nodes stand in for some of them");
const MODE: (&str, &str) = (
    "mode",
    "strict: only owners of the key count; sloppy: other nodes may stand in for owners that are down; without it, the setting sloppy_quorum decides",
);
const TIMEOUT: (&str, &str) = ("timeout_ms", "how long to wait");
const RECEIPT: (&str, &str) =
    ("receipt", "1: describe in KV-Receipt how the request was carried out");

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
        let mut options = Self::default();
        for (name, value) in query::pairs(uri) {
            options.set(&name, &String::from_utf8_lossy(&value), OF_READS)?;
        }
        Ok(options)
    }

    /// Parses the parameters of a write, which are [`OF_PUTS`] or [`OF_DELETES`].
    pub(super) fn of_write(
        uri: &Uri,
        settings: &Settings,
        known: &[(&str, &str)],
    ) -> Result<Self, Failure> {
        let mut options = Self::default();
        let mut durable = None;
        for (name, value) in query::pairs(uri) {
            let value = String::from_utf8_lossy(&value);
            match name.as_str() {
                "w" => options.quorum.write_quorum = Some(nodes(&name, &value)?),
                "dw" => durable = Some(nodes(&name, &value)?),
                "pw" => options.quorum.owner_writes = Some(nodes(&name, &value)?),
                "ttl_ms" if known == OF_PUTS => {
                    options.quorum.ttl = Some(Micros::from_millis(positive(&name, &value)?));
                }
                "siblings_max" if known == OF_PUTS => {
                    options.quorum.siblings_max = u32::try_from(positive(&name, &value)?).ok();
                }
                _ => options.set(&name, &value, known)?,
            }
        }
        if let Some(durable) = durable {
            let default = u32::try_from(settings.get(Setting::WriteQuorum)).unwrap_or(u32::MAX);
            let quorum = options.quorum.write_quorum.unwrap_or(default);
            options.quorum.write_quorum = Some(quorum.max(durable));
        }
        Ok(options)
    }

    /// Sets a parameter that reads and writes have in common.
    fn set(&mut self, name: &str, value: &str, known: &[(&str, &str)]) -> Result<(), Failure> {
        let quorum = &mut self.quorum;
        match name {
            "n" => quorum.replicas = Some(nodes(name, value)?),
            "r" => quorum.read_quorum = Some(nodes(name, value)?),
            "pr" => quorum.owner_reads = Some(nodes(name, value)?),
            "mode" => quorum.sloppy = Some(is_sloppy(value)?),
            "timeout_ms" => quorum.timeout = Some(Micros::from_millis(positive(name, value)?)),
            "receipt" => self.receipt = matches!(value, "1" | "true"),
            _ => {
                let known: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
                return Err(unsupported(name, &known.join(", ")));
            }
        }
        Ok(())
    }
}

/// Parses a number of nodes. The node checks whether there are as many.
pub(super) fn nodes(name: &str, value: &str) -> Result<u32, Failure> {
    positive(name, value).map(|number| u32::try_from(number).unwrap_or(u32::MAX))
}

/// Parses a positive integer.
pub(super) fn positive(name: &str, value: &str) -> Result<u64, Failure> {
    value.parse().ok().filter(|number| *number > 0).ok_or_else(|| {
        refused(format!("{name} must be a positive integer, not {value:?}; nothing was changed"))
    })
}

/// Whether other nodes may stand in for owners that are down, according to the option `mode`.
fn is_sloppy(mode: &str) -> Result<bool, Failure> {
    match mode {
        "strict" => Ok(false),
        "sloppy" => Ok(true),
        _ => Err(refused(format!(
            "mode must be strict or sloppy, not {mode:?}; nothing was changed"
        ))),
    }
}

/// The failure for an option that the request does not support.
pub(crate) fn unsupported(name: &str, known: &str) -> Failure {
    refused(format!(
        "the option {name:?} is not supported by this request; nothing was changed. Supported options: {known}"
    ))
}

/// The failure for an invalid request.
pub(super) fn refused(message: String) -> Failure {
    Failure::new(Style::Error, StatusCode::BAD_REQUEST, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_write(query: &str) -> Result<QuorumOptions, String> {
        let uri = format!("/v1/eventual/keys/k?{query}").parse().unwrap();
        let options = Options::of_write(&uri, &Settings::default(), OF_PUTS);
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
        assert!(Options::of_write(&uri, &Settings::default(), OF_DELETES).is_err());
    }

    #[test]
    fn reads_have_no_write_quorum() {
        let uri = Uri::from_static("/v1/eventual/keys/k?w=1");
        let failure = format!("{:?}", Options::of_read(&uri).unwrap_err());
        assert!(failure.contains("n, r, pr, mode, timeout_ms, receipt"), "{failure}");
    }
}
