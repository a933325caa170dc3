//! The hand-off of partitions: this node's part as a *sender* in a [move](crate::model::ring::moves).
//!
//! The layout says which partitions this node must send, and to whom. [`HandOff`] starts a [`Transfer`] for each
//! partition and receiver, a few at a time, and the timer drives them. Once all receivers have a partition, the node
//! reports it to the metadata group. [`receiving`] is the other side.
//!
//! Nothing of this is stored. After a restart, the transfers begin again, and find little left to send.
//!
//! What a member no longer owns is [removed later](super::repair::hinted_handoff).

pub(super) mod receiving;
mod transfer;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::task::Poll;

pub(super) use self::transfer::Answer;
use self::transfer::Transfer;
use super::Env;
use super::replica::Replica;
use super::replica::answers::send_layout;
use super::throttle::Throttle;
use crate::format::keys::OBJECTS;
use crate::model::event::EventKind;
use crate::model::id::{Epoch, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::{MovePhase, PhaseId, Stage};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::storage::Waits;

/// The most transfers that run at a time. While one waits for an answer, the others use the time.
const TRANSFERS_MAX: usize = 4;

/// The most transfers at a time, if the last ones are of partitions in the phase `Joint`. These have little to send,
/// and must not wait for long transfers of other partitions.
const TRANSFERS_WITH_JOINT_MAX: usize = 12;

/// How soon the node looks again whether a transfer can begin.
const RETRY_INTERVAL: Micros = Micros::from_millis(50);

/// This node's part in the current move, if there is one.
#[derive(Clone, Debug, Default)]
pub(super) struct HandOff {
    /// The partitions that this node must send, each with the receivers that do not have it yet.
    duties: BTreeMap<PhaseId, Vec<NodeId>>,
    /// The transfers that have begun. One that has lost its receiver keeps its progress, and pauses.
    transfers: Vec<Transfer>,
    /// When to look for transfers that can begin. `None` if all duties are done.
    look_at: Option<Mono>,
    /// Keeps the hand-off within the setting `move_bytes_per_second`.
    throttle: Throttle,
    /// The partitions that have been sent, until the node takes them for its report.
    unreported: Vec<PhaseId>,
    /// The stage of the move, if each member must report on it.
    stage: Option<StageToReport>,
    admission: Admission,
    /// The epoch of the last layout that each receiver was sent.
    sent_layouts: BTreeMap<NodeId, Epoch>,
    /// For each receiver, the latest phase in which a transfer to it has ended.
    confirmed_epochs: BTreeMap<NodeId, Epoch>,
    /// How many objects each receiver has got since the last event about it.
    sent_objects: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Copy, Debug)]
struct StageToReport {
    since: Epoch,
    /// Whether the report must wait until this node has sent all its partitions.
    awaits_duties: bool,
}

/// What this node held when it was admitted, or when it started if that was later.
#[derive(Clone, Copy, Debug, Default)]
struct Admission {
    epoch: Epoch,
    was_empty: bool,
}

impl HandOff {
    /// Takes on the duties of a new layout. Those that it has not changed keep their progress.
    pub(super) fn follow_layout(&mut self, env: &mut Env<'_>, replica: &Replica) {
        let layout = env.layout;
        let me = replica.id();
        self.note_admission(env, me);

        let to_report = if layout.awaits_all_members() { layout.moving.as_ref() } else { None };
        self.stage = to_report.map(|moving| StageToReport {
            since: moving.since,
            awaits_duties: moving.stage == Stage::Copy,
        });

        let mut earlier = core::mem::take(&mut self.duties);
        for partition in (0..layout.ring.partitions()).map(PartitionId) {
            if let Some(since) = layout.sending_since(partition)
                && layout.awaits_sender(me, partition)
            {
                let phase = PhaseId { partition, since };
                let receivers = earlier.remove(&phase).unwrap_or_else(|| {
                    let receivers = self.receivers(layout, me, partition);
                    if receivers.is_empty() {
                        self.unreported.push(phase);
                    }
                    receivers
                });
                self.duties.insert(phase, receivers);
            }
        }

        self.transfers.retain(|transfer| self.duties.contains_key(&transfer.phase()));
        self.look_at = self.has_open_duties().then_some(env.now.mono);
    }

    /// Finds out whether this node has brought keys along. Later, it could not tell them from those that it was sent.
    fn note_admission(&mut self, env: &mut Env<'_>, me: NodeId) {
        let Some(member) = env.layout.members.get(&me) else { return };
        if self.admission.epoch == member.since {
            return;
        }

        // If the answer is not in memory, the node assumes that it has keys. That only costs some comparisons.
        let has_objects = env.store.attempt(&mut Waits::default(), &*env.disk, |store, disk| {
            store.scan_prefix(OBJECTS, &[]).next(disk).map(|first| first.is_some())
        });
        let was_empty = matches!(has_objects, Poll::Ready(Ok(false)));
        self.admission = Admission { epoch: member.since, was_empty };
    }

