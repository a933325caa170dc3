//! Whom a node or a proxy lets in without TLS, without a token, or without the cluster secret.
//!
//! By default, that is only its own machine. [`Admission`] holds what the options add. A node that replaces another
//! program may run without a secret on a private network. It then also *trusts* the machines of the nodes that it was
//! started with, and those of its cluster's members.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{Reach, Security, Sources};
use crate::server::names::look_up;

/// How long the lookup of a trusted name is awaited. A slower one goes on, and its answer counts the next time.
const LOOKUP_WAIT: Duration = Duration::from_millis(200);

/// Who gets in with less than full protection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admission {
    /// Where clients without TLS may come from.
    pub plain_from: Sources,
    /// Where clients without a token or a certificate may come from, while the cluster requires no tokens. With
    /// `None`, every client that may use plain HTTP needs neither.
    pub anonymous_from: Option<Sources>,
    /// Where other nodes may come from, if there is no cluster secret.
    pub links_from: Sources,
    /// The nodes whose machines are trusted, as `HOST:PORT`. If this is empty, those of members are not trusted either.
    pub trusted_nodes: Vec<String>,
}

impl Security {
    /// Whether a client may use plain HTTP. `reach` says how far away its address is.
    pub(crate) fn admits_plain(&self, address: IpAddr, reach: Reach) -> bool {
        self.admission.plain_from.contains(address, reach) || self.trusts(address)
    }

    /// Whether a node may link without the cluster secret, provided that this one has none.
    pub(crate) fn admits_link(&self, address: IpAddr, reach: Reach) -> bool {
        self.admission.links_from.contains(address, reach) || self.trusts(address)
    }

    /// Whether a client that has been let in needs no token, while the cluster requires none.
    pub(crate) fn admits_anonymous(&self, address: IpAddr, reach: Reach) -> bool {
        let sources = self.admission.anonymous_from.as_ref();
        sources.is_none_or(|sources| sources.contains(address, reach))
    }

    /// Like [`Self::admits_anonymous`], for a client that a reverse proxy names. No check has let that one in yet.
    pub(crate) fn admits_anonymous_forwarded(&self, address: IpAddr) -> bool {
        let reach = Reach::of(address);
        match &self.admission.anonymous_from {
            Some(sources) => sources.contains(address, reach),
            None => self.admits_plain(address, reach),
        }
    }

    /// Like [`Self::admits_anonymous`], for a client on another machine that `kv proxy` has let in by its own options.
    pub(crate) fn admits_anonymous_proxied(&self) -> bool {
        let sources = self.admission.anonymous_from.as_ref();
        sources.is_none_or(|sources| sources.reach() > Reach::Loopback)
    }

    /// From where a client or a node gets in without any proof, while the cluster requires no tokens. The trusted
    /// machines do not count, because they are the cluster's own.
    pub(crate) fn anonymous_from(&self) -> Reach {
        let Admission { plain_from, anonymous_from, links_from, .. } = &self.admission;
        let connects = if self.has_certificate() { Reach::Any } else { plain_from.reach() };
        let clients = anonymous_from.as_ref().map_or(connects, |from| from.reach().min(connects));

        // Without a secret, anybody who may open a link between nodes gets in, too. `max` is the wider reach.
        if self.key_ring.is_some() { clients } else { clients.max(links_from.reach()) }
    }

    /// Trusts the machines that the trusted nodes and these members are on now, and no others. Containers get new
    /// addresses when they restart, so the caller repeats this.
    pub(crate) async fn renew_trust(&self, members: &[String]) {
        let nodes = self.admission.trusted_nodes.iter().chain(members);
        let lookups = nodes.map(|node| timeout(LOOKUP_WAIT, look_up(node)));

        let mut machines = Vec::new();
        for answer in join_all(lookups).await {
            // The name of a container that does not run has no address.
            if let Ok(Ok(addresses)) = answer {
                machines.extend(addresses.iter().map(SocketAddr::ip));
            }
        }
        self.trusted_machines.store(Arc::new(machines));
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_machines.load().contains(&address.to_canonical())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::secure::SecurityFiles;

    #[tokio::test]
    async fn only_the_machines_of_listed_nodes_and_present_members_are_trusted() {
        let trusted_nodes = vec!["10.0.0.1:7101".into()];
        let admission = Admission { trusted_nodes, ..Admission::default() };
        let security =
            Security::open(&SecurityFiles::default(), admission, Arc::default()).unwrap();
        let admitted = || {
            ["::ffff:10.0.0.1", "10.0.0.2", "10.0.0.3"].map(|text| {
                let address = text.parse().unwrap();
                let links = security.admits_link(address, Reach::Private);
                assert_eq!(security.admits_plain(address, Reach::Private), links);
                links
            })
        };

        security.renew_trust(&["10.0.0.2:7101".into()]).await;
        assert_eq!(admitted(), [true, true, false]);
        security.renew_trust(&[]).await;
        assert_eq!(admitted(), [true, false, false]);
    }
}
