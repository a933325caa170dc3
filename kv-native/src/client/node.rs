//! One attempt to send a request to one node.

use std::io::Read;
use std::path::Path;
use std::time::Duration;

use rustls::CertificateError;
use ureq::http;
use ureq::http::header::{AUTHORIZATION, EXPECT};
use ureq::tls::TlsConfig;
use ureq::{AsSendBody, Body, Error, Proxy};

use super::connections::{Connections, NoResponse, read_to_end, trusting};
use super::{NodeAddress, Request, Response};
use crate::exit::{Exit, Kind};
use crate::server::secure::tls_error;

/// The most requests that a command sends at the same time. As many connections stay open for the next ones.
pub(crate) const CONNECTIONS_MAX: usize = 16;
/// The time limit for opening a connection.
pub(super) const CONNECT_WAIT: Duration = Duration::from_secs(5);
/// After this silence, a stream counts as broken. Nodes send something every 10 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// A body of more bytes is announced first. Otherwise a node that refuses it would close the connection while it
/// is being sent, and the refusal would be lost.
const UNANNOUNCED_BYTES_MAX: usize = 64 << 10;

/// A node, and the connections to it.
pub(crate) struct Node {
    pub(crate) address: NodeAddress,
    connections: Connections,
    token: Option<String>,
}

impl Node {
    pub(super) fn all(
        addresses: &[NodeAddress],
        token_file: Option<&Path>,
        ca_file: Option<&Path>,
    ) -> Result<Vec<Self>, Exit> {
        let token = token_file
            .map(|path| read(path, "Save a token with kv auth login NAME FILE"))
            .transpose()?;
        let token = token.map(|token| token.trim().to_owned());
        let tls = ca_file.map(trusted).transpose()?;
        let node = |address: &NodeAddress| {
            let config = super::config()
                .proxy(Proxy::try_from_env())
                .max_idle_connections(CONNECTIONS_MAX)
                .max_idle_connections_per_host(CONNECTIONS_MAX)
                .timeout_connect(Some(CONNECT_WAIT))
                .tls_config(tls.clone().unwrap_or_default())
                .build();
            Self {
                address: address.clone(),
                connections: Connections::new(config),
                token: token.clone(),
            }
        };
        Ok(addresses.iter().map(node).collect())
    }

    /// Sends a request once. Fails only if no complete response arrives.
    pub(super) fn send(&self, request: &Request) -> Result<Response, Exit> {
        let response = match &request.body {
            Some(body) => self.run(request, &body[..], Some(request.wait)),
            None => self.run(request, (), Some(request.wait)),
        };
        self.read_body(request, response?)
    }

    /// Like [`Self::send`], but an error in the response is a failure, too.
    pub(crate) fn call(&self, request: &Request) -> Result<Response, Exit> {
        let response = self.send(request)?;
        response.check(request)?;
        Ok(response)
    }

    /// Sends a request whose response has no end, and returns a reader for the body.
    pub(super) fn stream(&self, request: &Request) -> Result<impl Read + use<>, Exit> {
        let response = self.run(request, (), None)?;
        if response.body().mime_type() == Some("text/event-stream") {
            return Ok(response.into_body().into_reader());
        }
        self.read_body(request, response)?.check(request)?;
        Err(request.lost(&format!("{} did not send a stream of events", self.address)))
    }

    fn run(
        &self,
        request: &Request,
        body: impl AsSendBody,
        wait: Option<Duration>,
    ) -> Result<http::Response<Body>, Exit> {
        let scheme = if self.address.is_tls { "https" } else { "http" };
        let url = format!("{scheme}://{}{}", self.address, request.path);
        let mut head = http::Request::builder().method(&request.method).uri(url);
        for (name, value) in &request.headers {
            head = head.header(name, value);
        }
        if let Some(token) = &self.token {
            head = head.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        if request.body.as_ref().is_some_and(|body| body.len() > UNANNOUNCED_BYTES_MAX) {
            head = head.header(EXPECT, "100-continue");
        }
        let built = head.body(body).map_err(|error| {
            Exit::misuse(format!(
                "the request is invalid: {error}; nothing was sent. Check the key, the token file and the context file"
            ))
        })?;
        let silence = wait.is_none().then_some(SILENCE_MAX);
        self.connections.send(built, wait, silence).map_err(|error| self.failure(request, &error))
    }

    fn read_body(
        &self,
        request: &Request,
        response: http::Response<Body>,
    ) -> Result<Response, Exit> {
        let (head, body) =
            read_to_end(response).map_err(|error| self.failure(request, &error))?.into_parts();
        Ok(Response { status: head.status, headers: head.headers, body: body.into() })
    }

    fn failure(&self, request: &Request, error: &NoResponse) -> Exit {
        let address = &self.address;
        let Some(error) = error.before_sending() else {
            return request.lost(&format!("{address} did not respond to the request ({error})"));
        };
        if let Error::Io(error) = error
            && let Some(error) = tls_error(error)
        {
            let (reason, advice) = explain_distrust(error);
            let message =
                format!("no trusted connection to {address}: {reason}; nothing was sent. {advice}");
            return Exit::new(Kind::Denied, message).with("code", "untrusted");
        }
        let mut message = format!("{address} is not responding ({error}); nothing was sent");
        if matches!(address.address.port, 80 | 443) {
            message += ". Nodes usually have the port 7101, which a URL must name";
        }
        Exit::new(Kind::Unavailable, message).with("code", "no_connection")
    }
}

/// Why a TLS handshake has failed, and what to do.
fn explain_distrust(error: &rustls::Error) -> (String, &'static str) {
    let rustls::Error::InvalidCertificate(problem) = error else {
        return (error.to_string(), "If the node does not use TLS, use http://");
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
            "its certificate is not signed by an authority that this command trusts".into(),
            "Give --ca-file the certificate of the authority that has signed it",
        ),
        // rustls has no variant for this error of the library below it.
        _ if format!("{problem:?}").contains("CaUsedAsEndEntity") => (
            "its certificate is that of an authority, which cannot be a server's as well".into(),
            "Create one with kv init, or give openssl req -addext basicConstraints=CA:FALSE",
        ),
        _ => (error.to_string(), "Give the node another certificate, for example from kv init"),
    }
}

fn read(path: &Path, advice: &str) -> Result<String, Exit> {
    std::fs::read_to_string(path).map_err(|error| {
        Exit::misuse(format!(
            "{} cannot be read: {error}; nothing was sent. {advice}",
            path.display()
        ))
    })
}

/// TLS that trusts only the certificates in this file.
fn trusted(path: &Path) -> Result<TlsConfig, Exit> {
    let text = read(path, "Name the certificate of the authority with --ca-file")?;
    trusting(text.as_bytes())
        .ok_or_else(|| Exit::misuse(format!("{} contains no PEM certificate", path.display())))
}
