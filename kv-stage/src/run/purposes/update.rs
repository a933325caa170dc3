//! The logic of three small applications that clients on the web page can run: a counter, a cart and a transfer.
//!
//! In each round, the client reads a key, changes the value, and writes it back. A transfer does that twice: it
//! withdraws from one account, and then deposits in the other. The reader's choices, the `Habits`, decide whether
//! writes are conditional and how they are retried, and so whether updates get lost or count twice.
//!
//! The caller alternates between [`Updater::request`] and [`Updater::answer`]. Both keep the shared `Ledger` informed:
//! it learns when a change is first sent, when it is acknowledged, and when it has certainly failed.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::RequestError;
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_sim::{ClientOperation, Outcome, Verb};

use super::job::{BACKOFF, Next, Reaction};
use super::ledger::{Ledger, items};
use super::order::Purpose;
use crate::run::answer::outcome_word;
use crate::run::habits::Habits;

/// How much a transfer moves.
const TRANSFER_AMOUNT: i64 = 10;

/// One client's progress through its current change.
#[derive(Clone, Default)]
pub(super) struct Updater {
    /// Which of the ledger's keys is changed next. A transfer has two: the accounts 0 and 1.
    key_position: usize,
    /// Whether a transfer is in its second half.
    is_depositing: bool,
    /// The item that is being added to a cart.
    item: Option<String>,
    /// The write that is sent next, or was sent. `None` while the client reads.
    write: Option<ClientOperation>,
    /// Whether the ledger was told that the change has been sent.
    is_in_ledger: bool,
    /// Whether an earlier attempt has an unknown outcome.
    may_have_worked: bool,
    /// The failed attempts at this change that count towards the limit of retries.
    failures: u64,
}

/// What a read has found.
pub(super) struct Found {
    pub(super) values: Vec<Bytes>,
    /// The revision of the value, if the key is strong and has one.
    pub(super) revision: Option<Revision>,
}

impl Updater {
    pub(super) fn new(key_position: usize) -> Self {
        Self { key_position, ..Self::default() }
    }

    /// The next request: the read, or the write once that is prepared.
    pub(super) fn request(&mut self, ledger: &mut Ledger) -> ClientOperation {
        let Some(write) = self.write.clone() else {
            return ClientOperation::get(ledger.keyspace, ledger.key(self.key_position));
        };

        // The ledger counts a change only once, however often it is sent.
        if !self.is_in_ledger {
            self.is_in_ledger = true;
            ledger.note_sent(self.change(ledger));
        }
        write
    }

