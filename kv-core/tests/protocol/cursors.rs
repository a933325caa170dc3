//! A watch of `eventual` reports a write or ends, in every order of restarts, repairs, moves and its own requests.
//!
//! The cursor is the real one. The feeds are a model, which the tests in `feeds.rs` hold nodes to.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kv_core::model::id::{Epoch, PartitionId};
use kv_core::model::request::eventual::watch::{ChangedKeys, Cursor, FeedPosition};
use kv_core::model::ring::StraySenders;
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::moves::{FormerOwners, Move, MovePhase, PartitionMove, Stage};

use super::net::{Net, id};

#[test]
#[ignore = "slow"]
fn no_order_of_restarts_and_repairs_hides_a_write() {
    for members in [3, 4] {
        explore(&[layout(members)]);
    }
}

#[test]
#[ignore = "slow"]
fn no_move_hides_a_write() {
    for replicas in [2, 3] {
        let before = Layout { replicas, ..layout(3) };
        let phases = [MovePhase::Learning, MovePhase::Joint].map(|phase| in_phase(&before, phase));
        for stages in [phases, [Stage::Copy, Stage::Switch]] {
            explore(&with_move(before.clone(), stages));
        }
    }
}

#[test]
fn a_watch_survives_rolling_restarts_before_and_after_a_move() {
    let before = layout(4);
    let after = after_move(&before);
    let mut cursor = begun(&before);
    for layout in [&before, &before, &after, &after] {
        for restarted in 0..4 {
            assert!((0..8).all(|member| answer(&mut cursor, layout, member % 4, false)));
            cursor = Cursor::from_text(&cursor.to_text()).unwrap();
            assert!(answer(&mut cursor, layout, restarted, true));
            assert!((0..4).all(|member| answer(&mut cursor, layout, member, false)));
        }
    }
}

#[test]
fn an_owner_that_has_never_restarted_covers_all_others() {
    let layout = layout(3);
    let mut cursor = begun(&layout);
    assert!((0..9).all(|turn| answer(&mut cursor, &layout, turn % 3, turn % 3 < 2)));
}

#[test]
fn a_new_member_covers_no_gaps() {
    let mut cursor = begun(&layout(2));
    let joined = layout(3);
    assert!(answer(&mut cursor, &joined, 2, false) && answer(&mut cursor, &joined, 0, true));
    assert!(!answer(&mut cursor, &joined, 1, true));
}

#[test]
fn a_watch_ends_after_the_only_owner_has_left() {
    let cursor = begun(&layout(3));
    let resumes =
        |replicas| cursor.is_complete(&Layout { replicas, ..layout(2) }, &BTreeSet::new());
    assert_eq!([1, 2].map(resumes), [false, true]);
    let goes_on =
        |replicas| answer(&mut cursor.clone(), &Layout { replicas, ..layout(2) }, 0, false);
    assert_eq!([1, 2].map(goes_on), [false, true]);
}

/// A cluster with one write that the watch has not reported yet.
#[derive(Clone, Debug)]
struct State {
    /// The index of the current layout.
    layout: usize,
    members: Vec<Member>,
    cursor: Cursor,
}

#[derive(Clone, Copy, Debug, Default)]
struct Member {
    has_write: bool,
    has_it_in_feed: bool,
    has_unreported_gap: bool,
}

/// Visits all states, while the cluster goes through these layouts.
fn explore(layouts: &[Layout]) {
    let members = vec![Member::default(); layouts[0].members.len()];
    let first = State { layout: 0, members, cursor: begun(&layouts[0]) };
    let mut seen = BTreeSet::new();
    let mut open = VecDeque::from([(first, String::new())]);
    while let Some((state, path)) = open.pop_front() {
        assert!(!state.hides_write(&layouts[state.layout]), "the write is missed:{path}");
        for (step, next) in state.successors(layouts) {
            if seen.insert(format!("{next:?}")) {
                open.push_back((next, format!("{path}\n{step}")));
            }
        }
    }
    assert!(seen.len() > 1_000, "only {} states", seen.len());
}

