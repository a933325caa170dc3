//! Watches deliver or end, while a fault lasts.
//!
//! Each kind of watch is open at a victim, and at a healthy node that takes the writes. One that ends continues at the
//! healthy node, where none may end. In half of the runs, nobody writes until the watches have had their time to end.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::ShardId;
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::Ratio;

use super::bad_member::Flaw;
use super::cluster::Cluster;
use super::keyspace::{key, put};
use super::open_watch::{OpenWatch, Position};
use super::{Verdict, require};
use crate::clients::mixed::one_of;
use crate::testbed::action::Action;
use crate::testbed::config::LinkConfig;

/// A node loses all its links, in one direction or both. It must also refuse new watches.
pub(super) fn cut_off(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    let (victim, spared) = (run.victim, cluster.rng.below(3));
    for other in cluster.running().into_iter().filter(|node| *node != victim) {
        for (direction, from, to) in [(0, victim, other), (1, other, victim)] {
            if direction != spared {
                cluster.act(Action::Cut { from, to })?;
            }
        }
    }
    run.must_end = true;
    run.endure(cluster)
}

/// A node loses its link to one replica of the first shard, if possible the leader.
pub(super) fn partly_cut(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    let mut others = Vec::from([cluster.leader(ShardId(0).group())?]);
    others.extend(cluster.layout()?.holders(ShardId(0)).map(|it| cluster.index_of(it)));
    others.retain(|node| ![run.victim, run.healthy].contains(node));
    for (from, to) in [(run.victim, others[0]), (others[0], run.victim)] {
        cluster.act(Action::Cut { from, to })?;
    }
    run.endure(cluster)
}

/// A node lags, because its disk is full, takes seconds, or hangs.
pub(super) fn bad_disk(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    match one_of(&[None, Some(3_000), Some(3_600_000)], &mut cluster.rng) {
        None => cluster.act(Action::Fill { node: run.victim, free: 0 })?,
        Some(millis) => cluster.machine(run.victim).disk_delay = Micros::from_millis(millis),
    }
    run.endure(cluster)
}

/// All round trips take 1.3 seconds, with which nodes are still ready. An idle watch of `eventual` must stay open.
pub(super) fn slow_links(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    let latency = Micros::from_millis(650);
    let own = Some(LinkConfig { latency_min: latency, latency_max: latency, loss: Ratio::ZERO });
    for (from, to) in (0..3).flat_map(|from| [1, 2].map(|step| (from, (from + step) % 3))) {
        cluster.act(Action::Link { from, to, own })?;
    }
    let has_ended = |end| format!("the watch ends with {end:?}");
    let mut watch = Position::Eventual(None).open(cluster, 0).map_err(has_ended)?;
    let until = cluster.world.now() + Micros::from_millis(60_000);
    while cluster.world.now() < until {
        while watch.next(cluster).map_err(has_ended)?.is_some() {}
        cluster.run_for(Micros::from_millis(25));
    }
    Ok(())
}

/// Keys of `eventual` change faster than a slow node may read them. Its watch must end before it is five seconds behind.
pub(super) fn backlog(cluster: &mut Cluster) -> Verdict {
    const STEP_MS: u64 = 10;
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    let mut position = Position::Eventual(None);
    let mut watch = position.open(cluster, 0).map_err(|end| format!("{end:?}"))?;
    let flaw = one_of(&[Flaw::SlowDisk, Flaw::SlowLinks], &mut cluster.rng);
    let (first_write, fault, mut seen) = (100, cluster.rng.between(300, 400), BTreeSet::new());
    for step in 0..2_000 {
        flaw.set(cluster, 0, fault <= step)?;
        if first_write <= step {
            cluster.send(1, put(Keyspace::Eventual, key(step), key(step)));
        }
        cluster.run_for(Micros::from_millis(STEP_MS));
        while let Some(event) = watch.next(cluster).transpose() {
            match event {
                Ok((keys, next)) => {
                    seen.extend(keys);
                    position = next;
                }
                Err(_) if fault <= step => {
                    return finish_backlog(cluster, position, seen, first_write..step);
                }
                Err(end) => return Err(format!("the watch ends with {end:?}")),
            }
        }
        let due = step.saturating_sub(5_000 / STEP_MS);
        require!(due < first_write || seen.contains(&key(due)), "{flaw:?} holds up key {due}");
    }
    Ok(())
}

/// A client that keeps returning to the slow node gets all keys in the end.
fn finish_backlog(
    cluster: &mut Cluster,
    mut position: Position,
    mut seen: BTreeSet<Bytes>,
    mut written: Range<u64>,
) -> Verdict {
    let until = cluster.world.now() + Micros::from_millis(60_000);
    while cluster.world.now() < until {
        let mut watch = position.open(cluster, 0).map_err(|end| format!("{end:?}"))?;
        while let Some(event) = watch.next(cluster).ok().filter(|_| cluster.world.now() < until) {
            if let Some((keys, next)) = event {
                seen.extend(keys);
                position = next;
            } else {
                cluster.run_for(Micros::from_millis(10));
            }
        }
        cluster.run_for(Micros::from_millis(100));
    }
    let missed = written.find(|number| !seen.contains(&key(*number)));
    require!(missed.is_none(), "the watches at the slow node never get to key {missed:?}");
    Ok(())
}

