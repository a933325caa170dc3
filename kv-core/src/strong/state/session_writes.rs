//! Carries out the writes of [sessions](crate::strong::sessions), and stores what the sessions remember.
//!
//! A client numbers the writes of its session. The session remembers the reply to each write until the client
//! acknowledges it, so a repeated write gets the same reply and is not carried out again. This file runs while an entry
//! of the log is applied, and adds its changes to the `Draft`, which collects the effects of that entry.
//!
//! Sessions are kept in memory, but a large reply is not. It is stored in *parts* beside its session, until the client
//! acknowledges it or the session ends.
//!
//! A session also remembers a *digest*, or hash, of each request. Entries from before cluster version 5 follow
//! `SessionRules::Version4`, which know neither large replies nor digests.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::pending_effects::Draft;
use super::{Failure, State, View};
use crate::format;
use crate::format::strong::{
    CheckedSession, ReplyPart, RequestDigest, SessionAnswer, SessionReply, SessionWithOwner,
};
use crate::model::error::{Conflict, ReadFault, RequestError};
use crate::model::id::Index;
use crate::model::request::strong::{SessionOwner, StrongReply};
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
    /// The hash of what the client has asked for. It tells a repeated write from another one with the same number.
    ///
    /// The hash leaves out what may differ between the attempts of one write: the user's rights, the memory for the
    /// reply, and what the client has acknowledged.
    digest: RequestDigest,
}

impl NumberedWrite {
    /// `None` if the change does not belong to a session.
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
    /// Opens a session, and returns its name. If the shard has too many sessions, an idle one ends.
    pub(super) fn open_session(&self, draft: &mut Draft) -> Result<Index, RequestError> {
        let clock = draft.info.clock;
        // The sessions that expire with this entry make room, too.
        let expiring = draft.ended_sessions.len();
        let replaced = self.sessions.session_to_replace(clock, expiring, draft.session_rules)?;
        draft.ended_sessions.extend(replaced);
        Ok(draft.add_session(SessionOwner::UNKNOWN))
    }

    /// Like [`Self::open_session`], but the use and the owners of the sessions decide which one ends.
    pub(super) fn open_session_for(
        &self,
        draft: &mut Draft,
        owner: SessionOwner,
        sessions_max: u32,
    ) -> Index {
        // A session that expires with this entry makes room already.
        if draft.ended_sessions.is_empty() {
            let replaced = self.sessions.least_needed(draft.info.clock, sessions_max as usize);
            draft.ended_sessions.extend(replaced);
        }
        draft.add_session(owner)
    }

    /// Calls `write` to carry out a change, and remembers the reply in the session of the change, if it has one.
    /// A change that its session has seen before gets the remembered reply instead.
    pub(super) fn at_most_once(
        &self,
        change: &Change,
        draft: &mut Draft,
        view: &mut View<'_>,
        write: impl FnOnce(&mut Draft, &mut View<'_>) -> Result<StrongReply, Failure>,
    ) -> Result<StrongReply, Failure> {
        let Some(NumberedWrite { id, digest }) = NumberedWrite::of(change) else {
            return write(draft, view);
        };

        // The session may expire with this very entry.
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

    /// Adds the changes of sessions to the batch of a draft: removes those that have ended, and writes the one that was
    /// opened or used.
    pub(super) fn store_sessions(&self, draft: &mut Draft) {
        for &name in &draft.ended_sessions {
            draft.batch.remove(store_key::session(self.shard, name));
            for key in self.part_keys(name, u64::MAX) {
                draft.batch.remove(key);
            }
        }

        let Some((name, session)) = &draft.session else { return };
        // `floor` is the last write that the client has acknowledged. The large replies up to that write can go.
        for key in self.part_keys(*name, session.floor) {
            draft.batch.remove(key);
        }

        let key = store_key::session(self.shard, *name);
        if session.owner != SessionOwner::UNKNOWN {
            let record = SessionWithOwner { owner: session.owner, session: Cow::Borrowed(session) };
            draft.batch.put_record(key, &record);
            return;
        }

        // Replicas of the old and the new release must store the same bytes, so use the old form where possible.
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
    /// Adds a new session, and returns its name.
    fn add_session(&mut self, owner: SessionOwner) -> Index {
        // The index of the entry names the session. After a restore or a recovery, the log repeats indexes, so
        // `session_base` is added to keep the names unique.
        let name = Index(self.info.session_base.saturating_add(self.info.applied.0));
        let session = CheckedSession { owner, ..CheckedSession::opened(self.info.clock) };
        self.session = Some((name, session));
        name
    }

    /// Returns what the session must remember of a reply: a small reply itself, or the size of a large one. A large
    /// reply is added to the store.
    fn keep_reply(&mut self, id: WriteId, reply: &StrongReply) -> Result<SessionReply, Failure> {
        if reply.bytes() <= SMALL_REPLY_BYTES {
            return Ok(SessionReply::Small(reply.clone()));
        }
        if self.session_rules == SessionRules::Version4 {
            return Err(Conflict::TooMuchData.into());
        }
        // While the disks are full, a delete is accepted only if it needs no space for copies of the old values.
        // `keeps_history` is then false. A stored reply would be such a copy, so the write is refused.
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

/// The number of parts in which a reply of this size is stored.
fn parts_of(bytes: u64) -> u64 {
    bytes.div_ceil(PART_BYTES as u64)
}
