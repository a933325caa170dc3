//! Finds the stored records that a delete concerns, a portion at a time. [Hidden](super::deletions) ones count.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Failure, View};
use crate::format::strong::Portion;
use crate::model::auth::KeyRange;
use crate::model::error::ReadFault;
use crate::model::id::LeaseId;
use crate::storage::Direction;
use crate::strong::store_key;

const MISSING: ReadFault = ReadFault::Undecodable("the keys of a shard");

/// The records of a range, or only those of a lease within it.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    keys: KeyRange,
    lease: Option<LeaseId>,
}

/// Keys with their encoded records, and the selection of all further ones, if there are any.
type Taken = (Vec<(Bytes, Bytes)>, Option<Selection>);

impl Selection {
    pub(super) fn new(keys: KeyRange, lease: Option<LeaseId>) -> Self {
        Self { keys, lease }
    }

    /// The first records, as far as a portion goes.
    pub(super) fn take(self, view: &mut View<'_>, portion: &mut Portion) -> Result<Taken, Failure> {
        let (mut records, mut next, current) = (Vec::new(), None, view.info.revision);
        let most = (portion.keys as usize).saturating_add(1);
        let mut visit = |key: &[u8], encoded: &[u8]| {
            let key = Bytes::copy_from_slice(key);
            if portion.is_used_up() {
                next = Some(key);
            } else {
                portion.spend(encoded.len() as u64);
                records.push((key, Bytes::copy_from_slice(encoded)));
            }
            Ok(next.is_none())
        };
        if let Some(lease) = self.lease {
            let keys = view.keys_of(lease, &self.keys.from, most)?;
            view.expect(keys.iter().map(Bytes::as_ref))?;
            for key in keys {
                if !visit(&key, &view.stored(&key, current)?.ok_or(MISSING)?)? {
                    break;
                }
            }
        } else {
            view.walk(&self.keys, current, &mut { usize::MAX }, &mut visit)?;
        }
        Ok((records, next.map(|from| Self { keys: KeyRange { from, ..self.keys }, ..self })))
    }

    pub(super) fn first_key(self) -> Bytes {
        self.keys.from
    }

    /// Its range up to the last record, and its lease. There must be a record.
    pub(super) fn narrowed(
        self,
        view: &View<'_>,
    ) -> Result<(KeyRange, Option<LeaseId>), ReadFault> {
        let Self { keys: KeyRange { from, to }, lease } = self;
        let prefix = match lease {
            Some(lease) => store_key::leased(view.shard, lease, &[]),
            None => store_key::data(view.shard, &[]),
        };
        let stored = |key: &[u8]| Bytes::from([&prefix[..], key].concat());
        let end = to.as_deref().map(stored).or_else(|| KeyRange::of_prefix(&prefix).to);
        let mut scan = view.store.scan(&stored(&from), end.as_deref(), Direction::Backward);
        let last = scan.next(view.disk)?.ok_or(MISSING)?;
        Ok((KeyRange { from, ..KeyRange::of_key(&last.key[prefix.len()..]) }, lease))
    }
}
