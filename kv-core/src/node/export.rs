//! The pages of a backup: a node reads them from its own pins, or asks the member that has the pin.

use alloc::boxed::Box;

use super::Node;
use crate::collections::Map;
use crate::model::error::Unavailable;
use crate::model::id::{LogPosition, NodeId, RequestId};
use crate::model::message::export::ExportMessage;
use crate::model::message::{CorrelationId, Message};
use crate::model::request::export::ExportCursor;
use crate::model::request::{Reply, Room};
use crate::model::time::{Mono, Now};
use crate::outbox::Outbox;
use crate::pins::PATIENCE;
use crate::storage::disk::Disk;

/// A client that waits for a page from another member.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    id: RequestId,
    member: NodeId,
    deadline: Mono,
}

impl Node {
    /// The number of states that this node keeps for backups.
    #[doc(hidden)]
    #[must_use]
    pub fn pins(&self) -> usize {
        self.pins.count()
    }

    pub(super) fn export(
        &mut self,
        now: Now,
        id: RequestId,
        cursor: ExportCursor,
        room: Room,
        disk: &impl Disk,
    ) {
        let member = cursor.node;
        if member == self.cluster.hello().node {
            match self.pins.read(now.mono, (&cursor, room), &self.settings, &mut self.store, disk) {
                Ok((page, at)) => self.out.reply(id, at, Ok(Reply::Exported(page))),
                Err(error) => self.out.reply(id, LogPosition::START, Err(error)),
            }
        } else if self.gossip.reachable().contains(&member) {
            self.correlation += 1;
            self.exports
                .insert(self.correlation, Waiting { id, member, deadline: now.mono + PATIENCE });
            let read = ExportMessage::Read { correlation: self.correlation, cursor, room };
            self.out.send_unordered(member, LogPosition::START, Message::Export(read));
        } else {
            self.out.reply(id, LogPosition::START, Err(Unavailable::PinLost.into()));
        }
    }

    pub(super) fn on_export_message(
        &mut self,
        now: Now,
        from: NodeId,
        message: ExportMessage,
        disk: &impl Disk,
    ) {
        match message {
            ExportMessage::Read { correlation, cursor, room } => {
                let read = self.pins.read(
                    now.mono,
                    (&cursor, room),
                    &self.settings,
                    &mut self.store,
                    disk,
                );
                let at = read.as_ref().map_or(LogPosition::START, |(_, at)| *at);
                let result = Box::new(read.map(|(page, _)| page));
                self.out.send_unordered(
                    from,
                    at,
                    Message::Export(ExportMessage::Page { correlation, result }),
                );
            }
            ExportMessage::Page { correlation, result } => {
                if let Some(Waiting { id, .. }) = self.exports.remove(&correlation) {
                    self.out.reply(id, LogPosition::START, result.map(Reply::Exported));
                }
            }
        }
    }

    /// Ends the pins that nobody reads, and the waits for members that will not answer.
    pub(super) fn review_exports(&mut self, now: Now) {
        self.pins.expire(now.mono, &mut self.store);
        let reachable = self.gossip.reachable();
        let is_lost = |waiting: &Waiting| {
            waiting.deadline <= now.mono || !reachable.contains(&waiting.member)
        };
        fail(&mut self.exports, is_lost, &mut self.out);
    }

    /// Ends the waits for a member whose link is down.
    pub(super) fn fail_exports_from(&mut self, member: NodeId) {
        fail(&mut self.exports, |waiting| waiting.member == member, &mut self.out);
    }
}

fn fail(
    exports: &mut Map<CorrelationId, Waiting>,
    is_lost: impl Fn(&Waiting) -> bool,
    out: &mut Outbox,
) {
    for (_, Waiting { id, .. }) in exports.extract(|_, waiting| is_lost(waiting)) {
        out.reply(id, LogPosition::START, Err(Unavailable::PinLost.into()));
    }
}
