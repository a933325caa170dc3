//! A TCP relay in front of a node that loses chosen responses, after the node has carried out their requests.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use kv_native::local::relay::{self, Link, Side};

/// A running relay.
pub(crate) struct Relay {
    pub(crate) address: String,
    lost: Arc<AtomicUsize>,
}

impl Relay {
    /// Forwards everything to `node`, but closes a connection instead of passing on the response to a request that
    /// contains `marker`.
    pub(crate) fn start(node: &str, marker: &'static str) -> Self {
        let lost = Arc::<AtomicUsize>::default();
        let (count, mut is_marked) = (Arc::clone(&lost), false);
        let address = relay::start(node, Link::default(), move |side, chunk| {
            if side == Side::Client {
                is_marked |= String::from_utf8_lossy(chunk).contains(marker);
            } else if is_marked {
                count.fetch_add(1, SeqCst);
                chunk.clear();
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        Self { address: address.unwrap(), lost }
    }

    /// How many responses were lost.
    pub(crate) fn lost(&self) -> usize {
        self.lost.load(SeqCst)
    }
}
