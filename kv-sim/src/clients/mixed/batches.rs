//! The mixed client that sends reads, scans and conditional batches to `strong`. It writes each value only once.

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
use crate::clients::client::{Client, Question, Situation};
use crate::clients::operations::strong;

/// The ends of its keys. Transactions write only the first, so that their leases keep most of their keys.
const KEYS: [&str; 5] = ["c", "d", "e", "f", "g"];

#[derive(Clone, Debug)]
pub(crate) struct Batches;

impl Client for Batches {
    fn kinds(&self) -> &'static [&'static str] {
        &["strong: get", "strong: scan", "strong: conditional batch"]
    }

    fn next_request(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Question {
        let (key_at, count) = (|place| key(KEYS[place as usize]), KEYS.len() as u64);
        let (first, freshness) = (rng.below(count), Freshness::Linearizable);
        let (kind, request) = match rng.below(6) {
            0 => ("strong: get", StrongRequest::Get { key: key_at(first), freshness }),
            1 => {
                let (shard, prefix) = (shard(world.testbed), TAG.into());
                let (after, limit) = (first.checked_sub(1).map(key_at), rng.between(1, 9) as u32);
                ("strong: scan", StrongRequest::Scan { shard, prefix, after, limit, freshness })
            }
            _ => {
                let keys = (first..first + rng.between(1, 2)).map(|place| key_at(place % count));
                let operations = keys.map(|key| operation(key, world, rng)).collect();
                ("strong: conditional batch", StrongRequest::Write { operations, session: None })
            }
        };
        Question::Other(kind, strong(request))
    }
}

fn operation(key: Bytes, world: &Situation<'_>, rng: &mut Rng) -> WriteOperation {
    let unchanged = last_written(&key, world).map_or(Condition::Any, Condition::Revision);
    let condition = match rng.below(2) {
        0 => one_of(&[Condition::Absent, Condition::Present, unchanged], rng),
        _ => Condition::Any,
    };
    let value = format!("{}", world.exchanges.len()).into();
    let action = match rng.below(6) {
        0 => Action::Delete,
        1 => Action::Check,
        2 => Action::Put { value, ttl: Some(Micros(rng.between(1_000, 1_000_000))) },
        _ => Action::Put { value, ttl: None },
    };
    WriteOperation { key, condition, action }
}

/// The revision of the last acknowledged batch with this key.
fn last_written(key: &Bytes, world: &Situation<'_>) -> Option<Revision> {
    let latest = world.exchanges.iter().rev();
    latest.filter(|it| it.batch().iter().any(|it| it.key == *key)).find_map(|it| it.revision())
}
