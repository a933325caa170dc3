//! The metadata group: the Raft group that puts changes of the cluster in order.
//!
//! It is group 0 and exists on every member. Its commands are those of [`crate::cluster`], its state is
//! the layout, and its snapshots consist of one chunk. The leader makes sure that an odd number of
//! members vote, at most five, and that all others get the log, too.
//!
//! The log of the founder begins after an entry that no log contains, so every node that joins first
//! receives a snapshot. A node that joins another cluster deletes the log of its previous one.
//!
//! The layout contains the users, so this is also where [`known_users`](super::known_users) gets its facts.

use alloc::vec::Vec;

use bytes::Bytes;

use super::Node;
use crate::cluster::{Adoption, Cluster};
use crate::format;
use crate::format::keys::LAYOUT;
use crate::format::node::Proposal;
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::ReadFault;
use crate::model::id::{GroupId, Index, LogPosition, Replica, Term};
use crate::model::limit::Limit;
use crate::model::message::Hello;
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::raft::{Entry, EntryId, Manifest, Membership, Payload};
use crate::model::request::Reply;
use crate::model::ring::layout::{FOUNDED_AT, Layout};
use crate::model::settings::{Setting, Settings};
use crate::model::status::Agreement;
use crate::model::time::{Mono, Now};
use crate::raft::{Group, Limits, OpenError, Opened};
use crate::storage::Batch;
use crate::storage::disk::Disk;

/// The id of the metadata group.
pub const METADATA: GroupId = GroupId(0);

/// The size at which the log of the metadata group is compacted, in bytes.
const LOG_BYTES_MAX: Limit = Limit { usual: 256 << 10, lowest: 2 << 10 };

/// How many entries compaction keeps.
const TRAILING_ENTRIES: u64 = 200;

/// The term in which a founder elects itself.
const FOUNDING_TERM: Term = Term(2);

/// The timeouts and limits of the metadata group.
pub(super) fn limits(settings: &Settings, layout: Option<&Layout>) -> Limits {
    Limits {
        election_timeout: settings.span(Setting::ElectionTimeoutMs),
        heartbeat: settings.span(Setting::RaftHeartbeatMs),
        log_bytes_max: settings.limit(LOG_BYTES_MAX) as u64,
        trailing_entries: TRAILING_ENTRIES,
        may_sleep: layout.is_some_and(|layout| layout.is_large(settings)),
        ..Limits::default()
    }
}

impl Node {
    /// Opens the metadata group of a node that knows a layout. The group applies its entries again: a
    /// layout that came in a message says nothing about the node's own log, which may end in entries
    /// that a later leader has replaced.
    pub(super) fn open_metadata(&mut self, now: Now, disk: &impl Disk) -> Result<(), OpenError> {
        let Some(era) = self.cluster.layout().map(Layout::era) else { return Ok(()) };
        let opened = match Opened::read(METADATA, self.replica(), &self.store, disk)? {
            Some(opened) => opened,
            None => self.empty_group().in_era(era),
        };
        let limits = limits(&self.settings, self.cluster.layout());
        let group = Group::open(opened, limits, self.rng.any(), now.mono);
        self.groups.insert(group);
        Ok(())
    }

    /// Creates the metadata group of a cluster that this node has just founded or joined, or of a new
    /// era. The batch removes the previous group, and writes the new one.
    pub(super) fn begin_metadata(&mut self, now: Now, layout: &Layout, batch: &mut Batch) -> Group {
        Group::remove(METADATA, batch);
        let me = self.replica();
        let founded = layout.at == FOUNDED_AT && layout.founder == me.node;
        let mut opened = self.empty_group().in_era(layout.era());
        if founded {
            let first = EntryId { term: Term(1), index: FOUNDED_AT };
            opened =
                Opened::starting_after(METADATA, me, first, Membership::of([me]), self.store.end());
        }
        let mut group =
            Group::open(opened, limits(&self.settings, Some(layout)), self.rng.any(), now.mono);
        if founded {
            group.campaign(now.mono);
        }
        group.write(batch);
        group
    }

    fn empty_group(&self) -> Opened {
        Opened::new(METADATA, self.replica(), Membership::default(), self.store.end())
    }

    /// Appends the commands of this node, and those that it was sent as the leader, to the log.
    pub(super) fn propose_commands(&mut self, now: Now) {
        for (epoch, command) in self.cluster.take_proposals() {
            let proposal = Proposal { epoch, command };
            if !self.checks.is_stopped(METADATA)
                && let Some(group) = self.groups.touch(METADATA)
            {
                // If the command is refused, the member that needs it proposes it again.
                let _ = group.propose(now.mono, Bytes::from(format::encode(&proposal)));
            }
        }
    }

