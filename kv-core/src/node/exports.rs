//! The pages of a backup that clients wait for, because another member has the [pin](crate::pins).

use crate::collections::{Map, Set};
use crate::model::error::Unavailable;
use crate::model::id::{LogPosition, NodeId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::time::Mono;
use crate::outbox::Outbox;
use crate::pins::PATIENCE;

#[derive(Clone, Debug, Default)]
pub(super) struct Exports {
    waiting: Map<CorrelationId, Waiting>,
}

#[derive(Clone, Debug)]
struct Waiting {
    id: RequestId,
    member: NodeId,
    deadline: Mono,
}

impl Exports {
    /// Records that a member was asked for a page.
    pub(super) fn wait(&mut self, now: Mono, asked: CorrelationId, id: RequestId, member: NodeId) {
        self.waiting.insert(asked, Waiting { id, member, deadline: now + PATIENCE });
    }

    /// The client that gets the page which has arrived.
    pub(super) fn take(&mut self, asked: CorrelationId) -> Option<RequestId> {
        self.waiting.remove(&asked).map(|waiting| waiting.id)
    }

    /// Ends the waits for members that will not answer.
    pub(super) fn review(&mut self, now: Mono, reachable: &Set<NodeId>, out: &mut Outbox) {
        self.fail(|waiting| waiting.deadline <= now || !reachable.contains(&waiting.member), out);
    }

    pub(super) fn on_link_down(&mut self, member: NodeId, out: &mut Outbox) {
        self.fail(|waiting| waiting.member == member, out);
    }

    fn fail(&mut self, is_lost: impl Fn(&Waiting) -> bool, out: &mut Outbox) {
        for (_, Waiting { id, .. }) in self.waiting.extract_if(.., |_, waiting| is_lost(waiting)) {
            out.reply(id, LogPosition::START, Err(Unavailable::PinLost.into()));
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
        let mut exports = Exports::default();
        exports.wait(Mono(0), 1, RequestId(10), NodeId(2));
        exports.wait(Mono(0), 2, RequestId(20), NodeId(3));
        exports.on_link_down(NodeId(2), out);
        assert_eq!([exports.take(1), exports.take(2)], [None, Some(RequestId(20))]);
    }
}
