//! Client sessions, with which each write is carried out at most once.
//!
//! A client numbers the writes of its session, and *acknowledges* the answers that it has received. A session keeps the
//! other answers, each with a *digest*, a short hash of its request. If the client repeats a write, it gets the stored
//! answer. A different request with the same number is refused. The *floor* is the number up to which the client has
//! acknowledged all writes, and these are never carried out again.
//!
//! For example, a client sends the writes 1, 2 and 3, and acknowledges 1 and 2 with write 4. The floor is then 2. A
//! repetition of 2 is refused, and a repetition of 3 gets the stored answer.
//!
//! All of this follows from the log, so the replicas remember and forget the same sessions. The sessions are part of
//! the shard's state and of its snapshots. Each is a `CheckedSession`. The type `Session` is an older stored form,
//! without digests.
//!
//! Clients need not close their sessions, because a new one replaces another when the shard is full. That never makes a
//! write happen twice, but the client of the forgotten session cannot repeat a write whose outcome it does not know. So
//! *unused* sessions, which have carried out no write, end first, and then those of the *owner* that has the most.
//!
//! A write's number may be at most `SESSION_WINDOW` above the floor. This *window* limits the stored answers. The
//! design follows Ongaro's dissertation, section 6.3, which allows only one open write.
//!
//! Left out: sessions across clusters.

mod owners;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use self::owners::OwnerCounts;
use super::command::WriteId;
use crate::format::strong::{
    CheckedSession, RequestDigest, Session, SessionAnswer, SessionReply, SessionWithOwner,
};
use crate::format::{self, Record};
use crate::model::error::{Conflict, Invalid, RequestError};
use crate::model::id::Index;
use crate::model::limit::Limit;
use crate::model::request::strong::{SESSION_TTL, SESSION_WINDOW, SessionOwner};
use crate::model::time::{LogTime, Micros};
use crate::primitives::codec::DecodeError;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;

/// The maximum number of sessions in a shard. When it is reached, a new session replaces another.
///
/// Entries from before cluster version 6 do not state this limit, and always have the usual one.
pub(super) const SESSIONS_MAX: Limit = Limit { usual: 10_000, lowest: 32 };

/// A session is unused at first, so new ones must not replace each other before their clients can write. For this long,
/// unused sessions do not end first, unless they are more than the maximum divided by [`NEW_SESSIONS_DIVISOR`].
const FIRST_WRITE_WAIT: Micros = Micros::from_millis(5_000);

const NEW_SESSIONS_DIVISOR: usize = 16;

/// How long a session must be idle before it may be replaced, under [`SessionRules::Version4`].
const IDLE_MIN: Micros = Micros::from_millis(60_000);

/// The rules for sessions that an entry of the log follows. The format of the entry decides, so that all replicas
/// treat an old entry as the release that wrote it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionRules {
    /// The rules of release 0.4.0: no digests, only small answers, and no new session while all others are in use.
    Version4,
    /// The rules that this module describes.
    Current,
}

/// The sessions of a shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    /// The sessions by name. A name is derived from the index of the log entry that opened the session.
    all: BTreeMap<Index, CheckedSession>,
    /// The same sessions in two runs: first those without answers, then those with answers. Each run begins with the
    /// session that has been idle longest.
    idle: BTreeSet<IdleEntry>,
    /// How many sessions each owner has.
    owned: OwnerCounts,
    /// How many of these are unused.
    unused: OwnerCounts,
}

/// Whether a session has unacknowledged answers. A write cannot acknowledge itself, so only an unused session has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    WithoutAnswers,
    WithAnswers,
}

/// The place of a session in the order of idleness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IdleEntry {
    kind: Kind,
    last_active: LogTime,
    id: Index,
    owner: SessionOwner,
}

impl IdleEntry {
    fn of(id: Index, session: &CheckedSession) -> Self {
        let kind = if session.has_answers() { Kind::WithAnswers } else { Kind::WithoutAnswers };
        Self { kind, last_active: session.last_active, id, owner: session.owner }
    }
}

/// What to do with a numbered write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SessionCheck {
    /// Carry the write out, store the answer in this copy of the session, and pass the copy to `Sessions::put`. The
    /// copy already has the new floor.
    New(CheckedSession),
    /// The write was carried out before. Return this answer.
    Repeated(SessionReply),
    /// Do not carry the write out.
    Refused(RequestError),
}

