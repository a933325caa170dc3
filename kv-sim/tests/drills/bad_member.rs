//! Drills with one bad member, which works badly but has not failed, for example because its disk is slow.
//!
//! The promise is that such a member does not slow the others. It must leave the leadership of Raft groups to them, and
//! leaders must not change back and forth. [`Flaw::drill`] checks that for each [`Flaw`], by comparing the times of
//! requests before and during the flaw. The other drills check special cases, and what the nodes report. A node's
//! *diagnosis* is what `kv status` shows: a headline, and a *finding* for each problem.
//!
//! Time passes in *steps* of 100 ms. A span such as `millis(700).plus_latencies(2)` is 700 ms plus twice the longest
//! latency of a message, which the seed chooses. The *victim* is the member that gets the flaw.

use std::collections::BTreeSet;

use kv_core::cluster::health::Problem;
use kv_core::model::id::{GroupId, ShardId, Term};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::NodeView;
use kv_core::node::metadata::METADATA;
use kv_core::primitives::rng::Ratio;

use super::cluster::{Cluster, FIRST_NODE};
use super::timed_load::{Load, Slowest, VALUE_BYTES};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::config::LinkConfig;

/// How often clients send requests, and a fault may change, in milliseconds.
const STEP_MS: u64 = 100;

/// For how many steps requests are timed before the flaw begins.
const HEALTHY_STEPS: u64 = 40;

/// For how many steps requests are timed after the others have had time to take over.
const CHECKED_STEPS: u64 = 120;

/// A healthy member has its single slow sync within this many steps after the flaw begins.
const SLOW_SYNC_STEPS: u64 = 60;

/// The ways in which a member can be bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    SlowDisk,
    /// The disk is slow for a moment every two seconds.
    StutteringDisk,
    SlowLinks,
    /// The links have too little bandwidth.
    NarrowLinks,
    LossyLinks,
    /// The links lose all messages for a while, again and again.
    FlappingLinks,
    /// The process is suspended again and again.
    Pauses,
    CrashLoop,
    /// The process has no file descriptors left.
    NoFiles,
}

impl Flaw {
    /// Gives this flaw to a leader. After a `GracePeriod`, no request at another member may take more than twice as
    /// long as before.
    pub(super) fn drill(self, cluster: &mut Cluster) -> Verdict {
        self.run(cluster, None)
    }

    /// `slow_sync_step` is the step of the grace period in which the disk of a healthy member is slow too, if any.
    fn run(self, cluster: &mut Cluster, slow_sync_step: Option<u64>) -> Verdict {
        // The promise is made for a cluster of three. Only the slow disk is also tried with the seed's number of nodes.
        if self != Self::SlowDisk {
            cluster.start_over_with(cluster.setup.with_three_nodes())?;
        }
        wait_for_preferred_leaders(cluster);
        let group = [METADATA, ShardId(0).group()][cluster.rng.below(2) as usize];
        let victim = cluster.leader(group)?;

        // Some flaws show only under load. The rest must also be noticed in an idle cluster, so a third of their runs
        // send no requests during the grace period.
        let needs_load = matches!(self, Self::StutteringDisk | Self::NarrowLinks | Self::NoFiles);
        let is_busy = needs_load || cluster.rng.below(3) > 0;

        let usual_times = measure_usual_times(cluster, victim)?;
        let grace_steps = self.run_grace_period(cluster, victim, is_busy, slow_sync_step)?;
        let leaders_after_grace = leaders(cluster)?;

        // The flaw goes on, and these requests are timed.
        let mut checked_load = Load::avoiding(victim);
        for step in grace_steps..grace_steps + CHECKED_STEPS {
            self.set_active(cluster, victim, self.is_active_at(cluster, step * STEP_MS))?;
            checked_load.send(cluster);
            pass_step(cluster);
        }
        let leaders_at_end = leaders(cluster)?;

        // Another member must report that something is wrong.
        let other_member = (victim + 1) % 3;
        let diagnosis = cluster.world.diagnosis(other_member).ok_or("there is no diagnosis")?;
        require!(!diagnosis.is_healthy(), "the headline is: {}", diagnosis.headline);
        self.end(cluster, victim)?;

        let times = checked_load.slowest_requests(cluster)?;
        for (Slowest { keyspace, verb, took }, before) in times.into_iter().zip(usual_times) {
            // Even in a healthy cluster, a read waits for a sync of its node's disk if anti-entropy has just written
            // there. So the usual time counts as at least one sync.
            let usual = before.took.max(cluster.world.config().sync);
            require!(took.0 <= 2 * usual.0, "a {verb} in {keyspace:?} takes {took}, not {usual}");
        }
        require!(
            !leaders_after_grace.contains(&victim),
            "n{} still leads: {leaders_after_grace:?}",
            victim + 1
        );
        require!(
            leaders_after_grace == leaders_at_end,
            "the leaders change from {leaders_after_grace:?} to {leaders_at_end:?}"
        );
        checked_load.require_copies(cluster)
    }

