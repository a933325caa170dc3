//! The keys that a request or message looks up, so that the node can fetch them before it begins.

use bytes::Bytes;

use crate::model::message::Message;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Versions};
use crate::model::request::Request;
use crate::model::request::eventual::EventualRequest;
use crate::requests::Work;

/// Visits each key of this keyspace, with the bytes of the values that the work brings for it.
pub(crate) fn visit(work: &Work, mut visit: impl FnMut(&Bytes, usize)) {
    match work {
        Work::Call(call) if let Request::Eventual(it) = &*call.request => visit_request(it, visit),
        Work::Message { message: Message::Eventual(message), .. } => match message {
            EventualMessage::Forward { request, .. } => visit_request(request, visit),
            EventualMessage::Fetch { key, .. } => visit(key, 0),
            EventualMessage::Store { key, object, .. } => visit(key, object.value_bytes()),
            EventualMessage::StoreBatch { objects, .. }
            | EventualMessage::HandOff { objects, .. }
            | EventualMessage::AntiEntropy(
                AntiEntropy::Objects(objects)
                | AntiEntropy::Versions(Versions { objects, covers: None, .. }),
            ) => objects.iter().for_each(|(key, object)| visit(key, object.value_bytes())),
            EventualMessage::AntiEntropy(AntiEntropy::Missing { keys, .. }) => {
                keys.iter().for_each(|key| visit(key, 0))
            }
            _ => {}
        },
        _ => {}
    }
}

fn visit_request(request: &EventualRequest, mut visit: impl FnMut(&Bytes, usize)) {
    match request {
        EventualRequest::Get { key, .. } | EventualRequest::Delete { key, .. } => visit(key, 0),
        EventualRequest::Put { key, value, .. } => visit(key, value.len()),
        EventualRequest::Batch { writes, .. } => {
            writes.iter().for_each(|it| visit(&it.key, it.value.as_ref().map_or(0, Bytes::len)));
        }
        EventualRequest::Watch(_) | EventualRequest::Scan(_) => {}
    }
}
