//! Makes kv and etcd keep the same history during the main comparison in `lasting.rs`.
//!
//! The *history* is the earlier revisions of the keys. kv removes them by itself once they are old enough. etcd can do
//! that too, but below an hour it compacts only once per length of the history, and so keeps up to twice as much. The
//! benchmark therefore tells etcd when to compact.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use kv_native::local::retry;
use tokio::time::interval;

use crate::client::etcd;
use crate::rounds::Side;
use crate::servers::System;
use crate::{Options, backup};

/// The highest value of kv's setting `history_bytes`. The default would shorten the history above about 4,000 puts per
/// second, and kv would then keep less than etcd.
const HISTORY_BYTES_MAX: u64 = 1 << 40;
/// How long a new cluster of kv may refuse to change its settings.
const SETTINGS_WAIT: Duration = Duration::from_secs(30);
/// How often etcd compacts within the length of the history. By default, that is once per minute.
const COMPACTIONS_PER_HISTORY: u32 = 15;

/// Tells kv to keep its history for this time, whatever its size. Other systems stay as they are.
pub(crate) fn configure_kv(side: &Side, history: Duration, options: &Options) -> Result<()> {
    if !side.system.is_kv() {
        return Ok(());
    }

    let change_settings = || {
        let mut command = Command::new(options.program(side.system));
        command.env("KV_ADDR", &side.cluster.addresses[0]).arg("settings");
        command.args(["history_ms", &history.as_millis().to_string()]);
        command.args(["history_bytes", &HISTORY_BYTES_MAX.to_string()]);
        backup::timed(command)
    };
    retry(SETTINGS_WAIT, change_settings).context("cannot set the history of kv")?;
    Ok(())
}

/// Compacts etcd to this history again and again, until the future is dropped. With other systems, it only waits.
pub(crate) async fn compact_etcd(side: &Side, history: Duration) -> Result<Infallible> {
    if side.system != System::Etcd {
        return std::future::pending().await;
    }

    let mut clients = side.connector.clients(1).await?.remove(0);
    let mut revisions = VecDeque::new();
    let mut clock = interval(history / COMPACTIONS_PER_HISTORY);
    loop {
        clock.tick().await;

        // A busy etcd can time out. The next compaction makes up for that, so the run goes on.
        if let Err(error) = compact_once(clients.etcd()?, &mut revisions).await {
            eprintln!("  etcd has missed a compaction: {error:#}");
        }
    }
}

/// Adds the current revision to those of the earlier calls, and compacts up to the one that is as old as the history.
async fn compact_once(client: &mut etcd::Client, revisions: &mut VecDeque<i64>) -> Result<()> {
    revisions.push_back(client.revision().await?);

    if revisions.len() > COMPACTIONS_PER_HISTORY as usize
        && let Some(expired) = revisions.pop_front()
        // etcd refuses to compact to the same revision twice, so only the last of equal ones counts.
        && revisions.front() != Some(&expired)
    {
        client.compact(expired).await?;
    }
    Ok(())
}
