//! The routine of a counter, a cart and a transfer: read a key, change its value, and write it back.
//!
//! A transfer does that twice: it withdraws from one account, and then deposits in the other.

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

use super::job::{BACKOFF, Next};
use super::ledger::{Ledger, items};
use super::order::Purpose;
use crate::run::answer::outcome_word;
use crate::run::habits::Habits;
use crate::scene::Word;

/// How much a transfer moves.
const AMOUNT: i64 = 10;

#[derive(Clone, Default)]
pub(super) struct Updater {
    /// The position of the key that it changes next.
    position: usize,
    is_depositing: bool,
    /// The item that it adds to a cart.
    item: Option<String>,
    /// The write that it sends next, or has sent. `None` while it reads.
    write: Option<ClientOperation>,
    /// Whether the ledger expects its change.
    is_expected: bool,
    /// Whether an earlier attempt may have worked.
    is_unsure: bool,
    failures: u64,
}

impl Updater {
    pub(super) fn new(position: usize) -> Self {
        Self { position, ..Self::default() }
    }

    pub(super) fn request(&mut self, ledger: &mut Ledger) -> ClientOperation {
        let Some(write) = self.write.clone() else {
            return ClientOperation::get(ledger.keyspace, ledger.key(self.position));
        };
        if !std::mem::replace(&mut self.is_expected, true) {
            ledger.expect(self.change(ledger));
        }
        write
    }

    pub(super) fn answer(
        &mut self,
        outcome: &Outcome,
        took: Micros,
        ledger: &mut Ledger,
        habits: Habits,
    ) -> (Option<Word>, Next) {
        let told = outcome_word(self.write.is_none(), outcome);
        let next = match (outcome, &self.write) {
            (Ok(reply), None) => {
                self.write = Some(self.prepare(reply, ledger, habits));
                return (None, Next::Request);
            }
            // The write that came first may have been its own.
            (Ok(Reply::Strong(StrongReply::Unmet { .. })), _) if self.repeats(habits) => {
                self.give_up(ledger)
            }
            (Ok(Reply::Strong(StrongReply::Unmet { .. })), _) => {
                self.write = None;
                Next::Request
            }
            (Ok(reply), Some(write)) => {
                if let (Reply::Strong(StrongReply::Written { revision, .. }), Some(value)) =
                    (reply, write.value())
                {
                    ledger.note_strong(self.position, *revision, value.clone());
                }
                ledger.confirm(self.change(ledger), self.item.take(), took);
                self.go_on(ledger)
            }
            (Err(error), _) => self.fail(error, ledger, habits),
        };
        (Some(told), next)
    }

    fn change(&self, ledger: &Ledger) -> i64 {
        match ledger.purpose {
            Purpose::Transfer if self.is_depositing => AMOUNT,
            Purpose::Transfer => -AMOUNT,
            _ => 1,
        }
    }

    /// The write that follows from a read.
    fn prepare(&mut self, reply: &Reply, ledger: &mut Ledger, habits: Habits) -> ClientOperation {
        let (values, revision) = read(reply);
        let value = if ledger.purpose == Purpose::Shop {
            // The new item comes first, because the stage shows only the beginning of a value.
            let item = self.item.get_or_insert_with(|| ledger.choose_item()).clone();
            let others = items(&values).into_iter().filter(|other| *other != item);
            [item.clone()].into_iter().chain(others).collect::<Vec<_>>().join(",")
        } else {
            (ledger.number(&values) + self.change(ledger)).to_string()
        };
        let key = ledger.key(self.position);
        if habits.conditional && ledger.keyspace == Keyspace::Strong {
            ClientOperation::strong(key, Verb::PutIf(value.into(), revision))
        } else {
            ClientOperation::put(ledger.keyspace, key, value.into())
        }
    }

    /// Whether a retry sends the same write again.
    fn repeats(&self, habits: Habits) -> bool {
        self.is_unsure && habits.idempotent
    }

    fn fail(&mut self, error: &RequestError, ledger: &mut Ledger, habits: Habits) -> Next {
        self.is_unsure |= self.write.is_some() && matches!(error, RequestError::Unknown(_));
        // Money that has left its account must arrive, however long that takes.
        self.failures += u64::from(self.is_unsure || !self.is_depositing);
        if self.failures > habits.retries {
            return self.give_up(ledger);
        }
        if !self.repeats(habits) {
            self.write = None;
        }
        Next::Pause(BACKOFF)
    }

    fn give_up(&mut self, ledger: &mut Ledger) -> Next {
        if !self.is_unsure && self.is_expected {
            ledger.cancel(self.change(ledger));
        }
        *self = Self::new(self.position);
        Next::Round(BACKOFF)
    }

    /// Follows a saved withdrawal with its deposit. The next transfer takes the money back.
    fn go_on(&mut self, ledger: &Ledger) -> Next {
        if ledger.purpose == Purpose::Transfer && !self.is_depositing {
            *self = Self { is_depositing: true, ..Self::new(1 - self.position) };
            return Next::Request;
        }
        *self = Self::new(self.position);
        Next::Round(Micros(0))
    }
}

/// The values in the answer to a read, and the revision of a strong one.
pub(super) fn read(reply: &Reply) -> (Vec<Bytes>, Option<Revision>) {
    match reply {
        Reply::Eventual(EventualReply::Read { values, .. }) => {
            (values.iter().map(|it| it.value.clone()).collect(), None)
        }
        Reply::Causal(CausalReply::Key(reply)) => {
            (reply.value().cloned().into_iter().collect(), None)
        }
        Reply::Strong(StrongReply::Value { record: Some(record), .. }) => {
            (vec![record.value.clone()], Some(record.revision))
        }
        _ => (Vec::new(), None),
    }
}
