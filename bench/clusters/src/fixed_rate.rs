//! Clients that begin operations on a schedule, however slowly the cluster answers.
//!
//! A latency is counted from the time at which its operation was due. So a stall counts for every operation that it
//! delays, not only for those that were open when it began ("coordinated omission"). Timers wake about a millisecond
//! late, which adds to the latencies of all systems alike.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep_until};

use crate::client::Connector;
use crate::load::{self, Load};

/// The results of one measurement.
pub(crate) struct Latencies {
    /// The operations that succeeded per second, until the last one had ended.
    pub(crate) per_second: f64,
    pub(crate) failed: u64,
    micros: Histogram<u64>,
}

impl Latencies {
    /// A quantile in milliseconds. Failed operations count with the time until they failed.
    pub(crate) fn at(&self, quantile: f64) -> f64 {
        self.micros.value_at_quantile(quantile) as f64 / 1e3
    }
}

/// Begins this many operations per second.
pub(crate) async fn measure(connector: &Connector, load: Load, rate: f64) -> Result<Latencies> {
    let mut operations = Vec::new();
    for mut worker in load.workers(connector).await? {
        operations.push(async move || worker.work().await);
    }
    on_schedule(operations, rate, load.time).await
}

/// Gives each operation that is due to the next client that is free.
async fn on_schedule(
    clients: Vec<impl AsyncFnMut() -> Result<()> + 'static>,
    rate: f64,
    time: Duration,
) -> Result<Latencies> {
    let results = Latencies { per_second: 0.0, failed: 0, micros: load::latencies()? };
    let (results, next) = (Rc::new(RefCell::new(results)), Rc::new(Cell::new(0_u32)));
    let (tasks, start) = (LocalSet::new(), Instant::now());
    for mut operate in clients {
        let (results, next) = (Rc::clone(&results), Rc::clone(&next));
        tasks.spawn_local(async move {
            loop {
                let after = Duration::from_secs_f64(f64::from(next.replace(next.get() + 1)) / rate);
                if time <= after {
                    return;
                }
                if start.elapsed() < after {
                    sleep_until(start + after).await;
                }
                let has_failed = operate().await.is_err();
                let mut results = results.borrow_mut();
                results.micros.saturating_record((start + after).elapsed().as_micros() as u64);
                results.failed += u64::from(has_failed);
            }
        });
    }
    tasks.await;
    let Latencies { failed, micros, .. } = &*results.borrow();
    let per_second = (micros.len() - failed) as f64 / start.elapsed().as_secs_f64();
    Ok(Latencies { per_second, failed: *failed, micros: micros.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_stall_counts_for_all_operations_that_it_delays() {
        let mut stall = Duration::from_millis(200);
        let client = async move || {
            std::thread::sleep(std::mem::take(&mut stall));
            Ok(())
        };
        let latencies =
            on_schedule(vec![client], 1_000.0, Duration::from_millis(100)).await.unwrap();
        assert_eq!(latencies.micros.len(), 100);
        assert!(100.0 <= latencies.at(0.0));
    }
}
