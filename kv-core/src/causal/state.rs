//! What a node *claims* in the causal keyspace: which writes it has, and which partitions it serves.
//!
//! Clients and other replicas rely on these claims, so they must stay true through any crash. They are kept in a stored
//! record, the [`State`], which is written in the same batch as the writes that it describes. All writes therefore go
//! through [`Claims`]. Reads do, too, because a read that finds [`damage`] makes the claims untrue.
//!
//! This file also takes the node from one *generation* to the next ([`Claims::enter`]). A generation begins with each
//! change of the shards or the members. It has *settled* once all replicas have copied their partitions. The *floor* of
//! a partition is the first generation of which the node may lack writes. A *span* is a range of partitions.
//!
//! In a settled generation, replicas may remove tombstones. An old copy on a former replica would then bring deleted
//! values back. So a node removes the partitions that it has given away before it lets anybody copy from it again.
//!
//! A node that finds damage *gives up* its claims: it claims no writes and serves nothing. It then *salvages* its
//! store, by rewriting what it can still read, and takes part again only in a later generation.

mod damage;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Env, stored};
use crate::format;
use crate::format::causal::State;
use crate::format::keys::CAUSAL;
use crate::model::causality::{Actor, CausalDot, Span, Vector, Version};
use crate::model::error::{ReadFault, RequestError};
use crate::model::id::{ClusterId, Epoch, Generation, LogPosition, NodeId};
use crate::model::message::causal::Update;
use crate::model::ring::layout::Layout;
use crate::model::ring::sharding::Progress;
use crate::model::time::Stamp;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;
use crate::storage::{Batch, StoreError, Waits};

/// The maximum number of bytes that may wait for a sync. Beyond that, writes are refused.
const UNSYNCED_BYTES_MAX: u64 = 128 << 20;

impl State {
    /// The first write of an actor that this node lacks. The actor must be of the node's own shard.
    pub(super) fn next_dot(&self, actor: Actor) -> CausalDot {
        self.seen.at(actor.span.start).next(actor)
    }
}

/// The stored writes of a node, and the state that describes them.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    me: NodeId,
    role: Role,
    state: State,

    /// The log position at which `state` was written. A message that relies on `state` waits until the log is durable
    /// up to here.
    state_at: LogPosition,

    /// The log position of the state in which a copy last ended. Progress is reported only once that is durable.
    progress_at: LogPosition,

    /// The disk read that the next page of the salvage waits for.
    salvage_waits: Waits,
}

/// How a node takes part in the current generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    /// The node takes no part: its state has not been read, is not intact, or belongs to another generation.
    #[default]
    Stopped,

    /// The node has just given up its claims, and must [stop](Claims::stop).
    Damaged,

    /// The node is in no shard, but may still hold writes of earlier generations, which others copy from it.
    Source,

    /// The node is in a shard, and writes as this actor.
    Replica(Actor),
}

/// Whether a batch stores any value.
#[derive(Clone, Copy)]
enum Content {
    Values,

    /// The batch only deletes or removes. A full disk accepts it, because that is how it gets space back.
    NoValues,
}

/// What decides between two writes of a key, and how much space replacing one frees.
#[derive(Clone, Copy)]
struct RankAndSize {
    /// Of two writes, the one with the later stamp wins. The dot, a write's unique name, breaks a tie.
    rank: (Stamp, CausalDot),
    value_bytes: u64,
}

impl RankAndSize {
    fn of(version: &Version) -> Self {
        Self { rank: version.rank(), value_bytes: value_bytes(version) }
    }
}