    /// The members to send a partition to. A newcomer that came empty has only what its owners have sent it.
    fn receivers(&self, layout: &Layout, me: NodeId, partition: PartitionId) -> Vec<NodeId> {
        let is_first_move = layout.ring_epoch == self.admission.epoch;
        let has_nothing_to_add = self.admission.was_empty
            && is_first_move
            && layout.partition_move(partition).is_some()
            && !layout.readers(partition).contains(&me);
        if has_nothing_to_add { Vec::new() } else { layout.receivers(me, partition) }
    }

    fn has_open_duties(&self) -> bool {
        self.duties.values().any(|receivers| !receivers.is_empty())
    }

    /// The epoch in which the stage of the move began, once this node has done its part.
    pub(super) fn stage_done(&self) -> Option<Epoch> {
        let stage = self.stage?;
        let is_busy = stage.awaits_duties && self.look_at.is_some();
        (!is_busy).then_some(stage.since)
    }

    /// Takes the partitions that all their receivers have got since the last call.
    pub(super) fn take_sent(&mut self) -> Vec<PhaseId> {
        core::mem::take(&mut self.unreported)
    }

    /// The partitions whose transfers have begun, and not ended.
    pub(super) fn being_sent(&self) -> impl Iterator<Item = PartitionId> {
        self.transfers.iter().map(|transfer| transfer.phase().partition)
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        earliest(self.look_at, self.transfers.iter().map(Transfer::next_deadline).min())
    }

    /// Begins further transfers, and continues those that are due.
    pub(super) fn on_timer(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let now = env.now.mono;
        if self.look_at.is_some_and(|at| at <= now) {
            self.look_at = Some(now + RETRY_INTERVAL);
            self.begin_transfers(env, replica);
        }

        for index in 0..self.transfers.len() {
            if self.transfers[index].next_deadline() <= now {
                self.continue_transfer(env, replica, index);
            }
        }
        self.end_transfers(env);
    }

    /// Begins the transfers for which there is room, and ends the duties that need none.
    fn begin_transfers(&mut self, env: &Env<'_>, replica: &Replica) {
        let mut duties = core::mem::take(&mut self.duties);
        for (&phase, receivers) in duties.iter_mut().filter(|(_, receivers)| !receivers.is_empty())
        {
            let partition = phase.partition;
            // A partition has no tree right after a start, and while it is damaged.
            let Some(tree) = replica.trees().get(partition) else { continue };
            if may_lack_needed_writes(env, replica.id(), partition) {
                continue;
            }

            let moving = env.layout.partition_move(partition);
            let is_joint = moving.is_some_and(|moving| moving.phase == MovePhase::Joint);
            let is_empty = tree.is_empty() && replica.stored_clock(partition).is_none();
            if is_empty {
                // Before a receiver counts, it must have shown that it runs, and knows that it is an owner.
                receivers
                    .retain(|receiver| is_joint && !self.has_confirmed(*receiver, phase.since));
            }
            if receivers.is_empty() {
                self.unreported.push(phase);
                continue;
            }
            if !is_joint && follows_other_sender(env, replica.id(), partition) {
                continue;
            }

            let transfers_max = if is_joint { TRANSFERS_WITH_JOINT_MAX } else { TRANSFERS_MAX };
            for &receiver in receivers.iter() {
                if self.may_begin(env, phase, receiver, transfers_max) {
                    self.transfers.push(Transfer::new(env, replica, tree, phase, receiver));
                }
            }
        }
        self.duties = duties;
    }

    fn has_confirmed(&self, receiver: NodeId, epoch: Epoch) -> bool {
        self.confirmed_epochs.get(&receiver).is_some_and(|confirmed| epoch <= *confirmed)
    }

    /// Whether a transfer is new, and has room. One whose receiver does not answer holds up only others to that
    /// receiver.
    fn may_begin(
        &self,
        env: &Env<'_>,
        phase: PhaseId,
        receiver: NodeId,
        transfers_max: usize,
    ) -> bool {
        let to_receiver =
            || self.transfers.iter().filter(|transfer| transfer.receiver() == receiver);
        let has_begun = to_receiver().any(|transfer| transfer.phase() == phase);
        let competing = self
            .transfers
            .iter()
            .filter(|transfer| transfer.receiver() == receiver || !transfer.is_overdue());
        env.peers.can_reach(receiver) && !has_begun && competing.count() < transfers_max
    }

