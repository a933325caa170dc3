//! How well members have worked lately. Three decisions follow from that:
//!
//! - Is this member *impaired*? It then avoids leading Raft groups.
//! - Is another member a *straggler*, which alone keeps holding back writes? Writes may then skip it.
//! - Is a single link lossy? That is reported to the operator.
//!
//! Members send each other their times with the heartbeats, and [`Performance::review`] compares them in each round of
//! gossip. No delay is too long by itself. A member is impaired if most others do much better: their disks sync sooner
//! than its own, or their other links are faster than their link to it.
//!
//! The comparison is cautious. A member takes the delay that it has suffered again and again in the last seconds, and
//! compares it with the others' *ceilings*: nearly the worst delays that they have seen over a longer time. So noise
//! that hits all members impairs nobody. An idle member syncs too seldom to see such noise. So while the disk of
//! another member seems much slower, it takes *samples*: it syncs more often, only to measure its own disk. It then
//! reports each slow sync at once, because its ceiling may rise too late to prevent the other member's verdict.
//!
//! Links are measured with *probes*: numbered time stamps that travel with the heartbeats, and that the other side
//! sends back as an *echo*. A gap in the numbers shows a lost probe, and makes the second *lossy*.
//!
//! Left out: the round trips of large clusters, in which heartbeats travel in only one direction.

mod impairment;

use alloc::vec::Vec;

use self::impairment::{GRACE_PERIOD, Impairment};
use super::delays::{Delays, LOSS, REPEATS, Seconds};
use super::round_trips::{RETRANSMISSION_MS, RoundTrips, millis};
use crate::model::id::NodeId;
use crate::model::message::gossip::{Millis, Timing};
use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::pairs::Pairs;

/// A delay must exceed its limit by this much to count as much slower. Less is not worth a change of leaders.
const MARGIN_MS: u32 = 25;

/// For how long the times that another member has reported count.
const REPORT_LIFETIME: Micros = Micros::from_millis(10_000);

/// For how long a member takes samples. There is a limit because the slower member may never count as impaired.
const SAMPLING_PERIOD: Micros = Micros::from_millis(15_000);

/// In how many of the last 32 seconds a member may hold back writes without becoming the straggler.
const HOLDING_SECONDS_MAX: u32 = 3;

/// A straggler has held back writes in more seconds than any other member, by more than this factor. With 9 such
/// seconds, a member is the straggler only if no other has more than 2.
const STRAGGLER_FACTOR: u32 = 3;

/// What one node knows about its own work and that of the others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Performance {
    /// How long this node's syncs have taken, and how late its timers were.
    own_delays: Delays,
    peers: Pairs<NodeId, Peer>,
    /// The ceilings of the measured links, ascending.
    ceilings: Vec<LinkCeiling>,
    /// The members whose disks seem much faster than this one's. Empty once this member is impaired.
    faster_disks: Vec<NodeId>,
    /// Since when the disk of some member has seemed much slower than this one's.
    slower_disk_since: Option<Mono>,
    /// The second of the last review, by the monotonic clock.
    second: u64,
    /// When this member last did worse than most others, and being far away from them did not explain that.
    troubled_at: Mono,
    impairment: Impairment,
}

/// The [ceiling](Delays::ceiling) of the link to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LinkCeiling {
    delay: Millis,
    node: NodeId,
}

/// The measurements of another member.
#[derive(Clone, Debug, Default)]
struct Peer {
    link: RoundTrips,
    /// The seconds in which the member held back writes, because it was congested or behind.
    holding_seconds: Seconds,
    report: Option<ReportedTiming>,
}

/// The times that a member has last sent.
#[derive(Clone, Copy, Debug)]
struct ReportedTiming {
    timing: Timing,
    arrived: Mono,
}

