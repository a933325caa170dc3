//! Finds outdated data folders: those that lack something which their node has acknowledged or announced.
//!
//! A restored snapshot of a machine, or a disk that lies about a sync, takes a folder back in time. Its node could then
//! vote twice, or give two writes the same name. The folder alone cannot show that, but the other nodes can:
//!
//! - Every message says how far its sender's log was durable. The receiver remembers that as its *mark* of the sender.
//! - A node's *past* lists its starts, and how far its log reaches. [`Record`] keeps the past and the marks.
//! - On a new link, each node sends a *check*: its own past, and its mark of the other. A folder *passes* if its past
//!   includes the other's mark. If not, it is outdated, and the other node *accuses* it. The protocols get the link
//!   only if both folders pass.
//!
//! For example, n2 has heard from n1 that its log is durable up to batch 90. Then n1 is restored from a snapshot that
//! ends at batch 70. On the next link, n1's past does not include n2's mark, so n1 learns that its folder is outdated.
//!
//! A member that starts first waits for the checks of all other members, but only briefly: they may be down. The sole
//! member of a cluster waits too if its shell asks for that, because its folder may be from before others joined.
//!
//! If each of two nodes lacks what the other has seen, their histories have *forked*: one runs on a *stray* copy of its
//! folder. Neither believes the other then, and the one that most members contradict stops.
//!
//! As in Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (2018), a node does not decide alone
//! that what it lacks was never promised. Left out: restoring only the lost part. The node keeps its data under a
//! new incarnation instead.

mod record;
mod unchecked_start;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

pub use self::record::Record;
pub(crate) use self::record::is_log_outdated;
pub use self::unchecked_start::UncheckedStart;
use super::Answer;
use crate::io::outbox::Outbox;
use crate::model::event::{DropReason, EventKind};
use crate::model::id::{BootCount, Epoch, Incarnation, LogPosition, NodeId, Replica};
use crate::model::message::folder::{FolderCheck, Mark, Start};
use crate::model::message::{Envelope, Hello, Lane, Message};
use crate::model::request::Request;
use crate::model::request::admin::AdminRequest;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};
use crate::model::timers::{self, Timer};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::Store;
use crate::storage::disk::Disk;

/// How long a member that starts waits for the checks of the others, unless its shell needs longer.
const START_WAIT: Micros = Micros::from_millis(300);

/// How long a node waits for a check before it asks for one.
const CHECK_WAIT: Micros = Micros::from_millis(400);

/// How long a changed mark may stay unsaved while its link is up.
const SAVE_DELAY: Micros = Micros::from_millis(5_000);

/// What [`FolderChecks`] needs from its node.
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub struct Env<'a> {
    pub now: Mono,
    /// How this node introduces itself.
    pub me: &'a Hello,
    pub layout: Option<&'a Layout>,
    pub store: &'a mut Store,
    pub out: &'a mut Outbox,
}

/// The checks that one node exchanges with the nodes that it has links to.
#[derive(Clone, Debug)]
pub struct FolderChecks {
    record: Record,
    phase: Phase,
    /// How long this node waits for checks when it starts.
    start_wait: Micros,
    links: BTreeMap<NodeId, Link>,
    /// The members that have shown another history. An entry outlasts its link, because such a node usually stops at
    /// once, and goes when the member returns with this node's history.
    known_strays: BTreeMap<NodeId, Hello>,
    /// The links that have just been opened, and that [`Self::next_link`] has yet to hand to the protocols.
    newly_opened: Vec<NodeId>,
    /// The members that have not checked this node's folder since it started, each with its incarnation at that start.
    members_yet_to_check: BTreeMap<NodeId, Incarnation>,
    /// The nodes that have checked this node's folder and found nothing missing. While other members have yet to,
    /// `UncheckedStart` derives the node's provisional name for writes from these nodes.
    witnesses: BTreeMap<NodeId, Incarnation>,
    /// Ends the phases of the start.
    start_timer: Timer,
    /// Repeats the request for checks on the links that have not passed.
    ask_timer: Timer,
    /// Saves changed marks.
    save_timer: Timer,
}

/// A linked node, and how far the checks with it have got.
#[derive(Clone, Debug)]
struct Link {
    peer: Hello,
    state: LinkState,
}

