//! Short ways to send a request with the client of `kv`, and to make assertions about the response.

use std::time::Duration;

use kv_client::http::{Connections, HeaderMap};
use serde_json::Value;

use crate::{TIMEOUT, assert_contains};

/// The response to a request.
#[derive(Debug)]
pub struct Answer {
    /// The HTTP status; 0 if there was no response.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body, or the reason why there was no response.
    pub body: Vec<u8>,
    /// False if no connection could be opened. Otherwise, the request may take effect even without a response.
    pub was_sent: bool,
}

impl Answer {
    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON; null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// The value of a header; empty if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Requires this status.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        self.is(status).unwrap()
    }

    /// Requires this status, and a body that contains this text.
    #[track_caller]
    pub fn says(self, status: u16, text: &str) -> Self {
        assert_contains(&self.text(), text);
        self.expect(status)
    }

    /// Returns the response if it has this status, and otherwise an error that describes it.
    pub fn is(self, status: u16) -> Result<Self, String> {
        if self.status == status {
            return Ok(self);
        }
        // The body of a partial answer does not say what has failed.
        let reason = self.header("kv-error");
        Err(format!("status {} instead of {status}: {}{reason}", self.status, self.text()))
    }
}

/// Sends a request on a connection of its own, and waits for the response.
pub fn call(method: &str, url: &str, headers: &[(&str, &str)], body: Option<&[u8]>) -> Answer {
    call_within(TIMEOUT / 3, method, url, headers, body)
}

/// Like [`call`], with another time limit.
pub fn call_within(
    limit: Duration,
    method: &str,
    url: &str,
    headers: &[(&str, &str)],
    body: Option<&[u8]>,
) -> Answer {
    HttpClient::new(limit).call(method, url, headers, body)
}

/// [`Connections`] that trust the certificate of the tests, label bodies as JSON by default, and return an [`Answer`].
#[derive(Debug)]
pub struct HttpClient(Connections);

impl HttpClient {
    /// A client that waits up to `limit` for each step: connecting, sending and receiving.
    pub fn new(limit: Duration) -> Self {
        Self(Connections::with_timeout(limit, include_bytes!("../certificates/node.pem")))
    }

    /// Sends a request and waits for the response.
    pub fn call(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Answer {
        let mut headers = headers.to_vec();
        if body.is_some() && !headers.iter().any(|(name, _)| *name == "content-type") {
            headers.push(("content-type", "application/json"));
        }
        match self.0.call(method, url, &headers, body) {
            Ok(response) => {
                let (head, body) = response.into_parts();
                Answer { status: head.status.as_u16(), headers: head.headers, body, was_sent: true }
            }
            Err(error) => Answer {
                status: 0,
                headers: HeaderMap::new(),
                body: error.to_string().into_bytes(),
                was_sent: error.was_sent(),
            },
        }
    }
}
