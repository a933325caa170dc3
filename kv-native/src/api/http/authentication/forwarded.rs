//! The clients that a reverse proxy names in the headers of a request.
//!
//! A reverse proxy on a node's machine would make all its clients look local. So a request gets in without a token only
//! if every client that it names would. That only takes rights away, so the headers need no proof.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::http::header::FORWARDED;
use axum::http::{HeaderMap, HeaderName};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The headers in which reverse proxies name their clients.
pub(crate) static FORWARDING_HEADERS: [HeaderName; 3] = [FORWARDED, FORWARDED_FOR, REAL_IP];

/// Stands for a client whose address is hidden or unreadable. It is neither local nor private.
const UNKNOWN: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The addresses of all clients and proxies that have passed a request on.
pub(crate) fn forwarded_clients(headers: &HeaderMap) -> Vec<IpAddr> {
    let mut clients = Vec::new();
    // A request has few headers, so one pass over them is faster than three lookups.
    for (name, value) in headers.iter().filter(|(name, _)| FORWARDING_HEADERS.contains(name)) {
        for entry in value.to_str().unwrap_or_default().split(',') {
            let client = if name == FORWARDED { for_parameter(entry) } else { Some(entry) };
            clients.push(client.and_then(parse_address).unwrap_or(UNKNOWN));
        }
    }
    clients
}

/// The client in an entry of `Forwarded` (RFC 7239), such as `for=10.0.0.1;proto=https`.
fn for_parameter(entry: &str) -> Option<&str> {
    let mut parameters = entry.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, client) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("for"))?;
    Some(client)
}

/// Parses an address that may have quotes, brackets and a port.
fn parse_address(text: &str) -> Option<IpAddr> {
    let text = text.trim().trim_matches('"');
    match text.parse::<SocketAddr>() {
        Ok(with_port) => Some(with_port.ip()),
        Err(_) => text.trim_matches(['[', ']']).parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_named_client_counts_and_an_unreadable_one_is_far_away() {
        for (sent, expected) in [
            (&[("host", "10.0.0.1")][..], &[][..]),
            (&[("x-forwarded-for", "127.0.0.1, 10.0.0.1:80")], &["127.0.0.1", "10.0.0.1"]),
            (&[("x-forwarded-for", "::1"), ("x-forwarded-for", "fd00::1")], &["::1", "fd00::1"]),
            (&[("x-real-ip", "203.0.113.1")], &["203.0.113.1"]),
            (&[("forwarded", r#"by=a; For="[::1]:80",for="[fd00::1]""#)], &["::1", "fd00::1"]),
            (&[("forwarded", "for=_hidden, proto=https")], &["0.0.0.0", "0.0.0.0"]),
            (&[("x-forwarded-for", "ä")], &["0.0.0.0"]),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in sent {
                headers.append(*name, value.parse().unwrap());
            }
            let found: Vec<String> =
                forwarded_clients(&headers).iter().map(IpAddr::to_string).collect();
            assert_eq!(found, expected, "{sent:?}");
        }
    }
}
