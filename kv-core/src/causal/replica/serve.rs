//! How a replica of the causal keyspace carries out reads, writes and scans, and *pins* a snapshot for a backup.
//!
//! A request brings its client's *context*: the writes that the client has seen. The replica's own record of what it
//! has seen is in its `claims`. If it lacks something in the context, it returns `None`, and the caller lets the
//! request wait or forwards it. Each reply has a new context. To *shorten* a context is to drop the writes that have
//! reached all their replicas, because nobody needs to wait for those.
//!
//! Each write is named by a *dot*: its writer, or *actor*, and that actor's next counter. The counter is stored in the
//! same batch as the write, and nobody learns of either before it is durable. So a crash leaves no gap in the counters,
//! and no dot is ever known for two writes. A data folder that has gone back in time could repeat counters, so a node
//! writes under another name, a *temporary actor*, until all members have checked its folder.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::Replica;
use crate::causal::state::value_bytes;
use crate::causal::stored::{OnDamage, Reader, Walk};
use crate::causal::{Env, MESSAGE_BYTES, stored};
use crate::model::causality::{Actor, CausalContext, Span, Version};
use crate::model::error::{ReadFault, RequestError};
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::causal::Update;
use crate::model::request::causal::{
    Access, CausalPage, CausalReply, CausalRequest, CausalScan, KeyReply,
};
use crate::model::request::{Coverage, Reply};
use crate::model::time::Stamp;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::{Batch, Waits};

impl Replica {
    /// Whether this replica has a partition, and takes requests for it.
    pub(crate) fn serves(&self, partition: u16) -> bool {
        self.claims.takes_part() && self.claims.state().serving.contains(partition)
    }

    /// Carries out a request. Returns the reply and the log position that it depends on, or `None` if the
    /// request must wait.
    pub(crate) fn serve(
        &mut self,
        env: &mut Env<'_>,
        request: &CausalRequest,
        partition: u16,
        waits: &mut Waits,
    ) -> Result<Option<(Reply, LogPosition)>, RequestError> {
        let served = match request {
            CausalRequest::Key { key, access, context } => {
                self.access(env, partition, key, access, context)
            }
            // A scan cannot tell whether keys are missing from its page, so it waits like a read that finds nothing.
            CausalRequest::Scan(scan) | CausalRequest::ScanAfter(scan, _)
                if scan.coverage == Coverage::Usual && self.may_lack_keys(env, partition) =>
            {
                Ok(None)
            }
            CausalRequest::Scan(scan) => {
                let no_context = None;
                self.scan(env, scan, no_context, waits)
            }
            CausalRequest::ScanAfter(scan, context) => self.scan(env, scan, Some(context), waits),
            CausalRequest::Pin { coverage, .. } => Ok(self.pin(env, partition, *coverage)),
            // The metadata group carries these out, so they never get here.
            CausalRequest::Reshard(_) | CausalRequest::Change(_) => Ok(None),
        };
        self.stop_if_damaged(env.now.mono);
        served
    }

    /// Whether it proves nothing that a key is absent here, because most replicas of the partition have lost their
    /// data. Reads that find nothing then wait until this replica has copied what the others still have.
    fn may_lack_keys(&self, env: &Env<'_>, partition: u16) -> bool {
        let layout = env.layout;
        let replicas = || layout.causal.replicas(partition);

        // The node has come back with another data folder, and the layout does not say so yet.
        let has_new_folder = |node: &NodeId| match (env.linked.get(node), layout.members.get(node))
        {
            (Some(hello), Some(member)) => hello.incarnation != member.incarnation,
            _ => false,
        };

        // Once the layout says so, the node is *refilling*. While this replica is still copying after such a loss, a
        // replica that is down counts as lost, too.
        let is_copying_after_loss = !self.claims.has_earlier_generations()
            && replicas().any(|node| layout.is_refilling(node));
        let is_missing =
            |node: &NodeId| layout.is_refilling(*node) || !env.peers.reachable().contains(node);
        let has_lost_data =
            |node: &NodeId| has_new_folder(node) || (is_copying_after_loss && is_missing(node));

        let lost = replicas().filter(has_lost_data).count();
        lost > replicas().count() / 2
    }