/// What the node claims.
impl Claims {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, ..Self::default() }
    }

    pub(super) fn me(&self) -> NodeId {
        self.me
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    pub(super) fn state_at(&self) -> LogPosition {
        self.state_at
    }

    /// Whether the node takes part in a generation, as a replica or as a source of copies.
    pub(super) fn takes_part(&self) -> bool {
        matches!(self.role, Role::Source | Role::Replica(_))
    }

    /// The *actor*: the name under which this node numbers its writes. `None` unless the node is a replica in the
    /// current generation.
    pub(super) fn actor(&self) -> Option<Actor> {
        if let Role::Replica(actor) = self.role { Some(actor) } else { None }
    }

    pub(super) fn is_replica(&self) -> bool {
        self.actor().is_some()
    }

    /// The writes of its own shard that this node has. All partitions of a shard have the same replicas, so the first
    /// one stands for the shard.
    pub(super) fn shard_writes(&self) -> &Vector {
        self.state.seen.at(self.span().start)
    }

    /// The other replicas of this node's shard that can be reached.
    pub(super) fn shard_peers(&self, env: &Env<'_>) -> Vec<NodeId> {
        self.peers(env, self.span().start)
    }

    /// The partitions of this node's shard. Empty if the node is no replica.
    pub(super) fn span(&self) -> Span {
        self.actor().map(|actor| actor.span).unwrap_or_default()
    }

    /// The replica that broadcasts leave out because it is much slower than the others, if any. It asks for new writes
    /// at its own pace. A replica is left out only if another one still gets the writes at once.
    pub(super) fn skipped_replica(&self, env: &Env<'_>) -> Option<NodeId> {
        let has_two_peers = |_| self.shard_peers(env).len() > 1;
        env.peers.skipped(has_two_peers)
    }

    /// The other replicas of a partition that can be reached.
    pub(super) fn peers(&self, env: &Env<'_>, partition: u16) -> Vec<NodeId> {
        let replicas = env.layout.causal.replicas(partition);
        replicas.filter(|node| *node != self.me && env.peers.reachable().contains(node)).collect()
    }

    /// Whether this replica has the writes of all earlier generations.
    pub(super) fn has_earlier_generations(&self) -> bool {
        self.actor().is_some_and(|actor| self.state.seen.floor(actor.span) == actor.generation)
    }

    /// Notes that the latest state has brought this replica further with copying its partitions.
    pub(super) fn note_progress(&mut self) {
        self.progress_at = self.state_at;
    }

    /// How far this replica has copied its partitions, for its report to the metadata group. `None` if it does not
    /// serve its whole shard yet, or if a crash could still undo its progress, because the log is only durable up to
    /// `durable`.
    pub(super) fn progress(
        &self,
        generation: Generation,
        durable: LogPosition,
    ) -> Option<Progress> {
        let actor = self.actor()?;
        let serves_whole_shard = actor.span == self.state.serving;
        let is_durable = self.progress_at <= durable;
        if !serves_whole_shard || !is_durable {
            return None;
        }

        let is_complete = self.state.seen.floor(actor.span) == generation;
        Some(if is_complete { Progress::Complete } else { Progress::Serving })
    }
}

/// Going from one generation to the next.
impl Claims {
    /// Whether the node takes part in the generation of the layout.
    pub(super) fn follows(&self, layout: &Layout) -> bool {
        self.takes_part()
            && self.state.admission == self.admission(layout)
            && self.state.generation == layout.causal.generation
    }

    /// Enters the generation of the layout. Returns the node's previous generation, or `None` if it cannot enter yet.
    pub(super) fn enter(&mut self, env: &mut Env<'_>) -> Option<Generation> {
        invariant!(!self.takes_part(), "a node leaves one generation before it enters the next");
        let sharding = &env.layout.causal;
        if sharding.shards.is_empty() {
            return None;
        }
        self.prepare_state(env).ok()?;

        // `damaged` is the generation in which the node has found damage. The node waits for a later one, and for the
        // end of its salvage.
        let is_damaged = sharding.generation <= self.state.damaged || self.state.salvage.is_some();
        if is_damaged {
            return None;
        }
        self.remove_former_partitions(env).ok()?;

        // The node goes on serving the partitions that stay in its shard. It must copy the others first.
        self.role = sharding.actor(self.me).map_or(Role::Source, Role::Replica);
        self.state.serving = self.state.serving.intersection(self.span());
        Some(core::mem::replace(&mut self.state.generation, sharding.generation))
    }

    /// Stops taking part in the current generation.
    pub(super) fn stop(&mut self) {
        self.role = Role::Stopped;
    }

    /// Names this node's current *admission* to the cluster: the cluster, and the epoch of the layout that added the
    /// node. A stored state is valid for only one admission.
    fn admission(&self, layout: &Layout) -> Option<(ClusterId, Epoch)> {
        layout.members.get(&self.me).map(|me| (layout.cluster, me.since))
    }

