//! An operation in progress: who waits for it, what was pinned when it began, and how far it has come.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::hedging::Spare;
use super::read::Copy;
use super::{Env, batch};
use crate::collections::Set;
use crate::collections::pairs::Pairs;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Invalid, QuorumOption, RequestError, Unavailable, Unknown};
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::message::eventual::EventualMessage;
use crate::model::request::Room;
use crate::model::request::eventual::{
    Basis, EventualReply, EventualRequest, KeyWrite, QuorumOptions, Receipt,
};
use crate::model::request::{Reply, check_sizes};
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono};
use crate::model::version::{Clock, Context, Dot, Object};
use crate::requests::{OpenRequest, Origin};

/// An operation that this node coordinates or has forwarded.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) origin: Origin,
    /// The key; for a batch, its first key.
    pub(super) key: Bytes,
    pub(super) partition: PartitionId,
    pub(super) deadline: Mono,
    pub(super) intent: Intent,
    /// How large the values that it reads may be. `None` if it reads only to learn what a write replaces.
    pub(super) room: Option<Room>,
    /// The settings and options in force when the operation began.
    pub(super) quorums: Quorums,
    /// Whether stale replicas are repaired, pinned when the operation began.
    pub(super) repair: ReadRepair,
    /// The clock threshold, pinned when the operation began.
    pub(super) clock_threshold: u64,
    /// The maximum number of siblings, pinned when the operation began.
    pub(super) siblings_max: u64,
    /// Whether other nodes stand in for owners that are down, pinned when the operation began.
    pub(super) sloppy: bool,
    /// The nodes that stand in for readers that are down.
    pub(super) stand_ins: StandIns,
    pub(super) receipt: Receipt,
    /// The log position that the answer depends on.
    pub(super) after: LogPosition,
    pub(super) phase: Phase,
    pub(super) readers: Vec<NodeId>,
    /// How many of the readers must answer.
    pub(super) readers_needed: u64,
    /// When the readers were asked, and those of them that were not.
    pub(super) asked_at: Mono,
    pub(super) spare: Option<Spare>,
    /// While the partition moves, the other owners. They are asked as well, and must hold what the read
    /// returns.
    pub(super) others: Option<Group>,
    /// The copy of each node that has answered.
    pub(super) answers: Pairs<NodeId, Copy>,
    pub(super) answered: bool,
}

/// How many nodes an operation needs, pinned when it began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quorums {
    /// N, if the request limits it: how many owners count.
    pub(super) replicas: Option<u32>,
    /// R.
    pub(super) read: u64,
    /// W.
    pub(super) write: u64,
    /// PR: how many owners must answer a read themselves.
    pub(super) owner_reads: u64,
    /// PW: how many owners must confirm a write themselves.
    pub(super) owner_writes: u64,
}

impl Quorums {
    fn new(
        options: &QuorumOptions,
        settings: &Settings,
        replicas: u64,
    ) -> Result<Self, RequestError> {
        let check = |nodes: u32, name, max| check_nodes(u64::from(nodes), name, max);
        let of_all = options.replicas.map(|nodes| check(nodes, QuorumOption::Replicas, replicas));
        let replicas = of_all.transpose()?.unwrap_or(replicas);
        let quorum = |option: Option<u32>, name, setting: Setting| match option {
            Some(nodes) => check(nodes, name, replicas),
            None => Ok(settings.get(setting).min(replicas)),
        };
        let owners = |option: Option<u32>, name| match option {
            Some(nodes) => check(nodes, name, replicas),
            None => Ok(0),
        };
        Ok(Self {
            replicas: options.replicas,
            read: quorum(options.read_quorum, QuorumOption::Read, Setting::ReadQuorum)?,
            write: quorum(options.write_quorum, QuorumOption::Write, Setting::WriteQuorum)?,
            owner_reads: owners(options.owner_reads, QuorumOption::OwnerReads)?,
            owner_writes: owners(options.owner_writes, QuorumOption::OwnerWrites)?,
        })
    }

    /// The owners that count, of all owners of a partition.
    pub(super) fn counted(&self, mut owners: Vec<NodeId>) -> Vec<NodeId> {
        if let Some(replicas) = self.replicas {
            owners.truncate(replicas as usize);
        }
        owners
    }
}

