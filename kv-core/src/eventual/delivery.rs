//! Sends the outcome of a request to whoever waits for it, once the log is durable as far as it depends on that.

use alloc::boxed::Box;

use super::{Env, Outcome};
use crate::model::id::{LogPosition, PartitionId};
use crate::model::message::Message;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::Reply;
use crate::model::time::Mono;
use crate::requests::Origin;

/// Sends an answer to a client or another node.
pub(super) fn deliver(
    env: &mut Env<'_>,
    origin: Origin,
    partition: Option<PartitionId>,
    after: LogPosition,
    result: Outcome,
) {
    match origin {
        Origin::Client(id) => env.out.reply(id, after, result.map(Reply::Eventual)),
        Origin::Peer(node, correlation) => {
            let result = result.map(Box::new);
            let message = Message::Eventual(EventualMessage::Forwarded { correlation, result });
            env.out.send(node, partition, after, message);
        }
        Origin::Batch { .. } | Origin::Nobody => {}
    }
}

/// Like [`deliver`], for a request that has been under way and times out at `deadline`.
pub(super) fn deliver_by(
    env: &mut Env<'_>,
    origin: Origin,
    partition: Option<PartitionId>,
    (after, deadline): (LogPosition, Mono),
    result: Outcome,
) {
    if let Origin::Client(id) = origin {
        env.out.limit_wait(id, after, deadline, env.settings);
    }
    deliver(env, origin, partition, after, result);
}
