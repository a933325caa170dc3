//! Imports a list of writes into one of the three keyspaces. Each key succeeds or fails on its own.
//!
//! Many keys are written at once, so that they share syncs. One key may have several writes, which must be next to each
//! other in the list. They are carried out in order, up to the first that fails. The caller learns the index of that
//! write in the list. Siblings are checked against the limits first, so that a key does not lose its values for a part
//! of them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::request::causal::Access;
use kv_core::model::request::eventual::{
    BATCH_KEYS_MAX, Basis, EventualRequest, KeyWrite, QuorumOptions,
};
use kv_core::model::request::strong::{Action, Condition, WriteOperation};
use kv_core::model::request::{SIBLINGS_BYTES_MAX, check_sizes};
use kv_core::model::settings::{Setting, Settings};
use kv_core::model::time::Micros;
use kv_core::model::version::Context;

use super::causal::{Causal, CausalImport};
use super::eventual::Eventual;
use super::strong::Strong;
use super::{DEFAULT_TIMEOUT, Error, NO_SESSION};
use crate::server::mutex::lock;

/// How many keys are written at once. Those that wait for the same sync share it.
const KEYS_AT_ONCE: usize = 256;

/// The most bytes of values in one batch of `eventual`. Larger batches would save little.
const BATCH_BYTES_MAX: u64 = 64 << 10;

/// A put or a delete.
#[derive(Clone, Debug)]
pub(crate) struct ImportWrite {
    pub(crate) key: Bytes,
    /// `None` for a delete.
    pub(crate) value: Option<Bytes>,
    pub(crate) ttl: Option<Micros>,
    /// Whether the write keeps the present values as siblings, instead of replacing them.
    pub(crate) is_sibling: bool,
}

/// For each key that has failed, the index of its first write that was not confirmed, and why.
pub(crate) type Failures = BTreeMap<usize, Error>;

impl Eventual<'_> {
    /// Carries out the writes. Those of one key must be next to each other in the list.
    pub(crate) async fn import(self, writes: &[ImportWrite]) -> Failures {
        stream::iter(self.batches_of(writes))
            .map(|indexes| self.import_batch(writes, indexes))
            .buffer_unordered(KEYS_AT_ONCE)
            .flat_map(stream::iter)
            .collect()
            .await
    }

    /// Divides the indexes of the writes into lists that each concern one partition, and fit into a batch.
    ///
    /// A batch names each key only once. So the writes of a key that has several make a list of their own.
    fn batches_of(self, writes: &[ImportWrite]) -> Vec<Vec<usize>> {
        let status = self.service.status();
        let bytes_max = self.service.value_bytes_max().min(BATCH_BYTES_MAX);

        let mut batches = Vec::new();
        let mut open_by_partition = BTreeMap::<_, OpenBatch>::new();
        let all: Vec<usize> = (0..writes.len()).collect();
        for of_key in all.chunk_by(|one, next| writes[*one].key == writes[*next].key) {
            let &[index] = of_key else {
                batches.push(of_key.to_vec());
                continue;
            };

            let ImportWrite { key, value, .. } = &writes[index];
            let bytes = value.as_ref().map_or(0, Bytes::len) as u64;
            let partition = status.layout.as_ref().map(|layout| layout.ring.partition_of(key));
            let open = open_by_partition.entry(partition).or_default();
            let is_full = open.indexes.len() == BATCH_KEYS_MAX || bytes_max < open.bytes + bytes;
            if is_full && !open.indexes.is_empty() {
                batches.push(std::mem::take(open).indexes);
            }
            open.indexes.push(index);
            open.bytes += bytes;
        }

        batches.extend(open_by_partition.into_values().map(|open| open.indexes));
        batches
    }

    /// Carries out the writes at these indexes, which are all in one partition: as one batch, or else key by key.
    async fn import_batch(self, writes: &[ImportWrite], indexes: Vec<usize>) -> Failures {
        let write_together = |indexes: &[usize]| {
            let batch = indexes.iter().map(|index| writes[*index].for_eventual()).collect();
            let request =
                EventualRequest::Batch { writes: batch, options: QuorumOptions::default() };
            async move {
                // A bulk request is tried again if it has changed nothing. The list's length chooses how it is retried.
                self.bulk().request(request, writes.len()).await?;
                Ok(())
            }
        };

        let has_several_keys =
            indexes.iter().any(|index| writes[*index].key != writes[indexes[0]].key);
        if has_several_keys
            && let Some(failures) =
                outcome_of_batch(writes, &indexes, write_together(&indexes).await)
        {
            return failures;
        }

        if !has_several_keys
            && let Some(&first) = indexes.first()
            && let Err(error) = check_siblings(
                &writes[first..first + indexes.len()],
                &self.service.status().settings,
            )
        {
            return Failures::from([(first, error.into())]);
        }
        key_by_key(writes, indexes, |index| write_together(&[index])).await
    }
}

/// Refuses the writes of one key if a limit would stop them among the siblings.
fn check_siblings(writes: &[ImportWrite], settings: &Settings) -> Result<(), RequestError> {
    let size = |write: &ImportWrite| write.value.as_ref().map_or(0, Bytes::len);

    // Each group begins with a write that replaces all values.
    for group in writes.chunk_by(|_, next| next.is_sibling).filter(|group| group.len() > 1) {
        for write in group {
            check_sizes(&write.key, size(write) as u64, settings)?;
        }

        let siblings = group.len() as u64;
        let bytes: usize = group.iter().map(size).sum();
        if settings.get(Setting::SiblingsMax) < siblings || SIBLINGS_BYTES_MAX < bytes {
            return Err(Conflict::TooManySiblings { siblings }.into());
        }
    }
    Ok(())
}

