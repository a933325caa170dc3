//! Queries about the version vectors of eventual keys: what a copy has seen, who its writers are, and what is pruned.
//!
//! A vector has a *pair* for each writer: the writer's *actor*, usually a data folder, and a counter. A `Dot` is such a
//! pair, and names one write. Above a threshold, a node *prunes* pairs from its copy. It still remembers their writes,
//! for all keys of the partition together, so a vector alone does not tell what a node has seen.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::model::id::{Incarnation, NodeId};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::ring::layout::Member;
use kv_core::model::version::{Context, Dot};

use crate::run::cluster::Cluster;
use crate::words::name;

/// Among how many of the latest operations the longest vector is looked for.
const RECENT_OPERATIONS: u64 = 64;
/// The actors of inherited counters follow this one. Those of real data folders are random.
const INHERITED_ACTORS: u64 = 0x01d0_01d0_01d0_0000;

/// The latest write of one actor that a copy has seen.
#[derive(Clone, Copy)]
pub(crate) struct Pair {
    pub(crate) latest: Dot,
    /// Whether the copy's vector has no pair for the actor, so that only its node remembers the write.
    pub(crate) is_pruned: bool,
}

/// The vector of one copy, with the pairs that it would have without a threshold.
pub(crate) struct RecentVector {
    pub(crate) key: Bytes,
    pub(crate) node: u16,
    pub(crate) pairs: Vec<Pair>,
}

impl RecentVector {
    /// The number of pairs that the copy stores.
    pub(crate) fn kept(&self) -> u64 {
        self.pairs.iter().filter(|pair| !pair.is_pruned).count() as u64
    }
}

/// The actor of a server that the command `inherit` has made up. `number` counts from 1.
pub(crate) fn inherited_actor(number: u8) -> Incarnation {
    Incarnation(INHERITED_ACTORS + u64::from(number))
}

impl Cluster {
    /// The pairs that a running node stores with a key.
    pub(crate) fn stored_vector(&self, node: u16, key: &[u8]) -> Vec<Dot> {
        let Some(object) = self.objects.get(&self.world, node, key) else { return Vec::new() };
        let entries = object.clock().entries();
        entries.map(|(actor, entry)| Dot { actor, counter: entry.counter }).collect()
    }

    /// The vector of a node's copy, raised by those of the `candidates` that the copy has seen all the same.
    pub(crate) fn seen_pairs(&self, node: u16, key: &[u8], candidates: &[Dot]) -> Vec<Pair> {
        let mut pairs = BTreeMap::new();
        for latest in self.stored_vector(node, key) {
            pairs.insert(latest.actor, Pair { latest, is_pruned: false });
        }

        let witnesses = self.nodes_with_same_values(node, key);
        for &write in candidates {
            let is_known =
                pairs.get(&write.actor).is_some_and(|pair| pair.latest.counter >= write.counter);
            if !is_known && witnesses.iter().any(|witness| self.has_seen(*witness, key, write)) {
                let pruned = Pair { latest: write, is_pruned: true };
                pairs.entry(write.actor).or_insert(pruned).latest = write;
            }
        }
        pairs.into_values().collect()
    }

    /// A node, and the owners whose copies hold the very same writes. Equal copies have the same past.
    fn nodes_with_same_values(&self, node: u16, key: &[u8]) -> Vec<u16> {
        let writes_on = |node| {
            let object = self.objects.get(&self.world, node, key)?;
            Some(object.siblings().map(|(write, _)| write).collect::<Vec<Dot>>())
        };

        let mut nodes = vec![node];
        if let Some(own) = writes_on(node) {
            let others = self.owners_of(key).into_iter().filter(|owner| *owner != node);
            nodes.extend(others.filter(|owner| writes_on(*owner).as_ref() == Some(&own)));
        }
        nodes
    }

    fn has_seen(&self, node: u16, key: &[u8], write: Dot) -> bool {
        let Some(running) = self.world.node(node) else { return false };
        let Some(disk) = self.world.disk(node) else { return false };
        disk.inspect(|disk| running.inspect().has_seen(key, write, disk))
    }

