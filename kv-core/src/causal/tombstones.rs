//! Removes the tombstones of the causal keyspace, a few in each tick of the replica.
//!
//! A *tombstone* is the version that a delete stores, so that an older value of the key cannot come back.
//!
//! Each replica regularly sends the others a *report* of the writes that it has on disk. `Stability` collects these
//! reports. `Claims` records which writes this node has, so all reads and writes of the store go through it.
//!
//! A tombstone can go when all of these hold:
//!
//! - It is in the reports of all replicas of the shard, so none of them holds a value that it replaces.
//! - This replica has everything else in those reports. So it has every write that was made without knowing of the
//!   delete, and ignores such a write if it arrives again. All later writes outrank the tombstone anyway.
//! - The *causes* of the delete, the writes that it depends on, are *stable*: all their replicas have them. So a client
//!   that no longer finds the tombstone need not be told to wait for those writes.
//!
//! For the second rule, suppose that n2 puts a key, and only then receives n1's delete of it. A report of n2 that has
//! the delete also has the put. So n1 keeps the tombstone until the put has arrived, and the two have been compared.
//!
//! Only the latest stamp of all removed tombstones remains ([`Seen::forgotten`]), so that new writes outrank the
//! tombstones that other replicas still store. [`super::state`] makes sure that no old value survives on a former
//! replica.
//!
//! The node keeps a limited list of its tombstones in memory. After a start, or if the list has overflowed, a *search*
//! of the store finds the others.
//!
//! After Wuu and Bernstein, "Efficient Solutions to the Replicated Log and Dictionary Problems" (1984).
//!
//! [`Seen::forgotten`]: crate::model::causality::Seen::forgotten

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::stable_writes::Stability;
use super::state::Claims;
use super::stored::{OnDamage, Walk};
use super::timers::Timers;
use super::{Env, stored};
use crate::model::causality::{CausalContext, CausalDot, PARTITIONS, Vector, Version};
use crate::model::error::RequestError;
use crate::model::limit::Limit;
use crate::model::message::causal::Update;
use crate::model::request::causal::Cursor;
use crate::model::settings::Settings;
use crate::storage::{Batch, Waits};

/// How many tombstones the list in memory holds. The node searches its store for the others later.
const LISTED_MAX: Limit = Limit { usual: 50_000, lowest: 4 };

/// How many tombstones are read in one tick.
const KEYS_PER_TICK: Limit = Limit { usual: 2_048, lowest: 2 };

/// The tombstones of a node. After a start, it knows none of them.
#[derive(Clone, Debug, Default)]
pub(super) struct Tombstones {
    /// The keys of the tombstones, each with the dot of its delete.
    listed: BTreeMap<Bytes, CausalDot>,

    /// Whether each tombstone is in `listed`, or will be found by the current search. If not, another search is needed.
    will_all_be_listed: bool,

    /// Where the current search of the store continues.
    search_from: Option<Cursor>,

    /// The key in `listed` at which the next removal begins, so that tombstones which must stay do not block the
    /// others.
    removal_from: Bytes,

    /// One report of each replica. They are kept until this replica has all writes in them, even if newer reports
    /// arrive. Under load, the newest reports might always name some write that is still on its way here.
    reports: Option<Vec<Vector>>,

    /// The disk reads that the search and the removal wait for.
    search_waits: Waits,
    removal_waits: Waits,
}

impl Tombstones {
    /// Updates the list after a write was stored: a delete adds its key, and a value takes it out.
    pub(super) fn note(&mut self, Update { key, version }: &Update, settings: &Settings) {
        if version.value.is_some() {
            self.listed.remove(key);
        } else if self.listed.len() < settings.limit(LISTED_MAX) || self.listed.contains_key(key) {
            // A copy, because the key may be part of a much larger buffer.
            self.listed.insert(Bytes::copy_from_slice(key), version.dot);
        } else {
            self.will_all_be_listed = false;
        }
    }

    /// Forgets the reports, because they no longer count after a change of the shards.
    pub(super) fn forget_reports(&mut self) {
        self.reports = None;
    }

    /// Removes some of the tombstones that are no longer needed. Call it in each tick. After an error, the next tick
    /// tries again.
    pub(super) fn remove_some(
        &mut self,
        env: &mut Env<'_>,
        claims: &mut Claims,
        stability: &Stability,
        timers: &mut Timers,
    ) -> Result<(), RequestError> {
        // Nothing is removed on a node that is no replica, or while replicas still copy after a change of the shards.
        if !claims.is_replica() || !env.layout.causal.is_settled() {
            return Ok(());
        }

        self.continue_search(env, claims, timers)?;
        let Some(reports) = self.take_reports_once_caught_up(env, claims, stability) else {
            return Ok(());
        };

        // Choose the next tombstones that all replicas have, and wait until their keys are in memory.
        // After several waits for the disk, `step_size` chooses fewer keys.
        let count = self.removal_waits.step_size(env.settings.limit(KEYS_PER_TICK));
        let (keys, next) = self.next_reported(&reports, count);
        let store_keys = keys.iter().map(|key| stored::version_key(key));
        if env.store.poll_keys(store_keys, &mut self.removal_waits, &*env.disk).is_pending() {
            // Keep the reports for the next try.
            self.reports = Some(reports);
            timers.tick_soon(env.now.mono);
            return Ok(());
        }

        self.remove(env, claims, stability, keys, &reports)?;

        // Continue soon if there are more. Otherwise, the next removal begins with the first key again.
        if next.is_some() {
            timers.tick_soon(env.now.mono);
        }
        self.removal_from = next.unwrap_or_default();
        Ok(())
    }

