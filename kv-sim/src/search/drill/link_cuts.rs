//! Partial network partitions for drills: the shapes in which links are cut.

use kv_core::model::id::ShardId;

use super::Verdict;
use super::cluster::Cluster;
use crate::clients::mixed::one_of;
use crate::search::shape::shuffled;
use crate::testbed::action::Action;

/// Which links are cut, after Alquraan et al., "An Analysis of Network-Partitioning Failures in Cloud Systems" (2018).
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    /// A single link is cut.
    OneLink,
    /// A node loses all its links except one.
    Leaf,
    /// Two sides are cut apart, but one node still reaches both.
    Bridge,
    /// All links are cut, except those of one node.
    Star,
    /// All links are cut, except those between neighbours in a ring of at most five groups.
    Ring,
    /// Two sides are cut apart.
    Split,
    /// Each link is cut with a chance of one in three.
    Random,
}

/// Cuts links in one direction or both. Each shape but `Random` cuts at least one link of the first shard's leader.
pub(super) fn cut_links(cluster: &mut Cluster, shape: Shape) -> Verdict {
    // The nodes are lined up at random, with the leader first. `low` and `high` are places in that line.
    let leader = cluster.leader(ShardId(0).group())?;
    let mut others = cluster.running();
    others.retain(|node| *node != leader);
    let mut nodes = shuffled(&mut cluster.rng, others);
    nodes.insert(0, leader);

    let last = nodes.len() - 1;
    // For a ring, the places are dealt out to groups in turn. A link is cut unless its groups are equal or neighbours.
    // With five groups, the distances 1 and 4 are those of neighbours, so the distances 2 and 3 are cut. A ring of
    // three would have only neighbours, so there are at least four groups, even if one stays empty.
    let groups = nodes.len().clamp(4, 5);
    // The place of the bridge, or the first place of the second side.
    let middle = 1 + cluster.rng.below(last as u64 - 1) as usize;

    for high in 0..=last {
        for low in 0..high {
            let is_cut = match shape {
                // The link between the places 0 and 1.
                Shape::OneLink => high == 1,
                // The leader keeps only its link to the last node.
                Shape::Leaf => low == 0 && high != last,
                // The node in the middle is on neither side, unlike in a split.
                Shape::Bridge => low < middle && middle < high,
                // The last node is the centre.
                Shape::Star => high != last,
                Shape::Ring => (2..groups - 1).contains(&((high - low) % groups)),
                Shape::Split => low < middle && middle <= high,
                Shape::Random => cluster.rng.below(3) == 0,
            };
            if is_cut {
                silence(cluster, nodes[low], nodes[high])?;
            }
        }
    }
    Ok(())
}

/// Silences a link, so that it loses all messages and pings. Half of the time, it does so in only one direction.
pub(super) fn silence(cluster: &mut Cluster, one: u16, other: u16) -> Verdict {
    let both = [(one, other), (other, one)];
    let directions = one_of(&[&both[..], &both[..], &both[..1], &both[1..]], &mut cluster.rng);
    directions.iter().try_for_each(|&(from, to)| cluster.act(Action::Silence { from, to }))
}
