//! The table of results: the medians over all rounds, the ratios between kv and the other systems, and the
//! goals.

use std::fmt::Write as _;

use crate::load::{Numbers, OperationMix};
use crate::rounds::{Results, Row};
use crate::servers::System;
use crate::{Keyspace, Plan, measure};

type Pick = fn(&Numbers) -> Option<f64>;

/// The values that are shown for each row.
const VALUES: [(&str, Pick); 9] = [
    ("per second", |it| Some(it.per_second)),
    ("p50 ms", |it| Some(it.p50)),
    ("p99 ms", |it| Some(it.p99)),
    ("servers' processor time, µs each", |it| Some(it.server_processor)),
    ("serial tasks' time, µs each", |it| it.serial),
    ("clients' processor time, µs each", |it| Some(it.client_processor)),
    ("failed, share", |it| Some(it.failed)),
    ("a cached key meanwhile, p99 ms", |it| it.cached_p99),
    ("elections", |it| it.elections),
];

/// A goal for the ratio between a keyspace of kv and another system.
struct Goal {
    name: &'static str,
    peer: System,
    row: Row,
    pick: Pick,
    limit: Limit,
}

pub(crate) enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

use Limit::{AtLeast, AtMost};

const STRONG: [Goal; 9] = [
    rate("puts, 64 clients", System::Etcd, (OperationMix::Put, 64), 3.0),
    rate("updates, 64 clients", System::Etcd, (OperationMix::Update, 64), 2.0),
    rate("reads, 64 clients", System::Etcd, (OperationMix::Read, 64), 2.7),
    rate("puts, 1 client", System::Etcd, (OperationMix::Put, 1), 1.2),
    cost("p99 of puts, 64 clients", (OperationMix::Put, 64), |it| Some(it.p99), 0.6),
    cost("p99 of reads, 64 clients", (OperationMix::Read, 64), |it| Some(it.p99), 0.6),
    cost("processor time per put", (OperationMix::Put, 64), |it| Some(it.server_processor), 0.33),
    cost("processor time per read", (OperationMix::Read, 64), |it| Some(it.server_processor), 0.33),
    LATENCY,
];

const EVENTUAL: [Goal; 5] = [
    rate("overwrites, 64 clients", System::Redis, (OperationMix::Put, 64), 1.0),
    rate("new keys, 64 clients", System::Redis, (OperationMix::PutNew, 64), 1.1),
    rate("reads, 64 clients", System::Etcd, (OperationMix::Read, 64), 3.0),
    // Nine nodes may cost 1.35 times as much as three.
    Goal {
        name: "processor time per overwrite",
        peer: System::NineNodes,
        row: (OperationMix::Put, 64),
        pick: |it| Some(it.server_processor),
        limit: AtLeast(0.74),
    },
    LATENCY,
];

const LATENCY: Goal = Goal {
    peer: System::Baseline,
    ..cost("p50 of puts, 1 client", (OperationMix::Put, 1), |it| Some(it.p50), 1.1)
};

/// The goals with slow reads are no ratios: waiting takes the same time on every machine.
const WITH_SLOW_READS: [(&str, Row, Pick, Limit); 3] = [
    ("cold reads per second", (OperationMix::Read, 64), |it| Some(it.per_second), AtLeast(2_000.0)),
    ("a cached key, p99 ms", (OperationMix::Read, 64), |it| it.cached_p99, AtMost(50.0)),
    ("elections, 512 writers", (OperationMix::Put, 512), |it| it.elections, AtMost(0.0)),
];

impl Limit {
    pub(crate) fn verdict(&self, value: f64) -> String {
        let (met, limit) = match *self {
            AtLeast(least) => (value >= least, format!("at least {least}")),
            AtMost(most) => (value <= most, format!("at most {most}")),
        };
        format!("{value:>6.2}, goal {limit:<12} {}", if met { "met" } else { "MISSED" })
    }
}

/// The goal for the time to list all keys in pages, relative to that of etcd.
const LISTING_MAX: f64 = 1.5;

const fn rate(name: &'static str, peer: System, row: Row, least: f64) -> Goal {
    Goal { name, peer, row, pick: |it| Some(it.per_second), limit: AtLeast(least) }
}

const fn cost(name: &'static str, row: Row, pick: Pick, most: f64) -> Goal {
    Goal { name, peer: System::Etcd, row, pick, limit: AtMost(most) }
}

pub(crate) fn text(plan: &Plan, results: &Results) -> String {
    let mut text = String::new();
    for &operation in &plan.operations {
        for &count in &plan.clients {
            add_row(&mut text, &plan.systems, results, (operation, count));
        }
    }
    let all = || results.rows.values().flatten();
    let mut syncs: Vec<f64> = all().flat_map(|it| it.syncs.iter().copied()).collect();
    syncs.sort_by(f64::total_cmp);
    if let [least, .., most] = syncs[..] {
        let unsteady = all().filter(|it| !it.is_steady()).count();
        let _ = writeln!(
            text,
            "disk: {:.0} syncs/s in the median, from {least:.0} to {most:.0}; the rate changed more than twofold in {unsteady} of {} comparisons",
            syncs[syncs.len() / 2],
            all().count(),
        );
    }
    text
}

