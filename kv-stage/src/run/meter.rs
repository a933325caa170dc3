//! Measures what all clients see: for the charts, and to say what a change of a slider does.

use std::collections::BTreeMap;

use kv_core::collections;
use kv_core::model::time::{Micros, Mono};
use kv_sim::{Action, Workload, World};

use super::answer_anomalies::{Finding, finding, is_read};
use super::cluster::SMALL;
use crate::scene::Sample;
use crate::words::{count, listed};

/// The time between two samples.
const PERIOD: Micros = Micros::from_millis(1_000);
/// How many samples are kept: those of two hours.
const SAMPLES_MAX: usize = 7_200;
/// How many of the latest samples describe the present.
const RECENT: usize = 5;
/// By how many percent a number must change to count as an effect. Less may be chance.
const NOTICEABLE: u64 = 5;

#[derive(Clone, Default)]
pub(crate) struct Meter {
    samples: Vec<Sample>,
    /// The sums of this step, up to the latest sample.
    total: Tally,
    /// The end of the latest sample.
    until: Mono,
    /// How often each node has reported each kind of event in this step.
    events: BTreeMap<(&'static str, u16), u64>,
}

/// What happened in some period.
#[derive(Clone, Default)]
pub(crate) struct Tally {
    /// The number of successful reads, and the sum of their latencies.
    reads: (u64, u64),
    writes: (u64, u64),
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

    /// A sentence on the requests that have lately gone wrong, if any have.
    pub(crate) fn trouble(&self) -> Option<String> {
        let recent = &self.samples[self.samples.len().saturating_sub(RECENT)..];
        let sum = |part: fn(&Sample) -> u64| recent.iter().map(part).sum::<u64>();
        let (failed, stale) = (sum(|it| it.failed), sum(|it| it.stale));
        let parts = [(failed, "failed"), (stale, "got an old value")];
        let parts = parts.iter().filter(|it| it.0 > 0).map(|(sum, what)| format!("{sum} {what}"));
        let (all, seconds) = (count(failed + sum(|it| it.answered), "request"), recent.len());
        (failed + stale > 0).then(|| {
            format!("Of {all} in the last {seconds} s, {}.", listed(&parts.collect::<Vec<_>>()))
        })
    }

    pub(crate) fn samples(&self) -> &[Sample] {
        &self.samples
    }

    pub(crate) fn total(&self) -> &Tally {
        &self.total
    }

    /// Adds a sample if one is due. If trouble begins with it, returns when its period began.
    pub(crate) fn sample(&mut self, world: &World, frame: u32, sent: u64) -> Option<Mono> {
        let (now, after) = (world.now(), self.until);
        if now < after + PERIOD {
            return None;
        }
        let was_calm = self.trouble().is_none();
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
        (was_calm && self.trouble().is_some()).then_some(after)
    }
}

impl Tally {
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
            let (number, sum) = if is_read(record) { &mut self.reads } else { &mut self.writes };
            let latency = (*ended - record.called).0;
            (*number, *sum) = (*number + 1, *sum + latency);
            latencies.push(latency);
            self.stale += u64::from(finding(world, record) == Finding::Old);
        }
        latencies
    }

    /// How the next seconds differ between a world with a change and one without it, as clauses.
    pub(crate) fn effects_of_change(mut worlds: [World; 2]) -> Vec<String> {
        let [mut new, mut old] = worlds.each_mut().map(Self::forecast);
        // Chance can hide a small effect, so denying any takes more requests.
        if new.effects(&old).is_empty() && (new.reads, new.writes) != (old.reads, old.writes) {
            for (tally, world) in [&mut new, &mut old].into_iter().zip(&mut worlds) {
                tally.measure_from(world, world.now());
            }
        }
        new.effects(&old)
    }

    /// What would happen next if nobody did anything. Messages are counted first. Then the clients send enough
    /// requests for chance to matter little, to as many more keys.
    fn forecast(world: &mut World) -> Self {
        // A higher rate would make the nodes of a small cluster busy, and busy nodes read differently.
        let per_second = if world.nodes() > SMALL { 100 } else { 50 };
        // A new setting first has to spread.
        world.run_until(world.now() + Micros(PERIOD.0 / 2), u64::MAX);
        let (end, mut tally) = (world.now() + PERIOD, Self::default());
        let mut latest = world.in_flight().last().map_or(0, |it| it.number);
        while let Some(due) = world.next_due().filter(|due| *due <= end) {
            world.run_until(due, u64::MAX);
            for (info, _) in world.sent_after(latest) {
                (latest, tally.messages) = (info.number, tally.messages + 1);
            }
        }
        let usual = world.workload();
        let factor = (per_second / usual.per_second.max(1)).max(1);
        let busier =
            Workload { per_second: usual.per_second * factor, keys: usual.keys * factor, ..usual };
        // If the run has too many actions or keys for this, the forecast is only less exact.
        drop(world.act(Action::Workload(busier)));
        tally.measure_from(world, end);
        tally
    }

    /// Adds the operations of a few more seconds.
    fn measure_from(&mut self, world: &mut World, start: Mono) {
        let seconds = if world.nodes() > SMALL { 3 } else { 4 };
        world.run_until(start + Micros(seconds * PERIOD.0), u64::MAX);
        self.add(world, start);
    }

    /// How this differs from another period of the same length, as clauses, the most important first.
    pub(crate) fn effects(&self, other: &Self) -> Vec<String> {
        let percent = |part: u64, all: u64| (100 * part).div_ceil(all.max(1));
        let shares = |it: &Self| {
            [
                percent(it.failed, it.reads.0 + it.writes.0 + it.failed),
                percent(it.stale, it.reads.0),
            ]
        };
        let mut effects = Vec::new();
        for ((new, old), what) in
            shares(self).into_iter().zip(shares(other)).zip(["requests fail", "reads are stale"])
        {
            effects.extend(match (new, old) {
                (0, 0) => None,
                (0, _) => Some(format!("no {what} any more")),
                (_, 0) => Some(format!("{new} % of {what}")),
                _ => (new.abs_diff(old) >= NOTICEABLE)
                    .then(|| format!("{new} % of {what} instead of {old} %")),
            });
        }
        let mean = |(number, sum): (u64, u64)| (number >= 3).then(|| sum / number);
        for (what, new, old) in
            [("reads", self.reads, other.reads), ("writes", self.writes, other.writes)]
        {
            let change = mean(new)
                .zip(mean(old))
                .and_then(|(new, old)| change(new, old, ["longer", "less time", "as long"]));
            effects.extend(change.map(|change| format!("{what} take {change}")));
        }
        let traffic = change(self.messages, other.messages, ["more", "fewer", "as many"]);
        effects.extend(traffic.map(|change| format!("the nodes send {change} messages")));
        effects.truncate(2);
        effects
    }
}

/// A noticeable change in words, such as "30 % more" or "4 times as many".
fn change(new: u64, old: u64, [more, less, times]: [&str; 3]) -> Option<String> {
    let percent = (100 * new).checked_div(old)?;
    let rounded = |percent: u64| ((percent + 2) / 5 * 5).min(if new < old { 99 } else { u64::MAX });
    match percent {
        _ if percent.abs_diff(100) < NOTICEABLE => None,
        ..100 => Some(format!("{} % {less}", rounded(100 - percent))),
        100..250 => Some(format!("{} % {more}", rounded(percent - 100))),
        _ => Some(format!("{} times {times}", (percent + 50) / 100)),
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
