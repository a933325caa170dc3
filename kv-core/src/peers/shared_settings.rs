//! How members agree on the settings that can be changed while the cluster runs.
//!
//! Each node has a *document*, which lists the latest change of each setting. Heartbeats carry a hash of it. If the
//! hashes of two members differ, they exchange their whole documents and merge them: for each setting, the latest
//! change wins. No majority is needed.

use super::Answer;
use crate::io::outbox::Outbox;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::gossip::GossipMessage;
use crate::model::settings::SettingsDocument;
use crate::model::time::Wall;

/// A node's copy of the settings document. After each change, the caller stores it and calls [`Self::written`].
#[derive(Clone, Debug)]
pub struct SharedSettings {
    document: SettingsDocument,
    /// Where the last write of the document ends in the node's log. Messages about it wait until that is durable.
    written_at: LogPosition,
}

impl SharedSettings {
    pub(super) fn new(document: SettingsDocument) -> Self {
        Self { document, written_at: LogPosition::START }
    }

    /// Who has chosen which value, and when.
    #[must_use]
    pub fn document(&self) -> &SettingsDocument {
        &self.document
    }

    /// Replaces the document, after a change on this node or after the node has joined another cluster.
    pub fn replace(&mut self, document: SettingsDocument) {
        self.document = document;
    }

    /// Merges the document of a member into this node's. Returns whether anything has changed.
    ///
    /// `answer_to` is that member, if it has asked for this node's document in return. It gets the document only if
    /// that still differs from its own.
    pub fn merge(
        &mut self,
        now: Wall,
        theirs: &SettingsDocument,
        answer_to: Option<NodeId>,
        out: &mut Outbox,
    ) -> bool {
        let changed = self.document.merge(theirs, now);
        for &setting in &changed {
            if let Some(choice) = self.document.choice(setting) {
                out.event(EventKind::SettingChanged {
                    setting,
                    value: choice.value,
                    author: choice.author,
                });
            }
        }

        if let Some(node) = answer_to
            && self.document != *theirs
        {
            self.send(node, out);
        }
        !changed.is_empty()
    }

    /// Records that the document is in the log, up to this position. Others are told once that is durable.
    pub fn written(&mut self, at: LogPosition) {
        self.written_at = at;
    }

    pub(super) fn written_at(&self) -> LogPosition {
        self.written_at
    }

    /// Sends the document to a member, which merges it into its own.
    pub(crate) fn send(&self, to: NodeId, out: &mut Outbox) {
        self.send_document(to, Answer::NotWanted, out);
    }

    /// Like [`Self::send`], but also asks the member for its own document.
    pub(super) fn begin_exchange(&self, with: NodeId, out: &mut Outbox) {
        self.send_document(with, Answer::Wanted, out);
    }

    fn send_document(&self, to: NodeId, answer: Answer, out: &mut Outbox) {
        let document = self.document.clone();
        let answer = answer == Answer::Wanted;
        out.send_after(to, self.written_at, GossipMessage::SettingsAre { document, answer });
    }
}
