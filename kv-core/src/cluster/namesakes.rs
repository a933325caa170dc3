//! Keeps *namesakes* out of the cluster: nodes that have the name of a member, but are other machines.
//!
//! A node with a member's name and another data folder (*incarnation*) may be that member with a new disk, and should
//! then take its place. It may also be a second machine that was started with the same name by mistake. The member's
//! silence proves nothing, because it may only be restarting. So the address decides:
//!
//! - A node at another address is a namesake, until an operator has removed the member.
//! - A node that states the member's address only *claims* its place, because its options may have been copied. The
//!   shell dials that address, and the claim is proven if the same node answers there.
//! - If another machine with that name answers there, the node is a namesake. That refusal is *final*: it holds even if
//!   the node answers at the address later.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;

use crate::model::id::{Incarnation, NodeId, Replica};
use crate::model::message::Hello;
use crate::model::ring::layout::{Layout, Member};
use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};

/// For how long a namesake is reported after it was last refused.
const REPORTED_FOR: Micros = Micros::from_millis(600_000);

/// The most namesakes that are remembered. Another one replaces the one that has been silent for the longest time.
const REMEMBERED_MAX: usize = 64;

/// Why a node that claims the place of a member gets no link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadClaim {
    /// The node does not answer at the member's address. It may do so later, for example once DNS has caught up.
    Unproven,
    /// Another machine with its name has answered, now or earlier.
    Disproven,
}

/// Whether a node from outside the cluster states the address of a member, but has another data folder. If the node is
/// in a cluster of its own, it must have that member's name too.
#[must_use]
pub fn claims_place(layout: &Layout, who: &Hello) -> bool {
    let is_claimed = |(node, member): (&NodeId, &Member)| {
        // The id of a node is derived from its name.
        let has_same_name = *node == who.node;
        let is_in_no_cluster = who.cluster.is_none();
        (has_same_name || is_in_no_cluster)
            && member.incarnation != who.incarnation
            && member.address == who.address
    };
    let is_outsider = who.cluster != Some(layout.cluster);
    is_outsider && layout.members.iter().any(is_claimed)
}

/// The namesakes that one node has refused since it was started, the latest one last.
#[derive(Clone, Debug, Default)]
pub(super) struct Namesakes {
    refusals: VecDeque<Refusal>,
}

/// The latest refusal of one node. The first three fields describe that node.
#[derive(Clone, Debug)]
struct Refusal {
    node: NodeId,
    incarnation: Incarnation,
    address: String,
    /// The incarnation and the address of the member whose name the node has. The refusal is *void*, and no longer
    /// counts, once either has changed.
    member_incarnation: Incarnation,
    member_address: String,
    at: Mono,
    /// Whether the refusal holds even if the node later answers at the member's address.
    is_final: bool,
}

impl Namesakes {
    /// Whether a node with this id, incarnation and address is a namesake, and so must not take the place of the member
    /// with its name. That is so if it has another data folder, and either another address or a final refusal.
    pub(super) fn is_namesake(
        &self,
        layout: &Layout,
        node: NodeId,
        incarnation: Incarnation,
        address: &str,
    ) -> bool {
        let is_refused_for_good = |refusal: &Refusal| {
            let is_void = refusal.unchanged_member(layout).is_none();
            refusal.is_final && refusal.is_of(node, incarnation, address) && !is_void
        };
        layout.members.get(&node).is_some_and(|member| {
            member.incarnation != incarnation
                && (member.address != address || self.refusals.iter().any(is_refused_for_good))
                && !is_injected(Bug::NamesakeAdmitted)
        })
    }

    /// Checks the claim of a node, if it makes one. `at_address` is the node that has answered at the claimed address.
    pub(super) fn check_claim(
        &mut self,
        now: Mono,
        layout: &Layout,
        who: &Hello,
        at_address: Option<Replica>,
    ) -> Result<(), BadClaim> {
        let is_proven = at_address == Some(who.replica());
        if !claims_place(layout, who) || is_proven {
            return Ok(());
        }

        // `at_address` is not the claimant. If it has the claimant's name all the same, then it has another data
        // folder, so two machines use that name.
        let has_other_answered = at_address.is_some_and(|replica| replica.node == who.node);
        // An earlier final refusal stays final, although `remember` replaces its record.
        let is_final =
            has_other_answered || self.is_namesake(layout, who.node, who.incarnation, &who.address);
        self.remember(now, layout, who, is_final);
        Err(if is_final { BadClaim::Disproven } else { BadClaim::Unproven })
    }

    /// Remembers a final refusal of a node, if it has the name of a member.
    pub(super) fn refuse_for_good(&mut self, now: Mono, layout: &Layout, who: &Hello) {
        let is_final = true;
        self.remember(now, layout, who, is_final);
    }

