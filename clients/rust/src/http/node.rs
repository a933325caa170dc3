//! One attempt to send a request to one node. The client's failover calls this for each node that it tries.
//!
//! [`Node`] adds the token and the time limits, and turns each failure of the network or of TLS into an [`Error`] with
//! advice. That error also says whether the request may have arrived, which decides whether it can be repeated. A wrong
//! address may lead to some other web server, so a success counts only if its headers show that a node has sent it.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use rustls::CertificateError;
use ureq::http;
use ureq::http::header::{AUTHORIZATION, EXPECT};
use ureq::tls::TlsConfig;
use ureq::{Agent, AsSendBody, Body};

use super::connections::{Connections, NoResponse, read_to_end};
use super::silence::HealthCheck;
use super::{Address, MEMBERSHIP, OwnCluster, Request, Response, StatusCode};
use crate::{Error, ErrorKind, Result};

/// How many idle connections to each node stay open for the next requests.
const CONNECTIONS_MAX: usize = 16;

/// The time limit for opening a connection.
const CONNECT_WAIT: Duration = Duration::from_secs(5);

/// After this silence, a stream counts as broken even if its node is healthy. Nodes send something every 10 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A body of more bytes is announced first, with `Expect: 100-continue`. Otherwise a node that refuses the body would
/// close the connection while it is being sent, and the refusal would be lost.
const UNANNOUNCED_BYTES_MAX: usize = 64 << 10;

/// Nodes send this header with each response.
const NODE_HEADER: &str = "kv-api";
/// The cluster that a response is from, or that a request is meant for.
const CLUSTER_HEADER: &str = "kv-cluster";

/// A node, and the connections to it.
pub(crate) struct Node {
    address: Address,
    /// The scheme and the address, with which each URL begins.
    origin: String,
    exposes_secrets: bool,
    connections: Connections,
    token: Option<String>,
    cluster: Arc<OwnCluster>,
}

/// How a client reaches each of its nodes.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) token: Option<String>,
    /// TLS that trusts the authority which the user has named. `None` for the public authorities.
    pub(crate) authority: Option<TlsConfig>,
}

impl Options {
    /// Refuses an address to which the token would go in plain text by accident.
    pub(crate) fn check(&self, address: &Address) -> Result<()> {
        if self.token.is_some() && address.exposes_secrets(self.authority.is_some()) {
            return Err(exposure(address));
        }
        Ok(())
    }
}

