//! Swaps claims until each member stores its [fair share](super::shares).
//!
//! Claims follow the weights, but copies need not: the walk along the ring passes over the zones that it has visited,
//! so a claim behind a long stretch without its zone brings many copies. A swap is kept if it brings the members closer
//! to their shares, or else needs no more copying. The search is random, but its seed and its effort are fixed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::shares::{Share, Zones};
use super::{Placement, Ring};
use crate::model::id::NodeId;
use crate::primitives::rng::Rng;

/// How many steps along the ring the search may take for each partition, and in all.
const STEPS_MAX: (usize, usize) = (8_192, 1 << 22);

/// With more members than this, correcting every small error would double what a change copies.
const EXACT_MAX: usize = 16;

/// The claimants of [`Ring::balanced`].
pub(super) fn balance(
    ring: &Ring,
    filled: Option<&Ring>,
    members: &BTreeMap<NodeId, Placement>,
    replicas: u64,
) -> Option<Vec<NodeId>> {
    // Without zones, a change copies data only to or from the member that it concerns. That is worth a small error.
    let is_exact = filled.is_some() && !ring.zones.is_empty() && members.len() <= EXACT_MAX;
    let [walks, filled] = [ring, filled.unwrap_or(ring)].map(|it| Walks::of(it, replicas));
    let weight = |member: usize| members.get(&walks.nodes[member]).map_or(1, |it| it.weight);
    let shares = walks.zones.shares(weight, ring.partitions());
    let mut search = Search::new(walks, filled, shares);
    if !is_exact && search.is_even(replicas) {
        return None;
    }
    let (count, error, mut rng) = (ring.claimants.len(), search.error, Rng::new(0));
    let steps_max = (count * STEPS_MAX.0).min(STEPS_MAX.1);
    while search.error > 0 && search.steps < steps_max {
        let [one, other] = [(); 2].map(|()| rng.below(count as u64) as usize);
        // At first, only swaps that cost little copying are worth it.
        let price = (search.steps * 16 / steps_max) as u64;
        search.try_swap(one, other, price);
    }
    let Walks { nodes, claimants, .. } = search.walks;
    (search.error < error).then(|| claimants.iter().map(|member| nodes[*member]).collect())
}

/// A ring, with the result of the walk from each partition. Members are positions in `nodes`.
struct Walks {
    nodes: Vec<NodeId>,
    zones: Zones,
    claimants: Vec<usize>,
    owners: Vec<Vec<usize>>,
    /// How many claims each walk has looked at.
    lengths: Vec<usize>,
}

impl Walks {
    fn of(ring: &Ring, replicas: u64) -> Self {
        let nodes = Vec::from_iter(ring.claimants.iter().copied().collect::<BTreeSet<_>>());
        let names = nodes.iter().map(|node| ring.zones.get(node).map_or("", |zone| zone));
        let count = ring.claimants.len();
        let mut walks = Self {
            zones: Zones::new(names, replicas),
            claimants: ring
                .claimants
                .iter()
                .map(|it| nodes.partition_point(|node| node < it))
                .collect(),
            owners: vec![Vec::new(); count],
            lengths: vec![0; count],
            nodes,
        };
        (0..count).for_each(|partition| walks.walk(partition));
        walks
    }

    fn walk(&mut self, partition: usize) {
        let (before, from) = self.claimants.split_at(partition);
        let candidates = from.iter().chain(before).copied();
        self.lengths[partition] = self.zones.choose(candidates, &mut self.owners[partition]);
    }

    fn owns(&self, node: NodeId, partition: usize) -> bool {
        self.owners[partition].iter().any(|owner| self.nodes[*owner] == node)
    }
}

struct Search {
    walks: Walks,
    filled: Walks,
    shares: Vec<Share>,
    stored: Vec<u64>,
    /// The sum of the squares by which the members miss their shares.
    error: u64,
    /// The number of replicas that must be copied.
    copies: u64,
    steps: usize,
}

impl Search {
    fn new(walks: Walks, filled: Walks, shares: Vec<Share>) -> Self {
        let error = shares.iter().map(|share| share.missed_by(0).pow(2)).sum();
        let (stored, count) = (vec![0; shares.len()], walks.claimants.len());
        let mut search = Self { walks, filled, shares, stored, error, copies: 0, steps: 0 };
        (0..count).for_each(|partition| search.count(partition, 1));
        search
    }

    fn is_even(&self, replicas: u64) -> bool {
        self.shares
            .iter()
            .zip(&self.stored)
            .all(|(share, stored)| share.is_met_by(*stored, replicas))
    }

    /// Swaps two claims, unless that makes things worse. Less error is worth up to `price` further copies.
    fn try_swap(&mut self, one: usize, other: usize, price: u64) {
        let (error, copies) = (self.error, self.copies);
        self.swap(one, other);
        let allowed = if self.error < error { copies + price } else { copies };
        if error < self.error || allowed < self.copies {
            self.swap(one, other);
        }
    }

    fn swap(&mut self, one: usize, other: usize) {
        let count = self.walks.claimants.len();
        // A walk never ends before one that begins earlier, so those that reach a claim begin right before it.
        let reaching = [one, other].map(|at| {
            let starts = (0..count).map(move |back| (at + count - back) % count);
            let reaches = |(back, start): &(usize, usize)| *back < self.walks.lengths[*start];
            starts.clone().take(starts.enumerate().take_while(reaches).count())
        });
        self.walks.claimants.swap(one, other);
        for partition in reaching.into_iter().flatten() {
            self.count(partition, -1);
            self.walks.walk(partition);
            self.count(partition, 1);
            self.steps += self.walks.lengths[partition];
        }
    }

    /// Adds the replicas of a partition to the totals, or takes them away.
    fn count(&mut self, partition: usize, change: i64) {
        for &owner in &self.walks.owners[partition] {
            let (share, stored) = (self.shares[owner], &mut self.stored[owner]);
            self.error -= share.missed_by(*stored).pow(2);
            *stored = stored.saturating_add_signed(change);
            self.error += share.missed_by(*stored).pow(2);
            if !self.filled.owns(self.walks.nodes[owner], partition) {
                self.copies = self.copies.saturating_add_signed(change);
            }
        }
    }
}
