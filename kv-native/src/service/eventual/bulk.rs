//! Reads and writes of long lists of keys, paced so that they leave room for other clients.

use bytes::Bytes;
use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use kv_core::model::settings::Setting;
use kv_core::model::time::Mono;
use kv_core::shell::admission::RetryPolicy;

use super::{Eventual, Read, Written};
use crate::server::driver::Handle;
use crate::server::limits;
use crate::service::Error;

/// The most keys of a short list. A longer list may itself make the node busy, so its keys are tried again if the node
/// refuses them as busy.
const SHORT_LIST_KEYS_MAX: usize = 16;

/// The calls for the keys of one client request. Each key succeeds or fails on its own.
pub(crate) struct Bulk {
    handle: Handle,
    /// Until then, keys are tried again while too few of their replicas can be reached.
    deadline: Mono,
}

impl Eventual<'_> {
    /// Begins a request for many keys, which share one time limit for retries.
    pub(crate) fn bulk(self) -> Bulk {
        let timeout = self.service.status().settings.span(Setting::RequestTimeoutMs);
        let deadline = limits::now() + timeout;
        Bulk { handle: self.service.handle.clone(), deadline }
    }
}

impl Bulk {
    /// Reads one key of a list that has `list_length` keys.
    pub(crate) async fn get(&self, key: Bytes, list_length: usize) -> Result<Read, Error> {
        let options = QuorumOptions::default();
        Read::of(self.request(EventualRequest::Get { key, options }, list_length).await?)
    }

    /// Replaces the values of one key of a list that has `list_length` keys.
    pub(crate) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        list_length: usize,
    ) -> Result<Written, Error> {
        let request = EventualRequest::Put {
            key,
            value,
            basis: Basis::ReadFirst,
            options: QuorumOptions::default(),
        };
        Written::of(self.request(request, list_length).await?)
    }

    /// Sends the request for one key of a list that has `list_length` keys. Tries again if the request has changed
    /// nothing and may succeed soon.
    pub(crate) async fn request(
        &self,
        request: EventualRequest,
        list_length: usize,
    ) -> Result<Reply, RequestError> {
        let is_long = list_length > SHORT_LIST_KEYS_MAX;
        let retries = RetryPolicy::List { until: self.deadline, is_long };
        self.handle.request_with(request.into(), retries).await
    }
}
