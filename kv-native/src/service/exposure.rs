//! Finds out whether programs on other machines can use this node without a token, to warn the operator.
//!
//! The warning appears in the log, and as a finding of the health check. Such programs may also get in through an *open
//! proxy*: a proxy in front of this node that serves other machines.

use std::time::{Duration, Instant};

use kv_core::cluster::health::Exposure;
use tokio::time::sleep;
use tracing::{info, warn};

use super::Service;
use crate::server::secure::Reach;

/// A running proxy keeps asking for `/v1/ring`. After this time without such a request, it counts as stopped.
const PROXY_SILENCE: Duration = Duration::from_secs(15);

impl Service {
    /// Records that a proxy in front of this node serves other machines.
    pub(crate) fn note_open_proxy(&self) {
        self.shared.open_proxy_seen.send_replace(Some(Instant::now()));
    }

    /// Who can read and change everything without a token or a certificate, besides programs on this machine.
    pub(crate) fn exposure(&self) -> Option<Exposure> {
        let status = self.status();
        if status.layout.as_ref()?.auth.enabled {
            return None;
        }

        let shared = &self.shared;
        let has_open_proxy = shared.security.admits_anonymous_proxied()
            && shared.open_proxy_seen.borrow().is_some_and(|at| at.elapsed() < PROXY_SILENCE);
        match shared.security.anonymous_from() {
            Reach::Private if shared.listens_to_others => Some(Exposure::PrivateNetworks),
            Reach::Any if shared.listens_to_others => Some(Exposure::Everyone),
            _ if has_open_proxy => Some(Exposure::ProxyClients),
            _ => None,
        }
    }

    /// Logs whenever the node becomes open to others, and when that ends. Runs until the node stops.
    pub(crate) async fn log_exposure(&self) {
        let mut status_changes = self.status_watch();
        let mut proxy_sightings = self.shared.open_proxy_seen.subscribe();
        let mut logged = None;

        loop {
            status_changes.mark_unchanged();
            let current = self.exposure();
            match (logged, current) {
                (None, Some(exposure)) => warn!(
                    "{exposure} can read and change everything without a token; create users and run kv auth enable, or restrict access with a firewall"
                ),
                (Some(_), None) => {
                    info!("clients on other machines no longer get in without a token")
                }
                _ => {}
            }
            logged = current;

            tokio::select! {
                change = status_changes.changed() => if change.is_err() { return },
                _ = proxy_sightings.changed() => {}
                // Nothing announces that a proxy has stopped, so look again after a while.
                () = sleep(PROXY_SILENCE), if logged == Some(Exposure::ProxyClients) => {}
            }
        }
    }
}
