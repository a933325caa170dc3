//! Scans: list the keys of the whole keyspace with their values, one *page* for each request of a client.
//!
//! Keys are ordered by partition, and then by key. No node holds everything, so the one that a client asks collects the
//! page in *rounds*. In each round, it asks the owners of a few partitions what they hold from a position on. Each
//! answers with a *part*: some objects, and where it stopped. Once enough owners of every partition have answered, the
//! node merges their copies as a read does, up to the position that all parts have reached.
//!
//! Usually, only one owner of each partition sends the values, and the others send just their versions. If another
//! owner knows a value that this one lacks, or this one is late, the rest of the page asks all owners for values.
//!
//! A page ends with a key, which need not exist. The client's next request continues after that key, so nothing has to
//! be kept between two pages. Pages are therefore not a snapshot, and scans repair nothing.
//!
//! The request says whose answers count:
//!
//! - Usually, a read quorum of each partition. A scan may also settle for the owners that can be reached.
//! - A *local* scan reads only this node.
//! - A *complete* scan needs all members, because any of them may have stood in for an owner. It asks twice for each
//!   range: first for what members hold without owning it, then for what they own. In this order, it cannot miss an
//!   object that a stand-in hands over to an owner meanwhile.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::task::Poll;

use bytes::Bytes;

