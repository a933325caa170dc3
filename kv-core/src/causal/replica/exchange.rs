//! How a causal replica gets the writes of other nodes, and stores them. They arrive in two ways:
//!
//! - **Broadcasts** bring the latest writes of the shard. They are *held* in memory, in *backlogs*, until their causes
//!   have been applied. If the backlogs overflow, held writes are stored *early*, without counting as seen yet.
//! - **Copies** bring whole partitions from a *source*, page by page. A replica copies if it is far behind, and from
//!   all members at the start of a *generation*, that is, after each change of the shards. This file has both sides of
//!   a copy.
//!
//! [`Broadcast`](super::Broadcast) and [`Copies`](super::Copies) decide what comes next. The methods here use the
//! store.
//!
//! `claims` is the stored record of the writes that this node has *seen*, and of the partitions that it *serves*. Its
//! *floor* is the first generation of which it may lack writes. A generation has *settled* once all replicas have ended
//! their copies.
//!
//! Most methods do not wait for the disk. If one needs bytes that are not in memory, it starts to fetch them, notes
//! that read in its parameter `waits`, and returns. It is called again later.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::Replica;
use crate::causal::broadcast::Deliverable;
use crate::causal::delivery::WRITES_PER_STEP;
use crate::causal::partition_transfer::{Page, PageId, PageRequest, is_before};
use crate::causal::stored::{OnDamage, Walk, Wanted};
use crate::causal::{Env, author_of, second_disk, send, stored};
use crate::format::causal::State;
use crate::model::causality::{Actor, Seen, Vector, partition_of};
use crate::model::error::RequestError;
use crate::model::id::NodeId;
use crate::model::memory;
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::request::causal::Cursor;
use crate::model::time::Stamp;
use crate::peers::Size;
use crate::storage::{Batch, Waits};

impl Replica {
    // Reports and broadcasts

    /// Handles another replica's report of what it has on disk.
    pub(crate) fn on_have(&mut self, env: &mut Env<'_>, from: NodeId, seen: Seen) {
        // `seen` has a vector for each partition, and that of the first partition stands for the whole shard.
        let writes = seen.at(self.claims.span().start);
        self.stability.note_durable(from, writes);
        let lacks_writes = self.inquiries.note_report(&self.claims, from, writes);
        if lacks_writes {
            self.timers.tick_soon(env.now.mono);
        }
        self.lag.note_report(env, &self.claims, from, &seen);
        self.broadcast.on_have(env, &self.claims, from, seen);
    }

    /// Handles the news that all replicas of their shards have these writes on disk.
    pub(crate) fn on_stable(&mut self, writes: &Vector) {
        self.stability.note_stable(writes);
    }

    /// Takes in a broadcast. If the backlogs cannot make room for it without reading the disk, nothing is done. `waits`
    /// then names that read, and the caller passes the message again afterwards.
    pub(crate) fn on_updates(
        &mut self,
        env: &mut Env<'_>,
        updates: Vec<Arc<Update>>,
        waits: &mut Waits,
    ) {
        self.trim_backlogs(env, waits);
        if waits.awaited().is_some() {
            return;
        }

        let Some(me) = self.claims.actor() else { return };
        self.broadcast.receive(me, updates);
        self.apply_held(env);

        // The broadcast has been taken in, so it need not wait for this trimming. A later one finishes the work.
        self.trim_backlogs(env, &mut Waits::default());
    }

    /// Applies all writes whose dependencies have arrived. If that fails or awaits a read, they are still held, and the
    /// next tick or the end of the read tries again.
    pub(super) fn apply_held(&mut self, env: &mut Env<'_>) {
        while let Some(Deliverable { updates, state }) =
            self.delivery.next_step(env, &self.broadcast, self.claims.state())
        {
            match self.store_newer(env, &updates, state) {
                Ok(()) => self.confirm_to_authors(env, &updates),
                Err(RequestError::Full) => return self.store_deletes_early(env),
                Err(_) => return,
            }
        }
    }

