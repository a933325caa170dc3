//! Whether anybody on another machine can read the keys of this node. The log and a finding say so.

use kv_core::health::Exposure;
use tracing::{info, warn};

use super::Service;
use crate::server::secure::Reach;

impl Service {
    /// Who can read and change everything without a token or a certificate, besides programs on this machine.
    pub(crate) fn exposure(&self) -> Option<Exposure> {
        let status = self.status();
        let requires_tokens = status.layout.as_ref()?.auth.enabled;
        if requires_tokens || !self.shared.listens_to_others {
            return None;
        }
        match self.shared.security.anonymous_from() {
            Reach::Loopback => None,
            Reach::Private => Some(Exposure::PrivateNetworks),
            Reach::Any => Some(Exposure::Everyone),
        }
    }

    /// Logs whenever the node becomes open to others, and when that ends. It ends with the node.
    pub(crate) async fn log_exposure(&self) {
        let (mut changes, mut logged) = (self.status_watch(), None);
        loop {
            changes.mark_unchanged();
            match (std::mem::replace(&mut logged, self.exposure()), logged) {
                (None, Some(exposure)) => warn!(
                    "{exposure} can read and change everything without a token; create users and run kv auth enable, or restrict access with a firewall"
                ),
                (Some(_), None) => info!("clients on other machines now need a token"),
                _ => {}
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
