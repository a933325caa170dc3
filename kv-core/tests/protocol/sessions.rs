//! Sessions of the `strong` keyspace: honest repetitions, reused numbers, large answers and many clients.

use kv_core::io::{Founding, Input};
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Code, Invalid, RequestError, Unavailable};
use kv_core::model::id::{Index, RequestId, ShardId};
use kv_core::model::request::strong::{
    Action, Condition, Detail, Freshness, Scope, Session, SessionSeq, Step, StrongReply,
    StrongRequest, Transaction, WriteOperation,
};
use kv_core::model::request::{Reply, ReplyLimit, Request};

use super::net::{Answer, Net, id};
use super::strong::{bytes, get, leader, put, put_operation, strong, value, written};

fn open_request() -> Request {
    strong(StrongRequest::OpenSession { shard: ShardId(0) })
}

pub(crate) fn open_session(net: &mut Net, node: usize) -> Session {
    match net.ask(node, open_request()) {
        Ok(Reply::Strong(StrongReply::Session(name))) => Session(vec![name]),
        other => panic!("expected a session, got {other:?}"),
    }
}

fn numbered(session: &Session, seq: u64) -> SessionSeq {
    SessionSeq { session: session.clone(), seq, acknowledged: 0 }
}

fn batch(operations: Vec<WriteOperation>, number: SessionSeq) -> Request {
    strong(StrongRequest::Write { operations, session: Some(number) })
}

pub(crate) fn put_in_session(key: &str, value: &str, session: &Session, seq: u64) -> Request {
    batch(vec![put_operation(key, value)], numbered(session, seq))
}

/// A transaction that deletes a key, and returns its value.
fn take(key: &str, number: SessionSeq) -> Request {
    let step = Step::Delete { keys: KeyRange::of_key(&bytes(key)), previous: Detail::Values };
    strong(StrongRequest::Transact {
        transaction: Transaction(vec![step]),
        scope: Scope::ALL,
        session: Some(number),
        freshness: Freshness::Linearizable,
    })
}

/// Sends a request from a shell that has reserved only 4 KiB for the reply.
fn request_with_little_memory(net: &mut Net, node: usize, request: Request) -> RequestId {
    let id = RequestId(u64::MAX);
    let input = Input::Request {
        id,
        caller: kv_core::Caller::Node,
        request: Box::new(request),
        reply_limit: ReplyLimit(4 << 10),
    };
    net.handle(node, input);
    id
}

fn is_reused_number(answer: &Answer) -> bool {
    matches!(answer, Err(RequestError::Invalid(Invalid::ReusedSeq { .. })))
}

fn is_too_large(answer: &Answer) -> bool {
    matches!(answer, Err(RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })))
}

#[test]
fn a_write_in_a_session_is_carried_out_once() {
    let mut net = Net::cluster(3);
    let session = open_session(&mut net, 1);
    let first = written(&mut net, 1, put_in_session("k", "1", &session, 1));
    written(&mut net, 2, put("k", "2"));
    assert_eq!(written(&mut net, 0, put_in_session("k", "1", &session, 1)), first);
    assert_eq!(value(&mut net, 0, get("k")).as_deref(), Some("2"));
    let unknown = Session(vec![Index(999)]);
    net.assert_conflict(0, put_in_session("k", "3", &unknown, 1));
}

#[test]
fn a_used_number_is_refused_for_every_other_request() {
    let mut net = Net::cluster(3);
    let session = open_session(&mut net, 0);
    let number = numbered(&session, 1);
    let original = put_operation("a", "1");
    let changed = |operation| batch(vec![operation], number.clone());
    let first = written(&mut net, 0, changed(original.clone()));

    let others = [
        changed(put_operation("b", "1")),
        changed(put_operation("a", "2")),
        changed(WriteOperation { action: Action::Delete, ..original.clone() }),
        changed(WriteOperation { condition: Condition::Absent, ..original.clone() }),
        batch(vec![original.clone(), put_operation("b", "1")], number.clone()),
        take("a", number.clone()),
    ];
    for node in 0..3 {
        net.restart(node);
        net.run(5_000);
        for other in &others {
            let answer = net.ask(node, other.clone());
            assert!(is_reused_number(&answer), "{other:?} ends with {answer:?}");
        }
        assert_eq!(written(&mut net, node, changed(original.clone())), first);
    }
    assert_eq!(value(&mut net, 0, get("a")).as_deref(), Some("1"));
    assert_eq!(value(&mut net, 0, get("b")), None);
}

