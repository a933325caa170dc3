//! Clients that use the context of their own last write.

use kv_core::model::request::Reply;
use kv_core::model::request::eventual::{Basis, EventualReply};
use kv_core::model::version::Context;

use super::calls::{get, put_with, values};
use super::net::Net;

/// Two clients write in turn, always through another node, and never read. Neither has seen the values of the
/// other, so one value of each remains, however often they write.
#[test]
fn a_write_replaces_the_last_write_of_its_client() {
    for nodes in [1, 3] {
        let mut net = Net::cluster(nodes);
        let mut seen = [Context::default(), Context::default()];
        for number in 0..150 {
            for (client, seen) in seen.iter_mut().enumerate() {
                let value = format!("{client}.{number}").into_bytes();
                let basis = Basis::Context(seen.clone());
                let answer = net.ask((number + client) % nodes, put_with("k", value, basis));
                let Ok(Reply::Eventual(EventualReply::Written { context, siblings, .. })) = answer
                else {
                    panic!("write {number} of client {client}: {answer:?}");
                };
                assert!(siblings <= 2, "{siblings} siblings after write {number}");
                *seen = Context::from_text(&context.to_text()).expect("the context can be parsed");
            }
        }
        assert_eq!(values(&net.ask(0, get("k"))), ["1.149", "0.149"]);
    }
}