impl State {
    fn hides_write(&self, layout: &Layout) -> bool {
        self.members.iter().enumerate().all(|(at, member)| {
            (member.has_write || !is_owner(layout, at))
                && !member.has_it_in_feed
                && !member.has_unreported_gap
        })
    }

    /// The steps after which the watch has neither reported the write nor ended.
    fn successors(&self, layouts: &[Layout]) -> Vec<(String, Self)> {
        let layout = &layouts[self.layout];
        let mut all = Vec::new();
        if self.layout + 1 < layouts.len() {
            all.push(("next layout".into(), Self { layout: self.layout + 1, ..self.clone() }));
        }
        for (at, &member) in self.members.iter().enumerate() {
            let with = |member| {
                let mut next = self.clone();
                next.members[at] = member;
                next
            };
            let restarted = Member { has_it_in_feed: false, has_unreported_gap: true, ..member };
            all.push((format!("{at} restarts"), with(restarted)));

            let mut next = with(Member { has_unreported_gap: false, ..member });
            if !member.has_it_in_feed
                && answer(&mut next.cursor, layout, at, member.has_unreported_gap)
            {
                all.push((format!("{at} answers the watch"), next));
            }

            let stored = Member { has_write: true, has_it_in_feed: true, ..member };
            let holders = (0..self.members.len()).filter(|&index| self.members[index].has_write);
            if holders.clone().next().is_none() {
                all.push((format!("{at} takes the write"), with(stored)));
            }
            if !member.has_write && is_owner(layout, at) {
                for sender in holders {
                    let mut next = with(stored);
                    next.members[sender].has_it_in_feed |= layout.moving.is_none();
                    all.push((format!("{sender} repairs {at}"), next));
                }
            }
        }
        all
    }
}

/// Reads a member's feed to its end. Returns whether the watch goes on.
fn answer(cursor: &mut Cursor, layout: &Layout, member: usize, gap: bool) -> bool {
    let upto = FeedPosition::default();
    cursor.advance(id(member), &ChangedKeys { keys: Vec::new(), upto, gap, is_last: true });
    cursor.forget_covered_gaps(layout);
    cursor.is_complete(layout, &BTreeSet::new())
}

fn begun(layout: &Layout) -> Cursor {
    let mut cursor = Cursor::default();
    layout.members.keys().for_each(|&member| cursor.begin(member, FeedPosition::default()));
    cursor
}

fn is_owner(layout: &Layout, member: usize) -> bool {
    layout.owners(PartitionId(0)).contains(&id(member))
}

fn layout(members: usize) -> Layout {
    Net::cluster(members).layout(0).expect("the node is a member")
}

/// The layout after a move to three replicas.
fn after_move(before: &Layout) -> Layout {
    Layout { replicas: 3, ring_epoch: Epoch(before.epoch.0 + 1), ..before.clone() }
}

/// The layouts before that move, in each of two stages, and after it.
fn with_move(before: Layout, stages: [Stage; 2]) -> [Layout; 4] {
    let after = after_move(&before);
    let [first, second] = stages.map(|stage| {
        let Layout { ring, replicas, ring_epoch, .. } = before.clone();
        let since = after.ring_epoch;
        let moving = Move { ring, replicas, ring_epoch, stage, since, done: BTreeSet::new() };
        Layout { moving: Some(moving), ..after.clone() }
    });
    [before, first, second, after]
}

/// The stage of that move in which all partitions are in this phase.
fn in_phase(before: &Layout, phase: MovePhase) -> Stage {
    let since = after_move(before).ring_epoch;
    let mut partitions = BTreeMap::new();
    for partition in (0..before.ring.partitions()).map(PartitionId) {
        let nodes = before.owners(partition);
        let owner_senders = nodes.clone();
        let from = FormerOwners { nodes, replicas: before.replicas, epoch: before.ring_epoch };
        partitions.insert(partition, PartitionMove { from, phase, since, owner_senders });
    }
    Stage::ByPartition { partitions, strays: StraySenders::default() }
}
