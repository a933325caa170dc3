//! Finds the shards of `strong` that have lost their majority.
//!
//! The layout cannot tell: it says who should vote in a shard, not who does. So a node asks all members what their
//! replicas know. It does without the answer of a member only once that is suspected.

use alloc::vec::Vec;

use super::Node;
use super::metadata::METADATA;
use crate::cluster::PendingChange;
use crate::collections::{Map, Set};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Conflict, RequestError, Unavailable};
use crate::model::id::{LogPosition, NodeId, Replica, RequestId, ShardId};
use crate::model::message::CorrelationId;
use crate::model::message::cluster::{ClusterCommand, ClusterMessage, ReplicaReport};
use crate::model::release::ClusterVersion;
use crate::model::request::Reply;
use crate::model::request::admin::LostShard;
use crate::model::ring::layout::{Layout, Shard};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono, Now};
use crate::raft::{Group, is_quorum};
use crate::storage::disk::Disk;

/// How long a survey waits for answers, besides the time after which a silent member is suspected.
const PATIENCE: Micros = Micros::from_millis(10_000);

/// A survey that waits for answers.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    purpose: Purpose,
    deadline: Mono,
    reports: Reports,
}

/// What each member has said about its replicas.
type Reports = Map<Replica, Vec<ReplicaReport>>;

/// What becomes of the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A client gets the list.
    Find(RequestId),
    /// Those of these shards that are on the list are recovered, if they still have these survivors.
    Recover(RequestId, Map<ShardId, Option<NodeId>>),
    /// A member is removed by force, unless a shard on the list is waiting for it.
    Remove(RequestId, NodeId),
    /// All shards on the list are recovered, because the metadata group was. Every member must answer.
    Finish,
}

impl Survey {
    /// Whether this client waits for the survey.
    pub(super) fn is_for(&self, client: RequestId) -> bool {
        self.purpose.client() == Some(client)
    }
}

impl Purpose {
    fn client(&self) -> Option<RequestId> {
        match self {
            Self::Find(id) | Self::Recover(id, _) | Self::Remove(id, _) => Some(*id),
            Self::Finish => None,
        }
    }
}

impl Node {
    /// Whether only a survey can show that all shards have a majority.
    pub(super) fn may_have_lost_shards(&self) -> bool {
        let is_healthy = |shard: &Shard| {
            let up = shard.replicas.iter().filter(|node| self.gossip.reachable().contains(node));
            shard.settled && up.count() > shard.replicas.len() / 2
        };
        self.can_survey()
            && self.cluster.membership().is_some_and(|layout| !layout.shards.iter().all(is_healthy))
    }

    pub(super) fn survey(&mut self, now: Now, purpose: Purpose, disk: &mut impl Disk) {
        if let Some(id) = purpose.client().filter(|_| !self.can_survey()) {
            let error = Conflict::NotFinalized { version: ClusterVersion::RECOVERY };
            return self.out.reply(id, LogPosition::START, Err(error.into()));
        }
        let reports = [(self.replica(), self.own_reports(now, disk))].into();
        let deadline = now.mono + self.settings.span(Setting::GossipAllowedMs) + PATIENCE;
        self.correlation += 1;
        self.surveys.insert(self.correlation, Survey { purpose, deadline, reports });
        self.continue_survey(now, self.correlation, true);
    }

    pub(super) fn answer_survey(
        &mut self,
        now: Now,
        to: NodeId,
        correlation: CorrelationId,
        disk: &mut impl Disk,
    ) {
        let reports = self.own_reports(now, disk);
        self.out.send(
            to,
            None,
            self.store.end(),
            ClusterMessage::Replicas { correlation, reports },
        );
    }

    pub(super) fn on_reports(
        &mut self,
        now: Now,
        from: Replica,
        correlation: CorrelationId,
        reports: Vec<ReplicaReport>,
    ) {
        if let Some(survey) = self.surveys.get_mut(&correlation) {
            survey.reports.insert(from, reports);
            self.continue_survey(now, correlation, false);
        }
    }

