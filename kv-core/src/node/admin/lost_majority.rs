//! Finds the shards of `strong` that have lost their majority.
//!
//! The layout cannot tell: it says who should vote in a shard, not who does. So a node makes a *survey*: it asks all
//! members for reports on their replicas. It waits for each member until that member answers or is suspected to be
//! down.
//!
//! A shard is *lost* if none of the reported replicas could win an election. The best of them is its *survivor*. A
//! recovery begins a new *era* of the shard, in which the survivor is the only voter. Writes that only the other
//! replicas had are then gone, so a recovery needs an operator. A voter that may have such writes is *missing*.
//!
//! [`Purpose`] lists what a survey is made for.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Env, removal};
use crate::cluster::PendingChange;
use crate::model::error::{Conflict, RequestError, Unavailable};
use crate::model::id::{NodeId, Replica, RequestId, ShardId};
use crate::model::message::CorrelationId;
use crate::model::message::cluster::{ClusterCommand, ClusterMessage, ReplicaReport};
use crate::model::request::Reply;
use crate::model::request::admin::LostShard;
use crate::model::ring::layout::{Layout, Shard};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::node::metadata;
use crate::raft::is_quorum;

/// How long a survey waits for answers, besides the time after which a silent member is suspected.
const TIMEOUT: Micros = Micros::from_millis(10_000);

/// The surveys of this node that wait for answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Surveys {
    open: BTreeMap<CorrelationId, Survey>,
}

#[derive(Clone, Debug)]
struct Survey {
    purpose: Purpose,
    deadline: Mono,
    reports: ReportsByMember,
}

/// What each member has said about its replicas.
type ReportsByMember = BTreeMap<Replica, Vec<ReplicaReport>>;

/// What happens with the list of lost shards that a survey finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A client gets the list.
    Find(RequestId),
    /// The operator has accepted the recovery of these shards, each from the data of the given member, if any. Those
    /// on the list are recovered, unless the survey now chooses another survivor.
    Recover(RequestId, BTreeMap<ShardId, Option<NodeId>>),
    /// A member is removed by force, unless it is a missing voter of a lost shard.
    Remove(RequestId, NodeId),
    /// An operator has recovered the *metadata group*, the Raft group that decides on layouts. Its leader now recovers
    /// all shards on the list. Every member must answer, even a suspected one.
    FinishRecovery,
}

/// What a survey does about the members that have not answered yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfSilent {
    Ask,
    Wait,
}

impl Purpose {
    fn client(&self) -> Option<RequestId> {
        match self {
            Self::Find(id) | Self::Recover(id, _) | Self::Remove(id, _) => Some(*id),
            Self::FinishRecovery => None,
        }
    }
}

impl Surveys {
    /// Begins a survey, with this node's own replicas as its first report. Its id follows `last_correlation`.
    pub(super) fn begin(
        &mut self,
        env: &mut Env<'_>,
        last_correlation: &mut CorrelationId,
        purpose: Purpose,
    ) {
        if let Some(id) = purpose.client()
            && !env.cluster.is_member()
        {
            return env.out.refuse(id, Unavailable::NotMember);
        }

        *last_correlation += 1;
        let correlation = *last_correlation;
        let own_reports = env.strong.report_replicas(env.groups);
        let reports = [(env.cluster.hello().replica(), own_reports)].into();
        let deadline = env.now.mono + env.settings.span(Setting::GossipAllowedMs) + TIMEOUT;
        self.open.insert(correlation, Survey { purpose, deadline, reports });
        self.advance(env, correlation, IfSilent::Ask);
    }

    /// Drops the survey that a client's request has begun.
    pub(crate) fn cancel(&mut self, id: RequestId) {
        self.open.retain(|_, survey| survey.purpose.client() != Some(id));
    }

    pub(crate) fn on_reports(
        &mut self,
        env: &mut Env<'_>,
        from: Replica,
        correlation: CorrelationId,
        reports: Vec<ReplicaReport>,
    ) {
        if let Some(survey) = self.open.get_mut(&correlation) {
            survey.reports.insert(from, reports);
            self.advance(env, correlation, IfSilent::Wait);
        }
    }

    /// Repeats unanswered requests. Returns whether to begin a survey for [`Purpose::FinishRecovery`], which is up to
    /// the node that leads the metadata group.
    pub(super) fn review(&mut self, env: &mut Env<'_>) -> bool {
        let leads = metadata::is_leader(env.groups);
        let must_finish =
            env.cluster.layout_as_member().is_some_and(|layout| layout.recovers_shards) && leads;
        if !must_finish {
            self.open.retain(|_, survey| survey.purpose != Purpose::FinishRecovery);
        }

        for correlation in self.open.keys().copied().collect::<Vec<_>>() {
            self.advance(env, correlation, IfSilent::Ask);
        }

        // A survey that has just ended has proposed its command to the metadata group. While any proposal is open, no
        // new survey begins, so that the command is not proposed twice.
        must_finish
            && !env.cluster.has_proposals()
            && self.open.values().all(|survey| survey.purpose != Purpose::FinishRecovery)
    }

