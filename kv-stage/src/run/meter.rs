//! Measures what all clients see: for the charts, and for conditions.

use std::collections::BTreeMap;

use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::collections;
use kv_sim::World;

use super::answer_anomalies::missed_write;
use crate::scene::Sample;

/// The time between two samples.
const PERIOD: Micros = Micros::from_millis(1_000);
/// How many samples are kept: those of two hours.
const SAMPLES_MAX: usize = 7_200;

#[derive(Clone, Default)]
pub(crate) struct Meter {
    samples: Vec<Sample>,
    /// The sums of this step, up to the latest sample.
    total: Totals,
    /// The end of the latest sample.
    until: Mono,
    /// How often each node has reported each kind of event in this step.
    events: BTreeMap<(&'static str, u16), u64>,
}

/// What happened in some period.
#[derive(Clone, Default)]
pub(crate) struct Totals {
    pub(crate) failed: u64,
    pub(crate) stale: u64,
    messages: u64,
}

impl Meter {
    pub(crate) fn beginning(until: Mono) -> Self {
        Self { until, ..Self::default() }
    }

    pub(crate) fn count_event(&mut self, node: u16, name: &'static str) {
        *self.events.entry((name, node)).or_default() += 1;
    }

    pub(crate) fn events(&self, name: &str) -> u64 {
        self.events.iter().filter(|((kind, _), _)| *kind == name).map(|(_, count)| *count).sum()
    }

    pub(crate) fn events_of(&self, node: u16, name: &str) -> u64 {
        self.events.get(&(name, node)).copied().unwrap_or(0)
    }

    pub(crate) fn samples(&self) -> &[Sample] {
        &self.samples
    }

    pub(crate) fn total(&self) -> &Totals {
        &self.total
    }

    /// Adds a sample if one is due.
    pub(crate) fn sample(&mut self, world: &World, frame: u32, sent: u64) {
        let (now, after) = (world.now(), self.until);
        if now < after + PERIOD {
            return;
        }
        let before = self.total.clone();
        let mut latencies = self.total.add(world, after);
        collections::sort(&mut latencies);
        let percentile = |percent: usize| {
            latencies.get(latencies.len() * percent / 100).map_or(0, |it| it / 1_000)
        };
        (self.total.messages, self.until) = (sent, now);
        self.samples.push(Sample {
            frame,
            answered: latencies.len() as u64,
            failed: self.total.failed - before.failed,
            stale: self.total.stale - before.stale,
            median_ms: percentile(50),
            p99_ms: percentile(99),
            messages: (self.total.messages - before.messages) * PERIOD.0 / (now - after).0,
        });
        self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX));
    }
}

impl Totals {
    /// Adds the operations that have ended after a time. Returns the latencies of the successful ones.
    fn add(&mut self, world: &World, after: Mono) -> Vec<u64> {
        let mut latencies = Vec::new();
        for record in world.operations() {
            let Some((ended, outcome)) = record.outcome.as_ref().filter(|it| it.0 > after) else {
                continue;
            };
            if outcome.is_err() {
                self.failed += 1;
                continue;
            }
            // A watch takes as long as nothing changes.
            if matches!(record.operation.verb(), kv_sim::Verb::Watch(..)) {
                continue;
            }
            latencies.push((*ended - record.called).0);
            self.stale += u64::from(missed_write(world, record).is_some());
        }
        latencies
    }
}

/// At most this many samples that cover the same time.
pub(crate) fn merged(samples: &[Sample], most: usize) -> Vec<Sample> {
    let merge = |chunk: &[Sample]| {
        let sum = |part: fn(&Sample) -> u64| chunk.iter().map(part).sum::<u64>();
        Sample {
            frame: chunk.last().map_or(0, |last| last.frame),
            answered: sum(|it| it.answered),
            failed: sum(|it| it.failed),
            stale: sum(|it| it.stale),
            median_ms: sum(|it| it.median_ms * it.answered) / sum(|it| it.answered).max(1),
            p99_ms: chunk.iter().map(|it| it.p99_ms).max().unwrap_or(0),
            messages: sum(|it| it.messages) / chunk.len() as u64,
        }
    };
    samples.chunks(samples.len().div_ceil(most).max(1)).map(merge).collect()
}
