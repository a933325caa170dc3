//! An HTTP request to a node, and its answer, for the client commands.

use std::io;
use std::path::Path;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::http::{Response, StatusCode};
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::typestate::AgentScope;

use crate::cli::{AtArgs, Exit, KeyArgs};
use crate::server::secure::tls_error;

/// The time limit for an answer.
const WAIT: Duration = Duration::from_secs(70);
/// The most requests that a command sends at the same time. As many connections stay open for the next ones.
pub(super) const CONNECTIONS_MAX: usize = 16;
/// The largest answer in bytes, with room for many siblings of the largest value.
const ANSWER_BYTES_MAX: u64 = 1 << 30;

/// The node that a command asks.
pub(crate) struct Node {
    address: String,
    /// The URL scheme: `http` or `https`.
    scheme: &'static str,
    tls: TlsConfig,
    agent: Agent,
    /// The token of the user, if one is given.
    token: Option<String>,
}

/// The answer of a node.
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) receipt: Option<String>,
    /// The header `KV-Context`.
    pub(crate) context: Option<String>,
    pub(crate) body: Vec<u8>,
}

impl Node {
    /// The node that the options name.
    pub(crate) fn from_args(args: &AtArgs) -> Result<Self, Exit> {
        let (scheme, address) = match args.addr.strip_prefix("https://") {
            Some(address) => ("https", address),
            None => ("http", args.addr.trim_start_matches("http://")),
        };
        let token = args.token_file.as_deref().map(read).transpose()?;
        let token = token.map(|token| token.trim().to_owned());
        let tls = args.ca_file.as_deref().map(trusted).transpose()?.unwrap_or_default();
        let node = Self::with_timeout(address.trim_end_matches('/'), WAIT);
        let agent = config(&tls).timeout_global(Some(WAIT)).build().into();
        Ok(Self { scheme, tls, agent, token, ..node })
    }

    /// The node at `HOST:PORT`, which must answer within `timeout`.
    pub(crate) fn with_timeout(address: &str, timeout: Duration) -> Self {
        let tls = TlsConfig::default();
        let agent = config(&tls).timeout_global(Some(timeout)).build().into();
        Self { address: address.to_owned(), scheme: "http", tls, agent, token: None }
    }

    /// The node's address, as `HOST:PORT`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", self.scheme, self.address)
    }

    pub(crate) fn key_url(&self, args: &KeyArgs, quorum: &str) -> String {
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let mut url =
            self.url(&format!("/v1/{}/keys/{}?", encode(&args.keyspace), encode(&args.key)));
        if let Some(nodes) = args.quorum {
            url.push_str(&format!("{quorum}={nodes}&"));
        }
        if let Some(timeout) = args.timeout_ms {
            url.push_str(&format!("timeout_ms={timeout}&"));
        }
        url.push_str(if args.receipt { "receipt=1" } else { "receipt=0" });
        url
    }

    /// Sends a GET request whose answer has no end, and returns a reader for the body.
    pub(super) fn stream(&self, url: &str) -> Result<impl io::Read + use<>, Exit> {
        let mut request = Agent::from(config(&self.tls).build()).get(url);
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let answer = request.call().map_err(|error| self.no_answer(&error))?;
        if answer.status() != StatusCode::OK {
            return Err(Answer::read(answer).map_err(|error| self.no_answer(&error))?.failure());
        }
        Ok(answer.into_body().into_reader())
    }

    pub(crate) fn call(
        &self,
        method: &str,
        url: &str,
        body: Option<&[u8]>,
        headers: &[(&str, String)],
    ) -> Result<Answer, Exit> {
        self.send(method, url, body, headers).map_err(|error| self.no_answer(&error))
    }

    /// Like [`Self::call`], but leaves it to the caller to explain why nothing answers.
    pub(crate) fn send(
        &self,
        method: &str,
        url: &str,
        body: Option<&[u8]>,
        headers: &[(&str, String)],
    ) -> Result<Answer, ureq::Error> {
        let mut request = ureq::http::Request::builder().method(method).uri(url);
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let answer = match body {
            Some(body) => request
                .body(body)
                .map_err(ureq::Error::from)
                .and_then(|request| self.agent.run(request)),
            None => request
                .body(())
                .map_err(ureq::Error::from)
                .and_then(|request| self.agent.run(request)),
        };
        answer.and_then(Answer::read)
    }

    /// The failure if a request got no answer.
    pub(super) fn no_answer(&self, error: &ureq::Error) -> Exit {
        if let ureq::Error::Io(error) = error
            && let Some(error) = tls_error(error)
        {
            return Exit::failed(format!(
                "no trusted connection to {}: {error}; nothing was sent. If no public authority has signed the node's certificate, pass the signer's certificate with --ca-file. If the node does not use TLS, use http://",
                self.address
            ));
        }
        Exit::failed(format!(
            "{} is not responding: {error}. Check that a node is running there, or choose another node with --addr HOST:PORT",
            self.address
        ))
    }
}

fn config(tls: &TlsConfig) -> ConfigBuilder<AgentScope> {
    Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .max_idle_connections(CONNECTIONS_MAX)
        .max_idle_connections_per_host(CONNECTIONS_MAX)
        .tls_config(tls.clone())
}

fn read(path: &Path) -> Result<String, Exit> {
    std::fs::read_to_string(path)
        .map_err(|error| Exit::misuse(format!("{} cannot be read: {error}", path.display())))
}

/// TLS that trusts only the certificates in this file.
fn trusted(path: &Path) -> Result<TlsConfig, Exit> {
    let text = read(path)?;
    let certificates: Vec<Certificate<'static>> = parse_pem(text.as_bytes())
        .filter_map(|item| match item {
            Ok(PemItem::Certificate(certificate)) => Some(certificate),
            _ => None,
        })
        .collect();
    match certificates.is_empty() {
        true => Err(Exit::misuse(format!("{} contains no PEM certificate", path.display()))),
        false => {
            Ok(TlsConfig::builder().root_certs(RootCerts::new_with_certs(&certificates)).build())
        }
    }
}

impl Answer {
    fn read(mut response: Response<ureq::Body>) -> Result<Self, ureq::Error> {
        let header = |name: &str| {
            response.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
        };
        let receipt = header("kv-receipt");
        let context = header("kv-context");
        let status = response.status();
        let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec()?;
        Ok(Self { status, receipt, context, body })
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(crate) fn failure(&self) -> Exit {
        Exit::failed(self.failure_message())
    }

    /// The node's explanation of a failure.
    pub(crate) fn failure_message(&self) -> String {
        match self.json()["error"].as_str() {
            Some(message) => message.to_owned(),
            None => format!("the node answered {}", self.status),
        }
    }
}
