//! The caller of a request, and what it may do.

use std::sync::Arc;

use kv_core::model::Keyspace;
use kv_core::model::auth::{AuthChange, Grant, Rights};
use kv_core::model::error::{Denied, RequestError};
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::request::strong::{Scope, StrongRequest};
use tokio::sync::watch::Receiver;
use tracing::info;

use super::PublishedState;
use crate::server::auth::Identity;

/// On whose behalf a request is made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A client without a token.
    #[default]
    Anonymous,
    /// A user with a token.
    User(Identity),
    /// This node itself.
    Node,
}

impl Caller {
    /// Logs a user's request to change the cluster.
    pub(super) fn log_change(&self, request: &Request) {
        if let (Self::User(user), Some(change)) = (self, describe_change(request)) {
            info!("requested by {}: {change}", user.name);
        }
    }
}

/// What a caller may do, by the users that the node has last published.
pub(crate) struct Permissions<'a> {
    pub(super) caller: &'a Caller,
    pub(super) status: &'a Receiver<Arc<PublishedState>>,
}

impl<'a> Permissions<'a> {
    /// Refuses a request that the caller has no right to make. Before `kv auth enable`, everyone may do
    /// everything.
    pub(crate) fn check(&self, request: &Request) -> Result<(), RequestError> {
        self.check_rights(|rights| request.is_allowed_by(rights))
    }

    /// The user who makes the request; `None` while the cluster needs no tokens.
    pub(crate) fn user(&self) -> Option<&'a Identity> {
        match self.caller {
            Caller::User(user) if self.status.borrow().requires_tokens() => Some(user),
            _ => None,
        }
    }

    /// Refuses callers whose token is not that of an administrator, even while the cluster needs no tokens:
    /// a token made now stays valid later.
    pub(crate) fn check_authenticated_administrator(&self) -> Result<(), RequestError> {
        let status = self.status.borrow();
        let auth = status.layout.as_ref().map(|layout| &layout.auth);
        match (self.caller, auth) {
            (Caller::User(user), Some(auth))
                if user.is_valid(auth) && auth.rights_of(&user.name).administers() =>
            {
                Ok(())
            }
            _ => Err(Denied::TokenForOthers.into()),
        }
    }

    /// Refuses callers who may not see the state of the cluster.
    pub(crate) fn check_view(&self) -> Result<(), RequestError> {
        self.check_rights(|rights| rights.views())
    }

    /// Refuses callers who may not change settings, members, users and roles.
    pub(crate) fn check_administrator(&self) -> Result<(), RequestError> {
        self.check_rights(|rights| rights.administers())
    }

    /// The keys of `strong` that the caller may use with some of their grants.
    pub(crate) fn scope(&self, counts: impl Fn(&Grant) -> bool) -> Scope {
        let status = self.status.borrow();
        let auth = status.layout.as_ref().map(|layout| &layout.auth).filter(|auth| auth.enabled);
        let rights = match (auth, self.caller) {
            (None, _) | (_, Caller::Node) => Rights::All,
            (Some(auth), Caller::User(user)) => auth.rights_of(&user.name),
            (Some(_), Caller::Anonymous) => Rights::none(),
        };
        Scope(rights.ranges(|grant| grant.keyspace == Keyspace::Strong && counts(grant)))
    }

    fn check_rights(&self, suffice: impl Fn(&Rights<'_>) -> bool) -> Result<(), RequestError> {
        let status = self.status.borrow();
        let auth = status.layout.as_ref().map(|layout| &layout.auth);
        let (name, rights) = match (auth, self.caller) {
            (None, _) | (_, Caller::Node) => return Ok(()),
            (Some(auth), Caller::User(user))
                if (auth.enabled || user.is_required) && !user.is_valid(auth) =>
            {
                return Err(Denied::TokenEnded { user: (*user.name).into() }.into());
            }
            (Some(auth), _) if !auth.enabled => return Ok(()),
            (Some(auth), Caller::User(user)) => (Some(&*user.name), auth.rights_of(&user.name)),
            (Some(_), Caller::Anonymous) => (None, Rights::none()),
        };
        match suffice(&rights) {
            true => Ok(()),
            false => Err(Denied::NoRole { user: name.map(Box::from) }.into()),
        }
    }
}

/// Describes how a request changes the cluster itself, if it does.
fn describe_change(request: &Request) -> Option<String> {
    match request {
        Request::Admin(request) => match request {
            AdminRequest::Set { changes } => {
                let changes = changes.iter().map(|(of, to)| format!("{} = {to}", of.spec().name));
                Some(format!("set {}", changes.collect::<Vec<_>>().join(", ")))
            }
            AdminRequest::Compact => Some("compact".into()),
            AdminRequest::FinalizeUpgrade => Some("finalize the upgrade".into()),
            AdminRequest::TrustReplica(group) => {
                Some(format!("trust this replica of group {}", group.0))
            }
            AdminRequest::FindLostShards | AdminRequest::CheckUsers(_) => None,
            AdminRequest::RecoverShards(shards) => {
                Some(format!("recover {} shards without their majority", shards.len()))
            }
            AdminRequest::AddPeer { peer } => Some(format!("add member {peer}")),
            AdminRequest::RemoveMember { node, force } => {
                Some(format!("remove member {node}{}", if *force { " by force" } else { "" }))
            }
            AdminRequest::ChangeAuth(change) => Some(match change {
                AuthChange::User { name, .. } => format!("change user {name}"),
                AuthChange::RemoveUser(name) => format!("remove user {name}"),
                AuthChange::Role { name, grants: Some(_) } => format!("change role {name}"),
                AuthChange::Role { name, grants: None } => format!("remove role {name}"),
                AuthChange::Enabled(true) => "require tokens".into(),
                AuthChange::Enabled(false) => "stop requiring tokens".into(),
            }),
        },
        Request::Causal { request: CausalRequest::Reshard(count), .. } => {
            Some(format!("divide the causal keyspace into {count} shards"))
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