/// A batch of `eventual` that may take more writes.
#[derive(Default)]
struct OpenBatch {
    indexes: Vec<usize>,
    /// The size of its values.
    bytes: u64,
}

impl ImportWrite {
    fn for_eventual(&self) -> KeyWrite {
        let Self { key, value, ttl, is_sibling } = self.clone();
        // A write replaces the values that its basis has seen: none for an empty context, and all for `ReadFirst`.
        let basis = if is_sibling { Basis::Context(Context::default()) } else { Basis::ReadFirst };
        KeyWrite { key, value, basis, ttl }
    }
}

impl Causal<'_> {
    /// Carries out the writes, each causally after the context in `done`, and adds those that succeed to `done`.
    pub(crate) async fn import(self, writes: &[ImportWrite], done: &mut CausalImport) -> Failures {
        // The writes run concurrently, so they add their replies through a mutex.
        let initial_context = &done.context.clone();
        let done = &Mutex::new(done);

        let write_at = |index: usize| async move {
            let ImportWrite { key, value, .. } = writes[index].clone();
            let access = value.map_or(Access::Delete, Access::Put);

            // A write must win over the previous one of its key, even if another replica takes it.
            let follows_another = index > 0 && writes[index - 1].key == key;
            let context =
                if follows_another { lock(done).context.clone() } else { initial_context.clone() };

            let reply = self.access(key, access, context, DEFAULT_TIMEOUT).await?;
            lock(done).add(&reply, self.copies_wanted(reply.shard));
            Ok(())
        };
        key_by_key(writes, (0..writes.len()).collect(), write_at).await
    }
}

impl Strong<'_> {
    /// Carries out the writes. Those of each shard are one batch, if the shard accepts that.
    pub(crate) async fn import(self, writes: &[ImportWrite]) -> Failures {
        let status = self.service.status();
        let mut indexes_by_shard = BTreeMap::<_, Vec<usize>>::new();
        for (index, write) in writes.iter().enumerate() {
            let shard = status.layout.as_ref().and_then(|layout| layout.shard_of(&write.key));
            indexes_by_shard.entry(shard).or_default().push(index);
        }

        stream::iter(indexes_by_shard.into_values())
            .map(|indexes| self.import_shard(writes, indexes))
            .buffer_unordered(KEYS_AT_ONCE)
            .flat_map(stream::iter)
            .collect()
            .await
    }

    /// Carries out the writes at these indexes, which are all in one shard: as one batch, or else key by key.
    async fn import_shard(self, writes: &[ImportWrite], indexes: Vec<usize>) -> Failures {
        let operation = |index: usize| {
            let ImportWrite { key, value, ttl, .. } = writes[index].clone();
            let action = value.map_or(Action::Delete, |value| Action::Put { value, ttl });
            WriteOperation { key, action, condition: Condition::Any }
        };

        let batch = indexes.iter().copied().map(operation).collect();
        let written = self.write(batch, NO_SESSION, DEFAULT_TIMEOUT).await.map(drop);
        if let Some(failures) = outcome_of_batch(writes, &indexes, written) {
            return failures;
        }

        let write_alone = |index| async move {
            self.write(vec![operation(index)], NO_SESSION, DEFAULT_TIMEOUT).await.map(drop)
        };
        key_by_key(writes, indexes, write_alone).await
    }
}

/// The failures of a batch with the writes at these indexes. `None` if the writes should be tried key by key instead.
fn outcome_of_batch(
    writes: &[ImportWrite],
    indexes: &[usize],
    written: Result<(), Error>,
) -> Option<Failures> {
    match written {
        Ok(()) => Some(Failures::new()),
        // No single write is at fault, so every key fails for the same reason.
        Err(Error::Request(
            error @ (RequestError::Unknown(_) | RequestError::Unavailable(_) | RequestError::Busy),
        )) => {
            let by_key = indexes.chunk_by(|one, next| writes[*one].key == writes[*next].key);
            Some(by_key.map(|key_indexes| (key_indexes[0], error.clone().into())).collect())
        }
        // Nothing has changed. The batch is too large, or one write is at fault, which must not fail the others.
        Err(_) => None,
    }
}

/// Carries out the writes at these indexes: many keys at once, but those of one key in their order.
async fn key_by_key<Writing: Future<Output = Result<(), Error>>>(
    writes: &[ImportWrite],
    indexes: Vec<usize>,
    write_at: impl Fn(usize) -> Writing,
) -> Failures {
    let indexes_by_key: Vec<Vec<usize>> = indexes
        .chunk_by(|one, next| writes[*one].key == writes[*next].key)
        .map(<[usize]>::to_vec)
        .collect();

    // A key stops at its first failure.
    let write_at = &write_at;
    let write_key = |indexes: Vec<usize>| async move {
        for index in indexes {
            if let Err(error) = write_at(index).await {
                return Some((index, error));
            }
        }
        None
    };

    stream::iter(indexes_by_key)
        .map(write_key)
        .buffer_unordered(KEYS_AT_ONCE)
        // Each key gives an `Option`, so this keeps only the failures.
        .flat_map(stream::iter)
        .collect()
        .await
}
