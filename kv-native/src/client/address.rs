//! Where a client finds a node, and whether it uses TLS.

use std::fmt;
use std::str::FromStr;

use crate::server::config::Address;

/// An entry of `--addr`. It is displayed as `HOST:PORT`.
#[derive(Clone, Debug)]
pub(crate) struct NodeAddress {
    pub(crate) address: Address,
    pub(crate) is_tls: bool,
}

impl FromStr for NodeAddress {
    type Err = String;

    /// With a scheme, the port may be left out.
    fn from_str(text: &str) -> Result<Self, String> {
        let (is_tls, port, rest) = match text.trim().trim_end_matches('/').split_once("://") {
            Some(("https", rest)) => (true, ":443", rest),
            Some(("http", rest)) => (false, ":80", rest),
            _ => (false, "", text),
        };
        let address = Address::parse(&format!("{rest}{port}")).or_else(|_| Address::parse(rest))?;
        Ok(Self { address, is_tls })
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}