/// A node is removed, and keeps running.
pub(super) fn removed(cluster: &mut Cluster) -> Verdict {
    // Each causal shard must keep enough replicas.
    let request = CausalRequest::Reshard(1);
    cluster.call_until_done(0, &Request::Causal { request, timeout: None })?;
    let mut run = Run::begin(cluster)?;
    let node = cluster.world.node_id(run.victim);
    let limit = cluster.world.now() + cluster.span(60_000, 200);
    while !cluster.is_removed(run.victim, run.healthy) {
        require!(cluster.world.now() < limit, "the member is not removed");
        cluster.send(run.healthy, AdminRequest::RemoveMember { node, force: false }.into());
        run.fault_at = cluster.world.now();
        run.pass(cluster, cluster.span(1_000, 10))?;
    }
    run.must_end = true;
    run.endure(cluster)
}

/// The replicas of the first shard crash and return in turn.
pub(super) fn elections(cluster: &mut Cluster) -> Verdict {
    let mut run = Run::begin(cluster)?;
    for holder in cluster.layout()?.holders(ShardId(0)) {
        let node = cluster.index_of(holder);
        if node != run.healthy {
            cluster.act(Action::Crash { node })?;
            run.fault_at = cluster.world.now();
            run.pass(cluster, limit(cluster))?;
            cluster.act(Action::Restart { node })?;
            run.pass(cluster, limit(cluster))?;
        }
    }
    run.endure(cluster)
}

/// How long after a fault a watch must deliver or end. It is longer only where the timeouts are.
fn limit(cluster: &Cluster) -> Micros {
    cluster.span(5_000, if cluster.setup.latency_ms < 150 { 0 } else { 16 })
}

struct Run {
    victim: u16,
    healthy: u16,
    /// Whether the victim cannot serve any watch.
    must_end: bool,
    fault_at: Mono,
    /// When the next keys are written; `None` while the cluster is idle.
    next_write: Option<Mono>,
    /// The keyspace, the key and the number of each request.
    writes: Vec<(Keyspace, Bytes, u64)>,
    watchers: Vec<Watcher>,
}

/// A client with a watch.
struct Watcher {
    node: u16,
    position: Position,
    watch: Option<Box<dyn OpenWatch>>,
    /// When it has last asked for a watch.
    asked_at: Mono,
    /// When the watch there began.
    open_since: Option<Mono>,
    /// When its first watch began.
    began: Option<Mono>,
    seen: BTreeSet<Bytes>,
    signs_of_life: u32,
}

impl Run {
    fn begin(cluster: &mut Cluster) -> Verdict<Self> {
        let has_leader = |it: &Cluster| it.leader(ShardId(0).group()).is_ok();
        cluster.wait(cluster.span(100, 4), "the first shard has a leader", has_leader)?;
        let (layout, mut others) = (cluster.layout()?, cluster.running());
        let mut victims = Vec::from_iter(layout.holders(ShardId(0)).map(|it| cluster.index_of(it)));
        victims.push(cluster.any_node());
        let victim = one_of(&victims, &mut cluster.rng);
        let leader = cluster.leader(ShardId(0).group())?;
        others.retain(|node| ![victim, leader].contains(node));
        let (healthy, fault_at) = (one_of(&others, &mut cluster.rng), cluster.world.now());
        let next_write = one_of(&[None, Some(fault_at)], &mut cluster.rng);
        let (writes, watchers, must_end) = Default::default();
        let mut run = Self { victim, healthy, must_end, fault_at, next_write, writes, watchers };
        [victim, healthy].into_iter().for_each(|node| run.add_watchers(cluster, node));
        // The fault may come at any time between two signs of life.
        let millis = cluster.rng.between(1_000, 10_000);
        run.pass(cluster, cluster.span(millis, 10))?;
        if cluster.leader(ShardId(0).group()).is_err() {
            // The shard is just moving to its preferred leader.
            run.pass(cluster, cluster.span(100, 4))?;
        }
        Ok(run)
    }

    fn add_watchers(&mut self, cluster: &Cluster, node: u16) {
        let kinds = [Position::Eventual(None), Position::Strong(None), Position::Etcd(None)];
        self.watchers.extend(kinds.map(|position| {
            let (watch, open_since, began, seen, signs_of_life) = Default::default();
            let asked_at = cluster.world.now();
            Watcher { node, position, watch, asked_at, open_since, began, seen, signs_of_life }
        }));
    }