impl Sessions {
    /// Adds a session that was read from the store.
    pub(super) fn restore(&mut self, id: Index, session: CheckedSession) {
        self.idle.insert(IdleEntry::of(id, &session));
        self.owned.add(session.owner);
        if !session.has_answers() {
            self.unused.add(session.owner);
        }
        self.all.insert(id, session);
    }

    pub(super) fn get(&self, id: Index) -> Option<&CheckedSession> {
        self.all.get(&id)
    }

    /// Decides what to do with a numbered write whose request has this digest.
    pub(super) fn check_write(&self, id: WriteId, digest: RequestDigest) -> SessionCheck {
        let Some(session) = self.all.get(&id.session) else {
            return SessionCheck::Refused(Conflict::SessionExpired.into());
        };

        if let Some(answer) = session.answers.get(&id.seq)
            && remembers_replies()
        {
            // An answer in the older stored form has no digest, so any request counts as the same.
            let is_same = answer.digest == digest || answer.digest == RequestDigest::UNKNOWN;
            if !is_same && compares_digests() {
                return SessionCheck::Refused(Invalid::ReusedSeq { seq: id.seq }.into());
            }
            return SessionCheck::Repeated(answer.reply.clone());
        }

        // Each write may raise the floor, but cannot acknowledge itself. So `floor` stays below `id.seq`, unless the
        // old floor has reached `id.seq` already. The write is then refused.
        let acknowledged = id.acknowledged.min(id.seq.saturating_sub(1));
        let floor = session.floor.max(acknowledged);
        if id.seq <= session.floor {
            return SessionCheck::Refused(
                Conflict::AlreadyAcknowledged { seq: id.seq, acknowledged: floor }.into(),
            );
        }

        // The window limits how many answers a session must keep.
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
        session.answers.retain(|seq, _| floor < *seq);
        SessionCheck::New(session)
    }

    /// Adds a session or replaces it.
    pub(super) fn put(&mut self, id: Index, session: CheckedSession) {
        // A further write of a used session changes none of the counts.
        if let Some(old) = self.all.get_mut(&id)
            && old.has_answers()
            && session.has_answers()
        {
            self.idle.remove(&IdleEntry::of(id, old));
            self.idle.insert(IdleEntry::of(id, &session));
            *old = session;
            return;
        }

        self.remove(id);
        self.restore(id, session);
    }

    pub(super) fn remove(&mut self, id: Index) {
        if let Some(session) = self.all.remove(&id) {
            self.idle.remove(&IdleEntry::of(id, &session));
            self.owned.remove(session.owner);
            if !session.has_answers() {
                self.unused.remove(session.owner);
            }
        }
    }

    /// The sessions that have expired by this time of the log.
    pub(super) fn expired(&self, clock: LogTime) -> Vec<Index> {
        self.idle_for(SESSION_TTL, clock).collect()
    }

    /// The session that must end so that there are at most `sessions_max` with a new one, if any.
    pub(super) fn least_needed(&self, clock: LogTime, sessions_max: usize) -> Option<Index> {
        if self.all.len() < sessions_max {
            return None;
        }

        if let Some(unused) = self.first_of_largest_owner(Kind::WithoutAnswers, &self.unused) {
            let are_many_unused = self.unused.total() > sessions_max / NEW_SESSIONS_DIVISOR;
            if are_many_unused || unused.last_active + FIRST_WRITE_WAIT < clock {
                return Some(unused.id);
            }
        }

        let unused = self.first_of_largest_owner(Kind::WithoutAnswers, &self.owned);
        let used = self.first_of_largest_owner(Kind::WithAnswers, &self.owned);
        let candidates = unused.into_iter().chain(used);
        candidates.min_by_key(|entry| (entry.last_active, entry.id)).map(|entry| entry.id)
    }

    /// The session of one kind that has been idle longest, among those of the owners with the highest count.
    fn first_of_largest_owner(&self, kind: Kind, counts: &OwnerCounts) -> Option<&IdleEntry> {
        let largest = counts.largest()?;
        self.by_idleness(kind).find(|entry| largest.contains(&entry.owner))
    }

    /// Like [`Self::least_needed`], for an entry from before cluster version 6. `expiring` is the number of sessions that
    /// end with this entry anyway. Fails only under [`SessionRules::Version4`], if no session has been idle for long enough.
    pub(super) fn session_to_replace(
        &self,
        clock: LogTime,
        expiring: usize,
        rules: SessionRules,
    ) -> Result<Option<Index>, RequestError> {
        if self.all.len() - expiring < SESSIONS_MAX.usual as usize {
            return Ok(None);
        }
        if rules == SessionRules::Current {
            return Ok(self.longest_idle());
        }
        match self.idle_for(IDLE_MIN, clock).next() {
            Some(id) => Ok(Some(id)),
            None => Err(RequestError::Busy),
        }
    }

