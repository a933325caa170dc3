//! Clients that send contexts.

use bytes::Bytes;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::message::Message;
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{Basis, EventualReply, EventualRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::version::Context;

use super::calls::{causal, get, put_with, values};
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

#[test]
fn a_read_shows_a_concurrent_delete_until_a_write_has_seen_it() {
    let mut net = Net::cluster(3);
    let read = |net: &mut Net| match net.ask(1, get("k")) {
        Ok(Reply::Eventual(EventualReply::Read { has_concurrent_delete, context, .. })) => {
            (has_concurrent_delete, Basis::Context(context))
        }
        other => panic!("{other:?}"),
    };
    net.write(0, put_with("k", "first".into(), Basis::ReadFirst));
    let (_, basis) = read(&mut net);
    let (key, options) = ("k".into(), Default::default());
    net.write(0, EventualRequest::Delete { key, basis: basis.clone(), options }.into());
    assert!(!read(&mut net).0, "the key is simply absent");
    net.write(2, put_with("k", "concurrent".into(), basis));
    let (has_delete, basis) = read(&mut net);
    assert!(has_delete);
    net.write(2, put_with("k", "later".into(), basis));
    assert!(!read(&mut net).0);
}

fn write(
    net: &mut Net,
    node: usize,
    key: &str,
    access: Access,
    context: CausalContext,
) -> CausalContext {
    match net.ask(node, causal(key, access, context)) {
        Ok(Reply::Causal(CausalReply::Key(reply))) => reply.context,
        other => panic!("{other:?}"),
    }
}

/// Lists all keys through a node, one on each page.
fn list(
    net: &mut Net,
    node: usize,
    context: &mut CausalContext,
) -> Result<Vec<Bytes>, RequestError> {
    let (mut start, mut keys) = (Cursor::default(), Vec::new());
    while start.partition < PARTITIONS {
        let scan = CausalScan { start, limit: 1, ..CausalScan::default() };
        let request = CausalRequest::ScanAfter(scan, context.clone());
        let reply = net.ask(node, Request::Causal { request, timeout: None })?;
        let Reply::Causal(CausalReply::PageAfter(page, seen)) = reply else { panic!("{reply:?}") };
        keys.extend(page.records.into_iter().map(|(key, _)| key));
        (start, *context) = (page.next, seen);
    }
    keys.sort();
    Ok(keys)
}

#[test]
fn a_causal_scan_waits_for_its_context_and_returns_what_it_has_shown() {
    for access in [Access::Put("v".into()), Access::Delete] {
        let mut net = Net::cluster(3);
        for key in ["a", "b"] {
            write(&mut net, 0, key, Access::Put("old".into()), CausalContext::default());
        }
        net.run(2_000);
        net.hold(|it| {
            matches!(it.message, Message::Causal(CausalMessage::Updates(_) | CausalMessage::Behind))
        });
        let expected = if access == Access::Delete { &["a"][..] } else { &["a", "b"] };
        let writer = write(&mut net, 0, "b", access, CausalContext::default());
        let mut reader = CausalContext::default();
        assert_eq!(list(&mut net, 0, &mut reader).unwrap(), expected);
        for mut context in [writer, reader.clone()] {
            assert_eq!(
                list(&mut net, 2, &mut context),
                Err(Unavailable::DependenciesMissing.into())
            );
        }
        net.release();
        assert_eq!(list(&mut net, 2, &mut reader).unwrap(), expected);
    }
}