    /// Begins the flaw, and gives the others time to take over. Requests may be slow or fail meanwhile. Returns the
    /// number of steps that have passed.
    fn run_grace_period(
        self,
        cluster: &mut Cluster,
        victim: u16,
        is_busy: bool,
        slow_sync_step: Option<u64>,
    ) -> Verdict<u64> {
        let healthy_member = (victim + 1) % 3;
        let mut load = Load::avoiding(victim);
        let mut grace = GracePeriod::new(victim);
        let mut step = 0;
        loop {
            grace.note_split_votes(cluster);
            if step >= grace.length_in_steps(cluster) {
                return Ok(step);
            }
            self.set_active(cluster, victim, self.is_active_at(cluster, step * STEP_MS))?;
            if let Some(slow_step) = slow_sync_step {
                Self::SlowDisk.set_active(cluster, healthy_member, step == slow_step)?;
            }
            if is_busy {
                load.send(cluster);
            }
            pass_step(cluster);
            step += 1;
        }
    }

    /// Whether the flaw is on this many milliseconds after its start. Some flaws come and go: `millis % 2_000 < 300`
    /// means that the flaw is on for the first 300 ms of every two seconds.
    fn is_active_at(self, cluster: &Cluster, millis: u64) -> bool {
        match self {
            Self::SlowDisk
            | Self::SlowLinks
            | Self::NarrowLinks
            | Self::LossyLinks
            | Self::NoFiles => true,
            Self::StutteringDisk => millis % 2_000 < 300,
            Self::Pauses | Self::FlappingLinks => {
                // The interruption is too short for the followers to time out and begin an election.
                let interruption = cluster.millis(700).plus_latencies(2);
                millis % 2_300 < interruption.as_millis()
            }
            Self::CrashLoop => millis % 4_000 < 300,
        }
    }

    /// Switches the flaw of a node on or off. It may already be in that state.
    pub(super) fn set_active(self, cluster: &mut Cluster, node: u16, is_on: bool) -> Verdict {
        // A flaw that is off adds no delay and no loss, so the arms that use these values also end their flaws.
        let delay = if is_on { cluster.millis(200).plus_latencies(4) } else { Micros(0) };
        let loss_percent = |percent: u32| Ratio::per_mille(if is_on { 10 * percent } else { 0 });
        let is_paused = cluster.world.is_paused(node);
        let is_up = cluster.world.is_up(node);

        match self {
            Self::SlowDisk | Self::StutteringDisk => set_disk_delay(cluster, node, delay),
            Self::SlowLinks => spoil_links(cluster, node, delay, Ratio::ZERO),
            Self::LossyLinks => spoil_links(cluster, node, Micros(0), loss_percent(30)),
            Self::FlappingLinks => spoil_links(cluster, node, Micros(0), loss_percent(100)),
            Self::NarrowLinks if is_on => narrow_links(cluster, node),
            Self::NarrowLinks => widen_links(cluster, node),
            Self::NoFiles if is_on => cluster.act(Action::Exhaust { node })?,
            Self::NoFiles => cluster.act(Action::Free { node })?,
            Self::Pauses if is_on && !is_paused => cluster.act(Action::Pause { node })?,
            Self::Pauses if !is_on && is_paused => cluster.act(Action::Resume { node })?,
            Self::CrashLoop if is_on && is_up => cluster.act(Action::Crash { node })?,
            Self::CrashLoop if !is_on && !is_up => cluster.act(Action::Restart { node })?,
            // The node is already in the right state.
            Self::Pauses | Self::CrashLoop => {}
        }
        Ok(())
    }