    /// The session that has been idle longest, with or without answers.
    fn longest_idle(&self) -> Option<Index> {
        let without_answers = self.by_idleness(Kind::WithoutAnswers).next();
        let with_answers = self.by_idleness(Kind::WithAnswers).next();
        let candidates = without_answers.into_iter().chain(with_answers);
        candidates.min_by_key(|entry| (entry.last_active, entry.id)).map(|entry| entry.id)
    }

    /// The sessions that have been idle for longer than `span`: first those without answers, then the others.
    fn idle_for(&self, span: Micros, clock: LogTime) -> impl Iterator<Item = Index> + '_ {
        let is_idle = move |entry: &&IdleEntry| entry.last_active + span < clock;
        let without_answers = self.by_idleness(Kind::WithoutAnswers).take_while(is_idle);
        let with_answers = self.by_idleness(Kind::WithAnswers).take_while(is_idle);
        without_answers.chain(with_answers).map(|entry| entry.id)
    }

    /// The sessions of one kind, the longest idle first.
    fn by_idleness(&self, kind: Kind) -> impl Iterator<Item = &IdleEntry> {
        let first =
            IdleEntry { kind, last_active: LogTime(0), id: Index(0), owner: SessionOwner(0) };
        self.idle.range(first..).take_while(move |entry| entry.kind == kind)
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
        invariant!(
            self.owned.total() == self.all.len()
                && self.unused.total() == self.by_idleness(Kind::WithoutAnswers).count(),
            "each session counts for its owner"
        );
        for (id, session) in &self.all {
            invariant!(
                self.idle.contains(&IdleEntry::of(*id, session)),
                "each session expires by its last use"
            );
            invariant!(session.last_active <= clock, "no session is ahead of the clock of the log");
            invariant!(
                session
                    .answers
                    .keys()
                    .all(|seq| (1..=SESSION_WINDOW).contains(&seq.saturating_sub(session.floor))),
                "a session keeps only the answers in its window"
            );
        }
    }
}

impl CheckedSession {
    /// Decodes a session from the form of any cluster version.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.first() == Some(&SessionWithOwner::TAG) {
            let SessionWithOwner { owner, session } = format::decode(bytes)?;
            return Ok(Self { owner, ..session.into_owned() });
        }
        if bytes.first() == Some(&Self::TAG) {
            return format::decode(bytes);
        }

        let Session { last_active, floor, replies } = format::decode(bytes)?;
        let mut answers = BTreeMap::new();
        for (seq, reply) in replies {
            let reply = SessionReply::Small(reply);
            answers.insert(seq, SessionAnswer { digest: RequestDigest::UNKNOWN, reply });
        }
        Ok(Self { last_active, floor, answers, owner: SessionOwner::UNKNOWN })
    }

    /// The form of cluster version 4; `None` if that cannot hold this session. A session must be stored in that form
    /// whenever possible, so that replicas of both releases store the same bytes.
    pub(super) fn as_version_4(&self) -> Option<Session> {
        let mut replies = BTreeMap::new();
        for (seq, answer) in &self.answers {
            let SessionAnswer { digest: RequestDigest::UNKNOWN, reply: SessionReply::Small(reply) } =
                answer
            else {
                return None;
            };
            replies.insert(*seq, reply.clone());
        }
        Some(Session { last_active: self.last_active, floor: self.floor, replies })
    }

    /// A session that was opened at this time of the log.
    pub(super) fn opened(clock: LogTime) -> Self {
        Self { last_active: clock, ..Self::default() }
    }

    fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Stores the answer to a write.
    pub(super) fn remember(&mut self, clock: LogTime, seq: u64, answer: SessionAnswer) {
        invariant!(
            self.floor < seq && !self.answers.contains_key(&seq),
            "a session carries out each write once"
        );
        self.last_active = clock;
        self.answers.insert(seq, answer);
    }
}

/// True unless a bug is injected on purpose. With the bug, a repeated write does not get its stored answer.
fn remembers_replies() -> bool {
    !is_injected(Bug::SessionForgotten)
}

/// True unless a bug is injected on purpose. With the bug, a different request gets the answer of an earlier one.
fn compares_digests() -> bool {
    !is_injected(Bug::DigestIgnored)
}