/// How far the start of this node has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The folder is being opened. Opening may take long, and must not use up the wait for checks, so that wait begins
    /// only with the first timer afterwards.
    Opening,
    /// The node waits for the checks of the other members.
    Waiting,
    Running,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkState {
    /// The peer's check has not arrived.
    Unchecked,
    /// The peer's folder is outdated.
    Outdated,
    /// The peer has this mark of this node's folder, and the folder does not include it.
    Accuses(Mark),
    /// Each folder lacks what the other has seen.
    Forked,
    /// The peer has accused this node, but is not believed: it may be a stray, and a majority agrees with this node.
    Dismissed,
    /// The peer is still starting, and will send another check when its start has ended.
    Starting,
    /// Both folders have passed, but this node is still starting.
    Passed,
    /// The protocols use the link.
    Open,
}

/// What the checks have proved about this node's own folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The folder has gone back in time.
    Outdated {
        /// The node with the proof.
        by: NodeId,
        /// Whether the node has already run on the outdated folder before the current start.
        has_run: bool,
    },
    /// The folder is a copy that has run apart from the cluster.
    Stray,
}

impl FolderChecks {
    /// Creates the checks of a node that has just been opened.
    #[must_use]
    pub fn new(record: Record, now: Mono, me: &Hello, layout: Option<&Layout>) -> Self {
        let members_yet_to_check: BTreeMap<NodeId, Incarnation> = layout
            .into_iter()
            .flat_map(|layout| &layout.members)
            .filter(|(node, _)| **node != me.node)
            .map(|(node, member)| (*node, member.incarnation))
            .collect();

        // Only a member that knows of others waits for their checks.
        let (phase, start_timer) = if members_yet_to_check.is_empty() {
            (Phase::Running, Timer::default())
        } else {
            (Phase::Opening, Timer::at(now))
        };

        Self {
            record,
            phase,
            start_wait: START_WAIT,
            links: BTreeMap::new(),
            known_strays: BTreeMap::new(),
            newly_opened: Vec::new(),
            members_yet_to_check,
            witnesses: BTreeMap::new(),
            start_timer,
            ask_timer: Timer::default(),
            save_timer: Timer::default(),
        }
    }

    /// Makes a node that has just restarted wait this long for checks, even if it knows no other member.
    pub fn wait_at_start(&mut self, env: &Env<'_>, wait: Micros) {
        let has_run_before = BootCount(1) < env.me.boot;
        if env.layout.is_some() && has_run_before {
            self.phase = Phase::Opening;
            self.start_wait = wait;
            self.start_timer.set(env.now);
        }
    }

    /// How a linked node has introduced itself.
    #[must_use]
    pub fn peer(&self, node: NodeId) -> Option<&Hello> {
        self.links.get(&node).map(|link| &link.peer)
    }

    /// The starts and marks that this node knows.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Describes this start of the node, as long as a member may still prove that the folder is outdated. Meanwhile,
    /// the node writes under a provisional name; see `UncheckedStart`.
    ///
    /// The call also stops waiting for nodes that are no longer members.
    pub fn unchecked_start(&mut self, layout: &Layout) -> Option<UncheckedStart<'_>> {
        if self.members_yet_to_check.is_empty() {
            return None;
        }

        self.members_yet_to_check.retain(|node, incarnation| layout.is_member(*node, *incarnation));
        if self.members_yet_to_check.is_empty() {
            return None;
        }
        let id = self.record.start_id()?;
        Some(UncheckedStart { id, witnesses: &self.witnesses, awaited: &self.members_yet_to_check })
    }

    /// Whether a request must wait for checks. All do while the node starts. Later, only the request to add a node
    /// does, until the link to that node has been checked.
    #[must_use]
    pub fn holds_up(&self, request: &Request) -> bool {
        if self.is_starting() {
            return true;
        }

        let Request::Admin(AdminRequest::AddPeer { peer }) = request else { return false };
        self.links.get(peer).is_some_and(|link| {
            matches!(link.state, LinkState::Unchecked | LinkState::Starting | LinkState::Passed)
        })
    }

    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        timers::next(&[&self.start_timer, &self.ask_timer, &self.save_timer])
    }
}

// Checking the links.
impl FolderChecks {
    /// Begins the check of a new link. Two new folders need none, because they have no past.
    pub fn on_link_up(&mut self, env: &mut Env<'_>, peer: Hello) {
        let node = peer.node;
        let is_unknown = has_new_folder(&peer) && self.record.mark(peer.replica()).is_none();
        if is_unknown {
            // A new folder has promised nothing yet, so its mark is batch 0 of its first start. The id of that start is
            // always the folder's incarnation, so no check is needed to learn it.
            let mark = Mark { boot: peer.boot, start: peer.incarnation.0, seq: 0 };
            self.record.set_mark(peer.replica(), mark);
        }
        self.links.insert(node, Link { peer, state: LinkState::Unchecked });

        let are_both_new = is_unknown && has_new_folder(env.me);
        if !are_both_new {
            self.send_check(env, node);
        }

        // Wait for the peer's check, unless its folder is new and has no past to check.
        if is_unknown {
            self.open_link(node);
            self.end_start_if_checked(env);
        } else {
            self.ask_timer.set_by(env.now + CHECK_WAIT);
        }
    }