/// What a read does about stale replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadRepair {
    /// It repairs enough of them before it answers.
    Blocking,
    /// It repairs them without anybody waiting.
    InBackground,
    /// Nothing.
    Off,
}

impl ReadRepair {
    fn of(settings: &Settings) -> Self {
        let is_on = settings.is_on(Setting::ReadRepair);
        match settings.is_on(Setting::BlockingReadRepair) {
            _ if !is_on => Self::Off,
            true => Self::Blocking,
            false => Self::InBackground,
        }
    }
}

impl OpenRequest for Box<Operation> {
    fn origin(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }

    fn bytes(&self) -> u64 {
        self.intent.bytes()
    }
}

/// What the operation is for.
#[derive(Clone, Debug)]
pub(super) enum Intent {
    Read,
    /// Write one key, or several of one partition.
    Write(Vec<KeyWrite>),
    /// Restore a key that this node cannot read.
    Restore,
}

impl Intent {
    pub(super) fn reads_first(&self) -> bool {
        match self {
            Self::Read | Self::Restore => true,
            Self::Write(writes) => writes.iter().any(|write| write.basis == Basis::ReadFirst),
        }
    }

    /// What the operation writes. Empty if it only reads.
    pub(super) fn writes(&self) -> &[KeyWrite] {
        match self {
            Self::Write(writes) => writes,
            Self::Read | Self::Restore => &[],
        }
    }

    fn bytes(&self) -> u64 {
        self.writes().iter().flat_map(|write| &write.value).map(|value| value.len() as u64).sum()
    }
}

/// What an operation is waiting for.
#[derive(Clone, Debug)]
pub(super) enum Phase {
    /// The answers of the readers.
    Read,
    /// The repair of stale readers, before the answer.
    Repair(Repair),
    /// The reads that find out what the writes of a batch replace.
    Contexts,
    /// The confirmations of the writers.
    Write(PendingWrite),
    /// The owner to which it was forwarded, after the disks of these owners have refused it.
    Forward { to: NodeId, refused: Vec<NodeId> },
}

/// A read that returns what it found only once enough replicas hold it.
#[derive(Clone, Debug)]
pub(super) struct Repair {
    pub(super) merged: Object,
    /// What the client knows of the key once it has the answer.
    pub(super) seen: Clock,
    pub(super) holders: Set<NodeId>,
    /// The readers and, while the partition moves, the other owners, each with how many must hold the
    /// object.
    pub(super) groups: Vec<Group>,
}

impl Repair {
    /// The group that lacks the most replicas: how many of them hold the object, and how many must.
    /// `None` if no group lacks any.
    pub(super) fn lacking(&self) -> Option<(u64, u64)> {
        let counts = self.groups.iter().map(|group| {
            let held = group.count(|node| self.holders.contains(node));
            (held, group.need)
        });
        counts.filter(|(held, need)| held < need).max_by_key(|(held, need)| need - held)
    }
}

/// A write that waits for its quorums.
#[derive(Clone, Debug)]
pub(super) struct PendingWrite {
    /// The keys with their new objects. There is at least one.
    pub(super) objects: Vec<(Bytes, Object)>,
    pub(super) dot: Dot,
    /// What the client has seen once the write has succeeded.
    pub(super) context: Context,
    /// The owners and, while the partition moves, the old owners, each with how many must confirm.
    pub(super) groups: Vec<Group>,
    pub(super) refused: Set<NodeId>,
}

/// Nodes of which a certain number must confirm.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) nodes: Vec<NodeId>,
    pub(super) need: u64,
    /// Those that may confirm in place of others.
    pub(super) stand_ins: StandIns,
}

impl Group {
    pub(super) fn count(&self, among: impl Fn(&NodeId) -> bool) -> u64 {
        self.stand_ins.count(&self.nodes, among)
    }
}

/// Owners that are down, each with the node that stands in for it. Nobody stands in for two.
#[derive(Clone, Debug, Default)]
pub(super) struct StandIns(Vec<(NodeId, NodeId)>);

impl StandIns {
    /// Chooses the next members on the ring that can be reached.
    pub(super) fn choose<D>(env: &Env<'_, D>, partition: PartitionId) -> Self {
        let owners = env.layout.writers(partition);
        let is_free = |node: &NodeId| env.reachable.contains(node) && !owners.contains(node);
        let all = env.layout.ring.preference_list(partition, u64::MAX);
        let times = if is_injected(Bug::StandInCountsTwice) { 2 } else { 1 };
        let mut free =
            all.into_iter().filter(is_free).flat_map(|node| core::iter::repeat_n(node, times));
        let down = owners.iter().filter(|owner| !env.reachable.contains(owner));
        let stand_in = |owner: &NodeId| Some((*owner, free.next()?));
        Self(down.map_while(stand_in).collect())
    }