    /// Reads, writes or deletes a key, once this replica has everything that the client has seen of its partition.
    fn access(
        &mut self,
        env: &mut Env<'_>,
        partition: u16,
        key: &Bytes,
        access: &Access,
        context: &CausalContext,
    ) -> Result<Option<(Reply, LogPosition)>, RequestError> {
        // The *actor* is the name under which this node numbers its writes. It has one only while it is a replica.
        let Some(actor) = self.claims.actor() else { return Ok(None) };
        let mut context = context.clone();
        self.stability.shorten(&mut context, &env.layout.causal);
        let has_causes =
            self.claims.state().seen.at(partition).includes(&context.writes, partition);
        if !has_causes {
            self.inquiries.note_awaited(&context.writes);
            return Ok(None);
        }

        let (found, found_at) = match self.claims.load(env, key) {
            Ok(found) => found,
            // The read has found damage, and this replica has stopped. Another one takes over.
            Err(_) if !self.claims.takes_part() => return Ok(None),
            Err(error) => return Err(error),
        };
        if found.is_none() {
            // The key may have had a tombstone, and the client's next writes must get later stamps than that.
            // `forgotten` is the latest stamp of all removed tombstones.
            context.stamp = context.stamp.max(self.claims.state().seen.forgotten);
        }
        // A version without a value is a tombstone, so a key that was found may still not exist.
        let existed = found.as_ref().is_some_and(|found| found.value.is_some());
        if !existed && *access == Access::Get && self.may_lack_keys(env, partition) {
            return Ok(None);
        }

        // The reply leaves only once the log is durable up to `depends_on`. After a write, that is `state_at`: the
        // position of the batch that has stored the write together with the new claims.
        let (version, depends_on) = if *access == Access::Get {
            (found, found_at)
        } else {
            let old_bytes = found.as_ref().map_or(0, value_bytes);
            // An absent key counts as having the earliest stamp.
            let replaced = found.map(|found| found.context.stamp).unwrap_or_default();
            let version = self.new_version(env, actor, access, context.clone(), replaced);
            self.write(env, Update { key: key.clone(), version: version.clone() })?;

            // The store compacts its tables once enough bytes are dead.
            env.store.note_dead(old_bytes.saturating_sub(value_bytes(&version)));
            (Some(version), self.claims.state_at())
        };

        // The client inherits everything that the version depends on.
        if let Some(version) = &version {
            context.merge(&version.context);
            self.stability.shorten(&mut context, &env.layout.causal);
        }

        let shard = env.layout.causal.shard_at(partition) as u32;
        let replica = self.claims.me();
        let reply = KeyReply { version, context, existed, shard, replica, has_second_copy: false };
        Ok(Some((Reply::Causal(CausalReply::Key(Box::new(reply))), depends_on)))
    }

    /// Gives a write its dot and its stamp. The stamp is later than those in its context, and than that of the write
    /// which it has `replaced`, whatever the wall clock shows.
    fn new_version(
        &self,
        env: &mut Env<'_>,
        actor: Actor,
        access: &Access,
        mut context: CausalContext,
        replaced: Stamp,
    ) -> Version {
        // Until all members have checked the data folder since this start, the node writes as a temporary actor.
        let writer = match env.unchecked_start {
            Some(start) => actor.temporary(start),
            None => actor,
        };
        let dot = self.claims.state().next_dot(writer);
        context.writes.add(dot);

        let lowest_stamp = context.stamp.max(replaced).next();
        context.stamp = env.clock.tick(env.now.wall).max(lowest_stamp);

        // The value stays in memory for repairs. It is copied, so that it does not keep a whole network buffer alive.
        let value = match access {
            Access::Put(value) => Some(Bytes::copy_from_slice(value)),
            Access::Get | Access::Delete => None,
        };
        Version { dot, context, value }
    }

    /// Stores a write of this replica, and queues it for the others.
    fn write(&mut self, env: &mut Env<'_>, update: Update) -> Result<(), RequestError> {
        let mut batch = Batch::default();
        let mut state = self.claims.state().clone();
        stored::put(&update, &mut batch);
        state.seen.add(update.version.dot);
        if update.version.value.is_some() {
            self.claims.commit(env, batch, state)?;
        } else {
            // A delete adds no value, so it may be stored even if the disk is full.
            self.claims.commit_without_values(env, batch, state)?;
        }

        self.tombstones.note(&update, env.settings);
        self.broadcast.send_after_turn(Arc::new(update));
        self.timers.wake_after_turn(env.now.mono);
        Ok(())
    }

