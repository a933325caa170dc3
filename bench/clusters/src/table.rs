//! Prints the results of a benchmark that compares kv with other systems, and checks them against kv's performance
//! goals.
//!
//! A `Row` is an operation with a number of clients, such as puts with 64 clients. `rounds.rs` measures each row
//! several times. Each time, it measures the row on all systems, one right after the other, which is one `Comparison`.
//! For each row, `text` shows the medians over its comparisons, and the ratios of kv to the other systems, its *peers*.
//! A comparison is left out if the disk's speed was not *steady* during it, unless that is true of most.
//!
//! Most goals are ratios too, such as "at least three times the puts of etcd". Besides etcd and Redis, the peer can be
//! the *baseline*, which is another build of kv, or kv with nine nodes instead of three.

use std::fmt::Write as _;

use crate::load::Numbers;
use crate::load::OperationMix::{self, Put, PutNew, Read, Update};
use crate::rounds::{Results, Row};
use crate::servers::System;
use crate::{Keyspace, Plan, measure};

/// Picks one value from the results of a measurement. `None` if it was not measured.
type Pick = fn(&Numbers) -> Option<f64>;

const PER_SECOND: Pick = |numbers| Some(numbers.per_second);
const P50: Pick = |numbers| Some(numbers.p50);
const P99: Pick = |numbers| Some(numbers.p99);
const SERVER_PROCESSOR: Pick = |numbers| Some(numbers.server_processor);
/// One busy processor uses 1,000,000 microseconds per second, so 10,000 are one percent.
const SERVER_PERCENT: Pick = |numbers| Some(numbers.server_processor * numbers.per_second / 1e4);
const CACHED_P99: Pick = |numbers| numbers.cached_p99;
const ELECTIONS: Pick = |numbers| numbers.elections;

/// The values that are shown for each row, with their names.
const VALUES: [(&str, Pick); 10] = [
    ("per second", PER_SECOND),
    ("p50 ms", P50),
    ("p99 ms", P99),
    ("servers' processor time, µs each", SERVER_PROCESSOR),
    ("servers' use of one processor, %", SERVER_PERCENT),
    ("serial tasks' time, µs each", |numbers| numbers.serial),
    ("clients' processor time, µs each", |numbers| Some(numbers.client_processor)),
    ("failed, share", |numbers| Some(numbers.failed)),
    ("a cached key meanwhile, p99 ms", CACHED_P99),
    ("elections", ELECTIONS),
];

/// A goal for the ratio between a keyspace of kv and another system.
struct Goal {
    name: &'static str,
    peer: System,
    row: Row,
    pick: Pick,
    limit: Limit,
}

/// A goal for a value of kv itself.
struct AbsoluteGoal {
    name: &'static str,
    row: Row,
    pick: Pick,
    limit: Limit,
}

/// The bound that a value must keep to meet a goal.
pub(crate) enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

use Limit::{AtLeast, AtMost};

/// The goals of the strong keyspace. The last number is a limit on kv's value divided by that of the other system: a
/// lower limit for a `rate`, and an upper limit for a `cost`.
const STRONG: [Goal; 9] = [
    rate("puts, 64 clients", System::Etcd, row(Put, 64), 3.0),
    rate("updates, 64 clients", System::Etcd, row(Update, 64), 2.0),
    rate("reads, 64 clients", System::Etcd, row(Read, 64), 2.7),
    rate("puts, 1 client", System::Etcd, row(Put, 1), 1.2),
    cost("p99 of puts, 64 clients", row(Put, 64), P99, 0.6),
    cost("p99 of reads, 64 clients", row(Read, 64), P99, 0.6),
    cost("processor time per put", row(Put, 64), SERVER_PROCESSOR, 0.33),
    cost("processor time per read", row(Read, 64), SERVER_PROCESSOR, 0.33),
    LATENCY,
];

/// The goals of the eventual keyspace.
const EVENTUAL: [Goal; 5] = [
    rate("overwrites, 64 clients", System::Redis, row(Put, 64), 1.0),
    rate("new keys, 64 clients", System::Redis, row(PutNew, 64), 1.1),
    rate("reads, 64 clients", System::Etcd, row(Read, 64), 3.0),
    // Nine nodes may cost 1.35 times as much as three. The ratio is that of three nodes to nine: 1 / 1.35 = 0.74.
    Goal {
        name: "processor time per overwrite",
        peer: System::NineNodes,
        row: row(Put, 64),
        pick: SERVER_PROCESSOR,
        limit: AtLeast(0.74),
    },
    LATENCY,
];

/// A goal of both keyspaces: the median put of a single client takes at most 1.1 times as long as with the baseline.
const LATENCY: Goal =
    Goal { peer: System::Baseline, ..cost("p50 of puts, 1 client", row(Put, 1), P50, 1.1) };

