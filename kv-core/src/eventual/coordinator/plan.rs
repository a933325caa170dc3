//! The plan of one read or write: its key, its quorums and its limits.
//!
//! The plan combines the options of the request with the settings of the cluster. It is fixed when the operation
//! begins, so that a change of the settings does not affect an operation in progress.
//!
//! A put or delete without a context first reads what it replaces, under the same plan. That read fetches only
//! versions, and no values.
//!
//! A read needs answers from R nodes, and a write from W. A put can do with an incomplete read: a value that it has not
//! seen is not lost, but stays beside the new one as a *sibling*. So if W < R, the read before a put is *cut short*.
//! With R = 3 and W = 2, it waits for three answers during half of the time, and then makes do with two.
//!
//! A key has N *owners*. With a *sloppy* quorum, other nodes, the *stand-ins*, answer for owners that are down.

use bytes::Bytes;

use super::stand_ins::StandIns;
use crate::eventual::Env;
use crate::eventual::replica::changes::ObjectLimits;
use crate::model::error::{Invalid, QuorumOption, RequestError, Unavailable};
use crate::model::id::{NodeId, PartitionId};
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::QuorumOptions;
use crate::model::ring::quorums::CountedOwners;
use crate::model::settings::{QuorumSize, Setting, Settings};
use crate::model::time::Mono;
use crate::requests::rules;

/// The key, settings and options of an operation. They never change.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// For a batch, its first key.
    pub(super) key: Bytes,

    pub(super) partition: PartitionId,
    pub(super) deadline: Mono,

    /// How large the values that are read may be. `None` if the operation reads only to learn what a write replaces.
    pub(super) reply_limit: Option<ReplyLimit>,

    /// When the read before a put is cut short. `Some` exactly if the operation is a put, or reads for one.
    pub(super) put_reads_until: Option<Mono>,

    pub(super) sizes: QuorumSizes,
    pub(super) repair: ReadRepair,
    pub(super) limits: ObjectLimits,

    /// Whether other nodes stand in for owners that are down.
    pub(super) sloppy: bool,
}

impl Plan {
    pub(super) fn new(
        env: &Env<'_>,
        key: &Bytes,
        options: &QuorumOptions,
        reply_limit: Option<ReplyLimit>,
    ) -> Result<Self, RequestError> {
        let settings = env.settings;
        let siblings_max = options.siblings_max.map_or(u64::MAX, u64::from);
        Ok(Self {
            key: key.clone(),
            partition: env.layout.ring.partition_of(key),
            deadline: env.now.mono + rules::timeout(options.timeout, settings),
            reply_limit,
            put_reads_until: None,
            sizes: QuorumSizes::new(options, settings, env.layout.replicas)?,
            // Without values, nothing can be repaired. The write that follows brings the replicas up to date.
            repair: if reply_limit.is_some() { ReadRepair::of(settings) } else { ReadRepair::Off },
            limits: ObjectLimits {
                clock_threshold: settings.get(Setting::ClockThreshold),
                siblings_max: settings.get(Setting::SiblingsMax).min(siblings_max),
            },
            sloppy: options.sloppy.unwrap_or_else(|| settings.is_on(Setting::SloppyQuorum)),
        })
    }

    /// Turns the plan back into options, with the same quorums and the time that is left. A forwarded write uses them,
    /// and so do the reads before a batch.
    pub(super) fn options(&self, now: Mono) -> QuorumOptions {
        // The plan stores 0 for a PR or PW that the request has not set. In the options, that is `None`.
        let if_set = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
        // A number would lose what a majority means while N changes.
        let if_chosen = |size: QuorumSize| match size {
            QuorumSize::Majority => None,
            QuorumSize::Chosen(nodes) => if_set(nodes),
        };
        QuorumOptions {
            replicas: self.sizes.replicas,
            read_quorum: if_chosen(self.sizes.read_rule),
            write_quorum: if_chosen(self.sizes.write_rule),
            owner_reads: if_set(self.sizes.owner_reads),
            owner_writes: if_set(self.sizes.owner_writes),
            timeout: Some(self.deadline - now),
            sloppy: Some(self.sloppy),
            ttl: None,
            siblings_max: u32::try_from(self.limits.siblings_max).ok(),
        }
    }

    /// Whether the operation reads only to find out what a write replaces.
    pub(super) fn prepares_write(&self) -> bool {
        self.reply_limit.is_none()
    }

    pub(super) fn reads_for_put(&self) -> bool {
        self.put_reads_until.is_some()
    }

    /// Whether the operation is a put that goes on with W answers if it does not get R.
    pub(super) fn may_cut_read_short(&self) -> bool {
        self.reads_for_put() && self.sizes.write < self.sizes.read
    }

