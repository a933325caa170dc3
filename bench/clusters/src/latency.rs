//! Measures latency at fixed rates: from a light load up to the peak, and over a long time.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::load::{self, Data, Load, OperationMix};
use crate::plot::{self, Curve, Point};
use crate::rounds::{self, Side};
use crate::servers::System;
use crate::{Options, Plan, fixed_rate};

/// The number of clients that find the peak rate of a system.
const PEAK_CLIENTS: usize = 64;
/// The most open operations at a fixed rate.
const CLIENTS: usize = 256;
/// The rates of a curve, as shares of the system's own peak.
const SHARES: [f64; 6] = [0.1, 0.3, 0.5, 0.7, 0.85, 1.0];
/// The goal for the 99.9th percentile, relative to that of etcd.
const TAIL_MAX: f64 = 0.5;

/// Draws latency against throughput for puts and for reads, into a folder.
pub(crate) async fn curves(plan: &Plan, options: &Options, folder: &Path) -> Result<()> {
    let mut sides = rounds::start_all(plan, options).await?;
    for (operation, name) in [(OperationMix::Put, "puts"), (OperationMix::Read, "reads")] {
        let (load, mut curves) = (load_of(operation, plan.time), Vec::new());
        for side in &sides {
            curves
                .push((peak(side, load).await?, Curve { system: side.system, points: Vec::new() }));
        }
        for share in SHARES {
            for (side, (peak, curve)) in sides.iter_mut().zip(&mut curves) {
                let found = fixed_rate::measure(&side.connector, load, share * *peak).await?;
                side.cluster.check()?;
                let point =
                    Point { per_second: found.per_second, p50: found.at(0.5), p99: found.at(0.99) };
                let Point { per_second, p50, p99 } = point;
                let (system, failed) = (side.system.name(), found.failed);
                println!(
                    "{name:<5} {system:<5} {per_second:>7.0}/s  p50 {p50:>7.2} ms  p99 {p99:>7.2} ms  {failed} failed"
                );
                curve.points.push(point);
            }
        }
        let keyspace = options.keyspace.name();
        let path = folder.join(format!("{keyspace}-{name}.svg"));
        let curves: Vec<Curve> = curves.into_iter().map(|(_, curve)| curve).collect();
        plot::draw(&path, &format!("{keyspace}: {name}"), &curves)?;
        println!("drew {}", path.display());
    }
    Ok(())
}

/// Writes to each system at half of etcd's peak rate, for a time that includes compactions.
pub(crate) async fn tail(plan: &Plan, options: &Options, time: Duration) -> Result<()> {
    let mut sides = rounds::start_all(plan, options).await?;
    let etcd =
        sides.iter().find(|side| side.system == System::Etcd).context("--tail needs etcd")?;
    let rate = peak(etcd, load_of(OperationMix::Put, plan.time)).await? / 2.0;
    println!("{rate:.0} puts per second for {time:?}");
    let mut tails = Vec::new();
    for side in sides.iter_mut().filter(|side| side.system <= System::Etcd) {
        let found =
            fixed_rate::measure(&side.connector, load_of(OperationMix::Put, time), rate).await?;
        side.cluster.check()?;
        let [p50, p99, p999, most] = [0.5, 0.99, 0.999, 1.0].map(|quantile| found.at(quantile));
        let (system, failed) = (side.system.name(), found.failed);
        println!(
            "{system:<5} p50 {p50:.1} ms  p99 {p99:.1} ms  p99.9 {p999:.1} ms  longest {most:.1} ms  {failed} failed"
        );
        tails.push(p999);
    }
    if let [kv, etcd] = tails[..] {
        let result = if kv / etcd <= TAIL_MAX { "met" } else { "MISSED" };
        println!("p99.9 of puts   kv/etcd {:.2}, goal at most {TAIL_MAX}  {result}", kv / etcd);
    }
    Ok(())
}

fn load_of(operation: OperationMix, time: Duration) -> Load {
    Load { operation, data: Data::USUAL, clients: CLIENTS, time, seed: 1 }
}

async fn peak(side: &Side, load: Load) -> Result<f64> {
    let load = Load { clients: PEAK_CLIENTS, ..load };
    Ok(load::measure(&side.connector, &side.cluster.processes(), load).await?.per_second)
}