/// The goals with slow reads are not ratios, because waiting takes the same time on every machine.
const WITH_SLOW_READS: [AbsoluteGoal; 3] = [
    AbsoluteGoal {
        name: "cold reads per second",
        row: row(Read, 64),
        pick: PER_SECOND,
        limit: AtLeast(2_000.0),
    },
    AbsoluteGoal {
        name: "a cached key, p99 ms",
        row: row(Read, 64),
        pick: CACHED_P99,
        limit: AtMost(50.0),
    },
    AbsoluteGoal {
        name: "elections, 512 writers",
        row: row(Put, 512),
        pick: ELECTIONS,
        limit: AtMost(0.0),
    },
];

/// The goal for the time to list all keys in pages, relative to that of etcd.
const LISTING_MAX: f64 = 1.5;

impl Limit {
    /// Shows a value with this limit, and says whether the goal is met.
    pub(crate) fn verdict(&self, value: f64) -> String {
        format!("{value:>6.2}, goal {:<12} {}", self.text(), self.result(value))
    }

    /// The limit in words.
    pub(crate) fn text(&self) -> String {
        match self {
            AtLeast(least) => format!("at least {least}"),
            AtMost(most) => format!("at most {most}"),
        }
    }

    /// The word that says whether a value keeps the limit.
    pub(crate) fn result(&self, value: f64) -> &'static str {
        let is_met = match *self {
            AtLeast(least) => value >= least,
            AtMost(most) => value <= most,
        };
        if is_met { "met" } else { "MISSED" }
    }
}

const fn row(operation: OperationMix, clients: usize) -> Row {
    Row { operation, clients }
}

/// The goal that kv has at least this many times the rate of another system.
const fn rate(name: &'static str, peer: System, row: Row, least: f64) -> Goal {
    Goal { name, peer, row, pick: PER_SECOND, limit: AtLeast(least) }
}

/// The goal that a value of kv is at most this many times that of etcd.
const fn cost(name: &'static str, row: Row, pick: Pick, most: f64) -> Goal {
    Goal { name, peer: System::Etcd, row, pick, limit: AtMost(most) }
}

/// All rows, and then a line on how steady the disk was.
pub(crate) fn text(plan: &Plan, results: &Results) -> String {
    let mut text = String::new();
    for &operation in &plan.operations {
        for &clients in &plan.clients {
            add_row(&mut text, &plan.systems, results, Row { operation, clients });
        }
    }

    let comparisons = || results.rows.values().flatten();
    let mut syncs: Vec<f64> =
        comparisons().flat_map(|comparison| comparison.syncs.iter().copied()).collect();
    syncs.sort_by(f64::total_cmp);
    if let [least, .., most] = syncs[..] {
        let unsteady = comparisons().filter(|comparison| !comparison.is_steady()).count();
        let _ = writeln!(
            text,
            "disk: {:.0} syncs/s in the median, from {least:.0} to {most:.0}; the rate changed more than twofold in {unsteady} of {} comparisons",
            syncs[syncs.len() / 2],
            comparisons().count(),
        );
    }
    text
}

/// Compares the results of a keyspace with its goals, as text. Goals for rows that were not measured
/// are left out.
pub(crate) fn goals(keyspace: Keyspace, results: &Results) -> String {
    // `causal` has no goals of its own. It is compared only with the baseline, so of `EVENTUAL` only `LATENCY` applies.
    let goals: &[Goal] = if keyspace == Keyspace::Strong { &STRONG } else { &EVENTUAL };

    let mut text = String::new();
    for Goal { name, peer, row, pick, limit } in goals {
        if let Some(ratio) = ratio(results, *row, *peer, *pick) {
            let _ = writeln!(text, "{name:<28} kv/{:<5}{}", peer.name(), limit.verdict(ratio));
        }
    }

    let listing_seconds = |system| results.listings.get(&system).cloned().map(measure::median);
    if let Some(kv) = listing_seconds(System::Kv)
        && let Some(etcd) = listing_seconds(System::Etcd)
    {
        let name = "time to list all keys";
        let ratio = kv / etcd;
        let result = AtMost(LISTING_MAX).result(ratio);
        let _ = writeln!(
            text,
            "{name:<28} kv/etcd {ratio:>6.2}, goal at most {LISTING_MAX}  {result} ({kv:.2} s, {etcd:.2} s)"
        );
    }
    text
}

/// Compares the results on a disk with slow reads with their goals.
pub(crate) fn goals_with_slow_reads(results: &Results) -> String {
    let mut text = String::new();
    for AbsoluteGoal { name, row, pick, limit } in WITH_SLOW_READS {
        let value = match limit {
            // A limit of zero must hold in every comparison. The median would hide a single election.
            AtMost(0.0) => maximum(results, row, System::Kv, pick),
            _ => median(results, row, System::Kv, pick),
        };
        if let Some(value) = value {
            let _ = writeln!(text, "{name:<28} {}", limit.verdict(value));
        }
    }
    text
}

