//! The books of a purpose: what its clients were promised, and what the running nodes hold.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::Revision;
use kv_core::model::time::Micros;

use super::order::Purpose;
use crate::lists::distinct;
use crate::run::cluster::Cluster;

/// What an account holds before its first write.
const OPENING_BALANCE: i64 = 100;
const GOODS: [&str; 12] =
    ["eggs", "tea", "jam", "rice", "cake", "figs", "salt", "oil", "nuts", "soap", "ham", "peas"];

#[derive(Clone)]
pub(super) struct Ledger {
    pub(super) purpose: Purpose,
    pub(super) keyspace: Keyspace,
    keys: Vec<Bytes>,
    /// The sum of the numbers under the keys when the books were opened.
    opening: i64,
    /// How many changes were acknowledged.
    pub(super) saved: u64,
    /// The least and the most by which the sum may have changed, if no change works twice and no saved one is lost.
    bounds: (i64, i64),
    /// The acknowledged items of a cart, and how many were chosen.
    pub(super) items: Vec<String>,
    chosen: usize,
    /// The items that the cart held before, in order.
    earlier_items: Vec<String>,
    /// The longest time that an acknowledged write took.
    pub(super) slowest: Micros,
    /// The acknowledged writes under a lock, each with its token.
    guarded: Vec<(Revision, u64)>,
    /// How many writes were refused because of their tokens.
    pub(super) refused: u64,
    /// The latest acknowledged write of each strong key.
    latest: [Option<(Revision, Bytes)>; 2],
}

impl Ledger {
    pub(super) fn open(purpose: Purpose, cluster: &Cluster) -> Self {
        let mut ledger = Self {
            purpose,
            keyspace: cluster.setup.keyspace,
            keys: keys(purpose, cluster),
            opening: 0,
            saved: 0,

            bounds: (0, 0),
            items: Vec::new(),
            chosen: 0,
            earlier_items: Vec::new(),
            slowest: Micros(0),
            guarded: Vec::new(),
            refused: 0,
            latest: [None, None],
        };
        ledger.opening = ledger.sum(cluster);
        ledger.earlier_items = items(&ledger.stored(cluster, 0));
        ledger
    }

    /// Whether an order for this purpose, with the keys that are shown now, continues these books.
    pub(super) fn is_for(&self, purpose: Purpose, cluster: &Cluster) -> bool {
        (self.purpose, self.keyspace) == (purpose, cluster.setup.keyspace)
            && self.keys == keys(purpose, cluster)
    }

    pub(super) fn key_names(&self) -> Vec<String> {
        self.keys.iter().map(|key| crate::words::text(key)).collect()
    }

    pub(super) fn key(&self, position: usize) -> Bytes {
        self.keys[position % self.keys.len()].clone()
    }

    /// An item that no client has added yet.
    pub(super) fn choose_item(&mut self) -> String {
        loop {
            let (good, lap) = (GOODS[self.chosen % GOODS.len()], self.chosen / GOODS.len());
            self.chosen += 1;
            let item = if lap == 0 { good.into() } else { format!("{good}{}", lap + 1) };
            if self.earlier_items.binary_search(&item).is_err() {
                return item;
            }
        }
    }

    /// Notes that a change may take effect from now on.
    pub(super) fn expect(&mut self, change: i64) {
        self.bounds = (self.bounds.0 + change.min(0), self.bounds.1 + change.max(0));
    }

    /// Notes that an expected change has certainly not taken effect.
    pub(super) fn cancel(&mut self, change: i64) {
        self.bounds = (self.bounds.0 - change.min(0), self.bounds.1 - change.max(0));
    }

    /// Notes that an expected change was acknowledged.
    pub(super) fn confirm(&mut self, change: i64, item: Option<String>, took: Micros) {
        self.bounds = (self.bounds.0 + change.max(0), self.bounds.1 + change.min(0));
        (self.saved, self.slowest) = (self.saved + 1, self.slowest.max(took));
        self.items.extend(item);
    }

