//! Measures a simulated cluster for the web page's charts, and for conditions in scripts such as "a read was stale".
//!
//! Once per simulated second, [`Meter::take_sample`] sums up the clients' requests, the messages and the state of the
//! copies in a `Sample`. Between samples, the meter counts the events that nodes report, and times how long the Raft
//! group of the shown key has no leader.
//!
//! The meter starts anew with each *step* of a lesson. Some measurements are taken only for a *whole* cluster: one that
//! is shown with all its traffic, as in the playground.

use std::collections::BTreeMap;
use std::rc::Rc;

use kv_core::model::event::EventKind;
use kv_core::model::id::NodeId;
use kv_core::model::time::{Micros, Mono};
use kv_sim::{OperationRecord, Verb};

use super::answer_anomalies::{is_read, missed_write, misses};
use super::cluster::Cluster;
use super::flow::Flow;
use super::inventory::Inventory;
use crate::scene::{DotKind, Sample};

/// The time between two samples.
const SAMPLE_PERIOD: Micros = Micros::from_millis(1_000);
/// How many samples are kept: those of two hours.
const SAMPLES_MAX: usize = 7_200;
/// A chart gets this many of the latest samples unchanged, and all earlier ones merged into at most as many again.
const CHART_SAMPLES: usize = 64;
/// Nodes notice a silent node one after the other, but the meter notes only the first suspicion. It ignores those that
/// follow within this time.
const SUSPICION_GAP_MIN: Micros = Micros::from_millis(5_000);
/// How many of the latest samples the page uses for its current numbers.
pub(crate) const RECENT_SECONDS: usize = 5;
/// How many samples of the previous step a whole cluster keeps.
const SAMPLES_CARRIED_OVER: usize = RECENT_SECONDS - 2;

#[derive(Clone, Default)]
pub(crate) struct Meter {
    /// The samples, oldest first. The run is cloned for rewinding, and the clones share them.
    samples: Vec<Rc<Sample>>,
    /// The sums of this step, up to the latest sample.
    total: Totals,
    /// The end of the latest sample.
    sampled_at: Mono,
    /// How often each node has reported each kind of event in this step.
    events: BTreeMap<(&'static str, u16), u64>,
    /// The latest suspicion, not counting those that came within `SUSPICION_GAP_MIN` of the one noted before.
    suspicion: Option<Suspicion>,
    leadership: Leadership,
    /// The most causal writes that waited for their dependencies at one time, since the latest sample.
    most_held: u64,
}

/// The numbers of failed requests, stale reads and messages in some period.
#[derive(Clone, Default)]
pub(crate) struct Totals {
    pub(crate) failed: u64,
    pub(crate) stale: u64,
    messages: u64,
}

/// A node has begun to suspect that another one is down, because its heartbeats have stopped.
#[derive(Clone, Copy)]
pub(crate) struct Suspicion {
    pub(crate) suspect: NodeId,
    /// For how long no heartbeat of the suspect had arrived.
    pub(crate) silence: Micros,
    pub(crate) at: Mono,
    /// Whether the suspect was running, and its cable to the node that suspects it was whole.
    pub(crate) is_false: bool,
}

/// The times in which the Raft group of the key that is shown had no working leader.
#[derive(Clone, Default)]
struct Leadership {
    /// When the group was last looked at.
    seen: Mono,
    /// For how long the group has now been without a leader. Zero while it has one.
    current_outage: Micros,
    /// The length of the latest outage that has ended. `None` at first, and again whenever no group is shown.
    last_outage: Option<Micros>,
    /// The time without a leader that is in no sample yet.
    unsampled: Micros,
    /// For how long the group has been looked at since the latest sample.
    observed: Micros,
    /// Whether time has passed in this step while no group was shown.
    is_incomplete: bool,
}

impl Meter {
    // Beginning a step, and counting its events.

    /// Begins a step. A whole cluster keeps a few samples, so that the page has numbers from the first frame on.
    pub(crate) fn begin_step(&mut self, cluster: &Cluster) {
        let now = cluster.world.now();
        let mut samples = Vec::new();
        if cluster.is_whole() {
            for sample in self.latest_samples(SAMPLES_CARRIED_OVER) {
                // These samples are from before the step, so the charts place them at its first frame.
                samples.push(Rc::new(Sample { frame: 0, ..sample.clone() }));
            }
        }

        let leadership = Leadership { seen: now, ..Leadership::default() };
        *self = Self { samples, sampled_at: now, leadership, ..Self::default() };
    }