    /// Takes the outcome of the last request. Returns what the client shows, and when it goes on.
    pub(super) fn answer(
        &mut self,
        outcome: &Outcome,
        took: Micros,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> Reaction {
        let was_read = self.write.is_none();
        let told = outcome_word(was_read, outcome);
        let next = match (outcome, &self.write) {
            // The read has succeeded, so the write follows.
            (Ok(reply), None) => {
                self.write = Some(self.write_after_read(reply, ledger, habits));
                return Reaction::silent(Next::Request);
            }
            // A repeated write has failed its condition. The client's own earlier attempt may have changed the key, so
            // reading again and making the change anew could apply it twice.
            (Ok(Reply::Strong(StrongReply::Unmet { .. })), _) if self.resends_write(habits) => {
                self.give_up(ledger)
            }
            // Somebody has changed the key since the read, so the client reads again.
            (Ok(Reply::Strong(StrongReply::Unmet { .. })), _) => {
                self.write = None;
                Next::Request
            }
            // The write has succeeded.
            (Ok(reply), Some(write)) => {
                if let Reply::Strong(StrongReply::Written { revision, .. }) = reply
                    && let Some(value) = write.value()
                {
                    ledger.note_strong(self.key_position, *revision, value.clone());
                }
                ledger.note_acknowledged(self.change(ledger), self.item.take(), took);
                self.after_saved_write(ledger)
            }
            (Err(error), _) => self.retry_or_give_up(error, ledger, habits),
        };
        Reaction::tell(told, next)
    }

    /// By how much the next write changes the number under its key.
    fn change(&self, ledger: &Ledger) -> i64 {
        match ledger.purpose {
            Purpose::Transfer if self.is_depositing => TRANSFER_AMOUNT,
            Purpose::Transfer => -TRANSFER_AMOUNT,
            // A counter grows by one. A cart has no number, and only its items are reported.
            _ => 1,
        }
    }

    /// The write that follows from a read.
    fn write_after_read(
        &mut self,
        reply: &Reply,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> ClientOperation {
        let Found { values, revision } = Found::in_reply(reply);
        let value = if ledger.purpose == Purpose::Shop {
            // The new item comes first, because the stage shows only the beginning of a value.
            let item = self.item.get_or_insert_with(|| ledger.choose_item()).clone();
            let mut cart = items(&values);
            cart.retain(|other| *other != item);
            cart.insert(0, item);
            cart.join(",")
        } else {
            (ledger.number(&values) + self.change(ledger)).to_string()
        };

        let key = ledger.key(self.key_position);
        if habits.conditional && ledger.keyspace == Keyspace::Strong {
            ClientOperation::strong(key, Verb::PutIf(value.into(), revision))
        } else {
            ClientOperation::put(ledger.keyspace, key, value.into())
        }
    }

    /// Whether a retry sends the same write again, instead of reading anew. An idempotent client does that after an
    /// unknown outcome: a new read might already show its change, which it would then make a second time.
    fn resends_write(&self, habits: Habits) -> bool {
        self.may_have_worked && habits.idempotent
    }

    /// Retries after a failed request, or gives up if there are no retries left.
    fn retry_or_give_up(
        &mut self,
        error: &RequestError,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> Next {
        if self.write.is_some() && matches!(error, RequestError::Unknown(_)) {
            self.may_have_worked = true;
        }

        // Money that has left its account must arrive, so a deposit that has certainly failed is tried without limit.
        let is_owed_deposit = self.is_depositing && !self.may_have_worked;
        if !is_owed_deposit {
            self.failures += 1;
        }
        if self.failures > habits.retries {
            return self.give_up(ledger);
        }

        if !self.resends_write(habits) {
            self.write = None;
        }
        Next::Pause(BACKOFF)
    }

    /// Ends the round without success. A change that may have worked stays in the ledger.
    fn give_up(&mut self, ledger: &mut Ledger) -> Next {
        if !self.may_have_worked && self.is_in_ledger {
            ledger.note_no_effect(self.change(ledger));
        }
        *self = Self::new(self.key_position);
        Next::Round(BACKOFF)
    }

    /// Goes on after a saved write. A withdrawal is followed by its deposit. After a deposit, `key_position` stays at
    /// that account, so the next transfer moves the money back.
    fn after_saved_write(&mut self, ledger: &Ledger) -> Next {
        if ledger.purpose == Purpose::Transfer && !self.is_depositing {
            let other_account = 1 - self.key_position;
            *self = Self { is_depositing: true, ..Self::new(other_account) };
            return Next::Request;
        }
        *self = Self::new(self.key_position);
        Next::Round(Micros(0))
    }
}

impl Found {
    pub(super) fn in_reply(reply: &Reply) -> Self {
        match reply {
            Reply::Eventual(EventualReply::Read { values, .. }) => {
                let values = values.iter().map(|sibling| sibling.value.clone()).collect();
                Self { values, revision: None }
            }
            Reply::Causal(CausalReply::Key(reply)) => {
                Self { values: Vec::from_iter(reply.value().cloned()), revision: None }
            }
            Reply::Strong(StrongReply::Value { record: Some(record), .. }) => {
                Self { values: vec![record.value.clone()], revision: Some(record.revision) }
            }
            _ => Self { values: Vec::new(), revision: None },
        }
    }
}
