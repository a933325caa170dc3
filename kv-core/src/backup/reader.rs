//! Reads the pages of a backup, and checks that they are what a cluster would have saved.
//!
//! A backup is a sequence of *pages*. The first one describes the cluster. The others belong to *parts*, each of which
//! opens with a `Begin` page. The parts are the shards of `strong`, then the shards of `causal`, and last `eventual`.
//!
//! The pages of a shard contain *entries*: keys and values as they were in a node's store. A [`Reader`] decodes them
//! into [`Item`]s, and leaves out what is only bookkeeping, such as indexes and deleted keys.

use alloc::vec::Vec;

use bytes::Bytes;
use thiserror::Error;

use crate::causal;
use crate::format::backup::{Description, Page, Part, SavedKey};
use crate::format::key_record::{KeyRecord, Value};
use crate::format::keys::shard::{DATA, DELETIONS, EXPIRING, INFO, LEASED, LEASES};
use crate::format::strong::{Deletions, End, Info, StoredLease};
use crate::format::{self, Entry};
use crate::model::causality::{Version, partition_of};
use crate::model::id::{LeaseId, Revision, ShardId};
use crate::model::request::KEY_BYTES;
use crate::model::ring::PARTITIONS;
use crate::model::ring::layout::SHARDS;
use crate::model::settings::STRONG_KEY_BYTES_MAX;
use crate::model::settings::Setting;
use crate::model::time::{LogTime, Stamp};
use crate::strong::Strong;

/// The progress in reading one backup.
#[derive(Clone, Debug, Default)]
pub struct Reader {
    /// The cluster, from the first page.
    description: Option<Description>,
    /// The part that is being read.
    part: Option<Part>,
    /// The large deletes that were in progress in the current shard. Such a delete hides all its keys at once, and
    /// removes them later. The backup still contains the hidden keys, so the reader must leave them out.
    deletions: Deletions,
}

/// Something that a backup contains.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Item<'a> {
    /// The revision of a shard of `strong`, and the clock by which its keys and leases expire.
    Shard { shard: ShardId, revision: Revision, clock: LogTime },
    /// A key of `strong`, which may expire at a time or with a lease.
    Strong {
        shard: ShardId,
        key: &'a [u8],
        value: &'a [u8],
        expires: Option<LogTime>,
        lease: Option<LeaseId>,
    },
    /// A lease of `strong`.
    Lease { id: LeaseId, expires: LogTime },
    /// A key of `causal`.
    Causal { key: &'a [u8], value: Bytes, stamp: Stamp },
    /// A key of `eventual`.
    Eventual(SavedKey),
}

/// A page cannot be decoded, or does not belong where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{0} is invalid")]
pub struct Malformed(pub &'static str);

impl Reader {
    /// Checks the next page, and returns what it contains.
    ///
    /// # Errors
    ///
    /// If the page cannot be decoded, is out of order, or has invalid contents.
    pub fn read<'a>(&mut self, page: &'a [u8]) -> Result<Vec<Item<'a>>, Malformed> {
        self.items(decode(page)?)
    }

    /// The cluster, once the first page has been read.
    #[must_use]
    pub fn description(&self) -> Option<&Description> {
        self.description.as_ref()
    }

    /// The part that the last page belongs to.
    #[must_use]
    pub fn part(&self) -> Option<Part> {
        self.part
    }

    /// Checks that the backup has reached its last part, and returns the cluster that it was made of.
    ///
    /// # Errors
    ///
    /// If the last part has not begun.
    pub fn finish(self) -> Result<Description, Malformed> {
        match self.description {
            Some(description) if self.part == Some(Part::Eventual) => Ok(description),
            _ => Err(Malformed("the end of the backup")),
        }
    }

    /// Like [`Self::read`], for a page that is already decoded.
    pub(super) fn items<'a>(&mut self, page: Page<'a>) -> Result<Vec<Item<'a>>, Malformed> {
        // `shards` is `None` until the description has been read.
        let shards = self.description.as_ref().map(|description| description.shards);
        match (page, shards, self.part) {
            // The description must come first, and only once.
            (Page::Cluster(description), None, _) if is_valid(&description) => {
                self.description = Some(description)
            }
            (Page::Begin(part), Some(shards), before) if follows(part, before, shards) => {
                self.part = Some(part);
                self.deletions = Deletions::default();
            }
            (Page::Entries(entries), _, Some(Part::Strong(shard))) => {
                return entries
                    .into_iter()
                    .filter_map(|entry| strong_item(shard, entry, &mut self.deletions).transpose())
                    .collect();
            }
            (Page::Entries(entries), _, Some(Part::Causal(_))) => {
                return entries
                    .into_iter()
                    .filter_map(|entry| causal_item(entry).transpose())
                    .collect();
            }
            (Page::Keys(keys), _, Some(Part::Eventual))
                if keys.iter().all(|saved| is_key(&saved.key)) =>
            {
                return Ok(keys.into_iter().map(Item::Eventual).collect());
            }
            _ => return Err(Malformed("the order or the content of the pages")),
        }
        Ok(Vec::new())
    }
}

