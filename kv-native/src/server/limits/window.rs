//! How much work a node takes on at once.
//!
//! A request that times out inside the node has an unknown outcome, but one that is refused before has changed nothing.
//! So the node takes only as much as it has lately finished in an eighth of the request timeout. By Little's law, that
//! is then about how long a request takes, whether a processor, a disk or a link sets the pace.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::{Client, Permit, Pool, Rate};
use crate::server::mutex::lock;

/// What a request counts besides its values, in bytes.
const REQUEST_BYTES: u64 = 2 << 10;

/// What an idle node takes from one client at once, in bytes: a thousand small requests.
const LEAST_BYTES: u64 = 2 << 20;

/// The requests of one kind that a node works on.
#[derive(Debug)]
pub(crate) struct Window {
    pool: Arc<Pool>,
    /// What was finished lately, and the last sum that the capacity was set from.
    finished: Mutex<(Rate, u64)>,
}

impl Default for Window {
    fn default() -> Self {
        Self { pool: Pool::new(capacity(0)), finished: Mutex::new((Rate::new(Instant::now()), 0)) }
    }
}

impl Window {
    /// Waits up to `wait` for a place. `bytes` is the size of the request's values.
    pub(crate) async fn enter(
        &self,
        client: &Client,
        bytes: u64,
        wait: Duration,
    ) -> Option<Permit> {
        // The smallest window holds one value of any size, and small requests beside it.
        self.pool.take(client, (REQUEST_BYTES + bytes).min(LEAST_BYTES / 4 * 3), 0, wait).await
    }

    /// Ends a request. `timeout` is the setting.
    pub(crate) fn leave(&self, place: Permit, has_succeeded: bool, timeout: Duration) {
        let mut finished = lock(&self.finished);
        let amount = if has_succeeded { place.amount() } else { 0 };
        // In coarse steps, so that most requests change nothing.
        let lately = finished.0.add(amount, Instant::now(), timeout / 8) & !0xf_ffff;
        if std::mem::replace(&mut finished.1, lately) != lately {
            self.pool.set_capacity(capacity(lately));
        }
    }
}

/// One client gets half of a pool.
fn capacity(finished_lately: u64) -> u64 {
    2 * (LEAST_BYTES + finished_lately)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_window_grows_only_with_requests_that_succeed() {
        let (window, long) = (Window::default(), Duration::from_secs(3_600));
        let fill = |has_succeeded| {
            let enter = || {
                window.enter(&Client::Own, (1 << 20) - REQUEST_BYTES, long).now_or_never().flatten()
            };
            let places: Vec<Permit> = std::iter::from_fn(enter).collect();
            let count = places.len();
            places.into_iter().for_each(|place| window.leave(place, has_succeeded, long));
            count
        };
        assert_eq!([false, false, true, true, true].map(fill), [2, 2, 2, 4, 8]);
    }
}
