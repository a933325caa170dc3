//! What one caller may do at one moment. The node asks this for each request, and a shell for what it answers itself.

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::Request;
use super::permission::{Lack, require};
use super::strong::Scope;
use crate::model::Keyspace;
use crate::model::auth::{Auth, Caller, Grant, Identity, Rights};
use crate::model::error::{Denied, RequestError};
use crate::model::time::Wall;

/// What a caller may do. Until the cluster requires tokens, everyone may do everything.
#[derive(Clone, Debug)]
pub struct Permissions<'a> {
    caller: &'a Caller,
    auth: Option<Arc<Auth>>,
    now: Wall,
}

impl<'a> Permissions<'a> {
    /// The permissions by these users and roles. A node without a layout has none.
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

    /// Checks that the caller's token is that of an administrator, even while the cluster needs no tokens: a token made
    /// now stays valid later.
    ///
    /// # Errors
    ///
    /// [`Denied::TokenForOthers`] if the token is missing, has ended, or belongs to another kind of user.
    pub fn check_authenticated_administrator(&self) -> Result<(), RequestError> {
        match (self.caller, &self.auth) {
            (Caller::User(user), Some(auth))
                if user.is_valid(auth, self.now) && auth.rights_of(&user.name).administers() =>
            {
                Ok(())
            }
            _ => Err(Denied::TokenForOthers.into()),
        }
    }

    /// The user who makes the request; `None` while the cluster needs no tokens.
    #[must_use]
    pub fn user(&self) -> Option<&'a Identity> {
        match (self.caller, &self.auth) {
            (Caller::User(user), Some(auth)) if auth.enabled => Some(user),
            _ => None,
        }
    }

    /// The keys of `strong` that the caller may use with some of their grants.
    pub fn scope(&self, counts: impl Fn(&Grant) -> bool) -> Scope {
        Scope(self.rights().ranges(|grant| grant.keyspace == Keyspace::Strong && counts(grant)))
    }

    /// Refuses callers whose token has ended, or whose rights do not suffice.
    pub(crate) fn check_rights(
        &self,
        check: impl Fn(&Rights<'_>) -> Result<(), Lack>,
    ) -> Result<(), RequestError> {
        if let (Caller::User(user), Some(auth)) = (self.caller, &self.auth)
            && (auth.enabled || user.is_required)
            && !user.is_valid(auth, self.now)
        {
            return Err(Denied::TokenEnded { user: (*user.name).into() }.into());
        }
        let rights = self.rights();
        if rights.administers() {
            return Ok(());
        }
        check(&rights)
            .map_err(|lack| lack.denied(self.user().map(|it| Box::from(&*it.name))).into())
    }

    fn rights(&self) -> Rights<'_> {
        match (self.auth.as_ref().filter(|auth| auth.enabled), self.caller) {
            (None, _) | (_, Caller::Node) => Rights::All,
            (Some(auth), Caller::User(user)) => auth.rights_of(&user.name),
            (Some(_), Caller::Anonymous) => Rights::none(),
        }
    }
}
