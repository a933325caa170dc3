//! Whether the proxy reaches a server with TLS, and whether tokens may travel there.
//!
//! The rules are those of the clients. A token goes to another machine in plain text only if the address says
//! `http://`. The members of a cluster that the user has not listed are reached like the listed ones.

use std::sync::Arc;

use kv_client::http::Address;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use crate::server::secure::provider;

/// The way to one server.
#[derive(Clone, Debug)]
pub(super) enum Channel {
    Tls(Arc<ClientConfig>),
    /// Plain text within this machine, or because the address asks for it.
    Plain,
    /// Plain text that nobody has asked for.
    PlainWithoutTokens,
}

/// Chooses the channel for each address.
#[derive(Debug)]
pub(crate) struct Channels {
    tls: Arc<ClientConfig>,
    /// Whether the user has named an authority, instead of the public ones.
    has_authority: bool,
    /// What stands before the address of a member that is not listed, such as `https://`.
    scheme_of_members: &'static str,
}

impl Channels {
    /// `authority` has the only PEM certificates to trust. Returns `None` if there are none in it.
    pub(crate) fn new(listed: &[Address], authority: Option<&str>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        match authority {
            Some(pem) => {
                let certificates = CertificateDer::pem_slice_iter(pem.as_bytes());
                roots.add_parsable_certificates(certificates.flatten());
            }
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        if roots.is_empty() {
            return None;
        }

        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();

        let scheme_of_members = if listed.iter().any(Address::is_tls) {
            "https://"
        } else if !listed.is_empty() && listed.iter().all(Address::is_plain) {
            "http://"
        } else {
            ""
        };
        Some(Self { tls: Arc::new(tls), has_authority: authority.is_some(), scheme_of_members })
    }

    pub(super) fn to_listed(&self, address: &Address) -> Channel {
        if address.uses_tls(self.has_authority) {
            Channel::Tls(Arc::clone(&self.tls))
        } else if address.exposes_secrets(self.has_authority) {
            Channel::PlainWithoutTokens
        } else {
            Channel::Plain
        }
    }

    /// The channel to the `HOST:PORT` that a ring names.
    pub(super) fn to_member(&self, address: &str) -> Channel {
        match format!("{}{address}", self.scheme_of_members).parse() {
            Ok(address) => self.to_listed(&address),
            // No connection to such an address can succeed.
            Err(_) => Channel::PlainWithoutTokens,
        }
    }
}

/// Why a token is not sent to a server, and what to do.
pub(crate) fn exposure(address: &str) -> String {
    format!(
        "a token would travel in plain text from the proxy to {address}; nothing was sent. Start the proxy with https:// before its servers, or with http:// if you trust the network"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_gets_tokens_in_plain_text_only_if_all_listed_servers_ask_for_that() {
        let channel = |listed: &str, member| {
            let listed: Vec<Address> =
                listed.split(' ').map(|text| text.parse().unwrap()).collect();
            Channels::new(&listed, None).unwrap().to_member(member)
        };
        assert!(matches!(channel("http://a:1 https://b:1", "c:1"), Channel::Tls(_)));
        assert!(matches!(channel("http://a:1 http://b:1", "c:1"), Channel::Plain));
        assert!(matches!(channel("http://a:1 b:1", "c:1"), Channel::PlainWithoutTokens));
        assert!(matches!(channel("localhost:1", "c:1"), Channel::PlainWithoutTokens));
        assert!(matches!(channel("localhost:1", "127.0.0.1:2"), Channel::Plain));
        assert!(Channels::new(&[], Some("no certificate")).is_none());
    }
}
