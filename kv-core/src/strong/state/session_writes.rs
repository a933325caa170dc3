//! Carries out the writes of [sessions](crate::strong::sessions), and stores what the sessions remember.
//!
//! A large reply stays out of memory. It is stored in parts beside its session, until the client acknowledges it or
//! the session ends.

use alloc::vec::Vec;

use super::pending_effects::Draft;
use super::{Failure, State, View};
use crate::format;
use crate::format::strong::{
    CheckedSession, ReplyPart, RequestDigest, SessionAnswer, SessionReply,
};
use crate::model::error::{Conflict, ReadFault, RequestError};
use crate::model::id::Index;
use crate::model::request::strong::StrongReply;
use crate::primitives::{codec, hash};
use crate::storage::Key;
use crate::strong::command::{Change, WriteId};
use crate::strong::sessions::{SessionCheck, SessionRules};
use crate::strong::store_key;

/// The most bytes of keys and values in a reply that a session keeps in memory.
const SMALL_REPLY_BYTES: u64 = 8 << 10;

/// The size of each part of a large reply but the last. A part must fit into a chunk of a snapshot.
const PART_BYTES: usize = 1 << 20;

const UNDECODABLE: ReadFault = ReadFault::Undecodable("a remembered reply of a shard");

/// A write of a session.
#[derive(Clone, Copy)]
struct NumberedWrite {
    id: WriteId,
    /// The hash of what the client has asked for. It leaves out what may differ between the attempts of one write:
    /// the user's rights, the memory for the reply, and what the client has acknowledged.
    digest: RequestDigest,
}

impl NumberedWrite {
    fn of(change: &Change) -> Option<Self> {
        match change {
            Change::Write { operations, id: Some(id) } => Some(Self {
                id: *id,
                digest: RequestDigest::of(hash::of_value(&("batch", operations))),
            }),
            Change::Transact { transaction, id: Some(id), .. } => Some(Self {
                id: *id,
                digest: RequestDigest::of(hash::of_value(&("transaction", transaction))),
            }),
            _ => None,
        }
    }
}

impl State {
    /// Opens a session, and returns its name.
    pub(super) fn open_session(&self, draft: &mut Draft) -> Result<Index, RequestError> {
        let clock = draft.info.clock;
        let expiring = draft.ended_sessions.len();
        let replaced = self.sessions.session_to_replace(clock, expiring, draft.session_rules)?;
        draft.ended_sessions.extend(replaced);

        let name = Index(draft.info.session_base.saturating_add(draft.info.applied.0));
        draft.session = Some((name, CheckedSession::opened(clock)));
        Ok(name)
    }

    /// Carries out `write` for a change, unless its session has done so before or refuses it.
    pub(super) fn once(
        &self,
        change: &Change,
        draft: &mut Draft,
        view: &mut View<'_>,
        write: impl FnOnce(&mut Draft, &mut View<'_>) -> Result<StrongReply, Failure>,
    ) -> Result<StrongReply, Failure> {
        let Some(NumberedWrite { id, digest }) = NumberedWrite::of(change) else {
            return write(draft, view);
        };
        if draft.ended_sessions.contains(&id.session) {
            return Err(Conflict::SessionExpired.into());
        }
        match self.sessions.check_write(id, digest) {
            SessionCheck::Refused(error) => Err(error.into()),
            SessionCheck::Repeated(SessionReply::Small(reply)) => Ok(reply),
            SessionCheck::Repeated(SessionReply::Large { bytes }) => {
                Ok(view.large_reply(id, bytes)?)
            }
            SessionCheck::New(mut session) => {
                let reply = write(draft, view)?;
                let digest = match draft.session_rules {
                    SessionRules::Current => digest,
                    SessionRules::Version4 => RequestDigest::UNKNOWN,
                };
                let answer = SessionAnswer { digest, reply: draft.keep_reply(id, &reply)? };
                session.remember(draft.info.clock, id.seq, answer);
                draft.session = Some((id.session, session));
                Ok(reply)
            }
        }
    }

    /// Adds the changes of sessions to the batch of a draft.
    pub(super) fn store_sessions(&self, draft: &mut Draft) {
        for &name in &draft.ended_sessions {
            draft.batch.remove(store_key::session(self.shard, name));
            for key in self.part_keys(name, u64::MAX) {
                draft.batch.remove(key);
            }
        }

        let Some((name, session)) = &draft.session else { return };
        for key in self.part_keys(*name, session.floor) {
            draft.batch.remove(key);
        }
        let key = store_key::session(self.shard, *name);
        match session.as_version_4() {
            Some(old_form) => draft.batch.put_record(key, &old_form),
            None => draft.batch.put_record(key, session),
        }
    }

    /// The store keys of a session's large replies to the writes up to a number.
    fn part_keys(&self, name: Index, last_seq: u64) -> Vec<Key> {
        let mut keys = Vec::new();
        // A session that is just being opened has no replies.
        let Some(session) = self.sessions.get(name) else { return keys };
        for (&seq, answer) in session.answers.range(..=last_seq) {
            if let SessionReply::Large { bytes } = answer.reply {
                let key = |part| store_key::reply_part(self.shard, name, seq, part);
                keys.extend((0..parts_of(bytes)).map(key));
            }
        }
        keys
    }
}

impl Draft {
    /// Stores a large reply. Returns what the session must remember to find any reply again.
    fn keep_reply(&mut self, id: WriteId, reply: &StrongReply) -> Result<SessionReply, Failure> {
        if reply.bytes() <= SMALL_REPLY_BYTES {
            return Ok(SessionReply::Small(reply.clone()));
        }
        if self.session_rules == SessionRules::Version4 {
            return Err(Conflict::TooMuchData.into());
        }
        // A full disk accepts a delete only because it copies no values.
        if !self.keeps_history {
            return Err(RequestError::Full.into());
        }

        let encoded = codec::encode(reply);
        for (part, bytes) in (0..).zip(encoded.chunks(PART_BYTES)) {
            let key = store_key::reply_part(self.shard, id.session, id.seq, part);
            self.put(key, &format::encode_exactly(&ReplyPart(bytes)));
        }
        Ok(SessionReply::Large { bytes: encoded.len() as u64 })
    }
}

impl View<'_> {
    /// Reads the large reply to a write. Its encoding has this many bytes.
    fn large_reply(&mut self, id: WriteId, bytes: u64) -> Result<StrongReply, ReadFault> {
        let mut encoded = Vec::new();
        for part in 0..parts_of(bytes) {
            let key = store_key::reply_part(self.shard, id.session, id.seq, part);
            let (record, _) = self.store.get(&key, self.disk)?.ok_or(UNDECODABLE)?;
            let ReplyPart(bytes) = format::decode_borrowed(&record).map_err(|_| UNDECODABLE)?;
            encoded.extend_from_slice(bytes);
        }
        codec::decode(&encoded).map_err(|_| UNDECODABLE)
    }
}

fn parts_of(bytes: u64) -> u64 {
    bytes.div_ceil(PART_BYTES as u64)
}