    /// The longest vector that a running owner stores with one of the keys that were written last. Only a write prunes
    /// a vector, so these keys show the present threshold at work.
    pub(crate) fn longest_recent_vector(&self) -> Option<RecentVector> {
        let contexts = self.latest_contexts();
        let mut copies = Vec::new();
        for key in contexts.keys() {
            for node in self.owners_of(key).into_iter().filter(|node| self.world.is_up(*node)) {
                copies.push((*key, node));
            }
        }

        // Among vectors of one length, the one that has lost most pairs wins, and then the first key and node.
        let (key, node) = copies.into_iter().min_by_key(|&(key, node)| {
            let stored = self.stored_vector(node, key).len();
            Reverse((stored, contexts[key].latest().count()))
        })?;

        // Nothing is pruned from the context that a write returns.
        let unpruned: Vec<Dot> = contexts[key].latest().collect();
        Some(RecentVector { key: key.clone(), node, pairs: self.seen_pairs(node, key, &unpruned) })
    }

    /// The keys of the latest eventual writes, each with the context that its last write has returned.
    fn latest_contexts(&self) -> BTreeMap<&Bytes, &Context> {
        let last = self.world.operations().last().map_or(0, |record| record.number);

        let mut contexts = BTreeMap::new();
        for record in self.world.operations_since(last.saturating_sub(RECENT_OPERATIONS)) {
            if let Some((_, Ok(Reply::Eventual(reply)))) = &record.outcome
                && let EventualReply::Written { context, .. } = reply
            {
                contexts.insert(record.operation.key(), context);
            }
        }
        contexts
    }

    /// A name for the node that writes, or once wrote, as this actor, such as "n1", "n1.1" or "old n1".
    pub(crate) fn writer_name(&self, actor: Incarnation) -> String {
        if let Some(name) = self.present_writer(actor) {
            return name;
        }
        if let Some(name) = self.former_writer(actor) {
            return name;
        }
        if let Some(number) = (1..=u8::MAX).find(|number| inherited_actor(*number) == actor) {
            return format!("old {number}");
        }

        // The simulator has forgotten the answers that name the actor, so the beginning of its id has to do.
        let id: String = actor.to_string().chars().take(4).collect();
        format!("writer {id}")
    }

    fn present_writer(&self, actor: Incarnation) -> Option<String> {
        let members = &self.world.layout()?.members;
        if let Some(member) = members.values().find(|member| member.incarnation == actor) {
            return Some(member.name.clone());
        }

        // Each actor has its own counters, so a further actor of a member gets a number, as in "n1.1".
        let coordinator = self.coordinator_of(actor)?;
        let member = members.get(&coordinator)?;
        let actors = further_actors(self, coordinator, member);
        let position = actors.iter().position(|further| *further == actor)?;
        Some(format!("{}.{}", member.name, position + 1))
    }

    /// The node that has written as this actor, if the simulator still has the answer to such a write.
    fn coordinator_of(&self, actor: Incarnation) -> Option<NodeId> {
        self.world.operations().find_map(|record| match &record.outcome {
            Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, receipt, .. }))))
                if dot.actor == actor =>
            {
                Some(receipt.coordinator)
            }
            _ => None,
        })
    }

    /// The name for a writer whose data folder is gone. A node gets a new actor with each new disk.
    fn former_writer(&self, actor: Incarnation) -> Option<String> {
        let (node, disks) = self.former_disks.iter().find(|(_, disks)| disks.contains(&actor))?;
        let earlier = disks.iter().position(|disk| *disk == actor)?;
        Some(match earlier {
            0 => format!("old {}", name(*node)),
            _ => format!("old {} (disk {})", name(*node), earlier + 1),
        })
    }
}

/// The actors other than its incarnation as which a member's present data folder has written, oldest first.
///
/// A node writes as a provisional actor after a start, and as a new actor after it has lost or given away a partition.
/// The layout lists neither, so they are found in the answers to writes.
fn further_actors(cluster: &Cluster, id: NodeId, member: &Member) -> Vec<Incarnation> {
    let mut actors = Vec::new();
    for record in cluster.world.operations() {
        let Some((_, Ok(Reply::Eventual(reply)))) = &record.outcome else { continue };
        let EventualReply::Written { dot, receipt, .. } = reply else { continue };

        // A write from before the member's admission came from an earlier folder of the same node.
        let is_from_folder = receipt.coordinator == id && receipt.epoch >= member.since;
        if is_from_folder && dot.actor != member.incarnation && !actors.contains(&dot.actor) {
            actors.push(dot.actor);
        }
    }
    actors
}
