//! Scans: the live keys of the whole keyspace with their values, page by page.
//!
//! Keys are ordered by partition, and then by key, as they are in the store of each node. No node holds
//! everything, so the one that a client asks collects a page from the others. In each round, it asks the
//! readers of a few partitions what they hold from a position on. Once enough readers of every partition have
//! answered, it merges their copies as in any read, up to the position that all of these answers have
//! reached. A page ends with a key, which may be a deleted one, and the next page continues after that key, so that nothing has to be
//! kept between two pages.
//!
//! A complete scan needs the answers of all members, because any of them may have stood in for an owner. In each
//! round, it first asks for what they do not own, and then for what they own. So it cannot miss an object that is
//! handed over meanwhile.
//!
//! Pages are read one after the other, so together they are not a snapshot. Left out: read repair.

use alloc::vec::Vec;

use bytes::Bytes;

use super::objects::{Objects, OnDamage};
use super::operation::{check_nodes, deliver, timeout};
use super::read::{Copy, merge_all, values_of};
use super::replica::refuses_epoch;
use super::{Env, Eventual, object_key};
use crate::collections::{Map, Set};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Invalid, QuorumOption, ReadFault, RequestError, Unavailable};
use crate::model::id::{LogPosition, NodeId, PartitionId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::scan::{Position, ScanPart, ScanRange, Scanning};
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::Coverage;
use crate::model::request::eventual::{EventualReply, Record, ScanRequest};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Mono, Wall};
use crate::model::version::{Clock, Object};
use crate::requests::{OpenRequest, Origin};
use crate::storage::disk::Disk;

/// The maximum number of scans at a time.
const SCANS_MAX: usize = 100;

/// The maximum number of records in a page.
const LIMIT_MAX: u32 = 10_000;

/// How many objects a node returns at once: as many as the page may have, but within these limits. Some of them
/// may be tombstones.
const PART_OBJECTS: core::ops::RangeInclusive<u32> = 100..=1_000;

/// A page, or what a node returns at once, ends when its values have this many bytes.
const PART_BYTES: usize = 1 << 20;

/// How many partitions the first round of a page covers. Each further round covers four times as many, so that
/// a page of a small keyspace needs few rounds, and one of a large keyspace little more than it returns.
const FIRST_PARTITIONS: u16 = 4;

/// A page that this node is collecting for a client.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    origin: Origin,
    request: ScanRequest,
    /// R and W, pinned when the scan began.
    quorums: (u64, u64),
    deadline: Mono,
    /// What the current round asks for.
    range: ScanRange,
    /// The members that were reachable when the round began, except those that cannot read their part.
    available: Set<NodeId>,
    answers: Map<NodeId, ScanPart>,
    /// In a complete scan, what the members hold of this range without owning it.
    unowned: Option<Map<NodeId, ScanPart>>,
    /// The last key that was looked at. It may have no value.
    examined: Option<Bytes>,
    /// The records of earlier rounds, and their size in bytes.
    records: Vec<Record>,
    bytes: usize,
    /// The log position that the answer depends on.
    after: LogPosition,
    /// When to begin the next round. `None` while answers are awaited.
    next_round: Option<Mono>,
}

impl OpenRequest for Scan {
    fn origin(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }
}

impl Scan {
    fn next_deadline(&self) -> Mono {
        self.next_round.map_or(self.deadline, |at| at.min(self.deadline))
    }

    /// The nodes whose copies count in a partition, and how many of them must answer.
    fn readers(&self, layout: &Layout, me: NodeId, partition: u16) -> (Vec<NodeId>, usize) {
        if self.request.local {
            return ([me].into(), 1);
        }
        let mut readers = layout.readers(PartitionId(partition));
        match self.request.coverage {
            Coverage::Usual => {
                let need =
                    layout.read_need(self.quorums.0, self.quorums.1).min(readers.len() as u64);
                return (readers, need as usize);
            }
            Coverage::Complete => readers = layout.members.keys().copied().collect(),
            Coverage::Reachable => readers.retain(|node| self.available.contains(node)),
        }
        let need = readers.len();
        (readers, need)
    }

    /// The error for a complete scan that lacks the answer of a member. `None` for other scans.
    fn missing(
        &self,
        layout: &Layout,
        is_missing: impl Fn(&NodeId) -> bool,
    ) -> Option<Unavailable> {
        let mut members = layout.members.iter().filter(|_| self.is_complete());
        let (_, member) = members.find(|(node, _)| is_missing(node))?;
        Some(Unavailable::ReplicaMissing { member: member.name.as_str().into() })
    }

    fn is_complete(&self) -> bool {
        self.request.coverage == Coverage::Complete && !self.request.local
    }

