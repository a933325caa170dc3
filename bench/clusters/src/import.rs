//! `cargo xtask bench import`: measures how fast `kv import` and `kv restore` load many small keys.
//!
//! The yardstick is a plain loop that writes the same keys to the strong keyspace, 1,000 in each request. Every command
//! runs against a new, empty cluster. The results are its time per key relative to that loop, and its peak memory.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use kv_client::Client;
use kv_client::http::{Method, Request};
use serde_json::json;

use crate::Options;
use crate::measure::peak_mib;
use crate::servers::{Cluster, System};

const KEYS: usize = 100_000;
const BATCH_KEYS: usize = 1_000;

/// How often the memory of a command is looked at.
const SAMPLE: Duration = Duration::from_millis(5);

/// How often a new cluster is asked for its status, and for how long.
const STATUS_INTERVAL: Duration = Duration::from_millis(100);
const FOUNDING_TIME_MAX: Duration = Duration::from_secs(60);

/// A file that a command reads.
struct Input {
    path: PathBuf,
    /// How many keys the file has.
    keys: usize,
}

/// What a command has cost.
struct Cost {
    took: Duration,
    /// The most resident memory, in MiB.
    mib: f64,
}

/// Runs the measurements, and prints each result as soon as it has it.
pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = options.folder.join("import");
    fs::create_dir_all(&folder)?;
    let result = measure(&folder, options);
    fs::remove_dir_all(folder)?;
    result
}

fn measure(folder: &Path, options: &Options) -> Result<()> {
    let source = start(options)?;
    let began = Instant::now();
    write_batches(&source)?;
    let batches = began.elapsed();
    println!("a loop of batches into strong: {batches:.1?}");

    let backup = Input { path: folder.join("backup"), keys: KEYS };
    run_kv(&source, &["backup"], &backup.path, options)?;
    let small = write_lines(folder, KEYS)?;
    let large = write_lines(folder, 4 * KEYS)?;
    // The next cluster uses the same folder.
    drop(source);

    // Runs a command against a new cluster, and prints its time per key divided by that of the loop.
    let compare = |arguments: &[&str], Input { path, keys }: &Input| {
        let Cost { took, mib } = run_kv(&start(options)?, arguments, path, options)?;
        let ratio = took.div_duration_f64(batches) * KEYS as f64 / *keys as f64;
        let command = arguments.join(" ");
        println!(
            "kv {command}, {keys} keys: {took:.1?}, {mib:.0} MiB; {ratio:.2} of the loop's time per key"
        );
        anyhow::Ok(())
    };
    compare(&["restore"], &backup)?;
    compare(&["import", "--keyspace=strong"], &small)?;
    compare(&["import", "--keyspace=strong"], &large)?;
    compare(&["import", "--keyspace=eventual"], &small)?;
    compare(&["import", "--keyspace=causal"], &small)
}

/// Writes a file for `kv import`, with a line of JSON for each key.
fn write_lines(folder: &Path, keys: usize) -> Result<Input> {
    let path = folder.join(format!("{keys}.jsonl"));
    let line = |number| format!("{}\n", json!({ "key": key(number), "value": value(number) }));
    fs::write(&path, (0..keys).map(line).collect::<String>())?;
    Ok(Input { path, keys })
}

/// Starts an empty cluster, and waits until its founding has ended. Before that, writes need fewer copies.
fn start(options: &Options) -> Result<Cluster> {
    let cluster = Cluster::start(System::Kv, options)?;
    let healthy = format!("All {} members are healthy", cluster.addresses.len());

    let began = Instant::now();
    loop {
        let mut command = Command::new(&options.kv);
        let output = command.env("KV_ADDR", &cluster.addresses[0]).arg("status").output()?;
        let status = String::from_utf8_lossy(&output.stdout);
        if status.contains(&healthy) {
            return Ok(cluster);
        }

        ensure!(began.elapsed() < FOUNDING_TIME_MAX, "the cluster is not healthy:\n{status}");
        thread::sleep(STATUS_INTERVAL);
    }
}

/// The yardstick: writes all keys with one batch request after the other.
fn write_batches(cluster: &Cluster) -> Result<()> {
    let client = Client::new(&cluster.addresses[0])?;
    for first in (0..KEYS).step_by(BATCH_KEYS) {
        let put = |number| json!({ "action": "put", "key": key(number), "value": value(number) });
        let operations: Vec<_> = (first..first + BATCH_KEYS).map(put).collect();
        let batch = json!({ "operations": operations });
        client.call_with_retries(&Request::new(Method::POST, "/v1/strong/batch").json(&batch))?;
    }
    Ok(())
}

/// Runs a command of `kv` on a file.
fn run_kv(cluster: &Cluster, arguments: &[&str], file: &Path, options: &Options) -> Result<Cost> {
    let began = Instant::now();
    let mut command = Command::new(&options.kv);
    command.env("KV_ADDR", &cluster.addresses[0]).args(arguments).arg(file);
    let mut child = command.stderr(Stdio::piped()).spawn()?;

    // The kernel reports the peak only while the process runs, so the last sample counts.
    let mut mib = 0.0;
    while child.try_wait()?.is_none() {
        mib = peak_mib(child.id()).unwrap_or(mib);
        thread::sleep(SAMPLE);
    }
    let took = began.elapsed();

    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(Cost { took, mib })
}

fn key(number: usize) -> String {
    format!("word/{number:07}")
}

fn value(number: usize) -> String {
    format!("the meaning of word number {number}")
}