/// The result of comparing this member with the others, as numbers of members.
#[derive(Default)]
struct Comparison {
    /// The members that have reported their times lately.
    heard: u32,
    /// The heard members that are not impaired themselves.
    compared: u32,
    /// The compared members that do better than this one.
    better: u32,
    /// The compared members that would do better even if they were as far from the others as from this one.
    better_despite_distance: u32,
    /// Whether any compared member has a much slower disk than this one.
    has_slower_disk: bool,
}

impl Peer {
    /// The times that the member has last sent, unless they are too old.
    fn fresh_timing(&self, now: Mono) -> Option<Timing> {
        self.report
            .filter(|report| now - report.arrived <= REPORT_LIFETIME)
            .map(|report| report.timing)
    }

    /// Whether a write, which needs a sync and a round trip, would take less than half as long if this peer led instead
    /// of this node. `theirs` is what the peer has reported. `own_disk` is the *repeated* delay of this node's syncs:
    /// the one that it has suffered again and again in the last seconds.
    fn does_better(&self, theirs: Timing, own_disk: Millis, are_links_lossy: bool) -> bool {
        // A link carries few probes, so losses show slowly. If this node's links are lossy on average, one lost probe
        // on this link is enough. A lost probe counts as two lossy seconds, and as the very long delay `LOSS`.
        let has_lost_probe = self.link.lossy_seconds() > 1;
        let is_lossy = are_links_lossy && has_lost_probe;
        let link_to_me = if is_lossy { LOSS } else { self.link.repeated() };

        // Each test compares one part of a write, and takes the other part as equal: first the sync, then the link.
        let has_better_disk = is_much_slower(own_disk, theirs.disk, self.link.current());
        let has_better_links = is_much_slower(link_to_me, theirs.other_links, theirs.disk);
        has_better_disk || has_better_links
    }
}

/// Taking measurements.
impl Performance {
    pub(super) fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.peers.retain(|node, _| is_member(node));
    }

    /// Notes how long a sync has taken, or how late a timer was.
    pub(super) fn note_own_delay(&mut self, delay: Micros) {
        self.own_delays.note(millis(delay));
    }

    /// Notes that this member's own work does not go on at all.
    pub(super) fn note_own_stall(&mut self) {
        self.own_delays.note(LOSS);
    }

    /// Notes that the link to a member has gone down, or that the member has fallen silent.
    pub(super) fn note_break(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.link.note_break();
        }
    }

    /// Notes that a member holds back writes now, because its link or its disk cannot take more of them.
    pub(super) fn note_held_back_writes(&mut self, node: NodeId, is_link_at_fault: bool) {
        let peer = self.peers.get_or_insert(node, Peer::default());
        peer.holding_seconds.note();
        if is_link_at_fault {
            peer.link.note_congestion();
        }
    }

    /// Creates the report that goes to a member with the next heartbeats. It includes a new probe of their link.
    pub(super) fn timing(&mut self, now: Mono, to: NodeId) -> Timing {
        // The median ceiling of this node's links, without the link to the receiver. 0 if none is measured.
        let others = || self.ceilings.iter().filter(|ceiling| ceiling.node != to);
        let other_links = others().nth(others().count() / 2).map_or(0, |ceiling| ceiling.delay);

        let probe = self.peers.get_or_insert(to, Peer::default()).link.next_probe(now);
        Timing { probe, disk: self.reported_disk_delay(now), other_links }
    }

    /// The delay of this node's syncs that the other members compare their own with.
    ///
    /// A ceiling rises only after two bad seconds, which is longer than the [`GRACE_PERIOD`] of a member that has met
    /// the same noise first. So the latest delays count too while this member takes samples. They count only briefly,
    /// so that a single slow sync here does not hide a disk that really is slow.
    fn reported_disk_delay(&self, now: Mono) -> Millis {
        let ceiling = self.own_delays.ceiling();
        if self.needs_samples(now) { ceiling.max(self.own_delays.latest_worst()) } else { ceiling }
    }

    /// Takes in the report that has come with a member's heartbeats.
    pub(super) fn on_timing(&mut self, now: Mono, from: NodeId, timing: Timing) {
        let peer = self.peers.get_or_insert(from, Peer::default());
        peer.link.on_probe(now, timing.probe);
        peer.report = Some(ReportedTiming { timing, arrived: now });
    }
}

