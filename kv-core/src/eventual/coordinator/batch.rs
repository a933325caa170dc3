//! Batches: writes to several keys of one partition that take effect together.
//!
//! A batch is one write, and so has one *dot*, the name of a write. The coordinator stores all of its keys in one log
//! record, and so does each replica that confirms it ([`super::write`]). So a batch that is refused has changed no key,
//! and one that is acknowledged has changed them all. This file checks batches.
//!
//! Left out: isolation. Reads and repairs work key by key, so a client may see a part of a batch that has not been
//! acknowledged.

use bytes::Bytes;

use crate::eventual::Env;
use crate::model::error::{Invalid, RequestError};
use crate::model::request::check_sizes;
use crate::model::request::eventual::{BATCH_KEYS_MAX, KeyWrite};

/// Checks that these writes can be a batch. Returns the first key.
pub(super) fn check<'a>(env: &Env<'_>, writes: &'a [KeyWrite]) -> Result<&'a Bytes, RequestError> {
    if writes.is_empty() || writes.len() > BATCH_KEYS_MAX {
        let operations = writes.len() as u64;
        return Err(Invalid::BatchLength { operations, max: BATCH_KEYS_MAX as u64 }.into());
    }

    let first = &writes[0];
    let ring = &env.layout.ring;
    for (index, write) in writes.iter().enumerate() {
        // The caller checks the size of all values together.
        let value_bytes = 0;
        check_sizes(&write.key, value_bytes, env.settings)?;
        if ring.partition_of(&write.key) != ring.partition_of(&first.key) {
            return Err(Invalid::SeveralPartitions { operation: index as u64 }.into());
        }
        if writes[..index].iter().any(|earlier| earlier.key == write.key) {
            return Err(Invalid::RepeatedKey { operation: index as u64 }.into());
        }
    }
    Ok(&first.key)
}