    /// Repeats unanswered requests. As the leader of a recovered metadata group, begins to recover the shards.
    pub(super) fn review_surveys(&mut self, now: Now, disk: &mut impl Disk) {
        let is_due = self.cluster.membership().is_some_and(|layout| layout.recovers_shards)
            && self.groups.get(METADATA).is_some_and(Group::is_leader);
        self.surveys.retain(|_, survey| is_due || survey.purpose != Purpose::Finish);
        for correlation in self.surveys.keys().copied().collect::<Vec<_>>() {
            self.continue_survey(now, correlation, true);
        }
        if is_due
            && !self.cluster.has_proposals()
            && self.surveys.values().all(|survey| survey.purpose != Purpose::Finish)
        {
            self.survey(now, Purpose::Finish, disk);
        }
    }

    fn can_survey(&self) -> bool {
        self.cluster.membership().is_some_and(|layout| ClusterVersion::RECOVERY <= layout.version)
            || is_injected(Bug::VersionIgnored)
    }

    fn own_reports(&mut self, now: Now, disk: &mut impl Disk) -> Vec<ReplicaReport> {
        self.with_strong(now, disk, |strong, env| strong.report_replicas(env)).unwrap_or_default()
    }

    /// Ends a survey if all answers are there or the time is up. Otherwise, `asks` the members that are missing.
    fn continue_survey(&mut self, now: Now, correlation: CorrelationId, asks: bool) {
        let (Some(survey), Some(layout)) = (self.surveys.get(&correlation), self.cluster.layout())
        else {
            return;
        };
        let is_needed = |node: NodeId| match survey.purpose {
            Purpose::Finish => true,
            Purpose::Remove(_, removed) if removed == node => {
                self.gossip.reachable().contains(&node)
            }
            _ => self.gossip.is_trusted(node),
        };
        let silent = layout.members.iter().filter(|(node, member)| {
            is_needed(**node)
                && !survey
                    .reports
                    .contains_key(&Replica { node: **node, incarnation: member.incarnation })
        });
        let result = match silent.clone().next() {
            None => Ok(lost_shards(layout, &survey.reports)),
            Some((_, member)) if survey.deadline <= now.mono => {
                Err(Unavailable::SurveyUnanswered { member: member.name.as_str().into() }.into())
            }
            Some(_) => {
                for (node, _) in silent.filter(|_| asks) {
                    self.out.send(
                        *node,
                        None,
                        LogPosition::START,
                        ClusterMessage::Survey { correlation },
                    );
                }
                return;
            }
        };
        if let Some(survey) = self.surveys.remove(&correlation) {
            self.end_survey(now, survey.purpose, result);
        }
    }

    fn end_survey(
        &mut self,
        now: Now,
        purpose: Purpose,
        result: Result<Vec<LostShard>, RequestError>,
    ) {
        // Only the metadata group can recover a shard, so it must be recovered first.
        let result = result.and_then(|lost| match lost.is_empty() || self.cluster.has_leader() {
            true => Ok(lost),
            false => Err(Unavailable::NoMetadataLeader.into()),
        });
        match (purpose, result) {
            (Purpose::Finish, Ok(lost)) => {
                // If this fails, the next review tries again.
                let shards = lost.iter().map(|lost| (lost.shard, lost.survivor)).collect();
                let _ = self.cluster.propose(ClusterCommand::RecoverShards(shards), &mut self.out);
            }
            (Purpose::Finish, Err(_)) => {}
            (Purpose::Recover(id, accepted), Ok(mut lost)) => {
                lost.retain(|lost| accepted.contains_key(&lost.shard));
                if let Some(changed) =
                    lost.iter().find(|lost| accepted[&lost.shard] != lost.source())
                {
                    let error = Conflict::SurvivorChanged { shard: changed.shard };
                    return self.out.reply(id, LogPosition::START, Err(error.into()));
                }
                self.request_change(now, id, PendingChange::Recover { lost, since: self.epoch() });
            }
            (Purpose::Remove(id, node), Ok(lost)) => {
                match lost.iter().find(|lost| lost.missing.contains(&node)) {
                    Some(&LostShard { shard, .. }) => {
                        self.out.reply(
                            id,
                            LogPosition::START,
                            Err(Conflict::MajorityLost { shard }.into()),
                        );
                    }
                    None => self.remove_member(now, id, node, true),
                }
            }
            (Purpose::Find(id) | Purpose::Recover(id, _) | Purpose::Remove(id, _), result) => {
                self.out.reply(id, LogPosition::START, result.map(Reply::LostShards));
            }
        }
    }
}