    pub(super) fn note_refusal(&mut self) {
        self.refused += 1;
    }

    pub(super) fn note_guarded(&mut self, revision: Revision, token: u64) {
        let position = self.guarded.partition_point(|(earlier, _)| *earlier < revision);
        self.guarded.insert(position, (revision, token));
    }

    pub(super) fn note_strong(&mut self, position: usize, revision: Revision, value: Bytes) {
        let latest = &mut self.latest[position % self.keys.len()];
        *latest = latest.take().max(Some((revision, value)));
    }

    /// How many writes under the lock came after one with a higher token.
    pub(super) fn stale_writes(&self) -> u64 {
        let tally = |(highest, stale): (u64, u64), (_, token): &(Revision, u64)| {
            (highest.max(*token), stale + u64::from(*token < highest))
        };
        self.guarded.iter().fold((0, 0), tally).1
    }

    /// Whether a write with a lower token has followed one with this token.
    pub(super) fn is_overwritten(&self, token: u64) -> bool {
        self.guarded.iter().skip_while(|it| it.1 != token).any(|it| it.1 < token)
    }

    /// The number that these values of a key stand for. Of siblings, the highest counts.
    pub(super) fn number(&self, values: &[Bytes]) -> i64 {
        let numbers = values.iter().filter_map(|it| str::from_utf8(it).ok()?.parse::<i32>().ok());
        let absent = if self.purpose == Purpose::Transfer { OPENING_BALANCE } else { 0 };
        numbers.max().map_or(absent, i64::from)
    }

    /// The sum of the numbers that the running nodes hold under the keys.
    fn sum(&self, cluster: &Cluster) -> i64 {
        (0..self.keys.len()).map(|position| self.number(&self.stored(cluster, position))).sum()
    }

    /// The sum on the running nodes, and the nearest one that the answers to the clients allow.
    pub(super) fn balance(&self, cluster: &Cluster) -> (i64, i64) {
        let (found, (least, most)) = (self.sum(cluster), self.bounds);
        (found, found.min(self.opening + most).max(self.opening + least))
    }

    /// The acknowledged items that no running node holds.
    pub(super) fn missing_items(&self, cluster: &Cluster) -> Vec<&String> {
        let held = items(&self.stored(cluster, 0));
        self.items.iter().filter(|item| held.binary_search(item).is_err()).collect()
    }

    /// The newest values of a key on all running nodes together.
    fn stored(&self, cluster: &Cluster, position: usize) -> Vec<Bytes> {
        let (key, world) = (&self.keys[position], &cluster.world);
        match self.keyspace {
            Keyspace::Eventual => cluster.surviving_values(key),
            Keyspace::Causal => {
                let copies = cluster.nodes().filter_map(|node| world.causal_version(node, key));
                copies
                    .max_by_key(|it| it.rank())
                    .and_then(|it| it.value.clone())
                    .into_iter()
                    .collect()
            }
            Keyspace::Strong => {
                let copies = cluster.nodes().filter_map(|node| world.strong_value(node, key));
                let copies = copies.map(|(revision, value)| (revision, Bytes::from(value)));
                // Until a leader has applied its whole log, an acknowledged write may be only in logs.
                let logged =
                    self.latest[position].clone().filter(|_| !cluster.has_applied_log(key));
                copies.chain(logged).max().map(|(_, value)| value).into_iter().collect()
            }
        }
    }
}

/// The items in the values of a cart, in order. This merges siblings.
pub(super) fn items(values: &[Bytes]) -> Vec<String> {
    let lists = values.iter().filter_map(|value| str::from_utf8(value).ok());
    distinct(lists.flat_map(|list| list.split(',')).map(String::from).collect())
}

fn keys(purpose: Purpose, cluster: &Cluster) -> Vec<Bytes> {
    cluster.setup.keys.iter().take(purpose.needs().0).cloned().map(Bytes::from).collect()
}