    /// Switches the flaw of a node off.
    fn end(self, cluster: &mut Cluster, node: u16) -> Verdict {
        self.set_active(cluster, node, false)
    }
}

/// One disk is slow, and that of a healthy member is as slow for a single step. That may postpone the verdict on the
/// victim, but not beyond the promised time.
pub(super) fn slow_disk_and_a_slow_sync(cluster: &mut Cluster) -> Verdict {
    let slow_sync_step = cluster.rng.below(SLOW_SYNC_STEPS);
    Flaw::SlowDisk.run(cluster, Some(slow_sync_step))
}

/// The slowest requests at the other members, while the victim is still healthy.
fn measure_usual_times(cluster: &mut Cluster, victim: u16) -> Verdict<Vec<Slowest>> {
    let mut load = Load::avoiding(victim);
    for _ in 0..HEALTHY_STEPS {
        load.send(cluster);
        pass_step(cluster);
    }
    load.slowest_requests(cluster)
}

/// The time that the others get to take over from a bad member: about ten seconds, and more after split votes.
///
/// In a *split vote*, two of the others are candidates in the same term, and neither wins. Raft leaves that to chance,
/// so it is not held against the cluster.
struct GracePeriod {
    victim: u16,
    split_votes: BTreeSet<Election>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Election {
    group: GroupId,
    term: Term,
}

impl GracePeriod {
    /// Up to this many split votes count as bad luck, and extend the time.
    const SPLIT_VOTES_MAX: usize = 3;

    fn new(victim: u16) -> Self {
        Self { victim, split_votes: BTreeSet::new() }
    }

    /// The state of each running node other than the victim.
    fn other_views(&self, cluster: &Cluster) -> Vec<NodeView> {
        let others = cluster.running().into_iter().filter(|node| *node != self.victim);
        others.filter_map(|node| cluster.world.view(node)).collect()
    }

    /// Remembers the elections that now have two candidates, and forgets those that have a winner after all. This must
    /// be called at every step, because a node shows only its current term.
    fn note_split_votes(&mut self, cluster: &Cluster) {
        let views = self.other_views(cluster);
        let mut with_candidate = BTreeSet::new();
        for group in views.iter().flat_map(|view| &view.groups) {
            let election = Election { group: group.group, term: group.term };
            // A candidate has voted for itself.
            let is_candidate = group.vote == Some(group.me);
            if group.leader.is_some() {
                self.split_votes.remove(&election);
            } else if is_candidate {
                let is_first_candidate = with_candidate.insert(election);
                if !is_first_candidate {
                    self.split_votes.insert(election);
                }
            }
        }
    }

