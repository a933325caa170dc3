//! Runs clients for minutes, and records how their rate and latency change over that time.
//!
//! The main comparison in `lasting.rs` uses this. The time is cut into *periods* of equal length, and a `Timeline` has
//! a histogram of latencies for each. An operation belongs to the period in which it was *due*, that is, meant to
//! begin. At 1,000 operations per second, for example, operation 500 is due after half a second.
//!
//! At a fixed rate, latency is counted from the due time, even if no client was free then. Otherwise a stall would show
//! only in the few operations that were open when it began, an error known as "coordinated omission". Timers wake about
//! a millisecond late, which adds to the latencies of all systems alike.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep_until};

use crate::client::Connector;
use crate::load::{self, Load, WrittenKeys};

/// When clients begin their operations.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// Each client begins an operation as soon as its last one has ended.
    Peak,
    /// This many operations are due per second, however slowly the cluster answers.
    Fixed(f64),
}

/// The operations of a measurement, by the period in which they were due.
pub(crate) struct Timeline {
    period: Duration,
    periods: Vec<Operations>,
}

/// A value of the period that ends at this minute.
pub(crate) struct Point {
    pub(crate) minute: f64,
    pub(crate) value: f64,
}

/// The operations of one period, or of several together.
#[derive(Clone)]
pub(crate) struct Operations {
    time: Duration,
    failed: u64,
    /// The latencies of all operations in microseconds, including the failed ones.
    micros: Histogram<u64>,
}

impl Operations {
    fn sum(periods: &[Self]) -> Self {
        let (first, others) = periods.split_first().expect("a measurement has at least one period");

        let mut sum = first.clone();
        for other in others {
            sum.time += other.time;
            sum.failed += other.failed;
            sum.micros += &other.micros;
        }
        sum
    }

    pub(crate) fn succeeded(&self) -> u64 {
        self.micros.len() - self.failed
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed
    }

    pub(crate) fn per_second(&self) -> f64 {
        self.succeeded() as f64 / self.time.as_secs_f64()
    }

    /// A quantile of the latencies in milliseconds. Failed operations count with the time until they failed.
    pub(crate) fn latency(&self, quantile: f64) -> f64 {
        self.micros.value_at_quantile(quantile) as f64 / 1e3
    }
}

impl Timeline {
    /// Runs a load of puts, and adds their keys to `written`. Its time is rounded up to whole periods.
    pub(crate) async fn measure(
        connector: &Connector,
        load: Load,
        pace: Pace,
        period: Duration,
        written: &WrittenKeys,
    ) -> Result<Self> {
        let mut clients = Vec::new();
        for mut worker in load.workers(connector).await? {
            let written = written.clone();
            clients.push(async move || {
                let number = worker.work().await?;
                written.add(number);
                Ok(())
            });
        }
        let period_count = load.time.div_duration_f64(period).ceil() as usize;
        Self::run(clients, pace, period, period_count).await
    }

    /// Runs each client in a task of its own. A client is a function that carries out one operation. Whenever a client
    /// is free, it takes the next operation, and waits until that operation is due.
    async fn run(
        clients: Vec<impl AsyncFnMut() -> Result<()> + 'static>,
        pace: Pace,
        period: Duration,
        period_count: usize,
    ) -> Result<Self> {
        let empty = Operations { time: period, failed: 0, micros: load::latencies()? };
        let periods = Rc::new(RefCell::new(vec![empty; period_count]));
        // At a fixed rate, this counts the operations that clients have taken.
        let taken = Rc::new(Cell::new(0_u32));

        let tasks = LocalSet::new();
        let start = Instant::now();
        for mut operate in clients {
            let periods = Rc::clone(&periods);
            let taken = Rc::clone(&taken);
            tasks.spawn_local(async move {
                loop {
                    let due = match pace {
                        Pace::Peak => start.elapsed(),
                        Pace::Fixed(rate) => {
                            let number = taken.replace(taken.get() + 1);
                            Duration::from_secs_f64(f64::from(number) / rate)
                        }
                    };
                    let index = due.div_duration_f64(period) as usize;
                    if period_count <= index {
                        return;
                    }

                    if start.elapsed() < due {
                        sleep_until(start + due).await;
                    }
                    let has_failed = operate().await.is_err();

                    // The latency counts from the due time, even if this client has begun later.
                    let operations = &mut periods.borrow_mut()[index];
                    operations.micros.saturating_record((start + due).elapsed().as_micros() as u64);
                    operations.failed += u64::from(has_failed);
                }
            });
        }

        tasks.await;
        Ok(Self { period, periods: periods.take() })
    }

    /// A value for each period.
    pub(crate) fn values(&self, value_of: impl Fn(&Operations) -> f64) -> Vec<f64> {
        self.periods.iter().map(value_of).collect()
    }

    /// A value for each period, with the minute at which that period ends.
    pub(crate) fn points(&self, value_of: impl Fn(&Operations) -> f64) -> Vec<Point> {
        let mut points = Vec::new();
        for (number, operations) in (1_u32..).zip(&self.periods) {
            let minute = (self.period * number).as_secs_f64() / 60.0;
            points.push(Point { minute, value: value_of(operations) });
        }
        points
    }

    /// The operations of the first periods, or of all if there are fewer.
    pub(crate) fn first(&self, periods: usize) -> Operations {
        let end = periods.min(self.periods.len());
        Operations::sum(&self.periods[..end])
    }

    /// The operations of the last periods, or of all if there are fewer.
    pub(crate) fn last(&self, periods: usize) -> Operations {
        let start = self.periods.len().saturating_sub(periods);
        Operations::sum(&self.periods[start..])
    }

    pub(crate) fn all(&self) -> Operations {
        self.last(usize::MAX)
    }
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
        let period = Duration::from_millis(50);
        let timeline = Timeline::run(vec![client], Pace::Fixed(1_000.0), period, 2).await.unwrap();
        assert_eq!([timeline.last(1).succeeded(), timeline.all().succeeded()], [50, 100]);
        // The last operation was due before 100 ms, and none could end before 200 ms. So even the fastest took 100 ms.
        assert!(100.0 <= timeline.all().latency(0.0));
    }
}
