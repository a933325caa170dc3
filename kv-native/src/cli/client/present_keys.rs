//! Finds out what writing records would do to the keys that a cluster has, for `kv import` and `kv restore`.
//!
//! Reading each key would take far longer than writing it. So the keys are first looked up in *listings*, each of which
//! names all keys with some prefix. An import into an empty range needs one listing, and reads no key.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;
use std::{panic, thread};

use bytes::Bytes;
use kv_client::http::{Request, Response, encoded};
use kv_client::{ErrorKind, Record};

use super::command_client::CommandClient;
use super::scan::for_each_page;
use crate::api::v1::bodies::auth::KeyspaceName;
use crate::cli::{Exit, Kind};

/// The most keys in a listing.
const LISTED_KEYS_MAX: u32 = 999;

/// The most listings that are kept.
const LISTINGS_MAX: usize = 64;

/// The longest prefix that is listed. Every keyspace accepts it.
const PREFIX_BYTES_MAX: usize = 256;

/// Fewer keys than this are read faster than a listing is found.
const WORTH_LISTING: usize = 32;

/// How many keys are read at a time. The client keeps as many connections to a node open.
const THREADS: usize = 16;

/// A lifetime that is shorter by no more than this counts as the same, because the clocks of the nodes differ.
const LIFETIME_TOLERANCE: Duration = Duration::from_secs(5);

/// A record on its way into a keyspace.
pub(crate) struct Incoming {
    pub(crate) keyspace: KeyspaceName,
    pub(crate) record: Record,
    /// The line of the input from which it comes.
    pub(crate) line: Option<u64>,
}

/// What writing a record would do to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// A listing shows that the key has no value.
    Unlisted,
    /// A read shows that the key has no value.
    Absent,
    /// The record has all values of the key.
    Keeps,
    /// The key would lose a value: at once, or because the record gives it a shorter lifetime.
    Replaces,
}

/// What is known about the keys of a cluster.
pub(crate) struct PresentKeys<'a> {
    client: &'a CommandClient,
    /// The oldest comes first.
    listings: VecDeque<Listing>,
}

/// All keys with a prefix.
struct Listing {
    keyspace: KeyspaceName,
    prefix: Bytes,
    keys: HashSet<Bytes>,
}

impl Incoming {
    /// The key as messages name it: `KEYSPACE/KEY`.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.keyspace.name(), super::record::printed(&self.record.key))
    }
}

impl Listing {
    fn covers(&self, incoming: &Incoming) -> bool {
        self.keyspace == incoming.keyspace && incoming.record.key.starts_with(&self.prefix)
    }
}

impl<'a> PresentKeys<'a> {
    pub(crate) fn new(client: &'a CommandClient) -> Self {
        Self { client, listings: VecDeque::new() }
    }

    /// Whether a keyspace has no keys. False if the user may not list them.
    pub(crate) fn is_empty(&self, keyspace: KeyspaceName) -> Result<bool, Exit> {
        let keys_max = 0;
        Ok(self.list(keyspace, Bytes::new(), keys_max)?.is_some())
    }

    /// The effect of each record, if it were the only one.
    pub(crate) fn effects(&mut self, records: &[Incoming]) -> Result<Vec<Effect>, Exit> {
        self.add_listings(records)?;

        let to_read: Vec<usize> =
            (0..records.len()).filter(|index| self.may_exist(&records[*index])).collect();
        let compare_all = |indexes: &[usize]| -> Result<Vec<Effect>, Exit> {
            indexes.iter().map(|index| self.compare(&records[*index])).collect()
        };

        let mut effects = vec![Effect::Unlisted; records.len()];
        let shares = to_read.chunks(to_read.len().div_ceil(THREADS).max(1));
        thread::scope(|scope| {
            let threads =
                Vec::from_iter(shares.clone().map(|share| scope.spawn(|| compare_all(share))));
            for (share, thread) in shares.zip(threads) {
                let found = thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?;
                for (index, effect) in share.iter().zip(found) {
                    effects[*index] = effect;
                }
            }
            Ok(effects)
        })
    }

    fn listing_of(&self, incoming: &Incoming) -> Option<&Listing> {
        self.listings.iter().find(|listing| listing.covers(incoming))
    }

    fn may_exist(&self, incoming: &Incoming) -> bool {
        self.listing_of(incoming).is_none_or(|listing| listing.keys.contains(&incoming.record.key))
    }

    /// Adds listings for these records, as long as each one saves enough reads.
    fn add_listings(&mut self, records: &[Incoming]) -> Result<(), Exit> {
        let mut uncovered: Vec<&Incoming> =
            records.iter().filter(|incoming| self.listing_of(incoming).is_none()).collect();

        while uncovered.len() >= WORTH_LISTING {
            let Some(listing) = self.widest_listing(uncovered[0])? else { break };
            let before = uncovered.len();
            uncovered.retain(|incoming| !listing.covers(incoming));

            if self.listings.len() == LISTINGS_MAX {
                self.listings.pop_front();
            }
            self.listings.push_back(listing);
            if before - uncovered.len() < WORTH_LISTING {
                break;
            }
        }
        Ok(())
    }

