//! Users, roles and tokens. Only administrators may make these calls, except for logging in and resetting
//! a password.
//!
//! A *role* is a named set of rights, and a user has roles. A client proves which user it is with a *token*, which is
//! signed with a key of that user. Each node has its own copy of the users and roles, which may lag behind. The copy is
//! *current* if no reachable member has a later one, and *confirmed* if it certainly has every acknowledged change.
//!
//! A token works on every node, and a change of the cluster reaches every node. So the node confirms its copy before it
//! issues a token or changes the cluster. Otherwise, a removed user could get back in through a single node that lags
//! behind.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use kv_core::model::auth::{Auth, AuthChange, Grant, Identity};
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::admin::{AdminRequest, Certainty};
use tracing::warn;

use super::{Error, Service};
use crate::server::auth::{Lifetime, Password, new_key, password_matches, sign};
use crate::server::clock::SystemClock;
use crate::server::limits::Cause;
use crate::server::secure::Key;

/// The user whom `--admin-password-file` creates.
const ADMINISTRATOR: &str = "admin";

/// The calls for users, roles and tokens. A change returns when it is in effect on all members.
#[derive(Clone, Copy)]
pub(crate) struct Users<'a> {
    pub(super) service: &'a Service,
}

impl Users<'_> {
    /// Whether no member that this node can reach has a later copy of the users.
    pub(crate) fn are_current(self) -> bool {
        self.service.handle.users_are_current()
    }

    /// Waits until the users are current.
    pub(crate) async fn catch_up(self) -> Result<(), RequestError> {
        self.service.handle.await_users(Certainty::Current).await
    }

    /// Refuses callers who are not administrators. Checks again once the users are confirmed, because the confirmation
    /// may reveal that the caller has lost their rights.
    pub(crate) async fn confirm_administrator(self) -> Result<(), RequestError> {
        self.service.check_administrator()?;
        self.confirm_users().await?;
        self.service.check_administrator()
    }

    /// Notes that a user has sent a request, so that operators learn in time when their token expires.
    pub(crate) fn note_use(self, user: &Identity) {
        self.service.shared.expiring_tokens.note_use(user, SystemClock::wall());
    }

    /// Makes the cluster require tokens, unless it already does. Creates the user [`ADMINISTRATOR`] first, if needed.
    pub(crate) async fn secure(self, password: Password) -> Result<(), Error> {
        self.confirm_users().await?;
        let auth = self.list()?;
        if auth.enabled {
            return Ok(());
        }

        if auth.users.contains_key(ADMINISTRATOR) {
            warn!(
                "the cluster has users but requires no tokens, so this node enables them. For kv auth disable to last, start the node without --admin-password-file"
            );
        } else {
            let roles = vec!["root".into()];
            self.put_user(ADMINISTRATOR.into(), Some(password), Some(roles)).await?;
        }
        self.require_tokens(true).await
    }

    /// Exchanges a password for a token that lasts for [`Lifetime::LOGIN`].
    pub(crate) async fn login(self, name: &str, password: String) -> Result<String, Error> {
        self.confirm_users().await?;

        // Checking a password is expensive, so only a few checks run at once, and a client's attempts are limited.
        let limits = self.service.handle.limits();
        let client = self.service.reservation().client();
        let Some(_permit) = limits.logins.permit_to_check(client).await else {
            limits.refusals.count(Cause::Overload, client);
            return Err(RequestError::Busy.into());
        };
        let may_try = limits.logins.count_attempt(client, Instant::now());
        if !may_try {
            limits.refusals.count(Cause::Logins, client);
            return Err(Error::TooManyLogins);
        }

        // For an unknown user, `password_matches` takes just as long, so the time does not reveal which users exist.
        let hashed = self.auth_or_empty().users.get(name).and_then(|user| user.password.clone());
        if !password_matches(password, hashed.clone()).await {
            return Err(Error::LoginFailed);
        }

        // The check took time. If the password has changed meanwhile, the old one must not get a token.
        let auth = self.auth_or_empty();
        let user = auth.users.get(name).filter(|user| user.password == hashed);
        let token = sign(name, user.ok_or(Error::LoginFailed)?, Lifetime::LOGIN);
        // The attempt was counted as failed, so that hanging up early evades no limit. Take that back.
        limits.logins.succeeded(client);
        Ok(token)
    }

    /// Creates a token for any user. The caller needs a token even while the cluster requires none.
    pub(crate) async fn create_token(
        self,
        name: &str,
        lifetime: Lifetime,
    ) -> Result<String, Error> {
        // The rights are checked again after the confirmation, which may reveal that they were revoked.
        self.service.handle.permissions().check_authenticated_administrator()?;
        self.confirm_users().await?;
        self.service.handle.permissions().check_authenticated_administrator()?;

        let auth = self.auth_or_empty();
        let user = auth.users.get(name).ok_or_else(|| Error::UnknownUser { name: name.into() })?;
        Ok(sign(name, user, lifetime))
    }

    /// All users and roles. This includes keys and password hashes, which no client may see.
    pub(crate) fn list(self) -> Result<Arc<Auth>, Error> {
        // The users are read first, so that the caller's rights are checked against these or later ones.
        let auth = self.auth_as_member();
        self.service.check_administrator()?;
        Ok(auth?)
    }

    /// Whether the cluster requires tokens. Anybody may ask.
    pub(crate) fn are_required(self) -> Result<bool, Error> {
        Ok(self.auth_as_member()?.enabled)
    }

    /// Whether a user exists. No rights are checked.
    pub(crate) fn exists(self, name: &str) -> bool {
        self.auth_or_empty().users.contains_key(name)
    }

    /// Sets whether the cluster requires tokens.
    pub(crate) async fn require_tokens(self, enabled: bool) -> Result<(), Error> {
        if enabled && self.service.shared.security.key_ring().is_none() {
            return Err(Error::NoSecret);
        }
        self.change(AuthChange::Enabled(enabled)).await
    }

    /// Creates or changes a user. What is `None` stays as it is. Returns whether the user is new.
    pub(crate) async fn put_user(
        self,
        name: String,
        password: Option<Password>,
        roles: Option<Vec<String>>,
    ) -> Result<bool, Error> {
        let is_new = !self.list()?.users.contains_key(&name);
        let password = match password {
            Some(password) => Some(password.hashed().await.map_err(Error::System)?),
            None => None,
        };
        let roles = roles.map(|roles| roles.into_iter().collect());
        // This key for signing tokens is used only if the user is new or gets a new password.
        let key = new_key().map_err(Error::System)?;

        self.change(AuthChange::User { name, password, key, roles, is_new }).await?;
        Ok(is_new)
    }

    /// Gives an administrator a new password, which revokes their tokens. No rights are checked: a client at `from`
    /// must have proved that it knows the cluster secret `secret`.
    pub(crate) async fn reset_password(
        self,
        name: String,
        password: Password,
        secret: &Key,
        from: IpAddr,
    ) -> Result<(), Error> {
        self.confirm_users().await?;
        // The caller may have no rights at all.
        let with_all_rights = self.service.as_node();
        let auth = with_all_rights.users().list()?;
        if !auth.rights_of(&name).administers() {
            let administrators =
                auth.users.keys().filter(|name| auth.rights_of(name).administers());
            return Err(Error::NotAdministrator {
                administrators: administrators.cloned().collect(),
            });
        }

        let password = Some(password.hashed().await.map_err(Error::System)?);
        let key = new_key().map_err(Error::System)?;

        // Logged first, because the change may take effect even if this call fails.
        warn!(%from, "requested by the owner of the cluster secret {secret}: reset the password of {name}");
        let event = "the owner of the cluster secret has requested a password reset";
        let warns = true;
        self.service.shared.monitor.recorder.event(event.into(), warns);

        let change = AuthChange::User { name, password, key, roles: None, is_new: false };
        with_all_rights.users().change(change).await
    }

    /// Removes a user, which revokes their tokens.
    pub(crate) async fn remove_user(self, name: String) -> Result<(), Error> {
        if !self.list()?.users.contains_key(&name) {
            return Err(Error::UnknownUser { name });
        }
        self.change(AuthChange::RemoveUser(name)).await
    }

    /// Creates a role, or replaces its grants.
    pub(crate) async fn put_role(self, name: String, grants: Vec<Grant>) -> Result<(), Error> {
        self.change(AuthChange::Role { name, grants: Some(grants) }).await
    }

    /// Removes a role from the cluster and from all its users.
    pub(crate) async fn remove_role(self, name: String) -> Result<(), Error> {
        if !self.list()?.roles.contains_key(&name) {
            return Err(Error::UnknownRole { name });
        }
        self.change(AuthChange::Role { name, grants: None }).await
    }

    /// Waits until this node's copy of the users is confirmed.
    async fn confirm_users(self) -> Result<(), RequestError> {
        self.service.handle.await_users(Certainty::Confirmed).await
    }

    async fn change(self, change: AuthChange) -> Result<(), Error> {
        self.service.cluster().request(AdminRequest::ChangeAuth(change)).await.map(drop)
    }

    /// The users and roles of the cluster. Fails unless this node is a member, because only members know them.
    fn auth_as_member(self) -> Result<Arc<Auth>, Unavailable> {
        let status = self.service.status();
        let layout = status.layout.as_ref().ok_or(Unavailable::NotMember)?;
        if !status.is_member() {
            return Err(Unavailable::Removed);
        }
        Ok(Arc::clone(&layout.auth))
    }

    /// The users and roles that this node has; none outside a cluster.
    fn auth_or_empty(self) -> Arc<Auth> {
        self.service
            .status()
            .layout
            .as_ref()
            .map(|layout| Arc::clone(&layout.auth))
            .unwrap_or_default()
    }
}
