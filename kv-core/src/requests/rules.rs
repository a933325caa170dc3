//! The rules that all keyspaces follow. `request_rules.rs` among the protocol tests tries each of them on each keyspace.

use crate::model::id::NodeId;
use crate::peers::{Size, View};
use crate::storage::Store;

/// Back pressure: whether a new write must be refused as busy, because this node, or a member that the write `needs`,
/// is behind with the earlier ones. If it began, it might time out with an unknown outcome.
pub(crate) fn must_wait(
    store: &Store,
    peers: &View,
    size: Size,
    needs: impl FnMut(NodeId) -> bool,
) -> bool {
    store.is_behind() || peers.holding_back(size).any(needs)
}

/// Whether a request with this many bytes of values may go to a member now. If not, it is refused as busy.
pub(crate) fn may_forward(peers: &View, to: NodeId, bytes: u64) -> bool {
    peers.link_has_room(to, Size::of(bytes))
}