/// Comparing this member with the others.
impl Performance {
    /// Lets time pass, and compares this member with those that are not impaired. Call this once per round.
    pub(super) fn review(&mut self, now: Mono, is_impaired: impl Fn(NodeId) -> bool) {
        self.advance_time(now);
        self.collect_ceilings(now);
        let comparison = self.compare(now, is_impaired);

        if comparison.has_slower_disk {
            self.slower_disk_since.get_or_insert(now);
        } else {
            self.slower_disk_since = None;
        }

        let is_majority = |count: u32| 2 * count > comparison.compared;
        if is_majority(comparison.better_despite_distance) {
            self.troubled_at = now;
        }

        // With only two members, every write needs both, whichever of them leads. So a verdict needs two others.
        let has_two_others = comparison.heard > 1;
        let does_worse = if has_two_others { Some(is_majority(comparison.better)) } else { None };
        self.impairment.update(now, does_worse);
    }

    /// Begins a new second in all measurements, if the last review was in another one.
    fn advance_time(&mut self, now: Mono) {
        let second = now.0 / 1_000_000;
        if second == self.second {
            return;
        }

        self.second = second;
        self.own_delays.next_second();
        for (_, peer) in self.peers.iter_mut() {
            peer.link.next_second();
            peer.holding_seconds.next_second();
        }
    }

    /// Lists the ceilings of the links that have been measured, and whose members still report.
    fn collect_ceilings(&mut self, now: Mono) {
        self.ceilings.clear();
        for (node, peer) in self.peers.iter() {
            let delay = peer.link.ceiling();
            let is_measured = delay > 0;
            if peer.fresh_timing(now).is_some() && is_measured {
                self.ceilings.push(LinkCeiling { delay, node });
            }
        }
        self.ceilings.sort_unstable();
    }

    /// Compares this member with each other one, and lists the members with faster disks.
    fn compare(&mut self, now: Mono, is_impaired: impl Fn(NodeId) -> bool) -> Comparison {
        let lossy_seconds: usize = self.peers.values().map(|peer| peer.link.lossy_seconds()).sum();
        // The links are lossy on average if they have had `REPEATS` lossy seconds each.
        let are_links_lossy = lossy_seconds >= REPEATS * self.peers.len();
        let own_disk = self.own_delays.repeated();
        let own_ceiling = self.own_delays.ceiling();

        let mut comparison = Comparison::default();
        self.faster_disks.clear();
        for (node, peer) in self.peers.iter() {
            let Some(theirs) = peer.fresh_timing(now) else { continue };
            comparison.heard += 1;
            if is_impaired(node) {
                continue;
            }

            comparison.compared += 1;
            if peer.does_better(theirs, own_disk, are_links_lossy) {
                comparison.better += 1;
            }

            // A member may do worse only because it is far away. To tell that from trouble, compare again, as if the
            // peer's other links were at least as long as its link to this node.
            let if_as_far =
                Timing { other_links: theirs.other_links.max(peer.link.shortest()), ..theirs };
            if peer.does_better(if_as_far, own_disk, are_links_lossy) {
                comparison.better_despite_distance += 1;
            }

            // Compare the disks by their ceilings, in both directions, to find out who must take samples.
            let round_trip = peer.link.current();
            if is_much_slower(theirs.disk, own_ceiling, round_trip) {
                comparison.has_slower_disk = true;
            }
            if !self.is_impaired() && is_much_slower(own_ceiling, theirs.disk, round_trip) {
                self.faster_disks.push(node);
            }
        }
        comparison
    }
}

/// The verdicts: impairment, the straggler, and lossy links.
impl Performance {
    pub(crate) fn is_impaired(&self) -> bool {
        self.impairment.is_impaired && !is_injected(Bug::SlowLeaderStays)
    }

