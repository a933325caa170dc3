//! Sums up the results of the small applications, or *purposes*, that clients on the web page run.
//!
//! The clients record their acknowledged writes in a shared ledger. A `Tally` compares the ledger with what the nodes
//! hold, as in "28 of 40 saved items". Scripts can test single numbers of a tally, in conditions such as `lost is 0`.

use super::Purposes;
use super::ledger::{Balance, Ledger};
use super::order::Purpose;
use super::watch::WatchCounts;
use crate::claim::Tally;
use crate::run::cluster::Cluster;

impl Purposes {
    /// The tally of the purpose whose clients share the ledger, and then that of each watcher.
    pub(crate) fn tallies(&self, cluster: &Cluster) -> Vec<Tally> {
        let mut tallies = Vec::new();
        if let Some(ledger) = &self.ledger {
            tallies.push(self.shared_tally(ledger, cluster));
        }

        for watcher in self.jobs().filter_map(|job| job.watcher()) {
            let WatchCounts { seen, skipped } = watcher.counts();
            tallies.push(Tally::Watch { seen, skipped });
        }
        tallies
    }

    /// The first tally that shows harm, or else the first of all.
    pub(crate) fn worst_tally(&self, cluster: &Cluster) -> Option<Tally> {
        // `false` sorts before `true`.
        self.tallies(cluster).into_iter().min_by_key(Tally::is_intact)
    }

    fn shared_tally(&self, ledger: &Ledger, cluster: &Cluster) -> Tally {
        match ledger.purpose {
            Purpose::Lock => Tally::Lock {
                holders: self.jobs().filter(|job| job.holds_lock()).count() as u64,
                accepted: ledger.stale_writes(),
                refused: ledger.refused,
            },
            Purpose::Shop => Tally::Cart {
                key: ledger.key_names().concat(),
                saved: ledger.items.clone(),
                found: (ledger.items.len() - ledger.missing_items(cluster).len()) as u64,
            },
            // A counter or a transfer. Watchers open no ledger.
            _ => {
                let Balance { found, expected } = ledger.balance(cluster);
                Tally::Sum { keys: ledger.key_names(), found, expected }
            }
        }
    }

    /// Measures a quantity for a condition. It is 0 until a purpose has it. Returns `None` for an unknown name.
    pub(crate) fn measure(&self, cluster: &Cluster, quantity: &str) -> Option<u64> {
        Some(match quantity {
            "saved" => self.ledger.as_ref().map_or(0, |ledger| ledger.saved),
            "slowest" => self.ledger.as_ref().map_or(0, |ledger| ledger.slowest.as_millis()),
            "found" | "lost" | "extra" | "holders" | "overwrites" | "fenced" | "missed" => {
                self.tallies(cluster).into_iter().map(|tally| quantity_in(tally, quantity)).sum()
            }
            _ => return None,
        })
    }
}

/// The part of a quantity that one tally contributes.
///
/// `overwrites` and `fenced` count the writes of a lock's former holders that were accepted and refused, respectively.
fn quantity_in(tally: Tally, quantity: &str) -> u64 {
    let at_least_zero = |number: i64| number.max(0).cast_unsigned();
    match (quantity, tally) {
        ("found", Tally::Sum { found, .. }) => at_least_zero(found),
        ("lost", Tally::Sum { found, expected, .. }) => at_least_zero(expected - found),
        ("extra", Tally::Sum { found, expected, .. }) => at_least_zero(found - expected),
        ("found", Tally::Cart { found, .. }) => found,
        ("lost", Tally::Cart { saved, found, .. }) => saved.len() as u64 - found,
        ("holders", Tally::Lock { holders, .. }) => holders,
        ("overwrites", Tally::Lock { accepted, .. }) => accepted,
        ("fenced", Tally::Lock { refused, .. }) => refused,
        ("missed", Tally::Watch { skipped, .. }) => skipped,
        _ => 0,
    }
}
