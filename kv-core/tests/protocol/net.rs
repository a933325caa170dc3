//! A few nodes with their disks and the network between them, in simulated time.
//!
//! Messages arrive at once and in order, unless [`Net::hold`] holds them back. Jobs end at once, and so do
//! syncs, unless [`Net::stuck_disks`] leaves that to the test.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kv_core::io::{Boot, Founding, Input, Output};
use kv_core::model::error::RequestError;
use kv_core::model::id::{Index, LogPosition, MessageId, NodeId, PrefetchId, RequestId, ShardId};
use kv_core::model::limit::Scale;
use kv_core::model::message::folder::FolderCheck;
use kv_core::model::message::{Envelope, Hello, Lane, Message};
use kv_core::model::release::{ClusterVersion, Release};
use kv_core::model::request::ReplyLimit;
use kv_core::model::request::{Reply, Request};
use kv_core::model::ring::Placement;
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::sharding::ContextKey;
use kv_core::model::time::{Micros, Mono, Now, Wall};
use kv_core::model::version::Object;
use kv_core::node::Node;
use kv_core::primitives::injected_bugs::{Bug, inject};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::{Prefetch, StoreOptions};

use super::calls::is_written;

pub(crate) type Answer = Result<Reply, RequestError>;

/// The maximum number of timers at one moment. More indicate an endless loop.
const TIMERS_MAX: u64 = 10_000;

/// A node, running or not, with its disk.
struct Host {
    boot: Boot,
    node: Option<Node>,
    disk: MemoryDisk,
    /// Up to where the sync in progress covers the log.
    syncing: Option<LogPosition>,
    answers: BTreeMap<RequestId, Answer>,
    /// The reads that only [`Net::end_prefetches`] ends.
    prefetches: Vec<(PrefetchId, Prefetch)>,
    reads_of_jobs: u64,
    /// Whether the node may wait for a read of its slow disk.
    may_block: bool,
}

/// Nodes, numbered from 0 and named n1, n2 and so on.
pub(crate) struct Net {
    hosts: Vec<Host>,
    links: BTreeSet<(usize, usize)>,
    full_link: Option<(NodeId, NodeId)>,
    pub(crate) now: Now,
    queue: VecDeque<Envelope>,
    /// Which messages are held back.
    hold: Box<dyn Fn(&Envelope) -> bool>,
    /// The messages that are held back.
    pub(crate) held: Vec<Envelope>,
    /// Whether only [`Self::sync`] ends a sync.
    pub(crate) stuck_disks: bool,
    /// The nodes that have a bug.
    pub(crate) bugs: BTreeMap<usize, Bug>,
    checks_folders: bool,
    /// The release of the nodes that are added.
    release: Release,
    requests: u64,
    timers: u64,
    inputs: u64,
}

pub(crate) fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

pub(crate) fn id(index: usize) -> NodeId {
    NodeId::of_name(&name(index))
}

impl Net {
    pub(crate) fn new() -> Self {
        Self {
            hosts: Vec::new(),
            links: BTreeSet::new(),
            full_link: None,
            now: Now { mono: Mono(1_000_000), wall: Wall(1_700_000_000_000_000) },
            queue: VecDeque::new(),
            hold: Box::new(|_| false),
            held: Vec::new(),
            stuck_disks: false,
            bugs: BTreeMap::new(),
            checks_folders: true,
            release: Release::default(),
            requests: 0,
            timers: 0,
            inputs: 0,
        }
    }

    /// A cluster of linked members, with no move in progress.
    pub(crate) fn cluster(nodes: usize) -> Self {
        Self::new().with_members(nodes)
    }

    /// Like [`Self::cluster`], for a cluster whose nodes support no later version than this one.
    pub(crate) fn cluster_with_version(nodes: usize, newest: ClusterVersion) -> Self {
        let release = Release { newest, ..Release::default() };
        Self { release, ..Self::new() }.with_members(nodes)
    }