use super::coordinator::plan::check_nodes;
use super::merge_copies::{ReplicaCopy, merge_all, record_of};
use super::replica::Replica;
use super::replica::answers::{PART_BYTES, Partitions, reply_bytes_of};
use super::{Env, Outcome};
use crate::io::outbox::Outbox;
use crate::model::error::{Invalid, QuorumOption, RequestError, Unavailable};
use crate::model::id::{Epoch, LogPosition, NodeId, PartitionId, PrefetchId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::scan::{Position, ScanPart, ScanRange, Scanning};
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::eventual::{EventualReply, Record, ScanRequest};
use crate::model::request::{Coverage, KEY_BYTES, ReplyLimit};
use crate::model::ring::Ring;
use crate::model::ring::layout::Layout;
use crate::model::ring::quorums::{Need, Needs};
use crate::model::settings::{QuorumSize, Setting};
use crate::model::time::{ExpiryTime, Micros, Mono};
use crate::model::timers::earliest;
use crate::model::version::{Clock, Object};
use crate::requests::{Answer, InFlight, OpenRequest, Origin, rules};
use crate::storage::Waits;

/// The maximum number of scans at a time.
const SCANS_MAX: usize = 100;

/// The maximum number of records in a page.
const PAGE_RECORDS_MAX: u32 = 10_000;

/// How many partitions the first round of a page covers, unless one is likely to fill it. It is few, so that a page of
/// a large keyspace asks few nodes.
const FIRST_ROUND_PARTITIONS: u16 = 4;

/// A round asks for one object more than the page lacks, and one more for this many, because some may have expired or
/// be deleted at other owners.
const RECORDS_PER_SPARE_OBJECT: u32 = 16;

/// Once a round has found too few records among its objects, further rounds ask for at least this many.
const OBJECTS_AFTER_SHORT_ROUND: u32 = 100;

/// Once enough owners have answered, a round waits for its values as long again as it has taken, and this much more.
const WAIT_FOR_VALUES: Micros = Micros::from_millis(20);

/// Each further round covers this many times as many partitions.
const PARTITIONS_GROWTH: u16 = 4;

/// A scan is repeated only if it has used at most its timeout divided by this. The repetition may be slower, and
/// must get further.
const REPEATABLE_TIME_DIVISOR: u64 = 4;

/// The pause before a round is repeated that needs a replica whose copy is damaged. It may be repaired by then.
const PAUSE_FOR_REPAIR: Micros = Micros::from_millis(100);

/// The pages that this node is collecting.
#[derive(Clone, Debug, Default)]
pub(super) struct Scans {
    open: InFlight<Scan>,
    /// The last change of the owners. No open round has begun before it.
    owners_since: Epoch,
}

/// A page that this node is collecting for a client.
#[derive(Clone, Debug)]
struct Scan {
    origin: Origin,
    request: ScanRequest,
    /// R and W, as they were when the scan began. W matters only while a move reduces the number of replicas, because a
    /// read may then need more than R answers.
    read_quorum: QuorumSize,
    write_quorum: QuorumSize,
    deadline: Mono,
    /// Until when there is safely enough time left to repeat the scan from its start.
    repeatable_until: Mono,
    /// What the current round asks for.
    range: ScanRange,
    round_began: Mono,
    values_from: ValuesFrom,
    /// When to repeat the round, if it has enough answers by now, but lacks one with values.
    values_due: Option<Mono>,
    /// The members that were reachable when the round began, except those that cannot read their part.
    available: BTreeSet<NodeId>,
    /// A member that could not read its part of this range, to be named if the scan times out. Cleared when that member
    /// answers for its own partitions, or when a round is merged.
    damaged_member: Option<NodeId>,
    answers: BTreeMap<NodeId, ScanPart>,
    /// In a complete scan, the answers to the first of the two requests: what members hold of this range without owning
    /// it.
    unowned_answers: Option<BTreeMap<NodeId, ScanPart>>,
    /// Whether any round of this page has got all its answers so far.
    has_ended_round: bool,
    /// The last key that was looked at, which may be a deleted one. The next page continues after it.
    last_examined: Option<Bytes>,
    /// The records of earlier rounds, and their size in bytes.
    records: Vec<Record>,
    bytes: usize,
    /// The position up to which this node's log must be durable before the page may leave.
    depends_on: LogPosition,
    /// When to begin the next round. `None` while answers are awaited.
    next_round_at: Option<Mono>,
    /// The disk reads that this node's own part of the current round waits for.
    waits: Waits,
}

/// The readers that send values, if the client wants any.
#[derive(Clone, Debug)]
enum ValuesFrom {
    /// One for each partition of the round.
    Only(BTreeSet<NodeId>),
    All,
}

impl ValuesFrom {
    fn includes(&self, node: NodeId) -> bool {
        match self {
            Self::Only(nodes) => nodes.contains(&node),
            Self::All => true,
        }
    }
}

/// The clock that each node has sent for each partition.
type PartitionClocks = BTreeMap<(PartitionId, NodeId), Clock>;

/// An object in the part of a node.
struct FoundObject {
    position: Position,
    node: NodeId,
    object: Object,
}

/// The copies that the readers of one partition hold of the key that is being merged.
#[derive(Default)]
struct PartitionCopies {
    partition: Option<PartitionId>,
    readers: Vec<NodeId>,
    /// One for each reader. The clocks stay the same for all keys.
    copies: Vec<ReplicaCopy>,
    /// How many of the readers have sent values. These come first.
    with_values: usize,
}

impl PartitionCopies {
    /// Takes the objects of the next key, and merges them. Returns `None` if a value is missing, because only a reader
    /// that has sent no values holds it.
    fn merge(&mut self, of_key: &mut [FoundObject]) -> Option<Object> {
        for (reader, copy) in self.readers.iter().zip(&mut self.copies) {
            // A complete scan may have two objects of one node. The later one counts.
            let found = of_key.iter_mut().rfind(|found| found.node == *reader);
            copy.object = found.map(|found| mem::take(&mut found.object));
        }

        let merged = merge_all(self.copies.iter());
        has_all_values(&merged, &self.copies[..self.with_values]).then_some(merged)
    }
}

/// How many of the members that a need names are counted.
fn count(need: &Need<NodeId>, is_counted: impl Fn(&NodeId) -> bool) -> u64 {
    need.members.iter().filter(|node| is_counted(node)).count() as u64
}

impl OpenRequest for Scan {
    fn origin(&self) -> Origin {
        self.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }
}

impl Scan {
    fn next_deadline(&self) -> Mono {
        let next_round = earliest(self.next_round_at, self.values_due);
        next_round.map_or(self.deadline, |at| at.min(self.deadline))
    }

    /// Whose answers count for a partition, and how many of them this scan needs. These nodes are its *readers*.
    fn needs(
        &self,
        layout: &Layout,
        me: NodeId,
        partition: u16,
    ) -> impl Iterator<Item = Need<NodeId>> + use<> {
        let all_of = |members: Vec<NodeId>| {
            let of_readers = Need { answers: members.len() as u64, members };
            Needs { of_readers, of_others: None }
        };
        let mut counted = layout.counted_owners(PartitionId(partition));

        let needs = match self.request.coverage {
            _ if self.request.local => all_of([me].into()),
            Coverage::Usual => counted.for_read(self.read_quorum, self.write_quorum),
            Coverage::Complete => all_of(layout.members.keys().copied().collect()),
            Coverage::Reachable => {
                counted.readers.retain(|node| self.available.contains(node));
                all_of(counted.readers)
            }
        };
        needs.each()
    }

    /// Chooses one reader of each partition to send the values: this node if possible, and as few others as possible.
    fn choose_senders_of_values(&mut self, env: &Env<'_>, me: NodeId) {
        let partitions = self.partitions();
        let ValuesFrom::Only(senders) = &mut self.values_from else { return };
        senders.clear();
        for partition in partitions {
            let readers = env.layout.readers(PartitionId(partition));
            let reachable = readers.into_iter().filter(|node| env.peers.can_reach(*node));
            // The lowest rank wins, and `false` sorts first.
            let rank =
                |node: &NodeId| (!senders.contains(node), !env.peers.prefers(*node), *node != me);
            let best = reachable.min_by_key(rank);
            senders.extend(best);
        }
    }

    /// What a node is asked for in this round.
    fn range_for(&self, node: NodeId) -> ScanRange {
        let values = self.range.values && self.values_from.includes(node);
        ScanRange { values, ..self.range.clone() }
    }

    /// Whether a reader that was chosen to send values has yet to answer.
    fn awaits_values(&self) -> bool {
        let ValuesFrom::Only(senders) = &self.values_from else { return false };
        !senders.iter().all(|node| self.answers.contains_key(node))
    }

    /// Whether each partition of the round has enough readers for which `is_counted` holds.
    fn has_quorums(
        &self,
        layout: &Layout,
        me: NodeId,
        is_counted: impl Fn(&NodeId) -> bool,
    ) -> bool {
        let mut needs = self.partitions().flat_map(|partition| self.needs(layout, me, partition));
        needs.all(|need| count(&need, &is_counted) >= need.answers)
    }

    /// For a complete scan, the error that names the first member for which `is_missing` is true. `None` if there is no
    /// such member, and for other scans.
    fn missing_member_error(
        &self,
        layout: &Layout,
        is_missing: impl Fn(&NodeId) -> bool,
    ) -> Option<Unavailable> {
        if !self.needs_all_members() {
            return None;
        }
        let (_, member) = layout.members.iter().find(|(node, _)| is_missing(node))?;
        Some(Unavailable::ReplicaMissing { member: member.name.as_str().into() })
    }

    fn note_answer(&mut self, node: NodeId, part: ScanPart) {
        // A damaged member may well read what it does not own. Only an answer about its own partitions shows a repair.
        if self.damaged_member == Some(node) && !self.range.unowned {
            self.damaged_member = None;
        }
        self.answers.insert(node, part);
    }

    fn note_damaged(&mut self, node: NodeId) {
        self.available.remove(&node);
        self.damaged_member = Some(node);
    }

    /// The error for a scan that has timed out. It names a member that is damaged or has never answered. A member that
    /// has answered an earlier round is not named, because it may have been asked again only a moment ago.
    fn timeout_error(&self, layout: &Layout) -> Unavailable {
        let awaits_first_answers = !self.has_ended_round && self.awaits_answers();
        let is_silent = |node: &NodeId| awaits_first_answers && !self.answers.contains_key(node);
        self.missing_member_error(layout, |node| self.damaged_member == Some(*node))
            .or_else(|| self.missing_member_error(layout, is_silent))
            .unwrap_or(Unavailable::ScanTimeout)
    }

    /// Whether a round is under way. Otherwise, the scan pauses until `next_round_at`.
    fn awaits_answers(&self) -> bool {
        self.next_round_at.is_none()
    }

    /// Whether this is a complete scan that is not local.
    fn needs_all_members(&self) -> bool {
        self.request.coverage == Coverage::Complete && !self.request.local
    }

    /// The first partition after all that may hold keys of this scan.
    fn end_partition(&self, ring: &Ring) -> u16 {
        ring.partitions_with_prefix(&self.request.prefix).end
    }

    /// The partitions of the current round.
    fn partitions(&self) -> core::ops::Range<u16> {
        self.range.start.partition.0..self.range.end
    }

    /// Merges the answers of this round into `records`. Returns where the next round begins.
    fn merge_round(&mut self, layout: &Layout, me: NodeId, now: ExpiryTime<'_>) -> Position {
        let unowned = self.unowned_answers.take().unwrap_or_default();
        self.damaged_member = None;

        // The round ends at the position that all answers have reached. If one node has stopped at `k` and another at
        // `p`, the copies from `k` on are incomplete. They are dropped, and the next round asks for them again.
        let range_end = Position { partition: PartitionId(self.range.end), key: Bytes::new() };
        let parts = self.answers.values().chain(unowned.values());
        let end = parts.filter_map(|part| part.next.clone()).fold(range_end, Position::min);

        // Sort the objects by key. Also collect each node's partition clocks, which say what writes the node has seen.
        // If a node lacks a value whose write it has seen, the value was replaced or deleted. Otherwise, the node has
        // missed it.
        let mut found = Vec::new();
        let mut clocks = PartitionClocks::new();
        for (node, part) in unowned.into_iter().chain(mem::take(&mut self.answers)) {
            for (position, object) in part.objects {
                if self.range.start <= position && position < end {
                    found.push(FoundObject { position, node, object });
                }
            }
            for (partition, clock) in part.seen {
                clocks.insert((partition, node), clock);
            }
            // An empty part remains, to show that the node has answered.
            self.answers.insert(node, ScanPart::default());
        }
        found.sort_by(|one, other| one.position.cmp(&other.position));

        // Merge the copies of each key, as a read does.
        let mut copies = PartitionCopies::default();
        for of_key in found.chunk_by_mut(|one, next| one.position == next.position) {
            let position = of_key[0].position.clone();
            if self.is_full() {
                return position;
            }

            if copies.partition != Some(position.partition) {
                copies = self.copies_in(layout, me, position.partition, &mut clocks);
            }
            let Some(merged) = copies.merge(of_key) else {
                self.values_from = ValuesFrom::All;
                return position;
            };

            let record = record_of(position.key, &merged, now);
            self.last_examined = Some(record.key.clone());
            if !record.values.is_empty() {
                self.bytes += value_bytes(&record);
                self.records.push(record);
            }
        }

        self.note_skipped_key(layout, &end);
        end
    }

    /// Prepares to merge the keys of a partition, with the readers that have answered.
    fn copies_in(
        &self,
        layout: &Layout,
        me: NodeId,
        partition: PartitionId,
        clocks: &mut PartitionClocks,
    ) -> PartitionCopies {
        let needs = self.needs(layout, me, partition.0);
        let mut readers: Vec<NodeId> = needs.flat_map(|need| need.members).collect();
        readers.retain(|node| self.answers.contains_key(node));
        // Of equal siblings, a merge keeps the first. So the copies with values come first.
        readers.sort_by_key(|node| (!self.values_from.includes(*node), *node));
        readers.dedup();

        let mut copies = Vec::new();
        for node in &readers {
            let seen = clocks.remove(&(partition, *node)).unwrap_or_default();
            copies.push(ReplicaCopy { object: None, seen });
        }

        let with_values = readers.iter().filter(|node| self.values_from.includes(**node)).count();
        PartitionCopies { partition: Some(partition), readers, copies, with_values }
    }

    /// Lets even a page without records make progress. A node limits how many removed keys it skips for one part. If it
    /// stops after skipping `cart`, the round ends at the position `cart\0`, and `cart` counts as examined.
    fn note_skipped_key(&mut self, layout: &Layout, end: &Position) {
        // The client's next request has only that key, and derives the partition from it. So the key is used only if it
        // belongs to the partition in which the round ended.
        if let Some(skipped) = end.key.strip_suffix(&[0])
            && !skipped.is_empty()
            && layout.ring.partition_of(skipped) == end.partition
        {
            self.last_examined = Some(Bytes::copy_from_slice(skipped));
        }
    }

    /// Sets the range of the round that begins at `next`, in a ring with this many partitions.
    fn advance_range(&mut self, next: Position, all_partitions: u16) {
        let previous_count = self.range.end - self.range.start.partition.0;
        let has_finished_range = next.partition.0 == self.range.end;
        let partitions = if !has_finished_range {
            // The parts were full before the end of the range, so as many partitions are enough again.
            previous_count
        } else if self.last_examined.is_none() {
            // No key was found so far, so the keyspace is sparse. Ask for all the rest at once.
            all_partitions
        } else {
            previous_count.saturating_mul(PARTITIONS_GROWTH)
        };

        let wanted = objects_for(self.request.limit - self.records.len() as u32);
        self.range.limit =
            if has_finished_range { wanted } else { wanted.max(OBJECTS_AFTER_SHORT_ROUND) };
        self.range.end = next.partition.0.saturating_add(partitions);
        self.range.start = next;
    }

    /// The key after which the client can continue if the page ends now. `None` if the scan has made no progress.
    ///
    /// Rounds that have found no key are progress too. A made-up key in the last partition that they have passed says
    /// so. It has the scan's prefix, because the API refuses to continue after any other key.
    fn continuation(&self, ring: &Ring) -> Option<Bytes> {
        if self.last_examined.is_some() {
            return self.last_examined.clone();
        }

        let first = self.request.after.as_ref().map_or(0, |key| ring.partition_of(key).0);
        let last_passed = self.range.start.partition.0.saturating_sub(1);
        if last_passed <= first {
            return None;
        }

        // No key has so long a prefix, and the search would hash it again for each try.
        if self.request.prefix.len() > *KEY_BYTES.end() {
            return None;
        }
        ring.some_key_in(PartitionId(last_passed), &self.request.prefix).map(Bytes::from)
    }

    /// Drops the last records until the others fit into the reply limit.
    fn shorten_to_reply_limit(&mut self) {
        let Some(reply_limit) = self.range.reply_limit else { return };
        while reply_limit.check(self.bytes as u64).is_err()
            && let Some(dropped) = self.records.pop()
        {
            self.bytes -= value_bytes(&dropped);
            self.last_examined = self.records.last().map(|record| record.key.clone());
        }
    }

    fn is_full(&self) -> bool {
        self.records.len() as u64 >= u64::from(self.request.limit) || self.bytes >= PART_BYTES
    }
}

impl Scans {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.open.cancel(id);
    }

    /// Starts to collect a page for a client.
    pub(super) fn start(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        id: RequestId,
        mut request: ScanRequest,
        reply_limit: ReplyLimit,
    ) {
        // The empty key stands for the beginning, although its hash belongs to some later partition.
        request.after = request.after.filter(|key| !key.is_empty());

        let read_quorum = match self.check_scan(env, &request) {
            Ok(read_quorum) => read_quorum,
            Err(error) => return env.out.reply(id, LogPosition::START, Err(error)),
        };

        // A key followed by a zero byte is the first possible key after it.
        let after = match &request.after {
            Some(key) => Position {
                partition: env.layout.ring.partition_of(key),
                key: [key.as_ref(), &[0]].concat().into(),
            },
            None => Position::default(),
        };
        let first_partition = env.layout.ring.partitions_with_prefix(&request.prefix).start;
        let start =
            after.max(Position { partition: PartitionId(first_partition), key: Bytes::new() });

        let range = ScanRange {
            end: start.partition.0.saturating_add(first_round_partitions(replica, &request)),
            start,
            prefix: request.prefix.clone(),
            limit: objects_for(request.limit),
            values: request.values,
            salvages: false,
            unowned: false,
            reply_limit: Some(reply_limit),
        };

        // The other kinds of scan have no answers to spare, or are meant for clusters with faults.
        let is_usual = request.values && request.coverage == Coverage::Usual && !request.local;
        let values_from =
            if is_usual { ValuesFrom::Only(BTreeSet::new()) } else { ValuesFrom::All };

        let timeout = rules::timeout(request.timeout, env.settings);
        let scan = Scan {
            origin: Origin::Client(id),
            read_quorum,
            write_quorum: env.settings.quorum(Setting::WriteQuorum),
            deadline: env.now.mono + timeout,
            repeatable_until: env.now.mono + Micros(timeout.0 / REPEATABLE_TIME_DIVISOR),
            request,
            range,
            round_began: env.now.mono,
            values_from,
            values_due: None,
            available: BTreeSet::new(),
            damaged_member: None,
            answers: BTreeMap::new(),
            unowned_answers: None,
            has_ended_round: false,
            last_examined: None,
            records: Vec::new(),
            bytes: 0,
            depends_on: LogPosition::START,
            next_round_at: None,
            waits: Waits::default(),
        };
        self.begin_round(env, replica, scan);
    }

    /// Checks a request, and returns its read quorum.
    fn check_scan(&self, env: &Env<'_>, request: &ScanRequest) -> Result<QuorumSize, RequestError> {
        if self.open.len() >= SCANS_MAX {
            return Err(RequestError::Busy);
        }
        if !(1..=PAGE_RECORDS_MAX).contains(&request.limit) {
            let limit = request.limit;
            return Err(Invalid::PageLimit { limit, max: PAGE_RECORDS_MAX }.into());
        }
        match request.read_quorum {
            None => Ok(env.settings.quorum(Setting::ReadQuorum)),
            Some(nodes) => check_nodes(nodes.into(), QuorumOption::Read, env.layout.replicas)
                .map(QuorumSize::Chosen),
        }
    }

    /// Asks all readers of the next partitions what they hold.
    fn begin_round(&mut self, env: &mut Env<'_>, replica: &mut Replica, mut scan: Scan) {
        scan.range.end = scan.range.end.min(scan.end_partition(&env.layout.ring));
        scan.answers.clear();
        scan.next_round_at = None;
        scan.round_began = env.now.mono;
        if scan.values_due.take().is_some() {
            scan.values_from = ValuesFrom::All;
        }
        scan.choose_senders_of_values(env, replica.id());
        scan.waits = Waits::default();
        scan.available = env.peers.reachable().clone();
        // A complete scan asks first for what the members do not own.
        scan.range.unowned = scan.needs_all_members() && scan.unowned_answers.is_none();

        // Give up at once if the round cannot get enough answers.
        let is_unreachable = |node: &NodeId| !env.peers.reachable().contains(node);
        if let Some(cause) = scan.missing_member_error(env.layout, is_unreachable) {
            return end_early(env, scan, cause.into());
        }

        // If most owners of a partition have lost their data and are being filled again, their answers may lack keys.
        let needs_all_keys = !scan.request.local && scan.request.coverage != Coverage::Reachable;
        let is_refilling = |partition| env.layout.may_lack_keys(PartitionId(partition));
        if needs_all_keys && scan.partitions().any(is_refilling) {
            return end_early(env, scan, Unavailable::Refilling.into());
        }

        let mut nodes = BTreeSet::new();
        for partition in scan.partitions() {
            for need in scan.needs(env.layout, replica.id(), partition) {
                let reachable = count(&need, |node| env.peers.can_reach(*node));
                if reachable < need.answers {
                    let cause = Unavailable::ScanQuorum {
                        reachable: reachable as u32,
                        replicas: need.members.len() as u32,
                        needed: need.answers as u32,
                    };
                    return end_early(env, scan, cause.into());
                }
                nodes.extend(need.members);
            }
        }

        // Answers to earlier rounds must not count, so each round has a correlation id of its own.
        let correlation = replica.new_correlation();
        let asks_me = nodes.remove(&replica.id());
        for node in nodes {
            ask(env, node, correlation, scan.range_for(node));
        }

        if asks_me {
            return self.read_own_part(env, replica, correlation, scan);
        }
        self.open.insert(correlation, scan);
        self.continue_scan(env, replica, correlation);
    }

    /// Reads this node's own answer to the round. If that waits for the disk, [`Self::on_prefetched`] tries again.
    fn read_own_part(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        mut scan: Scan,
    ) {
        // A local scan lists all that this node holds. Otherwise, `range.unowned` selects owned or unowned partitions.
        let wanted = if scan.request.local { Partitions::All } else { Partitions::ByOwnership };
        let range = scan.range_for(replica.id());
        match replica.poll_part(env, &range, wanted, &mut scan.waits) {
            Poll::Pending => {}
            Poll::Ready(Ok((part, at))) => {
                if let Some(reply_limit) = scan.range.reply_limit
                    && let Err(cause) = reply_limit.check(reply_bytes_of(&part))
                {
                    return end_as_too_large(env, scan, cause);
                }
                scan.depends_on = scan.depends_on.max(at);
                scan.note_answer(replica.id(), part);
            }
            Poll::Ready(Err(damage)) => {
                env.out.read_fault(&damage);
                if scan.request.local {
                    return end_early(env, scan, damage.into());
                }
                scan.note_damaged(replica.id());
            }
        }

        self.open.insert(correlation, scan);
        self.continue_scan(env, replica, correlation);
    }

    /// Continues the rounds in which the part of this node has waited for this read of the disk.
    pub(super) fn on_prefetched(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        read: PrefetchId,
    ) {
        let awaits = |scan: &Scan| scan.awaits_answers() && scan.waits.awaited() == Some(read);
        for correlation in self.open.select(awaits) {
            if let Some(scan) = self.open.remove(&correlation) {
                self.read_own_part(env, replica, correlation, scan);
            }
        }
    }

    /// Handles another member's answer to a round.
    pub(super) fn on_scanned(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        part: Result<ScanPart, Refusal>,
    ) {
        let Some(scan) = self.open.get_mut(&correlation) else { return };
        match part {
            Ok(part) => scan.note_answer(from, part),
            Err(Refusal::Unreadable) => scan.note_damaged(from),
            Err(Refusal::ReplyTooLarge(bytes)) => {
                if let Some(scan) = self.open.remove(&correlation) {
                    end_as_too_large(env, scan, Unavailable::ReplyTooLarge { bytes });
                }
                return;
            }
            // The member has a newer layout, and sends it, too. `follow_layout` then repeats the request.
            Err(_) => return,
        }
        self.continue_scan(env, replica, correlation);
    }

    /// Continues once enough readers of all partitions in the round have answered.
    fn continue_scan(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
    ) {
        let Some(scan) = self.open.get_mut(&correlation) else { return };
        if !scan.awaits_answers() {
            return; // This is a late answer, and the round has ended.
        }

        let me = replica.id();
        if !scan.has_quorums(env.layout, me, |node| scan.answers.contains_key(node)) {
            let may_get_quorums =
                scan.has_quorums(env.layout, me, |node| scan.available.contains(node));
            if !may_get_quorums {
                // The round needs a member whose copy is damaged. Repeat it after a pause.
                scan.next_round_at = Some(env.now.mono + PAUSE_FOR_REPAIR);
            }
            return;
        }

        if scan.awaits_values() {
            let taken = env.now.mono - scan.round_began;
            scan.values_due.get_or_insert(env.now.mono + taken + WAIT_FOR_VALUES);
            return;
        }
        scan.values_due = None;

        if let Some(scan) = self.open.remove(&correlation) {
            self.end_round(env, replica, correlation, scan);
        }
    }

    /// Takes in the answers of a round, and then answers the client or plans the next round.
    fn end_round(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        mut scan: Scan,
    ) {
        scan.has_ended_round = true;

        // A complete scan now asks for the same range again, for what the members own.
        if scan.range.unowned {
            scan.unowned_answers = Some(mem::take(&mut scan.answers));
            return self.begin_round(env, replica, scan);
        }

        // With the earliest possible time, a value is left out only if its lifetime is certainly over.
        let next = scan.merge_round(env.layout, replica.id(), env.expiry_time());
        if let Some(reply_limit) = scan.range.reply_limit
            && let Err(cause) = reply_limit.check(scan.bytes as u64)
        {
            return end_as_too_large(env, scan, cause);
        }

        let has_reached_end = next.partition.0 >= scan.end_partition(&env.layout.ring);
        if has_reached_end {
            return end_page(env, scan, None);
        }
        if scan.is_full() {
            let next = scan.last_examined.take();
            return end_page(env, scan, next);
        }

        scan.advance_range(next, env.layout.ring.partitions());
        // The next round begins with a timer, so that a long scan does not hold up other work.
        scan.next_round_at = Some(env.now.mono);
        self.open.insert(correlation, scan);
    }

    /// When a scan continues or ends.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.open.iter().map(|(_, scan)| scan.next_deadline()).min()
    }

    /// Continues the scan that has waited longest, or ends it if it has timed out. A round may take long, so the others
    /// wait for the next timer, which is then due at once.
    pub(super) fn on_timer(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let first =
            self.open.iter().map(|(correlation, scan)| (scan.next_deadline(), correlation)).min();
        if let Some((_, correlation)) = first.filter(|(due, _)| *due <= env.now.mono)
            && let Some(scan) = self.open.remove(&correlation)
        {
            let has_time_left = scan.deadline > env.now.mono;
            if has_time_left {
                self.begin_round(env, replica, scan);
            } else {
                let cause = scan.timeout_error(env.layout);
                end_early(env, scan, cause.into());
            }
        }
    }

    /// Adapts to a new layout. If keys may have moved, each scan starts its current round again. Otherwise, the answers
    /// so far stay valid.
    pub(super) fn follow_layout(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let last_change = replica.owner_changes.last();
        if self.owners_since == last_change {
            // The others may have refused the requests that were sent under the earlier layout.
            for &node in env.layout.members.keys() {
                if node != replica.id() {
                    self.ask_again(env, node);
                }
            }
            return;
        }

        self.owners_since = last_change;
        for mut scan in self.open.take_all() {
            scan.unowned_answers = None;
            self.begin_round(env, replica, scan);
        }
    }

    /// Repeats to a node the requests that it has not answered.
    pub(super) fn ask_again(&mut self, env: &mut Env<'_>, node: NodeId) {
        for (correlation, scan) in self.open.iter() {
            let awaits_others = scan.awaits_answers() && !scan.request.local;
            if awaits_others && !scan.answers.contains_key(&node) {
                ask(env, node, correlation, scan.range_for(node));
            }
        }
    }

    /// Ends all scans, because this node is no longer a member.
    pub(super) fn leave(&mut self, out: &mut Outbox) {
        for scan in self.open.take_all() {
            if let Origin::Client(id) = scan.origin {
                out.reply(id, scan.depends_on, Err(Unavailable::Removed.into()));
            }
        }
    }
}

