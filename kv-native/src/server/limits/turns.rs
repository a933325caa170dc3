//! Large replies take turns, so that small requests pass between them.
//!
//! Encoding megabytes takes milliseconds, and the runtime looks at its sockets only after the tasks that are ready have
//! run. Without turns, a small request would wait until every large reply before it had been encoded.

use std::sync::Arc;

use tokio::sync::{Mutex, oneshot};
use tokio::task::yield_now;

/// A reply of at least this many bytes waits for its turn.
const LARGE_BYTES: u64 = 1 << 20;

/// How often the runtime looks at its sockets between two large replies. A small request on a new connection needs
/// about as many. Each takes microseconds if there is nothing to do.
const LOOKS: u32 = 12;

/// The queue of the large replies of one node.
#[derive(Debug, Default)]
pub(crate) struct Turns(Arc<Mutex<()>>);

impl Turns {
    /// Waits until a reply of this size may be encoded.
    pub(crate) async fn wait(&self, bytes: u64) {
        if bytes < LARGE_BYTES {
            return;
        }
        let (queue, (begin, begun)) = (Arc::clone(&self.0), oneshot::channel());
        // A task of its own holds the lock. The caller may not be polled for long, if its client does not read.
        tokio::spawn(async move {
            let _turn = queue.lock().await;
            if begin.send(()).is_ok() {
                for _ in 0..LOOKS {
                    yield_now().await;
                }
            }
        });
        // This fails only while the process ends.
        let _ = begun.await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use futures_util::FutureExt;
    use tokio::net::UnixDatagram;
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn a_socket_is_served_between_large_replies() {
        let (turns, encoded) = (Arc::new(Turns::default()), Arc::new(AtomicU64::new(0)));
        let mut replies = JoinSet::new();
        for _ in 0..50 {
            let (turns, encoded) = (Arc::clone(&turns), Arc::clone(&encoded));
            replies.spawn(async move {
                turns.wait(LARGE_BYTES).await;
                encoded.fetch_add(1, Relaxed);
            });
        }
        let (client, server) = UnixDatagram::pair().unwrap();
        let mut buffer = [0; 5];
        for _ in 0..3 {
            let (received, sent) = tokio::join!(server.recv(&mut buffer), client.send(b"small"));
            assert_eq!(sent.unwrap(), received.unwrap());
        }
        assert!(turns.wait(5).now_or_never().is_some());
        assert_eq!(encoded.load(Relaxed), 1, "only one large reply comes first");
        replies.join_all().await;
        assert_eq!(encoded.load(Relaxed), 50);
    }

    #[tokio::test]
    async fn a_reply_that_nobody_polls_does_not_hold_up_the_others() {
        let turns = Turns::default();
        let mut stalled = pin!(turns.wait(LARGE_BYTES));
        assert!(stalled.as_mut().now_or_never().is_none());
        turns.wait(LARGE_BYTES).await;
        assert!(stalled.now_or_never().is_some());
    }
}