    /// Applies all committed entries, and then switches to the resulting layout. If a hundred nodes join at
    /// once, this avoids writing a hundred layouts. Returns whether anything was applied.
    pub(super) fn apply_metadata(&mut self, now: Now, disk: &mut impl Disk) -> bool {
        let (mut entries, mut after) = (Vec::new(), None);
        while let Some(entry) = self.groups.next_committed(METADATA) {
            let before = after.as_ref().or_else(|| self.cluster.layout());
            match before.map_or(Ok(None), |before| layout_after(before, &entry)) {
                Ok(layout) => after = layout.or(after),
                // Later entries wait until the leader has sent a layout that covers this one.
                Err(fault) => {
                    self.report_undecodable(entry.id.index, &fault);
                    self.groups.put_back(now.mono, METADATA, entry);
                    break;
                }
            }
            entries.push(entry);
        }
        let Some(layout) = after else { return !entries.is_empty() };
        let adopted = self.adopt_committed(now, Adoption { layout, switched: false }, disk);
        if !adopted {
            for entry in entries.into_iter().rev() {
                self.groups.put_back(now.mono, METADATA, entry);
            }
        }
        adopted
    }

    /// Switches to a committed layout, or stores it if it only adds a report. Returns false if the disk is
    /// full.
    fn adopt_committed(&mut self, now: Now, adoption: Adoption, disk: &mut impl Disk) -> bool {
        if self.epoch() < adoption.layout.epoch {
            return self.adopt(now, adoption, disk);
        }
        let mut batch = Batch::default();
        batch.put_record(LAYOUT, &adoption.layout);
        let written = self.store.apply_always(&batch, disk);
        if let Ok(at) = written {
            self.cluster.layout_updated(adoption.layout, at, &mut self.out);
            self.with_causal(now, disk, |causal, env| causal.on_layout(env));
        }
        written.is_ok()
    }

    /// Installs a received snapshot. Returns whether there was one.
    pub(super) fn install_metadata(&mut self, now: Now, disk: &mut impl Disk) -> bool {
        let Some(group) = self.groups.get(METADATA) else { return false };
        let Some(last) = group.to_install().map(|manifest| manifest.last.index) else {
            return false;
        };
        // An unreadable chunk is read again with the next input. Until then, nothing is applied.
        let Ok(chunk) = group.received_chunk(0, &mut self.store, disk) else { return false };
        let known = self.cluster.layout().map(|layout| (layout.cluster, layout.at));
        match chunk.map(|bytes| format::decode::<Layout>(&bytes)) {
            Some(Ok(layout)) if self.checks.agreement(METADATA) == Agreement::Differs => {
                if !self.adopt(now, Adoption { layout, switched: false }, disk) {
                    return false;
                }
                self.checks.on_replaced(now.mono, METADATA, &mut self.out);
            }
            Some(Ok(layout)) => {
                let newer =
                    known.is_some_and(|(cluster, at)| cluster == layout.cluster && at < layout.at);
                if newer && !self.adopt_committed(now, Adoption { layout, switched: false }, disk) {
                    return false;
                }
            }
            Some(Err(_)) if known.is_none_or(|(_, at)| at < last) => {
                let fault = ReadFault::Undecodable("a snapshot of the metadata group");
                self.report_undecodable(last, &fault);
                return false;
            }
            // The known layout already covers the snapshot.
            Some(Err(_)) | None => {}
        }
        if let Some(group) = self.groups.touch(METADATA) {
            group.installed();
            group.forget_chunks();
        }
        true
    }

    /// Reports an entry or a snapshot that cannot be decoded, but only once.
    fn report_undecodable(&mut self, at: Index, fault: &ReadFault) {
        if self.undecodable_at.replace(at) != Some(at) {
            self.out.event(fault.into());
        }
    }

    /// As the leader, makes a snapshot for replicas that lack entries, and sends it.
    pub(super) fn send_metadata_snapshot(&mut self) {
        let Some(layout) = self.cluster.layout() else { return };
        let is_needed = self.groups.get(METADATA).is_some_and(Group::has_snapshot_requests);
        if !is_needed || self.checks.is_stopped(METADATA) {
            return;
        }
        let Some(group) = self.groups.touch(METADATA) else { return };
        if group.take_snapshot_request() {
            let bytes = Bytes::from(format::encode(layout));
            self.metadata_snapshot = group
                .offer_snapshot(group.applied(), [hash::of(&bytes)].into())
                .map(|made| (made, bytes));
        }
        while let Some((to, snapshot, number)) = group.next_chunk() {
            let made = |(manifest, _): &&(Manifest, Bytes)| manifest.id() == snapshot;
            if let Some((_, bytes)) = self.metadata_snapshot.as_ref().filter(made) {
                group.send_chunk(to, snapshot, number, bytes.clone());
            }
        }
    }

    /// As the leader, makes sure that the right members vote.
    pub(super) fn review_voters(&mut self, now: Now) {
        if !self.voters_due {
            return;
        }
        let reachable = self.gossip.reachable();
        let Some(group) = self.groups.get(METADATA).filter(|group| group.is_leader()) else {
            self.voters_due = false;
            return;
        };
        let membership = group.membership();
        let (voters, learners) = self.cluster.voters(&membership.voters, reachable);
        if !membership.is_joint() && membership.voters == voters && membership.learners == learners
        {
            self.voters_due = false;
        } else if let Some(group) = self.groups.touch(METADATA)
            && group.change(now.mono, voters, learners).is_ok()
        {
            self.voters_due = false;
        }
    }