/// How many objects to ask each reader for, if a page lacks this many records.
fn objects_for(records: u32) -> u32 {
    records + 1 + records / RECORDS_PER_SPARE_OBJECT
}

/// How many partitions the first round of a page covers. Keys spread evenly, so any partition of this node shows
/// whether one is likely to be enough. Nothing is known about the keys with a prefix.
fn first_round_partitions(replica: &Replica, request: &ScanRequest) -> u16 {
    let mut sizes = replica.trees().iter().map(|(_, tree)| tree.live_keys());
    let keys_per_partition = sizes.find(|keys| *keys > 0).unwrap_or(0);
    let is_one_enough = request.prefix.is_empty() && u64::from(request.limit) < keys_per_partition;
    if is_one_enough { 1 } else { FIRST_ROUND_PARTITIONS }
}

/// Whether each value of a merged object is in one of the copies that came with their values.
fn has_all_values(merged: &Object, with_values: &[ReplicaCopy]) -> bool {
    let known = || with_values.iter().flat_map(|copy| &copy.object).flat_map(Object::live);
    merged.live().all(|dot| known().any(|other| other == dot))
}

fn ask(env: &mut Env<'_>, node: NodeId, correlation: CorrelationId, range: ScanRange) {
    let request = Scanning::Scan { correlation, epoch: env.layout.epoch, range };
    let message = EventualMessage::Scanning(request);
    env.out.send(node, None, LogPosition::START, message);
}