    /// The partitions of the current round.
    fn partitions(&self) -> core::ops::Range<u16> {
        self.range.start.partition.0..self.range.end
    }

    /// Merges the answers of this round. Returns where the next one begins.
    fn merge(&mut self, layout: &Layout, me: NodeId, now: Wall) -> Position {
        let end = Position { partition: PartitionId(self.range.end), key: Bytes::new() };
        let unowned = self.unowned.take().unwrap_or_default();
        let nexts =
            self.answers.values().chain(unowned.values()).filter_map(|part| part.next.clone());
        let end = nexts.fold(end, Position::min);
        let mut found: Map<Position, Map<NodeId, Object>> = Map::new();
        let mut seen: Map<(PartitionId, NodeId), Clock> = Map::new();
        for (node, part) in unowned.into_iter().chain(core::mem::take(&mut self.answers)) {
            for (position, object) in part.objects {
                if (&self.range.start..&end).contains(&&position) {
                    found.entry(position).or_default().insert(node, object);
                }
            }
            seen.extend(part.seen.into_iter().map(|(partition, clock)| ((partition, node), clock)));
            self.answers.insert(node, ScanPart::default());
        }
        for (position, mut objects) in found {
            if self.is_full() {
                return position;
            }
            let (mut readers, _) = self.readers(layout, me, position.partition.0);
            readers.retain(|node| self.answers.contains_key(node));
            let copies = readers.iter().map(|node| Copy {
                object: objects.remove(node),
                seen: seen.get(&(position.partition, *node)).cloned().unwrap_or_default(),
            });
            let copies: Vec<Copy> = copies.collect();
            let values = values_of(&merge_all(copies.iter()), now);
            self.examined = Some(position.key.clone());
            if !values.is_empty() {
                self.bytes += values.iter().map(|value| value.value.len()).sum::<usize>();
                self.records.push(Record { key: position.key, values });
            }
        }
        end
    }

    fn is_full(&self) -> bool {
        self.records.len() as u64 >= u64::from(self.request.limit) || self.bytes >= PART_BYTES
    }
}