    /// The members whose disks seem much faster. They must get this member's report, so that they take samples.
    pub(super) fn members_with_faster_disks(&self) -> &[NodeId] {
        &self.faster_disks
    }

    /// Whether this member should sync more often, because a slower one compares itself with this one's disk.
    pub(crate) fn needs_samples(&self, now: Mono) -> bool {
        self.slower_disk_since.is_some_and(|since| now < since + SAMPLING_PERIOD)
    }

    /// Whether most others did better in the last comparison.
    pub(crate) fn does_worse(&self) -> bool {
        self.impairment.does_worse
    }

    /// Whether this member is impaired, or will be unless the others report the same trouble soon.
    pub(crate) fn seems_impaired(&self) -> bool {
        self.is_impaired() || self.impairment.does_worse
    }

    /// Whether this member is impaired and still has trouble. False if it is merely far away from the others, or only
    /// waits for the end of its probation.
    pub(crate) fn still_does_worse(&self, now: Mono) -> bool {
        self.is_impaired() && now - self.troubled_at <= GRACE_PERIOD
    }

    /// The members whose links have broken more than once lately. Such a member may keep restarting, and would then not
    /// remember its trouble and report it.
    pub(super) fn members_with_breaking_links(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.link.keeps_breaking()).map(|(node, _)| node)
    }

    /// The member that has held back writes for too long, if it is the only one. If others do that too, the load is
    /// too high, and must wait.
    pub(super) fn straggler(&self) -> Option<NodeId> {
        let (node, worst) =
            self.peers.iter().max_by_key(|(_, peer)| peer.holding_seconds.count())?;
        let worst_seconds = worst.holding_seconds.count();
        if worst_seconds <= HOLDING_SECONDS_MAX {
            return None;
        }

        // Count the members that have held back writes about as often as the worst one, including that one.
        let similar_members = self
            .peers
            .values()
            .filter(|peer| worst_seconds <= STRAGGLER_FACTOR * peer.holding_seconds.count());
        let is_alone = similar_members.count() == 1;
        if is_alone { Some(node) } else { None }
    }

    /// The members whose link to this one loses or delays many messages, while the other links of both do not.
    pub(crate) fn lossy_links(&self, now: Mono) -> impl Iterator<Item = NodeId> {
        self.peers
            .iter()
            .filter(move |(node, peer)| self.has_lossy_link(now, *node, peer))
            .map(|(node, _)| node)
    }

    fn has_lossy_link(&self, now: Mono, node: NodeId, peer: &Peer) -> bool {
        // A link that is full, keeps breaking, or has just become slow, is not reported as lossy.
        if peer.holding_seconds.count() > 0 || peer.link.keeps_breaking() || !peer.link.is_erratic()
        {
            return false;
        }

        let Some(best_other) = self.ceilings.iter().find(|ceiling| ceiling.node != node) else {
            return false;
        };
        let Some(theirs) = peer.fresh_timing(now) else { return false };

        // The link is compared with the other links of both ends, and with its own best time.
        let usual = theirs.other_links.max(best_other.delay).max(peer.link.shortest());
        // A lost packet delays a message by `RETRANSMISSION_MS` or more, so that time widens the margin here.
        is_much_slower(peer.link.repeated(), usual, RETRANSMISSION_MS)
    }

    /// The current round trip to a member; 0 if it is unknown.
    pub(super) fn round_trip(&self, node: NodeId) -> Micros {
        let millis = self.peers.get(node).map_or(0, |peer| peer.link.current());
        Micros::from_millis(millis.into())
    }

    /// The current round trip to each member whose link has been measured lately.
    pub(super) fn round_trips(&self, now: Mono) -> impl Iterator<Item = (NodeId, Micros)> {
        self.peers
            .iter()
            .filter(move |(_, peer)| {
                peer.fresh_timing(now).is_some_and(|timing| timing.probe.echo.is_some())
            })
            .map(|(node, peer)| (node, Micros::from_millis(peer.link.current().into())))
    }
}