    fn with_members(self, nodes: usize) -> Self {
        let mut net = self;
        for index in 0..nodes {
            net.add(if index == 0 { Founding::Alone } else { Founding::Join });
        }
        net.link_all();
        net.run(5_000);
        for index in 0..nodes {
            let layout = net.layout(index).expect("the node is a member");
            assert_eq!(layout.members.len(), nodes);
            assert!(layout.moving.is_none());
        }
        net
    }

    /// Adds a node and starts it, without links.
    pub(crate) fn add(&mut self, founding: Founding) -> usize {
        self.add_with(founding, 0)
    }

    /// Adds a node that joins the cluster, links all nodes, and advances time.
    pub(crate) fn join(&mut self, millis: u64) -> usize {
        let index = self.add(Founding::Join);
        self.link_all();
        self.run(millis);
        index
    }

    /// Like [`Self::add`], with a seed for the node's randomness.
    pub(crate) fn add_with(&mut self, founding: Founding, entropy: u64) -> usize {
        let index = self.hosts.len();
        let boot = Boot {
            name: name(index),
            address: format!("host:{index}"),
            entropy: entropy * 1_000 + index as u64,
            context_key: ContextKey::default(),
            partitions: 8,
            shards: 1,
            founding,
            placement: Placement::default(),
            access: kv_core::AccessRules::default(),
            scale: Scale::Full,
            storage: StoreOptions::SIMULATED,
            release: self.release.clone(),
        };
        let disk = MemoryDisk::default();
        let (answers, prefetches) = Default::default();
        self.hosts.push(Host {
            boot,
            node: None,
            disk,
            syncing: None,
            answers,
            prefetches,
            reads_of_jobs: 0,
            may_block: false,
        });
        self.start(index);
        index
    }

    /// Starts a node that is down, with new randomness.
    pub(crate) fn start(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        host.boot.entropy += 100;
        let node = Node::open(host.boot.clone(), self.now, &mut host.disk);
        host.node = Some(node.expect("the disk is not damaged"));
        self.drain(index);
        self.deliver();
    }

    /// Whether a node could start on this disk.
    pub(crate) fn opens(&self, index: usize, disk: &MemoryDisk) -> bool {
        Node::open(self.hosts[index].boot.clone(), self.now, &mut disk.clone()).is_ok()
    }

    /// A node loses power and its links.
    pub(crate) fn crash(&mut self, index: usize) {
        for other in 0..self.hosts.len() {
            self.unlink(index, other);
        }
        let host = &mut self.hosts[index];
        (host.node, host.syncing, host.prefetches) = Default::default();
        host.disk.crash(&mut Rng::new(host.boot.entropy));
    }

    /// A node loses power and its disk. If it had founded a cluster alone, it will now join one.
    pub(crate) fn wipe(&mut self, index: usize) {
        self.crash(index);
        self.hosts[index].disk = MemoryDisk::default();
        if matches!(self.boot(index).founding, Founding::Alone) {
            self.boot(index).founding = Founding::Join;
        }
    }

    /// Changes how a node starts the next time.
    pub(crate) fn boot(&mut self, index: usize) -> &mut Boot {
        &mut self.hosts[index].boot
    }

    /// Starts a node that is down, and links all that run.
    pub(crate) fn start_linked(&mut self, index: usize) {
        self.start(index);
        self.link_all();
    }

    pub(crate) fn restart(&mut self, index: usize) {
        self.crash(index);
        self.start_linked(index);
    }

    pub(crate) fn is_syncing(&self, index: usize) -> bool {
        self.hosts[index].syncing.is_some()
    }

    /// Ends the sync in progress.
    pub(crate) fn sync(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let upto = host.syncing.take().expect("a sync is in progress");
        let result = host.disk.sync_log(upto);
        self.handle(index, Input::Synced { upto, result });
    }

