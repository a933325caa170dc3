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
        let mut visit = |key: Bytes, encoded: &Bytes| {
            if portion.is_used_up() {
                next = Some(key);
            } else {
                portion.spend((key.len() + encoded.len()) as u64);
                records.push((key, encoded.clone()));
            }
            next.is_none()
        };
        if let Some(lease) = self.lease {
            let keys = view.keys_of(lease, &self.keys.from, most)?;
            view.expect(keys.iter().map(Bytes::as_ref))?;
            for key in keys {
                let encoded = view.stored(&key, current)?.ok_or(MISSING)?;
                if !visit(key, &encoded) {
                    break;
                }
            }
        } else if let Some(key) = self.keys.only_key() {
            view.stored(key, current)?.map(|encoded| visit(key.clone(), &encoded));
        } else if !self.keys.is_empty() {
            view.scan((&store_key::data(view.shard, &[]), &self.keys), Direction::Forward, visit)?;
        }
        Ok((records, next.map(|from| Self { keys: KeyRange { from, ..self.keys }, ..self })))
    }

    pub(super) fn first_key(self) -> Bytes {
        self.keys.from
    }

    /// Its range up to the last record, and its lease. There must be a record.
    pub(super) fn narrowed(
        self,
        view: &mut View<'_>,
    ) -> Result<(KeyRange, Option<LeaseId>), Failure> {
        let (Self { keys, lease }, mut last) = (self, None);
        let prefix = match lease {
            Some(lease) => store_key::leased(view.shard, lease, &[]),
            None => store_key::data(view.shard, &[]),
        };
        view.scan((&prefix, &keys), Direction::Backward, |key, _| {
            last = Some(key);
            false
        })?;
        Ok((KeyRange { from: keys.from, ..KeyRange::of_key(&last.ok_or(MISSING)?) }, lease))
    }
}