    /// Forgets a link, but not that its member has another history. Saves the marks at once: the peer may have lost
    /// power, and this node may be next.
    pub fn on_link_down(&mut self, env: &mut Env<'_>, node: NodeId, disk: &mut dyn Disk) {
        if let Some(Link { peer, state: LinkState::Forked }) = self.links.remove(&node)
            && env.layout.is_some_and(|layout| layout.members.contains_key(&node))
        {
            self.known_strays.insert(node, peer);
        }
        self.save(env, disk);
    }

    /// Whether the protocols may handle a message: not before its link is open. If so, this also raises the mark of the
    /// sender to the durable position that the message states.
    pub fn accepts(&mut self, now: Mono, envelope: &Envelope) -> bool {
        let Some(link) = self.links.get(&envelope.from) else { return true };
        if link.state != LinkState::Open {
            return false;
        }

        let sender = Replica { node: envelope.from, incarnation: envelope.incarnation };
        self.record.raise_mark(sender, envelope.id.durable_seq());
        self.save_later(now);
        true
    }

    /// Handles a peer's check, and so decides the state of its link. Ask for the [verdict](Self::verdict) afterwards.
    pub fn on_check(&mut self, env: &mut Env<'_>, from: Replica, check: &FolderCheck) {
        let link = self.links.get(&from.node).filter(|link| link.peer.replica() == from);
        let Some((&Link { state, .. }, current_start)) = link.zip(check.past.starts.last()) else {
            // The sender has no link in this incarnation, or its past lacks even the current start.
            env.out.dropped(from.node, DropReason::ProtocolViolation);
            return;
        };

        let proof = self.proof_against_own_folder(env, from, check);

        // A link has two queues, its *lanes*. Each check arrives once on each, and only one copy is answered.
        let wants_answer = check.answer;
        if wants_answer && check.lane == Lane::Urgent {
            self.send_check(env, from.node);
        }
        // These states last as long as the link. A repeated check changes nothing.
        let is_decided =
            matches!(state, LinkState::Passed | LinkState::Open | LinkState::Dismissed);
        if is_decided {
            return;
        }

        match self.link_state_after(from, check, proof) {
            LinkState::Passed => self.on_passed(env.now, from, current_start),
            new_state => {
                if new_state == LinkState::Outdated && state != LinkState::Outdated {
                    env.out.event(EventKind::PeerOutdated(from.node));
                }
                self.set_state(from.node, new_state);
            }
        }
        self.end_start_if_checked(env);
    }

    /// The state that a peer's check gives its link. `proof` is the peer's proof that this node's folder is outdated.
    fn link_state_after(
        &self,
        from: Replica,
        check: &FolderCheck,
        proof: Option<Mark>,
    ) -> LinkState {
        let is_peer_outdated =
            self.record.mark(from).is_some_and(|mark| !check.past.includes(mark));
        // A running node ignores an accusation by a peer that is still starting, because that peer's own folder is
        // still in doubt.
        let is_believed = self.is_starting() || !check.is_starting;

        match proof {
            Some(_) if is_peer_outdated && !is_injected(Bug::StrayBelieved) => LinkState::Forked,
            Some(proof) if is_believed => LinkState::Accuses(proof),
            _ if is_peer_outdated => LinkState::Outdated,
            _ if check.is_starting => LinkState::Starting,
            _ => LinkState::Passed,
        }
    }

    /// Goes on with a link whose two folders have passed. From now on, the mark refers to the peer's current start.
    fn on_passed(&mut self, now: Mono, peer: Replica, current_start: &Start) {
        let seq = self.record.mark(peer).map_or(0, |mark| mark.seq);
        self.record.set_mark(peer, Mark { boot: current_start.boot, start: current_start.id, seq });
        self.save_later(now);
        match self.phase {
            Phase::Running => self.open_link(peer.node),
            Phase::Opening | Phase::Waiting => self.set_state(peer.node, LinkState::Passed),
        }
    }

