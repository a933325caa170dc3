//! Lets large replies be encoded one at a time, so that small requests pass between them.
//!
//! Encoding megabytes takes milliseconds, and the runtime polls its sockets only after the tasks that are ready have
//! run. Without this queue, a small request would wait until every large reply before it had been encoded.

use std::sync::Arc;

use tokio::sync::{Mutex, oneshot};
use tokio::task::yield_now;

/// A reply of at least this many bytes waits in the queue.
const LARGE_BYTES: u64 = 1 << 20;

/// How often the runtime polls its sockets between two large replies. A small request on a new connection needs
/// about as many polls. Each takes microseconds if there is nothing to do.
const SOCKET_POLLS: u32 = 12;

/// The queue of the large replies of one node. The mutex is fair, so replies pass in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct LargeReplyQueue(Arc<Mutex<()>>);

impl LargeReplyQueue {
    /// Waits until a reply of this size may be encoded.
    pub(crate) async fn wait(&self, bytes: u64) {
        if bytes < LARGE_BYTES {
            return;
        }

        // A separate task holds the lock, because the caller may not be polled for a long time if its client does not
        // read. The task wakes the caller, and keeps the lock for a few more yields. In that time, the caller encodes
        // its reply and the runtime polls its sockets.
        let queue = Arc::clone(&self.0);
        let (give_turn, turn) = oneshot::channel();
        tokio::spawn(async move {
            let _guard = queue.lock().await;
            let caller_still_waits = give_turn.send(()).is_ok();
            if caller_still_waits {
                for _ in 0..SOCKET_POLLS {
                    yield_now().await;
                }
            }
        });

        // This fails only while the process ends.
        let _ = turn.await;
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
        let queue = Arc::new(LargeReplyQueue::default());
        let encoded = Arc::new(AtomicU64::new(0));
        let mut replies = JoinSet::new();
        for _ in 0..50 {
            let queue = Arc::clone(&queue);
            let encoded = Arc::clone(&encoded);
            replies.spawn(async move {
                queue.wait(LARGE_BYTES).await;
                encoded.fetch_add(1, Relaxed);
            });
        }
        let (client, server) = UnixDatagram::pair().unwrap();
        let mut buffer = [0; 5];
        for _ in 0..3 {
            let (received, sent) = tokio::join!(server.recv(&mut buffer), client.send(b"small"));
            assert_eq!(sent.unwrap(), received.unwrap());
        }
        assert!(queue.wait(5).now_or_never().is_some());
        assert_eq!(encoded.load(Relaxed), 1, "only one large reply comes first");
        replies.join_all().await;
        assert_eq!(encoded.load(Relaxed), 50);
    }

    #[tokio::test]
    async fn a_reply_that_nobody_polls_does_not_hold_up_the_others() {
        let queue = LargeReplyQueue::default();
        let mut stalled = pin!(queue.wait(LARGE_BYTES));
        assert!(stalled.as_mut().now_or_never().is_none());
        queue.wait(LARGE_BYTES).await;
        assert!(stalled.now_or_never().is_some());
    }
}
