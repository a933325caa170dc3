//! The simulated clients that share one session of `strong`, as the children of a forked process do.
//!
//! In a session, each write has a number, and the store carries out each number at most once. These clients repeat each
//! other's writes, which is allowed. They also give a used number to a different write, which is a mistake. Both can
//! happen while the first write is still open. [`crate::check::numbered_writes`] checks the answers.
//!
//! The clients have no state. They find the session and its numbers in the *exchanges* of the run: all requests so far,
//! with their outcomes.

use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::ShardId;
use kv_core::model::request::strong::{
    Action, Condition, Detail, Freshness, Lifetime, Range, Scope, Session, SessionSeq, Step,
    StrongReply, StrongRequest, Transaction, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::primitives::rng::Rng;

use super::one_of;
use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::history::Exchange;
use crate::clients::operations::strong;

// The kinds under which the history lists the requests.
const OPEN: &str = "strong: open a session";
const NEW: &str = "strong: write in a session";
const REPEATED: &str = "strong: repeated write in a session";
const REUSED: &str = "strong: other write with a used number";

/// The kinds of all requests of these clients.
pub(crate) const KINDS: &[&str] = &[OPEN, NEW, REPEATED, REUSED];

/// The keys have one tag, so they share a shard. No other client uses them.
const KEYS: [&str; 2] = ["{session}a", "{session}b"];

/// Each write *acknowledges* older numbers, which lets the store forget their answers. This many of the latest numbers
/// stay unacknowledged, so that their writes can be repeated.
const UNACKNOWLEDGED: u64 = 4;

#[derive(Clone, Debug)]
pub(super) struct SharedSession;

impl Client for SharedSession {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        KINDS
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        // Until the cluster has a layout, the client assumes a single shard.
        let layout = situation.testbed.layout();
        let shards = layout.map_or(1, |layout| layout.shards.len());
        let Some(used) = latest_session(situation, shards) else {
            let shard = layout.and_then(|layout| layout.shard_of(KEYS[0].as_bytes()));
            let shard = shard.unwrap_or(ShardId(0));
            return ChosenRequest::Other(OPEN, strong(StrongRequest::OpenSession { shard }));
        };

        let unique = situation.unique_number();

        // A quarter of the requests repeat a recent write, a quarter reuse its number, and the others are new writes.
        // If the session has too few writes for the chosen one to exist, the request is a new write, too.
        let earlier = used.writes.get(rng.below(UNACKNOWLEDGED) as usize);
        match (rng.below(4), earlier) {
            (0, Some(earlier)) => ChosenRequest::Other(REPEATED, earlier.exchange.request.clone()),
            (1, Some(earlier)) => {
                ChosenRequest::Other(REUSED, random_write(earlier.number.clone(), unique, rng))
            }
            _ => {
                let last = used.writes.iter().map(|write| write.number.seq).max().unwrap_or(0);
                let acknowledged = last.saturating_sub(UNACKNOWLEDGED);
                let number = SessionSeq { session: used.session, seq: last + 1, acknowledged };
                ChosenRequest::Other(NEW, random_write(number, unique, rng))
            }
        }
    }
}

/// A session, with the writes that were sent in it.
struct UsedSession<'a> {
    session: Session,
    /// The latest write comes first.
    writes: Vec<NumberedWrite<'a>>,
}

struct NumberedWrite<'a> {
    exchange: &'a Exchange,
    number: &'a SessionSeq,
}

/// The session that was opened last; `None` if there is none, or it has ended.
fn latest_session<'a>(situation: &Situation<'a>, shards: usize) -> Option<UsedSession<'a>> {
    let mut writes: Vec<NumberedWrite<'a>> = Vec::new();
    // Go back in time, and collect the writes up to the answer that opened a session.
    for exchange in situation.exchanges.iter().rev().filter(|exchange| exchange.shares_session()) {
        if let Ok(Reply::Strong(StrongReply::Session(id))) = exchange.outcome {
            // A session has an id for each shard. Only the shard of the keys is used, so its id can fill all places.
            let session = Session(vec![id; shards]);
            // Another client may have used the previous session while this one was being opened.
            writes.retain(|write| write.number.session == session);

            let expired = Err(RequestError::Conflict(Conflict::SessionExpired));
            if writes.iter().any(|write| write.exchange.outcome == expired) {
                return None;
            }
            return Some(UsedSession { session, writes });
        }

        if let Some(number) = exchange.session_number() {
            writes.push(NumberedWrite { exchange, number });
        }
    }
    None
}

/// A batch or a transaction that puts a value which contains `unique`.
fn random_write(number: SessionSeq, unique: usize, rng: &mut Rng) -> Request {
    let key = Bytes::from(one_of(&KEYS, rng));
    let session = Some(number);
    let is_batch = rng.below(2) == 0;
    if is_batch {
        let condition = one_of(&[Condition::Any, Condition::Any, Condition::Absent], rng);
        let action = Action::Put { value: format!("{unique}").into(), ttl: None };
        let operations = vec![WriteOperation { key, condition, action }];
        return strong(StrongRequest::Write { operations, session });
    }

    // The value has 500 bytes. With 16 reads of it, the reply is too large for a session to keep it in memory.
    let reads = one_of(&[0, 1, 1, 16], rng);
    let read = Step::Read(Range::of(KeyRange::of_key(&key)));
    let value = Some(format!("{unique:0500}").into());
    let put = Step::Put { key, value, lifetime: Lifetime::Unlimited, previous: Detail::Keys };
    let mut steps = vec![put];
    steps.extend(vec![read; reads]);
    strong(StrongRequest::Transact {
        transaction: Transaction(steps),
        scope: Scope::ALL,
        session,
        freshness: Freshness::Linearizable,
    })
}
