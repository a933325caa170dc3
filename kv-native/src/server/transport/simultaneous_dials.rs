//! Makes the handshakes with one peer wait for each other, where [the core](orders_handshakes) asks for that.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use kv_core::model::id::NodeId;
use kv_core::peers::links::orders_handshakes;
use tokio::sync::OwnedMutexGuard;

use crate::server::mutex::lock;

/// The handshakes in progress, by peer.
#[derive(Default)]
pub(super) struct Handshakes(Mutex<BTreeMap<NodeId, Weak<tokio::sync::Mutex<()>>>>);

/// Keeps other handshakes with a peer waiting. It must be held until the driver has decided about the connection.
pub(super) type Turn = OwnedMutexGuard<()>;

impl Handshakes {
    /// Waits until no other handshake with a peer is in progress. Returns `None` at once if the peer sees to that.
    pub(super) async fn turn(&self, own: NodeId, peer: NodeId) -> Option<Turn> {
        if !orders_handshakes(own, peer) {
            return None;
        }
        let lock = {
            let mut all = lock(&self.0);
            all.retain(|_, lock| lock.strong_count() > 0);
            let lock = all.get(&peer).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(peer, Arc::downgrade(&lock));
            lock
        };
        Some(lock.lock_owned().await)
    }
}