    /// The keys of up to `count` tombstones that are in all reports, and the key of the next such tombstone.
    fn next_reported(&self, reports: &[Vector], count: usize) -> (Vec<Bytes>, Option<Bytes>) {
        let mut reported = self
            .listed
            .range(self.removal_from.clone()..)
            .filter(|(_, dot)| is_reported(**dot, reports))
            .map(|(key, _)| key.clone());
        let keys = reported.by_ref().take(count).collect();
        (keys, reported.next())
    }

    /// Removes the tombstones of these keys, except for those that are still needed.
    fn remove(
        &mut self,
        env: &mut Env<'_>,
        claims: &mut Claims,
        stability: &Stability,
        keys: Vec<Bytes>,
        reports: &[Vector],
    ) -> Result<(), RequestError> {
        let mut batch = Batch::default();
        let mut state = claims.state().clone();
        let mut keys_to_unlist = Vec::new();

        for key in keys {
            let (version, _) = claims.load(env, &key)?;
            // The key may have been written since it was listed, so check what it holds now.
            if let Some(Version { value: None, dot, mut context }) = version {
                // `shorten` removes the stable writes from the context, so only causes that are not stable remain.
                stability.shorten(&mut context, &env.layout.causal);
                if !is_reported(dot, reports) || !is_stable(&context) {
                    continue;
                }
                state.seen.forgotten = state.seen.forgotten.max(context.stamp);
                batch.remove(stored::version_key(&key));
            }
            // The key leaves the list, also if it no longer had a tombstone.
            keys_to_unlist.push(key);
        }
        claims.commit_without_values(env, batch, state)?;

        for key in keys_to_unlist {
            // The store counts the freed bytes, to decide when reclaiming their disk space is worth the work.
            env.store.note_dead(key.len() as u64 + stored::TOMBSTONE_BYTES);
            self.listed.remove(&key);
        }
        Ok(())
    }

    /// Returns a report of each replica, once this one has all writes in them. The next call then begins with new
    /// reports.
    fn take_reports_once_caught_up(
        &mut self,
        env: &Env<'_>,
        claims: &Claims,
        stability: &Stability,
    ) -> Option<Vec<Vector>> {
        if self.listed.is_empty() {
            return None;
        }

        // All partitions of the shard have the same replicas, so the first one stands for the shard.
        let partition = claims.span().start;
        if self.reports.is_none() {
            // The result is `None` while the report of any replica is missing.
            let report = |node| stability.report_of(node, claims.state().generation).cloned();
            self.reports = env.layout.causal.replicas(partition).map(report).collect();
        }

        let own_writes = claims.state().seen.at(partition);
        let has_all_writes_of = |report: &Vector| own_writes.includes(report, partition);
        self.reports.take_if(|reports| reports.iter().all(has_all_writes_of))
    }

    /// Searches the next part of the store for tombstones, if some may be missing from the list.
    fn continue_search(
        &mut self,
        env: &mut Env<'_>,
        claims: &mut Claims,
        timers: &mut Timers,
    ) -> Result<(), RequestError> {
        // One step finds up to half as many tombstones as the list can hold, so wait until the list has that much room.
        let half_of_list = env.settings.limit(LISTED_MAX) / 2;
        if self.listed.len() > half_of_list {
            return Ok(());
        }

        // Start a search if one is needed. If the list overflows during the search, `note` clears `will_all_be_listed`
        // again.
        if self.search_from.is_none() && !self.will_all_be_listed {
            self.will_all_be_listed = true;
            self.search_from = Some(Cursor::default());
        }
        let Some(start) = self.search_from.clone() else { return Ok(()) };

        // An *attempt* does not block. If it needs a block from the disk, it is pending, and a later tick repeats it.
        let step = claims.attempt(env, &mut self.search_waits, |reader| {
            let mut found = Vec::new();
            let mut examined_bytes = 0;
            let next = stored::walk(reader, &start, PARTITIONS, OnDamage::Fail, &mut |update| {
                examined_bytes += update.bytes();
                if update.version.value.is_none() {
                    found.push(update);
                }
                Walk::continue_if(
                    found.len() < half_of_list && examined_bytes < reader.examined_bytes_max(),
                )
            })?;
            Ok((found, next))
        });
        if let Poll::Ready((found, next)) = step? {
            for update in &found {
                self.note(update, env.settings);
            }
            self.search_from = if next.partition < PARTITIONS { Some(next) } else { None };
        }

        if self.search_from.is_some() {
            timers.tick_soon(env.now.mono);
        }
        Ok(())
    }
}

/// Whether every replica has reported a write.
fn is_reported(dot: CausalDot, reports: &[Vector]) -> bool {
    reports.iter().all(|report| report.covers(dot))
}

/// Whether all writes in a context are stable: [`Stability::shorten`] has then left none.
fn is_stable(shortened: &CausalContext) -> bool {
    shortened.writes.latest().next().is_none()
}