    /// Lets a transfer take its next step. Objects wait for the rate limit, and until the receiver has confirmed those
    /// of all other transfers, so that they do not pile up on a narrow link.
    fn continue_transfer(&mut self, env: &mut Env<'_>, replica: &mut Replica, index: usize) {
        let now = env.now.mono;
        let rate = env.settings.get(Setting::MoveBytesPerSecond);
        let receiver = self.transfers[index].receiver();

        if self.transfers[index].has_objects_to_send() {
            let is_link_busy = self.transfers.iter().any(|other| {
                other.receiver() == receiver && other.awaits_confirmation_of_objects()
            });
            let for_link = is_link_busy.then_some(RETRY_INTERVAL);
            if let Some(wait) = for_link.max(self.throttle.time_to_wait(now, rate)) {
                return self.transfers[index].continue_at(now + wait);
            }
        }

        // The receiver accepts nothing until it knows of the phase, and the leader's layout may be late or lost.
        let transfer = &mut self.transfers[index];
        let sent_layout = self.sent_layouts.entry(receiver).or_default();
        let may_lack_layout = *sent_layout < transfer.phase().since || transfer.is_ignored();
        if may_lack_layout && env.peers.is_linked(receiver) {
            *sent_layout = env.layout.epoch;
            send_layout(env, receiver);
        }

        let bytes = transfer.take_step(env, replica);
        self.throttle.record(bytes, now, rate);
    }

    /// Removes the transfers that are complete, and notes the partitions that all their receivers have now.
    fn end_transfers(&mut self, env: &mut Env<'_>) {
        for transfer in self.transfers.extract_if(.., |transfer| transfer.is_complete()) {
            *self.sent_objects.entry(transfer.receiver()).or_default() += transfer.sent_objects();
            let confirmed = self.confirmed_epochs.entry(transfer.receiver()).or_default();
            *confirmed = transfer.phase().since.max(*confirmed);
            self.look_at = Some(env.now.mono);

            let Some(receivers) = self.duties.get_mut(&transfer.phase()) else { continue };
            receivers.retain(|node| *node != transfer.receiver());
            if receivers.is_empty() {
                self.unreported.push(transfer.phase());
            }
        }

        if self.look_at.is_some() && !self.has_open_duties() {
            self.look_at = None;
            self.sent_layouts.clear();
            self.confirmed_epochs.clear();
            let sent = core::mem::take(&mut self.sent_objects);
            for (to, objects) in sent.into_iter().filter(|(_, objects)| *objects > 0) {
                env.out.event(EventKind::HandedOff { to, objects });
            }
        }
    }

    /// Whether a transfer waits for the answer with this id.
    pub(super) fn awaits(&self, correlation: CorrelationId) -> bool {
        self.transfers.iter().any(|transfer| transfer.awaits(correlation))
    }

    /// Passes the answer of a receiver to its transfer.
    pub(super) fn on_answer(
        &mut self,
        env: &mut Env<'_>,
        replica: &Replica,
        from: NodeId,
        correlation: CorrelationId,
        answer: Answer,
    ) {
        let to_receiver = self.transfers.iter_mut().filter(|transfer| transfer.receiver() == from);
        for transfer in to_receiver {
            if transfer.awaits(correlation) {
                transfer.on_answer(env, replica, &answer);
            } else if transfer.has_objects_to_send() {
                // The link may be free for them now.
                transfer.continue_at(env.now.mono);
            }
        }
    }

    /// Repeats the requests that may have been lost with the previous link to a receiver.
    pub(super) fn on_link_up(&mut self, now: Mono, peer: NodeId) {
        for transfer in self.transfers.iter_mut().filter(|transfer| transfer.receiver() == peer) {
            transfer.continue_at(now);
        }
    }
}

/// Whether this node has started on a folder that another old owner of a partition has yet to check. If the folder has
/// gone back in time, it lacks writes that the receivers must get.
fn may_lack_needed_writes(env: &Env<'_>, me: NodeId, partition: PartitionId) -> bool {
    let Some(start) = env.unchecked else { return false };
    let old_owners = env.layout.old_owners(partition).unwrap_or_default();
    let is_unchecked = old_owners.into_iter().any(|owner| start.awaits(owner));
    is_unchecked && !env.layout.can_move_without(me, partition)
}

/// Whether another old owner comes first among the senders of a partition, and can be reached. This node then waits, so
/// that the receivers do not get the same objects twice.
fn follows_other_sender(env: &Env<'_>, me: NodeId, partition: PartitionId) -> bool {
    let Some(moving) = env.layout.partition_move(partition) else { return false };
    let old_owners = env.layout.old_owners(partition).unwrap_or_default();
    let mut earlier = moving.owner_senders.iter().take_while(|sender| **sender != me);
    earlier.any(|sender| old_owners.contains(sender) && env.peers.can_reach(*sender))
}
