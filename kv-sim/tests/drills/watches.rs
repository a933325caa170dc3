//! Drills of watches. While a fault lasts, a watch must either deliver all changes or end. It must not fall silent.
//!
//! There are three kinds of watches: of `eventual`, of `strong`, and of the first shard through the API of etcd. A
//! watch with nothing to deliver sends empty events, its *signs of life*. Each event has a *position*, from which a new
//! watch can continue.
//!
//! Most drills use a [`Run`]. It opens each kind of watch at the *victim*, which gets the fault, and at a *healthy*
//! node, which takes the writes. A watch that ends at the victim continues at the healthy node, where none may end. In
//! half of the runs, nobody writes until the watches have had their time to end.
//!
//! Time spans grow with the latency of the network: `millis(100).plus_latencies(4)` is 100 ms plus four times the
//! longest latency of a message.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::ShardId;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::Ratio;
use kv_core::shell::watch::End;

use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::{key, put};
use super::open_watch::{OpenWatch, Position, Seen};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;
use kv_sim::config::LinkConfig;

/// A node loses all its links, in one direction or both. It must also refuse new watches.
pub(super) fn cut_off(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    let victim = run.victim;
    let (cuts_outgoing, cuts_incoming) =
        one_of(&[(false, true), (true, false), (true, true)], &mut cluster.rng);
    for other in cluster.running().into_iter().filter(|node| *node != victim) {
        if cuts_outgoing {
            cluster.act(Action::Cut { from: victim, to: other })?;
        }
        if cuts_incoming {
            cluster.act(Action::Cut { from: other, to: victim })?;
        }
    }
    run.must_end = true;
    run.check_during_fault(cluster)
}

/// A node loses its link to one replica of the first shard, if possible the leader.
pub(super) fn partly_cut(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    let mut candidates = Vec::from([cluster.leader(ShardId(0).group())?]);
    candidates.extend(cluster.layout()?.holders(ShardId(0)).map(|id| cluster.index_of(id)));
    candidates.retain(|node| ![run.victim, run.healthy].contains(node));

    let replica = candidates[0];
    cluster.act(Action::Cut { from: run.victim, to: replica })?;
    cluster.act(Action::Cut { from: replica, to: run.victim })?;
    run.check_during_fault(cluster)
}

#[derive(Clone, Copy)]
enum BadDisk {
    Full,
    Slow,
    Hung,
}

/// A node lags, because its disk is full, takes seconds, or hangs.
pub(super) fn bad_disk(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    match one_of(&[BadDisk::Full, BadDisk::Slow, BadDisk::Hung], &mut cluster.rng) {
        BadDisk::Full => cluster.act(Action::Fill { node: run.victim, free: 0 })?,
        BadDisk::Slow => cluster.machine(run.victim).disk_delay = Micros::from_millis(3_000),
        BadDisk::Hung => cluster.machine(run.victim).disk_delay = Micros::from_millis(3_600_000),
    }
    run.check_during_fault(cluster)
}

/// All round trips take 1.3 seconds, with which nodes are still ready. An idle watch of `eventual` must stay open.
pub(super) fn slow_links(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(5))?;
    let latency = Micros::from_millis(650);
    let slow = LinkConfig { latency_min: latency, latency_max: latency, loss: Ratio::ZERO };
    for from in 0..3 {
        for to in [(from + 1) % 3, (from + 2) % 3] {
            cluster.act(Action::Link { from, to, own: Some(slow) })?;
        }
    }

    let has_ended = |end| format!("the watch ends with {end:?}");
    let mut watch = Position::Eventual(None).open(cluster, FIRST_NODE).map_err(has_ended)?;
    let until = cluster.world.now() + Micros::from_millis(60_000);
    while cluster.world.now() < until {
        // Only an end of the watch matters, so its events are dropped.
        while watch.next(cluster).map_err(has_ended)?.is_some() {}
        cluster.run_for(Micros::from_millis(25));
    }
    Ok(())
}

