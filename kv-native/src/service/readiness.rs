//! What a node does by itself to become ready, and what it logs while it is not.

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

/// How often it is checked until the node is ready for the first time.
const START_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two attempts to secure the cluster.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The calls about readiness.
#[derive(Clone, Copy)]
pub(crate) struct Readiness<'a>(pub(super) &'a Service);

impl Readiness<'_> {
    /// Why this node should get no clients, if there is a reason.
    pub(crate) async fn obstacle(self) -> Result<Option<(Code, String)>, Error> {
        let explain = |reason: NotReady| match (&reason, &self.0.shared.restorer) {
            (NotReady::Joining { .. }, Some(restorer)) => {
                let text = format!(
                    "this node waits for {restorer} to restore the backup; the log of {restorer} shows how far that is"
                );
                (reason.code(), text)
            }
            _ => (reason.code(), reason.to_string()),
        };
        let reason = self.0.as_node().view().await?.not_ready.map(explain);
        let unsecured = "this node has yet to check that its cluster requires tokens; that needs a majority of the members";
        Ok(reason.or_else(|| {
            self.0.shared.must_secure.load(Relaxed).then(|| (Code::NoLeader, unsecured.into()))
        }))
    }

    /// Carries out `--admin-password-file`, however long the cluster takes to form.
    pub(crate) async fn secure_cluster(self, password: Option<Password>) {
        let Some(password) = password else { return };
        while let Err(error) = self.0.users().secure(password.clone()).await {
            debug!("the cluster cannot be secured yet: {error}");
            sleep(RETRY_PAUSE).await;
        }
        self.0.shared.must_secure.store(false, Relaxed);
    }

    /// Logs when the node is ready, and why it is not.
    pub(crate) async fn log(self) {
        tokio::join!(self.log_first_readiness(), self.log_obstacles());
    }

    async fn log_first_readiness(self) {
        while let Ok(obstacle) = self.obstacle().await {
            if obstacle.is_none() {
                return info!("ready to serve clients");
            }
            sleep(START_INTERVAL).await;
        }
    }

    async fn log_obstacles(self) {
        let (mut last, mut logged) = (None, None);
        while let Ok(reason) = self.obstacle().await {
            let reason = reason.map(|(_, text)| text);
            // A removal does not pass by itself.
            let lasts = reason == last || reason == Some(NotReady::Removed.to_string());
            match &reason {
                Some(text) if lasts && reason != logged => {
                    warn!("not ready: {text}");
                    logged.clone_from(&reason);
                }
                None if logged.take().is_some() => info!("ready again"),
                _ => {}
            }
            last = reason;
            sleep(CHECK_INTERVAL).await;
        }
    }
}