    /// If this node has founded the cluster instead of the first listed node, transfers the leadership of
    /// each group to that node as soon as it votes there, unless another leader was elected since.
    pub(super) fn transfer_to_first_listed(&mut self, now: Now) {
        let Some(first) = self.cluster.founded_instead_of() else { return };
        let founded =
            self.groups.iter().filter(|group| group.is_leader() && group.term() == FOUNDING_TERM);
        let voter = |group: &Group| {
            let mut voters = group.membership().voters.iter();
            Some((group.id(), *voters.find(|voter| voter.node == first)?))
        };
        for (group, first) in founded.filter_map(voter).collect::<Vec<_>>() {
            if let Some(group) = self.groups.touch(group) {
                // A failed transfer is repeated.
                let _ = group.transfer(now.mono, first);
            }
        }
    }

    pub(super) fn compact_metadata(&mut self, now: Now) {
        let Some(group) = self.groups.get(METADATA) else { return };
        if group.log_is_long()
            && let Some(group) = self.groups.touch(METADATA)
        {
            // The layout was written before these entries are removed, so it never lacks them.
            group.compact(now.mono, Index(u64::MAX), false);
        }
    }

    /// Until when the users and roles of this node are current, unless an input changes that: no member that it can
    /// reach has later ones. `None` while they are in doubt, or while it has no layout. A shell that checks rights
    /// then waits with [`CheckUsers`](crate::request::admin::AdminRequest::CheckUsers).
    #[must_use]
    pub fn users_current_until(&self) -> Option<Mono> {
        self.cluster.layout()?;
        self.known_users.current_until()
    }

    /// Takes note of the users and members of a new layout, which may be the first since a start or a join.
    pub(super) fn note_users(&mut self, now: Now, is_first: bool) {
        let Some(layout) = self.cluster.layout() else { return };
        let me = self.cluster.hello().node;
        let members = self.cluster.membership().into_iter().flat_map(|it| it.members.keys());
        let others = members.copied().filter(|node| *node != me).collect();
        match is_first {
            true => self.known_users.begin(now.mono, layout.epoch, others),
            false => self.known_users.adopt(now.mono, layout.epoch, others),
        }
    }

    /// Whether new layouts reach this node: it reaches most members, and the leader among them.
    pub(super) fn is_in_touch(&self) -> bool {
        let (reachable, layout) = (self.gossip.reachable(), self.cluster.layout());
        let leader = self.groups.get(METADATA).and_then(Group::leader);
        leader.is_some_and(|leader| reachable.contains(&leader.node))
            && layout.is_some_and(|layout| layout.members.len() < 2 * reachable.len())
    }

    /// Handles the change of a link, before gossip knows of it.
    pub(super) fn doubt_users_at_link(&mut self, now: Now, peer: &Hello, up: bool) {
        match up {
            false => self.known_users.on_link_down(now.mono, peer.node),
            true if peer.cluster != self.cluster.hello().cluster => {
                self.known_users.give_up(peer.node)
            }
            true => self.known_users.on_link_up(now.mono, peer.node, self.is_in_touch()),
        }
    }

    /// Begins a read, if a check of the users waits for one.
    pub(super) fn confirm_users(&mut self, now: Now) {
        if let Some(read) = self.known_users.next_read(now.mono)
            && let Some(group) = self.groups.touch(METADATA)
        {
            group.read(now.mono, read);
        }
    }

    /// Takes the finished reads. They count only if the layout contains all that the group has handed out.
    pub(super) fn finish_metadata_reads(&mut self) {
        let is_applied = self.groups.unapplied(METADATA) == 0;
        while let Some((read, result)) = self.groups.next_read_of(METADATA) {
            if is_applied && result.is_ok() {
                self.known_users.on_read(read);
            }
        }
    }

    pub(super) fn answer_user_checks(&mut self, now: Now) {
        for (id, result) in self.known_users.take_answers(now.mono) {
            self.out.reply(
                id,
                LogPosition::START,
                result.map(|()| Reply::Done).map_err(Into::into),
            );
        }
    }

    /// This node with its data folder, as Raft groups identify it.
    pub(super) fn replica(&self) -> Replica {
        self.cluster.hello().replica()
    }
}

/// The layout after a committed entry, or `None` if the entry does not change it.
pub(super) fn layout_after(before: &Layout, entry: &Entry) -> Result<Option<Layout>, ReadFault> {
    let Payload::Command(command) = &entry.payload else { return Ok(None) };
    if entry.id.index <= before.at {
        return Ok(None);
    }
    let Proposal { epoch, command } = format::decode(command)
        .map_err(|_| ReadFault::Undecodable("a command of the metadata group"))?;
    let after = Cluster::apply(before, entry.id.index, epoch, &command);
    if is_injected(Bug::AuthChangeSkipped) && matches!(command, ClusterCommand::ChangeAuth(_)) {
        return Ok(after.map(|after| Layout { auth: before.auth.clone(), ..after }));
    }
    Ok(after)
}