/// A node is removed, and keeps running. Its watches must end.
pub(super) fn removed(cluster: &mut Cluster) -> Verdict {
    // With a single causal shard, enough replicas are left after the removal.
    let request = CausalRequest::Reshard(1);
    cluster.call_until_done(FIRST_NODE, &Request::Causal { request, timeout: None })?;
    let mut run = Run::begin(cluster)?;
    let node = cluster.world.node_id(run.victim);
    let limit = cluster.world.now() + cluster.millis(60_000).plus_latencies(200);
    while !cluster.is_removed(run.victim, run.healthy) {
        require!(cluster.world.now() < limit, "the member is not removed");
        cluster.send(run.healthy, AdminRequest::RemoveMember { node, force: false }.into());
        // Any of these attempts may be the one that removes the member, so each counts as the start of the fault.
        run.fault_at = cluster.world.now();
        run.write_and_check_for(cluster, cluster.millis(1_000).plus_latencies(10))?;
    }
    run.must_end = true;
    run.check_during_fault(cluster)
}

/// The replicas of the first shard crash and return in turn, except for the healthy node.
pub(super) fn elections(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    for holder in cluster.layout()?.holders(ShardId(0)) {
        let node = cluster.index_of(holder);
        if node != run.healthy {
            cluster.act(Action::Crash { node })?;
            run.fault_at = cluster.world.now();
            run.write_and_check_for(cluster, reaction_limit(cluster))?;
            cluster.act(Action::Restart { node })?;
            run.write_and_check_for(cluster, reaction_limit(cluster))?;
        }
    }
    run.check_during_fault(cluster)
}

/// How long after a fault a watch must deliver or end: five seconds. From a latency of 150 ms on, the setup of a drill
/// raises the request timeout to 16 latencies, and that time is added.
fn reaction_limit(cluster: &Cluster) -> Micros {
    let has_raised_timeout = cluster.setup.latency_ms >= 150;
    cluster.millis(5_000).plus_latencies(if has_raised_timeout { 16 } else { 0 })
}

/// The state of a drill with a victim: its writes, and the clients that watch them.
struct Run {
    victim: u16,
    healthy: u16,
    /// Whether the fault is so severe that every watch at the victim must end.
    must_end: bool,
    /// When the latest fault began.
    fault_at: Mono,
    /// When the next keys are written; `None` while the cluster is idle.
    next_write: Option<Mono>,
    writes: Vec<SentWrite>,
    watchers: Vec<Watcher>,
}

struct SentWrite {
    keyspace: Keyspace,
    key: Bytes,
    /// The number of the request.
    number: u64,
}

/// A client with a watch.
struct Watcher {
    node: u16,
    position: Position,
    /// The current watch; `None` before the first one, and after one has ended.
    watch: Option<Box<dyn OpenWatch>>,
    /// When the client last asked for a watch.
    asked_at: Mono,
    /// When the current watch gave its first event.
    open_since: Option<Mono>,
    /// When the client's first watch gave its first event. It must see all later writes.
    first_opened_at: Option<Mono>,
    /// The keys in all events so far.
    seen: BTreeSet<Bytes>,
    /// The number of events without keys, which say that the watch is still current.
    signs_of_life: u32,
}

// The course of a drill.
impl Run {
    /// Chooses the victim and the healthy node, opens the watches, and lets them run for a while.
    fn begin(cluster: &mut Cluster) -> Verdict<Self> {
        let has_leader = |cluster: &Cluster| cluster.leader(ShardId(0).group()).is_ok();
        cluster.wait_until(
            cluster.millis(100).plus_latencies(4),
            "the first shard has a leader",
            has_leader,
        )?;

        // The victim is a replica of the first shard or, less often, any node.
        let layout = cluster.layout()?;
        let mut victims = Vec::from_iter(layout.holders(ShardId(0)).map(|id| cluster.index_of(id)));
        victims.push(cluster.any_node());
        let victim = one_of(&victims, &mut cluster.rng);

        let leader = cluster.leader(ShardId(0).group())?;
        let mut others = cluster.running();
        others.retain(|node| ![victim, leader].contains(node));
        let healthy = one_of(&others, &mut cluster.rng);

        let now = cluster.world.now();
        let next_write = one_of(&[None, Some(now)], &mut cluster.rng);
        let mut run = Self {
            victim,
            healthy,
            must_end: false,
            fault_at: now,
            next_write,
            writes: Vec::new(),
            watchers: Vec::new(),
        };
        run.add_watchers(cluster, victim);
        run.add_watchers(cluster, healthy);

        // The fault may come at any time between two signs of life.
        let millis = cluster.rng.between(1_000, 10_000);
        run.write_and_check_for(cluster, cluster.millis(millis).plus_latencies(10))?;
        if cluster.leader(ShardId(0).group()).is_err() {
            // The shard is just moving to its preferred leader.
            run.write_and_check_for(cluster, cluster.millis(100).plus_latencies(4))?;
        }
        Ok(run)
    }

