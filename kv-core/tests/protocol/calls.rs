//! Requests of clients and operators, what their answers say, and the messages that they cause.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use kv_core::model::causality::CausalContext;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::raft::RaftMessage;
use kv_core::model::message::{Envelope, Lane, Message};
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::{Basis, EventualReply, EventualRequest, QuorumOptions};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::primitives::codec;

use super::net::{Answer, Net, id};

pub(crate) fn put(key: &str, value: &str) -> Request {
    put_with(key, value.as_bytes().to_vec(), Basis::ReadFirst)
}

pub(crate) fn put_with(key: &str, value: Vec<u8>, basis: Basis) -> Request {
    let key = key.to_owned().into();
    let options = QuorumOptions::default();
    Request::Eventual(EventualRequest::Put { key, value: value.into(), basis, options })
}

pub(crate) fn get(key: &str) -> Request {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Request::Eventual(EventualRequest::Get { key, options: QuorumOptions::default() })
}

pub(crate) fn delete(key: &str) -> Request {
    let key = key.to_owned().into();
    let basis = Basis::ReadFirst;
    Request::Eventual(EventualRequest::Delete { key, basis, options: QuorumOptions::default() })
}

pub(crate) fn causal(key: &str, access: Access, context: CausalContext) -> Request {
    let request = CausalRequest::Key { key: key.to_owned().into(), access, context };
    Request::Causal { request, timeout: None }
}

pub(crate) fn with(mut request: Request, set: impl FnOnce(&mut QuorumOptions)) -> Request {
    if let Request::Eventual(EventualRequest::Put { options, .. })
    | Request::Eventual(EventualRequest::Get { options, .. }) = &mut request
    {
        set(options);
    }
    request
}

pub(crate) fn with_quorums(request: Request, read: Option<u32>, write: Option<u32>) -> Request {
    with(request, |options| (options.read_quorum, options.write_quorum) = (read, write))
}

pub(crate) fn set(changes: &[(Setting, u64)]) -> Request {
    Request::Admin(AdminRequest::Set { changes: changes.to_vec() })
}

pub(crate) fn add_peer(index: usize) -> Request {
    Request::Admin(AdminRequest::AddPeer { peer: id(index) })
}

pub(crate) fn remove(index: usize) -> Request {
    Request::Admin(AdminRequest::RemoveMember { node: id(index), force: false })
}

/// The values of a read, newest first.
pub(crate) fn values(answer: &Answer) -> Vec<String> {
    match answer {
        Ok(Reply::Eventual(EventualReply::Read { values, .. })) => {
            values.iter().map(|value| String::from_utf8_lossy(&value.value).into_owned()).collect()
        }
        other => panic!("expected a read, got {other:?}"),
    }
}

/// Writes a value to the keys k0, k1 and so on, and returns them.
pub(crate) fn write_keys(net: &mut Net, node: usize, count: u32, value: &str) -> Vec<String> {
    let keys = (0..count).map(|number| format!("k{number}"));
    keys.inspect(|key| net.write(node, put(key, value))).collect()
}

pub(crate) fn is_written(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Ok(Reply::Eventual(EventualReply::Written { .. }))))
}

/// Whether an envelope has such a message of Raft.
pub(crate) fn has_raft(envelope: &Envelope, is_such: impl Fn(&RaftMessage) -> bool) -> bool {
    matches!(&envelope.message, Message::Raft(messages) if messages.iter().any(is_such))
}

pub(crate) fn is_store(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Eventual(EventualMessage::Store { .. }))
}

pub(crate) fn is_fetch(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Eventual(EventualMessage::Fetch { .. }))
}

pub(crate) fn is_fetched(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Eventual(EventualMessage::Fetched { .. }))
}

pub(crate) fn is_hand_off(envelope: &Envelope) -> bool {
    matches!(
        envelope.message,
        Message::Eventual(EventualMessage::HandOff { .. } | EventualMessage::Compare { .. })
    )
}

/// Counts the bytes of all messages that may carry keys or values from now on.
pub(crate) fn count_bytes(net: &mut Net) -> Rc<Cell<usize>> {
    let bytes = Rc::new(Cell::new(0));
    let counter = Rc::clone(&bytes);
    net.hold(move |envelope| {
        if envelope.message.lane() == Lane::Bulk {
            counter.set(counter.get() + codec::encode(&envelope.message).len());
        }
        false
    });
    bytes
}