/// Whether a write takes more than twice as long if one of its two parts takes `slow` instead of `fast`.
///
/// The parts are the sync and the round trip, and `rest` is the time of the other one. The test is
/// `slow + rest > 2 * (fast + rest)`, with a margin. A `fast` of 0 was not measured, and proves nothing.
/// For example, with a round trip of 10 ms and a `fast` sync of 5 ms, a `slow` sync must take over 45 ms.
fn is_much_slower(slow: Millis, fast: Millis, rest: Millis) -> bool {
    let is_known = fast > 0;
    is_known && u32::from(slow) > 2 * u32::from(fast) + u32::from(rest) + MARGIN_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_is_slow_whenever_it_may_lead_returns_ever_more_rarely() {
        let mut impairment = Impairment::default();
        let mut returns = Vec::new();
        for second in 0..3_000 {
            let was_impaired = impairment.is_impaired;
            impairment.update(Mono(second * 1_000_000), Some(!was_impaired));
            if was_impaired && !impairment.is_impaired {
                returns.push(second);
            }
        }
        // The gaps are the probations of 30, 60, 120, 240, 480 and at most 960 seconds, each plus two seconds in which
        // the grace period passes.
        assert_eq!(returns, [30, 92, 214, 456, 938, 1_900, 2_862]);
    }

    #[test]
    fn a_disk_that_is_always_slower_asks_for_samples_only_at_first() {
        let mut fast = Performance::default();
        let mut slow = Performance::default();
        let sampled = (0..100).filter(|second| {
            let now = Mono(second * 1_000_000);
            for (member, millis) in [(&mut fast, 1), (&mut slow, 90)] {
                member.review(now, |_| false);
                member.note_own_delay(Micros::from_millis(millis));
            }
            fast.on_timing(now, NodeId(2), slow.timing(now, NodeId(1)));
            fast.needs_samples(now)
        });
        // Sampling begins once the slow disk has been reported, and lasts for `SAMPLING_PERIOD`.
        assert_eq!(Vec::from_iter(sampled), Vec::from_iter(2..17));
    }

    #[test]
    fn a_member_that_takes_samples_reports_even_one_slow_sync_for_a_moment() {
        // What a member reports in the seconds 3 to 7. Its syncs take 1 ms, except for one in second 4.
        let reported_delays = |other_sync_ms: u64| {
            let mut member = Performance::default();
            let mut other = Performance::default();
            let mut reported = Vec::new();
            for second in 0..8 {
                let now = Mono(second * 1_000_000);
                other.review(now, |_| false);
                other.note_own_delay(Micros::from_millis(other_sync_ms));
                member.on_timing(now, NodeId(2), other.timing(now, NodeId(1)));

                let sync_ms = if second == 4 { 80 } else { 1 };
                member.review(now, |_| false);
                member.note_own_delay(Micros::from_millis(sync_ms));
                reported.push(member.timing(now, NodeId(2)).disk);
            }
            reported.split_off(3)
        };

        assert_eq!(reported_delays(90), [1, 80, 80, 80, 1]);
        // Beside a disk that is as fast, the member takes no samples.
        assert_eq!(reported_delays(1), [1, 1, 1, 1, 1]);
    }

    #[test]
    fn only_a_member_that_holds_back_writes_alone_and_for_long_is_a_straggler() {
        let straggler = |seconds: u64, holders: u64| {
            let mut performance = Performance::default();
            for second in 0..seconds {
                performance.review(Mono(second * 1_000_000), |_| false);
                (0..holders).for_each(|node| performance.note_held_back_writes(NodeId(node), true));
            }
            performance.straggler()
        };
        assert_eq!(
            [straggler(3, 1), straggler(4, 1), straggler(9, 2)],
            [None, Some(NodeId(0)), None]
        );
    }
}