impl Node {
    /// `has_others` says that the client knows further nodes. Only then does a request that gets no answer for a while
    /// check whether its node is still healthy. Giving up on the only node early would gain nothing.
    pub(crate) fn new(
        address: Address,
        options: &Options,
        cluster: Arc<OwnCluster>,
        has_others: bool,
    ) -> Self {
        let has_authority = options.authority.is_some();
        let scheme = if address.uses_tls(has_authority) { "https" } else { "http" };
        let origin = format!("{scheme}://{address}");

        let config = Agent::config_builder()
            // Errors have bodies that must be read.
            .http_status_as_error(false)
            // The status 300 lists siblings instead of redirecting.
            .max_redirects(0)
            // Variables such as `HTTP_PROXY` are meant for the web. Following them could send the token to that proxy.
            .proxy(None)
            .max_idle_connections(CONNECTIONS_MAX)
            .max_idle_connections_per_host(CONNECTIONS_MAX)
            .timeout_connect(Some(CONNECT_WAIT))
            .tls_config(options.authority.clone().unwrap_or_default())
            .build();

        let health = if has_others {
            Some(HealthCheck { agent: config.new_agent(), url: format!("{origin}{MEMBERSHIP}") })
        } else {
            None
        };
        Self {
            exposes_secrets: address.exposes_secrets(has_authority),
            address,
            origin,
            connections: Connections::new(config, health),
            token: options.token.clone(),
            cluster,
        }
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Sends a request once. Fails only if no complete response arrives, or a success that is not from a node.
    pub(crate) fn send(&self, request: &Request) -> Result<Response> {
        let response = match &request.body {
            Some(body) => self.run(request, &body[..], Some(request.wait)),
            None => self.run(request, (), Some(request.wait)),
        };
        self.read_body(request, response?)
    }

    /// Like [`Self::send`], but also fails if the response reports an error.
    pub(crate) fn call(&self, request: &Request) -> Result<Response> {
        let response = self.send(request)?;
        response.check(request)?;
        Ok(response)
    }

    /// Sends a request whose response has no end, and returns a reader for the body.
    pub(crate) fn stream(&self, request: &Request) -> Result<impl Read + Send + use<>> {
        let response = self.run(request, (), None)?;
        if response.body().mime_type() == Some("text/event-stream") {
            return Ok(response.into_body().into_reader());
        }

        // Anything but a stream should be an error, whose body says why.
        self.read_body(request, response)?.check(request)?;
        Err(request.lost(&format!("{} did not send a stream of events", self.address)))
    }

    /// Sends a request, and waits for the head of the response. `wait` limits the whole exchange; a stream has no
    /// limit.
    fn run(
        &self,
        request: &Request,
        body: impl AsSendBody,
        wait: Option<Duration>,
    ) -> Result<http::Response<Body>> {
        if self.exposes_secrets && request.has_secret() {
            return Err(exposure(&self.address));
        }

        let url = format!("{}{}", self.origin, request.path);
        let mut head = http::Request::builder().method(&request.method).uri(url);
        for (name, value) in &request.headers {
            head = head.header(name, value);
        }
        if let Some(token) = &self.token {
            head = head.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        if let Some(cluster) = self.cluster.id() {
            head = head.header(CLUSTER_HEADER, cluster);
        }
        if request.body.as_ref().is_some_and(|body| body.len() > UNANNOUNCED_BYTES_MAX) {
            head = head.header(EXPECT, "100-continue");
        }

        request.check_length()?;
        let built = head.body(body).map_err(|error| {
            Error::new(ErrorKind::Invalid, "usage", format!(
                "the request is invalid: {error}; nothing was sent. Check the key, the token and the context"
            ))
        })?;

        // A stream has no time limit, so only a long silence can show that it is broken.
        let silence = if wait.is_none() { Some(SILENCE_MAX) } else { None };
        let response = self.connections.send(built, wait, silence);
        self.check_cluster(request, response.as_ref().ok())?;
        let response = response.map_err(|error| self.failure(request, &error))?;

        // The status 300 is a success too: it lists the siblings of a key.
        let status = response.status();
        if status <= StatusCode::MULTIPLE_CHOICES && !response.headers().contains_key(NODE_HEADER) {
            return Err(request.lost(&format!(
                "the response ({status}) of {} is not from a node; check the address, and that no gateway changes the headers",
                self.address
            )));
        }
        Ok(response)
    }

    /// Notes which cluster the node has named, if it has responded. Fails if that is not the client's own.
    fn check_cluster(
        &self,
        request: &Request,
        response: Option<&http::Response<Body>>,
    ) -> Result<()> {
        let header = response.and_then(|response| response.headers().get(CLUSTER_HEADER));
        let named = header.and_then(|header| header.to_str().ok());
        let Err(own) = self.cluster.note(&self.address, named) else { return Ok(()) };

        let problem = format!(
            "{} belongs to cluster {}, but this client uses cluster {own}",
            self.address,
            named.unwrap_or_default()
        );
        // The node had no reason to refuse a request that left before the client knew its cluster.
        let is_refused =
            response.is_some_and(|response| response.status() == StatusCode::MISDIRECTED_REQUEST);
        if request.is_write() && !is_refused {
            return Err(request.lost(&problem));
        }
        let message =
            format!("{problem}; nothing was changed. Use the addresses of one cluster only");
        Err(Error::new(ErrorKind::Unavailable, "other_cluster", message))
    }

    fn read_body(&self, request: &Request, response: http::Response<Body>) -> Result<Response> {
        let (head, body) =
            read_to_end(response).map_err(|error| self.failure(request, &error))?.into_parts();
        Ok(Response {
            node: self.address.clone(),
            status: head.status,
            headers: head.headers,
            body: body.into(),
        })
    }

    /// Explains why there is no response, and whether the request may have arrived.
    fn failure(&self, request: &Request, error: &NoResponse) -> Error {
        let address = &self.address;
        // `lost` means that the request may have arrived. For a write, the outcome is then unknown.
        let Some(error) = error.before_sending() else {
            return request.lost(&format!("{address} did not respond to the request ({error})"));
        };

        // Nothing was sent. A failed TLS handshake comes as an error of rustls, wrapped in an I/O error.
        if let ureq::Error::Io(error) = error
            && let Some(cause) = error.get_ref()
            && let Some(error) = cause.downcast_ref::<rustls::Error>()
        {
            let (reason, advice) = explain_distrust(error);
            let message =
                format!("no trusted connection to {address}: {reason}; nothing was sent. {advice}");
            return Error::new(ErrorKind::Denied, "untrusted", message);
        }

        let mut message = format!("{address} is not responding ({error}); nothing was sent");
        // These are the default ports of HTTP and HTTPS, so the user has probably left the port out.
        if matches!(address.port, 80 | 443) {
            message += ". Nodes usually have the port 7101, which a URL must name";
        }
        Error::new(ErrorKind::Unavailable, "no_connection", message)
    }
}

fn exposure(address: &Address) -> Error {
    let message = format!(
        "a token or a password would travel in plain text to {address}; nothing was sent. Write https://{address}, or http://{address} if you trust the network"
    );
    Error::new(ErrorKind::Invalid, "usage", message)
}

/// Why a TLS handshake has failed, and what to do.
fn explain_distrust(error: &rustls::Error) -> (String, &'static str) {
    let rustls::Error::InvalidCertificate(problem) = error else {
        return (
            error.to_string(),
            "If the node does not use TLS, write http:// before its address",
        );
    };
    match problem {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => (
            "its certificate is not for this name".into(),
            "Use a name that the certificate has, or add this one with kv init --also",
        ),
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => (
            "its certificate has expired, or is not valid yet".into(),
            "Check the clock of this machine, or renew the certificate",
        ),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => (
            "its certificate is not signed by an authority that this client trusts".into(),
            "Trust the authority that has signed it; commands take its certificate with --ca-file",
        ),
        // rustls has no variant for this error of the library below it.
        _ if format!("{problem:?}").contains("CaUsedAsEndEntity") => (
            "its certificate is that of an authority, which cannot be a server's as well".into(),
            "Create one with kv init, or give openssl req -addext basicConstraints=CA:FALSE",
        ),
        _ => (error.to_string(), "Give the node another certificate, for example from kv init"),
    }
}