    /// Ends a survey if all needed answers are there or the time is up. Otherwise, does what `if_silent` says.
    fn advance(&mut self, env: &mut Env<'_>, correlation: CorrelationId, if_silent: IfSilent) {
        let Some(survey) = self.open.get(&correlation) else { return };
        let Some(layout) = env.cluster.layout() else { return };

        let is_needed = |node: NodeId| match survey.purpose {
            Purpose::FinishRecovery => true,
            // The member to remove is not awaited if it is unreachable, even before it is suspected.
            Purpose::Remove(_, removed) if removed == node => env.peers.reachable().contains(&node),
            // Any other member is awaited until it is suspected.
            _ => env.peers.gossip().is_trusted(node),
        };
        let silent = layout.members.iter().filter(|(node, member)| {
            let replica = Replica { node: **node, incarnation: member.incarnation };
            is_needed(**node) && !survey.reports.contains_key(&replica)
        });

        let result = match silent.clone().next() {
            None => Ok(lost_shards(layout, &survey.reports)),
            Some((_, member)) if survey.deadline <= env.now.mono => {
                Err(Unavailable::SurveyUnanswered { member: member.name.as_str().into() }.into())
            }
            Some(_) if if_silent == IfSilent::Wait => return,
            Some(_) => {
                for (node, _) in silent {
                    let survey = ClusterMessage::Survey { correlation };
                    env.out.send_without_sync(*node, survey);
                }
                return;
            }
        };
        if let Some(survey) = self.open.remove(&correlation) {
            act_on_result(env, survey.purpose, result);
        }
    }
}

/// Does with the result of a survey what its purpose says.
fn act_on_result(
    env: &mut Env<'_>,
    purpose: Purpose,
    result: Result<Vec<LostShard>, RequestError>,
) {
    // Only the metadata group can recover a shard. If that group has no leader either, the operator must recover the
    // group first, and so gets an error instead of the list.
    let result = match result {
        Ok(lost) if !lost.is_empty() && !env.cluster.has_leader() => {
            Err(Unavailable::NoMetadataLeader.into())
        }
        result => result,
    };

    match (purpose, result) {
        (Purpose::FinishRecovery, Ok(lost)) => {
            // If this fails, the next review tries again.
            let shards = lost.iter().map(|lost| (lost.shard, lost.survivor)).collect();
            let _ = env.cluster.propose(ClusterCommand::RecoverShards(shards), env.out);
        }
        (Purpose::FinishRecovery, Err(_)) => {}
        (Purpose::Recover(id, accepted), Ok(mut lost)) => {
            lost.retain(|lost| accepted.contains_key(&lost.shard));
            if let Some(changed) = lost.iter().find(|lost| accepted[&lost.shard] != lost.source()) {
                let error = Conflict::SurvivorChanged { shard: changed.shard };
                return env.out.refuse(id, error);
            }
            env.request_change(id, PendingChange::Recover { lost, since: env.cluster.epoch() });
        }
        (Purpose::Remove(id, node), Ok(lost)) => {
            match lost.iter().find(|lost| lost.missing.contains(&node)) {
                Some(lost) => env.out.refuse(id, Conflict::MajorityLost { shard: lost.shard }),
                None => {
                    let force = true;
                    env.request_change(
                        id,
                        removal::change(env.cluster.layout_as_member(), node, force),
                    );
                }
            }
        }
        // What remains is the list for `Find`, or the error for any client.
        (Purpose::Find(id) | Purpose::Recover(id, _) | Purpose::Remove(id, _), result) => {
            env.out.reply_at_once(id, result.map(Reply::LostShards));
        }
    }
}

/// Whether some shard is moving or has too few reachable replicas. Only a survey can then tell whether it is lost.
pub(super) fn may_have_lost_shards(layout: Option<&Layout>, reachable: &BTreeSet<NodeId>) -> bool {
    let is_healthy = |shard: &Shard| {
        let up = shard.replicas.iter().filter(|node| reachable.contains(node));
        shard.settled && up.count() > shard.replicas.len() / 2
    };
    layout.is_some_and(|layout| !layout.shards.iter().all(is_healthy))
}

