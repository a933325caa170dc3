//! Lists the keys that a request or message of the causal keyspace will look up.
//!
//! A node never waits for its disk while it handles an input. So it first fetches these keys in the background, and
//! holds the request or message until they are in memory.

use bytes::Bytes;

use crate::model::message::Message;
use crate::model::message::causal::CausalMessage;
use crate::model::request::Request;
use crate::model::request::causal::{Access, CausalRequest};
use crate::requests::Work;

/// Calls `visit` with each key of this keyspace that a request or message names, and with the size of what is to be
/// written under that key, in bytes.
pub(crate) fn visit(work: &Work, mut visit: impl FnMut(&Bytes, usize)) {
    let request = match work {
        Work::Call(call) if let Request::Causal { request, .. } = &*call.request => request,
        Work::Message { message: Message::Causal(message), .. } => match message {
            CausalMessage::Forward { request, .. } => request,
            CausalMessage::Updates(updates)
            | CausalMessage::Page { updates, .. }
            | CausalMessage::PageWithKeys { updates, .. } => {
                for update in updates {
                    visit(&update.key, update.bytes() as usize);
                }
                return;
            }
            _ => return,
        },
        _ => return,
    };

    if let CausalRequest::Key { key, access, .. } = request {
        let bytes = match access {
            Access::Put(value) => value.len(),
            Access::Get | Access::Delete => 0,
        };
        visit(key, bytes);
    }
}
