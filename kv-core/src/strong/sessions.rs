//! Client sessions, with which each write is carried out at most once.
//!
//! A session keeps the answers that its client has not acknowledged yet. If the client repeats a write, it
//! gets the stored answer. An acknowledged write is never carried out again. All of this follows from the
//! log, so the replicas remember and forget the same sessions. The sessions are part of the shard's state
//! and of its snapshots.
//!
//! After Ongaro's dissertation, section 6.3, but with a window of open writes instead of one.
//!
//! Left out: sessions across clusters.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::command::WriteId;
use crate::format::strong::Session;
use crate::model::error::{Conflict, Invalid, RequestError};
use crate::model::id::Index;
use crate::model::request::strong::{SESSION_TTL, SESSION_WINDOW, StrongReply};
use crate::model::time::{LogTime, Micros};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;

/// The maximum number of sessions in a shard. When it is reached, a new session replaces an idle one.
const SESSIONS_MAX: usize = 10_000;

/// How long a session must be idle before it may be replaced.
const IDLE_MIN: Micros = Micros::from_millis(60_000);

/// The sessions of a shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    all: BTreeMap<Index, Session>,
    /// The same sessions in the order in which they are replaced: those without answers first, and the
    /// longest idle first within each kind.
    idle: BTreeSet<(bool, LogTime, Index)>,
}

/// What to do with a numbered write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SessionCheck {
    /// Carry it out, and then store the answer in this session.
    New(Session),
    /// It was carried out before. Return this answer.
    Repeated(StrongReply),
    /// Do not carry it out.
    Refused(RequestError),
}

impl Sessions {
    /// Adds a session that was read from the store.
    pub(super) fn restore(&mut self, id: Index, session: Session) {
        self.idle.insert((session.has_answers(), session.last_active, id));
        self.all.insert(id, session);
    }

    /// Decides what to do with a numbered write.
    pub(super) fn check_write(&self, id: WriteId) -> SessionCheck {
        let Some(session) = self.all.get(&id.session) else {
            return SessionCheck::Refused(Conflict::SessionExpired.into());
        };
        if let Some(reply) = session.replies.get(&id.seq)
            && remembers_replies()
        {
            return SessionCheck::Repeated(reply.clone());
        }
        let floor = session.floor.max(id.acknowledged.min(id.seq.saturating_sub(1)));
        if id.seq <= session.floor {
            return SessionCheck::Refused(
                Conflict::AlreadyAcknowledged { seq: id.seq, acknowledged: floor }.into(),
            );
        }
        if SESSION_WINDOW < id.seq - floor {
            return SessionCheck::Refused(
                Invalid::SessionWindow {
                    seq: id.seq,
                    acknowledged: floor,
                    window: SESSION_WINDOW as u32,
                }
                .into(),
            );
        }
        let mut session = session.clone();
        session.floor = floor;
        session.replies.retain(|seq, _| floor < *seq);
        SessionCheck::New(session)
    }

    /// Adds a session or replaces it.
    pub(super) fn put(&mut self, id: Index, session: Session) {
        self.remove(id);
        self.restore(id, session);
    }

    pub(super) fn remove(&mut self, id: Index) {
        if let Some(session) = self.all.remove(&id) {
            self.idle.remove(&(session.has_answers(), session.last_active, id));
        }
    }

    /// The sessions that have expired by this time of the log.
    pub(super) fn expired(&self, clock: LogTime) -> Vec<Index> {
        let expired = |has_answers| self.idle_for(SESSION_TTL, has_answers, clock);
        [false, true].into_iter().flat_map(expired).collect()
    }

    /// Checks whether a new session can be opened when `expiring` others are about to be removed. Returns
    /// the idle session that it must replace, if any, or an error if all are in use.
    pub(super) fn session_to_replace(
        &self,
        clock: LogTime,
        expiring: usize,
    ) -> Result<Option<Index>, RequestError> {
        if self.all.len() - expiring < SESSIONS_MAX {
            return Ok(None);
        }
        let idle = |has_answers| self.idle_for(IDLE_MIN, has_answers, clock);
        let mut idle = [false, true].into_iter().flat_map(idle);
        idle.next().map(Some).ok_or(RequestError::Busy)
    }

    /// The sessions that have been idle for longer than `span`, the longest idle first. `has_answers`
    /// selects those with or without answers.
    fn idle_for(
        &self,
        span: Micros,
        has_answers: bool,
        clock: LogTime,
    ) -> impl Iterator<Item = Index> + '_ {
        let sessions = self.idle.range((has_answers, LogTime(0), Index(0))..);
        sessions
            .take_while(move |(kind, last_active, _)| {
                *kind == has_answers && *last_active + span < clock
            })
            .map(|(.., id)| *id)
    }

    /// The names of all sessions.
    pub(super) fn ids(&self) -> impl Iterator<Item = Index> + '_ {
        self.all.keys().copied()
    }

    pub(super) fn check_invariants(&self, clock: LogTime) {
        invariant!(
            self.all.len() == self.idle.len(),
            "both indexes have the same number of sessions"
        );
        for (id, session) in &self.all {
            invariant!(
                self.idle.contains(&(session.has_answers(), session.last_active, *id)),
                "each session expires by its last use"
            );
            invariant!(session.last_active <= clock, "no session is ahead of the clock of the log");
            invariant!(
                session
                    .replies
                    .keys()
                    .all(|seq| (1..=SESSION_WINDOW).contains(&seq.saturating_sub(session.floor))),
                "a session keeps only the answers in its window"
            );
        }
    }
}

