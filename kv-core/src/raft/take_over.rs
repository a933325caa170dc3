//! The one step that Raft itself does not allow: a replica goes on without its majority.
//!
//! Committed entries that it lacks are lost. So it begins a new era, whose messages the other replicas ignore, and
//! which ignores theirs. They can join it only with an empty log.

use alloc::boxed::Box;

use bytes::Bytes;

use super::Group;
use super::quorum::reached;
use crate::model::id::{Era, Replica};
use crate::model::message::raft::{EntryId, Membership, Payload};
use crate::model::time::Mono;

impl Group {
    /// Makes this replica the only voter of a new era. All its entries will be committed, followed by `command`. One
    /// write makes all of this durable.
    pub fn take_over(&mut self, now: Mono, era: Era, command: Option<Bytes>) {
        self.core.out.messages.clear();
        self.follow_term(now, self.core.term.next());
        let core = &mut self.core;
        (core.era, core.former_last, core.deadline) = (era, EntryId::default(), now);
        core.unwritten.base = true;
        if core.incoming.is_some() {
            core.forget_incoming();
        }
        core.append(Payload::Membership(Box::new(Membership::of([core.me]))));
        if let Some(command) = command {
            core.append(Payload::Command(command));
        }
    }
}

/// Whether the voters for which a condition holds are a quorum.
pub fn is_quorum(membership: &Membership, counts: impl Fn(Replica) -> bool) -> bool {
    reached(membership, counts)
}
