//! Partial network partitions for drills: the shapes in which links are cut.

use kv_core::model::id::ShardId;

use super::Verdict;
use super::cluster::Cluster;
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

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
    let count = others.len() as u64;
    let mut nodes = cluster.rng.draw(&mut others, count);
    nodes.insert(0, leader);

    let last = nodes.len() - 1;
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
                Shape::Ring => !are_near_in_ring(high - low, nodes.len()),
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

/// Whether two nodes that are `distance` places apart keep their link in a ring. The places are dealt out to groups in
/// turn, and a link stays if its groups are equal or neighbours.
fn are_near_in_ring(distance: usize, nodes: usize) -> bool {
    // A ring of three would have only neighbours, so there are at least four groups, even if one stays empty.
    let groups = nodes.clamp(4, 5);
    let groups_apart = distance % groups;
    groups_apart <= 1 || groups_apart == groups - 1
}

/// Silences a link, so that it loses all messages and pings. Half of the time, it does so in only one direction.
pub(super) fn silence(cluster: &mut Cluster, one: u16, other: u16) -> Verdict {
    let forth = (one, other);
    let back = (other, one);
    let choices: [&[_]; 4] = [&[forth, back], &[forth, back], &[forth], &[back]];
    let directions = one_of(&choices, &mut cluster.rng);
    directions.iter().try_for_each(|&(from, to)| cluster.act(Action::Silence { from, to }))
}
