//! Records which writes were acknowledged to the clients on the web page, and compares that with what the nodes hold.
//!
//! The clients share one small application, their *purpose*, and one ledger. Each purpose uses a part of the ledger:
//!
//! - A counter, or a transfer between two accounts, must end with the right sum.
//! - A cart must contain each acknowledged item.
//! - Under a lock, no write may follow one with a higher *fencing token*, a number that grows with each holder.
//!
//! A write without an answer may or may not have taken effect. So the sum of a counter, or of two accounts, is only
//! known to lie between two bounds. For example, sending +1 raises the upper bound, and its acknowledgement raises the
//! lower one.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::Revision;
use kv_core::model::time::Micros;

use super::order::Purpose;
use crate::lists::distinct;
use crate::run::cluster::Cluster;

/// What an account holds before its first write.
const OPENING_BALANCE: i64 = 100;
/// The position of a cart among the keys of its ledger. It is the only one.
const CART: usize = 0;
const GOODS: [&str; 12] =
    ["eggs", "tea", "jam", "rice", "cake", "figs", "salt", "oil", "nuts", "soap", "ham", "peas"];

#[derive(Clone)]
pub(super) struct Ledger {
    pub(super) purpose: Purpose,
    pub(super) keyspace: Keyspace,
    /// The one or two keys that the purpose uses. Methods refer to a key by its `position` in this list.
    keys: Vec<Bytes>,
    /// The sum of the numbers under the keys when the ledger was opened.
    opening_sum: i64,
    /// How many changes were acknowledged.
    pub(super) saved: u64,
    /// The least by which the sum may have changed, if no change takes effect twice and no acknowledged one is lost.
    least_change: i64,
    /// The most by which the sum may have changed, under the same conditions.
    most_change: i64,
    /// The acknowledged items of a cart.
    pub(super) items: Vec<String>,
    /// How many names of items have been used up.
    names_used: usize,
    /// The items that the cart held when the ledger was opened, sorted.
    earlier_items: Vec<String>,
    /// The longest time that an acknowledged write took.
    pub(super) slowest: Micros,
    /// The acknowledged writes under a lock, in the order of their revisions.
    guarded: Vec<GuardedWrite>,
    /// How many writes under a lock were refused, because a later holder had written.
    pub(super) refused: u64,
    /// The latest acknowledged write of each strong key, by its position in `keys`.
    latest: [Option<StrongValue>; 2],
}

/// A write that a client made while it believed that it held the lock.
#[derive(Clone)]
struct GuardedWrite {
    revision: Revision,
    /// The fencing token of the writer.
    token: u64,
}

/// A value of a strong key. A later value is greater.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct StrongValue {
    revision: Revision,
    value: Bytes,
}

/// How the sum of the numbers under the keys stands.
pub(super) struct Balance {
    /// The sum on the running nodes.
    pub(super) found: i64,
    /// The nearest sum that the answers to the clients allow.
    pub(super) expected: i64,
}

impl Ledger {
    // Opening a ledger, and its keys.

    pub(super) fn open(purpose: Purpose, cluster: &Cluster) -> Self {
        let mut ledger = Self {
            purpose,
            keyspace: cluster.setup.keyspace,
            keys: keys(purpose, cluster),
            opening_sum: 0,
            saved: 0,
            least_change: 0,
            most_change: 0,
            items: Vec::new(),
            names_used: 0,
            earlier_items: Vec::new(),
            slowest: Micros(0),
            guarded: Vec::new(),
            refused: 0,
            latest: [None, None],
        };
        ledger.opening_sum = ledger.sum(cluster);
        ledger.earlier_items = items(&ledger.stored_values(cluster, CART));
        ledger
    }

    /// Whether a new *order*, a command such as `Ann: count 20`, continues this ledger. It does if it has the same
    /// purpose, and the page still shows the same keyspace and keys.
    pub(super) fn is_for(&self, purpose: Purpose, cluster: &Cluster) -> bool {
        self.purpose == purpose
            && self.keyspace == cluster.setup.keyspace
            && self.keys == keys(purpose, cluster)
    }

    pub(super) fn key_names(&self) -> Vec<String> {
        self.keys.iter().map(|key| crate::words::text(key)).collect()
    }

    /// The key at a position. If the purpose has only one key, each position means that key.
    pub(super) fn key(&self, position: usize) -> Bytes {
        self.keys[position % self.keys.len()].clone()
    }

    /// An item that no client has added yet. After all `GOODS`, the names continue with "eggs2", "tea2", and so on.
    pub(super) fn choose_item(&mut self) -> String {
        loop {
            let good = GOODS[self.names_used % GOODS.len()];
            let lap = self.names_used / GOODS.len();
            self.names_used += 1;

            let item = if lap == 0 { good.into() } else { format!("{good}{}", lap + 1) };
            let was_in_cart = self.earlier_items.binary_search(&item).is_ok();
            if !was_in_cart {
                return item;
            }
        }
    }

    // Recording what the clients send, and what they are told.

    /// Notes that a change was sent, and may take effect from now on. A positive change raises the upper bound, and a
    /// negative one lowers the lower bound.
    pub(super) fn note_sent(&mut self, change: i64) {
        self.least_change += change.min(0);
        self.most_change += change.max(0);
    }

