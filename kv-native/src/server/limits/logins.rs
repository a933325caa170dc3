//! Throttles logins, so that guessing passwords is slow, and delays nobody else.
//!
//! A client may fail ten times in a row. One failure is *forgiven* every three seconds, which is then the rate at which
//! the client can guess. So a single time per client is enough: the time at which all its failures will be forgiven.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::{Client, Permit, Pool};
use crate::server::mutex::lock;

/// How many logins of a client may fail in a row.
const FAILURES_MAX: u32 = 10;

/// How long a login may wait until its password is checked.
const CHECK_WAIT: Duration = Duration::from_secs(8);

/// The most clients whose failures are remembered.
const CLIENTS_MAX: usize = 10_000;

/// The logins of a node. One password is checked at a time, and clients take turns.
#[derive(Debug)]
pub(crate) struct Logins {
    /// The single permit to check a password.
    check_permit: Arc<Pool>,
    /// For each client, when all its failures will have been forgiven.
    forgiven: Mutex<BTreeMap<Client, Instant>>,
}

impl Default for Logins {
    fn default() -> Self {
        Self { check_permit: Pool::new(1), forgiven: Mutex::default() }
    }
}

impl Logins {
    /// After this time, one failure is forgiven.
    pub(crate) const PAUSE: Duration = Duration::from_secs(3);

    /// Waits until a client's password may be checked; `None` if too many logins wait.
    pub(crate) async fn permit_to_check(&self, client: &Client) -> Option<Permit> {
        self.check_permit.take_one(client, CHECK_WAIT).await
    }

    /// Counts an attempt of a client, unless it has none left. Returns whether the client may try its password. The
    /// attempt counts as failed until [`Self::succeeded`] is called, so hanging up does not help.
    pub(crate) fn count_attempt(&self, client: &Client, now: Instant) -> bool {
        let mut forgiven = lock(&self.forgiven);

        // Make room by forgetting the client that would be forgiven first.
        if forgiven.len() >= CLIENTS_MAX && !forgiven.contains_key(client) {
            let first = forgiven.iter().min_by_key(|(_, at)| **at);
            if let Some(first) = first.map(|(client, _)| client.clone()) {
                forgiven.remove(&first);
            }
        }

        // Each failure postpones the time by one pause.
        let forgiven_at = forgiven.entry(client.clone()).or_insert(now);
        let postponed = now.max(*forgiven_at) + Self::PAUSE;
        let is_allowed = postponed <= now + Self::PAUSE * FAILURES_MAX;
        if is_allowed {
            *forgiven_at = postponed;
        }
        is_allowed
    }

    /// Takes back the failure that the last attempt of a client was counted as.
    pub(crate) fn succeeded(&self, client: &Client) {
        if let Some(at) = lock(&self.forgiven).get_mut(client) {
            *at = at.checked_sub(Self::PAUSE).unwrap_or(*at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_count_and_they_are_forgiven_one_by_one() {
        let logins = Logins::default();
        let now = Instant::now();
        let guesser = Client::at([10, 0, 0, 1].into());
        let other = Client::at([10, 0, 0, 2].into());
        let guesses = |now| (0..100).filter(|_| logins.count_attempt(&guesser, now)).count();
        assert_eq!([now, now, now + Logins::PAUSE].map(guesses), [10, 0, 1]);
        for _ in 0..100 {
            assert!(logins.count_attempt(&other, now));
            logins.succeeded(&other);
        }
    }
}
