//! The HTTP client of the tests.
//!
//! It never repeats a request by itself, and it tells a request that certainly never arrived from one that got no
//! response. Checked histories depend on both.

use std::io::ErrorKind;
use std::time::Duration;

use serde_json::Value;
use ureq::http::{HeaderMap, Request, Response};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Error, Timeout};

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
        Err(format!("status {} instead of {status}: {}", self.status, self.text()))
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

/// A client that keeps its connections open between requests.
#[derive(Debug)]
pub struct HttpClient(Agent);

impl HttpClient {
    /// A client that waits up to `limit` for each step: connecting, sending and receiving.
    pub fn new(limit: Duration) -> Self {
        let trusted = Certificate::from_pem(include_bytes!("../certificates/node.pem"));
        let roots = RootCerts::new_with_certs(&[trusted.expect("a certificate")]);
        let config = kv_native::client::config()
            .tls_config(TlsConfig::builder().root_certs(roots).build())
            // A limit for the whole request would start a thread each time, to resolve the address.
            .timeout_connect(Some(limit))
            .timeout_send_request(Some(limit))
            .timeout_send_body(Some(limit))
            .timeout_recv_response(Some(limit))
            .timeout_recv_body(Some(limit))
            .build();
        Self(config.into())
    }

    /// Sends a request and waits for the response.
    pub fn call(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Answer {
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if body.is_some() && !headers.iter().any(|(name, _)| *name == "content-type") {
            request = request.header("content-type", "application/json");
        }
        let answer = match body {
            Some(body) => {
                request.body(body).map_err(Error::from).and_then(|request| self.0.run(request))
            }
            None => request.body(()).map_err(Error::from).and_then(|request| self.0.run(request)),
        };
        answer.and_then(read).unwrap_or_else(|error| Answer {
            status: 0,
            headers: HeaderMap::new(),
            body: error.to_string().into_bytes(),
            was_sent: !failed_to_connect(&error),
        })
    }
}

/// Whether an error can only occur before anything is sent.
fn failed_to_connect(error: &Error) -> bool {
    match error {
        Error::Io(error) => error.kind() == ErrorKind::ConnectionRefused,
        other => matches!(other, Error::Timeout(Timeout::Connect) | Error::ConnectionFailed),
    }
}

fn read(mut response: Response<ureq::Body>) -> Result<Answer, Error> {
    let body = response.body_mut().with_config().limit(256 << 20).read_to_vec()?;
    Ok(Answer {
        status: response.status().as_u16(),
        headers: response.headers().clone(),
        body,
        was_sent: true,
    })
}
