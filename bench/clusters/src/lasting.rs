//! The main comparison: each system takes puts for 22 minutes, until its history has been expiring for five.
//!
//! `cargo xtask bench strong` and `bench eventual` run this unless an option asks for short rounds. The systems run one
//! after the other, because the background work of one would slow down the next. Each goes through five phases:
//!
//! 1. At the *peak rate*, each client sends its next put as soon as it has an answer. This shows throughput. The last
//!    three minutes are reported apart, because only they show what it costs to remove history.
//! 2. Gets, and then the scans of YCSB's mix E, show how well the data can be read after these random overwrites.
//! 3. At the *fixed rate*, puts are due at half of etcd's peak rate, however fast the answers come. This phase shows
//!    the latencies of all systems under the same load.
//! 4. `queue.rs` measures how much deleted keys slow down a read of the first key with a prefix.
//! 5. `failover.rs` measures how long writes stop when the leader is killed.
//!
//! `--peak-only` skips the last three phases. `--history` shrinks the run for a quick trial, as `Scale` describes. The
//! times in this file are those of a full run.
//!
//! The results are printed as a table, whose lines are in `LINES`, and can also be drawn over time.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use crate::load::{self, Data, Load, OperationMix, WrittenKeys};
use crate::measure::{device_bytes, folder_size, highest_peak_mib, median, processor_micros};
use crate::plot::{self, Curve, Panel};
use crate::rounds::{self, Side};
use crate::servers::System;
use crate::table::{Limit, number};
use crate::timeline::{Operations, Pace, Point, Timeline};
use crate::{Keyspace, Options, Plan, Via, failover, history, queue};

/// The clusters begin empty, and the clients choose among these keys.
const DATA: Data = Data { keys: 1_000_000, value_bytes: 1_000 };
/// The memory budget: half of kv's default, so that the data outgrows it even on two cores.
pub(crate) const BUDGET_MIB: u32 = 2_048;
/// For how long kv and etcd keep earlier revisions. This is kv's default.
pub(crate) const HISTORY: Duration = Duration::from_mins(15);
/// The number of clients at the peak rate.
const PEAK_CLIENTS: usize = 64;
/// The number of clients at the fixed rate, and so the most puts that can be open at once.
const FIXED_CLIENTS: usize = 256;
/// The time that one point of a curve covers.
const PERIOD: Duration = Duration::from_secs(20);
const PERIODS_PER_MINUTE: usize = 3;
/// The length of the peak phase. kv begins to remove history once it is an eighth too old, after almost 17 minutes.
const PEAK_PERIODS: u32 = 22 * PERIODS_PER_MINUTE as u32;
/// The beginning and the end of the peak phase, which the table shows apart.
const EARLY_PERIODS: usize = 10 * PERIODS_PER_MINUTE;
const LATE_PERIODS: usize = 3 * PERIODS_PER_MINUTE;
/// How long the gets last, and then the scans. A quick trial shortens this time, but not below the minimum.
const READ_TIME: Duration = Duration::from_secs(30);
const READ_TIME_MIN: Duration = Duration::from_secs(5);
/// The length of the phase at the fixed rate.
const FIXED_TIME: Duration = Duration::from_secs(150);
/// How often the leader is killed. The median counts.
const FAILOVERS: usize = 5;

/// The size of a run. With a shorter history, all times shrink in proportion. So does the number of keys, so that as
/// large a share of the puts are overwrites.
#[derive(Clone, Copy)]
pub(crate) struct Scale {
    pub(crate) history: Duration,
}

impl Scale {
    /// The length of the peak phase without `--seconds`.
    pub(crate) fn peak_time(self) -> Duration {
        self.period() * PEAK_PERIODS
    }

    fn period(self) -> Duration {
        self.shorten(PERIOD)
    }

    /// Converts a time of a full run into that of this run.
    fn shorten(self, time: Duration) -> Duration {
        time.mul_f64(self.history.div_duration_f64(HISTORY))
    }

    fn data(self) -> Data {
        let keys = DATA.keys * self.history.as_secs() / HISTORY.as_secs();
        Data { keys, ..DATA }
    }
}

/// The results of one system.
struct Run {
    peak: Peak,
    /// The gets per second after the peak phase.
    gets: f64,
    /// The operations of mix E per second after the peak phase, if the clients can scan.
    scans: Option<f64>,
    /// The puts at the fixed rate, unless that phase is skipped.
    fixed: Option<Timeline>,
    /// The most resident memory that a node has had.
    memory_mib: f64,
    /// The median time from killing the leader to the next successful put, if it can be measured.
    failover_millis: Option<f64>,
    /// The time to read the first key behind many deleted keys, relative to the time without them.
    queue_slowdown: Option<f64>,
}