    /// How many of these nodes are among others, themselves or through the node that stands in for them.
    pub(super) fn count(&self, nodes: &[NodeId], among: impl Fn(&NodeId) -> bool) -> u64 {
        let stand_in = |owner: &NodeId| self.0.iter().find(|(down, _)| down == owner);
        let counts =
            |node: &&NodeId| among(node) || stand_in(node).is_some_and(|(_, other)| among(other));
        nodes.iter().filter(counts).count() as u64
    }

    /// Whether this node stands in for an owner.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.nodes().any(|stand_in| stand_in == node)
    }

    /// All nodes that stand in for an owner.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().map(|(_, stand_in)| *stand_in)
    }
}

impl Operation {
    /// Pins the settings and checks the request against them.
    pub(super) fn new<D>(
        env: &Env<'_, D>,
        me: NodeId,
        origin: Origin,
        request: &EventualRequest,
        time_left: Option<Micros>,
        room: Room,
    ) -> Result<Self, RequestError> {
        let write = |key: &Bytes, value: Option<&Bytes>, basis: &Basis, ttl| {
            let (key, value, basis) = (key.clone(), value.cloned(), basis.clone());
            Intent::Write([KeyWrite { key, value, basis, ttl }].into())
        };
        let (key, options, intent) = match request {
            EventualRequest::Get { key, options } => (key, options, Intent::Read),
            EventualRequest::Put { key, value, basis, options } => {
                (key, options, write(key, Some(value), basis, options.ttl))
            }
            EventualRequest::Delete { key, basis, options } => {
                (key, options, write(key, None, basis, None))
            }
            EventualRequest::Batch { writes, options } => {
                (batch::check(env, writes)?, options, Intent::Write(writes.clone()))
            }
            EventualRequest::Scan(_) | EventualRequest::Watch(_) => {
                return Err(Invalid::NotForwardable.into());
            }
        };
        let settings = env.settings;
        check_sizes(key, intent.bytes(), settings)?;
        let needs_values = intent.writes().is_empty() && !matches!(origin, Origin::Batch { .. });
        Ok(Self {
            origin,
            room: needs_values.then_some(room),
            partition: env.layout.ring.partition_of(key),
            key: key.clone(),
            deadline: env.now.mono + timeout(env, time_left.or(options.timeout)),
            intent,
            quorums: Quorums::new(options, settings, env.layout.replicas)?,
            // Without values, nothing can be repaired. The write that follows brings the replicas up to date.
            repair: if needs_values { ReadRepair::of(settings) } else { ReadRepair::Off },
            clock_threshold: settings.get(Setting::ClockThreshold),
            siblings_max: settings
                .get(Setting::SiblingsMax)
                .min(options.siblings_max.map_or(u64::MAX, u64::from)),
            sloppy: options.sloppy.unwrap_or_else(|| settings.is_on(Setting::SloppyQuorum)),
            stand_ins: StandIns::default(),
            receipt: Receipt {
                coordinator: me,
                epoch: env.layout.epoch,
                settings: env.settings_stamp,
                ..Receipt::default()
            },
            after: LogPosition::START,
            phase: Phase::Read,
            readers: Vec::new(),
            readers_needed: 0,
            asked_at: env.now.mono,
            spare: None,
            others: None,
            answers: Pairs::default(),
            answered: false,
        })
    }