#[cfg(test)]
mod tests {
    use super::SessionRules::Version4;
    use super::*;
    use crate::model::id::Revision;
    use crate::model::request::strong::StrongReply;

    const NAME: Index = Index(7);
    const DIGEST: RequestDigest = RequestDigest::of(5);

    fn id(seq: u64, acknowledged: u64) -> WriteId {
        WriteId { session: NAME, seq, acknowledged }
    }

    fn reply(revision: u64) -> SessionReply {
        SessionReply::Small(StrongReply::Written {
            revision: Revision(revision),
            replaced: Vec::new(),
        })
    }

    fn answer(revision: u64) -> SessionAnswer {
        SessionAnswer { digest: DIGEST, reply: reply(revision) }
    }

    fn carry_out(sessions: &mut Sessions, write: WriteId, revision: u64) {
        let SessionCheck::New(mut session) = sessions.check_write(write, DIGEST) else {
            panic!("{write:?} is not new")
        };
        session.remember(LogTime(revision), write.seq, answer(revision));
        sessions.put(NAME, session);
    }

    #[test]
    fn a_write_is_carried_out_once_and_its_answer_is_kept_until_acknowledged() {
        let mut sessions = Sessions::default();
        sessions.put(NAME, CheckedSession::opened(LogTime(1)));
        for (seq, revision) in [(2, 10), (1, 11), (3, 12)] {
            carry_out(&mut sessions, id(seq, 0), revision);
            assert_eq!(
                sessions.check_write(id(seq, 0), DIGEST),
                SessionCheck::Repeated(reply(revision))
            );
        }
        carry_out(&mut sessions, id(4, 2), 13);
        assert!(matches!(sessions.check_write(id(1, 0), DIGEST), SessionCheck::Refused(_)));
        assert!(matches!(sessions.check_write(id(2, 0), DIGEST), SessionCheck::Refused(_)));
        assert_eq!(sessions.check_write(id(3, 0), DIGEST), SessionCheck::Repeated(reply(12)));
    }

    #[test]
    fn the_number_of_unacknowledged_writes_is_limited() {
        let mut sessions = Sessions::default();
        sessions.put(NAME, CheckedSession::opened(LogTime(1)));
        carry_out(&mut sessions, id(SESSION_WINDOW, 0), 10);
        let ahead = sessions.check_write(id(SESSION_WINDOW + 1, 0), DIGEST);
        assert!(matches!(ahead, SessionCheck::Refused(RequestError::Invalid(_))));
        carry_out(&mut sessions, id(SESSION_WINDOW + 1, 1), 11);
        assert!(matches!(sessions.check_write(id(1, 0), DIGEST), SessionCheck::Refused(_)));
        assert!(
            matches!(sessions.check_write(id(0, 0), DIGEST), SessionCheck::Refused(_)),
            "numbers begin at 1"
        );
    }

    #[test]
    fn an_idle_session_expires() {
        let mut sessions = Sessions::default();
        sessions.put(NAME, CheckedSession::opened(LogTime(1)));
        assert_eq!(sessions.expired(LogTime(1 + SESSION_TTL.0)), []);
        assert_eq!(sessions.expired(LogTime(2 + SESSION_TTL.0)), [NAME]);
        sessions.remove(NAME);
        assert!(matches!(sessions.check_write(id(1, 0), DIGEST), SessionCheck::Refused(_)));
        assert_eq!(sessions.all.len(), 0);
    }

    /// The maximum number of sessions, opened one microsecond apart. Every tenth has an answer.
    fn full() -> Sessions {
        let mut sessions = Sessions::default();
        for number in 0..u64::from(SESSIONS_MAX.usual) {
            assert_eq!(sessions.session_to_replace(LogTime(u64::MAX), 0, Version4), Ok(None));
            let mut session = CheckedSession::opened(LogTime(number));
            if number.is_multiple_of(10) {
                session.remember(LogTime(number), 1, answer(number));
            }
            sessions.put(Index(number), session);
        }
        sessions
    }

    #[test]
    fn in_version_4_the_longest_idle_session_without_answers_is_replaced_first() {
        let mut sessions = full();
        let later = LogTime(u64::from(SESSIONS_MAX.usual) + IDLE_MIN.0);
        assert_eq!(sessions.session_to_replace(later, 0, Version4), Ok(Some(Index(1))));
        assert_eq!(
            sessions.session_to_replace(later, 1, Version4),
            Ok(None),
            "another one is about to expire"
        );
        for number in (0..u64::from(SESSIONS_MAX.usual)).filter(|number| !number.is_multiple_of(10))
        {
            sessions.put(Index(number), CheckedSession::opened(later));
        }
        assert_eq!(
            sessions.session_to_replace(later, 0, Version4),
            Ok(Some(Index(0))),
            "then one with answers"
        );
    }