impl Eventual {
    /// Starts to collect a page for a client.
    pub(super) fn scan<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        id: RequestId,
        mut request: ScanRequest,
    ) {
        if is_injected(Bug::IncompleteScan) {
            request.coverage = Coverage::Usual;
        }
        let read_quorum = match self.check_scan(env, &request) {
            Ok(read_quorum) => read_quorum,
            Err(error) => return env.out.reply(id, LogPosition::START, Err(error)),
        };
        let start = match &request.after {
            Some(key) => Position {
                partition: env.layout.ring.partition_of(key),
                key: [key.as_ref(), &[0]].concat().into(),
            },
            None => Position::default(),
        };
        let range = ScanRange {
            end: start.partition.0.saturating_add(FIRST_PARTITIONS),
            start,
            prefix: request.prefix.clone(),
            limit: request.limit,
            values: request.values,
            salvages: false,
            unowned: false,
        };
        let scan = Scan {
            origin: Origin::Client(id),
            quorums: (read_quorum, env.settings.get(Setting::WriteQuorum)),
            deadline: env.now.mono + timeout(env, request.timeout),
            request,
            range,
            available: Set::new(),
            answers: Map::new(),
            unowned: None,
            examined: None,
            records: Vec::new(),
            bytes: 0,
            after: LogPosition::START,
            next_round: None,
        };
        self.begin_round(env, scan);
    }

    /// Checks a request, and returns its read quorum.
    fn check_scan<D>(&self, env: &Env<'_, D>, request: &ScanRequest) -> Result<u64, RequestError> {
        if self.scans.len() >= SCANS_MAX {
            return Err(RequestError::Busy);
        }
        if !(1..=LIMIT_MAX).contains(&request.limit) {
            let limit = request.limit;
            return Err(Invalid::PageLimit { limit, max: LIMIT_MAX }.into());
        }
        match request.read_quorum {
            None => Ok(env.settings.get(Setting::ReadQuorum)),
            Some(nodes) => check_nodes(nodes.into(), QuorumOption::Read, env.layout.replicas),
        }
    }

    /// Asks all readers of the next partitions what they hold.
    fn begin_round<D: Disk>(&mut self, env: &mut Env<'_, D>, mut scan: Scan) {
        scan.range.end = scan.range.end.min(env.layout.ring.partitions());
        scan.answers.clear();
        scan.next_round = None;
        scan.available = env.reachable.clone();
        scan.range.unowned = scan.is_complete() && scan.unowned.is_none();
        if let Some(cause) = scan.missing(env.layout, |node| !env.reachable.contains(node)) {
            return end_early(env, scan, cause.into());
        }
        let mut nodes = Set::new();
        for partition in scan.partitions() {
            let (readers, need) = scan.readers(env.layout, self.me, partition);
            let reachable = readers.iter().filter(|node| env.reachable.contains(*node)).count();
            if reachable < need {
                let cause = Unavailable::ScanQuorum {
                    reachable: reachable as u32,
                    replicas: readers.len() as u32,
                    needed: need as u32,
                };
                return end_early(env, scan, cause.into());
            }
            nodes.extend(readers);
        }
        // Answers to earlier rounds must not count, so each round has a correlation id of its own.
        let correlation = self.operations.new_correlation();
        let asks_me = nodes.remove(&self.me);
        for node in nodes {
            ask(env, node, correlation, &scan.range);
        }
        if asks_me {
            match self.part(env, &scan.range, scan.request.local, OnDamage::Fail) {
                Ok((part, at)) => {
                    scan.after = scan.after.max(at);
                    scan.answers.insert(self.me, part);
                }
                Err(damage) if scan.request.local => {
                    env.out.event((&damage).into());
                    return end_early(env, scan, damage.into());
                }
                Err(damage) => {
                    env.out.event((&damage).into());
                    scan.available.remove(&self.me);
                }
            }
        }
        self.scans.insert(correlation, scan);
        self.continue_scan(env, correlation);
    }

    /// Handles a message about a scan.
    pub(super) fn on_scanning<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        message: Scanning,
    ) {
        match message {
            Scanning::Scan { correlation, epoch, range } => {
                let part = match refuses_epoch(env, from, epoch) {
                    true => Err(Refusal::StaleEpoch),
                    false => self.part(env, &range, false, OnDamage::Fail).or_else(|damage| {
                        env.out.event((&damage).into());
                        let salvaged =
                            range.salvages.then(|| self.part(env, &range, false, OnDamage::Skip));
                        salvaged.and_then(Result::ok).ok_or(Refusal::Unreadable)
                    }),
                };
                let after = part.as_ref().map_or(LogPosition::START, |(_, at)| *at);
                let part = part.map(|(part, _)| part);
                let message = EventualMessage::Scanning(Scanning::Scanned { correlation, part });
                env.out.send(from, None, after, message);
            }
            Scanning::Scanned { correlation, part: Ok(part) } => {
                let Some(part) = self.on_recovered(env, from, correlation, part) else { return };
                if let Some(scan) = self.scans.get_mut(&correlation) {
                    scan.answers.insert(from, part);
                    self.continue_scan(env, correlation);
                }
            }
            Scanning::Scanned { correlation, part: Err(Refusal::Unreadable) } => {
                if let Some(scan) = self.scans.get_mut(&correlation) {
                    scan.available.remove(&from);
                    self.continue_scan(env, correlation);
                }
            }
            // If the epoch was refused, the layout that follows starts the round again.
            Scanning::Scanned { part: Err(_), .. } => {}
        }
    }

    /// What this node holds in a range, and the log position that this depends on. Unless it is for this node
    /// alone, only the partitions that the range asks for count.
    fn part<D: Disk>(
        &self,
        env: &Env<'_, D>,
        range: &ScanRange,
        local: bool,
        on_damage: OnDamage,
    ) -> Result<(ScanPart, LogPosition), ReadFault> {
        let (mut part, mut after, mut bytes) = (ScanPart::default(), LogPosition::START, 0);
        let limit = range.limit.clamp(*PART_OBJECTS.start(), *PART_OBJECTS.end()) as usize;
        for partition in range.start.partition.0..range.end.min(env.layout.ring.partitions()) {
            let partition = PartitionId(partition);
            // The sender may already count owners that this node does not count yet.
            if !local && env.layout.writers(partition).contains(&self.me) == range.unowned {
                continue;
            }
            let (seen, seen_at) = self.learned(partition);
            // With damaged objects left out, this node cannot tell which writes were replaced.
            if !seen.is_empty() && on_damage == OnDamage::Fail {
                part.seen.push((partition, seen));
                after = after.max(seen_at);
            }
            let start = match partition == range.start.partition {
                true => range.start.key.clone(),
                false => Bytes::new(),
            };
            let (prefix, start) =
                (object_key(partition, &range.prefix), object_key(partition, &start));
            let mut objects = Objects::new(env.store.scan_prefix(&prefix, &start), on_damage);
            while let Some(stored) = objects.next(&*env.disk)? {
                let position = Position { partition, key: Bytes::copy_from_slice(stored.key) };
                if part.objects.len() >= limit || bytes >= PART_BYTES {
                    part.next = Some(position);
                    return Ok((part, after));
                }
                let Some(object) = stored.decode()? else { continue };
                let object = if range.values { object } else { object.with_empty_values() };
                bytes += stored.encoded.len();
                after = after.max(stored.at);
                part.objects.push((position, object));
            }
        }
        Ok((part, after))
    }

    /// Continues once enough readers of all partitions in the round have answered.
    fn continue_scan<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(scan) = self.scans.get(&correlation) else { return };
        let has_quorum = |partition| {
            let (readers, need) = scan.readers(env.layout, self.me, partition);
            readers.iter().filter(|node| scan.answers.contains_key(*node)).count() >= need
        };
        if scan.next_round.is_some() || !scan.partitions().all(has_quorum) {
            return;
        }
        let Some(mut scan) = self.scans.remove(&correlation) else { return };
        if scan.range.unowned {
            scan.unowned = Some(core::mem::take(&mut scan.answers));
            return self.begin_round(env, scan);
        }
        let next = scan.merge(env.layout, self.me, env.time.earliest);
        let partitions = env.layout.ring.partitions();
        if next.partition.0 >= partitions {
            let (origin, after, records) = (scan.origin, scan.after, scan.records);
            let page = EventualReply::Page { records, next: None };
            return deliver(env, origin, None, after, Ok(page));
        }
        if scan.is_full() {
            return end_page(env, scan);
        }
        let covered = scan.range.end - scan.range.start.partition.0;
        let has_all = next.partition.0 == scan.range.end;
        let partitions = if has_all { covered.saturating_mul(4) } else { covered };
        scan.range.end = next.partition.0.saturating_add(partitions);
        scan.range.start = next;
        // The next round begins with a timer, so that a long scan does not hold up other work.
        scan.next_round = Some(env.now.mono);
        self.scans.insert(correlation, scan);
    }

    /// When a scan continues or ends.
    pub(super) fn next_scan_deadline(&self) -> Option<Mono> {
        self.scans.iter().map(|(_, scan)| scan.next_deadline()).min()
    }

    /// Ends the scans that have timed out, and begins the next rounds.
    pub(super) fn continue_scans<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        for correlation in self.scans.select(|scan| scan.next_deadline() <= env.now.mono) {
            let Some(scan) = self.scans.remove(&correlation) else { continue };
            if scan.deadline > env.now.mono {
                self.begin_round(env, scan);
            } else {
                let is_silent =
                    |node: &NodeId| scan.next_round.is_none() && !scan.answers.contains_key(node);
                let cause = scan.missing(env.layout, is_silent).unwrap_or(Unavailable::ScanTimeout);
                end_early(env, scan, cause.into());
            }
        }
    }

    /// Starts the current round of each scan again, because the layout has changed.
    pub(super) fn follow_layout_in_scans<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        for mut scan in self.scans.take_all() {
            scan.unowned = None;
            self.begin_round(env, scan);
        }
    }

    /// Repeats to a node the requests that may have been lost with its previous link.
    pub(super) fn repeat_scans<D: Disk>(&mut self, env: &mut Env<'_, D>, node: NodeId) {
        for (correlation, scan) in self.scans.iter() {
            if scan.next_round.is_none() && !scan.request.local && !scan.answers.contains_key(&node)
            {
                ask(env, node, correlation, &scan.range);
            }
        }
    }

    /// Ends all scans, because this node is no longer a member.
    pub(super) fn end_scans(&mut self, out: &mut crate::outbox::Outbox) {
        for scan in self.scans.take_all() {
            if let Origin::Client(id) = scan.origin {
                out.reply(id, scan.after, Err(Unavailable::Removed.into()));
            }
        }
    }
}

fn ask<D>(env: &mut Env<'_, D>, node: NodeId, correlation: CorrelationId, range: &ScanRange) {
    let (epoch, range) = (env.layout.epoch, range.clone());
    let message = EventualMessage::Scanning(Scanning::Scan { correlation, epoch, range });
    env.out.send(node, None, LogPosition::START, message);
}

/// Answers with the records found so far. The next page continues after the last key that was examined.
fn end_page<D>(env: &mut Env<'_, D>, scan: Scan) {
    let reply = EventualReply::Page { records: scan.records, next: scan.examined };
    deliver(env, scan.origin, None, scan.after, Ok(reply));
}

/// Answers a scan that cannot continue: with a short page, or with an error if it has made no progress.
fn end_early<D>(env: &mut Env<'_, D>, scan: Scan, error: RequestError) {
    if scan.examined.is_none() {
        deliver(env, scan.origin, None, scan.after, Err(error));
    } else {
        end_page(env, scan);
    }
}
