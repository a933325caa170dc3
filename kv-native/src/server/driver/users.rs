//! What the server needs to know about the users of its node, and the log of who changes the cluster.
//!
//! The node checks the rights for each request. But the server verifies tokens, and answers some requests itself. For
//! that, it uses the copy of the users and roles that the driver *publishes* for other tasks.
//!
//! The copy is *current* if no member that the node can reach has a later one. While that is in doubt, requests wait
//! for the node to check.

use std::sync::atomic::{AtomicU64, Ordering};

use kv_core::model::auth::AuthChange;
use kv_core::model::error::RequestError;
use kv_core::model::request::admin::{AdminRequest, Certainty};
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::request::strong::StrongRequest;
use kv_core::model::request::{Permissions, ReplyLimit, Request};
use kv_core::model::time::Mono;
use kv_core::primitives::text;
use tracing::info;

use super::{Caller, Handle};
use crate::server::clock::SystemClock;

/// Until when the published users are current. A flag would not do: if the driver's task were held up, nobody would
/// clear it, whereas a time runs out by itself.
pub(super) struct CurrentUntil {
    clock: SystemClock,
    /// The time on the monotonic clock. Zero, which has always passed, means that the users are not current.
    micros: AtomicU64,
}

impl CurrentUntil {
    pub(super) fn new(clock: SystemClock) -> Self {
        Self { clock, micros: AtomicU64::new(0) }
    }

    /// Sets the time; `None` if the users are not current.
    ///
    /// Publish the users first. Otherwise, another task could see the new time, and still read the old users.
    pub(super) fn set(&self, until: Option<Mono>) {
        self.micros.store(until.map_or(0, |until| until.0), Ordering::Release);
    }

    fn is_in_future(&self) -> bool {
        self.clock.mono().0 < self.micros.load(Ordering::Acquire)
    }
}

impl Handle {
    /// Whether the published users are current.
    pub(crate) fn users_are_current(&self) -> bool {
        self.shared.users_current_until.is_in_future()
    }

    /// Waits until the published users are current, with the given certainty.
    pub(crate) async fn await_users(&self, certainty: Certainty) -> Result<(), RequestError> {
        // The published time vouches only for `Current`. The stronger certainties always need a check by the node.
        if certainty == Certainty::Current && self.users_are_current() {
            return Ok(());
        }

        let request = AdminRequest::CheckUsers(certainty).into();
        // The check is the server's own request, so it does not depend on the rights of the client.
        let with_all_rights = self.clone().on_behalf_of(Caller::Node);
        // The future is boxed, so that the future of every other request stays small.
        Box::pin(with_all_rights.ask(&self.shared.clients, &request, ReplyLimit::ANY)).await?;
        Ok(())
    }

    /// What the caller may do, by the published users.
    pub(crate) fn permissions(&self) -> Permissions<'_> {
        let status = self.shared.status.latest();
        let auth = status.layout.as_ref().map(|layout| &layout.auth);
        Permissions::new(&self.caller, auth, SystemClock::wall())
    }

    /// Logs a user's request to change the cluster. Refusals are logged elsewhere, at a limited rate.
    pub(super) fn log_change(&self, request: &Request) {
        if let Caller::User(user) = &self.caller
            && let Some(change) = describe_change(request)
            && self.permissions().check(request).is_ok()
        {
            info!("requested by {}: {change}", user.name);
        }
    }
}

/// Describes how a request changes the cluster itself, if it does.
fn describe_change(request: &Request) -> Option<String> {
    match request {
        Request::Admin(request) => describe_admin_change(request),
        Request::Causal { request: CausalRequest::Reshard(count), .. } => {
            Some(format!("divide the causal keyspace into {}", text::count(count, "shard")))
        }
        Request::Causal { request: CausalRequest::Change(_), .. } => {
            Some("change the view or the replicas of a causal shard".into())
        }
        Request::Strong { request: StrongRequest::Advance { shard, revision }, .. } => {
            Some(format!("raise the revision of shard {} to {}", shard.0, revision.0))
        }
        Request::Eventual(_)
        | Request::Causal { .. }
        | Request::Strong { .. }
        | Request::Export(_) => None,
    }
}

fn describe_admin_change(request: &AdminRequest) -> Option<String> {
    Some(match request {
        AdminRequest::FindLostShards | AdminRequest::CheckUsers(_) => return None,
        AdminRequest::Set { changes } => {
            let changes: Vec<String> = changes
                .iter()
                .map(|(setting, value)| format!("{} = {value}", setting.spec().name))
                .collect();
            format!("set {}", changes.join(", "))
        }
        AdminRequest::Compact => "compact".into(),
        AdminRequest::FinalizeUpgrade => "finalize the upgrade".into(),
        AdminRequest::TrustReplica(group) => format!("trust this replica of group {}", group.0),
        AdminRequest::RecoverShards(shards) => {
            format!("recover {} without a majority", text::count(shards.len(), "shard"))
        }
        AdminRequest::AddPeer { peer } => format!("add member {peer}"),
        AdminRequest::RemoveMember { node, force } => {
            format!("remove member {node}{}", if *force { " by force" } else { "" })
        }
        AdminRequest::ChangeAuth(change) => match change {
            AuthChange::User { name, .. } => format!("change user {name}"),
            AuthChange::RemoveUser(name) => format!("remove user {name}"),
            AuthChange::Role { name, grants: Some(_) } => format!("change role {name}"),
            AuthChange::Role { name, grants: None } => format!("remove role {name}"),
            AuthChange::Enabled(true) => "require tokens".into(),
            AuthChange::Enabled(false) => "stop requiring tokens".into(),
        },
    })
}
