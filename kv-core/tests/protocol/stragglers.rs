//! Writes that leave out a slow owner, and then lose another one. None may wait for its timeout.

use kv_core::io::Input;
use kv_core::model::error::{RequestError, Unknown};
use kv_core::model::id::RequestId;
use kv_core::model::message::Message;
use kv_core::model::message::eventual::{EventualMessage, Refusal};
use kv_core::model::request::Request;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions};

use super::calls::{is_written, put};
use super::net::{Net, id};

const COORDINATOR: usize = 0;
const OTHER_OWNER: usize = 1;
const STRAGGLER: usize = 2;

/// A cluster whose coordinator has been held back by one owner for so long that it leaves that one out.
fn with_straggler() -> Net {
    let mut net = Net::cluster(3);
    net.handle(COORDINATOR, Input::Congested { peer: id(STRAGGLER), congested: true });
    net.run(6_000);
    net
}

/// A put and a batch.
fn writes() -> [Request; 2] {
    let write = |key: &'static str| KeyWrite {
        key: key.into(),
        value: Some("v".into()),
        basis: Basis::ReadFirst,
        ttl: None,
    };
    // Find a second key in the partition of the first.
    let ring = Net::cluster(1).layout(0).expect("the node is a member").ring;
    let neighbour = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "l", "m", "n", "o", "p"]
        .into_iter()
        .find(|key| ring.partition_of(key.as_bytes()) == ring.partition_of(b"k"))
        .expect("there are only eight partitions");
    let batch = EventualRequest::Batch {
        writes: vec![write("k"), write(neighbour)],
        options: QuorumOptions::default(),
    };
    [put("k", "v"), batch.into()]
}

/// Begins a write, and holds back its copy for the other owner.
fn begin(net: &mut Net, write: Request) -> RequestId {
    net.hold(|envelope| {
        let is_copy = matches!(
            envelope.message,
            Message::Eventual(EventualMessage::Store { .. } | EventualMessage::StoreBatch { .. })
        );
        is_copy && envelope.to == id(OTHER_OWNER)
    });
    let request = net.request(COORDINATOR, write);
    assert_eq!(net.answer(COORDINATOR, request), None);
    request
}

/// Lets the other owner refuse the copy that was held back.
fn refuse(net: &mut Net, refusal: Refusal) {
    let Some(Message::Eventual(
        EventualMessage::Store { correlation, .. }
        | EventualMessage::StoreBatch { correlation, .. },
    )) = net.held.pop().map(|envelope| envelope.message)
    else {
        panic!("no copy was held back");
    };
    let answer = EventualMessage::Stored { correlation, refused: Some(refusal) };
    net.inject(OTHER_OWNER, COORDINATOR, Message::Eventual(answer));
}

#[test]
fn a_write_asks_the_straggler_once_the_other_owner_refuses() {
    for write in writes() {
        for refusal in [Refusal::Full, Refusal::Busy, Refusal::Unreadable] {
            let mut net = with_straggler();
            let request = begin(&mut net, write.clone());
            refuse(&mut net, refusal);
            assert!(is_written(net.answer(COORDINATOR, request)), "{refusal:?}: {write:?}");
        }
    }
}

#[test]
fn a_write_asks_the_straggler_once_the_link_to_the_other_owner_is_lost() {
    for write in writes() {
        let mut net = with_straggler();
        let request = begin(&mut net, write.clone());
        net.unlink(COORDINATOR, OTHER_OWNER);
        net.run(0);
        assert!(is_written(net.answer(COORDINATOR, request)), "{write:?}");
    }
}

#[test]
fn a_refused_write_does_not_wait_for_an_owner_that_is_down() {
    for write in writes() {
        let mut net = Net::cluster(3);
        net.crash(STRAGGLER);
        let request = begin(&mut net, write);
        refuse(&mut net, Refusal::Full);
        let refused = Err(RequestError::Unknown(Unknown::ReplicasRefused));
        assert_eq!(net.answer(COORDINATOR, request), Some(&refused));
    }
}

/// Otherwise, every write would reach the straggler after a refusal, however far behind that is.
#[test]
fn writes_are_held_back_for_the_straggler_while_the_other_owner_is_full() {
    let mut net = Net::cluster(3);
    net.disk(OTHER_OWNER).limit(Some(0));
    // The log has reserved some room before.
    while !net.view(OTHER_OWNER).storage.full {
        net.write(COORDINATOR, put("k", &"v".repeat(64 << 10)));
    }
    net.handle(COORDINATOR, Input::Congested { peer: id(STRAGGLER), congested: true });
    net.run(6_000);

    assert_eq!(net.ask(COORDINATOR, put("k", "w")), Err(RequestError::Busy));
}
