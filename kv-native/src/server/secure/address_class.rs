//! Classifies addresses and host names by their distance: this machine, a private network, or anywhere.
//!
//! A node uses that distance, the [`Reach`], to decide who may connect without TLS. [`Sources`] adds ranges of
//! addresses that the operator has allowed.

use std::net::{IpAddr, UdpSocket};
use std::str::FromStr;

use clap::ValueEnum;
use ipnet::IpNet;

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
        // An IPv6 socket shows an IPv4 client as `::ffff:10.0.0.1`. This turns that back into `10.0.0.1`.
        let address = address.to_canonical();
        let is_private = match address {
            IpAddr::V4(address) => address.is_private() || address.is_link_local(),
            IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
        };

        if address.is_loopback() {
            Self::Loopback
        } else if is_private {
            Self::Private
        } else {
            Self::Any
        }
    }

    /// The narrowest range that contains a host, given by name or address. The name of another machine
    /// counts as private, because usually only its own network can resolve it.
    #[must_use]
    pub fn of_host(host: &str) -> Self {
        let unbracketed = host.trim_start_matches('[').trim_end_matches(']');
        match unbracketed.parse::<IpAddr>() {
            Ok(address) if address.is_unspecified() || is_own_address(address) => Self::Loopback,
            Ok(address) => Self::of(address),
            Err(_) if is_local_name(host) => Self::Loopback,
            Err(_) => Self::Private,
        }
    }
}

/// Whether an address belongs to this machine. A socket can be bound only to such an address, so a trial finds that out
/// without sending anything.
fn is_own_address(address: IpAddr) -> bool {
    let any_free_port = 0;
    UdpSocket::bind((address, any_free_port)).is_ok()
}

/// The machines that an option such as `--plain-http-from` lets in. The default is only this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sources {
    /// All clients up to this distance are let in.
    reach: Reach,
    /// Further addresses that are let in.
    ranges: Vec<IpNet>,
}

impl Sources {
    /// Whether a client at this address is let in. `reach` says how far away the client is.
    pub(crate) fn contains(&self, address: IpAddr, reach: Reach) -> bool {
        reach <= self.reach
            || self.ranges.iter().any(|range| range.contains(&address.to_canonical()))
    }

    /// How far away the furthest of these clients may be.
    pub(crate) fn reach(&self) -> Reach {
        // The first and the last address of each range stand for all of its addresses.
        let ends = self.ranges.iter().flat_map(|range| [range.network(), range.broadcast()]);
        ends.map(Reach::of).fold(self.reach, Ord::max)
    }
}

impl Default for Sources {
    fn default() -> Self {
        Reach::Loopback.into()
    }
}

impl From<Reach> for Sources {
    fn from(reach: Reach) -> Self {
        Self { reach, ranges: Vec::new() }
    }
}

impl FromStr for Sources {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut sources = Self::default();
        for part in text.split(',').map(str::trim) {
            let ignore_case = false;
            if let Ok(reach) = Reach::from_str(part, ignore_case) {
                sources.reach = sources.reach.max(reach);
            } else if let Ok(range) = part.parse::<IpNet>() {
                sources.ranges.push(range);
            } else if let Ok(address) = part.parse::<IpAddr>() {
                sources.ranges.push(address.into());
            } else {
                return Err(
                    "write loopback, private, any, or ranges such as 100.64.0.0/10, separated by commas",
                );
            }
        }
        Ok(sources)
    }
}

/// Whether a name has an ending that containers and Kubernetes use, and that nobody can register.
pub(crate) fn is_internal_name(host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    [".internal", ".svc", ".svc.cluster.local"].iter().any(|end| host.ends_with(end))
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
    fn sources_have_classes_and_ranges() {
        let sources: Sources = "private, 100.64.0.0/10".parse().unwrap();
        let has = |text: &str| {
            text.parse().is_ok_and(|address| sources.contains(address, Reach::of(address)))
        };
        assert_eq!(["10.0.0.1", "::ffff:100.100.0.1", "100.128.0.1"].map(has), [true, true, false]);
        assert_eq!(
            [sources.reach(), "10.1.0.0/16".parse::<Sources>().unwrap().reach()],
            [Reach::Any, Reach::Private]
        );
        assert!("100.64.0/10".parse::<Sources>().is_err());
    }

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
