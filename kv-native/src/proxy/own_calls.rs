//! The proxy's own reads and writes on a standalone server, with which it keeps the list of servers and moves keys.

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::version::Context;

use super::Proxy;
use super::listing::Records;
use super::server::{Answer, Server};
use crate::api::http::names::{CONTEXT, SERVER_LIST, TTL};
use crate::api::http::{Failure, query};
use crate::api::v1::bodies::eventual::EventualRecord;
use crate::server::limits::Reservation;

/// The most keys in a page.
const PAGE_KEYS_MAX: u32 = 1_000;

/// Makes calls with the proxy's token. The memory of their answers stays reserved until this is dropped.
pub(super) struct OwnCalls {
    headers: HeaderMap,
    reservation: Reservation,
}

/// What a server has under a key.
pub(super) struct Stored {
    /// Newest first. Empty if the key is absent.
    pub(super) values: Vec<Value>,
    /// A write with this context replaces these values, and no later ones.
    pub(super) context: HeaderValue,
}

pub(super) struct Value {
    pub(super) bytes: Bytes,
    /// The remaining lifetime, if it is limited.
    pub(super) ttl_ms: Option<u64>,
}

impl OwnCalls {
    /// With the `tag` of a list, the servers carry out the calls only while they have that list.
    pub(super) fn new(proxy: &Proxy, tag: Option<HeaderValue>) -> Self {
        let mut headers = proxy.headers.clone();
        headers.extend(tag.map(|tag| (SERVER_LIST, tag)));
        Self { headers, reservation: Reservation::own(&proxy.connections.limits) }
    }

    pub(super) async fn read(&self, server: &Server, key: &[u8]) -> Result<Stored, Failure> {
        let answer = self.get(server, &path_of(key)).await?;
        let context = answer.headers.get(CONTEXT).ok_or_else(|| answer.failure(server))?.clone();

        let values = match answer.status {
            StatusCode::NOT_FOUND => Vec::new(),
            StatusCode::OK => {
                let ttl_ms =
                    answer.headers.get(TTL).and_then(|ttl| ttl.to_str().ok()?.parse().ok());
                vec![Value { bytes: answer.body, ttl_ms }]
            }
            _ => {
                let record = serde_json::from_slice::<EventualRecord>(&answer.body).ok();
                let siblings = record.and_then(|record| record.siblings);
                let siblings = siblings.ok_or_else(|| answer.failure(server))?.into_iter();
                siblings
                    .map(|one| Value { bytes: one.value_base64.0, ttl_ms: one.ttl_ms })
                    .collect()
            }
        };
        Ok(Stored { values, context })
    }

    /// A page of the server's keys, without their values.
    pub(super) async fn keys(
        &self,
        server: &Server,
        after: Option<&[u8]>,
    ) -> Result<Records, Failure> {
        let after = after.map(|key| format!("&after={}", query::encoded(key))).unwrap_or_default();
        let path = format!("/v1/eventual/keys?values=false&limit={PAGE_KEYS_MAX}{after}");
        let answer = self.get(server, &path).await?;

        serde_json::from_slice(&answer.body).map_err(|_| match answer.failure(server) {
            failure if failure.code() == Code::InvalidHeader => {
                let message =
                    format!("{} has an earlier release; upgrade it first", server.address);
                Failure::new(Code::BadPeer, message)
            }
            failure => failure,
        })
    }

    /// Stores a value in place of those that a read with this context has found, or beside all others. The server
    /// refuses that if the key would have more than `values_max` values.
    pub(super) async fn put(
        &self,
        server: &Server,
        key: &[u8],
        value: &Value,
        context: Option<&HeaderValue>,
        values_max: usize,
    ) -> Result<(), Failure> {
        let ttl = value.ttl_ms.map(|ttl_ms| format!("&ttl_ms={}", ttl_ms.max(1)));
        let path = format!("{}?siblings_max={values_max}{}", path_of(key), ttl.unwrap_or_default());
        let context = context.cloned().unwrap_or_else(|| {
            HeaderValue::try_from(Context::default().to_text()).expect("a context is base64")
        });
        self.write(server, Method::PUT, &path, context, value.bytes.clone()).await
    }

    /// Deletes the values that a read has found.
    pub(super) async fn delete(
        &self,
        server: &Server,
        key: &[u8],
        read: Stored,
    ) -> Result<(), Failure> {
        self.write(server, Method::DELETE, &path_of(key), read.context, Bytes::new()).await
    }

    async fn get(&self, server: &Server, path: &str) -> Result<Answer, Failure> {
        server.call(Method::GET, path, &self.headers, Bytes::new(), &self.reservation).await
    }

    async fn write(
        &self,
        server: &Server,
        method: Method,
        path: &str,
        context: HeaderValue,
        body: Bytes,
    ) -> Result<(), Failure> {
        let mut headers = self.headers.clone();
        headers.insert(CONTEXT, context);
        let answer = server.call(method, path, &headers, body, &self.reservation).await?;
        if answer.status.is_success() { Ok(()) } else { Err(answer.failure(server)) }
    }
}

fn path_of(key: &[u8]) -> String {
    format!("/v1/eventual/keys/{}", query::encoded(key))
}
