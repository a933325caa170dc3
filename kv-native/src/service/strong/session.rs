//! Sessions: a write that is repeated in its session is carried out only once.
//!
//! Each shard has its own id for a session, which is a number. A session *token* lists these ids, as in `12.7` for
//! two shards, and is opaque to the client. The ids can be guessed. So if the client is a user, the token is
//! *sealed*: a dash and a signature follow, which are valid only for the user who opened the session. Otherwise, a
//! *mark* follows, which names the cluster so that another cluster refuses the token.

use futures_util::{StreamExt, TryStreamExt, stream};
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::Index;
use kv_core::model::request::strong::{Session, SessionOwner, StrongReply, StrongRequest};
use kv_core::model::time::Micros;

use super::{SHARDS_AT_ONCE, Strong, revisions};
use crate::server::auth::{Identity, seal, unseal};
use crate::service::Error;

impl Strong<'_> {
    /// Opens a session in every shard, and returns its token.
    pub(crate) async fn open_session(self, timeout: Option<Micros>) -> Result<String, Error> {
        let owner = SessionOwner::from(self.service.reservation().client());
        let open = |shard| async move {
            match self.request(StrongRequest::OpenSessionFor { shard, owner }, timeout).await? {
                StrongReply::Session(id) => Ok(id),
                other => Err(Error::unexpected(&other)),
            }
        };
        let ids: Vec<Index> =
            stream::iter(self.shards()?).map(open).buffered(SHARDS_AT_ONCE).try_collect().await?;

        let id_list = revisions::text(ids.iter().map(|id| id.0));
        Ok(match self.service.handle.permissions().user() {
            Some(user) => seal(user, &id_list),
            None => id_list + &self.service.cluster_mark(),
        })
    }

    /// The session of a token that [`Self::open_session`] returned to the same caller.
    pub(crate) fn session(self, token: &str) -> Result<Session, Error> {
        let token = self
            .service
            .without_mark(token)
            .ok_or(RequestError::Conflict(Conflict::ForeignSession))?;
        parse_token(token, self.service.handle.permissions().user()).ok_or(Error::InvalidSession)
    }
}

fn parse_token(token: &str, user: Option<&Identity>) -> Option<Session> {
    let id_list = match user {
        Some(user) => unseal(user, token),
        // The session may have been opened while the cluster required users. Ignore its seal, which follows the dash.
        None => token.split('-').next(),
    };
    revisions::parse(id_list?, Index).map(Session)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_without_users_accepts_sessions_with_and_without_a_seal() {
        for token in ["12.7", "12.7-c2VhbA"] {
            assert_eq!(parse_token(token, None), Some(Session(vec![Index(12), Index(7)])));
        }
        assert_eq!(parse_token("x", None), None);
    }
}
