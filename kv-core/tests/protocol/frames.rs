//! Messages that arrive together: their writes share a record in the log, and a confirmation.

use std::cell::RefCell;
use std::rc::Rc;

use kv_core::model::message::Message;
use kv_core::model::message::eventual::EventualMessage;

use super::calls::{get, is_store, is_written, put, values, with_quorums};
use super::net::{Net, id};

/// Writes these keys through n1, and lets the copies reach n2 in one frame. Returns how many writes each of the
/// confirmations of n2 was for.
fn confirmations(net: &mut Net, keys: &[&str]) -> Vec<usize> {
    let sizes = Rc::new(RefCell::new(Vec::new()));
    let noted = Rc::clone(&sizes);
    net.hold(move |envelope| {
        noted.borrow_mut().extend(match &envelope.message {
            _ if envelope.from != id(1) => None,
            Message::Eventual(EventualMessage::Stored { .. }) => Some(1),
            Message::Eventual(EventualMessage::StoredAll { correlations }) => {
                Some(correlations.len())
            }
            _ => None,
        });
        is_store(envelope)
    });
    let write = |(number, key): (usize, &&str)| {
        net.request(0, with_quorums(put(key, &number.to_string()), Some(1), Some(2)))
    };
    let writes: Vec<_> = keys.iter().enumerate().map(write).collect();
    net.run(0);
    assert!(writes.iter().all(|write| net.answer(0, *write).is_none()));
    net.release_together(1);
    net.run(0);
    assert!(writes.iter().all(|write| is_written(net.answer(0, *write))));
    let mut sizes = sizes.take();
    sizes.sort_unstable();
    sizes
}

#[test]
fn the_writes_of_a_frame_get_one_confirmation_and_survive_a_crash() {
    let mut net = Net::cluster(3);
    assert_eq!(confirmations(&mut net, &["a", "b", "c"]), [3]);
    net.lose_held();
    net.crash(1);
    net.start(1);
    assert!([b"a", b"b", b"c"].iter().all(|key| net.object(1, *key).is_some()));
}

#[test]
fn two_writes_of_one_key_in_a_frame_are_merged() {
    let mut net = Net::cluster(3);
    assert_eq!(confirmations(&mut net, &["a", "b", "a"]), [1, 2]);
    assert_eq!(net.object(1, b"a"), net.object(0, b"a"));
    net.lose_held();
    assert_eq!(values(&net.ask(1, get("a"))), ["2"]);
}
