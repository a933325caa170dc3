//! Which connection becomes the link.

use kv_core::peers::links::{CloseReason, Verdict};

use super::*;

fn other_folder() -> Hello {
    Hello { incarnation: Incarnation(77), ..hello(5) }
}

#[test]
fn both_nodes_keep_the_same_connection_when_they_dial_each_other() {
    for (own, node) in [(OWN, PEER), (PEER, OWN)] {
        for diallers in [[own, node], [node, own]] {
            let mut links = Links::new(own, BacklogLimits::of_share(0));
            for by in diallers {
                links.admit(at(0), connection(by.0, Hello { node, ..hello(1) }, by == node));
            }
            assert_eq!(links.connection(node).unwrap().id, OWN.0);
        }
    }
}

#[test]
fn a_new_process_is_linked_once_the_old_one_is_silent() {
    for peer in [hello(2), other_folder()] {
        let mut links = linked(hello(1));
        let verdicts =
            [0, 2_999, 3_000].map(|now| links.admit(at(now), connection(2, peer.clone(), true)).0);
        assert_eq!(verdicts, [Verdict::Duplicate, Verdict::Duplicate, Verdict::Kept]);
        links.on_closed(1);
        assert_eq!(
            inputs(&mut links),
            [link(1, false), Input::Link { peer: peer.clone(), up: true }]
        );
        links.on_closed(2);
        assert_eq!(inputs(&mut links), [Input::Link { peer, up: false }]);
    }
}

#[test]
fn a_copy_or_a_namesake_is_refused_while_the_first_process_answers() {
    for (peer, reason) in
        [(hello(2), CloseReason::Copied), (other_folder(), CloseReason::NameTaken)]
    {
        let mut links = linked(hello(1));
        links.wire(at(0), PEER).unwrap().pings = 5;
        // Neither an earlier answer nor the answer to an earlier ping proves anything.
        let verdicts = [4, 5, 6].map(|answered| {
            links.wire(at(0), PEER).unwrap().answered = answered;
            links.admit(at(0), connection(2, peer.clone(), true)).0
        });
        assert_eq!(verdicts, [Verdict::Duplicate, Verdict::Duplicate, Verdict::Refused(reason)]);
        assert_eq!((links.poll(), links.connection(PEER).unwrap().id), (None, 1));
    }
}

#[test]
fn a_member_takes_its_link_back_from_a_namesake() {
    let member = Connection { is_member: true, ..connection(2, hello(1), true) };
    assert_eq!(linked(other_folder()).admit(at(0), member).0, Verdict::Kept);
}