    /// Adds a client for each kind of watch at a node. The watches open when time next passes.
    fn add_watchers(&mut self, cluster: &Cluster, node: u16) {
        let kinds = [Position::Eventual(None), Position::Strong(None), Position::Etcd(None)];
        for position in kinds {
            self.watchers.push(Watcher {
                node,
                position,
                watch: None,
                asked_at: cluster.world.now(),
                open_since: None,
                first_opened_at: None,
                seen: BTreeSet::new(),
                signs_of_life: 0,
            });
        }
    }

    /// Checks the watches during a fault that has just begun.
    fn check_during_fault(&mut self, cluster: &mut Cluster) -> Verdict {
        self.fault_at = cluster.world.now();
        self.write_and_check_for(cluster, reaction_limit(cluster))?;

        // The watches have had their time to end. Now open new ones at the victim, and write keys even in an idle run.
        self.add_watchers(cluster, self.victim);
        self.next_write = Some(cluster.world.now());
        self.write_and_check_for(cluster, cluster.millis(8_000).plus_latencies(40))?;

        // Without writes, each watch must give signs of life.
        self.next_write = None;
        for watcher in &mut self.watchers {
            watcher.signs_of_life = 0;
        }
        self.write_and_check_for(cluster, cluster.millis(12_000).plus_latencies(20))?;
        for Watcher { node, position, seen, signs_of_life, .. } in &self.watchers {
            let is_alive = *signs_of_life > 0 && !seen.is_empty();
            require!(is_alive, "n{} has too few events after {position:?}", node + 1);
        }
        Ok(())
    }

    /// Runs the cluster for `span`. Meanwhile, writes the keys that are due and checks all watches.
    fn write_and_check_for(&mut self, cluster: &mut Cluster, span: Micros) -> Verdict {
        let until = cluster.world.now() + span;
        while cluster.world.now() < until {
            if self.next_write.is_some_and(|at| at <= cluster.world.now()) {
                self.next_write = Some(cluster.world.now() + cluster.millis(200).plus_latencies(1));
                self.write_next_key(cluster);
            }
            cluster.run_for(Micros::from_millis(25));

            // The watchers are taken out for the loop, so that the methods can borrow the rest of `self`.
            let mut watchers = std::mem::take(&mut self.watchers);
            for watcher in &mut watchers {
                self.receive_events(cluster, watcher)
                    .map_err(|why| self.describe(cluster, watcher, &why))?;
                self.check_deadlines(cluster, watcher)
                    .map_err(|why| self.describe(cluster, watcher, &why))?;
            }
            self.watchers = watchers;
        }
        Ok(())
    }

    /// The message for a watch that has broken a promise.
    fn describe(&self, cluster: &Cluster, watcher: &Watcher, why: &str) -> String {
        let since = cluster.world.now() - self.fault_at;
        let kind = format!("{:?}", watcher.position);
        // `{kind:.20}` shows only the first 20 characters, which is enough to tell the kind of watch.
        format!(
            "{since} after a fault of n{}, {kind:.20} at n{} {why}",
            self.victim + 1,
            watcher.node + 1
        )
    }

    /// Writes a new key in both keyspaces. The shards take turns.
    fn write_next_key(&mut self, cluster: &mut Cluster) {
        let keyspaces = [Keyspace::Eventual, Keyspace::Strong];
        let turn = (self.writes.len() / keyspaces.len()) as u64;
        let shard = Some(ShardId(turn as u32 % cluster.setup.shards));

        // Each turn has 1,000 key numbers of its own, and uses the first key among them that is in its shard.
        let mut keys = (turn * 1_000..).take(1_000).map(key);
        let key = keys.find(|key| self.shard_of(cluster, key) == shard).unwrap_or_default();
        for keyspace in keyspaces {
            let number = cluster.send(self.healthy, put(keyspace, key.clone(), key.clone()));
            self.writes.push(SentWrite { keyspace, key: key.clone(), number });
        }
    }

    fn shard_of(&self, cluster: &Cluster, key: &[u8]) -> Option<ShardId> {
        cluster.world.node(self.healthy)?.layout()?.shard_of(key)
    }
}

