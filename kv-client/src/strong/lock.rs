//! Leases, and the lock that is built on them.
//!
//! A lock is a key that ends with the lease of its holder. No clock can tell a holder that it still has the lock: it may
//! be paused right after looking. So each write carries a fencing token, and is refused if the token is outdated
//! (Burrows, "The Chubby Lock Service", 2006, section 2.4).

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;

use super::{Compare, Step, Strong, Transaction};
use crate::http::{Method, Request, encoded};
use crate::record::millis;
use crate::{Error, ErrorKind, Result};

/// How often a client that waits looks whether the lock is free.
const POLL: Duration = Duration::from_millis(100);

/// A lifetime that keys share. It ends unless it is renewed.
#[derive(Clone, Debug)]
pub struct Lease {
    strong: Strong,
    id: String,
}

impl Lease {
    pub(super) fn grant(strong: &Strong, key: &[u8], lifetime: Duration) -> Result<Self> {
        #[derive(Deserialize)]
        struct Granted {
            id: String,
        }
        // A lease that nobody knows of ends without harm.
        let body = json!({ "key": encoded(key), "ttl_ms": millis(lifetime) });
        let request = strong.request(Method::POST, "leases").json(&body).read_only();
        let Granted { id } = strong.client.call_with_retries(&request)?.parse()?;
        Ok(Self { strong: strong.clone(), id })
    }

    /// The id, as `kv lease` takes it.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Gives it its whole lifetime again. Fails with [`ErrorKind::NotFound`] if it has ended.
    pub fn renew(&self) -> Result<()> {
        self.strong.client.call_with_retries(&self.renewal()).map(drop)
    }

    /// Ends it, if it has not ended yet, and so deletes its keys.
    pub fn revoke(&self) -> Result<()> {
        let request = self.strong.request(Method::DELETE, &format!("leases/{}", self.id));
        let revoke = || match self.strong.client.call_with_retries(&request) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map(drop),
        };
        crate::repeat_if_unknown(revoke)
    }

    fn renewal(&self) -> Request {
        self.strong.request(Method::POST, &format!("leases/{}/renew", self.id)).read_only()
    }

    /// Renews it in another thread, until the result is dropped or the lease has ended.
    fn keep_alive(&self, lifetime: Duration) -> Sender<()> {
        let ((stop, stopped), lease) = (mpsc::channel(), self.clone());
        // A frozen node must not take the whole lifetime.
        let renewal = self.renewal().wait((lifetime / 4).max(POLL));
        thread::spawn(move || {
            let mut pause = lifetime / 4;
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                pause = match lease.strong.client.call(&renewal) {
                    Ok(_) => lifetime / 4,
                    Err(error) if error.kind() == ErrorKind::NotFound => return,
                    Err(_) => POLL,
                };
            }
        });
        stop
    }
}

/// A lock that this process has taken. Its lease is renewed in the background. Dropping it releases the lock.
#[derive(Debug)]
#[must_use = "dropping it releases the lock"]
pub struct Lock {
    key: Vec<u8>,
    token: u64,
    lease: Lease,
    _keep_alive: Sender<()>,
}

impl Lock {
    pub(super) fn acquire(
        strong: &Strong,
        key: &[u8],
        lifetime: Duration,
        wait: Duration,
    ) -> Result<Option<Self>> {
        let began = Instant::now();
        loop {
            let mut is_late = false;
            if strong.get(key)?.values.is_empty() {
                let lease = strong.lease(key, lifetime)?;
                let claim = Step::put_with_lease(key, lease.id(), &lease);
                let claim = Transaction::default().when(Compare::absent(key)).then(claim);
                let _keep_alive = lease.keep_alive(lifetime);
                // From here on, any failure revokes the lease, and so a claim with an unknown outcome.
                let mut lock = Self { key: key.into(), token: 0, lease, _keep_alive };
                match strong.transact(&claim) {
                    Ok(outcome) if outcome.succeeded => {
                        lock.token = outcome.revision;
                        return Ok(Some(lock));
                    }
                    Err(it) if !matches!(it.kind(), ErrorKind::NotFound | ErrorKind::Unknown) => {
                        return Err(it);
                    }
                    result => is_late = result.is_err(),
                }
            }
            if wait <= began.elapsed() {
                return if is_late { Err(late(key)) } else { Ok(None) };
            }
            thread::sleep(POLL);
        }
    }

    /// The fencing token: greater than that of every earlier holder. Send it to other systems, which must refuse a
    /// smaller one than they have seen.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// The condition that the lock is still held, for a transaction in the shard of its key.
    pub fn is_held(&self) -> Compare {
        Compare::created(&self.key, self.token)
    }

    /// Stores a value in the shard of the lock, only if the lock is still held. Otherwise, the error is a conflict with
    /// the code `lock_lost`.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<u64> {
        let write = Transaction::default().when(self.is_held()).then(Step::put(key, value));
        let outcome = self.lease.strong.transact(&write)?;
        outcome.succeeded.then_some(outcome.revision).ok_or_else(|| {
            let message = format!(
                "the lock {} is lost; nothing was changed. Take it again",
                self.key.escape_ascii()
            );
            Error::new(ErrorKind::Conflict, "lock_lost", message)
        })
    }
}

/// The lock was free, but its lease has ended before the claim, or the claim got no answer.
fn late(key: &[u8]) -> Error {
    let message = format!(
        "the lock {} was not taken in time. Try again, with a longer lifetime if it is short",
        key.escape_ascii()
    );
    Error::new(ErrorKind::Unavailable, "lock_late", message)
}

impl Drop for Lock {
    fn drop(&mut self) {
        // If this fails, the lease ends by itself.
        drop(self.lease.revoke());
    }
}
