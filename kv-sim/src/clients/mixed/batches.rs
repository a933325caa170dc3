//! The simulated client that sends reads, scans and conditional batches to `strong`.
//!
//! A batch writes one or two keys atomically, if all its conditions hold. The client uses a few keys in the same shard
//! as the clients that send transactions, so that their requests conflict. It writes each value only once, so a checker
//! can tell which batch a read has seen. The history records each request and its outcome as an *exchange*.

use alloc::format;

use bytes::Bytes;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Action, Condition, Freshness, StrongRequest, WriteOperation,
};
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;

use super::one_of;
use super::transactions::{TAG, key, shard};
use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::operations::strong;

/// The suffixes of the client's keys. Transactions also write `c`, but not the others. More overlap would let batches
/// overwrite most of the keys that transactions have attached to leases.
const KEYS: [&str; 5] = ["c", "d", "e", "f", "g"];

// The kinds under which the history lists the requests.
const GET: &str = "strong: get";
const SCAN: &str = "strong: scan";
const BATCH: &str = "strong: conditional batch";

/// The client that sends batches.
#[derive(Clone, Debug)]
pub struct Batches;

impl Client for Batches {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[GET, SCAN, BATCH]
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        let key_count = KEYS.len() as u64;
        let key_at = |position| key(KEYS[position as usize]);
        let first = rng.below(key_count);
        let freshness = Freshness::Linearizable;

        // Of six requests, one is a read, one is a scan and four are batches. Each begins at the key `first`.
        match rng.below(6) {
            0 => ChosenRequest::Other(
                GET,
                strong(StrongRequest::Get { key: key_at(first), freshness }),
            ),
            1 => {
                let scan = StrongRequest::Scan {
                    shard: shard(situation.testbed),
                    prefix: TAG.into(),
                    after: first.checked_sub(1).map(key_at),
                    limit: rng.between(1, 9) as u32,
                    freshness,
                };
                ChosenRequest::Other(SCAN, strong(scan))
            }
            _ => {
                let batch_keys = rng.between(1, 2);
                let keys = (first..first + batch_keys).map(|position| key_at(position % key_count));
                let operations = keys.map(|key| random_operation(key, situation, rng)).collect();
                ChosenRequest::Other(
                    BATCH,
                    strong(StrongRequest::Write { operations, session: None }),
                )
            }
        }
    }
}

/// A random operation on a key. About half of them have a condition.
fn random_operation(key: Bytes, situation: &Situation<'_>, rng: &mut Rng) -> WriteOperation {
    // This condition holds if nobody has changed the key since the last batch. Before any batch, it always holds.
    let unchanged =
        last_batch_revision(&key, situation).map_or(Condition::Any, Condition::Revision);
    let condition = if rng.below(2) == 0 {
        one_of(&[Condition::Absent, Condition::Present, unchanged], rng)
    } else {
        Condition::Any
    };

    let value = format!("{}", situation.unique_number()).into();
    let action = match rng.below(6) {
        0 => Action::Delete,
        1 => Action::Check,
        2 => Action::Put { value, ttl: Some(Micros(rng.between(1_000, 1_000_000))) },
        _ => Action::Put { value, ttl: None },
    };
    WriteOperation { key, condition, action }
}

/// The revision of the last acknowledged batch with this key.
fn last_batch_revision(key: &Bytes, situation: &Situation<'_>) -> Option<Revision> {
    situation
        .exchanges
        .iter()
        .rev()
        .filter(|exchange| exchange.batch().iter().any(|operation| operation.key == *key))
        .find_map(|exchange| exchange.revision())
}
