//! Batches: writes to several keys of one partition that take effect together.
//!
//! A batch is one write with one dot. The coordinator stores all of its keys in one log record, and so does each
//! replica that confirms it ([`super::write`]). So a batch that is refused has changed no key, and one that is
//! acknowledged has changed them all. This file checks batches, and reads the keys that come without a context.
//!
//! Left out: isolation. Reads and repairs work key by key, so a client may see a part of a batch that has not been
//! acknowledged.

use alloc::vec::Vec;

use bytes::Bytes;

use super::operation::{Intent, Phase};
use super::{Env, Eventual};
use crate::model::error::{Invalid, RequestError};
use crate::model::message::CorrelationId;
use crate::model::request::Room;
use crate::model::request::check_sizes;
use crate::model::request::eventual::{Basis, EventualReply, EventualRequest, KeyWrite};
use crate::requests::Origin;
use crate::storage::disk::Disk;

/// The maximum number of keys in a batch.
const KEYS_MAX: usize = 128;

/// Checks that these writes can be a batch. Returns the first key.
pub(super) fn check<'a, D>(
    env: &Env<'_, D>,
    writes: &'a [KeyWrite],
) -> Result<&'a Bytes, RequestError> {
    let Some(first) = writes.first().filter(|_| writes.len() <= KEYS_MAX) else {
        return Err(
            Invalid::BatchLength { operations: writes.len() as u64, max: KEYS_MAX as u64 }.into()
        );
    };
    let ring = &env.layout.ring;
    for (number, write) in writes.iter().enumerate() {
        check_sizes(&write.key, 0, env.settings)?;
        if ring.partition_of(&write.key) != ring.partition_of(&first.key) {
            return Err(Invalid::SeveralPartitions { operation: number as u64 }.into());
        }
        if writes[..number].iter().any(|earlier| earlier.key == write.key) {
            return Err(Invalid::RepeatedKey { operation: number as u64 }.into());
        }
    }
    Ok(&first.key)
}

impl Eventual {
    /// Reads all keys of a batch that have no context, in parallel.
    pub(super) fn read_contexts<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        operation.phase = Phase::Contexts;
        let options = operation.options(env.now.mono);
        let writes = operation.intent.writes().iter().enumerate();
        let unread = writes.filter(|(_, write)| write.basis == Basis::ReadFirst);
        let keys: Vec<_> = unread.map(|(number, write)| (number, write.key.clone())).collect();
        for (write, key) in keys {
            self.start(
                env,
                Origin::Batch { correlation, write },
                EventualRequest::Get { key, options },
                None,
                Room::ANY,
            );
        }
    }

    /// Handles the result of one of these reads. After the last one, writes the batch.
    pub(super) fn on_context<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        write: usize,
        result: Result<EventualReply, RequestError>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        match (&mut operation.intent, result) {
            (Intent::Write(writes), Ok(EventualReply::Read { context, .. })) => {
                writes[write].basis = Basis::Context(context);
                if !operation.intent.reads_first() {
                    self.begin_write(env, correlation, None);
                }
            }
            (_, result) => self.finish(env, correlation, result),
        }
    }
}
