//! The copies that owners have not confirmed yet when their write is answered.
//!
//! A message that was sent may still be lost: the link may break, or the owner may crash or refuse it. So the
//! coordinator keeps waiting, and turns each copy that is not confirmed in time into a [hint](super::hints).

use alloc::vec::Vec;

use bytes::Bytes;

use super::hints::Hints;
use super::operation::{Operation, Phase};
use super::{Env, Eventual};
use crate::collections::Map;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::{NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::settings::Setting;
use crate::model::time::Mono;

/// The maximum number of copies to wait for. Beyond that, the oldest become hints at once.
const COPIES_MAX: usize = 50_000;

/// The copies that one coordinator waits for, the oldest write first.
#[derive(Clone, Debug, Default)]
pub(super) struct Unconfirmed(Map<(CorrelationId, NodeId), Awaited>);

#[derive(Clone, Debug)]
struct Awaited {
    partition: PartitionId,
    keys: Vec<Bytes>,
    expires: Mono,
}

impl Unconfirmed {
    /// Begins to wait for the remaining owners of a write that has just been answered.
    pub(super) fn track<D>(
        &mut self,
        env: &Env<'_, D>,
        write: CorrelationId,
        operation: &Operation,
        hints: &mut Hints,
    ) {
        let Phase::Write(writing) = &operation.phase else { return };
        if is_injected(Bug::UnconfirmedCopyForgotten) || !env.settings.is_on(Setting::HintedHandoff)
        {
            return;
        }
        let receipt = &operation.receipt;
        let is_owed = |node: &&NodeId| {
            !receipt.acknowledged.contains(node) && !receipt.stand_ins.contains(node)
        };
        for &owner in receipt.asked.iter().filter(is_owed) {
            // Copies, because a key may be part of a much larger buffer.
            let keys: Vec<Bytes> =
                writing.objects.iter().map(|(key, _)| Bytes::copy_from_slice(key)).collect();
            if !env.reachable.contains(&owner) {
                hints.remember(env, owner, operation.partition, &keys);
                continue;
            }
            let expires = operation.deadline;
            self.0
                .insert((write, owner), Awaited { partition: operation.partition, keys, expires });
        }
    }

    /// Records that an owner has a write on disk.
    pub(super) fn confirm(&mut self, write: CorrelationId, owner: NodeId) {
        self.0.remove(&(write, owner));
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let oldest = self.0.values().next()?;
        Some(if self.0.len() > COPIES_MAX { Mono(0) } else { oldest.expires })
    }
}

impl Eventual {
    /// Turns the copies whose time is up into hints.
    pub(super) fn expire_copies<D>(&mut self, env: &Env<'_, D>) {
        while self.unconfirmed.next_deadline().is_some_and(|at| at <= env.now.mono)
            && let Some(((_, owner), copy)) = self.unconfirmed.0.pop_first()
        {
            self.hints.remember(env, owner, copy.partition, &copy.keys);
        }
    }

    /// Turns the copies that an owner has not confirmed into hints, because its link was lost.
    pub(super) fn give_up_copies<D>(&mut self, env: &Env<'_, D>, peer: NodeId) {
        self.unconfirmed.0.retain(|(_, owner), copy| {
            if *owner == peer {
                self.hints.remember(env, peer, copy.partition, &copy.keys);
            }
            *owner != peer
        });
    }
}
