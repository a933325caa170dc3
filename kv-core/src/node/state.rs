//! What a shell reads from a node between inputs: whom to dial, its status, and how far a stop has come.
//!
//! A clean stop has two steps. After `Input::Stopping`, the shell waits for [`Node::has_handed_over`]. Then it calls
//! [`Node::prepare_stop`], and waits for [`Node::has_recorded_stop`].

use alloc::string::String;
use alloc::vec::Vec;

use super::{Halt, Inspector, Node, NodeView, NotReady, readiness, watchdog};
use crate::model::id::{Epoch, NodeId};
use crate::model::message::Hello;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::status::NodeStatus;
use crate::model::time::Mono;
use crate::shell::watch;
use crate::storage::Store;

impl Node {
    /// What this node sends first on every link.
    #[must_use]
    pub fn hello(&self) -> Hello {
        self.cluster.hello().clone()
    }

    /// The other members and their addresses. The shell should keep a link to each of them.
    #[must_use]
    pub fn addresses(&self) -> Vec<(NodeId, String)> {
        let me = self.cluster.hello().node;
        let members = self.cluster.layout_to_dial().into_iter().flat_map(|layout| &layout.members);
        members
            .filter(|(node, _)| **node != me)
            .map(|(node, member)| (*node, member.address.clone()))
            .collect()
    }

    /// The epoch of the current layout, or zero without one. It grows whenever [`Self::addresses`] may
    /// have changed.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.cluster.epoch()
    }

    /// What the node knows of itself and its cluster. It contains no secrets.
    #[must_use]
    pub fn status(&self, now: Mono) -> NodeStatus {
        self.view(now).status()
    }

    /// Why the node has halted, if it has. The shell should then end the process.
    #[must_use]
    pub fn halted(&self) -> Option<&str> {
        self.halted.as_ref().map(|halted| halted.reason.as_str())
    }

    /// The kind of reason for which the node has halted, if it has.
    #[must_use]
    pub fn halt_cause(&self) -> Option<Halt> {
        self.halted.as_ref().map(|halted| halted.cause)
    }

    /// Checks that this node is a member and stays one, that its disk works, that it reaches at least half of the
    /// members, and that it has caught up.
    ///
    /// # Errors
    ///
    /// The first reason that was found why it is not ready.
    pub fn readiness(&self) -> Result<(), NotReady> {
        readiness::check(self)
    }

    /// What the watches at this node need to know; `None` while it has no layout.
    #[must_use]
    pub fn watch_env(&self, now: Mono) -> Option<watch::Env<'_>> {
        let layout = self.layout()?;
        let is_slower_than_others = self.inspect().is_slower_than_others();
        Some(watch::Env { now, layout, settings: &self.settings, is_slower_than_others })
    }

    /// Whether the node can stop without disturbing others, after [`Input::Stopping`](crate::io::Input::Stopping).
    /// This may never become true, for example if its disk hangs.
    #[must_use]
    pub fn has_handed_over(&self) -> bool {
        let reachable = self.peers.reachable();
        // A *dependent* is a member that may still wait for an answer of this node.
        let has_no_dependents =
            self.watchdog.dependents(&self.cluster, &self.peers).next().is_none();
        // Only a leader has a successor. A group that no reachable voter could take over does not hold up the stop.
        let can_hand_over_group = self
            .groups
            .iter()
            .any(|group| group.successor(|node| reachable.contains(&node)).is_some());

        // `skips_hand_over` is an injected bug, and always false on a real node.
        (self.watchdog.is_stopping() && has_no_dependents && !can_hand_over_group)
            || watchdog::skips_hand_over()
    }

    /// Whether what [`Self::prepare_stop`] has begun is durable.
    #[must_use]
    pub fn has_recorded_stop(&self) -> bool {
        !self.store.is_recording_end()
    }

    /// Until when this node may rely on its copy of the users and roles, unless an input changes that.
    ///
    /// The copy is current if no member that the node can reach has a later one. `None` while that is in doubt, or
    /// while the node has no layout. A shell that verifies tokens then waits with
    /// [`CheckUsers`](crate::request::admin::AdminRequest::CheckUsers).
    #[must_use]
    pub fn users_current_until(&self) -> Option<Mono> {
        self.cluster.layout()?;
        self.requests.users().current_until()
    }
}

// These methods are not part of the stable API, so rustdoc shows them only with `--cfg internals`.
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// Returns the current state of the node.
    #[must_use]
    pub fn view(&self, now: Mono) -> NodeView {
        NodeView::of(self, now)
    }

    /// The layout that the node knows, if it has ever been in a cluster.
    #[must_use]
    pub fn layout(&self) -> Option<&Layout> {
        self.cluster.layout()
    }

    /// The node's store, which holds all keyspaces.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The settings in force on this node.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// A read-only view of the node's internal parts.
    #[must_use]
    pub fn inspect(&self) -> Inspector<'_> {
        Inspector { node: self }
    }
}