// The checks of one client's watch.
impl Run {
    /// Takes and checks the events of a watch. If the watch ends, its client moves to the healthy node.
    fn receive_events(&self, cluster: &mut Cluster, watcher: &mut Watcher) -> Verdict {
        let end = loop {
            match watcher.next_event(cluster) {
                Ok(Some(event)) => self.take_event(cluster, watcher, event)?,
                Ok(None) => return Ok(()),
                Err(end) => break end,
            }
        };

        // Only a watch at the victim may end. But during an election, even the healthy node may refuse to open one.
        let was_refused = watcher.open_since.is_none();
        require!(watcher.node == self.victim || was_refused, "ends with {end:?}");

        watcher.node = self.healthy;
        watcher.asked_at = cluster.world.now();
        watcher.watch = None;
        watcher.open_since = None;
        Ok(())
    }

    /// Records an event. A sign of life claims that the watch is current, so no older write may be missing then.
    fn take_event(&self, cluster: &Cluster, watcher: &mut Watcher, event: Seen) -> Verdict {
        watcher.position = event.position;
        // The first event of a watch has no keys either, but only says that the watch is open.
        let is_sign_of_life = event.keys.is_empty() && watcher.open_since.is_some();
        if is_sign_of_life {
            watcher.signs_of_life += 1;
            let delay = cluster.millis(2_000).plus_latencies(10);
            let missed = self.overdue_key(cluster, watcher, delay);
            require!(missed.is_none(), "gives a sign of life, but misses {missed:?}");
        }

        // Only the first event sets these times.
        let now = cluster.world.now();
        watcher.first_opened_at.get_or_insert(now);
        watcher.open_since.get_or_insert(now);

        // A watch of `eventual` may report a change twice, but the other kinds may not.
        let may_repeat = matches!(watcher.position, Position::Eventual(_));
        for key in event.keys {
            let is_new = watcher.seen.insert(key);
            require!(is_new || may_repeat, "repeats a change");
        }
        Ok(())
    }

    /// Requires that a watch begins in time, and that it delivers if it is still open some time after the fault.
    fn check_deadlines(&self, cluster: &Cluster, watcher: &Watcher) -> Verdict {
        let now = cluster.world.now();
        let Some(open_since) = watcher.open_since else {
            require!(
                now < watcher.asked_at + reaction_limit(cluster),
                "neither begins nor is refused"
            );
            return Ok(());
        };
        if now < self.fault_at + reaction_limit(cluster) {
            return Ok(());
        }

        let must_have_ended = self.must_end && watcher.node == self.victim;
        require!(!must_have_ended, "is open");

        // A watch that has just opened gets the same time to catch up as a write gets to arrive.
        let delay = cluster.millis(3_000).plus_latencies(20);
        if open_since + delay <= now {
            let missed = self.overdue_key(cluster, watcher, delay);
            require!(missed.is_none(), "neither ends nor delivers {missed:?}");
        }
        Ok(())
    }

    /// A key that the watcher lacks, although its write was acknowledged at least this long ago.
    fn overdue_key(&self, cluster: &Cluster, watcher: &Watcher, age: Micros) -> Option<&Bytes> {
        let is_missed = |write: &&SentWrite| {
            let exchange = cluster.exchange(write.number);
            let was_sent_after_opening =
                watcher.first_opened_at.is_some_and(|opened| opened <= exchange.called);
            let is_due = was_sent_after_opening
                && exchange.outcome.is_ok()
                && exchange.ended + age <= cluster.world.now();
            is_due && !watcher.seen.contains(&write.key) && self.is_watched(cluster, watcher, write)
        };
        self.writes.iter().find(is_missed).map(|write| &write.key)
    }

    /// Whether a write belongs to the keys that a watch covers.
    fn is_watched(&self, cluster: &Cluster, watcher: &Watcher, write: &SentWrite) -> bool {
        match watcher.position {
            Position::Eventual(_) => write.keyspace == Keyspace::Eventual,
            Position::Strong(_) => write.keyspace == Keyspace::Strong,
            Position::Etcd(_) => {
                write.keyspace == Keyspace::Strong
                    && self.shard_of(cluster, &write.key) == Some(ShardId(0))
            }
        }
    }
}

impl Watcher {
    /// The next event that is due. If the client has no watch, it first opens one.
    fn next_event(&mut self, cluster: &mut Cluster) -> Result<Option<Seen>, End> {
        let watch = match self.watch.take() {
            Some(watch) => watch,
            None => self.position.open(cluster, self.node)?,
        };
        self.watch.insert(watch).next(cluster)
    }
}