    /// Rewords the error of a read that got too few answers. A client that has asked for a put or a delete would be
    /// puzzled by an error about a read, so it gets one about its write.
    pub(super) fn reword_read_error(&self, error: Unavailable) -> Unavailable {
        let (Unavailable::ReadQuorum { reachable: answered, needed, .. }
        | Unavailable::ReadTimeout { answered, needed }) = error
        else {
            return error;
        };
        if !self.prepares_write() {
            return error;
        }

        let is_for_delete = !self.reads_for_put();
        if is_for_delete {
            return Unavailable::DeleteQuorum { answered, needed };
        }

        // PR (`owner_reads`) is an option for reads. A client that has set it knows that its put reads first.
        if self.sizes.owner_reads > 0 {
            return error;
        }

        match error {
            Unavailable::ReadQuorum { reachable, replicas, needed } => {
                // Report the larger of what the read needed and what the write would have needed.
                let needed = needed.max(replicas.min(self.sizes.write as u32));
                Unavailable::WriteQuorum { reachable, replicas, needed }
            }
            _ => Unavailable::TooFewAnswers,
        }
    }

    /// The owners that count: all that the layout names, or only the first N if the request limits N.
    pub(super) fn counted_owners(&self, env: &Env<'_>) -> CountedOwners<NodeId> {
        let counted = env.layout.counted_owners(self.partition);
        match self.sizes.replicas {
            Some(replicas) => counted.limited_to(replicas as usize),
            None => counted,
        }
    }

    /// The nodes that stand in for owners that are down. A strict quorum has none.
    pub(super) fn stand_ins(&self, env: &Env<'_>) -> StandIns {
        if self.sloppy { StandIns::choose(env, self.partition) } else { StandIns::default() }
    }
}

/// How many nodes an operation needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuorumSizes {
    /// N, if the request limits it: how many owners count.
    pub(super) replicas: Option<u32>,

    /// R: how many nodes must answer a read.
    pub(super) read: u64,

    /// W: how many nodes must confirm a write.
    pub(super) write: u64,

    /// Where R and W come from. That matters for the old owners of a partition, while a move changes N.
    pub(super) read_rule: QuorumSize,
    pub(super) write_rule: QuorumSize,

    /// PR: how many of the answers to a read must come from owners, and not from stand-ins. 0 unless the request sets
    /// it.
    pub(super) owner_reads: u64,

    /// PW: the same for the confirmations of a write.
    pub(super) owner_writes: u64,
}

impl QuorumSizes {
    /// Takes each size from the request, or else from the settings. No size may exceed N, the number of replicas.
    fn new(
        options: &QuorumOptions,
        settings: &Settings,
        cluster_replicas: u64,
    ) -> Result<Self, RequestError> {
        let check = |nodes: u32, name, max| check_nodes(u64::from(nodes), name, max);
        let replicas = match options.replicas {
            Some(nodes) => check(nodes, QuorumOption::Replicas, cluster_replicas)?,
            None => cluster_replicas,
        };

        let or_setting = |option: Option<u32>, name, setting: Setting| match option {
            Some(nodes) => check(nodes, name, replicas).map(QuorumSize::Chosen),
            None if settings.get(setting) > replicas => Ok(QuorumSize::Chosen(replicas)),
            None => Ok(settings.quorum(setting)),
        };
        let or_zero = |option: Option<u32>, name| match option {
            Some(nodes) => check(nodes, name, replicas),
            None => Ok(0),
        };

        let read_rule = or_setting(options.read_quorum, QuorumOption::Read, Setting::ReadQuorum)?;
        let write_rule =
            or_setting(options.write_quorum, QuorumOption::Write, Setting::WriteQuorum)?;
        Ok(Self {
            replicas: options.replicas,
            read: read_rule.among(cluster_replicas),
            write: write_rule.among(cluster_replicas),
            read_rule,
            write_rule,
            owner_reads: or_zero(options.owner_reads, QuorumOption::OwnerReads)?,
            owner_writes: or_zero(options.owner_writes, QuorumOption::OwnerWrites)?,
        })
    }
}

/// What a read does about stale replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadRepair {
    /// The read repairs enough of them before it answers.
    Blocking,

    /// The read repairs them without anybody waiting.
    InBackground,

    Off,
}

impl ReadRepair {
    fn of(settings: &Settings) -> Self {
        if !settings.is_on(Setting::ReadRepair) {
            Self::Off
        } else if settings.is_on(Setting::BlockingReadRepair) {
            Self::Blocking
        } else {
            Self::InBackground
        }
    }
}

/// Checks a number of nodes that a request asks for.
pub(crate) fn check_nodes(
    nodes: u64,
    option: QuorumOption,
    replicas: u64,
) -> Result<u64, RequestError> {
    if (1..=replicas).contains(&nodes) {
        return Ok(nodes);
    }
    Err(Invalid::Quorum { option, nodes, replicas }.into())
}