    /// Notes that a change which was sent has certainly not taken effect. This undoes `note_sent`.
    pub(super) fn note_no_effect(&mut self, change: i64) {
        self.least_change -= change.min(0);
        self.most_change -= change.max(0);
    }

    /// Notes that a change which was sent has been acknowledged. `item` is what the change has added to a cart, if any.
    pub(super) fn note_acknowledged(&mut self, change: i64, item: Option<String>, took: Micros) {
        // `note_sent` has moved one bound by the change. The change is now certain, so the other bound moves too.
        self.least_change += change.max(0);
        self.most_change += change.min(0);

        self.saved += 1;
        self.slowest = self.slowest.max(took);
        self.items.extend(item);
    }

    pub(super) fn note_refusal(&mut self) {
        self.refused += 1;
    }

    /// Notes an acknowledged write under a lock.
    pub(super) fn note_guarded(&mut self, revision: Revision, token: u64) {
        let position = self.guarded.partition_point(|write| write.revision < revision);
        self.guarded.insert(position, GuardedWrite { revision, token });
    }

    /// Notes an acknowledged write of the strong key at this position.
    pub(super) fn note_strong(&mut self, position: usize, revision: Revision, value: Bytes) {
        let latest = &mut self.latest[position % self.keys.len()];
        // Acknowledgements may come out of order, so keep the value with the higher revision.
        *latest = latest.take().max(Some(StrongValue { revision, value }));
    }

    // Looking for harm.

    /// How many writes under the lock came after one with a higher token.
    pub(super) fn stale_writes(&self) -> u64 {
        let mut highest_token = 0;
        let mut stale = 0;
        for write in &self.guarded {
            if write.token < highest_token {
                stale += 1;
            }
            highest_token = highest_token.max(write.token);
        }
        stale
    }

    /// Whether a write with a lower token has followed one with this token.
    pub(super) fn is_overwritten(&self, token: u64) -> bool {
        let mut later = self.guarded.iter().skip_while(|write| write.token != token);
        later.any(|write| write.token < token)
    }

    /// The number that these values of a key stand for. Of siblings, the highest counts. Without any number, an account
    /// has its opening balance, and anything else 0.
    pub(super) fn number(&self, values: &[Bytes]) -> i64 {
        let numbers =
            values.iter().filter_map(|value| str::from_utf8(value).ok()?.parse::<i32>().ok());
        let absent = if self.purpose == Purpose::Transfer { OPENING_BALANCE } else { 0 };
        numbers.max().map_or(absent, i64::from)
    }

    /// The sum of the numbers that the running nodes hold under the keys.
    fn sum(&self, cluster: &Cluster) -> i64 {
        (0..self.keys.len())
            .map(|position| self.number(&self.stored_values(cluster, position)))
            .sum()
    }

    /// Compares the sum on the running nodes with the bounds.
    pub(super) fn balance(&self, cluster: &Cluster) -> Balance {
        let found = self.sum(cluster);
        let least = self.opening_sum + self.least_change;
        let most = self.opening_sum + self.most_change;
        // A sum within the bounds is itself the expected one. Otherwise, the nearer bound is.
        Balance { found, expected: found.min(most).max(least) }
    }

    /// The acknowledged items that no running node holds.
    pub(super) fn missing_items(&self, cluster: &Cluster) -> Vec<&String> {
        let held = items(&self.stored_values(cluster, CART));
        self.items.iter().filter(|item| held.binary_search(item).is_err()).collect()
    }

    /// The newest values of a key on all running nodes together.
    fn stored_values(&self, cluster: &Cluster, position: usize) -> Vec<Bytes> {
        let key = &self.keys[position];
        let world = &cluster.world;

        match self.keyspace {
            Keyspace::Eventual => cluster.surviving_values(key),
            Keyspace::Causal => {
                let copies = cluster.nodes().filter_map(|node| world.causal_version(node, key));
                let newest = copies.max_by_key(|version| version.rank());
                Vec::from_iter(newest.and_then(|version| version.value.clone()))
            }
            Keyspace::Strong => {
                let mut newest = cluster
                    .nodes()
                    .filter_map(|node| world.strong_value(node, key))
                    .map(|(revision, value)| StrongValue { revision, value: value.into() })
                    .max();

                // Until a leader has applied its whole log, an acknowledged write may be only in logs, where
                // `strong_value` does not look. Count the latest such write as stored, so that it does not seem lost.
                if self.latest[position].is_some() && !cluster.has_applied_log(key) {
                    newest = newest.max(self.latest[position].clone());
                }
                Vec::from_iter(newest.map(|newest| newest.value))
            }
        }
    }
}

/// The items in the values of a cart, sorted. Each value is a list such as `eggs,tea`, and siblings are merged.
pub(super) fn items(values: &[Bytes]) -> Vec<String> {
    let lists = values.iter().filter_map(|value| str::from_utf8(value).ok());
    distinct(lists.flat_map(|list| list.split(',')).map(String::from).collect())
}

fn keys(purpose: Purpose, cluster: &Cluster) -> Vec<Bytes> {
    cluster.setup.keys.iter().take(purpose.key_count()).cloned().map(Bytes::from).collect()
}
