//! How much longer it takes to read the head of a queue once many of its jobs are done.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Instant;

use anyhow::Result;
use tokio::task::LocalSet;

use crate::Keyspace;
use crate::client::{Connector, VALUE_BYTES};
use crate::measure::median;
use crate::rounds::Side;
use crate::servers::System;
use crate::table::Limit;

pub(crate) const GOAL: Limit = Limit::AtMost(2.0);

const JOBS: u32 = 50_000;
const WORKERS: usize = 64;
/// How often the head of each queue is read. The median counts.
const READS: usize = 501;

/// The time for a used queue, relative to a new one. `None` if the system has no ordered keys.
pub(crate) async fn slowdown(side: &Side, keyspace: Keyspace) -> Result<Option<f64>> {
    if side.system == System::Redis || keyspace == Keyspace::Causal {
        return Ok(None);
    }
    let mut client = side.connector.clients(1).await?.remove(0);
    let queues = ["new/", "used/"];
    for queue in queues {
        client.put(&format!("{queue}waiting"), &[0; VALUE_BYTES], true).await?;
    }
    do_jobs(&side.connector, queues[1]).await?;
    let mut seconds = [Vec::new(), Vec::new()];
    for _ in 0..READS {
        for (queue, seconds) in queues.iter().zip(&mut seconds) {
            let start = Instant::now();
            client.read_first(queue).await?;
            seconds.push(start.elapsed().as_secs_f64());
        }
    }
    let [new, used] = seconds.map(median);
    Ok(Some(used / new))
}

/// Puts each job, and deletes it by its name.
async fn do_jobs(connector: &Connector, queue: &'static str) -> Result<()> {
    let (tasks, next, mut workers) = (LocalSet::new(), Rc::new(Cell::new(0)), Vec::new());
    for mut client in connector.clients(WORKERS).await? {
        let next = Rc::clone(&next);
        workers.push(tasks.spawn_local(async move {
            while next.get() < JOBS {
                let job = format!("{queue}{:07}", next.replace(next.get() + 1));
                client.put(&job, &[0; VALUE_BYTES], true).await?;
                client.delete(&job).await?;
            }
            anyhow::Ok(())
        }));
    }
    tasks.await;
    for worker in workers {
        worker.await??;
    }
    Ok(())
}
