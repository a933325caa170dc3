//! Reads and writes of long lists of keys, paced so that they leave room for other clients.

use std::time::Duration;

use bytes::Bytes;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::{Eventual, Read, Written};
use crate::server::driver::Handle;
use crate::service::Error;

/// How many keys of long lists the node works on at the same time. The others wait.
static KEYS_AT_ONCE: Semaphore = Semaphore::const_new(256);

/// The most keys of a short list. Such lists do not wait for long ones.
const SHORT: usize = 16;

/// The pause before a key is tried again.
const PAUSE: Duration = Duration::from_millis(100);
/// For how long a key of a long list is tried again because the node is busy.
const BUSY_MAX: Duration = Duration::from_secs(5);

/// The calls for the keys of one client request. Each key succeeds or fails on its own.
pub(crate) struct Bulk {
    handle: Handle,
    /// Until then, keys are tried again while too few of their replicas can be reached.
    deadline: Instant,
}

impl Eventual<'_> {
    /// Begins a request for many keys, which share one time limit for retries.
    pub(crate) fn bulk(self) -> Bulk {
        let timeout = self.0.status().settings.span(Setting::RequestTimeoutMs);
        let deadline = Instant::now() + Duration::from_micros(timeout.0);
        Bulk { handle: self.0.handle.clone(), deadline }
    }
}

impl Bulk {
    /// Reads one of `length` keys.
    pub(crate) async fn get(&self, key: Bytes, length: usize) -> Result<Read, Error> {
        let options = QuorumOptions::default();
        Read::of(self.request(EventualRequest::Get { key, options }, length).await?)
    }

    /// Replaces the values of one of `length` keys.
    pub(crate) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        length: usize,
    ) -> Result<Written, Error> {
        let (basis, options) = (Basis::ReadFirst, QuorumOptions::default());
        Written::of(
            self.request(EventualRequest::Put { key, value, basis, options }, length).await?,
        )
    }

    /// Sends a request. Tries again if it has changed nothing and may succeed soon.
    async fn request(
        &self,
        request: EventualRequest,
        length: usize,
    ) -> Result<Reply, RequestError> {
        let (request, start) = (Request::Eventual(request), Instant::now());
        let result = loop {
            let turn = if length > SHORT { Some(KEYS_AT_ONCE.acquire().await) } else { None };
            let result = self.handle.request_once(&request).await;
            drop(turn);
            match result {
                Err(RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })) => break result,
                Err(RequestError::Unavailable(_)) if Instant::now() < self.deadline => {}
                Err(RequestError::Busy) if length > SHORT && start.elapsed() < BUSY_MAX => {}
                result => break result,
            }
            sleep(PAUSE).await;
        };
        self.handle.measure(&request, start, &result);
        result
    }
}
