//! The table of results: the medians over all rounds, the ratios between kv and the other systems, and the
//! goals.

use std::fmt::Write as _;

use crate::load::{Numbers, Operation};
use crate::rounds::{Results, Row};
use crate::servers::System;
use crate::{Keyspace, Plan, watchers};

type Pick = fn(&Numbers) -> f64;

/// The values that are shown for each row.
const VALUES: [(&str, Pick); 6] = [
    ("per second", |it| it.per_second),
    ("p50 ms", |it| it.p50),
    ("p99 ms", |it| it.p99),
    ("servers' processor time, µs each", |it| it.server_processor),
    ("clients' processor time, µs each", |it| it.client_processor),
    ("failed, share", |it| it.failed),
];

/// A goal for the ratio between a keyspace of kv and another system.
struct Goal {
    name: &'static str,
    peer: System,
    row: Row,
    pick: Pick,
    limit: Limit,
}

enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

use Limit::{AtLeast, AtMost};

const STRONG: [Goal; 7] = [
    rate("puts, 64 clients", System::Etcd, (Operation::Put, 64), 3.0),
    rate("updates, 64 clients", System::Etcd, (Operation::Update, 64), 2.0),
    rate("reads, 64 clients", System::Etcd, (Operation::Read, 64), 2.7),
    rate("puts, 1 client", System::Etcd, (Operation::Put, 1), 1.2),
    cost("p99 of puts, 64 clients", (Operation::Put, 64), |it| it.p99, 0.6),
    cost("p99 of reads, 64 clients", (Operation::Read, 64), |it| it.p99, 0.6),
    cost("processor time per put", (Operation::Put, 64), |it| it.server_processor, 0.5),
];

const EVENTUAL: [Goal; 3] = [
    rate("overwrites, 64 clients", System::Redis, (Operation::Put, 64), 1.0),
    rate("new keys, 64 clients", System::Redis, (Operation::PutNew, 64), 1.1),
    rate("reads, 64 clients", System::Etcd, (Operation::Read, 64), 3.0),
];

/// The goal for the time to list all keys in pages, relative to that of etcd.
const LISTING_MAX: f64 = 1.5;

const fn rate(name: &'static str, peer: System, row: Row, least: f64) -> Goal {
    Goal { name, peer, row, pick: |it| it.per_second, limit: AtLeast(least) }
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
        let (met, limit) = match goal.limit {
            AtLeast(least) => (ratio >= least, format!("at least {least}")),
            AtMost(most) => (ratio <= most, format!("at most {most}")),
        };
        let result = if met { "met" } else { "MISSED" };
        let (name, peer) = (goal.name, goal.peer.name());
        let _ = writeln!(text, "{name:<28} kv/{peer:<5}{ratio:>6.2}, goal {limit:<12} {result}");
    }
    let seconds = |system| results.listings.get(&system).cloned().map(watchers::median);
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

fn add_row(text: &mut String, systems: &[System], results: &Results, row: Row) {
    let (operation, count) = row;
    let what = match operation {
        Operation::Put => "puts (overwrite)",
        Operation::PutNew => "puts (new key)",
        Operation::Update => "updates (read, then txn)",
        Operation::Read => "reads",
        Operation::MixA => "YCSB A",
        Operation::MixB => "YCSB B",
        Operation::MixC => "YCSB C",
        Operation::MixE => "YCSB E",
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
    let mut numbers: Vec<f64> = systems.map(pick).collect();
    numbers.sort_by(f64::total_cmp);
    let upper = *numbers.get(numbers.len() / 2)?;
    Some(f64::midpoint(upper, numbers[(numbers.len() - 1) / 2]))
}

fn number(number: Option<f64>) -> String {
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

    const ROW: Row = (Operation::Put, 64);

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
            operations: vec![Operation::Put],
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
