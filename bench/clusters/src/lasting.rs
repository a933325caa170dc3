//! The main comparison: each system takes puts for ten minutes, until it holds more data than it has memory.
//!
//! The systems run one after the other, because the background work of one would slow down the next. After its time at
//! the peak rate, each goes on for a quarter of that time at half of etcd's peak rate.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::load::{Data, Load, OperationMix};
use crate::measure::{device_bytes, median, peak_mib, processor_micros};
use crate::plot::{self, Panel};
use crate::rounds;
use crate::servers::System;
use crate::table::{Limit, number};
use crate::timeline::{Operations, Pace, Timeline};
use crate::{Keyspace, Options, Plan, Via, failover, queue};

/// The clusters begin empty, and the clients choose among these keys.
const DATA: Data = Data { keys: 1_000_000, value_bytes: 1_000 };
/// Half of kv's default, so that the data of ten minutes outgrows it even on two cores.
pub(crate) const BUDGET_MIB: u32 = 2_048;
const PEAK_CLIENTS: usize = 64;
/// The most open operations at the fixed rate.
const FIXED_CLIENTS: usize = 256;
const PERIOD: Duration = Duration::from_secs(20);
const PERIODS_PER_MINUTE: usize = 3;
const FAILOVERS: usize = 5;

/// The results of one system.
struct Run {
    peak: Timeline,
    fixed: Timeline,
    /// The bytes that the device has written for each put at the peak rate.
    device_bytes: f64,
    /// The processor time of all nodes for each of these puts, in microseconds.
    processor_micros: f64,
    /// The disk space of all nodes for each of them, in bytes.
    disk_bytes: f64,
    /// The most resident memory that a node has had.
    memory_mib: f64,
    failover_millis: Option<f64>,
    queue_slowdown: Option<f64>,
}