/// Answers the client once everything that the scan has read is durable.
fn answer(env: &mut Env<'_>, scan: &Scan, result: Outcome) {
    // If the disk hangs, the client gets an error soon after the scan's deadline.
    scan.origin.limit_wait(env.out, scan.depends_on, scan.deadline, env.settings);
    Answer::Eventual(result).send_after(env.out, scan.origin, None, scan.depends_on);
}

/// Answers a scan that has found more than its reply limit allows.
///
/// The node usually refuses the scan, and the shell repeats it with a higher limit. If too little time is left for
/// that, the client gets a short page instead, and its next request has a whole timeout again.
fn end_as_too_large(env: &mut Env<'_>, mut scan: Scan, cause: Unavailable) {
    if env.now.mono > scan.repeatable_until {
        scan.shorten_to_reply_limit();
        if let Some(next) = scan.continuation(&env.layout.ring) {
            return end_page(env, scan, Some(next));
        }
    }
    Answer::Eventual(Err(cause.into())).send(env.out, scan.origin);
}

/// Answers a scan that cannot continue: with a short page, or with an error if it has examined no key.
fn end_early(env: &mut Env<'_>, mut scan: Scan, error: RequestError) {
    match scan.last_examined.take() {
        Some(next) => end_page(env, scan, Some(next)),
        None => answer(env, &scan, Err(error)),
    }
}

/// Answers with the records found so far. The next page continues after the key `next`; `None` ends the scan.
fn end_page(env: &mut Env<'_>, mut scan: Scan, next: Option<Bytes>) {
    let records = mem::take(&mut scan.records);
    answer(env, &scan, Ok(EventualReply::Page { records, next }));
}

fn value_bytes(record: &Record) -> usize {
    record.values.iter().map(|value| value.value.len()).sum()
}
