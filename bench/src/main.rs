//! Compares kv's storage engine with fjall. `cargo xtask bench storage` builds and runs it.
//!
//! Each round (`rounds.rs`) consists of several phases (`phase.rs`). Every engine (`engine.rs`) runs each
//! phase with the same entries (`workload.rs`). At the end, a table shows medians and ratios (`table.rs`).
//!
//! To profile a single phase, fill a folder with `--only insert --keep`, and then run
//! `kv-bench phase ENGINE PHASE FOLDER/ENGINE/db` with the profiler.

mod engine;
mod measure;
mod memory;
mod phase;
mod rounds;
mod table;
mod workload;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand, ValueEnum};

use engine::Kind;
use phase::{Extent, Phase};
use rounds::Plan;

#[derive(Parser)]
#[command(about, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    one: Option<One>,
    #[command(flatten)]
    all: All,
}

#[derive(Subcommand)]
enum One {
    /// Run one phase with one engine in this process.
    Phase {
        engine: Kind,
        phase: Phase,
        /// The folder of the database.
        folder: PathBuf,
        #[command(flatten)]
        extent: ExtentArgs,
    },
}

#[derive(Args)]
struct All {
    /// Measure only this engine; can be repeated.
    #[arg(long)]
    engine: Vec<Kind>,
    /// Run only this phase; can be repeated. Phases that read entries insert them first.
    #[arg(long)]
    only: Vec<Phase>,
    /// The number of rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u64,
    /// The folder for the databases. Its disk affects the results.
    #[arg(long, default_value = "target/storage")]
    folder: PathBuf,
    /// Do not delete the databases at the end.
    #[arg(long)]
    keep: bool,
    /// The WebAssembly module built from `memory/`, to compare it with native code.
    #[arg(long)]
    wasm: Option<PathBuf>,
    #[command(flatten)]
    extent: ExtentArgs,
}

#[derive(Args)]
struct ExtentArgs {
    /// The number of entries to insert. Phases that read random keys read half as many.
    #[arg(long, default_value_t = 2_000_000)]
    ops: u64,
    /// The duration of each phase with synced writes, in seconds.
    #[arg(long, default_value_t = 3.0)]
    sync_seconds: f64,
    /// Let fjall keep log records in memory until a sync, as kv does.
    #[arg(long)]
    buffered: bool,
}

impl ExtentArgs {
    fn extent(&self) -> Extent {
        Extent { entries: self.ops, sync_time: Duration::from_secs_f64(self.sync_seconds) }
    }
}

fn main() -> Result<()> {
    let cli = Cli::parse();
    if let Some(One::Phase { engine, phase, folder, extent }) = cli.one {
        let numbers = phase::run(phase, engine, &folder, extent.buffered, extent.extent())?;
        println!("{}", serde_json::to_string(&numbers)?);
        return Ok(());
    }
    let all = cli.all;
    let or_all =
        |chosen: Vec<Kind>| if chosen.is_empty() { vec![Kind::Kv, Kind::Fjall] } else { chosen };
    let phases = if all.only.is_empty() { Phase::value_variants().to_vec() } else { all.only };
    let plan = Plan {
        engines: or_all(all.engine),
        phases,
        rounds: all.rounds.max(1),
        buffered: all.extent.buffered,
        extent: all.extent.extent(),
        folder: all.folder,
        keep: all.keep,
    };
    fs::create_dir_all(&plan.folder)
        .with_context(|| format!("cannot create the folder {}", plan.folder.display()))?;
    let results = rounds::run(&plan)?;
    println!(
        "\n{} entries of 16 + 100 bytes, medians of {} rounds. Ratios above 1 mean that kv is better; `!` marks the others.\n\
         Both engines: 64 MiB cache, 64 MiB memtables, Bloom filters with 10 bits per key, LZ4 from level 2 on.\n\
         Log records without a sync: fjall {}, kv buffers them.\n",
        plan.extent.entries,
        plan.rounds,
        if plan.buffered {
            "buffers them in memory too"
        } else {
            "passes each to the operating system"
        },
    );
    print!("{}", table::text(&results));
    if let Some(module) = all.wasm {
        print!("{}", memory::compare(&module, plan.rounds)?);
    }
    Ok(())
}