/// A line of the table, with its goal for the ratio between `strong` and etcd.
type Row = (&'static str, fn(&Run) -> Option<f64>, Option<Limit>);

const ROWS: [Row; 13] = [
    ("puts per second", |it| Some(it.peak.all().per_second()), Some(Limit::AtLeast(2.2))),
    (
        "  in the last minute",
        |it| Some(it.peak.last(PERIODS_PER_MINUTE).per_second()),
        Some(Limit::AtLeast(2.0)),
    ),
    (
        "slowest put in each 20 s, median, ms",
        |it| Some(median(it.peak.curve(slowest).into_iter().map(|point| point.1).collect())),
        Some(Limit::AtMost(0.7)),
    ),
    ("at the fixed rate: p50, ms", |it| Some(it.fixed.all().at(0.5)), None),
    ("  p99, ms", |it| Some(it.fixed.all().at(0.99)), None),
    ("  p99.9, ms", |it| Some(it.fixed.all().at(0.999)), Some(Limit::AtMost(0.5))),
    ("failed puts", |it| Some((it.peak.all().failed() + it.fixed.all().failed()) as f64), None),
    ("bytes to the device per put", |it| Some(it.device_bytes), Some(Limit::AtMost(1.2))),
    ("processor time per put, µs", |it| Some(it.processor_micros), None),
    ("disk space per put, bytes", |it| Some(it.disk_bytes), None),
    ("most memory of a node, MiB", |it| Some(it.memory_mib), None),
    ("kill -9 of the leader to a put, ms", |it| it.failover_millis, Some(Limit::AtMost(0.2))),
    ("head of a used queue / of a new one", |it| it.queue_slowdown, None),
];

/// Measures all systems, and prints the table. With a folder, also draws into it.
pub(crate) async fn run(plan: &Plan, options: &Options, plots: Option<&Path>) -> Result<()> {
    let (mut systems, mut runs, mut fixed_rate) = (plan.systems.clone(), BTreeMap::new(), None);
    // The first system sets the fixed rate.
    systems.sort_by_key(|system| *system != System::Etcd);
    for system in systems {
        runs.insert(system, measure(system, plan.time, &mut fixed_rate, options).await?);
    }
    println!("the fixed rate is {:.0} puts per second", fixed_rate.unwrap_or_default());
    print_table(&runs, options.keyspace);
    let Some(folder) = plots else { return Ok(()) };
    let panel = |title, unit, curve: fn(&Run) -> Vec<(f64, f64)>| Panel {
        title,
        unit,
        curves: runs.iter().map(|(system, run)| (*system, curve(run))).collect(),
    };
    let panels = [
        panel("puts", "per second", |it| it.peak.curve(Operations::per_second)),
        panel("slowest put", "milliseconds", |it| it.peak.curve(slowest)),
        panel("p99.9 at a fixed rate", "milliseconds", |it| it.fixed.curve(|it| it.at(0.999))),
    ];
    plot::draw(&folder.join(format!("{}.svg", options.keyspace.name())), &panels)
}

async fn measure(
    system: System,
    time: Duration,
    fixed_rate: &mut Option<f64>,
    options: &Options,
) -> Result<Run> {
    let mut side = rounds::start(system, options).await?;
    let processes = side.cluster.processes();
    let counters = || anyhow::Ok([device_bytes(&options.folder)?, processor_micros(&processes)?]);
    let load =
        Load { operation: OperationMix::Put, data: DATA, clients: PEAK_CLIENTS, time, seed: 1 };
    let before = counters()?;
    let peak = Timeline::measure(&side.connector, load, Pace::Peak, PERIOD).await?;
    side.cluster.check()?;
    let (after, puts) = (counters()?, peak.all().succeeded() as f64);
    let disk_bytes = side.cluster.disk_bytes()? as f64 / puts;
    let values = |curve: Vec<(f64, f64)>| curve.into_iter().map(|it| it.1).collect::<Vec<_>>();
    eprintln!("  puts per second {:.0?}", values(peak.curve(Operations::per_second)));
    eprintln!("  slowest put, ms {:.0?}", values(peak.curve(slowest)));

    let pace = Pace::Fixed(*fixed_rate.get_or_insert(peak.all().per_second() / 2.0));
    let load = Load { clients: FIXED_CLIENTS, time: time / 4, seed: 2, ..load };
    let fixed = Timeline::measure(&side.connector, load, pace, PERIOD).await?;
    side.cluster.check()?;
    let peaks: Vec<f64> = processes.iter().map(|it| peak_mib(*it)).collect::<Result<_>>()?;
    let queue_slowdown = queue::slowdown(&side, options.keyspace).await?;
    drop(side);

    let mut failovers = Vec::new();
    for _ in 0..if options.via() == Via::Etcd { options.rounds.unwrap_or(FAILOVERS) } else { 0 } {
        failovers.push(failover::millis(rounds::start(system, options).await?).await?);
    }
    Ok(Run {
        peak,
        fixed,
        device_bytes: (after[0] - before[0]) / puts,
        processor_micros: (after[1] - before[1]) / puts,
        disk_bytes,
        memory_mib: peaks.into_iter().fold(0.0, f64::max),
        failover_millis: (!failovers.is_empty()).then(|| median(failovers)),
        queue_slowdown,
    })
}

fn slowest(operations: &Operations) -> f64 {
    operations.at(1.0)
}

fn print_table(runs: &BTreeMap<System, Run>, keyspace: Keyspace) {
    let names: String = runs.keys().map(|system| format!("{:>10}", system.name())).collect();
    println!("{:<38}{names}   kv/etcd", "");
    for (name, pick, goal) in ROWS {
        let values: String =
            runs.values().map(|run| format!("{:>10}", number(pick(run)))).collect();
        let of = |system| pick(runs.get(&system)?);
        let ratio = of(System::Kv).zip(of(System::Etcd)).map(|(kv, etcd)| kv / etcd);
        let ratio = match (ratio.filter(|it| it.is_finite()), goal) {
            (Some(ratio), Some(goal)) if keyspace == Keyspace::Strong => goal.verdict(ratio),
            (Some(ratio), _) => format!("{ratio:>6.2}"),
            (None, _) => String::new(),
        };
        println!("{name:<38}{values}    {ratio}");
    }
    if let Some(slowdown) = runs.get(&System::Kv).and_then(|run| run.queue_slowdown) {
        println!("kv's used queue, against its new one: {}", queue::GOAL.verdict(slowdown));
    }
}
