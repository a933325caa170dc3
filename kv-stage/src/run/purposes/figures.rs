//! The one figure of each purpose that must hold, such as "28 of 40 saved items", and its quantities.

use super::Purposes;
use super::order::Purpose;
use crate::claim::Tally;
use crate::run::cluster::Cluster;

impl Purposes {
    /// The tally of the shared purpose, and then that of each watcher.
    pub(crate) fn tallies(&self, cluster: &Cluster) -> Vec<Tally> {
        let shared = self.ledger.iter().map(|ledger| match ledger.purpose {
            Purpose::Lock => Tally::Lock {
                holders: self.jobs().filter(|it| it.holds_lock()).count() as u64,
                accepted: ledger.stale_writes(),
                refused: ledger.refused,
            },
            Purpose::Shop => Tally::Cart {
                key: ledger.key_names().concat(),
                saved: ledger.items.clone(),
                found: (ledger.items.len() - ledger.missing_items(cluster).len()) as u64,
            },
            _ => {
                let (found, expected) = ledger.balance(cluster);
                Tally::Sum { keys: ledger.key_names(), found, expected }
            }
        });
        let watched = self.jobs().filter_map(|job| Some(job.watcher()?.tally()));
        shared.chain(watched.map(|(seen, skipped)| Tally::Watch { seen, skipped })).collect()
    }

    /// A quantity for conditions. It is 0 until a purpose has it, and `None` if none ever does.
    pub(crate) fn measure(&self, cluster: &Cluster, quantity: &str) -> Option<u64> {
        let amount = |number: i64| number.max(0).cast_unsigned();
        let of = |tally| match (quantity, tally) {
            ("found", Tally::Sum { found, .. }) => amount(found),
            ("lost", Tally::Sum { found, expected, .. }) => amount(expected - found),
            ("extra", Tally::Sum { found, expected, .. }) => amount(found - expected),
            ("lost", Tally::Cart { saved, found, .. }) => saved.len() as u64 - found,
            ("found", Tally::Cart { found: number, .. })
            | ("holders", Tally::Lock { holders: number, .. })
            | ("overwrites", Tally::Lock { accepted: number, .. })
            | ("fenced", Tally::Lock { refused: number, .. })
            | ("missed", Tally::Watch { skipped: number, .. }) => number,
            _ => 0,
        };
        Some(match quantity {
            "saved" => self.ledger.as_ref().map_or(0, |it| it.saved),
            "slowest" => self.ledger.as_ref().map_or(0, |it| it.slowest.as_millis()),
            "found" | "lost" | "extra" | "holders" | "overwrites" | "fenced" | "missed" => {
                self.tallies(cluster).into_iter().map(of).sum()
            }
            _ => return None,
        })
    }
}
