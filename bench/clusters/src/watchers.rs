//! Measures the cost of idle watchers: the servers' processor time for each put, with and without a thousand
//! clients that watch other keys.

use std::fmt::Write as _;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::load::{self, Operation};
use crate::rounds;
use crate::servers::{Protection, System};
use crate::{Options, Plan};

/// The number of watching clients.
const WATCHERS: usize = 1_000;
/// The number of clients that write meanwhile.
const WRITERS: usize = 64;
/// The goal: the maximum cost of a put with watchers, relative to its cost without them.
const RATIO_MAX: f64 = 1.1;

/// Runs the measurements, and returns the results as text.
pub(crate) async fn run(plan: &Plan, options: &Options) -> Result<String> {
    allow_files()?;
    let mut side = rounds::start(System::Kv, Protection::None, options).await?;
    let processes = side.cluster.processes();
    let mut costs = [Vec::new(), Vec::new()];
    let mut order = [0, 1];
    for round in 0..plan.rounds {
        for which in order {
            let watchers = open(&side.cluster.addresses, which * WATCHERS).await?;
            let (connector, seed) = (&side.connector, 7_000 + round as u64);
            let numbers =
                load::run(connector, &processes, Operation::Put, WRITERS, plan.time, seed).await;
            side.cluster.check()?;
            let numbers = numbers.context("cannot measure kv")?;
            watchers.iter().try_for_each(check_open)?;
            eprintln!(
                "round {} puts with {:<4} watchers {:>8.0}/s  {:>6.1} us",
                round + 1,
                watchers.len(),
                numbers.per_second,
                numbers.server_processor,
            );
            costs[which].push(numbers.server_processor);
        }
        order.reverse();
    }
    Ok(text(costs.map(median)))
}

fn text([without, with]: [f64; 2]) -> String {
    let ratio = with / without;
    let result = if ratio <= RATIO_MAX { "met" } else { "MISSED" };
    let mut text = String::new();
    let _ = writeln!(
        text,
        "servers' processor time per put: {without:.0} µs, with {WATCHERS} idle watchers {with:.0} µs"
    );
    let _ = writeln!(
        text,
        "{:<28} with/without {ratio:>6.2}, goal at most {RATIO_MAX}  {result}",
        "idle watchers"
    );
    text
}

/// The median; NaN if there are no numbers.
pub(crate) fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers.get(numbers.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Raises the limit on open files. Each watcher has a connection, and often only 1,024 files are allowed.
fn allow_files() -> Result<()> {
    let files = format!("--nofile={}:", 2 * WATCHERS);
    let process = std::process::id().to_string();
    let done = Command::new("prlimit").args(["--pid", &process, &files]).status();
    ensure!(
        done.context("prlimit cannot be started")?.success(),
        "cannot raise the limit on open files"
    );
    Ok(())
}

/// Opens `count` watches, spread evenly over the nodes. Each has been confirmed.
async fn open(addresses: &[String], count: usize) -> Result<Vec<TcpStream>> {
    let mut all = Vec::with_capacity(count);
    for (number, address) in addresses.iter().cycle().take(count).enumerate() {
        let mut stream = TcpStream::connect(address).await?;
        // Any eight letters and digits are the base64 of some key.
        let body =
            format!(r#"{{"create_request":{{"key":"idle{number:04}","progress_notify":true}}}}"#);
        let request = format!(
            "POST /v3/watch HTTP/1.1\r\nhost: {address}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        while !answer.windows(7).any(|bytes| bytes == b"created") {
            if stream.read_buf(&mut answer).await? == 0 {
                bail!("a node refuses a watch: {}", String::from_utf8_lossy(&answer));
            }
        }
        all.push(stream);
    }
    Ok(all)
}

/// Checks that a watch is still open. One that has ended would no longer cost anything.
fn check_open(stream: &TcpStream) -> Result<()> {
    let mut received = [0; 4_096];
    loop {
        match stream.try_read(&mut received) {
            Ok(0) => bail!("a node has ended a watch"),
            Ok(length) if received[..length].windows(5).any(|bytes| bytes == b"error") => {
                bail!("a node has ended a watch: {}", String::from_utf8_lossy(&received[..length]));
            }
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_goal_compares_the_medians() {
        let cost = |numbers: &[f64]| median(numbers.to_vec());
        let text = text([cost(&[100.0, 900.0, 90.0]), cost(&[109.0, 1.0, 500.0])]);
        assert!(text.contains("1.09, goal at most 1.1  met"), "{text}");
        assert!(super::text([100.0, 111.0]).ends_with("MISSED\n"));
    }
}
