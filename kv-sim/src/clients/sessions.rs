//! The sessions that simulated clients have in the `strong` keyspace.
//!
//! In a session, each write has a number, so nodes can retry a write whose answer was lost and still carry it out only
//! once. To test writes with and without sessions, only the clients with odd numbers use them.
//!
//! A client opens a session in each shard, one after the other, and uses them once all are open. If one has
//! expired, the client opens all of them again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use kv_core::model::error::RequestError;
use kv_core::model::id::ShardId;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{Session, SessionSeq, StrongReply};

use crate::clients::requests::Outcome;

/// The sessions of all clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions(BTreeMap<u16, ClientSessions>);

/// The sessions of one client.
#[derive(Clone, Debug, Default)]
struct ClientSessions {
    /// The id of the client's session in each shard, as far as those are open.
    session: Session,
    /// Whether the client waits for the answer to a request for a session.
    is_opening: bool,
    /// The number of the client's last write.
    last_write_number: u64,
}

impl Sessions {
    /// Takes the number for the next write of a client, with its session. `None` until all its sessions are open.
    pub(crate) fn next_write(&mut self, client: u16, shards: u32) -> Option<SessionSeq> {
        let state = self.0.get_mut(&client)?;
        if state.session.0.len() < shards as usize {
            return None;
        }

        // The client does one operation at a time and never retries. So it acknowledges all earlier writes, which lets
        // the store forget their answers.
        let acknowledged = state.last_write_number;
        state.last_write_number += 1;
        Some(SessionSeq {
            session: state.session.clone(),
            seq: state.last_write_number,
            acknowledged,
        })
    }

    /// The shard in which a client should open its next session, if it needs one. The caller must send that request,
    /// and pass its outcome to [`Self::on_opening_answer`]. Until then, this returns `None`.
    pub(crate) fn begin_opening(&mut self, client: u16, shards: u32) -> Option<ShardId> {
        let uses_sessions = !client.is_multiple_of(2);
        if !uses_sessions {
            return None;
        }

        let state = self.0.entry(client).or_default();
        let next_shard = state.session.0.len() as u32;
        if next_shard >= shards || state.is_opening {
            return None;
        }
        state.is_opening = true;
        Some(ShardId(next_shard))
    }

    /// Handles the answer to a request for a session.
    pub(crate) fn on_opening_answer(&mut self, client: u16, shard: ShardId, outcome: &Outcome) {
        let Some(state) = self.0.get_mut(&client) else { return };
        state.is_opening = false;

        // The sessions may have expired in the meantime, and then the client begins again with the first shard.
        if let Ok(Reply::Strong(StrongReply::Session(id))) = outcome
            && state.session.0.len() == shard.0 as usize
        {
            state.session.0.push(*id);
        }
    }

    /// Handles the answer to an operation. A conflict means that the sessions of the client have expired.
    pub(crate) fn on_operation_answer(&mut self, client: u16, outcome: &Outcome) {
        if let Err(RequestError::Conflict(_)) = outcome
            && let Some(state) = self.0.get_mut(&client)
        {
            state.session = Session(Vec::new());
            state.last_write_number = 0;
        }
    }
}