    /// Sends one confirmation to each author of these writes, which have just been applied.
    fn confirm_to_authors(&self, env: &mut Env<'_>, updates: &[Arc<Update>]) {
        let actor_of = |update: &Arc<Update>| update.version.dot.actor;
        let runs = updates.chunk_by(|one, next| actor_of(one) == actor_of(next));
        let authors: BTreeSet<NodeId> =
            runs.filter_map(|run| author_of(env, actor_of(&run[0]))).collect();
        for author in authors {
            second_disk::confirm(env, &self.claims, author);
        }
    }

    /// On a full disk, stores the held deletes ahead of the writes before them, because only deletes can make space.
    fn store_deletes_early(&mut self, env: &mut Env<'_>) {
        let held = self.broadcast.held(self.claims.state());
        // Skip the deletes whose keys must be fetched from the disk first. The next tick tries them again.
        let deletes: Vec<_> = held
            .filter(|update| update.version.value.is_none())
            .filter(|delete| {
                let key = stored::version_key(&delete.key);
                env.store.poll_keys([key], &mut Waits::default(), &*env.disk).is_ready()
            })
            .cloned()
            .collect();
        // The deletes remain held, so a failure loses nothing.
        let _ = self.store_early(env, &deletes);
    }

    /// Keeps the backlogs within their memory, by dropping applied writes and storing held ones early.
    pub(super) fn trim_backlogs(&mut self, env: &mut Env<'_>, waits: &mut Waits) {
        let bytes_max = env.settings.share(memory::BACKLOGS);
        let keys_per_fetch = env.settings.limit(WRITES_PER_STEP);

        // Storing a write needs the old value of its key. If that is not in memory, the closure starts to fetch it,
        // along with the keys of the next writes, and returns true. The backlog then stays as it is for now.
        let early = self.broadcast.trim(self.claims.state(), bytes_max, |oldest_first| {
            let updates = oldest_first.take(keys_per_fetch);
            let mut keys = updates.map(|update| stored::version_key(&update.key)).peekable();
            let needs_disk = keys.peek().is_some_and(|key| !env.store.is_at_hand(key, &*env.disk));
            needs_disk && env.store.prefetch(keys, waits, &*env.disk).is_some()
        });

        if early.is_empty() {
            return;
        }
        let is_stored = self.store_early(env, &early).is_ok();
        if !is_stored {
            self.broadcast.forget_early();
        }
    }

    /// Stores held writes before their causes. The state stays as it is, so they do not count as seen yet.
    fn store_early(
        &mut self,
        env: &mut Env<'_>,
        updates: &[Arc<Update>],
    ) -> Result<(), RequestError> {
        self.store_newer(env, updates, self.claims.state().clone())
    }

    // Copies

    /// Begins to copy this node's partitions from a member, unless it already does.
    pub(crate) fn copy_from(&mut self, env: &mut Env<'_>, source: NodeId) {
        if self.claims.is_replica() && !self.copies.is_running_from(source) {
            self.begin_copy(source);
            self.copies.ask_for_pages(env, &self.claims);
        }
    }

    /// Adds a copy to those that are running, without asking for a page yet.
    pub(super) fn begin_copy(&mut self, source: NodeId) {
        let correlation = self.new_correlation();
        let start = Cursor::at(self.claims.span().start);
        self.copies.begin(source, correlation, start, self.claims.state().serving);
    }

