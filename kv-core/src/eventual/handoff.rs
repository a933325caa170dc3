//! The hand-off of partitions: when owners change, every member sends its objects to the new ones.
//!
//! A member walks through its objects in the order of its store, one batch at a time. It continues when
//! every new owner in a batch has it on disk. Repeated and late batches are harmless, because objects
//! are merged. At the end, the member has done its part of the move. Objects written in the meantime
//! reach the new owners anyway, because writes go to old and new owners.
//!
//! What a member no longer owns is removed later ([`super::hints`]). Left out: sending only differences.

use alloc::vec::Vec;

use bytes::Bytes;

use super::replica::Changes;
use super::{Env, Eventual, OBJECTS, parse_object_key, report_unreadable};
use crate::codec;
use crate::collections::Map;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::event::EventKind;
use crate::model::id::{Epoch, LogPosition, NodeId};
use crate::model::message::{Message, Token};
use crate::model::ring::layout::Stage;
use crate::model::time::{Micros, Mono};
use crate::model::version::Object;
use crate::storage::Item;
use crate::storage::disk::Disk;

/// The size at which a batch is full, in bytes.
const BATCH_BYTES: u64 = 256 << 10;

/// The maximum number of objects to look at for one batch, so that other work is not held up.
const BATCH_OBJECTS: usize = 512;

/// How long a batch may stay unconfirmed before it is sent again.
const RESEND: Micros = Micros::from_millis(2_000);

/// This node's part of one stage of a move.
#[derive(Clone, Debug)]
pub(super) struct HandOff {
    since: Epoch,
    /// Where to continue in the store, or `None` at its end.
    cursor: Option<Vec<u8>>,
    token: Token,
    /// The objects that each new owner has not confirmed.
    awaited: Map<NodeId, Vec<(Bytes, Object)>>,
    after: LogPosition,
    /// When to send the next batch, or the current one again.
    next_send_at: Mono,
    /// Whether the objects could not be read at the last attempt.
    read_failed: bool,
    sent: Map<NodeId, u64>,
}

impl HandOff {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        (self.cursor.is_some() || !self.awaited.is_empty()).then_some(self.next_send_at)
    }
}

impl Eventual {
    /// The stage that this node has done its part of, named by the epoch in which it began.
    #[must_use]
    pub fn stage_done(&self) -> Option<Epoch> {
        let handoff = self.handoff.as_ref()?;
        (handoff.cursor.is_none() && handoff.awaited.is_empty()).then_some(handoff.since)
    }

    /// Starts, restarts or ends this node's part of a move, as the layout requires.
    pub(super) fn follow_move<D: Disk>(&mut self, env: &Env<'_, D>) {
        let Some(moving) = &env.layout.moving else {
            self.handoff = None;
            return;
        };
        if self.handoff.as_ref().is_some_and(|handoff| handoff.since == moving.since) {
            return;
        }
        let is_copying = moving.stage == Stage::Copy;
        self.handoff = Some(HandOff {
            since: moving.since,
            cursor: is_copying.then(|| OBJECTS.to_vec()),
            token: 0,
            awaited: Map::new(),
            after: LogPosition::START,
            next_send_at: env.now.mono,
            read_failed: false,
            sent: Map::new(),
        });
    }

