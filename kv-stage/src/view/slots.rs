//! Computes how far a server has come in collecting a quorum. The page draws that as a row of *slots*, one for each
//! answer that is needed, which fill as the answers arrive.
//!
//! [`of_replica`] covers Raft: the votes of a candidate, and the copies of a leader's last entry. [`of_requests`]
//! covers reads and writes in `eventual`. Their progress is reconstructed from the reply or, if that does not tell,
//! from the messages between the coordinator and the owners.

use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::settings::Setting;
use kv_core::raft::{GroupView, RaftRole};
use kv_sim::OperationRecord;

use crate::lists::distinct;
use crate::run::answer_anomalies::{is_read, receipt};
use crate::run::{Client, RunState, ShownMessage};
use crate::scene::Slots;

/// How far the quorum of an eventual request has come.
pub(super) struct RequestQuorum {
    pub(super) coordinator: u16,
    pub(super) slots: Slots,
}

/// What differs between the quorum of a read and that of a write.
struct QuorumKind {
    /// The label of the row.
    goal: &'static str,
    /// The setting that says how many answers are needed.
    setting: Setting,
    /// The kind of the coordinator's messages to the owners.
    request_kind: &'static str,
    /// The kind of their answers.
    answer_kind: &'static str,
}

const READ: QuorumKind = QuorumKind {
    goal: "to read",
    setting: Setting::ReadQuorum,
    request_kind: "fetch",
    answer_kind: "fetched",
};
const WRITE: QuorumKind = QuorumKind {
    goal: "to save",
    setting: Setting::WriteQuorum,
    request_kind: "store",
    answer_kind: "stored",
};

/// The quorum of each client's latest request, if that is eventual. The latest comes first.
pub(super) fn of_requests(run: &RunState<'_>) -> Vec<RequestQuorum> {
    let mut records: Vec<_> =
        run.clients.iter().filter_map(|client| latest_request(run, client)).collect();
    // A request that was typed into the command line counts too, while it is shown in slow motion.
    records.extend(run.terminal.slow_operation(run.world));
    records.retain(|record| record.operation.keyspace() == Keyspace::Eventual);
    records.sort_by_key(|record| std::cmp::Reverse(record.number));
    records.into_iter().filter_map(|record| of_request(run, record)).collect()
}

/// The votes of a candidate, or the copies of a leader's last entry until that is committed.
pub(super) fn of_replica(group: &GroupView) -> Option<Slots> {
    // While the voters change, the old and the new ones each need a majority, which one row cannot show.
    if group.membership.is_joint() {
        return None;
    }

    let majority = group.membership.voters.len() as u64 / 2 + 1;
    match group.role {
        RaftRole::Candidate => Some(slots(group.votes.len() as u64, majority, "to lead")),
        RaftRole::Leader if group.commit < group.last.index => {
            Some(slots(copies_of_last_entry(group), majority, "to commit"))
        }
        _ => None,
    }
}

/// How many voters a leader knows to have its last entry on disk, itself included.
fn copies_of_last_entry(leader: &GroupView) -> u64 {
    let last = leader.last.index;
    let others = leader
        .peers
        .iter()
        .filter(|peer| {
            peer.replica != leader.me && leader.membership.voters.contains(&peer.replica)
        })
        .filter(|peer| peer.matched >= last)
        .count() as u64;
    if leader.durable >= last { others + 1 } else { others }
}

/// The request that a client waits for, or else the one that was answered last.
fn latest_request<'a>(run: &RunState<'a>, client: &'a Client) -> Option<&'a OperationRecord> {
    client.awaited(run.world).or_else(|| client.answer.as_ref().map(|answer| &answer.record))
}

fn of_request(run: &RunState<'_>, record: &OperationRecord) -> Option<RequestQuorum> {
    let quorum = if is_read(record) { &READ } else { &WRITE };

    // The reply to a request that has succeeded has a receipt, which names its coordinator and its quorum.
    if let Some(receipt) = receipt(record) {
        return Some(RequestQuorum {
            coordinator: run.world.index_of(receipt.coordinator)?,
            slots: slots(receipt.acknowledged.len() as u64, receipt.needed, quorum.goal),
        });
    }

    // A request that has reached too few copies fails with an error that has both numbers.
    if let Some((_, Err(RequestError::Unavailable(cause)))) = &record.outcome
        && let Unavailable::ReadQuorum { reachable, needed, .. }
        | Unavailable::WriteQuorum { reachable, needed, .. } = *cause
    {
        let slots = slots(reachable.into(), needed.into(), quorum.goal);
        return Some(RequestQuorum { coordinator: record.node, slots });
    }

    from_messages(run, record, quorum)
}

/// Finds out from the messages how far a request has come that is still waiting, or has failed in another way.
fn from_messages(
    run: &RunState<'_>,
    record: &OperationRecord,
    quorum: &QuorumKind,
) -> Option<RequestQuorum> {
    let ended = match &record.outcome {
        Some((ended, _)) => *ended,
        None => run.world.now(),
    };
    let past = run.messages.past();

    // The coordinator is the node that has asked the owners. That is the client's node, unless that node is no owner:
    // it then forwards the request, and any node may be the coordinator.
    let is_forwarded = !run.cluster.shown_key_owners().contains(&record.node);
    let first_request = past
        .iter()
        .chain(run.messages.under_way())
        .map(|message| &message.info)
        .filter(|info| (record.called..=ended).contains(&info.sent))
        .find(|info| {
            info.kind == quorum.request_kind && (is_forwarded || info.from == record.node)
        })?;
    let coordinator = first_request.from;

    let answers = past.iter().filter(|ShownMessage { info, word }| {
        // The label "no" marks an owner's refusal to store the write.
        let is_answer =
            info.kind == quorum.answer_kind && info.to == coordinator && word.text != "no";
        let is_in_time = info.sent >= record.called && info.arrives <= ended;
        is_answer && is_in_time && !info.lost
    });
    let senders = distinct(answers.map(|answer| answer.info.from).collect());
    // The coordinator counts itself.
    let filled = 1 + senders.len() as u64;
    let needed = run.world.node(coordinator)?.settings().get(quorum.setting);

    // `of_request` has handled the requests that have succeeded. So one that has ended has failed, and never had its
    // quorum. If the count says otherwise, some of these answers belong to other requests, and no slots are shown.
    let has_failed = record.outcome.is_some();
    if has_failed && filled >= needed {
        return None;
    }
    Some(RequestQuorum { coordinator, slots: slots(filled, needed, quorum.goal) })
}

fn slots(filled: u64, needed: u64, goal: &'static str) -> Slots {
    Slots { filled: filled.min(needed), needed, goal }
}
