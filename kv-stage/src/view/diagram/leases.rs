//! The data for the web page's time line of a lock: when each client had the lease, when it believed so, and when it
//! wrote. A frozen client may still believe in a lease that has expired, and the time line shows that difference.
//!
//! Each holder of the lock gets a higher *fencing token* than the one before. A write is *stale* if it is accepted
//! after a write with a higher token.
//!
//! The nodes do not remember this history, so [`Leases::follow`] extends it in each frame. All times are simulated
//! milliseconds since the first client asked for the lock.

use kv_core::model::time::Mono;
use serde::Serialize;
use tsify::Tsify;

use crate::claim::Tally;
use crate::run::{Clients, Cluster, GuardedWrites, Purposes};
use crate::words::text;

/// How many spans of each kind are kept for a client.
const SPANS_MAX: usize = 4;
/// How many writes are kept for a client, which writes twice under each lease.
const WRITES_MAX: usize = 2 * SPANS_MAX;

/// The time line. It has no lanes until a client asks for a lock.
#[derive(Clone, Default, Serialize, Tsify)]
pub struct Leases {
    /// One for each client.
    pub lanes: Vec<Lane>,
    /// The current time.
    pub now: u64,
    /// The simulated time at which the time line begins.
    #[serde(skip)]
    began: Mono,
    /// How many stale writes have been accepted so far.
    #[serde(skip)]
    stale_writes: u64,
}

/// The lane of one client. Each span has its beginning and its end.
#[derive(Clone, Default, Serialize, Tsify)]
pub struct Lane {
    /// When the store had the lock under the client's name.
    pub leased: Vec<(u64, u64)>,
    /// When the client believed that it held the lock.
    pub believed: Vec<(u64, u64)>,
    /// When the client was frozen.
    pub frozen: Vec<(u64, u64)>,
    /// The client's writes under the lock, each with its time.
    pub writes: Vec<(u64, GuardedWrite)>,
    /// How many of the client's writes have been entered.
    #[serde(skip)]
    counted: GuardedWrites,
}

/// What became of a write under a lock.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum GuardedWrite {
    /// The write was accepted, and none with a higher token came before it.
    Saved,
    /// The token of the write was too low.
    Refused,
    /// The write was accepted after one with a higher token.
    Stale,
}

impl Leases {
    /// Extends the time line to the present. `purposes` has the state of the clients' applications, which use the lock.
    pub(crate) fn follow(&mut self, cluster: &Cluster, clients: &Clients, purposes: &Purposes) {
        let uses_lock = (0..clients.len()).any(|index| purposes.guarded_writes(index).is_some());
        if !uses_lock {
            // The time line stays empty, and its beginning moves along until a client asks for the lock.
            *self = Self { began: cluster.world.now(), ..Self::default() };
            return;
        }

        // The lock's *tally*, its running totals, counts as `accepted` only the stale writes. It does not say whose
        // they were. So if that count has grown, all accepted writes of this frame are shown as stale.
        let Some(&Tally::Lock { accepted: stale_writes, .. }) = purposes.tallies(cluster).first()
        else {
            return;
        };
        let accepted_as = if stale_writes > self.stale_writes {
            GuardedWrite::Stale
        } else {
            GuardedWrite::Saved
        };
        self.stale_writes = stale_writes;

        let before = self.now;
        let now = (cluster.world.now() - self.began).as_millis();
        self.now = now;

        // The value of the lock's key is the name of its holder. Read it on the leader, or else on any node that is
        // awake.
        let node_to_ask = cluster.leader().or_else(|| cluster.awake().next());
        let holder = node_to_ask.and_then(|node| cluster.values_of_key(node, cluster.key()).pop());

        self.lanes.resize_with(clients.len(), Lane::default);
        for (index, (lane, client)) in self.lanes.iter_mut().zip(clients.iter()).enumerate() {
            if holder.as_ref().is_some_and(|holder| holder.text == text(client.name.as_bytes())) {
                add_span(&mut lane.leased, before, now);
            }
            if purposes.is_holder(index) {
                add_span(&mut lane.believed, before, now);
            }
            if purposes.faults(index).is_frozen {
                add_span(&mut lane.frozen, before, now);
            }
            lane.add_writes(purposes.guarded_writes(index).unwrap_or_default(), now, accepted_as);
        }
    }
}

impl Lane {
    /// Adds a mark at `now` if the client's count of accepted writes has grown, and one if that of refused writes has.
    /// An accepted write is shown as `accepted_as`.
    fn add_writes(&mut self, counts: GuardedWrites, now: u64, accepted_as: GuardedWrite) {
        if counts.accepted > self.counted.accepted {
            self.writes.push((now, accepted_as));
        }
        if counts.refused > self.counted.refused {
            self.writes.push((now, GuardedWrite::Refused));
        }

        self.counted = counts;
        self.writes.drain(..self.writes.len().saturating_sub(WRITES_MAX));
    }
}

/// Adds a span, or lengthens the last one if that ends where the new one begins.
fn add_span(spans: &mut Vec<(u64, u64)>, from: u64, until: u64) {
    match spans.last_mut() {
        Some((_, end)) if *end == from => *end = until,
        _ => spans.push((from, until)),
    }
    spans.drain(..spans.len().saturating_sub(SPANS_MAX));
}
