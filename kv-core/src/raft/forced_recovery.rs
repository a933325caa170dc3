//! The one step that Raft itself does not allow: a replica goes on without its majority.
//!
//! Committed entries that it lacks are lost. So it begins a new era, whose messages the other replicas ignore, and
//! which ignores theirs. They can join it only with an empty log.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Group;
use super::quorum::reached;
use crate::model::id::{Era, Replica};
use crate::model::message::raft::{EntryId, Membership, Payload};
use crate::model::time::Mono;

impl Group {
    /// Makes this replica the only voter of a new era. All its entries will be committed, followed by `commands`. One
    /// write makes all of this durable.
    pub fn take_over(&mut self, now: Mono, era: Era, commands: Vec<Bytes>) {
        self.core.out.messages.clear();
        self.follow_term(now, self.core.term.next());
        let core = &mut self.core;
        (core.era, core.former_last, core.deadline) = (era, EntryId::default(), now);
        core.unwritten.base = true;
        core.has_conflict = false;
        if core.incoming.is_some() {
            core.forget_incoming();
        }
        core.append(Payload::Membership(Box::new(Membership::of([core.me]))));
        for command in commands {
            core.append(Payload::Command(command));
        }
    }

    /// The commands that are not known to be committed. The lost majority may have replaced them with others.
    pub fn uncommitted(&self) -> impl Iterator<Item = &Bytes> {
        self.core.log.from(self.core.commit.next()).filter_map(|entry| match &entry.payload {
            Payload::Command(command) => Some(command),
            _ => None,
        })
    }
}

/// Whether the voters for which a condition holds are a quorum.
pub fn is_quorum(membership: &Membership, counts: impl Fn(Replica) -> bool) -> bool {
    reached(membership, counts)
}