    /// Answers a replica that copies from this node: sends a page with the writes that it lacks.
    pub(in crate::causal) fn on_copy(
        &mut self,
        env: &mut Env<'_>,
        id: PageId,
        request: &PageRequest,
        waits: &mut Waits,
    ) {
        let PageId { peer: from, correlation } = id;
        let PageRequest { start, seen: theirs, keys_outside } = request;
        // A node that is in no shard has nothing to copy.
        let Some(actor) = env.layout.causal.actor(from) else { return };

        // The replica repeats its request until the page arrives. Do not queue the same page twice.
        let is_link_full = !env.peers.keeps_up(from, Size::Large);
        if self.sent_pages.is_under_way(env.now.mono, id, is_link_full) {
            return;
        }

        // Usually, the page leaves out every write that the other replica has seen. All writes of the generations below
        // its floor count as seen.
        //
        // But this node may have been away after damage, or after its folder was reset to an older copy. The replica
        // may then have raised its floor without getting this node's writes. So the page leaves out only those writes
        // that the replica may have deleted. `damaged` is the last generation in which this node was away like that.
        let was_outdated = env.layout.causal.settled <= self.claims.state().damaged;
        let must_send = |Update { key, version }: &Update| {
            if was_outdated {
                !theirs.may_have_deleted(key, version)
            } else {
                !theirs.covers(key, version.dot)
            }
        };

        // The keys serve to find deletes whose tombstones are gone. So they are needed only if this node has removed
        // any.
        let has_removed_tombstones = self.claims.state().seen.forgotten != Stamp::default();
        let must_name = |key: &[u8]| {
            has_removed_tombstones
                && keys_outside.is_some_and(|served| !served.contains(partition_of(key)))
        };
        let wanted = |update: &Update| {
            if must_send(update) {
                Wanted::Whole
            } else if must_name(&update.key) {
                Wanted::OnlyKey
            } else {
                Wanted::Nothing
            }
        };

        let page = self.claims.attempt(env, waits, |reader| {
            stored::read_page(reader, start, actor.span.end, OnDamage::Fail, &wanted)
        });
        self.stop_if_damaged(env.now.mono);

        if let Poll::Ready(Ok(Page { updates, omitted, next })) = page {
            let bytes = updates.iter().map(|update| update.bytes()).sum();
            self.sent_pages.note(env.now.mono, id, bytes);
            let seen = Box::new(self.claims.state().seen.clone());
            let page = match keys_outside {
                Some(_) => {
                    CausalMessage::PageWithKeys { correlation, updates, omitted, next, seen }
                }
                None => CausalMessage::Page { correlation, updates, next, seen },
            };
            send(env.out, from, self.claims.state_at(), page);
        }
    }

    /// Stores a page of a copy. `seen` is what its source has now. Returns whether the copy has ended with this page.
    pub(in crate::causal) fn on_page(
        &mut self,
        env: &mut Env<'_>,
        id: PageId,
        page: Page,
        seen: &Seen,
        waits: &mut Waits,
    ) -> bool {
        let PageId { peer: from, correlation } = id;
        // A page that the copy does not wait for is ignored.
        let Some(seen_at_first_page) =
            self.copies.on_page(env.now.mono, from, correlation, seen.clone())
        else {
            return false;
        };

        let Some(next) = self.remove_deleted(env, from, &page, seen, waits) else {
            return false;
        };

        // Another source may have deleted a key that this source still has. Storing the old write would bring it back.
        let mut updates = page.updates;
        updates.retain(|update| !self.copies.may_have_deleted(update));

        // With the last page, this replica has all that the source had at the first one.
        let is_last = !self.claims.span().contains(next.partition);
        let mut state = self.claims.state().clone();
        if is_last {
            state.seen.merge(&seen_at_first_page, self.claims.span());
        }
        let is_stored = self.store_newer(env, &updates, state).is_ok();
        if !is_stored {
            return false; // The page is asked for again.
        }

        if is_last {
            // The source may wait for a second disk for writes that no broadcast has brought here.
            second_disk::confirm(env, &self.claims, from);
            self.copies.end(from);
            self.claims.note_progress();
            self.continue_copies(env);
            self.apply_held(env);
        } else {
            let correlation = self.new_correlation();
            self.copies.next_page(from, correlation, next, seen_at_first_page);
            self.copies.ask_for_pages(env, &self.claims);
        }
        is_last
    }

