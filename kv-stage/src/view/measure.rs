//! Measures the *quantities* that a figure's script can name, such as `messages` or `stale`.
//!
//! A script shows a quantity with `compare stale`, or tests it in a condition such as `listed under 20`. Each quantity
//! has a number for conditions, and a text for the reader. Those that concern a single node are read from n1.

use kv_core::model::id::PartitionId;
use kv_sim::ActionRefused;
use kv_sim::config::refuse;

use super::diagram::ring::ring;
use crate::run::{Cluster, News, RunState};
use crate::words::count;

/// The index of the node n1.
const N1: u16 = 0;

/// The value of a quantity.
pub(crate) struct Measurement {
    pub(crate) number: u64,
    /// What the reader sees, such as "3 stale reads".
    pub(crate) text: String,
}

/// Measures the quantity with this name in the current step.
pub(crate) fn measure(run: &RunState<'_>, quantity: &str) -> Result<Measurement, ActionRefused> {
    let RunState { cluster, world, messages, meter, .. } = *run;
    // Clients that run a small application, such as counting, have quantities of their own.
    if let Some(number) = run.purposes.measure(cluster, quantity) {
        return Ok(Measurement { number, text: format!("{quantity}: {number}") });
    }

    // `counted(3, "key", " listed")` has the text "3 keys listed".
    let counted = |number: u64, noun: &str, rest: &str| Measurement {
        number,
        text: format!("{}{rest}", count(number, noun)),
    };
    Ok(match quantity {
        "messages" => counted(messages.counts().sent, "message", ""),
        "overtaking" => counted(messages.counts().overtaking, "message", " out of order"),
        "listed" => counted(messages.counts().keys_listed, "key", " listed"),
        "failures" => counted(meter.total().failed, "failed request", ""),
        "stale" => counted(meter.total().stale, "stale read", ""),
        "suspicions" => counted(meter.events("suspected"), "suspicion", ""),
        "missing" => counted(missing_copies(cluster), "copy", " missing"),
        "owners" => counted(cluster.shown_key_owners().len() as u64, "owner", ""),
        "informed" => {
            let informed = run.news.map_or(0, |news| news.learned().len());
            counted(informed as u64, "server", " informed")
        }
        "rounds" => counted(run.news.map_or(0, News::rounds), "round", " of gossip"),
        "givers" => counted(ring(run).givers, "server", " gave up partitions"),
        "moved" => {
            let ring = ring(run);
            let text = format!("{} of {} moved", ring.moved_keys, count(ring.keys, "key"));
            let percent = 100 * ring.moved_keys / ring.keys.max(1);
            Measurement { number: percent, text }
        }
        "unmerged" => {
            let levels = world.node(N1).map(|node| node.store().view().levels).unwrap_or_default();
            let tables = levels.first().map_or(0, |level| level.tables.len() as u64);
            counted(tables, "unmerged table", " on n1")
        }
        "history" => {
            let kept = world.node(N1).and_then(|node| node.inspect().revisions_kept(cluster.key()));
            counted(kept.unwrap_or(0), "revision", " kept on n1")
        }
        "pairs" => {
            // A pair is one entry of the key's version vector: a writer and its counter.
            let copy = world.object(N1, cluster.key());
            counted(copy.map_or(0, |copy| copy.clock().pairs()), "counter", " on n1")
        }
        "waiting" => {
            let answer = run.clients.first().and_then(|client| client.answer.as_ref());
            let millis =
                answer.map_or(0, |answer| (answer.ended - answer.record.called).as_millis());
            Measurement { number: millis, text: format!("{millis} ms of waiting") }
        }
        "latency" => {
            let slowest = meter.samples().iter().map(|sample| sample.p99_ms).max().unwrap_or(0);
            Measurement { number: slowest, text: format!("{slowest} ms for the slowest request") }
        }
        _ => return refuse(format!("{quantity} cannot be measured")),
    })
}

/// How many copies of `eventual` keys the running owners lack. In each partition, the node with the most keys counts as
/// complete.
fn missing_copies(cluster: &Cluster) -> u64 {
    let Some(layout) = cluster.world.layout() else { return 0 };

    let mut missing = 0;
    for partition in (0..layout.ring.partitions()).map(PartitionId) {
        let keys = |node| cluster.keys_in(node, partition);
        let most = cluster.nodes().map(keys).max().unwrap_or(0);
        for owner in cluster.indices(&layout.owners(partition)) {
            if cluster.is_awake(owner) {
                missing += most - keys(owner);
            }
        }
    }
    missing
}
