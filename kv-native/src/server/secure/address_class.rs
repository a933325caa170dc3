//! The distance of a client or host: this machine, a private network, or anywhere.

use std::net::{IpAddr, UdpSocket};

use clap::ValueEnum;

/// Where connections come from, or may come from.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Only this machine
    Loopback,
    /// Private networks too, such as 10.0.0.0/8 and 192.168.0.0/16
    Private,
    /// Everywhere
    Any,
}

impl Reach {
    /// The narrowest range that contains an address.
    #[must_use]
    pub fn of(address: IpAddr) -> Self {
        let address = address.to_canonical();
        let private = match address {
            IpAddr::V4(address) => address.is_private() || address.is_link_local(),
            IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
        };
        match private {
            _ if address.is_loopback() => Self::Loopback,
            true => Self::Private,
            false => Self::Any,
        }
    }

    /// The narrowest range that contains a host, given by name or address. The name of another machine
    /// counts as private, because usually only its own network can resolve it.
    #[must_use]
    pub fn of_host(host: &str) -> Self {
        let number = host.trim_start_matches('[').trim_end_matches(']');
        match number.parse::<IpAddr>() {
            // Only an address of this machine can be bound.
            Ok(address) if address.is_unspecified() || UdpSocket::bind((address, 0)).is_ok() => {
                Self::Loopback
            }
            Ok(address) => Self::of(address),
            Err(_) if is_local_name(host) => Self::Loopback,
            Err(_) => Self::Private,
        }
    }
}

/// Whether a name always means this machine, wherever it is resolved.
#[must_use]
pub(crate) fn is_local_name(host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host == "localhost" || host.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_loopback_private_or_neither() {
        for (address, reach) in [
            ("127.0.0.1", Reach::Loopback),
            ("127.9.9.9", Reach::Loopback),
            ("::1", Reach::Loopback),
            ("::ffff:127.0.0.1", Reach::Loopback),
            ("10.1.2.3", Reach::Private),
            ("172.16.0.1", Reach::Private),
            ("172.32.0.1", Reach::Any),
            ("192.168.0.1", Reach::Private),
            ("169.254.1.1", Reach::Private),
            ("::ffff:192.168.0.1", Reach::Private),
            ("fd00::1", Reach::Private),
            ("fe80::1", Reach::Private),
            ("8.8.8.8", Reach::Any),
            ("2001:db8::1", Reach::Any),
        ] {
            assert_eq!(Reach::of(address.parse().unwrap()), reach, "{address}");
        }
        assert!(Reach::Loopback < Reach::Private && Reach::Private < Reach::Any);
    }

    #[test]
    fn names_are_private_unless_they_mean_this_machine() {
        for host in ["127.0.0.1", "[::1]", "0.0.0.0", "localhost", "a.localhost."] {
            assert_eq!(Reach::of_host(host), Reach::Loopback, "{host}");
        }
        assert_eq!(Reach::of_host("db1"), Reach::Private);
        assert_eq!(Reach::of_host("203.0.113.7"), Reach::Any);
    }
}
