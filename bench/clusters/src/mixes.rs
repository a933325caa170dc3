//! The data and the choice of keys in YCSB's mixes (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010).

use std::sync::LazyLock;

use crate::load::{Data, Random, Step};

/// One and a half times the smallest memory budget.
pub(crate) const DATA: Data = Data { keys: 400_000, value_bytes: 1_000 };

/// The most keys that a scan asks for.
pub(crate) const SCAN_MAX: u64 = 100;

/// The exponent of the Zipfian distribution.
const SKEW: f64 = 0.99;

/// For each rank, the sum of the weights up to it.
static WEIGHTS: LazyLock<Vec<f64>> = LazyLock::new(|| {
    let add = |sum: &mut f64, rank: u64| {
        *sum += (rank as f64).powf(-SKEW);
        Some(*sum)
    };
    (1..=DATA.keys).scan(0.0, add).collect()
});

/// Chooses the `usual` step in this many percent of all cases, and the number of a key.
pub(crate) fn next(random: &mut Random, percent: u64, usual: Step, other: Step) -> (Step, u64) {
    let step = if random.next() % 100 < percent { usual } else { other };
    // Popular keys are not neighbours.
    (step, Random(rank(random)).next() % DATA.keys)
}

fn rank(random: &mut Random) -> u64 {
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
        let [first, second] =
            [0, 1].map(|rank| ranks.iter().filter(|it| **it == rank).count() as f64);
        assert!((1.85..2.15).contains(&(first / second)), "{first} and {second}");
    }
}