    /// Records a refusal, unless the node has no member's name, or is that member itself.
    fn remember(&mut self, now: Mono, layout: &Layout, who: &Hello, is_final: bool) {
        let Some(member) = layout.members.get(&who.node) else { return };
        if member.incarnation == who.incarnation {
            return;
        }

        // A node has only one record, which each refusal moves to the end.
        self.refusals.retain(|refusal| !refusal.is_of(who.node, who.incarnation, &who.address));
        if REMEMBERED_MAX <= self.refusals.len() {
            self.refusals.pop_front();
        }
        self.refusals.push_back(Refusal {
            node: who.node,
            incarnation: who.incarnation,
            address: who.address.clone(),
            member_incarnation: member.incarnation,
            member_address: member.address.clone(),
            at: now,
            is_final,
        });
    }

    /// The names of the members whose namesakes were refused lately, each with the address of the latest one.
    pub(super) fn recently_refused(&self, now: Mono, layout: &Layout) -> BTreeMap<String, String> {
        let mut addresses = BTreeMap::new();
        for refusal in self.refusals.iter().filter(|refusal| now < refusal.at + REPORTED_FOR) {
            if let Some(member) = refusal.unchanged_member(layout) {
                addresses.insert(member.name.clone(), refusal.address.clone());
            }
        }
        addresses
    }
}

impl Refusal {
    fn is_of(&self, node: NodeId, incarnation: Incarnation, address: &str) -> bool {
        self.node == node && self.incarnation == incarnation && self.address == address
    }

    /// The member whose name the refused node had. `None` if that member is gone, or has another folder or address by
    /// now, so that the refusal is void.
    fn unchanged_member<'a>(&self, layout: &'a Layout) -> Option<&'a Member> {
        let member = layout.members.get(&self.node)?;
        let is_unchanged =
            member.incarnation == self.member_incarnation && member.address == self.member_address;
        is_unchanged.then_some(member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::change;
    use crate::model::id::{BootCount, ClusterId, Epoch};
    use crate::model::release::{ClusterVersion, Release};
    use crate::model::ring::Placement;

    fn hello(incarnation: u64, address: &str) -> Hello {
        Hello {
            node: NodeId::of_name("n1"),
            name: "n1".into(),
            address: address.into(),
            incarnation: Incarnation(incarnation),
            boot: BootCount(1),
            cluster: None,
            placement: Placement::default(),
            release: Release::default(),
            version: ClusterVersion::NEWEST,
        }
    }

    fn cluster_of(
        Hello { node, name, address, incarnation, placement, release, .. }: Hello,
    ) -> Layout {
        let member = Member {
            name,
            incarnation,
            address,
            since: Epoch(1),
            leaving: false,
            placement,
            release,
        };
        change::found(ClusterId(1), node, member, 8, 3, 1)
    }

    #[test]
    fn only_a_new_folder_at_the_address_of_the_member_takes_its_place() {
        let layout = cluster_of(hello(1, "a:1"));
        let mut namesakes = Namesakes::default();
        // The four candidates are: the member at a new address, two new folders at its address, and a new folder
        // elsewhere.
        let are_refused = |namesakes: &Namesakes, layout: &Layout| {
            [(1, "b:1"), (2, "a:1"), (3, "a:1"), (2, "b:1")].map(|(incarnation, address)| {
                namesakes.is_namesake(layout, layout.founder, Incarnation(incarnation), address)
            })
        };
        assert_eq!(are_refused(&namesakes, &layout), [false, false, false, true]);
        namesakes.refuse_for_good(Mono(0), &layout, &hello(2, "a:1"));
        assert_eq!(are_refused(&namesakes, &layout), [false, true, false, true]);
        let replaced = cluster_of(hello(4, "a:1"));
        assert_eq!(are_refused(&namesakes, &replaced), [true, false, false, true]);
    }

    #[test]
    fn a_namesake_is_reported_for_a_while_and_few_are_remembered() {
        let layout = cluster_of(hello(1, "a:1"));
        let mut namesakes = Namesakes::default();
        (1..200)
            .for_each(|number| namesakes.refuse_for_good(Mono(0), &layout, &hello(number, "b:1")));
        assert_eq!(namesakes.refusals.len(), REMEMBERED_MAX);
        assert_eq!(namesakes.recently_refused(Mono(1), &layout)["n1"], "b:1");
        assert!(namesakes.recently_refused(Mono(0) + REPORTED_FOR, &layout).is_empty());
        assert!(namesakes.recently_refused(Mono(1), &cluster_of(hello(7, "b:1"))).is_empty());
    }
}