    /// Counts an event that a node has reported. If the event is a suspicion, also notes whether it is false.
    pub(crate) fn count_event(
        &mut self,
        cluster: &Cluster,
        node: u16,
        at: Mono,
        event: &EventKind,
    ) {
        *self.events.entry((event.name(), node)).or_default() += 1;

        let EventKind::Suspected { node: suspect, silent } = *event else { return };
        let follows_closely =
            self.suspicion.is_some_and(|earlier| at - earlier.at <= SUSPICION_GAP_MIN);
        if follows_closely {
            return;
        }

        let is_healthy = |index| cluster.is_awake(index) && !cluster.world.is_cut(index, node);
        let is_false = cluster.world.index_of(suspect).is_some_and(is_healthy);
        self.suspicion = Some(Suspicion { suspect, silence: silent, at, is_false });
    }

    // Reading the measurements.

    /// How often any node has reported the event with this name in this step.
    pub(crate) fn events(&self, name: &str) -> u64 {
        self.events.iter().filter(|((kind, _), _)| *kind == name).map(|(_, count)| *count).sum()
    }

    pub(crate) fn events_of(&self, node: u16, name: &str) -> u64 {
        self.events.get(&(name, node)).copied().unwrap_or(0)
    }

    pub(crate) fn latest_suspicion(&self) -> Option<Suspicion> {
        self.suspicion
    }

    /// The length of the latest time without a working leader that has ended.
    pub(crate) fn last_outage(&self) -> Option<Micros> {
        self.leadership.last_outage
    }

    /// Whether a time without a leader may have gone unnoticed, because another keyspace was shown.
    pub(crate) fn may_have_missed_outage(&self) -> bool {
        self.leadership.is_incomplete
    }

    pub(crate) fn samples(&self) -> &[Rc<Sample>] {
        &self.samples
    }

    /// The samples of the last `seconds`, merged into one.
    pub(crate) fn last_seconds(&self, seconds: usize) -> Sample {
        Sample::merged(&self.latest_samples(seconds))
    }

    /// The samples for a chart. The earlier ones are merged, so that their number has a bound.
    pub(crate) fn chart(&self) -> Vec<Sample> {
        let all = self.latest_samples(SAMPLES_MAX);
        let earlier_count = all.len().saturating_sub(CHART_SAMPLES);
        let (earlier, latest) = all.split_at(earlier_count);
        let chunk_size = earlier_count.div_ceil(CHART_SAMPLES).max(1);

        let mut chart = Vec::new();
        for chunk in earlier.chunks(chunk_size) {
            chart.push(Sample::merged(chunk));
        }
        for &sample in latest {
            chart.push(sample.clone());
        }
        chart
    }

    pub(crate) fn total(&self) -> &Totals {
        &self.total
    }

    // The work of each frame, and of each second.

    /// Tracks how many causal writes wait for their dependencies, and whether the shown Raft group has a leader. Must
    /// be called in each frame, and does nothing unless the cluster is whole.
    pub(crate) fn follow(&mut self, cluster: &Cluster) {
        if !cluster.is_whole() {
            return;
        }

        let held = cluster.nodes().map(|node| cluster.world.causal_held(node) as u64).sum();
        self.most_held = self.most_held.max(held);

        self.leadership.follow(cluster);
    }

    pub(crate) fn is_due(&self, now: Mono) -> bool {
        now >= self.sampled_at + SAMPLE_PERIOD
    }