    /// Keeps a snapshot of this shard's partitions from `partition` on, which a backup then reads.
    ///
    /// In the middle of a copy from another replica, the store may have a write without the writes that it depends on.
    /// A complete backup then waits.
    fn pin(
        &self,
        env: &mut Env<'_>,
        partition: u16,
        coverage: Coverage,
    ) -> Option<(Reply, LogPosition)> {
        let is_amid_copy =
            || self.copies.sources().any(|source| self.copies.is_far_behind(*source));
        if coverage == Coverage::Complete && is_amid_copy() {
            return None;
        }

        let end = self.claims.state().serving.end;
        let first_key = |partition| stored::key_at(partition, &[]).into_vec();
        let range = (first_key(partition), first_key(end));
        let state_at = self.claims.state_at();
        let cursor = env.pins.pin(env.now.mono, [range].into(), state_at, env.store);
        Some((Reply::Causal(CausalReply::Pinned { cursor: Some(cursor), end }), state_at))
    }

    /// Reads one page of a scan. With a `context`, it first waits for the writes in that, and returns a new context.
    fn scan(
        &mut self,
        env: &mut Env<'_>,
        scan: &CausalScan,
        context: Option<&CausalContext>,
        waits: &mut Waits,
    ) -> Result<Option<(Reply, LogPosition)>, RequestError> {
        let state = self.claims.state();
        let span = Span { start: scan.start.partition, end: state.serving.end };

        let mut context = context.cloned();
        if let Some(context) = &mut context {
            self.stability.shorten(context, &env.layout.causal);
            if !state.seen.includes_writes(&context.writes, span)
                && !is_injected(Bug::ScanIgnoresContext)
            {
                self.inquiries.note_awaited(&context.writes);
                return Ok(None);
            }
            // Any absent key may have had a tombstone.
            context.stamp = context.stamp.max(state.seen.forgotten);
        }

        // `attempt` runs the read again if the first try fails, so each try starts with its own copy of the context.
        // The result is pending if the data must first be fetched from the disk. `waits` then records that fetch.
        let read = |reader: &Reader<'_>| {
            let mut context = context.clone();
            let page = read_scan_page(reader, scan, span.end, context.as_mut())?;
            Ok((page, context))
        };
        let Poll::Ready((page, context)) = self.claims.attempt(env, waits, read)? else {
            return Ok(None);
        };

        let reply = match context {
            None => CausalReply::Page(page),
            Some(mut context) => {
                self.stability.shorten(&mut context, &env.layout.causal);
                // The context now includes the causes of all writes on the page. In the middle of a copy, the store may
                // lack some of them, and the page would show an effect without its cause. The scan then waits.
                if !self.claims.state().seen.includes_writes(&context.writes, span)
                    && !is_injected(Bug::ScanIgnoresContext)
                {
                    self.inquiries.note_awaited(&context.writes);
                    return Ok(None);
                }
                CausalReply::PageAfter(page, context)
            }
        };
        Ok(Some((Reply::Causal(reply), self.claims.state_at())))
    }
}

/// Reads a page that ends before the partition `end`. Adds the writes and deletes that it shows to `context`.
fn read_scan_page(
    reader: &Reader<'_>,
    scan: &CausalScan,
    end: u16,
    mut context: Option<&mut CausalContext>,
) -> Result<CausalPage, ReadFault> {
    let mut records = Vec::new();
    let mut bytes = 0;

    let mut visit = |Update { key, version }| {
        if !key.starts_with(&scan.prefix) {
            return Walk::Continue;
        }
        if let Some(context) = &mut context {
            context.merge(&version.context);
        }

        // A tombstone adds to the context, but not to the page.
        let Some(value) = version.value else { return Walk::Continue };
        let value = if scan.values { value } else { Bytes::new() };
        bytes += (key.len() + value.len()) as u64;
        records.push((key, value));
        Walk::continue_if(
            records.len() < scan.limit as usize && bytes < reader.limit(MESSAGE_BYTES) as u64,
        )
    };
    let next = stored::walk(reader, &scan.start, end, OnDamage::Fail, &mut visit)?;
    Ok(CausalPage { records, next })
}
