//! When users are current and confirmed, one situation at a time.

use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const ID: RequestId = RequestId(1);
const TIMEOUT: Micros = Micros::from_millis(4_000);

fn at(millis: u64) -> Mono {
    Mono(millis * 1_000)
}

/// A node that has just started in epoch 5, with two other members.
fn started() -> KnownUsers {
    let mut known = KnownUsers::default();
    known.begin(at(0), Epoch(5), [A, B].into());
    known.expect_input(at(300));
    known
}

fn running() -> KnownUsers {
    let mut known = started();
    [A, B].into_iter().for_each(|node| known.on_epoch(at(1), node, Epoch(5)));
    assert!(known.is_current());
    known
}

#[test]
fn a_starting_node_awaits_every_member_that_it_can_reach() {
    let mut known = started();
    known.on_epoch(at(1), A, Epoch(5));
    assert_eq!(known.current_until(), None, "the other member may know more");
    known.on_epoch(at(2), B, Epoch(7));
    known.adopt(at(3), Epoch(6), [A, B].into());
    known.on_layout(B, Epoch(6));
    assert_eq!(known.current_until(), None, "it has announced a later layout");
    known.adopt(at(4), Epoch(7), [A, B].into());
    assert_eq!(known.current_until(), Some(at(1_300)));
}

#[test]
fn a_node_that_reaches_nobody_serves_but_changes_nothing() {
    for mut known in [started(), running()] {
        known.check(at(0), ID, Certainty::Current, TIMEOUT);
        known.check(at(0), RequestId(2), Certainty::Confirmed, TIMEOUT);
        [A, B].into_iter().for_each(|node| known.give_up(node));
        assert_eq!(known.take_answers(at(20)), [(ID, Ok(()))]);
        let refused = (RequestId(2), Err(Unavailable::UsersUnconfirmed));
        assert_eq!(known.take_answers(at(4_000)), [refused]);
        assert_eq!(known.next_deadline(), None);
    }
}

#[test]
fn a_later_layout_that_does_not_arrive_keeps_clients_out() {
    let mut known = started();
    known.check(at(0), ID, Certainty::Current, TIMEOUT);
    known.on_epoch(at(5_000), A, Epoch(6));
    assert_eq!(known.take_answers(at(8_000)), [(ID, Err(Unavailable::UsersOutdated))]);
}

#[test]
fn only_a_read_that_began_after_the_check_confirms_users() {
    let mut known = running();
    assert_eq!(known.next_read(at(10)), None, "nobody waits");
    known.check(at(10), RequestId(2), Certainty::Confirmed, TIMEOUT);
    let early = known.next_read(at(10)).unwrap();
    known.check(at(11), ID, Certainty::Confirmed, TIMEOUT);
    let late = known.next_read(at(11)).unwrap();
    known.on_read(early);
    assert_eq!(known.take_answers(at(12)), [(RequestId(2), Ok(()))]);
    known.on_read(late);
    assert_eq!(known.take_answers(at(13)), [(ID, Ok(()))]);
}

#[test]
fn nothing_from_before_a_pause_ends_the_doubt() {
    let mut known = running();
    known.check(at(10), ID, Certainty::Confirmed, TIMEOUT);
    let before = known.next_read(at(10)).unwrap();
    known.on_input(at(2_000));
    known.on_read(before);
    [A, B].into_iter().for_each(|node| known.on_epoch(at(2_000), node, Epoch(5)));
    assert_eq!(known.take_answers(at(2_000)), []);
    let after = known.next_read(at(2_000)).unwrap();
    known.on_read(after);
    assert_eq!(known.take_answers(at(2_001)), [(ID, Ok(()))]);
}

#[test]
fn a_slow_start_is_no_pause() {
    let mut known = started();
    known.on_input(at(60_000));
    known.take_answers(at(60_000));
    assert!(!known.is_current(), "the members are awaited from now on");
    [A, B].into_iter().for_each(|node| known.on_epoch(at(60_001), node, Epoch(5)));
    assert!(known.is_current());
}

#[test]
fn a_new_link_raises_doubt_only_in_a_node_that_was_cut_off() {
    let mut known = running();
    known.on_link_up(at(10), A, true);
    known.on_epoch(at(11), A, Epoch(6));
    assert!(known.is_current());
    known.on_link_up(at(20), B, false);
    assert!(!known.is_current());
    known.take_answers(at(1_020));
    assert!(known.is_current(), "a member that says nothing holds nobody up for long");
}