    /// Lets a node read its slow disk itself, as it does to learn why a prefetch has failed. Otherwise, that fails the test.
    pub(crate) fn allow_blocking_reads(&mut self, index: usize) {
        self.hosts[index].may_block = true;
    }

    /// Ends the reads that a node has asked for so far. Returns their number.
    pub(crate) fn end_prefetches(&mut self, index: usize) -> u64 {
        self.end_oldest_prefetches(index, self.hosts[index].prefetches.len())
    }

    /// Like [`Self::end_prefetches`], but the later reads stay open.
    pub(crate) fn end_oldest_prefetches(&mut self, index: usize, count: usize) -> u64 {
        let reads: Vec<_> = self.hosts[index].prefetches.drain(..count).collect();
        for &(id, read) in &reads {
            let bytes = read.run(&self.hosts[index].disk);
            self.handle(index, Input::Prefetched { id, bytes });
        }
        self.deliver();
        reads.len() as u64
    }

    /// How many reads of their disks the jobs of all nodes have made.
    pub(crate) fn reads_of_jobs(&self) -> u64 {
        self.hosts.iter().map(|host| host.reads_of_jobs).sum()
    }

    /// Chooses whether new links find outdated folders. If not, each check hides what would prove that.
    pub(crate) fn check_folders(&mut self, checks_folders: bool) {
        self.checks_folders = checks_folders;
    }

    pub(crate) fn link(&mut self, a: usize, b: usize) {
        let [left, right] = [a, b].map(|index| self.node(index).hello());
        if self.links.insert((a.min(b), a.max(b))) {
            self.handle(a, Input::Link { peer: right, up: true });
            self.handle(b, Input::Link { peer: left, up: true });
        }
    }

    pub(crate) fn link_all(&mut self) {
        let up: Vec<usize> = self.running().collect();
        for (place, &a) in up.iter().enumerate() {
            for &b in &up[place + 1..] {
                self.link(a, b);
            }
        }
    }

    pub(crate) fn unlink(&mut self, a: usize, b: usize) {
        if !self.links.remove(&(a.min(b), a.max(b))) {
            return;
        }
        let pair = BTreeSet::from([id(a), id(b)]);
        self.queue.retain(|envelope| BTreeSet::from([envelope.from, envelope.to]) != pair);
        let [left, right] = [a, b].map(|index| self.node(index).hello());
        self.handle(a, Input::Link { peer: right, up: false });
        self.handle(b, Input::Link { peer: left, up: false });
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        self.hosts[index].node.as_ref().expect("the node is running")
    }

    /// The number of nodes, running or not.
    pub(crate) fn len(&self) -> usize {
        self.hosts.len()
    }