    /// Reads the state if that has not happened yet, and adapts it if the node has been admitted anew since it was
    /// stored. After an error, the next tick tries again.
    fn prepare_state(&mut self, env: &mut Env<'_>) -> Result<(), RequestError> {
        let admission = self.admission(env.layout);
        // `cleaned` is the latest settled generation after which the node has removed its former partitions.
        let empty = State { admission, cleaned: Generation::FIRST, ..State::default() };
        if !self.state.is_loaded() {
            self.read_state(env, &empty)?;
        }

        // A node whose folder had gone back in time gives up its membership, and is then admitted again. It keeps its
        // writes, because others may lack them, but serves nothing until it has copied, as after damage.
        //
        // The new admission has begun a new generation. If the folder knows that generation already, it is from another
        // history of the cluster, where the same dots name other writes. The node then starts empty, further below.
        let sharding = &env.layout.causal;
        let was_awaiting_admission = self.state.awaits_admission_to(env.layout.cluster);
        if was_awaiting_admission && self.state.generation < sharding.generation {
            let kept = State {
                admission,
                // The partitions of other shards stay until those have copied them.
                cleaned: sharding.settled,
                // The previous generation, so that the node may enter the current one.
                damaged: Generation(sharding.generation.0 - 1),
                serving: Span::default(),
                ..self.state.clone()
            };
            return self.commit_without_values(env, Batch::default(), kept);
        }

        if self.state.admission == admission {
            return Ok(());
        }

        // While this node was no member, the others have raised their floors without its writes. So it starts empty.
        let no_partitions = Span::default();
        self.commit(env, remove_all_but(no_partitions), empty)
    }

    /// Reads the state from the store, or takes the `empty` one if there is none. Fails only if the read may succeed
    /// later.
    fn read_state(&mut self, env: &mut Env<'_>, empty: &State) -> Result<(), ReadFault> {
        // Where the state was written is not known, so messages wait for the whole log.
        self.state_at = env.store.end();
        self.progress_at = env.store.end();

        // A single read may return wrong bytes, so only what fails twice counts as damage.
        let mut read = || env.store.get_with(CAUSAL, &*env.disk, format::decode);
        match read().or_else(|_| read()) {
            Ok(Some((Ok(state), _))) => self.state = state,
            Ok(None) => self.state = empty.clone(),
            Err(fault) if fault.is_transient() => return Err(fault.into()),
            // The state cannot be decoded, or cannot be read.
            Ok(Some((Err(_), _))) | Err(_) => {
                self.state = empty.clone();
                self.give_up(env);
            }
        }
        Ok(())
    }

    /// Removes the partitions that this node did not have in the latest settled generation, unless that is done
    /// already.
    pub(super) fn remove_former_partitions(
        &mut self,
        env: &mut Env<'_>,
    ) -> Result<(), RequestError> {
        let settled = env.layout.causal.settled;
        if settled <= self.state.cleaned {
            return Ok(());
        }

        let kept = env.layout.causal.settled_span(self.me);
        let serving = self.state.serving.intersection(kept);
        let mut state = State { cleaned: settled, serving, ..self.state.clone() };
        state.seen.keep_only(kept);

        self.commit_without_values(env, remove_all_but(kept), state)?;
        // Let the store reclaim the space.
        env.store.note_handed_over_range();
        Ok(())
    }
}