    /// Checks the watches from the beginning of a fault on.
    fn endure(&mut self, cluster: &mut Cluster) -> Verdict {
        self.fault_at = cluster.world.now();
        self.pass(cluster, limit(cluster))?;
        self.add_watchers(cluster, self.victim);
        self.next_write = Some(cluster.world.now());
        self.pass(cluster, cluster.span(8_000, 40))?;
        self.next_write = None;
        self.watchers.iter_mut().for_each(|it| it.signs_of_life = 0);
        self.pass(cluster, cluster.span(12_000, 20))?;
        for Watcher { node, position, seen, signs_of_life, .. } in &self.watchers {
            let is_alive = *signs_of_life > 0 && !seen.is_empty();
            require!(is_alive, "n{} has too few events after {position:?}", node + 1);
        }
        Ok(())
    }

    fn pass(&mut self, cluster: &mut Cluster, span: Micros) -> Verdict {
        let until = cluster.world.now() + span;
        while cluster.world.now() < until {
            if self.next_write.is_some_and(|at| at <= cluster.world.now()) {
                self.next_write = Some(cluster.world.now() + cluster.span(200, 1));
                self.write(cluster);
            }
            cluster.run_for(Micros::from_millis(25));
            let mut watchers = core::mem::take(&mut self.watchers);
            for it in &mut watchers {
                self.follow(cluster, it).and_then(|()| self.check(cluster, it)).map_err(|why| {
                    let (node, since) = (it.node + 1, cluster.world.now() - self.fault_at);
                    let (victim, kind) = (self.victim + 1, format!("{:?}", it.position));
                    format!("{since} after a fault of n{victim}, {kind:.20} at n{node} {why}")
                })?;
            }
            self.watchers = watchers;
        }
        Ok(())
    }

    /// Writes a new key in both keyspaces. The shards take turns.
    fn write(&mut self, cluster: &mut Cluster) {
        let count = self.writes.len() as u64 / 2;
        let shard = Some(ShardId(count as u32 % cluster.setup.shards));
        let mut keys = (count * 1_000..).take(1_000).map(key);
        let key = keys.find(|key| self.shard_of(cluster, key) == shard).unwrap_or_default();
        for keyspace in [Keyspace::Eventual, Keyspace::Strong] {
            let number = cluster.send(self.healthy, put(keyspace, key.clone(), key.clone()));
            self.writes.push((keyspace, key.clone(), number));
        }
    }

    fn shard_of(&self, cluster: &Cluster, key: &[u8]) -> Option<ShardId> {
        cluster.world.node(self.healthy)?.layout()?.shard_of(key)
    }

    /// Takes the events of a watch.
    fn follow(&self, cluster: &mut Cluster, it: &mut Watcher) -> Verdict {
        let now = cluster.world.now();
        let end = loop {
            let watch = it.watch.take().map_or_else(|| it.position.open(cluster, it.node), Ok);
            let keys;
            (keys, it.position) = match watch.and_then(|watch| it.watch.insert(watch).next(cluster))
            {
                Ok(Some(event)) => event,
                Ok(None) => return Ok(()),
                Err(end) => break end,
            };
            if keys.is_empty() && it.open_since.is_some() {
                it.signs_of_life += 1;
                let missed = self.missed(cluster, it, cluster.span(2_000, 10));
                require!(missed.is_none(), "gives a sign of life, but misses {missed:?}");
            }
            it.began.get_or_insert(now);
            it.open_since.get_or_insert(now);
            for key in keys {
                let may_repeat = matches!(it.position, Position::Eventual(_));
                require!(it.seen.insert(key) || may_repeat, "repeats a change");
            }
        };
        // A watch may be refused during an election.
        require!(it.node == self.victim || it.open_since.is_none(), "ends with {end:?}");
        (it.node, it.asked_at, it.watch, it.open_since) = (self.healthy, now, None, None);
        Ok(())
    }

    fn check(&self, cluster: &Cluster, it: &Watcher) -> Verdict {
        let (now, delay) = (cluster.world.now(), cluster.span(3_000, 20));
        let Some(since) = it.open_since else {
            require!(now < it.asked_at + limit(cluster), "neither begins nor is refused");
            return Ok(());
        };
        if self.fault_at + limit(cluster) <= now {
            require!(!(self.must_end && it.node == self.victim), "is open");
            let missed = self.missed(cluster, it, delay).filter(|_| since + delay <= now);
            require!(missed.is_none(), "neither ends nor delivers {missed:?}");
        }
        Ok(())
    }

    /// A key that the watcher lacks, although its write was acknowledged at least this long ago.
    fn missed(&self, cluster: &Cluster, it: &Watcher, age: Micros) -> Option<&Bytes> {
        let is_missed = |(keyspace, key, number): &&(Keyspace, Bytes, u64)| {
            let write = &cluster.world.clients().exchanges()[*number as usize];
            let is_eventual = matches!(it.position, Position::Eventual(_));
            is_eventual == (*keyspace == Keyspace::Eventual)
                && it.began.is_some_and(|began| began <= write.called)
                && write.outcome.is_ok()
                && write.ended + age <= cluster.world.now()
                && !it.seen.contains(key)
                && (!matches!(it.position, Position::Etcd(_))
                    || self.shard_of(cluster, key) == Some(ShardId(0)))
        };
        self.writes.iter().find(is_missed).map(|(_, key, _)| key)
    }
}
