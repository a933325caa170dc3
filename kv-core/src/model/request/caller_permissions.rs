//! What one caller may do at one moment.
//!
//! [`Permissions`] combines a caller with the node's current users and roles. Each check first makes sure that the
//! caller's token is still valid, and then looks at the rights of the caller's roles. The node checks each request in
//! this way. A shell does the same for the requests that it answers itself.

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::Request;
use super::permission::{Lack, require};
use super::strong::Scope;
use crate::model::Keyspace;
use crate::model::auth::{Auth, Caller, Grant, Identity, Rights};
use crate::model::error::{Denied, RequestError};
use crate::model::time::Wall;

/// What a caller may do. A user has only the rights of their roles. A client without a token may do everything, until
/// the cluster requires tokens.
#[derive(Clone, Debug)]
pub struct Permissions<'a> {
    caller: &'a Caller,
    auth: Option<Arc<Auth>>,
    now: Wall,
}

impl<'a> Permissions<'a> {
    /// The permissions of a caller under the users and roles in `auth`. They are part of the layout, so `auth` is
    /// `None` on a node that has no layout yet.
    #[must_use]
    pub fn new(caller: &'a Caller, auth: Option<&Arc<Auth>>, now: Wall) -> Self {
        Self { caller, auth: auth.cloned(), now }
    }

    /// Checks that the caller may make a request.
    ///
    /// # Errors
    ///
    /// If the caller's token has ended, or none of its roles allows the request.
    pub fn check(&self, request: &Request) -> Result<(), RequestError> {
        self.check_rights(|rights| request.check_rights(rights))
    }

    /// Checks that the caller may see the state of the cluster.
    ///
    /// # Errors
    ///
    /// If the caller's token has ended, or none of its roles allows this.
    pub fn check_view(&self) -> Result<(), RequestError> {
        self.check_rights(|rights| require(rights.views()))
    }

    /// Checks that the caller may change settings, members, users and roles.
    ///
    /// # Errors
    ///
    /// If the caller's token has ended, or none of its roles allows this.
    pub fn check_administrator(&self) -> Result<(), RequestError> {
        self.check_rights(|rights| require(rights.administers()))
    }

    /// Checks that the caller has the token of an administrator, and so may create tokens for others. This check
    /// applies even while the cluster needs no tokens, because a token that is created now stays valid later.
    ///
    /// # Errors
    ///
    /// [`Denied::TokenForOthers`] if the token is missing, has ended, or belongs to another kind of user.
    pub fn check_authenticated_administrator(&self) -> Result<(), RequestError> {
        if let Caller::User(user) = self.caller
            && let Some(auth) = &self.auth
            && user.is_valid(auth, self.now)
            && auth.rights_of(&user.name).administers()
        {
            return Ok(());
        }
        Err(Denied::TokenForOthers.into())
    }

    /// The user who makes the request; `None` without a token or a certificate.
    #[must_use]
    pub fn user(&self) -> Option<&'a Identity> {
        match self.caller {
            Caller::User(user) => Some(user),
            Caller::Anonymous | Caller::Node => None,
        }
    }

    /// The key ranges in `strong` of the caller's grants for which `applies` is true. A request that uses a lease takes
    /// these ranges along, because only the shard knows which keys the lease has.
    pub fn scope(&self, applies: impl Fn(&Grant) -> bool) -> Scope {
        Scope(self.rights().ranges(|grant| grant.keyspace == Keyspace::Strong && applies(grant)))
    }

    /// Refuses a caller whose token has ended, or whose rights do not pass `check`. An administrator passes any check.
    pub(crate) fn check_rights(
        &self,
        check: impl Fn(&Rights<'_>) -> Result<(), Lack>,
    ) -> Result<(), RequestError> {
        if let Caller::User(user) = self.caller
            && let Some(auth) = &self.auth
            && !user.is_valid(auth, self.now)
        {
            return Err(Denied::TokenEnded { user: (*user.name).into() }.into());
        }

        let rights = self.rights();
        if rights.administers() {
            return Ok(());
        }
        check(&rights).map_err(|missing| {
            let user_name = self.user().map(|user| Box::from(&*user.name));
            missing.denied(user_name).into()
        })
    }

    /// What the caller's roles allow. A node without a layout has neither users nor keys, and refuses nobody.
    fn rights(&self) -> Rights<'_> {
        let Some(auth) = &self.auth else { return Rights::All };
        match self.caller {
            Caller::User(user) => auth.rights_of(&user.name),
            Caller::Anonymous if auth.enabled => Rights::none(),
            Caller::Anonymous | Caller::Node => Rights::All,
        }
    }
}