#[test]
fn of_two_open_requests_with_one_number_only_one_is_confirmed() {
    let mut net = Net::cluster(3);
    let session = open_session(&mut net, 0);
    net.hold(|envelope| envelope.message.name().starts_with("raft"));
    let requests = [(1, "a"), (2, "b")]
        .map(|(node, key)| (node, key, net.request(node, put_in_session(key, "v", &session, 1))));
    net.run(10);
    net.release();

    let mut confirmed = 0;
    for (node, key, request) in requests {
        let answer = net.await_answer(node, request);
        assert!(answer.is_ok() || is_reused_number(&answer), "{answer:?}");
        assert_eq!(answer.is_ok(), value(&mut net, node, get(key)).is_some(), "{key}");
        confirmed += u32::from(answer.is_ok());
    }
    assert_eq!(confirmed, 1);
}

#[test]
fn a_large_answer_is_remembered_until_it_is_acknowledged() {
    let mut net = Net::cluster(1);
    let session = open_session(&mut net, 0);
    let large = "x".repeat(1_100_000);
    written(&mut net, 0, put("k", &large));
    let first = net.ask(0, take("k", numbered(&session, 1))).unwrap();
    assert!(first.bytes() > large.len() as u64);

    // The new members get the answer with their copy of the shard.
    written(&mut net, 0, put("k", "later"));
    net.add(Founding::Join);
    net.join(20_000);
    net.crash(0);
    net.run(10_000);
    let again = net.ask(1, take("k", numbered(&session, 1)));
    assert!(again == Ok(first), "the answer differs: {:?}", again.err());
    assert_eq!(value(&mut net, 2, get("k")).as_deref(), Some("later"));

    let request = request_with_little_memory(&mut net, 1, take("k", numbered(&session, 1)));
    assert!(is_too_large(&net.await_answer(1, request)));

    let next = SessionSeq { acknowledged: 1, ..numbered(&session, 2) };
    net.ask(1, take("k", next)).unwrap();
    let refused = net.ask(1, take("k", numbered(&session, 1))).unwrap_err();
    assert_eq!(refused.code(), Code::AlreadyAcknowledged);
}

/// Otherwise, the shell would never learn that it must reserve more memory, and try again.
#[test]
fn a_refusal_over_a_slow_link_is_no_unknown_outcome() {
    let mut net = Net::cluster(3);
    let session = open_session(&mut net, 0);
    written(&mut net, 0, put("k", &"x".repeat(5_000)));
    let leader = leader(&net);
    let follower = (leader + 1) % 3;

    net.hold(move |sent| sent.from == id(leader) && sent.message.name() == "strong_answer");
    let request = request_with_little_memory(&mut net, follower, take("k", numbered(&session, 1)));
    net.run(600);
    assert_eq!(net.held.len(), 2, "the first attempt is overdue, and was repeated");
    net.release();
    let answer = net.await_answer(follower, request);
    assert!(is_too_large(&answer), "{answer:?}");
}

#[test]
#[ignore = "slow"]
fn a_new_session_replaces_an_unused_one() {
    let mut net = Net::cluster(1);
    let idle = open_session(&mut net, 0);
    let first = written(&mut net, 0, put_in_session("idle", "v", &idle, 1));
    let unused = open_session(&mut net, 0);
    let busy = open_session(&mut net, 0);

    for seq in 1..=11 {
        let requests: Vec<_> = (0..1_000).map(|_| net.request(0, open_request())).collect();
        net.run(100);
        for request in requests {
            let answer = net.answer(0, request);
            assert!(matches!(answer, Some(Ok(_))), "{answer:?}");
        }
        written(&mut net, 0, put_in_session("busy", "v", &busy, seq));
    }
    assert_eq!(written(&mut net, 0, put_in_session("idle", "v", &idle, 1)), first);
    let refused = net.ask(0, put_in_session("unused", "v", &unused, 1)).unwrap_err();
    assert_eq!(refused.code(), Code::SessionExpired);
}