    /// The length of the period, given the split votes so far. The group with the most of them decides.
    fn length_in_steps(&self, cluster: &Cluster) -> u64 {
        let splits_of =
            |group| self.split_votes.iter().filter(|election| election.group == group).count();
        let most_splits = self.split_votes.iter().map(|election| splits_of(election.group)).max();
        let excused_splits = most_splits.unwrap_or(0).min(Self::SPLIT_VOTES_MAX) as u64;

        // After a split vote, the next election begins within two election timeouts.
        let views = self.other_views(cluster);
        let timeout_ms =
            views.first().map_or(0, |view| view.settings.get(Setting::ElectionTimeoutMs));
        let added_ms = excused_splits * 2 * timeout_ms;

        let usual = cluster.millis(10_000).plus_latencies(10);
        (usual.as_millis() + added_ms) / STEP_MS
    }
}

/// How all members get worse at once. If `all_alike` fails, its message gives the variant's index, as in "way 1".
#[derive(Clone, Copy)]
enum Slowdown {
    Disks,
    Links,
    /// Disks and links get a random delay, which changes at every step.
    Noise,
}

/// All members become slow, distant or noisy at once. None is worse than the others, so no leader may change.
pub(super) fn all_alike(cluster: &mut Cluster) -> Verdict {
    wait_for_preferred_leaders(cluster);
    let at_start = leaders(cluster)?;
    let is_busy = cluster.rng.below(2) == 0;
    let slowdown =
        [Slowdown::Disks, Slowdown::Links, Slowdown::Noise][cluster.rng.below(3) as usize];

    let mut load = Load::default();
    for step in 0..400 {
        for node in cluster.running() {
            // The noise is up to 200 ms, halved up to seven times. So it is mostly small, and now and then large.
            let peak = cluster.rng.below(200_000);
            let disk_noise = Micros(peak >> cluster.rng.below(8));
            // Links are probed only every few steps. If chance alone spared one link for seconds, the third member
            // would really be worse than the others. So each member has its large delays equally often.
            let link_noise = Micros(peak >> ((step + 3 * u64::from(node)) % 8));
            let (disk_delay, link_delay) = match slowdown {
                Slowdown::Disks => (Micros::from_millis(300), Micros(0)),
                Slowdown::Links => (Micros(0), Micros::from_millis(150)),
                Slowdown::Noise => (disk_noise, link_noise),
            };
            set_disk_delay(cluster, node, disk_delay);
            spoil_links(cluster, node, link_delay, Ratio::ZERO);
        }

        if is_busy && step % 3 == 0 {
            load.send(cluster);
        }
        pass_step(cluster);

        // The leaders are compared every two seconds.
        if step % 20 == 19 {
            let now = leaders(cluster)?;
            require!(
                now == at_start,
                "the leaders change from {at_start:?} to {now:?} in way {}",
                slowdown as u8
            );
        }
    }
    Ok(())
}

/// A disk hangs while nobody writes. Its node must still notice, and stop calling itself ready.
pub(super) fn idle_hung_disk(cluster: &mut Cluster) -> Verdict {
    wait_for_preferred_leaders(cluster);
    let victim = cluster.any_node();
    set_disk_delay(cluster, victim, Micros::from_millis(3_600_000));
    cluster.wait_until(
        cluster.millis(4_000).plus_latencies(5),
        "the node is not ready",
        |cluster| !cluster.is_ready(victim),
    )
}

/// A link takes a second in each direction. A finding must name it and its time, until it is fast again.
pub(super) fn one_slow_link(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes())?;
    let second = Micros::from_millis(1_000);
    let slow = LinkConfig { latency_min: second, latency_max: second, loss: Ratio::ZERO };
    let summary = "The link between n1 and n2 is slow: a round trip takes 2000 ms.";

    // The link is between nodes 0 and 1, which are named n1 and n2. The third node is asked for its findings: first
    // with the slow link, and then after `None` has restored the usual one.
    for (config, expected) in [(Some(slow), Some(summary)), (None, None)] {
        cluster.configure_link(0, 1, config)?;
        cluster.run_for(Micros::from_millis(5_000));
        let findings = cluster.world.diagnosis(2).ok_or("there is no diagnosis")?.findings;
        let finding = findings.iter().find(|finding| finding.problem == Problem::SlowLink);
        let found = finding.map(|finding| finding.summary.as_str());
        require!(found == expected, "the finding is {found:?}, not {expected:?}");
    }
    Ok(())
}

