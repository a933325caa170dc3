//! The program behind `cargo xtask bench`, for all benchmarks that run real nodes. This file picks the benchmark that
//! the command line names. Most compare kv with other systems: `eventual` compares that keyspace with etcd and Redis,
//! and `strong` compares that keyspace with etcd.
//!
//! Three nodes of each system run on this machine. They store their data on the same filesystem, and sync
//! every write. The same clients measure all systems, and the results are ratios.
//!
//! | system | a write is confirmed once it is on the disks of | a read |
//! | --- | --- | --- |
//! | kv, `eventual` | two of three replicas | asks two of three replicas |
//! | kv, `strong` | two of three replicas | is linearizable |
//! | etcd | two of three replicas | is linearizable |
//! | Redis | the primary and a replica | asks only the primary |
//!
//! The main ("lasting") comparison loads each system for 22 minutes. With `--short`, the systems alternate in brief
//! rounds instead, so that other programs on the machine affect all of them. Before each measurement, the benchmark
//! checks how many syncs per second the disk can do. If this rate changes by more than a factor of two, the comparison
//! does not count.
//!
//! kv and etcd use the same election timeout.
//!
//! | file | purpose |
//! | --- | --- |
//! | `options.rs` | lists the benchmarks, each of which has a file of its name |
//! | `servers.rs` | starts and stops the nodes |
//! | `client.rs` | clients for etcd over gRPC, for Redis, and for kv over HTTP, gRPC or a WebSocket |
//! | `load.rs` | runs many clients and measures them |
//! | `mixes.rs` | chooses keys as YCSB does |
//! | `slow_reads.rs` | delays the reads of files |
//! | `quota.rs` | limits the processor time of a node |
//! | `lasting.rs`, `timeline.rs`, `plot.rs` | run the main comparison, record it over time, and draw it |
//! | `history.rs` | makes kv and etcd keep the same history in the main comparison |
//! | `failover.rs`, `queue.rs` | measure the last two rows of the main comparison |
//! | `rounds.rs` | runs the short measurements, alternating between the systems |
//! | `measure.rs` | reads processor time, memory and traffic from the kernel |
//! | `table.rs` | shows medians and ratios, and compares them with goals |
//!
//! Clients and servers share the processors. All clients run in one thread. Their processor time is shown,
//! but counts for none of the systems.

mod backup;
mod capacity;
mod client;
mod failover;
mod growing;
mod history;
mod import;
mod lasting;
mod load;
mod measure;
mod mixes;
mod options;
mod overload;
mod plot;
mod proxy;
mod queue;
mod quota;
mod rounds;
mod scaling;
mod servers;
mod slow_reads;
mod socket;
mod table;
mod timeline;

use std::process::ExitCode;

use anyhow::{Context, Result};

use options::{Benchmark, Comparison, Keyspace, Options, Plan, Via};

fn main() -> ExitCode {
    match run(&Options::from_command_line()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    anyhow::ensure!(
        options.keyspace == Keyspace::Strong || options.via.is_none(),
        "--via is an option for the strong keyspace; leave it out"
    );
    let is_mix = options.operation.is_some_and(|operation| mixes::ALL.contains(&operation));
    anyhow::ensure!(options.comparison().mixes || !is_mix, "this operation needs --mixes");

    let plan = options.plan();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime of the clients")?;

    // Ctrl-C drops the future, which stops the servers.
    runtime.block_on(async {
        tokio::select! {
            done = measure(&plan, options) => done,
            _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
        }
    })
}

async fn measure(plan: &Plan, options: &Options) -> Result<()> {
    match &options.benchmark {
        Benchmark::Eventual(comparison) | Benchmark::Strong(comparison) => {
            compare(comparison, plan, options).await?;
        }
        Benchmark::Causal { .. } => compare(&options.comparison(), plan, options).await?,
        Benchmark::Proxy => print!("{}", proxy::run(plan, options).await?),
        Benchmark::Socket => socket::run(plan, options).await?,
        Benchmark::Overload { target, bytes } => overload::run(target, *bytes, options).await?,
        Benchmark::Capacity { gigabytes } => capacity::run(*gigabytes, options).await?,
        Benchmark::Backup => backup::run(options).await?,
        Benchmark::Growing => growing::run(options).await?,
        Benchmark::Import => import::run(options)?,
        Benchmark::Scaling { nodes, keys } => scaling::run(nodes, keys, options).await?,
    }
    Ok(())
}

/// Compares a keyspace with other systems, in the main comparison or in rounds, and prints the results.
async fn compare(comparison: &Comparison, plan: &Plan, options: &Options) -> Result<()> {
    if plan.systems.is_empty() {
        return Ok(());
    }
    if options.is_lasting() {
        return lasting::run(plan, options, comparison.plots.as_deref()).await;
    }

    let results = rounds::run(plan, options).await?;
    print!("{}", table::text(plan, &results));
    if comparison.slow_reads {
        print!("{}", table::goals_with_slow_reads(&results));
    } else if options.is_usual() {
        print!("{}", table::goals(options.keyspace, &results));
    }
    Ok(())
}