fn lost_shards(layout: &Layout, reports: &Reports) -> Vec<LostShard> {
    let members = || {
        reports.iter().filter(|(replica, _)| layout.is_member(replica.node, replica.incarnation))
    };
    let answering: Vec<Replica> = members().map(|(replica, _)| *replica).collect();
    let mut replicas: Map<ShardId, Map<Replica, &ReplicaReport>> = Map::new();
    for (replica, reports) in members() {
        for report in reports {
            replicas.entry(report.shard).or_default().insert(*replica, report);
        }
    }
    let shards = (0..).map(ShardId).zip(&layout.shards);
    shards
        .filter_map(|(id, shard)| {
            lost(id, shard, &replicas.remove(&id).unwrap_or_default(), &answering)
        })
        .collect()
}

/// Describes a shard, unless one of these replicas can be elected with the votes of the others.
fn lost(
    id: ShardId,
    shard: &Shard,
    replicas: &Map<Replica, &ReplicaReport>,
    answering: &[Replica],
) -> Option<LostShard> {
    let candidates = || replicas.iter().filter(|(_, report)| report.has_state);
    let rank =
        |(_, report): &(&Replica, &&ReplicaReport)| (report.era, !report.is_damaged, report.last);
    let best = match is_injected(Bug::WorstSurvivorChosen) {
        true => candidates().min_by_key(rank),
        false => candidates().max_by_key(rank),
    };
    let takes_part = |report: &ReplicaReport| !report.has_state || report.membership.is_valid();
    let can_win = |(_, own): (_, &&ReplicaReport)| {
        let supports =
            |it: &ReplicaReport| takes_part(it) && it.era == own.era && it.last <= own.last;
        let votes = |voter| replicas.get(&voter).is_some_and(|it| supports(it));
        takes_part(own) && own.era == shard.era && is_quorum(&own.membership, votes)
    };
    // The survivor of a recovery may not have learned of it yet.
    let is_recovering = shard.survivor.is_some_and(|survivor| {
        answering.contains(&survivor)
            && replicas.get(&survivor).is_none_or(|own| own.era < shard.era || !own.has_state)
    });
    if is_recovering || candidates().any(can_win) {
        return None;
    }
    let voters = best
        .into_iter()
        .flat_map(|(_, report)| report.membership.voters.iter().chain(&report.membership.outgoing));
    let is_silent = |node: &NodeId| best.is_none() || answering.iter().all(|it| it.node != *node);
    let voters =
        voters.map(|voter| voter.node).chain(shard.replicas.iter().copied().filter(is_silent));
    // A damaged replica may be ahead of the survivor, and then loses writes too.
    let is_covered = |report: &ReplicaReport| {
        best.is_some_and(|(_, best)| (report.era, report.last) <= (best.era, best.last))
    };
    let is_missing = |node: &NodeId| {
        !candidates().any(|(replica, report)| replica.node == *node && is_covered(report))
    };
    let missing: Set<NodeId> = voters.filter(is_missing).collect();
    let any = answering.iter().max_by_key(|replica| shard.replicas.contains(&replica.node));
    let survivor = *best.map(|(replica, _)| replica).or(any)?;
    Some(LostShard {
        shard: id,
        survivor,
        is_empty: best.is_none(),
        missing: missing.into_iter().collect(),
    })
}
