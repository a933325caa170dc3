//! The addresses that answer this node's dials but make no link, for example because their secret is different.
//!
//! To the core, such a node is merely silent. The status adds the reason, so that nobody looks for a broken network.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a refusal is reported. An address that is still wanted is dialled again well within this time.
const REPORT_TIME: Duration = Duration::from_secs(10);

/// The addresses whose latest dial was refused.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<String, Refusal>);

#[derive(Debug)]
struct Refusal {
    at: Instant,
    reason: String,
}

impl Refusal {
    fn is_recent(&self, now: Instant) -> bool {
        now < self.at + REPORT_TIME
    }
}

impl Refusals {
    /// Notes the end of a dial, with the reason if it was refused.
    pub(super) fn on_dialled(&mut self, now: Instant, address: &str, reason: Option<&str>) {
        self.0.retain(|other, refusal| other != address && refusal.is_recent(now));
        if let Some(reason) = reason {
            self.0.insert(address.into(), Refusal { at: now, reason: reason.into() });
        }
    }

    /// The reasons by address.
    pub(super) fn recent(&self, now: Instant) -> BTreeMap<String, String> {
        self.0
            .iter()
            .filter(|(_, refusal)| refusal.is_recent(now))
            .map(|(address, refusal)| (address.clone(), refusal.reason.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_ends_with_another_outcome_or_when_the_dials_end() {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        refusals.on_dialled(now, "a:1", Some("no TLS"));
        refusals.on_dialled(now, "b:1", Some("another secret"));
        refusals.on_dialled(now, "a:1", None);
        assert_eq!(refusals.recent(now), [("b:1".into(), "another secret".into())].into());
        assert!(refusals.recent(now + REPORT_TIME).is_empty());
    }
}
