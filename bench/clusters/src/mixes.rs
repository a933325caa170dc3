//! The data and the choice of keys for `--mixes`, which runs the standard workloads of the benchmark YCSB.
//!
//! A *mix* combines two kinds of operation, such as 95 % reads and 5 % puts. The clients in `load.rs` ask this file for
//! each operation and its key. Keys follow a Zipfian distribution: the key of popularity *rank* n is chosen about 1/n
//! times as often as the most popular one.
//!
//! See Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010.

use std::sync::LazyLock;

use crate::load::{Data, OperationMix, Random, Step};

/// The mixes that `--mixes` measures.
pub(crate) const ALL: [OperationMix; 4] =
    [OperationMix::MixA, OperationMix::MixB, OperationMix::MixC, OperationMix::MixE];

/// The data is one and a half times as large as the smallest memory budget.
pub(crate) const DATA: Data = Data { keys: 400_000, value_bytes: 1_000 };

/// The most keys that a scan asks for.
pub(crate) const SCAN_MAX: u64 = 100;

/// The exponent of the Zipfian distribution.
const SKEW: f64 = 0.99;

/// For each rank, the sum of the weights up to it.
static WEIGHTS: LazyLock<Vec<f64>> = LazyLock::new(|| {
    let mut sums = Vec::new();
    let mut sum = 0.0;
    for rank in 1..=DATA.keys {
        sum += (rank as f64).powf(-SKEW);
        sums.push(sum);
    }
    sums
});

/// Chooses the `usual` step in this many percent of all cases, and otherwise the `other` one.
pub(crate) fn choose_step(random: &mut Random, percent: u64, usual: Step, other: Step) -> Step {
    if random.next() % 100 < percent { usual } else { other }
}

/// Chooses the number of one of this many keys. A few keys are far more popular than the rest.
pub(crate) fn choose_key(random: &mut Random, keys: u64) -> u64 {
    // The rank is scrambled, so that popular keys are not neighbours.
    Random(rank(random)).next() % keys
}

/// Draws a rank from the Zipfian distribution. The most frequent one is 0.
fn rank(random: &mut Random) -> u64 {
    // Pick a random point below the total weight, and find the rank whose share contains that point.
    let weight = random.next() as f64 / u64::MAX as f64 * WEIGHTS[WEIGHTS.len() - 1];
    WEIGHTS.partition_point(|sum| *sum < weight) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rank_is_twice_as_frequent_as_the_second() {
        let mut random = Random(1);
        let ranks: Vec<u64> = (0..100_000).map(|_| rank(&mut random)).collect();
        let frequency = |rank| ranks.iter().filter(|drawn| **drawn == rank).count() as f64;
        let first = frequency(0);
        let second = frequency(1);
        assert!((1.85..2.15).contains(&(first / second)), "{first} and {second}");
    }
}
