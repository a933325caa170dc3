//! Which shard a request is for, and whether it is valid whatever that shard contains.
//!
//! Both are decided when a request arrives, from the request, the layout and the settings alone. No request can span
//! shards, so all keys and leases that it names must belong to the same one. A key's hash selects its shard. If the key
//! begins with a *tag*, such as `{cart}`, only the tag is hashed, so that related keys can share a shard.

use alloc::vec::Vec;

use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, Invalid, RequestError};
use crate::model::id::{LeaseId, Revision, ShardId};
use crate::model::request::strong::{
    Action, LEASE_TTL_MAX, LeaseAction, Lifetime, OPERATIONS_MAX, PAGE_MAX, SessionSeq, Step,
    StrongRequest, TTL_MAX, Transaction, WriteOperation,
};
use crate::model::ring::tag;
use crate::model::settings::{STRONG_KEY_BYTES_MAX, Setting};
use crate::model::time::Micros;
use crate::strong::Env;

/// How many bytes a batch may have beyond one value of the maximum size, mainly for its keys.
const BATCH_EXTRA: u64 = 64 << 10;

/// What a request does with a key, which decides how long the key may be.
#[derive(Clone, Copy)]
enum KeyUse {
    /// The request writes a value under the key, so the key must obey the current setting.
    NewValue,
    /// The request reads or deletes the key, or changes its lifetime. That must stay possible for existing keys after
    /// the setting was lowered.
    Existing,
}

/// The one shard that a request concerns.
pub(super) fn shard_of(env: &Env<'_>, request: &StrongRequest) -> Result<ShardId, RequestError> {
    let count = env.layout.shards.len() as u64;
    let shard = match request {
        StrongRequest::Get { key, .. } => env.layout.shard_of(key),
        StrongRequest::Write { operations, .. } => {
            common_shard(operations.iter().map(|operation| env.layout.shard_of(&operation.key)))?
        }
        StrongRequest::Transact { transaction, .. } => {
            Some(shard_of_transaction(env, transaction)?)
        }
        StrongRequest::Lease { id, .. } => shard_of_lease(env, *id),
        StrongRequest::Scan { shard, .. }
        | StrongRequest::Range { shard, .. }
        | StrongRequest::Watch { shard, .. }
        | StrongRequest::ChangesOf { shard, .. }
        | StrongRequest::Deletion { shard, .. }
        | StrongRequest::OpenSession { shard }
        | StrongRequest::OpenSessionFor { shard, .. }
        | StrongRequest::Leases { shard, .. }
        | StrongRequest::Compact { shard, .. }
        | StrongRequest::Advance { shard, .. }
        | StrongRequest::MoveLeader { shard, .. }
        | StrongRequest::Pin { shard, .. }
        | StrongRequest::Leader { shard } => Some(*shard),
    };

    match shard {
        Some(shard) if u64::from(shard.0) < count => Ok(shard),
        _ => Err(Invalid::UnknownShard { shards: count }.into()),
    }
}

fn shard_of_transaction(env: &Env<'_>, transaction: &Transaction) -> Result<ShardId, Invalid> {
    if env.layout.shards.len() == 1 {
        return Ok(ShardId(0));
    }

    let of_ranges = transaction.ranges().map(|access| shard_of_range(env, &access.keys));
    let of_leases = transaction.leases().map(|lease| shard_of_lease(env, lease));
    // `None` means that the ranges themselves span shards.
    common_shard(of_ranges.chain(of_leases))?.ok_or(Invalid::SeveralShards)
}

/// A range lies in one shard only if it is a single key, or if all its keys have the same tag.
fn shard_of_range(env: &Env<'_>, keys: &KeyRange) -> Option<ShardId> {
    let prefix = keys.prefix();
    let is_in_one_shard = keys.only_key().is_some() || tag(&prefix).is_some();
    if is_in_one_shard { env.layout.shard_of(&prefix) } else { None }
}

/// A lease belongs to the shard whose number is its id modulo the number of shards.
fn shard_of_lease(env: &Env<'_>, lease: LeaseId) -> Option<ShardId> {
    let number = lease.0.checked_rem(env.layout.shards.len() as u64)?;
    Some(ShardId(number as u32))
}

/// The shard that all keys, ranges or leases of a request have in common. `None` stands for a range that spans shards,
/// or for a layout without any. An empty request goes to the first shard.
fn common_shard(
    mut shards: impl Iterator<Item = Option<ShardId>>,
) -> Result<Option<ShardId>, Invalid> {
    let first = shards.next().unwrap_or(Some(ShardId(0)));
    if shards.all(|shard| shard == first) { Ok(first) } else { Err(Invalid::SeveralShards) }
}

