//! Where a client finds a node, and whether it uses TLS.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

/// `HOST:PORT`, or a URL with `http` or `https` and no path. It is displayed as `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A host name or IP address; IPv6 in brackets.
    pub(super) host: Arc<str>,
    pub(super) port: u16,
    scheme: Option<Scheme>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    Http,
    Https,
}

impl Address {
    /// Whether the address was written with `https://`.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.scheme == Some(Scheme::Https)
    }

    /// Whether the address was written with `http://`, which allows tokens and passwords in plain text.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.scheme == Some(Scheme::Http)
    }

    /// Whether a connection uses TLS. Without a scheme, it does if it leaves this machine, and the client has been
    /// given an authority to trust.
    #[must_use]
    pub fn uses_tls(&self, has_authority: bool) -> bool {
        self.is_tls() || (has_authority && self.is_bare_and_remote())
    }

    /// Whether a token or a password would reach another machine in plain text, although nobody has asked for that.
    #[must_use]
    pub fn exposes_secrets(&self, has_authority: bool) -> bool {
        !has_authority && self.is_bare_and_remote()
    }

    /// Names are not resolved, because the answer could change before the client connects.
    fn is_bare_and_remote(&self) -> bool {
        let is_local = match self.host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => ip.to_canonical().is_loopback() || ip.is_unspecified(),
            Err(_) => self.host.eq_ignore_ascii_case("localhost"),
        };
        self.scheme.is_none() && !is_local
    }
}

impl FromStr for Address {
    type Err = String;

    /// With a scheme, the port may be left out.
    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, usual_port, rest) = match text.trim().trim_end_matches('/').split_once("://") {
            Some(("https", rest)) => (Some(Scheme::Https), Some(443), rest),
            Some(("http", rest)) => (Some(Scheme::Http), Some(80), rest),
            _ => (None, None, text.trim()),
        };

        // The colons in `[::1]` do not begin a port.
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !rest.ends_with(']') => (host, port.parse().ok()),
            _ => (rest, usual_port),
        };

        match port {
            Some(port) if is_host(host) => Ok(Self { host: host.into(), port, scheme }),
            _ => Err(format!(
                "{rest:?} is not a valid address; write HOST:PORT, such as 127.0.0.1:7101"
            )),
        }
    }
}

/// Whether a text looks like a host name or an IP address.
fn is_host(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_name = !text.is_empty() && text.bytes().all(is_allowed);
    let is_ipv6 = text.starts_with('[') && text.ends_with(']');
    is_name || is_ipv6
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_address_of_another_machine_exposes_secrets() {
        let address = |text: &str| text.parse::<Address>().unwrap();
        for text in ["db:1", "192.0.2.1:1", "[2001:db8::1]:1", "127.0.0.1.example:1"] {
            assert!(address(text).exposes_secrets(false) && !address(text).uses_tls(false));
            assert!(!address(text).exposes_secrets(true) && address(text).uses_tls(true));
        }
        for text in ["http://db:1", "LocalHost:1", "127.0.0.2:1", "[::1]:1", "0.0.0.0:1"] {
            assert!(!address(text).exposes_secrets(false) && !address(text).uses_tls(true));
        }
        assert!(address("https://localhost").uses_tls(false));
    }

    #[test]
    fn only_a_url_may_lack_its_port() {
        let parsed = |text: &str| {
            text.parse().ok().map(|address: Address| (address.to_string(), address.is_tls()))
        };
        assert_eq!(parsed(" db:1"), Some(("db:1".into(), false)));
        assert_eq!(parsed("https://[::1]/"), Some(("[::1]:443".into(), true)));
        for wrong in ["", "db", "db:x", ":1", "::1", "ftp://db:1", "http://db:1/v1"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