    /// Sends the next batch, or the current one again if it has stayed unconfirmed for too long.
    pub(super) fn repeat_handoff<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let Some(mut handoff) = self.handoff.take() else { return };
        if handoff.next_deadline().is_some_and(|at| at <= env.now.mono) {
            if handoff.awaited.is_empty() {
                self.next_batch(env, &mut handoff);
            }
            self.send_batch(env, &mut handoff);
        }
        self.handoff = Some(handoff);
    }

    /// Stores the objects that a member hands over to this node.
    pub(super) fn on_hand_off<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        token: Token,
        epoch: Epoch,
        objects: &[(Bytes, Object)],
    ) {
        if epoch < env.layout.epoch && env.layout.moving.is_none() {
            return; // The move it belongs to is over.
        }
        // Without an answer, the sender tries again.
        if let Some(after) = self.store_all(env, objects) {
            env.out.send(from, None, after, Message::HandedOff { token });
        }
    }

    /// Merges objects into the local copies. Returns the log position that these depend on, or `None` if
    /// nothing was stored, because one of the copies is damaged or the disk is full.
    pub(super) fn store_all<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        objects: &[(Bytes, Object)],
    ) -> Option<LogPosition> {
        let mut changes = Changes::default();
        let mut after = LogPosition::START;
        for (key, object) in objects {
            let Ok(stored_at) = self.merge_into(env, key, object, &mut changes) else {
                self.restore(env, key);
                return None;
            };
            after = after.max(stored_at.unwrap_or_default());
        }
        if !changes.batch.is_empty() {
            let at = self.write_objects(env, &changes).ok()?;
            if !is_injected(Bug::HandOffUnsynced) {
                after = after.max(at);
            }
            objects.iter().for_each(|(key, _)| self.cancel_restore(key));
        }
        Some(after)
    }

    /// Records that a new owner has the current batch on disk.
    pub(super) fn on_handed_off<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        token: Token,
    ) {
        let Some(handoff) = &mut self.handoff else { return };
        if handoff.token != token {
            return;
        }
        if let Some(objects) = handoff.awaited.remove(&from) {
            *handoff.sent.entry(from).or_default() += objects.len() as u64;
        }
        if handoff.awaited.is_empty() {
            handoff.next_send_at = env.now.mono;
        }
        if handoff.cursor.is_none() && handoff.awaited.is_empty() {
            for (to, objects) in core::mem::take(&mut handoff.sent) {
                env.out.event(EventKind::HandedOff { to, objects });
            }
        }
    }

    /// Collects objects from the cursor on, for the new owners that may lack them.
    fn next_batch<D: Disk>(&mut self, env: &mut Env<'_, D>, handoff: &mut HandOff) {
        let Some(cursor) = handoff.cursor.take() else { return };
        handoff.read_failed = false;
        let (mut bytes, mut examined) = (0, 0);
        let mut scan = env.store.scan_prefix(OBJECTS, &cursor);
        loop {
            let (store_key, value, at) = match scan.next(&*env.disk) {
                Ok(Some(Item { key, value, at })) => (key, value, at),
                Ok(None) => break,
                Err(fault) => {
                    // Objects may be missing from here on. The hand-off continues when they can be read
                    // again.
                    report_unreadable(env.out, &fault);
                    handoff.awaited.clear();
                    handoff.cursor = Some(cursor);
                    handoff.read_failed = true;
                    return;
                }
            };
            if bytes >= BATCH_BYTES || examined >= BATCH_OBJECTS {
                handoff.cursor = Some(store_key.to_vec());
                break;
            }
            examined += 1;
            let Some((partition, key)) = parse_object_key(store_key) else { continue };
            let owners = env.layout.owners(partition);
            if env.layout.old_owners(partition).is_none() && owners.contains(&self.me) {
                continue; // Its owners are the same as before.
            }
            let Ok(object) = codec::decode::<Object>(value) else { continue };
            handoff.after = handoff.after.max(at);
            for owner in owners.into_iter().filter(|owner| *owner != self.me) {
                bytes += value.len() as u64;
                let entry = (Bytes::copy_from_slice(key), object.clone());
                handoff.awaited.entry(owner).or_default().push(entry);
            }
        }
        handoff.token = self.new_token();
    }

    fn send_batch<D: Disk>(&mut self, env: &mut Env<'_, D>, handoff: &mut HandOff) {
        // If nobody has to confirm anything, continue at once, unless the objects cannot be read now.
        let is_immediate = handoff.awaited.is_empty() && !handoff.read_failed;
        let pause = if is_immediate { Micros(0) } else { RESEND };
        handoff.next_send_at = env.now.mono + pause;
        for (&node, objects) in &handoff.awaited {
            let message = Message::HandOff {
                token: handoff.token,
                epoch: env.layout.epoch,
                objects: objects.clone(),
            };
            let after = handoff.after;
            env.out.send(node, None, after, message);
        }
    }
}