impl Run {
    fn failed_puts(&self) -> u64 {
        let at_fixed_rate = self.fixed.as_ref().map_or(0, |fixed| fixed.all().failed());
        self.peak.puts.all().failed() + at_fixed_rate
    }

    /// A quantile of the latencies at the fixed rate, in milliseconds.
    fn fixed_latency(&self, quantile: f64) -> Option<f64> {
        let fixed = self.fixed.as_ref()?;
        Some(fixed.all().latency(quantile))
    }
}

/// The results of the peak phase.
struct Peak {
    /// The puts, in periods of [`PERIOD`].
    puts: Timeline,
    /// The bytes that the device has written in each of these periods.
    device_bytes: Vec<f64>,
    /// The processor time of all nodes for each put, in microseconds.
    processor_micros: f64,
    /// The disk space of all nodes at the end for each put, in bytes.
    disk_bytes: f64,
}

impl Peak {
    /// The bytes that the device has written for each put of the first periods.
    fn device_bytes_in_first(&self, periods: usize) -> f64 {
        let bytes: f64 = self.device_bytes.iter().take(periods).sum();
        bytes / self.puts.first(periods).succeeded() as f64
    }

    /// The bytes that the device has written for each put of the last periods.
    fn device_bytes_in_last(&self, periods: usize) -> f64 {
        let bytes: f64 = self.device_bytes.iter().rev().take(periods).sum();
        bytes / self.puts.last(periods).succeeded() as f64
    }
}

/// A line of the table.
struct Line {
    name: &'static str,
    /// Picks the value from the results of a system.
    pick: fn(&Run) -> Option<f64>,
    /// The goal for kv's value divided by etcd's. It applies only to the keyspace `strong`.
    goal: Option<Limit>,
}

const LINES: [Line; 17] = [
    Line {
        name: "puts per second",
        pick: |run| Some(run.peak.puts.all().per_second()),
        goal: Some(Limit::AtLeast(1.8)),
    },
    Line {
        name: "  in the last three minutes",
        pick: |run| Some(run.peak.puts.last(LATE_PERIODS).per_second()),
        goal: Some(Limit::AtLeast(1.6)),
    },
    Line {
        name: "bytes to the device per put",
        pick: |run| Some(run.peak.device_bytes_in_first(usize::MAX)),
        goal: None,
    },
    Line {
        name: "  in the first ten minutes",
        pick: |run| Some(run.peak.device_bytes_in_first(EARLY_PERIODS)),
        goal: Some(Limit::AtMost(1.3)),
    },
    Line {
        name: "  in the last three minutes",
        pick: |run| Some(run.peak.device_bytes_in_last(LATE_PERIODS)),
        goal: Some(Limit::AtMost(1.6)),
    },
    Line {
        name: "slowest put in each 20 s, median, ms",
        pick: |run| Some(median(run.peak.puts.values(slowest))),
        goal: Some(Limit::AtMost(0.7)),
    },
    Line { name: "after overwrites: gets per second", pick: |run| Some(run.gets), goal: None },
    Line {
        name: "  scans (mix E) per second",
        pick: |run| run.scans,
        goal: Some(Limit::AtLeast(1.2)),
    },
    Line { name: "at the fixed rate: p50, ms", pick: |run| run.fixed_latency(0.5), goal: None },
    Line { name: "  p99, ms", pick: |run| run.fixed_latency(0.99), goal: None },
    Line {
        name: "  p99.9, ms",
        pick: |run| run.fixed_latency(0.999),
        goal: Some(Limit::AtMost(0.5)),
    },
    Line { name: "failed puts", pick: |run| Some(run.failed_puts() as f64), goal: None },
    Line {
        name: "processor time per put, µs",
        pick: |run| Some(run.peak.processor_micros),
        goal: None,
    },
    Line { name: "disk space per put, bytes", pick: |run| Some(run.peak.disk_bytes), goal: None },
    Line { name: "most memory of a node, MiB", pick: |run| Some(run.memory_mib), goal: None },
    Line {
        name: "kill -9 of the leader to a put, ms",
        pick: |run| run.failover_millis,
        goal: Some(Limit::AtMost(0.2)),
    },
    Line {
        name: "head of a used queue / of a new one",
        pick: |run| run.queue_slowdown,
        goal: None,
    },
];

