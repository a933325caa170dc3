//! A small application for the clients on the web page, which shows why a lock needs fencing. In each round, a client
//! takes the lock, writes to a resource, works for a while, and writes again.
//!
//! The lock is a strong key with a time to live, its *lease*. The holder never releases the lock, but lets the lease
//! run out. A holder that freezes may wake up after its lease, and overwrite the work of the next holder.
//!
//! *Fencing* prevents that. The revision that took the lock is the holder's *token*, so a later holder has a higher
//! one. The resource is a second key, whose value names the token of its writer. With fencing, a client first reads the
//! resource, and gives up if it finds a higher token there. Otherwise it writes, on the condition that the resource has
//! not changed since the read.
//!
//! The caller alternates between [`Locker::request`] and [`Locker::answer`]. The `Ledger` collects the writes of all
//! clients, and `Habits` has the reader's choices: the lease, and whether to use fencing.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_sim::{ClientOperation, Outcome, Verb};

use super::job::{BACKOFF, Next, Reaction};
use super::ledger::Ledger;
use super::update::Found;
use crate::run::answer::outcome_word;
use crate::run::habits::Habits;
use crate::scene::Tone;

/// How long a holder works between its two writes.
const WORK_TIME: Micros = Micros::from_millis(3_000);

/// The positions of the two keys in the ledger.
const LOCK: usize = 0;
const RESOURCE: usize = 1;

/// One client that competes for the lock.
#[derive(Clone)]
pub(super) struct Locker {
    name: String,
    /// The fencing token, while the client believes that it holds the lock.
    token: Option<u64>,
    /// Whether the first of the round's two writes is done.
    has_written_once: bool,
    check: FencingCheck,
    /// The client's latest token, which the page still shows after the round.
    latest: Option<Holding>,
    writes: GuardedWrites,
}

/// A client's token, and what it has done with it.
#[derive(Clone, Copy)]
pub(super) struct Holding {
    pub(super) token: u64,
    pub(super) last_write: LastWrite,
}

/// What became of the latest write with a token.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum LastWrite {
    NotYet,
    Accepted,
    Refused,
}

/// How many of a client's writes under a lock were accepted, and how many were refused.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct GuardedWrites {
    pub(crate) accepted: u32,
    pub(crate) refused: u32,
}

/// How far the read that precedes a write to the resource has come.
#[derive(Clone, Copy)]
enum FencingCheck {
    /// The resource has not been read for this write. Without fencing, it never is.
    Unchecked,
    /// The read is under way.
    Checking,
    /// The resource had no higher token at this revision. `None` means that it had no value.
    Checked(Option<Revision>),
}

impl Locker {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            token: None,
            has_written_once: false,
            check: FencingCheck::Unchecked,
            latest: None,
            writes: GuardedWrites::default(),
        }
    }

    pub(super) fn has_token(&self) -> bool {
        self.token.is_some()
    }

    pub(super) fn latest(&self) -> Option<Holding> {
        self.latest
    }

    pub(super) fn writes(&self) -> GuardedWrites {
        self.writes
    }

    /// The next request: an attempt to take the lock, a read of the resource, or a write to it.
    pub(super) fn request(&mut self, ledger: &Ledger, habits: Habits) -> ClientOperation {
        let Some(token) = self.token else {
            // A claim writes the lock's key with a time to live, but only if the key is absent.
            let claim = Verb::Claim(self.name.clone().into(), Micros::from_millis(habits.lease_ms));
            return ClientOperation::strong(ledger.key(LOCK), claim);
        };

        let key = ledger.key(RESOURCE);
        let value = Bytes::from(format!("#{token} {}", self.name));
        match self.check {
            FencingCheck::Checked(revision) => {
                ClientOperation::strong(key, Verb::PutIf(value, revision))
            }
            _ if habits.fencing => {
                self.check = FencingCheck::Checking;
                ClientOperation::get(Keyspace::Strong, key)
            }
            _ => ClientOperation::put(Keyspace::Strong, key, value),
        }
    }

    /// Takes the outcome of the last request. Returns what the client shows, and when it goes on.
    pub(super) fn answer(
        &mut self,
        outcome: &Outcome,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> Reaction {
        let was_checking = matches!(self.check, FencingCheck::Checking);
        self.check = FencingCheck::Unchecked;

        let Ok(reply) = outcome else {
            return Reaction::tell(outcome_word(was_checking, outcome), Next::Pause(BACKOFF));
        };
        // A client without a token has tried to take the lock.
        let Some(token) = self.token else { return self.after_lock_attempt(reply) };

        match reply {
            Reply::Strong(StrongReply::Written { revision, .. }) => {
                ledger.note_guarded(*revision, token);
                self.after_write(token, habits)
            }
            // The resource has changed since the check, so it is checked again.
            Reply::Strong(StrongReply::Unmet { .. }) => Reaction::silent(Next::Request),
            // Any other reply answers the read of the resource.
            _ => self.after_check(Found::in_reply(reply), token, ledger, habits),
        }
    }

    /// Reacts to an attempt to take the lock.
    fn after_lock_attempt(&mut self, reply: &Reply) -> Reaction {
        let Reply::Strong(StrongReply::Written { revision, .. }) = reply else {
            // Another client holds the lock.
            return Reaction::tell(Tone::Plain.word("taken"), Next::Pause(BACKOFF));
        };

        let token = revision.0;
        self.token = Some(token);
        self.latest = Some(Holding { token, last_write: LastWrite::NotYet });
        Reaction::tell(Tone::New.word(format!("token {token}")), Next::Request)
    }

    /// Reacts to an accepted write: the first is followed by work, and the second ends the round.
    fn after_write(&mut self, token: u64, habits: Habits) -> Reaction {
        self.latest = Some(Holding { token, last_write: LastWrite::Accepted });
        self.writes.accepted += 1;

        if self.has_written_once {
            return Reaction::tell(Tone::New.word("saved"), self.end_round(habits));
        }
        self.has_written_once = true;
        Reaction::silent(Next::Pause(WORK_TIME))
    }

    /// Reacts to a read of the resource. The client gives up if the resource names a higher token than its own.
    fn after_check(
        &mut self,
        resource: Found,
        token: u64,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> Reaction {
        let stored_token = resource.values.first().and_then(|value| token_of(value));
        let has_later_holder_written = stored_token.is_some_and(|stored| stored > token);
        if has_later_holder_written {
            ledger.note_refusal();
            self.latest = Some(Holding { token, last_write: LastWrite::Refused });
            self.writes.refused += 1;
            return Reaction::tell(Tone::Failed.word("refused"), self.end_round(habits));
        }

        self.check = FencingCheck::Checked(resource.revision);
        Reaction::silent(Next::Request)
    }

    /// Ends the round, and stays away for long enough that others can take the lock.
    fn end_round(&mut self, habits: Habits) -> Next {
        self.token = None;
        self.has_written_once = false;
        Next::Round(Micros::from_millis(habits.lease_ms))
    }
}

/// The token in a value such as `#7 Ann`.
fn token_of(value: &[u8]) -> Option<u64> {
    let text = str::from_utf8(value).ok()?;
    let digits = text.strip_prefix('#')?.split(' ').next()?;
    digits.parse().ok()
}