/// A finding names the one link that loses messages, until it stops doing so.
pub(super) fn one_lossy_link(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes())?;
    // A link's loss is compared with that of the other links in the last 32 seconds. The drill waits until the start of
    // the cluster is longer ago than that.
    cluster.run_for(Micros::from_millis(33_000));
    let lossy = LinkConfig { loss: Ratio::per_mille(200), ..cluster.world.config().network.link() };

    for config in [Some(lossy), None] {
        cluster.configure_link(0, 1, config)?;
        cluster.wait_until(
            Micros::from_millis(30_000),
            "the finding follows the loss",
            |cluster| {
                let findings = cluster.world.diagnosis(2).unwrap_or_default().findings;
                let summary = "The link between n1 and n2 loses packets.";
                let is_reported = findings.iter().any(|finding| finding.summary == summary);
                is_reported == config.is_some()
            },
        )?;
    }
    Ok(())
}

/// A member that has been far away since its start leads nothing, and is no reason for a finding.
pub(super) fn distant_member(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(5))?;
    let distant = 2;
    spoil_links(cluster, distant, Micros::from_millis(70), Ratio::ZERO);
    // The restart makes the member distant from its start, instead of one that has become slow.
    cluster.crash_and_restart(distant)?;
    cluster.run_for(Micros::from_millis(40_000));

    let diagnosis = cluster.world.diagnosis(FIRST_NODE).ok_or("there is no diagnosis")?;
    require!(diagnosis.is_healthy(), "{}", diagnosis.headline);
    require!(!leaders(cluster)?.contains(&distant), "the distant member leads");
    Ok(())
}

fn pass_step(cluster: &mut Cluster) {
    cluster.run_for(Micros::from_millis(STEP_MS));
}

/// Gives the groups time to move to their preferred leaders.
fn wait_for_preferred_leaders(cluster: &mut Cluster) {
    cluster.run_for(cluster.millis(15_000).plus_latencies(40));
}

/// The leaders of the metadata group and of all shards.
fn leaders(cluster: &Cluster) -> Verdict<Vec<u16>> {
    let shards = (0..cluster.setup.shards).map(|shard| ShardId(shard).group());
    [METADATA].into_iter().chain(shards).map(|group| cluster.leader(group)).collect()
}

/// Makes each sync of a node take longer than usual.
fn set_disk_delay(cluster: &mut Cluster, node: u16, by: Micros) {
    cluster.machine(node).disk_delay = Micros(cluster.world.config().sync.0 + by.0);
}

/// Both directions of all links of a node.
fn directions(cluster: &Cluster, node: u16) -> Vec<(u16, u16)> {
    let others = (0..cluster.setup.nodes).filter(|other| *other != node);
    others.flat_map(|other| [(node, other), (other, node)]).collect()
}

/// Gives all links of a node an additional delay, and this loss.
fn spoil_links(cluster: &mut Cluster, node: u16, delay: Micros, loss: Ratio) {
    let usual = cluster.world.config().network;
    let latency_min = Micros(usual.latency_min.0 + delay.0);
    let latency_max = Micros(usual.latency_max.0 + delay.0);
    for (from, to) in directions(cluster, node) {
        let config = LinkConfig { latency_min, latency_max, loss };
        cluster.world.testbed_mut().links_mut().set_link_config(from, to, Some(config));
    }
}

/// Lets the links of a node carry less than half of what clients write.
fn narrow_links(cluster: &mut Cluster, node: u16) {
    let bytes_per_second = 5 * VALUE_BYTES as u32;
    let queue_bytes = 10 * bytes_per_second;
    cluster.world.testbed_mut().links_mut().limit_bandwidth_of(node, bytes_per_second, queue_bytes);
}

/// Removes the limit of [`narrow_links`].
fn widen_links(cluster: &mut Cluster, node: u16) {
    const UNLIMITED: u32 = 0;
    cluster.world.testbed_mut().links_mut().limit_bandwidth_of(node, UNLIMITED, UNLIMITED);
}