/// Measures all systems, and prints the table. With a folder, also draws into it.
pub(crate) async fn run(plan: &Plan, options: &Options, plots: Option<&Path>) -> Result<()> {
    // The first system sets the fixed rate, so etcd must come first. Its sort key is `false`, which precedes `true`.
    let mut systems = plan.systems.clone();
    systems.sort_by_key(|system| *system != System::Etcd);

    let mut runs = BTreeMap::new();
    let mut fixed_rate = None;
    for system in systems {
        runs.insert(system, measure(system, plan.time, &mut fixed_rate, options).await?);
    }

    let scale = options.scale();
    if scale.history != HISTORY {
        let minute = scale.shorten(Duration::from_mins(1));
        println!("the history is shortened, so a minute in the table stands for {minute:.1?}");
    }
    if let Some(rate) = fixed_rate {
        println!("the fixed rate is {rate:.0} puts per second");
    }

    print_table(&runs, options.keyspace);
    if let Some(folder) = plots {
        draw(&runs, &folder.join(format!("{}.svg", options.keyspace.name())))?;
    }
    Ok(())
}

fn draw(runs: &BTreeMap<System, Run>, path: &Path) -> Result<()> {
    let panel = |title, unit, points_of: fn(&Run) -> Vec<Point>| {
        let curves = runs.iter().map(|(&system, run)| Curve { system, points: points_of(run) });
        Panel { title, unit, curves: curves.collect() }
    };
    let mut panels = vec![
        panel("puts", "per second", |run| run.peak.puts.points(Operations::per_second)),
        panel("slowest put", "milliseconds", |run| run.peak.puts.points(slowest)),
    ];
    if runs.values().all(|run| run.fixed.is_some()) {
        panels.push(panel("p99.9 at a fixed rate", "milliseconds", |run| {
            run.fixed.as_ref().map(|fixed| fixed.points(p999)).unwrap_or_default()
        }));
    }
    plot::draw(path, &panels)
}

/// Measures one system. If there is no fixed rate yet, sets it to half of this system's peak rate.
async fn measure(
    system: System,
    time: Duration,
    fixed_rate: &mut Option<f64>,
    options: &Options,
) -> Result<Run> {
    let history = options.scale().history;
    let mut side = rounds::start(system, options).await?;
    history::configure_kv(&side, history, options)?;

    let measured = tokio::select! {
        measured = measure_loads(&side, time, fixed_rate, options) => measured,
        Err(error) = history::compact_etcd(&side, history) => Err(error),
    };
    // If a node has ended, that is the better explanation of a failure.
    side.cluster.check()?;
    let mut run = measured?;
    if options.comparison().peak_only {
        return Ok(run);
    }

    run.queue_slowdown = queue::slowdown(&side, options.keyspace).await?;

    // Each failover starts a new cluster in the same folder.
    drop(side);
    run.failover_millis = median_failover(system, options).await?;
    Ok(run)
}

/// Runs the first three phases. The results of the other two stay empty.
async fn measure_loads(
    side: &Side,
    time: Duration,
    fixed_rate: &mut Option<f64>,
    options: &Options,
) -> Result<Run> {
    let scale = options.scale();
    let data = scale.data();
    let processes = side.cluster.processes();

    let written = WrittenKeys::none_of(data.keys);
    let puts = Load { operation: OperationMix::Put, data, clients: PEAK_CLIENTS, time, seed: 1 };
    let peak = measure_peak(side, puts, &written, options).await?;

    // Random puts miss a few keys, and more of them in a slower system. All systems must have the same keys to read.
    load::fill_gaps(&side.connector, data, &written).await?;

    let read_time = scale.shorten(READ_TIME).max(READ_TIME_MIN);
    let reads = Load { operation: OperationMix::Read, time: read_time, seed: 3, ..puts };
    let gets = load::measure(&side.connector, &processes, reads).await?.per_second;

    let mut scans = None;
    if can_scan(side.system, options) {
        let mix = Load { operation: OperationMix::MixE, seed: 4, ..reads };
        scans = Some(load::measure(&side.connector, &processes, mix).await?.per_second);
    }

    let mut fixed = None;
    if !options.comparison().peak_only {
        let rate = *fixed_rate.get_or_insert(peak.puts.all().per_second() / 2.0);
        let pace = Pace::Fixed(rate);
        let load =
            Load { clients: FIXED_CLIENTS, time: scale.shorten(FIXED_TIME), seed: 2, ..puts };
        fixed =
            Some(Timeline::measure(&side.connector, load, pace, scale.period(), &written).await?);
    }

    let memory_mib = highest_peak_mib(&processes)?;
    Ok(Run { peak, gets, scans, fixed, memory_mib, failover_millis: None, queue_slowdown: None })
}

