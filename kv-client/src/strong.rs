//! The `strong` keyspace. Its writes go through [`sessions`], so they are repeated without ever taking effect twice.

mod lock;
mod sessions;
mod transaction;

use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::Deserialize;
use ureq::http::header::{IF_MATCH, IF_NONE_MATCH};

pub use self::lock::{Lease, Lock};
pub(crate) use self::sessions::Sessions;
pub use self::transaction::{Compare, Outcome, Step, StepResult, Transaction};
use crate::http::{Method, Request, Response, encoded};
use crate::record::millis;
use crate::{Client, Record, Result, Scan, Watch};

/// The linearizable keyspace.
#[derive(Clone, Debug)]
pub struct Strong {
    client: Client,
    lifetime: Option<Duration>,
}

#[derive(Deserialize)]
struct Written {
    revision: u64,
}

impl Strong {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, lifetime: None }
    }

    /// The same keyspace, but the values of its puts and updates end after this time.
    #[must_use]
    pub fn with_lifetime(&self, lifetime: Duration) -> Self {
        Self { client: self.client.clone(), lifetime: Some(lifetime) }
    }

    /// Reads a key. If it is absent, the record has no value.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Record> {
        let response = self.client.read(&self.key_request(Method::GET, key.as_ref()))?;
        Record::of_response(key.as_ref(), &response)
    }

    /// Stores a value, and returns its revision.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<u64> {
        let request = self.put_request(key.as_ref(), value.as_ref(), self.lifetime);
        Ok(self.write(&request)?.parse::<Written>()?.revision)
    }

    /// Deletes a key, if it exists.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.write(&self.key_request(Method::DELETE, key.as_ref())).map(drop)
    }

    /// Replaces the value of a key by the result of a function, atomically; `None` stands for an absent key. The
    /// function is called again only if another write came in between, and so never after an unknown outcome. If that
    /// goes on until the timeout, the error is a conflict. The key keeps its lease or the rest of its lifetime, unless
    /// this handle has a lifetime.
    pub fn update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        mut function: impl FnMut(Option<&Bytes>) -> Option<V>,
    ) -> Result<Option<V>> {
        let (key, began) = (key.as_ref(), Instant::now());
        loop {
            let read = self.get(key)?;
            let value = function(read.value());
            let request = match (&value, read.revision) {
                (None, None) => return Ok(None),
                (None, Some(_)) => self.key_request(Method::DELETE, key),
                (Some(value), _) => self
                    .put_request(key, value.as_ref(), self.lifetime.or_else(|| read.lifetime()))
                    .option("lease", read.lease.as_ref().filter(|_| self.lifetime.is_none())),
            };
            let request = request
                .header(IF_MATCH, read.revision.map(|revision| format!("\"{revision}\"")))
                .header(IF_NONE_MATCH, read.revision.is_none().then_some("*"));
            match self.write(&request) {
                Err(it)
                    if it.code() == "condition_failed"
                        && began.elapsed() < self.client.timeout() => {}
                result => return result.map(|_| value),
            }
        }
    }

    /// Carries out a transaction. All its keys must belong to one shard, as those with the same `{tag}` do.
    pub fn transact(&self, transaction: &Transaction) -> Result<Outcome> {
        self.write(&self.request(Method::POST, "transaction").json(transaction))?.parse()
    }

    /// The keys with a prefix, in ascending order.
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> Scan {
        Scan::of_prefix(&self.client, "strong", prefix.as_ref())
    }

    /// Every change of the keys with a prefix, from now on, exactly once.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Watch> {
        Watch::of_prefix(&self.client, "strong", prefix.as_ref(), false)
    }

    /// Like [`Self::watch`], but the first event has all current values.
    pub fn watch_with_current(&self, prefix: impl AsRef<[u8]>) -> Result<Watch> {
        Watch::of_prefix(&self.client, "strong", prefix.as_ref(), true)
    }

    /// Creates a lease for the keys in the shard of `key`.
    pub fn lease(&self, key: impl AsRef<[u8]>, lifetime: Duration) -> Result<Lease> {
        Lease::grant(self, key.as_ref(), lifetime)
    }

    /// Takes the lock with this key, or returns `None` if others have held it for all of `wait`. If this process stops,
    /// the lock is free again after `lifetime`.
    pub fn lock(
        &self,
        key: impl AsRef<[u8]>,
        lifetime: Duration,
        wait: Duration,
    ) -> Result<Option<Lock>> {
        Lock::acquire(self, key.as_ref(), lifetime, wait)
    }

    fn write(&self, request: &Request) -> Result<Response> {
        self.client.sessions().write(&self.client, request)
    }

    fn put_request(&self, key: &[u8], value: &[u8], lifetime: Option<Duration>) -> Request {
        self.key_request(Method::PUT, key)
            .option("ttl_ms", lifetime.map(millis))
            .body(value.to_vec())
    }

    fn key_request(&self, method: Method, key: &[u8]) -> Request {
        self.request(method, &format!("keys/{}", encoded(key)))
    }

    fn request(&self, method: Method, path: &str) -> Request {
        self.client.request(method, format!("/v1/strong/{path}"))
    }
}