impl Session {
    /// A session that was opened at this time of the log.
    pub(super) fn opened(clock: LogTime) -> Self {
        Self { last_active: clock, ..Self::default() }
    }

    fn has_answers(&self) -> bool {
        !self.replies.is_empty()
    }

    /// Stores the answer to a write.
    pub(super) fn remember(&mut self, clock: LogTime, seq: u64, reply: StrongReply) {
        invariant!(
            self.floor < seq && !self.replies.contains_key(&seq),
            "a session carries out each write once"
        );
        self.last_active = clock;
        self.replies.insert(seq, reply);
    }
}

fn remembers_replies() -> bool {
    !is_injected(Bug::SessionForgotten)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::Revision;

    const NAME: Index = Index(7);

    fn id(seq: u64, acknowledged: u64) -> WriteId {
        WriteId { session: NAME, seq, acknowledged }
    }

    fn reply(revision: u64) -> StrongReply {
        StrongReply::Written { revision: Revision(revision), replaced: Vec::new() }
    }

    fn carry_out(sessions: &mut Sessions, write: WriteId, revision: u64) {
        let SessionCheck::New(mut session) = sessions.check_write(write) else {
            panic!("{write:?} is not new")
        };
        session.remember(LogTime(revision), write.seq, reply(revision));
        sessions.put(NAME, session);
    }

    #[test]
    fn a_write_is_carried_out_once_and_its_answer_is_kept_until_acknowledged() {
        let mut sessions = Sessions::default();
        sessions.put(NAME, Session::opened(LogTime(1)));
        for (seq, revision) in [(2, 10), (1, 11), (3, 12)] {
            carry_out(&mut sessions, id(seq, 0), revision);
            assert_eq!(sessions.check_write(id(seq, 0)), SessionCheck::Repeated(reply(revision)));
        }
        carry_out(&mut sessions, id(4, 2), 13);
        assert!(matches!(sessions.check_write(id(1, 0)), SessionCheck::Refused(_)));
        assert!(matches!(sessions.check_write(id(2, 0)), SessionCheck::Refused(_)));
        assert_eq!(sessions.check_write(id(3, 0)), SessionCheck::Repeated(reply(12)));
    }

    #[test]
    fn the_number_of_unacknowledged_writes_is_limited() {
        let mut sessions = Sessions::default();
        sessions.put(NAME, Session::opened(LogTime(1)));
        carry_out(&mut sessions, id(SESSION_WINDOW, 0), 10);
        let ahead = sessions.check_write(id(SESSION_WINDOW + 1, 0));
        assert!(matches!(ahead, SessionCheck::Refused(RequestError::Invalid(_))));
        carry_out(&mut sessions, id(SESSION_WINDOW + 1, 1), 11);
        assert!(matches!(sessions.check_write(id(1, 0)), SessionCheck::Refused(_)));
        assert!(
            matches!(sessions.check_write(id(0, 0)), SessionCheck::Refused(_)),
            "numbers begin at 1"
        );
    }

    #[test]
    fn an_idle_session_expires() {
        let mut sessions = Sessions::default();
        sessions.put(NAME, Session::opened(LogTime(1)));
        assert_eq!(sessions.expired(LogTime(1 + SESSION_TTL.0)), []);
        assert_eq!(sessions.expired(LogTime(2 + SESSION_TTL.0)), [NAME]);
        sessions.remove(NAME);
        assert!(matches!(sessions.check_write(id(1, 0)), SessionCheck::Refused(_)));
        assert_eq!(sessions.all.len(), 0);
    }

    /// The maximum number of sessions, opened one microsecond apart. Every tenth has an answer.
    fn full() -> Sessions {
        let mut sessions = Sessions::default();
        for number in 0..SESSIONS_MAX as u64 {
            assert_eq!(sessions.session_to_replace(LogTime(u64::MAX), 0), Ok(None));
            let mut session = Session::opened(LogTime(number));
            if number.is_multiple_of(10) {
                session.remember(LogTime(number), 1, reply(number));
            }
            sessions.put(Index(number), session);
        }
        sessions
    }

    #[test]
    fn the_longest_idle_session_without_answers_is_replaced_first() {
        let mut sessions = full();
        let later = LogTime(SESSIONS_MAX as u64 + IDLE_MIN.0);
        assert_eq!(sessions.session_to_replace(later, 0), Ok(Some(Index(1))));
        assert_eq!(
            sessions.session_to_replace(later, 1),
            Ok(None),
            "another one is about to expire"
        );
        for number in (0..SESSIONS_MAX as u64).filter(|number| !number.is_multiple_of(10)) {
            sessions.put(Index(number), Session::opened(later));
        }
        assert_eq!(
            sessions.session_to_replace(later, 0),
            Ok(Some(Index(0))),
            "then one with answers"
        );
    }

    #[test]
    fn a_session_in_use_is_never_replaced() {
        let sessions = full();
        assert_eq!(sessions.session_to_replace(LogTime(IDLE_MIN.0), 0), Err(RequestError::Busy));
        assert_eq!(sessions.session_to_replace(LogTime(IDLE_MIN.0 + 1), 0), Ok(Some(Index(0))));
        assert_eq!(sessions.session_to_replace(LogTime(IDLE_MIN.0 + 2), 0), Ok(Some(Index(1))));
    }
}
