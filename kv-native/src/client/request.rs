//! A request to the API, its response, and the exit code for each of the API's errors.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use kv_core::model::error::Code;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use ureq::http::header::AsHeaderName;
use ureq::http::{HeaderMap, HeaderName, Method, StatusCode};

use crate::api::http::error::{ErrorBody, Outcome, status_of};
use crate::exit::{Exit, Kind};

/// How long to wait for a response by default: longer than the largest `request_timeout_ms`.
const WAIT: Duration = Duration::from_secs(70);
/// How long a node has to report that its own time limit has passed.
const GRACE: Duration = Duration::from_secs(5);

/// A request that any node can serve.
#[derive(Clone)]
pub(crate) struct Request {
    pub(super) method: Method,
    /// The path and the query.
    pub(super) path: String,
    pub(super) headers: Vec<(HeaderName, String)>,
    pub(super) body: Option<Bytes>,
    /// Whether it may change something, and so must not be carried out twice.
    pub(super) is_write: bool,
    /// How long to wait for the response of one node.
    pub(super) wait: Duration,
}

/// A complete response.
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Request {
    /// A request without a body. Every method except GET counts as a write.
    pub(crate) fn new(method: Method, path: impl Into<String>) -> Self {
        let is_write = method != Method::GET;
        Self { method, path: path.into(), headers: Vec::new(), body: None, is_write, wait: WAIT }
    }

    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// Adds a query parameter, if it has a value. The value must already be [`encoded`].
    pub(crate) fn option(mut self, name: &str, value: Option<impl Display>) -> Self {
        if let Some(value) = value {
            let separator = if self.path.contains('?') { '&' } else { '?' };
            self.path += &format!("{separator}{name}={value}");
        }
        self
    }

    /// Adds a header, if it has a value.
    pub(crate) fn header(mut self, name: HeaderName, value: Option<impl Display>) -> Self {
        self.headers.extend(value.map(|value| (name, value.to_string())));
        self
    }

    pub(crate) fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: Some(body.into()), ..self }
    }

    pub(crate) fn json(self, body: &impl Serialize) -> Self {
        self.body(json!(body).to_string())
    }

    /// Gives the node a time limit, and waits a little longer than that.
    pub(crate) fn timeout_ms(self, limit: Option<u64>) -> Self {
        let wait = limit.map_or(WAIT, |limit| Duration::from_millis(limit) + GRACE);
        self.option("timeout_ms", limit).wait(wait)
    }

    pub(crate) fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Declares that the request changes nothing, despite its method.
    pub(crate) fn read_only(self) -> Self {
        Self { is_write: false, ..self }
    }

    /// The failure if this request may have reached a node, but no response of that node came back.
    pub(crate) fn lost(&self, reason: &str) -> Exit {
        let exit = match self.is_write {
            true => Exit::new(Kind::Unknown, reason).also(
                "it is unknown whether the write took effect, and it was not repeated. It may still arrive, so try again only if repeating it is harmless",
            ),
            false => Exit::new(Kind::Unavailable, reason),
        };
        exit.with("code", "no_response")
    }
}

impl Response {
    /// The body as one of the API's types.
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, Exit> {
        parse(&self.body)
    }

    pub(crate) fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The response, unless it reports a failure of `request`.
    pub(crate) fn check(&self, request: &Request) -> Result<&Self, Exit> {
        if self.status.is_success() || self.status == StatusCode::MULTIPLE_CHOICES {
            return Ok(self);
        }
        Err(match self.parse() {
            Ok(error) => exit_of(error, request.is_write),
            // A gateway may have passed the request on before it gave up.
            Err(_) => request.lost(&format!(
                "the response ({}) is not from a node of this version of kv",
                self.status
            )),
        })
    }
}

/// Bytes as one segment of a path, or as the value of a query parameter.
pub(crate) fn encoded(bytes: impl AsRef<[u8]>) -> String {
    percent_encode(bytes.as_ref(), NON_ALPHANUMERIC).to_string()
}

/// Reads JSON that a node has sent.
pub(crate) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Exit> {
    serde_json::from_slice(json).map_err(|error| {
        Exit::failed(format!(
            "the node's response cannot be read: {error}; use the same version of kv as the node"
        ))
    })
}

/// The failure for an error that a node has reported.
pub(crate) fn exit_of(error: ErrorBody, is_write: bool) -> Exit {
    let kind = match error.outcome {
        Outcome::Unknown if is_write => Kind::Unknown,
        Outcome::Unknown => Kind::Unavailable,
        Outcome::Unchanged => kind_of(error.code),
    };
    Exit::new(kind, &error.error).with_all(&error)
}

fn kind_of(code: Code) -> Kind {
    match (code, status_of(code).as_u16()) {
        (Code::UnknownPath | Code::MethodNotAllowed | Code::Internal | Code::Other, _) => {
            Kind::Failed
        }
        (Code::Compacted, _) => Kind::Missed,
        (Code::DiskFull, _) => Kind::Full,
        (Code::BodyTimeout, _) | (_, 500..) => Kind::Unavailable,
        (Code::TooManyLogins, _) | (_, 401 | 403) => Kind::Denied,
        (_, 404) => Kind::NotFound,
        (_, 409 | 412) => Kind::Conflict,
        _ => Kind::Usage,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(method: Method, body: &str) -> Kind {
        let (status, headers) = (StatusCode::SERVICE_UNAVAILABLE, HeaderMap::new());
        let response = Response { status, headers, body: body.to_owned().into() };
        response.check(&Request::new(method, "/")).map(drop).unwrap_err().kind()
    }

    #[test]
    fn a_write_counts_as_unchanged_only_if_the_node_says_so() {
        let unknown = |code| json!({ "error": "", "code": code, "outcome": "unknown" }).to_string();
        for body in Code::ALL.iter().map(unknown).chain(["<h1>Unavailable</h1>".into()]) {
            assert_eq!(kind(Method::PUT, &body), Kind::Unknown, "{body}");
            assert_eq!(kind(Method::GET, &body), Kind::Unavailable, "{body}");
        }
    }

    #[test]
    fn the_code_of_an_error_decides_the_exit_code() {
        for (code, expected) in [
            ("value_too_large", Kind::Usage),
            ("key_not_found", Kind::NotFound),
            ("unknown_path", Kind::Failed),
            ("condition_failed", Kind::Conflict),
            ("removal_refused", Kind::Conflict),
            ("unauthenticated", Kind::Denied),
            ("too_many_logins", Kind::Denied),
            ("token_ended", Kind::Denied),
            ("no_quorum", Kind::Unavailable),
            ("not_member", Kind::Unavailable),
            ("compacted", Kind::Missed),
            ("disk_full", Kind::Full),
            ("of_a_later_version", Kind::Failed),
        ] {
            let body = json!({ "error": "", "code": code, "outcome": "unchanged" });
            assert_eq!(kind(Method::PUT, &body.to_string()), expected, "{code}");
        }
    }
}