    /// The size of the values to write, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.intent.bytes()
    }

    /// The options with which another operation gets the same quorums.
    pub(super) fn options(&self, now: Mono) -> QuorumOptions {
        let nodes = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
        QuorumOptions {
            replicas: self.quorums.replicas,
            read_quorum: nodes(self.quorums.read),
            write_quorum: nodes(self.quorums.write),
            owner_reads: nodes(self.quorums.owner_reads),
            owner_writes: nodes(self.quorums.owner_writes),
            timeout: Some(self.deadline - now),
            sloppy: Some(self.sloppy),
            ttl: None,
            siblings_max: u32::try_from(self.siblings_max).ok(),
        }
    }

    /// Whether a stand-in may coordinate this write. It cannot find out what a delete without a context must remove.
    pub(super) fn allows_stand_in_as_coordinator(&self) -> bool {
        let needs_owner =
            |write: &KeyWrite| write.value.is_none() && write.basis == Basis::ReadFirst;
        self.sloppy && !self.intent.writes().iter().any(needs_owner)
    }

    /// Whether the operation reads only to find out what a write replaces.
    pub(super) fn prepares_write(&self) -> bool {
        matches!(self.intent, Intent::Write(_)) || matches!(self.origin, Origin::Batch { .. })
    }

    /// Answers whoever is waiting. This happens once per operation.
    pub(super) fn answer<D>(
        &mut self,
        env: &mut Env<'_, D>,
        result: Result<EventualReply, RequestError>,
    ) {
        debug_assert!(!self.answered, "an operation is answered only once");
        self.answered = true;
        deliver(env, self.origin, Some(self.partition), self.after, result);
    }

    /// Whether readers that have not answered may still do so, and turn out to be stale.
    pub(super) fn awaits_readers(&self, reachable: &Set<NodeId>) -> bool {
        let may_answer = |node: &NodeId| {
            !self.answers.contains(*node) && !self.is_spare(*node) && reachable.contains(node)
        };
        matches!(self.phase, Phase::Read | Phase::Repair(_))
            && self.repair != ReadRepair::Off
            && !self.answers.is_empty()
            && self.readers.iter().any(may_answer)
    }

    /// The error for an operation that ends because this node is no longer a member.
    pub(super) fn removal_error(&self) -> RequestError {
        match self.phase {
            Phase::Read | Phase::Repair(_) | Phase::Contexts => Unavailable::Removed.into(),
            Phase::Write(_) | Phase::Forward { .. } => Unknown::Removed.into(),
        }
    }

    /// The error for an operation that has timed out.
    pub(super) fn timeout_error(&self) -> RequestError {
        match &self.phase {
            Phase::Read => Unavailable::ReadTimeout {
                answered: self.stand_ins.count(&self.readers, |node| self.answers.contains(*node))
                    as u32,
                needed: self.readers_needed as u32,
            }
            .into(),
            Phase::Contexts => Unavailable::TooFewAnswers.into(),
            Phase::Repair(repair) => {
                let (held, need) = repair.lacking().unwrap_or_default();
                Unavailable::RepairTimeout { held: held as u32, needed: need as u32 }.into()
            }
            Phase::Write(_) if is_injected(Bug::UnknownReportedAsFailed) => {
                Unavailable::TooFewAnswers.into()
            }
            Phase::Write(_) => Unknown::WriteTimeout {
                confirmed: self.receipt.acknowledged.len() as u32,
                needed: self.quorums.write as u32,
            }
            .into(),
            Phase::Forward { .. } => Unknown::CoordinatorTimeout.into(),
        }
    }
}

/// Checks a number of nodes that a request asks for.
pub(super) fn check_nodes(
    nodes: u64,
    option: QuorumOption,
    replicas: u64,
) -> Result<u64, RequestError> {
    if (1..=replicas).contains(&nodes) {
        return Ok(nodes);
    }
    Err(Invalid::Quorum { option, nodes, replicas }.into())
}

/// How long an operation may take, if its client asks for this timeout.
pub(super) fn timeout<D>(env: &Env<'_, D>, asked: Option<Micros>) -> Micros {
    let default = env.settings.span(Setting::RequestTimeoutMs);
    asked.unwrap_or(default).min(TIMEOUT_MAX)
}

/// The maximum timeout, whatever a client asks for.
const TIMEOUT_MAX: Micros = Micros::from_millis(600_000);

/// Sends an answer to a client or another node.
pub(super) fn deliver<D>(
    env: &mut Env<'_, D>,
    origin: Origin,
    partition: Option<PartitionId>,
    after: LogPosition,
    result: Result<EventualReply, RequestError>,
) {
    match origin {
        Origin::Client(id) => env.out.reply(id, after, result.map(Reply::Eventual)),
        Origin::Peer(node, correlation) => {
            let message = EventualMessage::Forwarded { correlation, result: result.map(Box::new) };
            env.out.send(node, partition, after, message);
        }
        Origin::Batch { .. } | Origin::Nobody => {}
    }
}