/// Adds a heading, and a line for each value that was measured.
fn add_row(text: &mut String, systems: &[System], results: &Results, row: Row) {
    let operation_name = match row.operation {
        OperationMix::Put => "puts (overwrite)",
        OperationMix::PutNew => "puts (new key)",
        OperationMix::Update => "updates (read, then txn)",
        OperationMix::Read => "reads",
        OperationMix::MixA => "YCSB A",
        OperationMix::MixB => "YCSB B",
        OperationMix::MixC => "YCSB C",
        OperationMix::MixE => "YCSB E",
    };
    let peers = || systems.iter().copied().filter(|system| *system != System::Kv);

    // Each round of the benchmark has one comparison of the row.
    let title = format!(
        "{operation_name}, {} clients ({} rounds)",
        row.clients,
        results.counted(row).len()
    );
    let _ = write!(text, "{title:<40}");
    for system in systems {
        let _ = write!(text, "{:>12}", system.name());
    }
    for peer in peers() {
        let _ = write!(text, "{:>12}", format!("kv/{}", peer.name()));
    }
    text.push('\n');

    for (name, pick) in VALUES {
        if systems.iter().all(|system| median(results, row, *system, pick).is_none()) {
            continue;
        }
        let _ = write!(text, "  {name:<38}");
        for &system in systems {
            let _ = write!(text, "{:>12}", number(median(results, row, system, pick)));
        }
        for peer in peers() {
            let cell = match ratio(results, row, peer, pick) {
                Some(ratio) => format!("{ratio:.2}"),
                None => "-".to_owned(),
            };
            let _ = write!(text, "{cell:>12}");
        }
        text.push('\n');
    }
    text.push('\n');
}

/// The ratio between the medians of kv and another system.
fn ratio(results: &Results, row: Row, peer: System, pick: Pick) -> Option<f64> {
    let ratio = median(results, row, System::Kv, pick)? / median(results, row, peer, pick)?;
    ratio.is_finite().then_some(ratio)
}

/// The median of a value over the comparisons that count.
fn median(results: &Results, row: Row, system: System, pick: Pick) -> Option<f64> {
    let comparisons = results.counted(row);
    let mut values: Vec<f64> = comparisons
        .iter()
        .filter_map(|comparison| comparison.systems.get(&system))
        .filter_map(pick)
        .collect();
    values.sort_by(f64::total_cmp);

    // The median is the mean of the two middle values. With an odd number of values, both are the same one.
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some(f64::midpoint(upper, lower))
}

/// The maximum of a value over all comparisons, steady or not.
fn maximum(results: &Results, row: Row, system: System, pick: Pick) -> Option<f64> {
    let comparisons = results.rows.get(&row)?;
    comparisons
        .iter()
        .filter_map(|comparison| comparison.systems.get(&system))
        .filter_map(pick)
        .reduce(f64::max)
}

/// A number as the tables show it.
pub(crate) fn number(number: Option<f64>) -> String {
    match number {
        None => "-".to_owned(),
        Some(number) if number >= 100.0 => format!("{number:.0}"),
        Some(number) => format!("{number:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rounds::Comparison;
    use std::time::Duration;

    const ROW: Row = row(Put, 64);

    /// Results of one row, with the operations per second of kv, etcd and Redis in each comparison.
    fn results(comparisons: &[[f64; 3]]) -> Results {
        let comparison = |[kv, etcd, redis]: &[f64; 3]| {
            let numbers = |per_second| Numbers { per_second, p99: 5.0, ..Numbers::default() };
            let systems = [
                (System::Kv, numbers(*kv)),
                (System::Etcd, numbers(*etcd)),
                (System::Redis, numbers(*redis)),
            ];
            Comparison { systems: systems.into(), syncs: vec![100.0, 100.0] }
        };
        Results {
            rows: [(ROW, comparisons.iter().map(comparison).collect())].into(),
            ..Results::default()
        }
    }

    #[test]
    fn goals_compare_the_ratio_of_medians() {
        let text = goals(
            Keyspace::Strong,
            &results(&[[10.0, 10.0, 1.0], [30.0, 10.0, 1.0], [900.0, 1.0, 1.0]]),
        );
        let line_of =
            |goal: &str| text.lines().find(|line| line.starts_with(goal)).unwrap().to_owned();
        assert!(line_of("puts, 64 clients   ").contains("3.00, goal at least 3"), "{text}");
        assert!(line_of("puts, 64 clients   ").ends_with("met"), "{text}");
        assert!(line_of("p99 of puts").ends_with("MISSED"), "{text}");
        assert!(
            !text.contains("puts, 1 client  "),
            "there is no goal for what was not measured: {text}"
        );
    }

    #[test]
    fn the_table_compares_kv_with_each_other_system() {
        let plan = Plan {
            systems: vec![System::Kv, System::Etcd, System::Redis],
            operations: vec![OperationMix::Put],
            clients: vec![64],
            rounds: 1,
            time: Duration::from_secs(1),
        };
        let text = text(&plan, &results(&[[30.0, 10.0, 60.0]]));
        let words_in_line = |number| -> Vec<&str> {
            text.lines().nth(number).unwrap().split_whitespace().collect()
        };
        assert!(
            words_in_line(0).ends_with(&["kv", "etcd", "Redis", "kv/etcd", "kv/Redis"]),
            "{text}"
        );
        assert_eq!(words_in_line(1), ["per", "second", "30.00", "10.00", "60.00", "3.00", "0.50"]);
    }
}
