//! Whether a node is ready for clients, and the *obstacle* if it is not. The node also logs both, and removes one
//! obstacle by itself: that it has yet to make its cluster require tokens, for `--admin-password-file`.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kv_core::model::error::Code;
use kv_core::node::NotReady;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use super::{Error, Service};
use crate::server::auth::Password;

/// How often readiness is checked for the log. A reason is logged if two checks in a row find it.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often readiness is checked until the node is ready for the first time.
const START_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two attempts to secure the cluster.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The calls about readiness.
#[derive(Clone, Copy)]
pub(crate) struct Readiness<'a> {
    pub(super) service: &'a Service,
}

impl Readiness<'_> {
    /// Why this node should get no clients, if there is a reason.
    pub(crate) async fn obstacle(self) -> Result<Option<(Code, String)>, Error> {
        let shared = &self.service.shared;

        if let Some(reason) = self.service.as_node().view().await?.not_ready {
            let text = match (&reason, &shared.restorer) {
                (NotReady::Joining { .. }, Some(restorer)) => format!(
                    "this node waits for {restorer} to restore the backup; the log of {restorer} shows how far that is"
                ),
                _ => reason.to_string(),
            };
            return Ok(Some((reason.code(), text)));
        }

        if shared.must_secure.load(Relaxed) {
            let text = "this node has yet to check that its cluster requires tokens; that needs a majority of the members";
            return Ok(Some((Code::NoLeader, text.into())));
        }
        Ok(None)
    }

    /// Carries out `--admin-password-file`, however long the cluster takes to form.
    pub(crate) async fn secure_cluster(self, password: Option<Password>) {
        let Some(password) = password else { return };
        while let Err(error) = self.service.users().secure(password.clone()).await {
            debug!("the cluster cannot be secured yet: {error}");
            sleep(RETRY_PAUSE).await;
        }
        self.service.shared.must_secure.store(false, Relaxed);
    }

    /// Logs when the node is ready, and why it is not.
    pub(crate) async fn log(self) {
        tokio::join!(self.log_first_readiness(), self.log_obstacles());
    }

    async fn log_first_readiness(self) {
        while let Ok(obstacle) = self.obstacle().await {
            if obstacle.is_none() {
                info!("ready to serve clients");
                return;
            }
            sleep(START_INTERVAL).await;
        }
    }

    async fn log_obstacles(self) {
        let mut previous_reason = None;
        let mut logged_reason = None;
        while let Ok(obstacle) = self.obstacle().await {
            let reason = obstacle.map(|(_, text)| text);

            // A removal is permanent, so it needs no second check.
            let is_removed = reason == Some(NotReady::Removed.to_string());
            let is_lasting = reason == previous_reason || is_removed;
            match &reason {
                Some(text) if is_lasting && reason != logged_reason => {
                    warn!("not ready: {text}");
                    logged_reason.clone_from(&reason);
                }
                None if logged_reason.is_some() => {
                    info!("ready again");
                    logged_reason = None;
                }
                _ => {}
            }

            previous_reason = reason;
            sleep(CHECK_INTERVAL).await;
        }
    }
}