/// Whether the clients of a system can scan. Redis has no ordered keys, and kv's own gRPC client has no scan.
fn can_scan(system: System, options: &Options) -> bool {
    if system.is_kv() { options.via() != Via::Grpc } else { system == System::Etcd }
}

/// Runs the peak phase, and adds the keys of its puts to `written`.
async fn measure_peak(
    side: &Side,
    load: Load,
    written: &WrittenKeys,
    options: &Options,
) -> Result<Peak> {
    let period = options.scale().period();
    let processes = side.cluster.processes();

    let micros_before = processor_micros(&processes)?;
    let (puts, device_bytes) = tokio::try_join!(
        Timeline::measure(&side.connector, load, Pace::Peak, period, written),
        watch_disk(side, load.time, period),
    )?;
    eprintln!("  puts per second {:.0?}", puts.values(Operations::per_second));
    eprintln!("  slowest put, ms {:.0?}", puts.values(slowest));

    let micros = processor_micros(&processes)? - micros_before;
    let disk_bytes = side.cluster.disk_bytes()? as f64;
    let put_count = puts.all().succeeded() as f64;
    Ok(Peak {
        puts,
        device_bytes,
        processor_micros: micros / put_count,
        disk_bytes: disk_bytes / put_count,
    })
}

/// Returns the bytes that the device writes in each period of this time. Meanwhile, it prints the disk space and the
/// number of files of the first node once per minute, which shows whether they level off.
async fn watch_disk(side: &Side, time: Duration, period: Duration) -> Result<Vec<f64>> {
    let folder = side.cluster.path("1");
    let period_count = time.div_duration_f64(period).ceil() as u32;

    let start = Instant::now();
    let mut total_before = device_bytes(&folder)?;
    let mut bytes_per_period = Vec::new();
    for number in 1..=period_count {
        let elapsed = period * number;
        sleep_until(start + elapsed).await;

        let total = device_bytes(&folder)?;
        bytes_per_period.push(total - total_before);
        total_before = total;

        if bytes_per_period.len().is_multiple_of(PERIODS_PER_MINUTE) {
            // Another thread reads the folder, because a wait in this one would count as the latency of puts.
            let folder = folder.clone();
            let contents = spawn_blocking(move || folder_size(&folder)).await?;

            let seconds = elapsed.as_secs_f64();
            let mib = contents.bytes >> 20;
            eprintln!(
                "  after {seconds:>4.0} s, node 1 has {mib:>6} MiB in {:>4} files",
                contents.files
            );
        }
    }
    Ok(bytes_per_period)
}

/// The median time of several failovers in milliseconds. `None` if the clients do not use etcd's API, through which
/// the benchmark finds the leader to kill, or with `--rounds 0`.
async fn median_failover(system: System, options: &Options) -> Result<Option<f64>> {
    let count = options.rounds.unwrap_or(FAILOVERS);
    if options.via() != Via::Etcd || count == 0 {
        return Ok(None);
    }

    let mut times = Vec::new();
    for _ in 0..count {
        let side = rounds::start(system, options).await?;
        times.push(failover::millis(side).await?);
    }
    Ok(Some(median(times)))
}

/// The highest latency, in milliseconds.
fn slowest(operations: &Operations) -> f64 {
    operations.latency(1.0)
}

/// The 99.9th percentile of the latencies, in milliseconds.
fn p999(operations: &Operations) -> f64 {
    operations.latency(0.999)
}

/// Prints a column for each system, and then the ratio of kv to etcd. The goals in `LINES` apply only to `strong`.
fn print_table(runs: &BTreeMap<System, Run>, keyspace: Keyspace) {
    let names: String = runs.keys().map(|system| format!("{:>10}", system.name())).collect();
    println!("{:<38}{names}   kv/etcd", "");

    for Line { name, pick, goal } in LINES {
        let values: String =
            runs.values().map(|run| format!("{:>10}", number(pick(run)))).collect();
        let value_of = |system| pick(runs.get(&system)?);
        let ratio = value_of(System::Kv).zip(value_of(System::Etcd)).map(|(kv, etcd)| kv / etcd);
        let last_cell = match (ratio.filter(|ratio| ratio.is_finite()), goal) {
            (Some(ratio), Some(goal)) if keyspace == Keyspace::Strong => goal.verdict(ratio),
            (Some(ratio), _) => format!("{ratio:>6.2}"),
            (None, _) => String::new(),
        };
        println!("{name:<38}{values}    {last_cell}");
    }

    if let Some(slowdown) = runs.get(&System::Kv).and_then(|run| run.queue_slowdown) {
        println!("kv's used queue, against its new one: {}", queue::GOAL.verdict(slowdown));
    }
}