    #[test]
    fn in_version_4_a_session_in_use_is_never_replaced() {
        let sessions = full();
        assert_eq!(
            sessions.session_to_replace(LogTime(IDLE_MIN.0), 0, Version4),
            Err(RequestError::Busy)
        );
        assert_eq!(
            sessions.session_to_replace(LogTime(IDLE_MIN.0 + 1), 0, Version4),
            Ok(Some(Index(0)))
        );
        assert_eq!(
            sessions.session_to_replace(LogTime(IDLE_MIN.0 + 2), 0, Version4),
            Ok(Some(Index(1)))
        );
    }

    #[test]
    fn in_version_5_the_longest_idle_session_is_replaced_even_if_it_has_answers() {
        let replaced = full().session_to_replace(LogTime(0), 0, SessionRules::Current);
        assert_eq!(replaced, Ok(Some(Index(0))));
    }

    const FEW: usize = 64;

    /// Opens a session as a shard with room for `FEW` does, and returns the one that has ended.
    fn open(sessions: &mut Sessions, id: u64, owner: u64, clock: u64) -> Option<CheckedSession> {
        let replaced = sessions.least_needed(LogTime(clock), FEW);
        let ended = replaced.and_then(|id| sessions.get(id).cloned());
        replaced.into_iter().for_each(|id| sessions.remove(id));

        let owner = SessionOwner(owner);
        sessions.put(Index(id), CheckedSession { owner, ..CheckedSession::opened(LogTime(clock)) });
        ended
    }

    fn write_in(sessions: &mut Sessions, id: u64, clock: u64) {
        let mut session = sessions.get(Index(id)).expect("the session is open").clone();
        session.floor += session.answers.len() as u64;
        session.answers.clear();
        session.remember(LogTime(clock), session.floor + 1, answer(clock));
        sessions.put(Index(id), session);
    }

    #[test]
    fn a_flood_of_unused_sessions_ends_no_used_one_even_of_the_same_owner() {
        let mut sessions = Sessions::default();
        for id in 0..50 {
            open(&mut sessions, id, 1, id);
            write_in(&mut sessions, id, id);
        }
        for id in 50..500 {
            assert!(open(&mut sessions, id, 1, id).is_none_or(|ended| !ended.has_answers()));
        }
    }

    #[test]
    fn new_sessions_in_a_full_shard_last_until_their_first_write_but_not_for_ever() {
        let mut sessions = Sessions::default();
        for id in 0..100 {
            open(&mut sessions, id, 1, id);
            write_in(&mut sessions, id, id);
        }
        for id in 100..104 {
            assert!(open(&mut sessions, id, 1, id).unwrap().has_answers());
        }

        let ended = open(&mut sessions, 104, 1, 101 + FIRST_WRITE_WAIT.0).unwrap();
        assert_eq!(ended.last_active, LogTime(100));
    }

    #[test]
    fn a_used_session_ends_only_if_no_owner_has_more_and_none_of_its_owner_is_older() {
        for seed in 0..20 {
            let mut rng = crate::primitives::rng::Rng::new(seed);
            let mut sessions = Sessions::default();
            let mut clock = 0;
            for id in 0..400 {
                clock += 1 + rng.below(seed * 50_000 + 1);
                let before = sessions.all.clone();
                let of_owner = |owner| before.values().filter(move |other| other.owner == owner);

                let owner = rng.below(2 + seed * seed) * rng.below(2);
                let ended = open(&mut sessions, id, owner, clock);
                assert_eq!(ended.is_some(), before.len() == FEW, "seed {seed}");
                if let Some(ended) = ended.filter(CheckedSession::has_answers) {
                    let most = before.values().map(|other| of_owner(other.owner).count()).max();
                    assert_eq!(Some(of_owner(ended.owner).count()), most, "seed {seed}");
                    let oldest = of_owner(ended.owner).map(|other| other.last_active).min();
                    assert_eq!(Some(ended.last_active), oldest, "seed {seed}");
                }

                for writer in [id, rng.below(id + 1)] {
                    if rng.below(20) > 0 && sessions.get(Index(writer)).is_some() {
                        write_in(&mut sessions, writer, clock);
                    }
                }
                sessions.check_invariants(LogTime(clock));
            }
        }
    }
}
