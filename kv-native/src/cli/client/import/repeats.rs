//! Notices the keys that occur in several lines of an import. The last of those lines *overrules* the others.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use crate::cli::client::present_keys::Incoming;

/// How many keys are remembered, in 9 MiB. Each line with a further key counts as the only one of that key.
pub(super) const KEYS_MAX: usize = 900_000;

/// The keys of the lines so far.
#[derive(Default)]
pub(super) struct Repeats {
    hasher: RandomState,
    /// The hashes of all keys.
    seen: HashSet<u64>,
    /// The latest line of each key whose hash was seen before.
    last_lines: HashMap<Fingerprint, Option<u64>>,
}

/// Two hashes of a key. One is too short to justify leaving out a line.
type Fingerprint = [u64; 2];

impl Repeats {
    /// Notes the key of a line, and returns whether an earlier line has it too.
    pub(super) fn note(&mut self, incoming: &Incoming) -> bool {
        let hash = self.hash(incoming);
        let is_repeated = self.seen.contains(&hash);
        if is_repeated {
            self.last_lines.insert(self.fingerprint(incoming), incoming.line);
        } else if self.seen.len() < KEYS_MAX {
            self.seen.insert(hash);
        }
        is_repeated
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last_lines.is_empty()
    }

    /// Whether a later line with the same key has been noted.
    pub(super) fn is_overruled(&self, incoming: &Incoming) -> bool {
        let last_line = self.last_lines.get(&self.fingerprint(incoming));
        last_line.is_some_and(|last_line| incoming.line < *last_line)
    }

    fn hash(&self, incoming: &Incoming) -> u64 {
        self.hasher.hash_one((incoming.keyspace.name(), &incoming.record.key))
    }

    fn fingerprint(&self, incoming: &Incoming) -> Fingerprint {
        let first = self.hash(incoming);
        [first, self.hasher.hash_one((first, &incoming.record.key))]
    }
}