pub(super) fn decode(page: &[u8]) -> Result<Page<'_>, Malformed> {
    format::decode_borrowed(page).map_err(|_| Malformed("a page"))
}

fn is_valid(Description { partitions, shards, replicas, settings, .. }: &Description) -> bool {
    partitions.is_power_of_two()
        && PARTITIONS.contains(partitions)
        && SHARDS.contains(shards)
        && Setting::Replicas.check(*replicas).is_ok()
        && settings.is_valid()
}

/// Whether `part` may follow the part `before`. All `shards` of `strong` must occur, in order.
fn follows(part: Part, before: Option<Part>, shards: u32) -> bool {
    match before {
        None => part == Part::Strong(ShardId(0)),
        Some(Part::Strong(ShardId(shard))) if shard + 1 < shards => {
            part == Part::Strong(ShardId(shard + 1))
        }
        Some(Part::Strong(_)) => part == Part::Causal(0),
        // Parts are ordered: the shards of `causal` by their first partitions, and then `eventual`.
        Some(before) => before < part,
    }
}

fn is_key(key: &[u8]) -> bool {
    KEY_BYTES.contains(&key.len())
}

/// Decodes an entry of a shard of `strong`. `None` for an entry of an index, and for a key that is deleted but still
/// stored.
fn strong_item<'a>(
    shard: ShardId,
    Entry { key, value }: Entry<'a>,
    deletions: &mut Deletions,
) -> Result<Option<Item<'a>>, Malformed> {
    let malformed = Malformed("an entry of a strong shard");
    // After the prefix of the shard, one byte says what kind of entry this is.
    let (shard_prefix, _shard_end) = Strong::range(shard);
    let rest = key.strip_prefix(&shard_prefix).ok_or(malformed)?;

    Ok(Some(match rest {
        // This entry sorts before the keys, so the deletes are known when their keys are read.
        [DELETIONS] => {
            *deletions = format::decode(value).map_err(|_| malformed)?;
            return Ok(None);
        }
        [DATA, key @ ..] if (1..=STRONG_KEY_BYTES_MAX).contains(&(key.len() as u64)) => {
            let stored = KeyRecord::decode(value).map_err(|_| malformed)?;
            let latest = Revision(u64::MAX);
            // Ask as of the highest possible revision, so that every delete in progress counts.
            let is_deleted = deletions.hiding(key, &stored, latest).is_some();
            if is_deleted {
                return Ok(None);
            }

            // A backup has every value inside its record.
            let KeyRecord { end, value: Value::Inline(value), .. } = stored else {
                return Err(malformed);
            };
            let expires = if let End::At(time) = end { Some(time) } else { None };
            let lease = if let End::With(lease) = end { Some(lease) } else { None };
            Item::Strong { shard, key, value, expires, lease }
        }
        [INFO] => {
            let Info { revision, clock, .. } = format::decode(value).map_err(|_| malformed)?;
            Item::Shard { shard, revision, clock }
        }
        [LEASES, id @ ..] => {
            let StoredLease { expires, .. } = format::decode(value).map_err(|_| malformed)?;
            let id = id.try_into().map_err(|_| malformed)?;
            Item::Lease { id: LeaseId(u64::from_be_bytes(id)), expires }
        }
        // The indexes of keys by lease and by expiry.
        [LEASED | EXPIRING, ..] => return Ok(None),
        _ => return Err(malformed),
    }))
}

/// Decodes an entry of `causal`. `None` for a tombstone.
fn causal_item(Entry { key, value }: Entry<'_>) -> Result<Option<Item<'_>>, Malformed> {
    let malformed = Malformed("an entry of a causal shard");
    let (partition, key) = causal::stored::parse_key(key).ok_or(malformed)?;
    if !is_key(key) || partition != partition_of(key) {
        return Err(malformed);
    }

    let Version { value, context, .. } = format::decode(value).map_err(|_| malformed)?;
    Ok(value.map(|value| Item::Causal { key, value, stamp: context.stamp }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::strong::{Deletion, Stored};
    use crate::model::auth::KeyRange;

    #[test]
    fn keys_that_a_large_delete_has_hidden_are_not_listed() {
        let shard = ShardId(0);
        let mut deletions = Deletions::default();
        let mut is_listed = |rest: &[u8], value: &[u8]| {
            let key = &[&Strong::range(shard).0, rest].concat();
            strong_item(shard, Entry { key, value }, &mut deletions).unwrap().is_some()
        };
        let deletion = Deletion {
            revision: Revision(5),
            at: LogTime(0),
            keys: KeyRange::ALL,
            lease: None,
            position: 1,
            count: 0,
        };
        let open = [deletion].into();
        is_listed(&[DELETIONS], &format::encode(&Deletions { open, ..Deletions::default() }));
        // The delete has revision 5, so it hides only the key that was written before it.
        for (revision, is_expected) in [(Revision(4), false), (Revision(6), true)] {
            let stored =
                Stored { revision, created: revision, version: 1, end: End::Never, value: b"" };
            assert_eq!(is_listed(&[DATA, b'k'], &format::encode(&stored)), is_expected);
        }
    }
}