    /// Adds a sample of the time since the previous one. This also renews the `inventory` of copies, and ends the
    /// second that `flow` counts messages for. `sent` is the number of all messages of this step.
    pub(crate) fn take_sample(
        &mut self,
        cluster: &Cluster,
        inventory: &mut Inventory,
        flow: &mut Flow,
        frame: u32,
        sent: u64,
    ) {
        let world = &cluster.world;
        let requests = requests_after(cluster, inventory, self.sampled_at);
        inventory.renew(cluster);
        let copies = inventory.summary(world);
        let messages = flow.end_second(world);
        let highest_term = cluster.replicas().map(|(_, group)| group.term().0).max();

        let sample = Sample {
            frame,
            span_ms: (world.now() - self.sampled_at).as_millis(),
            messages: sent - self.total.messages,
            lost: messages.lost,
            heartbeats: messages.of_kind(DotKind::Heartbeat),
            comparisons: messages.comparisons,
            keys_compared: messages.keys_compared,
            keys: copies.keys,
            short_keys: copies.keys_behind,
            lag_ms: copies.lag.as_millis(),
            held: self.most_held,
            term: highest_term.unwrap_or(0),
            leaderless_ms: self.leadership.unsampled.as_millis(),
            observed_ms: self.leadership.observed.as_millis(),
            ..requests
        };

        self.total.failed += sample.failed;
        self.total.stale += sample.stale;
        self.total.messages = sent;

        // The next period begins.
        self.sampled_at = world.now();
        self.most_held = 0;
        self.leadership.unsampled = Micros(0);
        self.leadership.observed = Micros(0);

        self.samples.push(Rc::new(sample));
        self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX));
    }

    fn latest_samples(&self, count: usize) -> Vec<&Sample> {
        let first = self.samples.len().saturating_sub(count);
        self.samples[first..].iter().map(Rc::as_ref).collect()
    }
}

impl Leadership {
    /// Accounts for the time since the last call.
    fn follow(&mut self, cluster: &Cluster) {
        let passed = cluster.world.now() - self.seen;
        self.seen = cluster.world.now();

        if cluster.shown_group_id().is_none() {
            // No Raft group is shown, so an outage would go unnoticed.
            self.is_incomplete |= passed > Micros(0);
            self.current_outage = Micros(0);
            self.last_outage = None;
            return;
        }

        self.observed = Micros(self.observed.0 + passed.0);
        if !cluster.has_working_leader() {
            self.current_outage = Micros(self.current_outage.0 + passed.0);
            self.unsampled = Micros(self.unsampled.0 + passed.0);
        } else if self.current_outage > Micros(0) {
            // The group has a leader again, so the outage has just ended.
            self.last_outage = Some(self.current_outage);
            self.current_outage = Micros(0);
        }
    }
}

/// A sample in which only the fields about requests are filled in, from the operations that have ended since `after`.
fn requests_after(cluster: &Cluster, inventory: &Inventory, after: Mono) -> Sample {
    let world = &cluster.world;
    let mut sample = Sample::default();
    let mut latencies = Vec::new();
    let mut reading_us = 0;
    let mut writing_us = 0;

    for record in world.operations() {
        let Some((ended, outcome)) = &record.outcome else { continue };
        if *ended <= after {
            continue;
        }
        if outcome.is_err() {
            sample.failed += 1;
            continue;
        }
        // A watch is answered only when its key changes, so its latency says nothing about the cluster.
        if matches!(record.operation.verb(), Verb::Watch(..)) {
            continue;
        }

        let latency = *ended - record.called;
        latencies.push(latency.as_millis());
        if is_read(record) {
            if is_stale(cluster, inventory, record) {
                sample.stale += 1;
            }
            sample.reads += 1;
            reading_us += latency.0;
        } else {
            writing_us += latency.0;
        }
    }

    latencies.sort_unstable();
    sample.answered = latencies.len() as u64;
    sample.median_ms = percentile(&latencies, 50);
    sample.p99_ms = percentile(&latencies, 99);

    let writes = sample.answered - sample.reads;
    sample.read_ms = reading_us / 1_000 / sample.reads.max(1);
    sample.write_ms = writing_us / 1_000 / writes.max(1);
    sample
}

/// A percentile of sorted values, or zero if there are none.
fn percentile(sorted: &[u64], percent: usize) -> u64 {
    let position = sorted.len() * percent / 100;
    sorted.get(position).copied().unwrap_or(0)
}

/// Whether a read has missed a write that it should have seen.
///
/// In a whole cluster, those are the writes that were confirmed before the read began. Overlapping quorums rule out
/// missing them. In other figures, an unconfirmed write counts too, once another read has returned it.
fn is_stale(cluster: &Cluster, inventory: &Inventory, read: &OperationRecord) -> bool {
    if !cluster.is_whole() {
        return missed_write(&cluster.world, read).is_some();
    }

    // Both sources are needed: the simulator forgets old writes, and the inventory lacks those since the last sample.
    if inventory.is_missed_by(&cluster.world, read) {
        return true;
    }
    let mut writes = cluster.world.operations().filter(|record| !is_read(record));
    writes.any(|write| misses(&cluster.world, read, write))
}
