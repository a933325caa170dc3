//! The reports of all members side by side: who is there, which links work, and who votes in each group.
//!
//! A *diagnosis* turns these reports into *findings*: the problems that `kv status` shows. It builds [`Observations`]
//! once, and all its findings read them. The *topology* lists the members, and where the replicas are.
//!
//! Some members may have sent no report. Such a member is *unconfirmed* if another one still has a link to it and hears
//! its heartbeats, and *silent* otherwise.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::{GroupReport, MemberReport, Presence, Topology, words};

/// The position that stands for any node which is not a member.
pub(super) const NOT_A_MEMBER: u16 = u16::MAX;

/// The metadata group, where a Raft group is given as an optional shard. That group belongs to no shard.
pub(super) const METADATA_GROUP: Option<u32> = None;

/// The reports, indexed for what the findings need to know. A member is given by its position in the topology, and a
/// Raft group by its shard, with `None` for the metadata group.
pub(super) struct Observations<'a> {
    pub(super) topology: &'a Topology,
    /// The position of each member, by name.
    positions: BTreeMap<&'a str, u16>,
    reports: BTreeMap<u16, &'a MemberReport>,
    /// The pairs in which the first member reports that it has no link to the second.
    unlinked: BTreeSet<(u16, u16)>,
    /// The members without a report that some other member still reaches.
    unconfirmed: BTreeSet<u16>,
    /// What each voter reports about each of its groups, by group and member.
    replicas: BTreeMap<(Option<u32>, u16), &'a GroupReport>,
    /// The best informed report about each group: one from the latest term, and the leader's if there is one.
    groups: BTreeMap<Option<u32>, &'a GroupReport>,
}

impl<'a> Observations<'a> {
    pub(super) fn new(topology: &'a Topology, reports: &'a [MemberReport]) -> Self {
        let positions: BTreeMap<_, _> = topology
            .members
            .iter()
            .map(|member| member.name.as_str())
            .zip(0..NOT_A_MEMBER)
            .collect();
        let position_of = |name: &String| positions.get(name.as_str()).copied();
        let reports: BTreeMap<_, _> = reports
            .iter()
            .filter_map(|report| Some((position_of(&report.name)?, report)))
            .collect();

        let mut unlinked = BTreeSet::new();
        let mut replicas = BTreeMap::new();
        let mut groups = BTreeMap::<_, &GroupReport>::new();
        for (&member, report) in &reports {
            unlinked.extend(
                report.unlinked.iter().filter_map(position_of).map(|other| (member, other)),
            );
            for group in &report.groups {
                replicas.insert((group.shard, member), group);
                let leads = group.leader.as_ref() == Some(&report.name);
                let knows_more = |best: &&GroupReport| {
                    best.term < group.term || (best.term == group.term && leads)
                };
                if groups.get(&group.shard).is_none_or(knows_more) {
                    groups.insert(group.shard, group);
                }
            }
        }

        // A report lists only the links that are down and the members that it suspects. So a reporter reaches every
        // member that is in neither list.
        let is_unconfirmed = |(name, member): &(&&str, &u16)| {
            let is_reached = || {
                reports.iter().any(|(other, report)| {
                    let has_link = !unlinked.contains(&(*other, **member));
                    let hears_heartbeats = !report.suspected.contains_key(**name);
                    has_link && hears_heartbeats
                })
            };
            !reports.contains_key(*member) && is_reached()
        };
        let unconfirmed =
            positions.iter().filter(is_unconfirmed).map(|(_, member)| *member).collect();

        Self { topology, positions, reports, unlinked, unconfirmed, replicas, groups }
    }

    // Members

    pub(super) fn members(&self) -> core::ops::Range<u16> {
        0..self.topology.members.len() as u16
    }

    /// The position of a member in the topology. Any other node gets [`NOT_A_MEMBER`], which is always silent.
    pub(super) fn position_of(&self, name: &str) -> u16 {
        self.positions.get(name).copied().unwrap_or(NOT_A_MEMBER)
    }