    pub(crate) fn is_up(&self, index: usize) -> bool {
        self.hosts[index].node.is_some()
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.len()).filter(|index| self.is_up(*index))
    }

    pub(crate) fn view(&self, index: usize) -> kv_core::node::NodeView {
        self.node(index).view(self.now.mono)
    }

    /// What a node stores under a key.
    pub(crate) fn object(&self, index: usize, key: &[u8]) -> Option<Object> {
        self.node(index).inspect().object(key, &self.hosts[index].disk)
    }

    /// Whether a node may have lost what it stored under a key.
    pub(crate) fn is_lost(&self, index: usize, key: &str) -> bool {
        self.node(index).inspect().is_lost(key.as_bytes(), &self.hosts[index].disk)
    }

    /// The shards that a node can read completely: the last applied entry and a digest of each.
    pub(crate) fn shards(&self, index: usize) -> Vec<(ShardId, Index, u64)> {
        self.node(index).inspect().shards(&self.hosts[index].disk)
    }

    pub(crate) fn disk(&mut self, index: usize) -> &mut MemoryDisk {
        &mut self.hosts[index].disk
    }

    pub(crate) fn layout(&self, index: usize) -> Option<Layout> {
        self.node(index).layout().cloned()
    }

    pub(crate) fn request(&mut self, index: usize, request: Request) -> RequestId {
        self.request_within(index, request, ReplyLimit::ANY)
    }

    /// Sends a request whose reply must fit into a limit.
    pub(crate) fn request_within(
        &mut self,
        index: usize,
        request: Request,
        reply_limit: ReplyLimit,
    ) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.handle(
            index,
            Input::Request {
                id,
                caller: kv_core::Caller::Node,
                request: Box::new(request),
                reply_limit,
            },
        );
        self.deliver();
        id
    }

    /// The answer to a request, if it has arrived.
    pub(crate) fn answer(&self, index: usize, id: RequestId) -> Option<&Answer> {
        self.hosts[index].answers.get(&id)
    }

    /// Sends a request, and advances time until it is answered.
    pub(crate) fn ask(&mut self, index: usize, request: Request) -> Answer {
        let id = self.request(index, request);
        self.await_answer(index, id)
    }

    /// Asks for a write of the eventual keyspace, which must succeed.
    #[track_caller]
    pub(crate) fn write(&mut self, index: usize, request: Request) {
        let answer = self.ask(index, request);
        assert!(is_written(Some(&answer)), "{answer:?}");
    }

    /// Asks for a change of the cluster, which must succeed.
    #[track_caller]
    pub(crate) fn change(&mut self, index: usize, request: Request) {
        assert_eq!(self.ask(index, request), Ok(Reply::Done));
    }

    /// Asks for something that must be refused as a conflict.
    #[track_caller]
    pub(crate) fn assert_conflict(&mut self, index: usize, request: Request) {
        let answer = self.ask(index, request);
        assert!(matches!(answer, Err(RequestError::Conflict(_))), "{answer:?}");
    }

    /// Advances time until a request is answered, which must take at most 20 seconds.
    pub(crate) fn await_answer(&mut self, index: usize, id: RequestId) -> Answer {
        self.run_until(20_000, |net| net.answer(index, id).is_some());
        self.hosts[index].answers[&id].clone()
    }

    /// Advances time until a condition holds, which must take at most `millis`.
    pub(crate) fn run_until(&mut self, millis: u64, holds: impl Fn(&Self) -> bool) {
        let deadline = self.now.mono + Micros::from_millis(millis);
        while !holds(self) {
            assert!(self.now.mono < deadline, "still waiting after {millis} ms");
            self.run(10);
        }
    }

    /// Delivers a message to a node, as if `from` had sent it.
    pub(crate) fn inject(&mut self, from: usize, to: usize, message: Message) {
        let Hello { node, incarnation, cluster, .. } = self.node(from).hello();
        let from = node;
        let to_node = id(to);
        let id = MessageId(0);
        let envelope = Envelope { id, cluster, from, incarnation, to: to_node, message };
        self.handle(to, Input::Message(Box::new(envelope)));
        self.deliver();
    }

    /// From now on, holds back these messages and no others.
    pub(crate) fn hold(&mut self, is_held: impl Fn(&Envelope) -> bool + 'static) {
        self.hold = Box::new(is_held);
    }

    /// From now on, holds back the bulk lane in this direction.
    pub(crate) fn fill_link(&mut self, from: usize, to: usize) {
        self.full_link = Some((id(from), id(to)));
    }

    /// Drops all messages that were held back, and holds back no more.
    pub(crate) fn lose_held(&mut self) {
        self.held.clear();
        self.hold(|_| false);
    }

    /// Delivers all messages that were held back, and holds back no more.
    pub(crate) fn release(&mut self) {
        self.hold = Box::new(|_| false);
        self.queue.extend(self.held.drain(..));
        self.deliver();
    }

    /// Delivers the messages that were held back for a node as if they had arrived together.
    pub(crate) fn release_together(&mut self, to: usize) {
        let (together, others): (Vec<_>, Vec<_>) =
            self.held.drain(..).partition(|envelope| envelope.to == id(to));
        self.held.extend(others);
        Input::of_messages(together.into_iter().map(Box::new))
            .for_each(|input| self.handle(to, input));
    }

    /// Advances time and handles all expired timers.
    pub(crate) fn run(&mut self, millis: u64) {
        let until = self.now.mono + Micros::from_millis(millis);
        loop {
            self.deliver();
            let deadline = |index| Some((self.node(index).next_deadline()?, index));
            let next = self.running().filter_map(deadline).min();
            let Some((due, index)) = next.filter(|(due, _)| *due <= until) else { break };
            if due > self.now.mono {
                self.advance_to(due);
                self.timers = 0;
            }
            self.timers += 1;
            assert!(self.timers < TIMERS_MAX, "n{} is in an endless loop", index + 1);
            self.handle(index, Input::Timer);
        }
        self.advance_to(until);
    }

    fn advance_to(&mut self, until: Mono) {
        self.now.wall.0 += (until - self.now.mono).0;
        self.now.mono = until;
    }

    pub(crate) fn handle(&mut self, index: usize, input: Input) {
        let host = &mut self.hosts[index];
        if let Some(node) = &mut host.node {
            inject(self.bugs.get(&index).copied());
            let reads_before = host.disk.reads();
            node.handle(self.now, input, &mut host.disk);
            let has_blocked = host.disk.has_slow_reads() && reads_before < host.disk.reads();
            assert!(!has_blocked || host.may_block, "node {index} has read a slow disk itself");
            self.inputs += 1;
            // The gaps grow, because a check takes longer with each open request.
            if self.inputs.isqrt().pow(2) == self.inputs {
                node.inspect().check_invariants();
            }
            inject(None);
            self.drain(index);
        }
    }

    fn drain(&mut self, index: usize) {
        let mut wants_sync = false;
        let mut done = Vec::new();
        let host = &mut self.hosts[index];
        let Some(node) = &mut host.node else { return };
        while let Some(output) = node.poll() {
            match output {
                Output::Send { envelope, lane: Lane::Bulk }
                    if self.full_link == Some((envelope.from, envelope.to)) =>
                {
                    self.held.push(*envelope);
                }
                Output::Send { envelope, .. } => self.queue.push_back(*envelope),
                Output::Reply { id, result } => {
                    let before = host.answers.insert(id, result);
                    assert!(before.is_none(), "a request is answered once");
                }
                Output::Sync { upto } => {
                    assert!(host.syncing.replace(upto).is_none(), "one sync at a time");
                    wants_sync = true;
                }
                Output::Job { id, job } => done.push((id, job)),
                Output::Prefetch { id, read } => host.prefetches.push((id, read)),
                Output::Event(_) => {}
            }
        }
        for (id, job) in done {
            let host = &mut self.hosts[index];
            let reads_before = host.disk.reads();
            let result = job.run(&mut host.disk);
            host.reads_of_jobs += host.disk.reads() - reads_before;
            self.handle(index, Input::JobDone { id, result });
        }
        if wants_sync && !self.stuck_disks {
            self.sync(index);
        }
    }

    fn deliver(&mut self) {
        while let Some(mut envelope) = self.queue.pop_front() {
            if !self.checks_folders
                && let Message::Folder(check) = &mut envelope.message
            {
                hide_losses(check);
            }
            if (self.hold)(&envelope) {
                self.held.push(envelope);
                continue;
            }
            let index = |node| (0..self.hosts.len()).find(|index| id(*index) == node);
            let (Some(from), Some(to)) = (index(envelope.from), index(envelope.to)) else {
                continue;
            };
            if self.links.contains(&(from.min(to), from.max(to))) {
                self.handle(to, Input::Message(Box::new(envelope)));
            }
        }
    }
}

/// Makes a check accuse nobody, and claim that its sender has lost nothing.
fn hide_losses(check: &mut FolderCheck) {
    check.mark = None;
    check.past.seq = u64::MAX;
    for start in &mut check.past.starts {
        start.found = u64::MAX;
    }
}