    /// The peer's mark of this node's folder, if the folder does not include it.
    fn proof_against_own_folder(
        &self,
        env: &Env<'_>,
        from: Replica,
        check: &FolderCheck,
    ) -> Option<Mark> {
        // Only a member's mark counts, or that of a node with a newer layout, which may list it as a member. If the
        // cluster was recovered without its majority, the marks of the removed members thus prove nothing.
        let is_relevant = env.layout.is_none_or(|layout| {
            layout.is_member(from.node, from.incarnation) || layout.epoch < check.epoch
        });
        if !is_relevant {
            return None;
        }
        check.mark.filter(|mark| !self.record.past(env.store).includes(*mark))
    }

    /// Decides whether this node's own folder is outdated or a stray, so that the node must stop. Accusations that are
    /// not believed are dismissed for good. Ask after each check and timer, before the protocols get a link.
    pub fn verdict(&mut self, env: &mut Env<'_>) -> Option<Verdict> {
        // A starting node first waits for more checks. If all links are open, no peer contradicts this node.
        if self.is_starting() || self.links.values().all(|link| link.state == LinkState::Open) {
            return None;
        }

        // Count the members that share this node's history, and those that have another one.
        let member = |node: &NodeId| env.layout.and_then(|layout| layout.members.get(node));
        let is_member = |peer: &Hello| {
            member(&peer.node).is_some_and(|member| member.incarnation == peer.incarnation)
        };
        let count = |state| {
            self.links.values().filter(|link| link.state == state && is_member(&link.peer)).count()
        };
        let members = env.layout.map_or(0, |layout| layout.members.len());
        let agreeing = count(LinkState::Open) + count(LinkState::Passed);
        let forked_members = count(LinkState::Forked);

        // The first accusation decides, unless a majority agrees with this node and the accuser may be a stray. This
        // node counts towards that majority (the `+ 1`), but at least one other member must agree with it.
        let has_majority = agreeing > 0 && members < 2 * (agreeing + 1);
        for (&by, Link { peer, state }) in &mut self.links {
            let LinkState::Accuses(mark) = *state else { continue };

            // Two signs together suggest a stray. It has run among other copies of the folders, so its mark names a
            // start that this folder never had. And it is no member, or does not run at the member's address.
            let may_be_stray = !self.record.has_start_of(mark)
                && member(&by).is_none_or(|member| member.address != peer.address);
            if has_majority && may_be_stray {
                *state = LinkState::Dismissed;
            } else if forked_members > 0 {
                // One member has another history, and a further node accuses this one: this node is the stray.
                return Some(Verdict::Stray);
            } else {
                // Count the starts that lacked the mark. The current one is among them, so a second is an earlier run.
                let has_run = self.record.starts_without(mark) > 1;
                return Some(Verdict::Outdated { by, has_run });
            }
        }

        let most_are_forked = members < 2 * forked_members;
        if most_are_forked { Some(Verdict::Stray) } else { None }
    }

    /// Notes whether a linked node has another history although its folder has passed. That happens if two sides of a
    /// cluster were each recovered without the other.
    pub fn set_forked(&mut self, node: NodeId, is_forked: bool) {
        if is_forked && let Some(peer) = self.peer(node).cloned() {
            self.known_strays.insert(node, peer);
        } else {
            self.known_strays.remove(&node);
        }
    }

    /// The nodes whose folders have another history than this node's.
    pub fn strays<'a>(&'a self, layout: &'a Layout) -> impl Iterator<Item = &'a Hello> {
        let noted =
            self.known_strays.values().filter(|peer| layout.members.contains_key(&peer.node));
        self.links
            .values()
            .filter(|link| matches!(link.state, LinkState::Forked | LinkState::Dismissed))
            .map(|link| &link.peer)
            .chain(noted)
    }
}

// Opening links, ending the start, and saving marks.
impl FolderChecks {
    /// Takes the next link that the protocols may use from now on.
    pub fn next_link(&mut self) -> Option<Hello> {
        while let Some(node) = self.newly_opened.pop() {
            // The link may have gone down meanwhile.
            if let Some(peer) = self.peer(node) {
                return Some(peer.clone());
            }
        }
        None
    }

    /// Ends the wait of a start, asks for missing checks, and saves marks, as far as these are due.
    pub fn on_timer(&mut self, env: &mut Env<'_>, disk: &mut dyn Disk) {
        if self.start_timer.take_due(env.now) {
            if self.phase == Phase::Opening {
                self.phase = Phase::Waiting;
                self.start_timer.set(env.now + self.start_wait);
            } else {
                self.end_start(env);
            }
        }

        if self.ask_timer.take_due(env.now) {
            let has_not_passed = |state| !matches!(state, LinkState::Passed | LinkState::Open);
            for node in self.nodes_where(has_not_passed) {
                self.send_on_both_lanes(env, node, Answer::Wanted);
                self.ask_timer.set(env.now + CHECK_WAIT);
            }
        }

        if self.save_timer.take_due(env.now) {
            self.save(env, disk);
        }
    }