    pub(super) fn name(&self, member: u16) -> &'a str {
        self.topology
            .members
            .get(usize::from(member))
            .map_or("a removed member", |listed| &listed.name)
    }

    /// The zone of a member; empty if it has none.
    pub(super) fn zone(&self, member: u16) -> &'a str {
        self.topology.members.get(usize::from(member)).map_or("", |listed| &listed.zone)
    }

    /// Lists members as in a sentence.
    pub(super) fn names(&self, members: &[u16]) -> String {
        words::listed(&members.iter().map(|member| self.name(*member).into()).collect::<Vec<_>>())
    }

    pub(super) fn report(&self, member: u16) -> Option<&'a MemberReport> {
        self.reports.get(&member).copied()
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = (u16, &'a MemberReport)> {
        self.reports.iter().map(|(member, report)| (*member, *report))
    }

    pub(super) fn presence(&self, member: u16) -> Presence {
        match self.report(member) {
            Some(_) => Presence::Answers,
            None if self.unconfirmed.contains(&member) => Presence::Unconfirmed,
            None => Presence::Silent,
        }
    }

    /// Whether nobody has heard of a member for longer than a restart takes.
    pub(super) fn is_long_silent(&self, member: u16) -> bool {
        if self.report(member).is_some() {
            return false;
        }

        // A *witness* is a reporter that has missed the member for that long. One witness is needed, and no reporter
        // may have heard the member more recently.
        let mut has_witness = false;
        for (_, report) in self.reports() {
            match report.suspected.get(self.name(member)) {
                // The milliseconds of silence. 0 means that there never was a heartbeat, which says nothing if the
                // reporting member has just started.
                Some(0) if report.just_started => {}
                Some(&ms) if ms == 0 || MemberReport::RESTART_MS <= ms => has_witness = true,
                // This reporter does not suspect the member, or has heard it recently.
                _ => return false,
            }
        }
        has_witness
    }

    /// Whether the machine of a member runs with a new data folder. The membership is tied to the old folder, so the
    /// node waits until the cluster admits it with the new one.
    pub(super) fn is_unadmitted(&self, member: u16) -> bool {
        let mut names = self.reports().flat_map(|(_, report)| &report.unadmitted);
        self.report(member).is_none() && names.any(|name| name == self.name(member))
    }

    /// Whether a member takes requests, as far as anybody knows.
    pub(super) fn works(&self, member: u16) -> bool {
        match self.report(member) {
            Some(report) => !report.disk_hangs && !report.stopping,
            None => self.unconfirmed.contains(&member),
        }
    }

    // Links. A detour is a route through other members, which replaces a link that is down.

    /// Whether neither end reports the link as down.
    pub(super) fn are_linked(&self, one: u16, other: u16) -> bool {
        !self.unlinked.contains(&(one, other)) && !self.unlinked.contains(&(other, one))
    }

    /// Whether a member reaches another one by a detour. If `avoided` names a member, a detour through that member
    /// does not count.
    pub(super) fn has_detour(&self, from: u16, to: u16, avoided: Option<u16>) -> bool {
        let between = self.report(from).and_then(|report| report.detours.get(self.name(to)));
        between
            .is_some_and(|names| names.iter().all(|name| Some(self.position_of(name)) != avoided))
    }

    /// Whether two members have a link, or either has a detour to the other.
    pub(super) fn reaches(&self, one: u16, other: u16) -> bool {
        self.are_linked(one, other)
            || self.has_detour(one, other, None)
            || self.has_detour(other, one, None)
    }

    /// The members through which detours lead.
    pub(super) fn on_detours(&self) -> BTreeSet<u16> {
        let names = self.reports().flat_map(|(_, report)| report.detours.values().flatten());
        names.map(|name| self.position_of(name)).collect()
    }

    /// The links that both ends report as down. The smaller position comes first.
    pub(super) fn cuts(&self) -> impl Iterator<Item = (u16, u16)> {
        self.unlinked
            .iter()
            .copied()
            .filter(|&(one, other)| one < other && self.unlinked.contains(&(other, one)))
    }

    // Raft groups

    /// What a member says about its replica in a group, if it votes there.
    pub(super) fn replica(&self, shard: Option<u32>, member: u16) -> Option<&'a GroupReport> {
        self.replicas.get(&(shard, member)).copied()
    }

    /// The best informed report about a group, if any of its voters has reported.
    pub(super) fn group(&self, shard: Option<u32>) -> Option<&'a GroupReport> {
        self.groups.get(&shard).copied()
    }

    /// The leader of a group, unless it is silent or has stepped down.
    pub(super) fn leader(&self, shard: Option<u32>) -> Option<u16> {
        let name = self.group(shard)?.leader.as_ref()?;
        let leader = self.position_of(name);
        // Others may still name a leader whose own report no longer does.
        let has_stepped_down =
            self.replica(shard, leader).is_some_and(|own| own.leader.as_ref() != Some(name));
        (self.presence(leader) != Presence::Silent && !has_stepped_down).then_some(leader)
    }
}
