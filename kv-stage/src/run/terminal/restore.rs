//! `kv restore` for the playground's command line: writes each key of a backup to the running cluster.
//!
//! As with the real program, a restored key replaces the present one, and gets the lifetime that it had left. A key of
//! `eventual` gets all its *siblings* back, the values of concurrent writes.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kv_core::backup::{Item, Reader};
use kv_core::format::backup::{SavedKey, SavedValue};
use kv_core::model::causality::CausalContext;
use kv_core::model::id::{LeaseId, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use kv_core::model::request::strong::{Action, Condition, StrongRequest, TTL_MAX, WriteOperation};
use kv_core::model::time::{LogTime, Micros};
use kv_core::model::version::Context;
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, World};

use crate::run::cluster::send;

/// The most writes that are sent at once.
const ROUND_WRITES_MAX: usize = 32;
/// The shortest lifetime that a node accepts.
const TTL_MIN: Micros = Micros::from_millis(1);

/// A restore that is under way. It sends its writes in *rounds*, each when the one before has been confirmed.
#[derive(Clone)]
pub(super) struct Restore {
    node: u16,
    keys: u64,
    rounds: VecDeque<Vec<Request>>,
    /// The simulator's numbers for the writes of the present round.
    sent: Vec<usize>,
}

/// What has become of a restore since the last look.
pub(super) enum RestoreStep {
    Waits,
    SentRound,
    Complete { keys: u64 },
}

/// The writes that bring the keys of a backup back.
#[derive(Default)]
pub(super) struct Writes {
    /// One write for each key, which replaces its present values.
    replacing: Vec<Request>,
    /// The further siblings. They must follow the writes above, which would replace them too.
    siblings: Vec<Request>,
}

/// The times in a backup from which the remaining lifetimes in `strong` follow. Each shard has its own clock.
#[derive(Default)]
struct ShardTimes {
    saved_at: BTreeMap<ShardId, LogTime>,
    lease_ends: BTreeMap<LeaseId, LogTime>,
}

impl Restore {
    pub(super) fn new(node: u16, writes: Writes) -> Self {
        let first_rounds = writes.replacing.chunks(ROUND_WRITES_MAX);
        let later_rounds = writes.siblings.chunks(ROUND_WRITES_MAX);
        let rounds = first_rounds.chain(later_rounds).map(Vec::from).collect();
        Self { node, keys: writes.keys(), rounds, sent: Vec::new() }
    }

    /// Sends the next round if the present one has been confirmed. An error ends the restore.
    pub(super) fn follow(&mut self, world: &mut World) -> Result<RestoreStep, ActionRefused> {
        for &request in &self.sent {
            match world.answer(request) {
                None => return Ok(RestoreStep::Waits),
                Some(Err(error)) => return refuse(error.to_string()),
                Some(Ok(_)) => {}
            }
        }

        let Some(round) = self.rounds.pop_front() else {
            return Ok(RestoreStep::Complete { keys: self.keys });
        };
        self.sent.clear();
        for write in round {
            self.sent.push(send(world, self.node, write)?);
        }
        Ok(RestoreStep::SentRound)
    }
}

impl Writes {
    pub(super) fn of(pages: &[Bytes]) -> Result<Self, ActionRefused> {
        let mut reader = Reader::default();
        let mut items = Vec::new();
        for page in pages {
            items.extend(reader.read(page).map_err(|error| ActionRefused(error.to_string()))?);
        }
        let times = ShardTimes::of(&items);

        let mut writes = Self::default();
        for item in items {
            match item {
                Item::Eventual(saved) => writes.add_eventual(saved),
                Item::Causal { key, value, .. } => writes.replacing.push(causal_put(key, value)),
                Item::Strong { shard, key, value, expires, lease } => {
                    let ttl = times.lifetime_left(shard, expires, lease);
                    writes.replacing.push(strong_put(key, value, ttl));
                }
                Item::Shard { .. } | Item::Lease { .. } => {}
            }
        }
        Ok(writes)
    }

    /// The number of keys, in all keyspaces together.
    pub(super) fn keys(&self) -> u64 {
        self.replacing.len() as u64
    }

    fn add_eventual(&mut self, SavedKey { key, values }: SavedKey) {
        let mut values = values.into_iter();
        let Some(first) = values.next() else { return };
        self.replacing.push(eventual_write(&key, first, Basis::ReadFirst));

        for sibling in values {
            // A write that has seen nothing replaces nothing.
            let basis = Basis::Context(Context::default());
            self.siblings.push(eventual_write(&key, sibling, basis));
        }
    }
}

impl ShardTimes {
    fn of(items: &[Item<'_>]) -> Self {
        let mut times = Self::default();
        for item in items {
            if let Item::Shard { shard, clock, .. } = *item {
                times.saved_at.insert(shard, clock);
            }
            if let Item::Lease { id, expires } = *item {
                times.lease_ends.insert(id, expires);
            }
        }
        times
    }

    /// How much longer a key lived when it was saved. `None` if it has neither a lifetime nor a lease.
    fn lifetime_left(
        &self,
        shard: ShardId,
        expires: Option<LogTime>,
        lease: Option<LeaseId>,
    ) -> Option<Micros> {
        // A lease that the backup lacks counts as ended.
        let end_of_lease = lease.map(|id| self.lease_ends.get(&id).copied().unwrap_or_default());
        let end = expires.or(end_of_lease)?;

        let saved_at = self.saved_at.get(&shard).copied().unwrap_or_default();
        Some(accepted_lifetime(end - saved_at))
    }
}

fn accepted_lifetime(left: Micros) -> Micros {
    left.clamp(TTL_MIN, TTL_MAX)
}

fn eventual_write(key: &Bytes, saved: SavedValue, basis: Basis) -> Request {
    let key = key.clone();
    if saved.is_delete() {
        return EventualRequest::Delete { key, basis, options: QuorumOptions::default() }.into();
    }

    let ttl = saved.ttl.map(accepted_lifetime);
    let options = QuorumOptions { ttl, ..QuorumOptions::default() };
    EventualRequest::Put { key, value: saved.value, basis, options }.into()
}

fn causal_put(key: &[u8], value: Bytes) -> Request {
    let key = Bytes::copy_from_slice(key);
    let context = CausalContext::default();
    let request = CausalRequest::Key { key, access: Access::Put(value), context };
    Request::Causal { request, timeout: None }
}

fn strong_put(key: &[u8], value: &[u8], ttl: Option<Micros>) -> Request {
    let key = Bytes::copy_from_slice(key);
    let action = Action::Put { value: Bytes::copy_from_slice(value), ttl };
    let operations = vec![WriteOperation { key, condition: Condition::Any, action }];

    let request = StrongRequest::Write { operations, session: None };
    Request::Strong { request, timeout: None }
}
