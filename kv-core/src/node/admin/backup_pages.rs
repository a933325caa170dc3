//! Serves the pages of a backup, which the code calls an *export*.
//!
//! A backup reads from a [pin](crate::storage::pinned_snapshots): a snapshot of the store that one member keeps for it.
//! The client's cursor names that member. If the client has asked another node, that node fetches the page from the
//! member, and the client waits here meanwhile.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::task::Poll;

use super::Env;
use crate::io::outbox::Outbox;
use crate::model::error::Unavailable;
use crate::model::id::{LogPosition, NodeId, RequestId};
use crate::model::message::export::ExportMessage;
use crate::model::message::{CorrelationId, Message};
use crate::model::request::export::ExportCursor;
use crate::model::request::{Reply, ReplyLimit};
use crate::model::time::Mono;
use crate::storage::Waits;
use crate::storage::pinned_snapshots::{self, PageRequest};

/// The pages for which this node has asked other members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exports {
    waiting: BTreeMap<CorrelationId, Waiting>,
}

/// A client's request that waits for a page from `member`.
#[derive(Clone, Debug)]
struct Waiting {
    id: RequestId,
    member: NodeId,
    deadline: Mono,
}

impl Exports {
    /// Reads a page from a pin of this node, or asks the member that has the pin.
    ///
    /// If a member is asked, the request takes the id after `last_correlation`.
    /// `waits` records the reads of the disk that this request waits for.
    pub(super) fn read(
        &mut self,
        env: &mut Env<'_>,
        last_correlation: &mut CorrelationId,
        id: RequestId,
        cursor: ExportCursor,
        reply_limit: ReplyLimit,
        waits: &mut Waits,
    ) {
        let now = env.now.mono;
        let member = cursor.node;
        if member == env.cluster.hello().node {
            let page = PageRequest { cursor: &cursor, reply_limit };
            match env.pins.read(now, page, env.settings, waits, env.store, env.disk) {
                // The page may show recent writes, so it leaves only once the log is durable up to `at`.
                Poll::Ready(Ok((page, at))) => env.out.reply(id, at, Ok(Reply::Exported(page))),
                Poll::Ready(Err(error)) => env.out.refuse(id, error),
                // The node calls this again when the read in `waits` has ended.
                Poll::Pending => {}
            }
        } else if env.peers.reachable().contains(&member) {
            *last_correlation += 1;
            self.waiting.insert(
                *last_correlation,
                Waiting { id, member, deadline: now + pinned_snapshots::TIMEOUT },
            );
            let read = ExportMessage::Read { correlation: *last_correlation, cursor, reply_limit };
            env.out.send_unordered(member, LogPosition::START, Message::Export(read));
        } else {
            env.out.refuse(id, Unavailable::PinLost);
        }
    }

    /// Reads a page for another member, or passes a page that has arrived on to its client.
    pub(crate) fn on_message(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        message: ExportMessage,
        waits: &mut Waits,
    ) {
        let now = env.now.mono;
        match message {
            ExportMessage::Read { correlation, cursor, reply_limit } => {
                let page = PageRequest { cursor: &cursor, reply_limit };
                let read = env.pins.read(now, page, env.settings, waits, env.store, env.disk);
                // As in `Self::read`, the node calls this again when the read in `waits` has ended.
                let Poll::Ready(read) = read else { return };
                let (at, result) = match read {
                    Ok((page, at)) => (at, Ok(page)),
                    Err(error) => (LogPosition::START, Err(error)),
                };
                let page = ExportMessage::Page { correlation, result: Box::new(result) };
                env.out.send_unordered(from, at, Message::Export(page));
            }
            ExportMessage::Page { correlation, result } => {
                if let Some(Waiting { id, .. }) = self.waiting.remove(&correlation) {
                    // The member has already waited for its own log, and nothing here depends on this node's log.
                    env.out.reply_at_once(id, result.map(Reply::Exported));
                }
            }
        }
    }

    /// Ends the pins that nobody reads, and the waits for members that will not answer.
    pub(super) fn review(&mut self, env: &mut Env<'_>) {
        let now = env.now.mono;
        let reachable = env.peers.reachable();
        env.pins.expire(now, env.store);
        self.fail(
            |waiting| waiting.deadline <= now || !reachable.contains(&waiting.member),
            env.out,
        );
    }

    pub(crate) fn on_link_down(&mut self, member: NodeId, out: &mut Outbox) {
        self.fail(|waiting| waiting.member == member, out);
    }

    /// Tells the chosen clients that their pins are lost.
    fn fail(&mut self, is_lost: impl Fn(&Waiting) -> bool, out: &mut Outbox) {
        for (_, Waiting { id, .. }) in self.waiting.extract_if(.., |_, waiting| is_lost(waiting)) {
            out.refuse(id, Unavailable::PinLost);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::Incarnation;
    use crate::model::time::{Now, Wall};

    #[test]
    fn a_lost_link_ends_only_the_waits_for_that_member() {
        let out = &mut Outbox::new(NodeId(1), Incarnation(1), Now { mono: Mono(0), wall: Wall(0) });
        let wait = |node| Waiting { id: RequestId(node), member: NodeId(node), deadline: Mono(9) };
        let mut exports = Exports { waiting: [(1, wait(2)), (2, wait(3))].into() };
        exports.on_link_down(NodeId(2), out);
        assert!(exports.waiting.values().map(|waiting| waiting.id).eq([RequestId(3)]));
    }
}
