//! Writes of many unrelated keys. Each key succeeds or fails on its own.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kv_core::model::causality::CausalContext;
use kv_core::model::error::RequestError;
use kv_core::model::request::causal::Access;
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use kv_core::model::request::strong::{Action, Condition, WriteOperation};
use kv_core::model::time::Micros;
use kv_core::model::version::Context;

use super::Error;
use super::causal::Causal;
use super::eventual::Eventual;
use super::strong::Strong;
use crate::server::mutex::lock;

/// How many keys are written at once. Those that wait for the same sync share it.
const KEYS_AT_ONCE: usize = 256;

/// A put or a delete.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) key: Bytes,
    /// `None` for a delete.
    pub(crate) value: Option<Bytes>,
    pub(crate) ttl: Option<Micros>,
    /// Whether it leaves the present values, instead of replacing them.
    pub(crate) is_sibling: bool,
}

/// For each key that has failed, the position of its first write that was not confirmed, and why.
pub(crate) type Failures = BTreeMap<usize, Error>;

impl Eventual<'_> {
    /// The writes of one key must follow each other.
    pub(crate) async fn import(self, writes: &[Write]) -> Failures {
        let write = |number: usize| {
            let Write { key, value, ttl, is_sibling } = writes[number].clone();
            let basis =
                if is_sibling { Basis::Context(Context::default()) } else { Basis::ReadFirst };
            let options = QuorumOptions { ttl, ..QuorumOptions::default() };
            let request = match value {
                Some(value) => EventualRequest::Put { key, value, basis, options },
                None => EventualRequest::Delete { key, basis, options },
            };
            async move { Ok(self.bulk().request(request, writes.len()).await.map(drop)?) }
        };
        key_by_key(writes, (0..writes.len()).collect(), write).await
    }
}

impl Causal<'_> {
    /// Each write comes after `context`, which then covers all that have succeeded.
    pub(crate) async fn import(self, writes: &[Write], context: &mut CausalContext) -> Failures {
        let (before, after) = (&context.clone(), &Mutex::new(context));
        let write = |number: usize| async move {
            let Write { key, value, .. } = writes[number].clone();
            let access = value.map_or(Access::Delete, Access::Put);
            let reply = self.access(key, access, before.clone(), None).await?;
            lock(after).merge(&reply.context);
            Ok(())
        };
        key_by_key(writes, (0..writes.len()).collect(), write).await
    }
}

impl Strong<'_> {
    /// The writes of each shard are one batch, if the shard accepts that.
    pub(crate) async fn import(self, writes: &[Write]) -> Failures {
        let (status, mut shards) = (self.0.status(), BTreeMap::<_, Vec<usize>>::new());
        for (number, write) in writes.iter().enumerate() {
            let shard = status.layout.as_ref().and_then(|layout| layout.shard_of(&write.key));
            shards.entry(shard).or_default().push(number);
        }
        let of_shards = stream::iter(shards.into_values()).map(|it| self.import_shard(writes, it));
        of_shards.buffer_unordered(KEYS_AT_ONCE).flat_map(stream::iter).collect().await
    }

    async fn import_shard(self, writes: &[Write], numbers: Vec<usize>) -> Failures {
        let operation = |number: usize| {
            let Write { key, value, ttl, .. } = writes[number].clone();
            let action = value.map_or(Action::Delete, |value| Action::Put { value, ttl });
            WriteOperation { key, action, condition: Condition::Any }
        };
        match self.write(numbers.iter().copied().map(operation).collect(), None, None).await {
            Ok(_) => Failures::new(),
            Err(Error::Request(
                error @ (RequestError::Unknown(_)
                | RequestError::Unavailable(_)
                | RequestError::Busy),
            )) => {
                let keys = numbers.chunk_by(|one, next| writes[*one].key == writes[*next].key);
                keys.map(|of_key| (of_key[0], error.clone().into())).collect()
            }
            // Nothing has changed. The batch is too large, or one write is at fault, which must not fail the others.
            Err(_) => {
                let alone = |number| async move {
                    self.write(vec![operation(number)], None, None).await.map(drop)
                };
                key_by_key(writes, numbers, alone).await
            }
        }
    }
}

/// Carries out the writes at these positions: many keys at once, but those of one key in their order.
async fn key_by_key<F: Future<Output = Result<(), Error>>>(
    writes: &[Write],
    numbers: Vec<usize>,
    write: impl Fn(usize) -> F,
) -> Failures {
    let keys = numbers.chunk_by(|one, next| writes[*one].key == writes[*next].key);
    let (keys, write): (Vec<_>, _) = (keys.map(<[_]>::to_vec).collect(), &write);
    let of_key = |numbers: Vec<usize>| async move {
        for number in numbers {
            if let Err(error) = write(number).await {
                return Some((number, error));
            }
        }
        None
    };
    stream::iter(keys)
        .map(of_key)
        .buffer_unordered(KEYS_AT_ONCE)
        .flat_map(stream::iter)
        .collect()
        .await
}
