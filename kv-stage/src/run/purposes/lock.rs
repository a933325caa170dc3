//! The routine of a lock: take it, write to the resource, work for a while, and write again.
//!
//! The lock is a key with a time to live, its lease, which the holder lets run out. The revision that took the lock is
//! the fencing token. The resource is a second key, whose value names the token of its writer. With fencing, a write
//! requires that this token is not higher, and that the resource has not changed since that was checked.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_sim::{ClientOperation, Outcome, Verb};

use super::job::{BACKOFF, Next};
use super::ledger::Ledger;
use super::update::read;
use crate::run::answer::outcome_word;
use crate::run::habits::Habits;
use crate::scene::{Tone, Word};

/// How long a holder works between its two writes.
const WORK: Micros = Micros::from_millis(3_000);

#[derive(Clone)]
pub(super) struct Locker {
    name: String,
    /// `Some` while it believes that it holds the lock.
    token: Option<u64>,
    has_worked: bool,
    step: Step,
    /// Its latest token, and whether its latest write with that was accepted.
    latest: Option<(u64, Option<bool>)>,
    /// How many of its writes were accepted, and how many refused.
    writes: (u32, u32),
}

/// How far a write to the resource has come.
#[derive(Clone, Copy)]
enum Step {
    Unchecked,
    Checking,
    /// The resource had no higher token at this revision.
    Checked(Option<Revision>),
}

impl Locker {
    pub(super) fn new(name: &str) -> Self {
        let (name, step) = (name.into(), Step::Unchecked);
        Self { name, token: None, has_worked: false, step, latest: None, writes: (0, 0) }
    }

    pub(super) fn holds(&self) -> bool {
        self.token.is_some()
    }

    pub(super) fn latest(&self) -> Option<(u64, Option<bool>)> {
        self.latest
    }

    pub(super) fn writes(&self) -> (u32, u32) {
        self.writes
    }

    pub(super) fn request(&mut self, ledger: &Ledger, habits: Habits) -> ClientOperation {
        let Some(token) = self.token else {
            let claim = Verb::Claim(self.name.clone().into(), Micros::from_millis(habits.lease_ms));
            return ClientOperation::strong(ledger.key(0), claim);
        };
        let (key, value) = (ledger.key(1), Bytes::from(format!("#{token} {}", self.name)));
        match self.step {
            Step::Checked(revision) => ClientOperation::strong(key, Verb::PutIf(value, revision)),
            _ if habits.fencing => {
                self.step = Step::Checking;
                ClientOperation::get(Keyspace::Strong, key)
            }
            _ => ClientOperation::put(Keyspace::Strong, key, value),
        }
    }

    pub(super) fn answer(
        &mut self,
        outcome: &Outcome,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> (Option<Word>, Next) {
        let step = std::mem::replace(&mut self.step, Step::Unchecked);
        match (outcome, self.token) {
            (Err(_), _) => {
                (Some(outcome_word(matches!(step, Step::Checking), outcome)), Next::Pause(BACKOFF))
            }
            (Ok(Reply::Strong(StrongReply::Written { revision, .. })), None) => {
                (self.token, self.latest) = (Some(revision.0), Some((revision.0, None)));
                (Some(Tone::New.word(format!("token {}", revision.0))), Next::Request)
            }
            (Ok(_), None) => (Some(Tone::Plain.word("taken")), Next::Pause(BACKOFF)),
            (Ok(Reply::Strong(StrongReply::Written { revision, .. })), Some(token)) => {
                ledger.note_guarded(*revision, token);
                (self.latest, self.writes.0) = (Some((token, Some(true))), self.writes.0 + 1);
                if std::mem::replace(&mut self.has_worked, true) {
                    (Some(Tone::New.word("saved")), self.leave(habits))
                } else {
                    (None, Next::Pause(WORK))
                }
            }
            (Ok(Reply::Strong(StrongReply::Unmet { .. })), Some(_)) => (None, Next::Request),
            (Ok(reply), Some(token)) => {
                let (values, revision) = read(reply);
                if values.first().and_then(|value| token_of(value)) > Some(token) {
                    ledger.note_refusal();
                    (self.latest, self.writes.1) = (Some((token, Some(false))), self.writes.1 + 1);
                    return (Some(Tone::Failed.word("refused")), self.leave(habits));
                }
                self.step = Step::Checked(revision);
                (None, Next::Request)
            }
        }
    }

    /// Ends its round, and stays away for long enough to give others a turn.
    fn leave(&mut self, habits: Habits) -> Next {
        (self.token, self.has_worked) = (None, false);
        Next::Round(Micros::from_millis(habits.lease_ms))
    }
}

fn token_of(value: &[u8]) -> Option<u64> {
    str::from_utf8(value).ok()?.strip_prefix('#')?.split(' ').next()?.parse().ok()
}
