//! The diagnostic log of a process, which goes to standard error.
//!
//! [`init`] sets up the format and the filter. Lines then pass through a queue to a thread of their own, so that a
//! blocked reader cannot stop the process. [`AuditLog`] logs refused clients and failed logins at a limited rate, so
//! that an attacker cannot flood the log.

mod queue;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use kv_core::primitives::text;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::debug_fn;

use super::mutex::lock;
use super::truncate;
use queue::LogQueue;

static QUEUE: OnceLock<LogQueue> = OnceLock::new();

/// How long a process that ends waits for its remaining log lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// How log lines are written.
#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

/// Sends log lines that pass the filter to standard error. A filter is a level (`info`) or a list such as
/// `info,kv_native::server::transport=debug`.
pub(crate) fn init(filter: &str, format: LogFormat) -> Result<(), String> {
    let filter = parse_filter(filter)?;
    let queue = LogQueue::start(std::io::stderr())
        .map_err(|error| format!("cannot set up logging: {error}"))?;
    let queue = QUEUE.get_or_init(|| queue);
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || queue)
        .with_target(false);

    // Values may come from clients. Escaping keeps each on one line, and stops it from controlling the terminal.
    let fields = debug_fn(|writer, field, value| {
        let value = text::line(&format!("{value:?}"));
        match field.name() {
            "message" => write!(writer, "{value}"),
            name => write!(writer, "{name}={value}"),
        }
    });

    let installed = match format {
        LogFormat::Text => subscriber
            .with_ansi(std::io::stderr().is_terminal())
            .fmt_fields(fields.delimited(" "))
            .try_init(),
        LogFormat::Json => subscriber.json().flatten_event(true).try_init(),
    };
    installed.map_err(|error| format!("cannot set up logging: {error}"))
}

fn parse_filter(text: &str) -> Result<EnvFilter, String> {
    // Each part must be a level or `module=level`. `EnvFilter` would take a typo such as `inof` for the name of a
    // module, and log only that module, which means nothing.
    let is_valid = |part: &str| part.contains('=') || part.parse::<LevelFilter>().is_ok();
    if !text.split(',').all(is_valid) {
        return Err(format!("invalid log level {text:?}; use error, warn, info, debug or trace"));
    }
    let mut filter = EnvFilter::try_new(text).map_err(|error| {
        format!("invalid log filter {text:?}: {error}; use error, warn, info, debug or trace")
    })?;

    // At `debug` and `trace`, the WebSocket crates print what goes over links, including users' keys.
    for directive in ["tungstenite=info", "tokio_tungstenite=info"] {
        if let Ok(directive) = directive.parse() {
            filter = filter.add_directive(directive);
        }
    }
    Ok(filter)
}

/// Writes the remaining lines before the process ends. Returns false if standard error is blocked.
pub(crate) fn flush() -> bool {
    QUEUE.get().is_none_or(|queue| queue.drain(FLUSH_TIMEOUT))
}

/// The shortest time between two log lines about the same address.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The most addresses to remember.
const ADDRESSES_MAX: usize = 1_000;

/// Records refused clients and failed logins: counts each one, and logs at most one per minute and address.
#[derive(Debug, Default)]
pub(crate) struct AuditLog {
    addresses: Mutex<BTreeMap<IpAddr, Refusals>>,
    denied: AtomicU64,
    logins_failed: AtomicU64,
}

/// The refusals of one address.
#[derive(Debug)]
struct Refusals {
    /// When the last log line about the address was written.
    logged_at: Instant,
    /// The number of refusals since then.
    count: u64,
}

impl AuditLog {
    /// Records that a client at this address was refused, for this reason.
    pub(crate) fn refused(&self, from: IpAddr, reason: &str) {
        self.denied.fetch_add(1, Ordering::Relaxed);
        self.log(from, reason);
    }

    /// Records a login with a wrong user name or password.
    pub(crate) fn login_failed(&self, from: IpAddr, name: &str) {
        self.logins_failed.fetch_add(1, Ordering::Relaxed);
        self.log(from, &format!("login as {name} failed"));
    }

    /// The number of refusals and failed logins, by the name of the event.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 2] {
        [("denied", &self.denied), ("login_failed", &self.logins_failed)]
            .map(|(name, count)| (name, count.load(Ordering::Relaxed)))
    }

    fn log(&self, from: IpAddr, reason: &str) {
        if let Some(count) = self.count(from, Instant::now()) {
            tracing::warn!(%from, count, "refused: {}", truncate::message(reason.into()));
        }
    }

    /// Counts a refusal. If a log line is due, returns the number of refusals since the last line about this address.
    fn count(&self, from: IpAddr, now: Instant) -> Option<u64> {
        let mut addresses = lock(&self.addresses);
        if let Some(refusals) = addresses.get_mut(&from) {
            refusals.count += 1;
            if now.duration_since(refusals.logged_at) < LOG_INTERVAL {
                return None;
            }
        } else if ADDRESSES_MAX <= addresses.len() {
            // Make room by forgetting the addresses that were last logged over an interval ago. If that frees nothing,
            // this refusal is not logged.
            addresses.retain(|_, refusals| now.duration_since(refusals.logged_at) < LOG_INTERVAL);
            if ADDRESSES_MAX <= addresses.len() {
                return None;
            }
        }

        // A line is due. It reports 1 for a new address, and otherwise the count that includes this refusal.
        let before = addresses.insert(from, Refusals { logged_at: now, count: 0 });
        Some(before.map_or(1, |refusals| refusals.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_logged_once_a_minute_with_a_count() {
        let audit_log = AuditLog::default();
        let from = IpAddr::from([10, 0, 0, 1]);
        let begin = Instant::now();
        let count = |seconds| audit_log.count(from, begin + Duration::from_secs(seconds));
        assert_eq!(
            [count(0), count(1), count(59), count(61), count(62)],
            [Some(1), None, None, Some(3), None]
        );
        for number in 0..5_000_u32 {
            audit_log.count(IpAddr::from(number.to_be_bytes()), begin);
        }
        assert!(audit_log.addresses.lock().unwrap().len() <= ADDRESSES_MAX);
    }
}
