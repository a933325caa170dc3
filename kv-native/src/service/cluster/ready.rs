//! Readiness: whether this node should get clients, and waiting until it is in a cluster.

use kv_core::model::error::Code;

use super::Cluster;
use crate::service::Error;

impl Cluster<'_> {
    /// Why this node should not get clients, if it should not. Anybody may ask, because load balancers have no token.
    pub(crate) async fn not_ready_reason(self) -> Result<Option<(Code, String)>, Error> {
        let view = self.0.as_node().view().await?;
        Ok(view.not_ready.map(|reason| (reason.code(), reason.to_string())))
    }

    /// Waits until this node is in a cluster, but no longer than a call may take.
    pub(crate) async fn when_member(self) {
        self.0.handle.when_member().await;
    }
}
