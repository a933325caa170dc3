//! Compares `kv import` and `kv restore` of small keys with a plain loop of batches. Each gets a new cluster.

use std::path::Path;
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
    let backup = folder.join("backup");
    kv(&source, &["backup"], &backup, options)?;
    let [small, large] = [KEYS, 4 * KEYS].map(|keys| (keys, folder.join(format!("{keys}.jsonl"))));
    for (keys, file) in [&small, &large] {
        let line = |number| format!("{}\n", json!({ "key": key(number), "value": value(number) }));
        fs::write(file, (0..*keys).map(line).collect::<String>())?;
    }
    drop(source);
    for (command, (keys, file)) in [
        (&["restore"][..], &(KEYS, backup)),
        (&["import", "--keyspace=strong"], &small),
        (&["import", "--keyspace=strong"], &large),
        (&["import", "--keyspace=eventual"], &small),
        (&["import", "--keyspace=causal"], &small),
    ] {
        let (took, mib) = kv(&start(options)?, command, file, options)?;
        let ratio = took.div_duration_f64(batches) * KEYS as f64 / *keys as f64;
        let command = command.join(" ");
        println!(
            "kv {command}, {keys} keys: {took:.1?}, {mib:.0} MiB; {ratio:.2} of the loop's time per key"
        );
    }
    Ok(())
}

fn start(options: &Options) -> Result<Cluster> {
    let cluster = Cluster::start(System::Kv, options)?;
    Client::new(&cluster.addresses[0])?.strong().get("ready")?;
    Ok(cluster)
}

fn write_batches(cluster: &Cluster) -> Result<()> {
    let client = Client::new(&cluster.addresses[0])?;
    for first in (0..KEYS).step_by(BATCH_KEYS) {
        let put = |number| json!({ "action": "put", "key": key(number), "value": value(number) });
        let batch = json!({ "operations": Vec::from_iter((first..first + BATCH_KEYS).map(put)) });
        client.call_with_retries(&Request::new(Method::POST, "/v1/strong/batch").json(&batch))?;
    }
    Ok(())
}

/// Runs a command on a file. Returns how long it took, and its peak memory in MiB.
fn kv(
    cluster: &Cluster,
    arguments: &[&str],
    file: &Path,
    options: &Options,
) -> Result<(Duration, f64)> {
    let (began, mut command, mut mib) = (Instant::now(), Command::new(&options.kv), 0.0);
    command.env("KV_ADDR", &cluster.addresses[0]).args(arguments).arg(file);
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    while child.try_wait()?.is_none() {
        mib = peak_mib(child.id()).unwrap_or(mib);
        thread::sleep(SAMPLE);
    }
    let (took, output) = (began.elapsed(), child.wait_with_output()?);
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok((took, mib))
}

fn key(number: usize) -> String {
    format!("word/{number:07}")
}

fn value(number: usize) -> String {
    format!("the meaning of word number {number}")
}