/// The shards that cannot elect a leader, according to the reports of the members.
fn lost_shards(layout: &Layout, reports: &ReportsByMember) -> Vec<LostShard> {
    let members = || {
        reports.iter().filter(|(replica, _)| layout.is_member(replica.node, replica.incarnation))
    };
    let answering: Vec<Replica> = members().map(|(replica, _)| *replica).collect();

    // The reports come grouped by member. Group them by shard.
    let mut replicas: BTreeMap<ShardId, BTreeMap<Replica, &ReplicaReport>> = BTreeMap::new();
    for (replica, reports) in members() {
        for report in reports {
            replicas.entry(report.shard).or_default().insert(*replica, report);
        }
    }

    let shards = (0..).map(ShardId).zip(&layout.shards);
    shards
        .filter_map(|(id, shard)| {
            describe_if_lost(id, shard, &replicas.remove(&id).unwrap_or_default(), &answering)
        })
        .collect()
}

/// Describes a shard, unless one of its reported `replicas` can be elected with the votes of the others. `answering`
/// has all members that have answered, with or without a replica of this shard.
fn describe_if_lost(
    id: ShardId,
    shard: &Shard,
    replicas: &BTreeMap<Replica, &ReplicaReport>,
    answering: &[Replica],
) -> Option<LostShard> {
    // Only a replica that has the shard's state can be elected, or be the survivor.
    let candidates = || replicas.iter().filter(|(_, report)| report.has_state);
    let best = best_survivor(candidates().map(|(replica, report)| (replica, *report)));

    // A recovery may be under way whose survivor has not learned of it yet. The shard will then have a leader soon.
    let has_yet_to_recover = |report: &ReplicaReport| report.era < shard.era || !report.has_state;
    let is_recovering = shard.survivor.is_some_and(|survivor| {
        answering.contains(&survivor)
            && replicas.get(&survivor).is_none_or(|report| has_yet_to_recover(report))
    });
    if is_recovering || candidates().any(|(_, report)| can_be_elected(report, shard, replicas)) {
        return None;
    }

    // List the voters that may have writes which the survivor lacks. Two kinds of nodes count as voters: those that the
    // survivor's log names, and those that the layout assigns to the shard but that have not answered. If no replica
    // has the state, there is no log to go by, and all assigned nodes count. During a change of voters, a log also
    // names the old ones, as `outgoing`.
    let logged_voters = best
        .into_iter()
        .flat_map(|(_, report)| report.membership.voters.iter().chain(&report.membership.outgoing));
    let is_silent = |node: &NodeId| answering.iter().all(|replica| replica.node != *node);
    let may_vote_unseen = |node: &NodeId| best.is_none() || is_silent(node);
    let assigned = shard.replicas.iter().copied().filter(may_vote_unseen);
    let voters = logged_voters.map(|voter| voter.node).chain(assigned);

    // A voter is missing unless it has reported a log that is not ahead of the survivor's. A reported log can be ahead,
    // because a survivor without damage is preferred to a damaged replica with a later log.
    let is_not_ahead_of_survivor = |report: &ReplicaReport| {
        best.is_some_and(|(_, best)| (report.era, report.last) <= (best.era, best.last))
    };
    let loses_nothing = |node: &NodeId| {
        candidates()
            .any(|(replica, report)| replica.node == *node && is_not_ahead_of_survivor(report))
    };
    let is_missing = |node: &NodeId| !loses_nothing(node);
    let missing: BTreeSet<NodeId> = voters.filter(is_missing).collect();

    // If no replica has the state, the shard begins empty, preferably on a member that it is assigned to.
    let fallback = answering.iter().max_by_key(|replica| shard.replicas.contains(&replica.node));
    let survivor = *best.map(|(replica, _)| replica).or(fallback)?;
    Some(LostShard {
        shard: id,
        survivor,
        is_empty: best.is_none(),
        missing: missing.into_iter().collect(),
    })
}

/// Whether the replica that has sent the report `candidate` can win an election with the votes of these replicas.
fn can_be_elected(
    candidate: &ReplicaReport,
    shard: &Shard,
    replicas: &BTreeMap<Replica, &ReplicaReport>,
) -> bool {
    // A replica that has state but takes no part in its group shows this by reporting no voters, which is not a valid
    // membership. A replica without state counts as taking part.
    let takes_part = |report: &ReplicaReport| !report.has_state || report.membership.is_valid();
    // In Raft, a replica votes only for a candidate whose log is at least as recent as its own.
    let supports = |other: &ReplicaReport| {
        takes_part(other) && other.era == candidate.era && other.last <= candidate.last
    };
    let votes = |voter| replicas.get(&voter).is_some_and(|report| supports(report));
    takes_part(candidate) && candidate.era == shard.era && is_quorum(&candidate.membership, votes)
}

/// Chooses the survivor. Prefers the latest era, then a replica that can read all its state, then the latest log.
fn best_survivor<'a>(
    candidates: impl Iterator<Item = (&'a Replica, &'a ReplicaReport)>,
) -> Option<(&'a Replica, &'a ReplicaReport)> {
    let rank = |(_, report): &(_, &ReplicaReport)| (report.era, !report.is_damaged, report.last);
    candidates.max_by_key(rank)
}
