//! How a new owner adopts the clock of a member that has handed over all of its objects.
//!
//! It compares its own objects with the member's list, page by page. A message that waits for the disk is handled again
//! later, and then continues with the page at which it has stopped.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, VecDeque};
use core::task::Poll;

use bytes::Bytes;

use super::{BATCH_OBJECTS, is_copying_since};
use crate::eventual::Env;
use crate::eventual::replica::Replica;
use crate::eventual::replica::changes::Changes;
use crate::eventual::replica::merkle::Summary;
use crate::model::id::{Epoch, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{Covered, Versions};
use crate::model::version::Object;
use crate::storage::Waits;

/// The most messages whose progress is kept. Any other begins again.
const MESSAGES_MAX: usize = 256;

/// The messages that are partly handled, each with the key at which it continues. The latest comes last.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArrivingClocks(VecDeque<((NodeId, Epoch, CorrelationId), Bytes)>);

impl ArrivingClocks {
    /// Adopts a clock and confirms it, unless the disk prevents that for now.
    pub(in crate::eventual) fn on_clock(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        (from, epoch): (NodeId, Epoch),
        mut versions: Versions,
        waits: &mut Waits,
    ) {
        let correlation = versions.correlation;
        let Some(mut covered) = versions.covers.take() else { return };
        if !is_copying_since(env.layout, epoch)
            || env.layout.ring.partitions() <= versions.partition.0
        {
            return;
        }
        let message = (from, epoch, correlation);
        let place = self.0.iter().position(|(it, _)| *it == message);
        if let Some((_, next)) = place.and_then(|place| self.0.remove(place)) {
            covered.start = next;
        }
        let mut rest = Covered { end: covered.end, ..Covered::all_from(covered.start) };
        // This node still has the objects, because the copying begins anew if a member loses its disk.
        if adopt(env, replica, versions, &mut rest, waits).is_some() {
            env.out.send(from, None, env.store.end(), EventualMessage::HandedOff { correlation });
        } else {
            self.0.drain(..self.0.len().saturating_sub(MESSAGES_MAX - 1));
            self.0.push_back((message, rest.start));
        }
    }
}

/// Adopts a clock, and removes the values in `rest` that it shows to be deleted. Returns `None` if the disk prevents this,
/// and leaves in `rest` what is still to be done.
fn adopt(
    env: &mut Env<'_>,
    replica: &mut Replica,
    Versions { partition, seen: their_seen, objects, .. }: Versions,
    rest: &mut Covered,
    waits: &mut Waits,
) -> Option<()> {
    let theirs: BTreeMap<Bytes, Object> = objects.into_iter().collect();
    let mut seen = replica.seen(partition);
    seen.merge(&their_seen);
    loop {
        let limit = waits.step_size(env.settings.limit(BATCH_OBJECTS));
        let Poll::Ready(page) = replica.read_range(env, (partition, rest), limit, waits) else {
            return None;
        };
        let (mine, next) = page?;
        let mut changes = Changes::default();
        for (key, object) in &mine {
            // A value that a later write has replaced stays until that write arrives.
            let is_listed = |dot| {
                theirs.get(key).is_some_and(|theirs| {
                    theirs.knows(dot)
                        && theirs.siblings().any(|(held, _)| held == dot || !object.knows(held))
                })
            };
            if let Cow::Owned(kept) =
                object.without(|dot| their_seen.covers(dot) && !is_listed(dot))
            {
                changes.put(partition, key, Summary::of(key, Some(object)), &kept);
            }
        }
        replica.write_with_clock(env, changes, partition, None, Some(seen.clone())).ok()?;
        let Some(next) = next else { return Some(()) };
        rest.start = next;
    }
}