/// Writing and reading.
impl Claims {
    /// Stores those writes that outrank what their keys hold, together with a new state, and returns them. Of two
    /// writes of a key, the one with the later stamp has the higher rank.
    pub(super) fn merge<'a>(
        &mut self,
        env: &mut Env<'_>,
        updates: &'a [Arc<Update>],
        state: State,
    ) -> Result<Vec<&'a Arc<Update>>, RequestError> {
        let mut batch = Batch::default();
        let mut winners = Vec::new();
        let mut in_batch: BTreeMap<_, RankAndSize> = BTreeMap::new();
        let mut freed_bytes = 0;

        for update in updates {
            // Skip a write that the node has seen before, and may have deleted since. The tombstone may be gone, so
            // storing the write again could bring a deleted value back.
            if self.state.seen.may_have_deleted(&update.key, &update.version) {
                continue;
            }

            // An earlier write in this batch replaces what the store holds.
            let old = if let Some(&earlier) = in_batch.get(&update.key) {
                Some(earlier)
            } else {
                let (version, _) = self.load(env, &update.key)?;
                version.as_ref().map(RankAndSize::of)
            };

            let new = RankAndSize::of(&update.version);
            if outranks(new.rank, old.map(|old| old.rank)) {
                in_batch.insert(&update.key, new);
                freed_bytes += old.map_or(0, |old| old.value_bytes.saturating_sub(new.value_bytes));
                stored::put(update, &mut batch);
                winners.push(update);
            }
        }

        let only_deletes = winners.iter().all(|update| update.version.value.is_none());
        let content = if only_deletes { Content::NoValues } else { Content::Values };
        self.write_with_state(env, batch, state, content)?;
        // Tell the store how many bytes of values were replaced, so that it can reclaim their space.
        env.store.note_dead(freed_bytes);
        Ok(winners)
    }

    /// Writes a batch together with a new state. After an error, nothing has changed.
    pub(super) fn commit(
        &mut self,
        env: &mut Env<'_>,
        batch: Batch,
        state: State,
    ) -> Result<(), RequestError> {
        self.write_with_state(env, batch, state, Content::Values)
    }

    /// Like [`Self::commit`], for a batch that stores no value. A full disk accepts it, too.
    pub(super) fn commit_without_values(
        &mut self,
        env: &mut Env<'_>,
        batch: Batch,
        state: State,
    ) -> Result<(), RequestError> {
        self.write_with_state(env, batch, state, Content::NoValues)
    }

    fn write_with_state(
        &mut self,
        env: &mut Env<'_>,
        mut batch: Batch,
        state: State,
        content: Content,
    ) -> Result<(), RequestError> {
        if batch.is_empty() && state == self.state {
            return Ok(());
        }
        if env.store.unsynced_bytes() > UNSYNCED_BYTES_MAX {
            return Err(RequestError::Busy);
        }

        batch.put_record(CAUSAL, &state);
        let applied = match content {
            Content::Values => env.store.apply(&batch, env.disk),
            Content::NoValues => env.store.apply_deletes(&batch, env.disk),
        };
        self.state_at = applied.map_err(|error| match error {
            StoreError::Busy => RequestError::Busy,
            // After a failed write the node halts, so this answer never leaves.
            StoreError::Full | StoreError::Failed(_) => RequestError::Full,
        })?;

        self.state = state;
        Ok(())
    }

    /// The write that is stored under a key, and the log position that it depends on.
    pub(super) fn load(
        &mut self,
        env: &mut Env<'_>,
        key: &[u8],
    ) -> Result<(Option<Version>, LogPosition), RequestError> {
        let key = stored::version_key(key);
        self.read_with_retry(env, |env| {
            match env.store.get_with(&key, &*env.disk, stored::decode)? {
                Some((version, at)) => Ok((Some(version?), at)),
                None => Ok((None, LogPosition::START)),
            }
        })
    }

    pub(super) fn check_invariants(&self) {
        let state = &self.state;
        invariant!(self.role != Role::Damaged, "a replica stops as soon as it finds damage");
        invariant!(self.progress_at <= self.state_at, "progress rests on a state that was written");
        if self.takes_part() {
            invariant!(
                state.damaged < state.generation && state.salvage.is_none(),
                "after damage, a node takes part only in a later generation"
            );
        }
        if let Some(actor) = self.actor() {
            invariant!(
                actor.generation == state.generation,
                "a replica writes in its current generation"
            );
            let Span { start, end } = state.serving;
            let serves_nothing = end <= start;
            invariant!(
                serves_nothing || (actor.span.start <= start && end <= actor.span.end),
                "a replica serves only partitions of its shard"
            );
        }
    }
}

/// The size of the value of a write, in bytes.
pub(super) fn value_bytes(version: &Version) -> u64 {
    version.value.as_ref().map_or(0, |value| value.len() as u64)
}

/// Whether a write replaces the one that its key holds. Any write outranks `None`, an absent key.
fn outranks(rank: (Stamp, CausalDot), old_rank: Option<(Stamp, CausalDot)>) -> bool {
    old_rank < Some(rank) || is_injected(Bug::ArbitrationByArrival)
}

/// A batch that removes the writes of all partitions outside a span.
fn remove_all_but(span: Span) -> Batch {
    let (start, end) = stored::whole_range();
    let mut batch = Batch::default();
    batch.remove_range(start, stored::key_at(span.start, &[]));
    batch.remove_range(stored::key_at(span.end, &[]), end);
    batch
}