    /// Removes this node's writes that the source of a page has deleted.
    ///
    /// Suppose that this node still holds `x`, while the source has deleted `x` and later removed the tombstone. The
    /// page then says nothing about `x`. But `theirs` shows that the source has seen the write, so its absence from the
    /// page stands for the delete.
    ///
    /// Returns where the copy continues, which may be before the end of the page, or `None` if the disk prevents this
    /// for now.
    fn remove_deleted(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        page: &Page,
        theirs: &Seen,
        waits: &mut Waits,
    ) -> Option<Cursor> {
        let (start, served) = self.copies.page_of(from)?;
        let end = page.next.clone();
        let span = self.claims.span();

        // For the partitions that this node served already, a page lists only what it lacks, so an absent key proves
        // nothing. There is also nothing to do if the source has removed no tombstone, or has no writes of this shard.
        // `forgotten` is the stamp of the latest delete whose tombstone the source has removed.
        let has_removed_tombstones = theirs.forgotten != Stamp::default();
        // An empty record includes `theirs` only if that is empty, too.
        let has_writes_of_shard = || !Seen::default().includes(theirs, span);
        let may_have_deletes = has_removed_tombstones && has_writes_of_shard();
        let served_whole_shard = served == span;
        if served_whole_shard || !may_have_deletes {
            return Some(end);
        }

        // Walk over this node's own writes in the range of the page.
        let listed: BTreeSet<&Bytes> =
            page.updates.iter().map(|update| &update.key).chain(&page.omitted).collect();
        let walked = self.claims.attempt(env, waits, |reader| {
            let mut batch = Batch::default();
            let mut examined_bytes = 0;
            let next = stored::walk(reader, start, span.end, OnDamage::Fail, &mut |update| {
                let Update { key, version } = &update;
                let is_on_page = is_before(key, &end);
                let is_deleted = is_on_page
                    && !listed.contains(key)
                    && !served.contains(partition_of(key))
                    && theirs.may_have_deleted(key, version);
                if is_deleted {
                    batch.remove(stored::version_key(key));
                }
                examined_bytes += update.bytes();
                Walk::continue_if(is_on_page && examined_bytes < reader.examined_bytes_max())
            })?;
            Ok((batch, next))
        });
        self.stop_if_damaged(env.now.mono);
        let Poll::Ready(Ok((batch, next))) = walked else { return None };

        self.claims.commit_without_values(env, batch, self.claims.state().clone()).ok()?;

        // If the walk ran out of its budget before the end of the page, the next page begins where it stopped.
        let has_ended_early = (next.partition, &next.key) < (end.partition, &end.key);
        Some(if has_ended_early { next } else { end })
    }

    /// Repeats unanswered requests for pages. Once enough copies have ended, raises the floor and begins to serve.
    pub(super) fn continue_copies(&mut self, env: &mut Env<'_>) {
        let Some(actor) = self.claims.actor() else { return };
        self.copies.ask_for_pages(env, &self.claims);

        // After the last copy, this replica has every earlier write that still exists. So its floor rises to the
        // current generation.
        let mut state = self.claims.state().clone();
        if self.copies.is_empty() {
            state.seen.raise(actor.generation, actor.span);
        }

        if state.serving != actor.span && self.may_begin_to_serve(env, actor, &state) {
            state.serving = actor.span;
        }

        if state == *self.claims.state() {
            return;
        }
        let is_stored = self.claims.commit(env, Batch::default(), state).is_ok();
        if is_stored {
            self.claims.note_progress();
        }
    }

    /// Whether this replica has copied enough to serve all partitions of its shard.
    fn may_begin_to_serve(&self, env: &Env<'_>, actor: Actor, state: &State) -> bool {
        // A floor below the settled generation means that, for some partition, no source so far was one of its
        // replicas.
        if state.seen.floor(actor.span) < env.layout.causal.settled {
            return false;
        }

        // Wait for the copies from all reachable sources. A source that is down is usually not awaited. But after a
        // loss of data, it may be the only one that has some write. This node has lost data if it no longer serves a
        // partition that it had in the settled generation. Another member has if it is still being refilled.
        let served_before =
            env.layout.causal.settled_span(self.claims.me()).intersection(actor.span);
        let was_data_lost = || {
            let has_lost_own_data = served_before != served_before.intersection(state.serving);
            has_lost_own_data
                || env.layout.members.keys().any(|node| env.layout.is_refilling(*node))
        };
        let is_awaited =
            |source: &NodeId| env.peers.reachable().contains(source) || was_data_lost();
        !self.copies.sources().any(is_awaited)
    }

    // Storing what either way has brought

    /// Stores those writes that are newer than what their keys hold, together with a new state.
    fn store_newer(
        &mut self,
        env: &mut Env<'_>,
        updates: &[Arc<Update>],
        state: State,
    ) -> Result<(), RequestError> {
        let stored = self.claims.merge(env, updates, state);
        self.stop_if_damaged(env.now.mono);
        for update in stored? {
            self.tombstones.note(update, env.settings);
        }
        Ok(())
    }
}
