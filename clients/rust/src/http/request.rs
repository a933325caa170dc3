//! A request to the HTTP API, and its response.
//!
//! A [`Request`] usually names no node, so the client can try one node after the other. A request knows whether it is a
//! write, which decides what a missing response means: a read has merely failed, but a write may have taken effect.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::header::{AUTHORIZATION, AsHeaderName};
use ureq::http::{HeaderMap, HeaderName, Method, StatusCode};

use super::Address;
use crate::{Error, ErrorKind, Result};

/// The header with what a client has seen.
pub(crate) const CONTEXT: HeaderName = HeaderName::from_static("kv-context");

/// How long to wait for a response by default: longer than the largest `request_timeout_ms`.
const WAIT: Duration = Duration::from_secs(70);
/// How long a node has to report that its own time limit has passed.
const GRACE: Duration = Duration::from_secs(5);
/// The longest wait for a response. Adding a longer one to the current time could overflow.
const WAIT_MAX: Duration = Duration::from_hours(24);
/// Nodes refuse a request whose path and headers are longer, and may close its connection without saying so.
const HEAD_BYTES_MAX: usize = 40 << 10;

/// A request to the HTTP API.
#[derive(Clone, Debug)]
#[must_use]
pub struct Request {
    pub(super) method: Method,
    /// The path and the query.
    pub(super) path: String,
    pub(super) headers: Vec<(HeaderName, String)>,
    pub(super) body: Option<Bytes>,
    /// Whether it may change something, and so must not be carried out twice.
    is_write: bool,
    /// How long to wait for the response of one node.
    pub(crate) wait: Duration,
    /// The only node that may get the request. `None` if any node may.
    pub(crate) only_at: Option<Address>,
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The node that has sent the response.
    pub node: Address,
    /// Any status, also that of an error.
    pub status: StatusCode,
    /// All its headers.
    pub headers: HeaderMap,
    /// A value, or JSON.
    pub body: Bytes,
}

impl Request {
    /// A request without a body. Every method except GET counts as a write.
    pub fn new(method: Method, path: impl Into<String>) -> Self {
        let is_write = method != Method::GET;
        Self {
            method,
            path: path.into(),
            headers: Vec::new(),
            body: None,
            is_write,
            wait: WAIT,
            only_at: None,
        }
    }

    /// A read. The path begins with a slash.
    pub fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// Adds a query parameter, if it has a value. The value must already be [`encoded`].
    pub fn option(mut self, name: &str, value: Option<impl Display>) -> Self {
        if let Some(value) = value {
            let separator = if self.path.contains('?') { '&' } else { '?' };
            self.path += &format!("{separator}{name}={value}");
        }
        self
    }

    /// Adds a header, if it has a value.
    pub fn header(mut self, name: HeaderName, value: Option<impl Display>) -> Self {
        if let Some(value) = value {
            self.headers.push((name, value.to_string()));
        }
        self
    }

    /// Sends these bytes, such as a value.
    pub fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: Some(body.into()), ..self }
    }

    /// Sends this as JSON.
    pub fn json(self, body: &impl Serialize) -> Self {
        // If the value cannot be serialized, the body is empty, and the node refuses the request.
        self.body(serde_json::to_vec(body).unwrap_or_default())
    }

    /// Gives the node a time limit, and waits a little longer than that.
    pub fn timeout_ms(self, limit: Option<u64>) -> Self {
        let wait = limit.map_or(WAIT, |limit| Duration::from_millis(limit) + GRACE);
        self.option("timeout_ms", limit).wait(wait)
    }

    /// Limits the wait for the response of each node.
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait: wait.min(WAIT_MAX), ..self }
    }

    /// Declares that the request changes nothing, despite its method.
    pub fn read_only(self) -> Self {
        Self { is_write: false, ..self }
    }

    /// Sends the request only to this node of the client, such as the one that has sent an earlier [`Response`].
    pub fn only_at(self, node: &Address) -> Self {
        Self { only_at: Some(node.clone()), ..self }
    }

    /// Whether the request may change something, and so must not be carried out twice.
    #[must_use]
    pub fn is_write(&self) -> bool {
        self.is_write
    }

    /// Whether the request has a token or a password of its own, or its response has a token.
    pub(super) fn has_secret(&self) -> bool {
        if self.headers.iter().any(|(name, _)| name == AUTHORIZATION) {
            return true;
        }

        let Some(operation) = self.path.strip_prefix("/v1/auth/") else { return false };
        let body = self.body.as_ref().and_then(|body| serde_json::from_slice::<Value>(body).ok());
        operation.starts_with("tokens") || body.is_some_and(|body| !body["password"].is_null())
    }

    /// Refuses an overlong request before it is sent. If the node closed the connection instead, the outcome of a write
    /// would be unknown.
    pub(super) fn check_length(&self) -> Result<()> {
        let header_bytes: usize = self.headers.iter().map(|(_, value)| value.len()).sum();
        if self.path.len() + header_bytes > HEAD_BYTES_MAX {
            let message = "the key, the prefix or the context is far too long; nothing was sent";
            return Err(Error::new(ErrorKind::Invalid, "usage", message));
        }
        Ok(())
    }

    /// The failure if this request may have reached a node, but no response of that node came back.
    pub(crate) fn lost(&self, reason: &str) -> Error {
        if !self.is_write {
            return Error::new(ErrorKind::Unavailable, "no_response", reason);
        }
        Error::new(ErrorKind::Unknown, "no_response", reason).also(
            "it is unknown whether the write took effect. It may still arrive, so try again only if repeating it is harmless",
        )
    }
}

impl Response {
    /// The body as one of the API's types.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(Error::unreadable)
    }

    /// The value of a header, if it is text.
    pub fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Fails if the response reports a failure of `request`.
    pub(crate) fn check(&self, request: &Request) -> Result<()> {
        // The status 300 lists the siblings of a key.
        if self.status.is_success() || self.status == StatusCode::MULTIPLE_CHOICES {
            return Ok(());
        }

        if let Ok(body) = self.parse()
            && let Some(error) = Error::reported(&body, request.is_write)
        {
            return Err(error);
        }

        // The error is not in the format of nodes, so it may come from a gateway that has passed the request on.
        let status = self.status;
        Err(request
            .lost(&format!("the response ({status}) is not from a node of this version of kv")))
    }
}

/// Bytes as one segment of a path, or as the value of a query parameter.
pub fn encoded(bytes: impl AsRef<[u8]>) -> String {
    percent_encode(bytes.as_ref(), NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn kind(method: Method, body: &str) -> ErrorKind {
        let response = Response {
            node: "db:1".parse().unwrap(),
            status: StatusCode::SERVICE_UNAVAILABLE,
            headers: HeaderMap::new(),
            body: body.to_owned().into(),
        };
        response.check(&Request::new(method, "/")).unwrap_err().kind()
    }

    #[test]
    fn a_write_counts_as_unchanged_only_if_the_node_says_so() {
        let unknown = |code| json!({ "error": "", "code": code, "outcome": "unknown" }).to_string();
        for body in ["timeout", "busy", "other"]
            .map(unknown)
            .into_iter()
            .chain(["<h1>Unavailable</h1>".into()])
        {
            assert_eq!(kind(Method::PUT, &body), ErrorKind::Unknown, "{body}");
            assert_eq!(kind(Method::GET, &body), ErrorKind::Unavailable, "{body}");
        }
    }
}