    /// Forgets the marks of departed nodes, and writes changed marks to the log once this node is in a cluster.
    pub fn save(&mut self, env: &mut Env<'_>, disk: &mut dyn Disk) {
        let layout = env.layout;
        self.record.retain_marks(|of| {
            self.links.get(&of.node).is_some_and(|link| link.peer.replica() == of)
                || layout.is_some_and(|layout| layout.is_member(of.node, of.incarnation))
        });

        self.save_timer.stop();
        if layout.is_some() {
            self.record.save(env.store, disk);
            // If the write has failed, this tries again later.
            self.save_later(env.now);
        }
    }

    fn is_starting(&self) -> bool {
        self.phase != Phase::Running
    }

    /// Makes sure that unsaved marks are saved within [`SAVE_DELAY`].
    fn save_later(&mut self, now: Mono) {
        if !self.record.is_saved() {
            self.save_timer.set_by(now + SAVE_DELAY);
        }
    }

    /// Ends the wait of the start early, once all other members have sent their checks. A sole member waits on, for
    /// members that its folder may not know.
    fn end_start_if_checked(&mut self, env: &mut Env<'_>) {
        let has_checked = |node: &NodeId| {
            *node == env.me.node
                || self.links.get(node).is_some_and(|link| link.state != LinkState::Unchecked)
        };
        let is_checked = |layout: &Layout| {
            layout.members.keys().any(|node| *node != env.me.node)
                && layout.members.keys().all(has_checked)
        };
        if self.is_starting() && env.layout.is_none_or(is_checked) {
            self.end_start(env);
        }
    }

    /// Ends the wait of the start. Unless this node must stop, it tells its peers that it runs, and opens the links
    /// that have passed.
    fn end_start(&mut self, env: &mut Env<'_>) {
        self.phase = Phase::Running;
        self.start_timer.stop();
        if self.verdict(env).is_some() {
            return; // This node must stop. Its checks would say that it runs, and the others would believe them.
        }

        for node in self.nodes_where(|_| true) {
            self.send_check(env, node);
        }
        for node in self.nodes_where(|state| state == LinkState::Passed) {
            self.open_link(node);
        }
    }

    /// Sends this node's check to a linked node.
    pub fn send_check(&self, env: &mut Env<'_>, to: NodeId) {
        self.send_on_both_lanes(env, to, Answer::NotWanted);
    }

    /// Sends this node's check on both queues of a link, its *lanes*, so that no later message can overtake it.
    fn send_on_both_lanes(&self, env: &mut Env<'_>, to: NodeId, answer: Answer) {
        let Some(peer) = self.peer(to) else { return };
        for lane in [Lane::Urgent, Lane::Bulk] {
            let check = FolderCheck {
                lane,
                epoch: env.layout.map_or(Epoch(0), |layout| layout.epoch),
                past: self.record.past(env.store),
                mark: self.record.mark(peer.replica()),
                is_starting: self.is_starting(),
                answer: answer == Answer::Wanted,
            };
            env.out.send_unordered(to, LogPosition::START, Message::Folder(Box::new(check)));
        }
    }

    /// Gives a link to the protocols.
    fn open_link(&mut self, node: NodeId) {
        self.set_state(node, LinkState::Open);
        self.newly_opened.push(node);
        self.known_strays.remove(&node);

        // Witnesses are needed only while some member has yet to check this node's folder.
        self.members_yet_to_check.remove(&node);
        if let Some(Link { peer, .. }) = self.links.get(&node)
            && !self.members_yet_to_check.is_empty()
        {
            self.witnesses.insert(node, peer.incarnation);
        }
    }

    fn set_state(&mut self, node: NodeId, new: LinkState) {
        if let Some(link) = self.links.get_mut(&node) {
            link.state = new;
        }
    }

    /// The linked nodes whose links are in a wanted state.
    fn nodes_where(&self, is_wanted: impl Fn(LinkState) -> bool) -> Vec<NodeId> {
        self.links.iter().filter(|(_, link)| is_wanted(link.state)).map(|(node, _)| *node).collect()
    }
}

/// Whether a node runs on its folder for the first time, and is in no cluster yet.
fn has_new_folder(node: &Hello) -> bool {
    node.boot == BootCount(1) && node.cluster.is_none()
}