/// Compares the results of a keyspace with its goals, as text. Goals for rows that were not measured
/// are left out.
pub(crate) fn goals(keyspace: Keyspace, results: &Results) -> String {
    let mut text = String::new();
    for goal in if keyspace == Keyspace::Strong { &STRONG[..] } else { &EVENTUAL } {
        let Some(ratio) = ratio(results, goal.row, goal.peer, goal.pick) else { continue };
        let (name, peer) = (goal.name, goal.peer.name());
        let _ = writeln!(text, "{name:<28} kv/{peer:<5}{}", goal.limit.verdict(ratio));
    }
    let seconds = |system| results.listings.get(&system).cloned().map(measure::median);
    if let (Some(kv), Some(etcd)) = (seconds(System::Kv), seconds(System::Etcd)) {
        let (ratio, name) = (kv / etcd, "time to list all keys");
        let result = if ratio <= LISTING_MAX { "met" } else { "MISSED" };
        let _ = writeln!(
            text,
            "{name:<28} kv/etcd {ratio:>6.2}, goal at most {LISTING_MAX}  {result} ({kv:.2} s, {etcd:.2} s)"
        );
    }
    text
}

/// Compares the results on a disk with slow reads with their goals. A single election counts.
pub(crate) fn goals_with_slow_reads(results: &Results) -> String {
    let mut text = String::new();
    for (name, row, pick, limit) in WITH_SLOW_READS {
        let all = results.rows.get(&row).into_iter().flatten();
        let value = match limit {
            AtMost(0.0) => all.filter_map(|it| pick(it.systems.get(&System::Kv)?)).reduce(f64::max),
            _ => median(results, row, System::Kv, pick),
        };
        text.extend(value.map(|value| format!("{name:<28} {}\n", limit.verdict(value))));
    }
    text
}

fn add_row(text: &mut String, systems: &[System], results: &Results, row: Row) {
    let (operation, count) = row;
    let what = match operation {
        OperationMix::Put => "puts (overwrite)",
        OperationMix::PutNew => "puts (new key)",
        OperationMix::Update => "updates (read, then txn)",
        OperationMix::Read => "reads",
        OperationMix::MixA => "YCSB A",
        OperationMix::MixB => "YCSB B",
        OperationMix::MixC => "YCSB C",
        OperationMix::MixE => "YCSB E",
    };
    let others = || systems.iter().copied().filter(|system| *system != System::Kv);
    let title = format!("{what}, {count} clients ({} rounds)", results.counted(row).len());
    let _ = write!(text, "{title:<40}");
    for system in systems {
        let _ = write!(text, "{:>12}", system.name());
    }
    for other in others() {
        let _ = write!(text, "{:>12}", format!("kv/{}", other.name()));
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
        for other in others() {
            let ratio = ratio(results, row, other, pick);
            let ratio = ratio.map_or_else(|| "-".to_owned(), |it| format!("{it:.2}"));
            let _ = write!(text, "{ratio:>12}");
        }
        text.push('\n');
    }
    text.push('\n');
}

/// The ratio between the medians of kv and another system.
fn ratio(results: &Results, row: Row, other: System, pick: Pick) -> Option<f64> {
    let ratio = median(results, row, System::Kv, pick)? / median(results, row, other, pick)?;
    ratio.is_finite().then_some(ratio)
}

fn median(results: &Results, row: Row, system: System, pick: Pick) -> Option<f64> {
    let counted = results.counted(row);
    let systems = counted.iter().filter_map(|it| it.systems.get(&system));
    let mut numbers: Vec<f64> = systems.filter_map(pick).collect();
    numbers.sort_by(f64::total_cmp);
    let upper = *numbers.get(numbers.len() / 2)?;
    Some(f64::midpoint(upper, numbers[(numbers.len() - 1) / 2]))
}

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

    const ROW: Row = (OperationMix::Put, 64);

    /// Results of one row, with the operations per second of kv, etcd and Redis in each round.
    fn results(rounds: &[[f64; 3]]) -> Results {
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
            rows: [(ROW, rounds.iter().map(comparison).collect())].into(),
            ..Results::default()
        }
    }

    #[test]
    fn goals_compare_the_ratio_of_medians() {
        let text = goals(
            Keyspace::Strong,
            &results(&[[10.0, 10.0, 1.0], [30.0, 10.0, 1.0], [900.0, 1.0, 1.0]]),
        );
        let of = |what: &str| text.lines().find(|it| it.starts_with(what)).unwrap().to_owned();
        assert!(of("puts, 64 clients   ").contains("3.00, goal at least 3"), "{text}");
        assert!(of("puts, 64 clients   ").ends_with("met"), "{text}");
        assert!(of("p99 of puts").ends_with("MISSED"), "{text}");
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
        let words = |number| -> Vec<&str> {
            text.lines().nth(number).unwrap().split_whitespace().collect()
        };
        assert!(words(0).ends_with(&["kv", "etcd", "Redis", "kv/etcd", "kv/Redis"]), "{text}");
        assert_eq!(words(1), ["per", "second", "30.00", "10.00", "60.00", "3.00", "0.50"]);
    }
}
