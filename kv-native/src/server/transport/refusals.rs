//! The addresses that answer this node's dials but make no link, for example because their secret is different.
//!
//! To the core, such a node is merely silent. The status adds the reason, so that nobody looks for a broken network.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An address that is still wanted is dialled again well within this time.
const LIFETIME: Duration = Duration::from_secs(10);

/// The time and the reason for each address whose latest dial was refused.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<String, (Instant, String)>);

impl Refusals {
    /// Notes the end of a dial, with the reason if it was refused.
    pub(super) fn on_dialled(&mut self, now: Instant, address: &str, reason: Option<&str>) {
        self.0.retain(|other, (at, _)| other != address && now < *at + LIFETIME);
        self.0.extend(reason.map(|reason| (address.into(), (now, reason.into()))));
    }

    /// The reasons by address.
    pub(super) fn recent(&self, now: Instant) -> BTreeMap<String, String> {
        let recent = self.0.iter().filter(|(_, (at, _))| now < *at + LIFETIME);
        recent.map(|(address, (_, reason))| (address.clone(), reason.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_ends_with_another_outcome_or_when_the_dials_end() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        refusals.on_dialled(now, "a:1", Some("no TLS"));
        refusals.on_dialled(now, "b:1", Some("another secret"));
        refusals.on_dialled(now, "a:1", None);
        assert_eq!(refusals.recent(now), [("b:1".into(), "another secret".into())].into());
        assert!(refusals.recent(now + LIFETIME).is_empty());
    }
}