    /// The listing of the shortest prefix of a key that can be listed.
    fn widest_listing(&self, incoming: &Incoming) -> Result<Option<Listing>, Exit> {
        let key = &incoming.record.key;
        let list = |length| self.list(incoming.keyspace, key.slice(..length), LISTED_KEYS_MAX);
        if let Some(whole_keyspace) = list(0)? {
            return Ok(Some(whole_keyspace));
        }

        // A longer prefix never has more keys, so a binary search finds the length.
        let mut widest = None;
        let mut lengths = 1..key.len().min(PREFIX_BYTES_MAX);
        while !lengths.is_empty() {
            let length = lengths.start.midpoint(lengths.end);
            match list(length)? {
                Some(listing) => {
                    widest = Some(listing);
                    lengths.end = length;
                }
                None => lengths.start = length + 1,
            }
        }
        Ok(widest)
    }

    /// `None` if more than `keys_max` keys have the prefix, or if the user may not list them.
    fn list(
        &self,
        keyspace: KeyspaceName,
        prefix: Bytes,
        keys_max: u32,
    ) -> Result<Option<Listing>, Exit> {
        let limit = Some(keys_max + 1);
        let first = Request::get(format!("/v1/{}/keys", keyspace.name()))
            .option("prefix", Some(encoded(&prefix)))
            .option("values", Some(false))
            .option("limit", limit);

        let mut keys = HashSet::new();
        let read = |request: &Request| Ok(self.read(keyspace, request)?);
        let listed = for_each_page(&first, limit, read, |page| {
            keys.extend(page.into_iter().map(|record| record.key));
            Ok(())
        });
        match listed {
            Ok(count) if count <= keys_max as usize => Ok(Some(Listing { keyspace, prefix, keys })),
            Ok(_) => Ok(None),
            // A prefix is invalid if it is longer than any key may be.
            Err(exit) if exit.has_code("permission_denied") || exit.kind() == Kind::Usage => {
                Ok(None)
            }
            Err(exit) => Err(exit),
        }
    }

    /// Reads the key of a record, and compares their values.
    fn compare(&self, Incoming { keyspace, record, .. }: &Incoming) -> Result<Effect, Exit> {
        let path = format!("/v1/{}/keys/{}", keyspace.name(), encoded(&record.key));
        match self.read(*keyspace, &Request::get(path)) {
            Ok(response) => Ok(effect_on(&Record::of_response(&record.key, &response)?, record)),
            // An invalid key has no value, and its write will be refused.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Invalid) => {
                Ok(Effect::Absent)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn read(&self, keyspace: KeyspaceName, request: &Request) -> kv_client::Result<Response> {
        let client = self.client;
        client.past().depend(keyspace, request, |request| client.call_with_retries(request))
    }
}

/// The effect of a new record on a key that has values.
fn effect_on(present: &Record, new: &Record) -> Effect {
    for (value, lifetime) in present.values.iter().zip(&present.lifetimes) {
        // A lease can be revoked at any moment, so no lifetime is shorter.
        let ends_by = |end: Duration| {
            present.lease.is_some()
                || lifetime.is_some_and(|left| left.saturating_sub(LIFETIME_TOLERANCE) <= end)
        };
        let mut new_values = new.values.iter().zip(&new.lifetimes);
        let is_kept = new_values.any(|(new_value, new_lifetime)| {
            new_value == value && new_lifetime.is_none_or(ends_by)
        });
        if !is_kept {
            return Effect::Replaces;
        }
    }
    Effect::Keeps
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record with a value for each letter. A capital letter is the same value with a lifetime.
    fn record(letters: &str) -> Record {
        let lifetime = |letter: char| letter.is_uppercase().then_some(Duration::from_secs(1));
        Record {
            values: letters.to_lowercase().bytes().map(|byte| vec![byte].into()).collect(),
            lifetimes: letters.chars().map(lifetime).collect(),
            ..Record::default()
        }
    }

    #[test]
    fn a_record_replaces_a_key_only_if_a_value_would_be_lost() {
        for (present, new) in [("a", "a"), ("a", "ba"), ("ab", "ba"), ("A", "A"), ("A", "a")] {
            assert_eq!(effect_on(&record(present), &record(new)), Effect::Keeps, "{present} {new}");
        }
        for (present, new) in [("a", "b"), ("a", ""), ("ab", "a"), ("a", "A")] {
            let effect = effect_on(&record(present), &record(new));
            assert_eq!(effect, Effect::Replaces, "{present} {new}");
        }
    }

    #[test]
    fn a_shorter_lifetime_replaces_a_value_but_a_longer_one_keeps_it() {
        let lasting =
            |seconds| Record { lifetimes: vec![Some(Duration::from_secs(seconds))], ..record("a") };
        for (new, effect) in [(1, Effect::Replaces), (3_599, Effect::Keeps), (7_200, Effect::Keeps)]
        {
            assert_eq!(effect_on(&lasting(3_600), &lasting(new)), effect, "{new}");
        }
    }
}