/// Rejects a request that is invalid whatever the shard contains.
pub(super) fn check(env: &Env<'_>, request: &StrongRequest) -> Result<(), RequestError> {
    match request {
        StrongRequest::Get { key, .. } => check_key(env, key, KeyUse::Existing),
        StrongRequest::Write { operations, session } => {
            if !(1..=OPERATIONS_MAX).contains(&operations.len()) {
                return Err(Invalid::BatchLength {
                    operations: operations.len() as u64,
                    max: OPERATIONS_MAX as u64,
                }
                .into());
            }
            check_session(env, session.as_ref())?;
            check_operations(env, operations)
        }
        StrongRequest::Transact { transaction, session, .. } => {
            check_session(env, session.as_ref())?;
            check_transaction(env, transaction)
        }
        StrongRequest::Lease { id, action: LeaseAction::Grant(ttl), .. }
            if id.0 == 0 || ttl.0 == 0 || LEASE_TTL_MAX < *ttl =>
        {
            Err(Invalid::Lease.into())
        }
        StrongRequest::Advance { revision, .. } if Revision::JUMP_END <= *revision => {
            Err(Invalid::Revision.into())
        }
        StrongRequest::Scan { limit, .. } if (1..=PAGE_MAX).contains(limit) => Ok(()),
        // Unlike a scan, a watch may have a limit of zero. It then only asks whether its changes are still kept.
        StrongRequest::Watch { limit, .. } if *limit <= PAGE_MAX => Ok(()),
        StrongRequest::Scan { limit, .. } | StrongRequest::Watch { limit, .. } => {
            Err(Invalid::PageLimit { limit: *limit, max: PAGE_MAX }.into())
        }
        _ => Ok(()),
    }
}

/// Checks that a session has one id for each shard. A session with another number of ids is from another cluster.
fn check_session(env: &Env<'_>, session: Option<&SessionSeq>) -> Result<(), RequestError> {
    match session {
        Some(name) if name.session.0.len() != env.layout.shards.len() => {
            Err(Conflict::ForeignSession.into())
        }
        _ => Ok(()),
    }
}

fn check_transaction(env: &Env<'_>, transaction: &Transaction) -> Result<(), RequestError> {
    transaction.check_shape()?;
    for step in &transaction.0 {
        if let Step::Put { key, value, lifetime, .. } = step {
            let ttl = if let Lifetime::Ttl(ttl) = lifetime { Some(*ttl) } else { None };
            // A put without a value keeps the value that the key has.
            let key_use = if value.is_some() { KeyUse::NewValue } else { KeyUse::Existing };
            check_key(env, key, key_use)?;
            check_value(env, value.as_deref().unwrap_or_default(), ttl)?;
        }
    }
    check_total(env, transaction.bytes())
}

fn check_value(env: &Env<'_>, value: &[u8], ttl: Option<Micros>) -> Result<(), RequestError> {
    let max = env.settings.get(Setting::ValueBytesMax);
    if ttl.is_some_and(|ttl| ttl.0 == 0 || TTL_MAX < ttl) {
        return Err(Invalid::Ttl.into());
    }
    if max < value.len() as u64 {
        return Err(Invalid::ValueSize { bytes: value.len() as u64, max }.into());
    }
    Ok(())
}

/// Checks the size of all keys and values of a batch or a transaction together.
fn check_total(env: &Env<'_>, bytes: u64) -> Result<(), RequestError> {
    let max = env.settings.get(Setting::ValueBytesMax) + BATCH_EXTRA;
    if max < bytes { Err(Invalid::BatchSize { bytes, max }.into()) } else { Ok(()) }
}

fn check_operations(env: &Env<'_>, operations: &[WriteOperation]) -> Result<(), RequestError> {
    let mut bytes = 0_u64;
    for operation in operations {
        let is_put = matches!(operation.action, Action::Put { .. });
        check_key(env, &operation.key, if is_put { KeyUse::NewValue } else { KeyUse::Existing })?;
        bytes += operation.key.len() as u64;

        let Action::Put { value, ttl } = &operation.action else { continue };
        bytes += value.len() as u64;
        check_value(env, value, *ttl)?;
    }
    check_total(env, bytes)?;
    check_keys_differ(operations)
}

/// Refuses a batch that names a key twice. The error points to the last operation with that key.
fn check_keys_differ(operations: &[WriteOperation]) -> Result<(), RequestError> {
    let mut keys: Vec<_> = operations.iter().map(|operation| &operation.key).collect();
    keys.sort_unstable();

    if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
        let last = operations.iter().rposition(|operation| operation.key == *pair[0]);
        return Err(Invalid::RepeatedKey { operation: last.unwrap_or_default() as u64 }.into());
    }
    Ok(())
}

fn check_key(env: &Env<'_>, key: &[u8], key_use: KeyUse) -> Result<(), RequestError> {
    let setting = env.settings.get(Setting::KeyBytesMax);
    let max = match key_use {
        KeyUse::NewValue => setting,
        // `STRONG_KEY_BYTES_MAX` is the highest that the setting can have been when the key was written.
        KeyUse::Existing => setting.max(STRONG_KEY_BYTES_MAX),
    };

    let bytes = key.len() as u64;
    if (1..=max).contains(&bytes) { Ok(()) } else { Err(Invalid::KeySize { bytes, max }.into()) }
}
