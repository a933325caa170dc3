//! What sessions store, under the rules of both cluster versions.

use alloc::vec;

use super::*;
use crate::format::Record;
use crate::format::strong::{Session, SessionWithOwner, WriteId};
use crate::model::error::Invalid;
use crate::model::request::strong::{SESSION_TTL, SessionOwner};
use crate::model::time::Wall;
use crate::strong::sessions::SessionRules;

const OLD: SessionRules = SessionRules::Version4;
const NEW: SessionRules = SessionRules::Current;

/// The session that the first entry opens.
const NAME: Index = Index(1);

impl Machine {
    fn with_session(rules: SessionRules) -> Self {
        let mut machine = Self::new();
        assert_eq!(machine.propose(rules, Change::OpenSession), Ok(StrongReply::Session(NAME)));
        machine
    }

    /// Applies a change as a leader with these rules encodes it.
    fn propose(
        &mut self,
        rules: SessionRules,
        change: Change,
    ) -> Result<StrongReply, RequestError> {
        let command = Command { stamp: self.now, keeps_history: self.keeps_history, change };
        let limits = self.limits();
        let encoded = match rules {
            SessionRules::Version4 => command.encode_with(Some(limits.portion), limits.work_limit),
            SessionRules::Current => command.encode_for_client(limits),
        };
        self.apply_encoded(encoded).answer.unwrap()
    }

    fn reopen(&mut self) {
        self.state = State::open(SHARD, 1, &self.store, &self.disk).unwrap();
    }

    fn session_tag(&self) -> u8 {
        self.store.peek(&store_key::session(SHARD, NAME), &self.disk).unwrap().unwrap()[0]
    }

    fn reply_parts(&self) -> usize {
        self.kinds().into_iter().filter(|kind| *kind == store_key::REPLIES).count()
    }
}

/// Stores a value of this many bytes, and reads it. The write acknowledges all but the one before it.
fn put_and_read(seq: u64, bytes: usize) -> Change {
    let put = Step::Put {
        key: "k".into(),
        value: Some(vec![b'x'; bytes].into()),
        lifetime: Lifetime::Unlimited,
        previous: Detail::Count,
    };
    Change::Transact {
        transaction: Transaction(vec![put, Step::Read(Range::of(KeyRange::of_key(b"k")))]),
        scope: Scope::ALL,
        reply_limit: ReplyLimit::ANY,
        id: Some(WriteId { session: NAME, seq, acknowledged: seq.saturating_sub(2) }),
    }
}

#[test]
fn the_entries_of_version_4_keep_their_meaning_and_their_stored_form() {
    let mut machine = Machine::with_session(OLD);
    let first = machine.propose(OLD, put_and_read(1, 1));
    assert_eq!(machine.propose(OLD, put_and_read(1, 2)), first);
    assert_eq!(machine.propose(OLD, put_and_read(2, 9_000)), Err(Conflict::TooMuchData.into()));
    assert_eq!(machine.session_tag(), Session::TAG);
}

#[test]
fn a_write_can_be_repeated_at_a_leader_that_knows_of_another_version() {
    let mut machine = Machine::with_session(OLD);
    let before = machine.propose(OLD, put_and_read(1, 1)).unwrap();
    let after = machine.propose(NEW, put_and_read(2, 9_000)).unwrap();
    for rules in [NEW, OLD] {
        machine.reopen();
        assert_eq!(machine.propose(rules, put_and_read(1, 1)).as_ref(), Ok(&before));
        assert_eq!(machine.propose(rules, put_and_read(2, 9_000)).as_ref(), Ok(&after));
        let other = machine.propose(rules, put_and_read(2, 1));
        assert_eq!(other, Err(Invalid::ReusedSeq { seq: 2 }.into()));
    }
}

#[test]
fn a_repetition_may_come_with_other_rights_limits_and_acknowledgements() {
    let mut machine = Machine::with_session(NEW);
    let first = machine.propose(NEW, put_and_read(2, 1)).unwrap();
    let Change::Transact { transaction, .. } = put_and_read(2, 1) else { unreachable!() };
    let repetition = Change::Transact {
        transaction,
        scope: Scope(Some(Vec::new())),
        reply_limit: ReplyLimit(1_000),
        id: Some(WriteId { session: NAME, seq: 2, acknowledged: 1 }),
    };
    assert_eq!(machine.propose(NEW, repetition), Ok(first));
}

#[test]
fn a_large_reply_leaves_the_store_when_it_is_acknowledged_or_its_session_ends() {
    let with_large_reply = || {
        let mut machine = Machine::with_session(NEW);
        machine.propose(NEW, put_and_read(1, 1 << 20)).unwrap();
        machine.propose(NEW, put_and_read(2, 1)).unwrap();
        assert_eq!(machine.reply_parts(), 2);
        machine
    };

    let mut acknowledged = with_large_reply();
    acknowledged.propose(NEW, put_and_read(3, 1)).unwrap();
    assert_eq!(acknowledged.reply_parts(), 0);

    let mut expired = with_large_reply();
    expired.tick(SESSION_TTL.0 + 1, FOREVER);
    assert_eq!(expired.reply_parts(), 0);

    let mut recovered = with_large_reply();
    recovered.apply(Change::Resume(Wall(1_000)));
    assert_eq!(recovered.reply_parts(), 0);
}

#[test]
fn a_full_disk_takes_a_new_session_but_no_large_reply() {
    let open = Command { stamp: LogTime(0), keeps_history: false, change: Change::OpenSession };
    assert!(Command::only_deletes(&open.encode_for_client(Machine::new().limits())));

    let mut machine = Machine::with_session(NEW);
    machine.keeps_history = false;
    assert_eq!(machine.propose(NEW, put_and_read(1, 9_000)), Err(RequestError::Full));
    assert_eq!(machine.view().get(b"k"), Ok(None));
}

#[test]
fn a_session_keeps_its_owner_through_writes_and_restarts() {
    let open = |owner| Change::OpenSessionFor { owner: SessionOwner(owner), sessions_max: 32 };
    let mut machine = Machine::new();
    assert_eq!(machine.propose(NEW, open(1)), Ok(StrongReply::Session(NAME)));
    let first = machine.propose(NEW, put_and_read(1, 1)).unwrap();
    assert_eq!(machine.session_tag(), SessionWithOwner::TAG);

    for _ in 0..50 {
        let Ok(StrongReply::Session(session)) = machine.propose(NEW, open(2)) else { panic!() };
        let mut write = put_and_read(1, 1);
        let Change::Transact { id: Some(id), .. } = &mut write else { unreachable!() };
        id.session = session;
        machine.propose(NEW, write).unwrap();
        machine.reopen();
    }
    assert_eq!(machine.state.sessions.ids().count(), 32);
    assert_eq!(machine.propose(NEW, put_and_read(1, 1)), Ok(first));
}
