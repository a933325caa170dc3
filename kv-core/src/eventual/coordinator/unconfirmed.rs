//! Follows up on the owners that have not confirmed a write by the time the client gets its answer.
//!
//! A write is answered after W confirmations, when the copies for the other owners are still on their way. Such a copy
//! may be lost: the link may break, or the owner may crash or refuse it. So the coordinator keeps waiting until the
//! write's deadline. It turns each copy that is not confirmed by then into a [hint](Hints), which is delivered later.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::plan::Plan;
use super::write_quorum::QuorumWrite;
use crate::eventual::Env;
use crate::eventual::repair::hinted_handoff::Hints;
use crate::model::id::{NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::settings::{Setting, Settings};
use crate::model::time::Mono;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// The maximum number of copies to wait for. Beyond that, the oldest become hints at once.
const COPIES_MAX: usize = 50_000;

/// The copies that one coordinator waits for, by write and owner. Correlation ids ascend, so the oldest write is first.
#[derive(Clone, Debug, Default)]
pub(super) struct Unconfirmed(BTreeMap<(CorrelationId, NodeId), AwaitedCopy>);

/// One copy that an owner has yet to confirm.
#[derive(Clone, Debug)]
struct AwaitedCopy {
    partition: PartitionId,
    keys: Vec<Bytes>,
    becomes_hint_at: Mono,
}

impl Unconfirmed {
    /// Begins to wait for the remaining owners of a write that has just been answered.
    pub(super) fn track(
        &mut self,
        env: &Env<'_>,
        correlation: CorrelationId,
        plan: &Plan,
        write: &QuorumWrite,
        hints: &mut Hints,
    ) {
        if !are_hints_kept(env.settings) {
            return;
        }

        let partition = plan.partition;
        let becomes_hint_at = plan.deadline;
        for &owner in write.unconfirmed() {
            // The keys are copied, because each may be part of a much larger buffer.
            let keys: Vec<Bytes> = write.keys().map(|key| Bytes::copy_from_slice(key)).collect();
            if env.peers.can_reach(owner) {
                self.0
                    .insert((correlation, owner), AwaitedCopy { partition, keys, becomes_hint_at });
            } else {
                hints.remember(env, owner, partition, &keys);
            }
        }
    }

    /// Records that an owner has a write on disk.
    pub(super) fn confirm(&mut self, write: CorrelationId, owner: NodeId) {
        self.0.remove(&(write, owner));
    }

    /// When the oldest copy becomes a hint. That is at once if there are too many.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let oldest = self.0.values().next()?;
        Some(if self.0.len() > COPIES_MAX { Mono::AT_ONCE } else { oldest.becomes_hint_at })
    }

    /// Turns the copies whose time is up into hints.
    pub(super) fn expire(&mut self, env: &Env<'_>, hints: &mut Hints) {
        while self.next_deadline().is_some_and(|at| at <= env.now.mono)
            && let Some(((_, owner), copy)) = self.0.pop_first()
        {
            hints.remember(env, owner, copy.partition, &copy.keys);
        }
    }

    /// Turns the copies that an owner has not confirmed into hints, because its link was lost.
    pub(super) fn on_link_down(&mut self, env: &Env<'_>, peer: NodeId, hints: &mut Hints) {
        self.0.retain(|(_, owner), copy| {
            if *owner == peer {
                hints.remember(env, peer, copy.partition, &copy.keys);
            }
            *owner != peer
        });
    }
}

/// Whether unconfirmed copies become hints. If not, there is no reason to wait for them.
fn are_hints_kept(settings: &Settings) -> bool {
    settings.is_on(Setting::HintedHandoff) && !is_injected(Bug::UnconfirmedCopyForgotten)
}
