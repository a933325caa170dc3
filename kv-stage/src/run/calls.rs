//! Lets an application use a simulated cluster through the JavaScript client, in place of the HTTP API of real nodes.
//!
//! The application sends numbered *calls*, such as a put, and collects *notices*, such as a reply or a watch event.
//! [`Calls::begin`] passes a call to its node, and [`Calls::follow`] looks for outcomes as simulated time passes.
//!
//! [`parse`] turns a call into a request of the core, and [`replies`] turns the outcome into a notice. A [`watch`]
//! sends many requests. Failover, contexts and sessions are the job of the application's client.

mod parse;
mod replies;
mod watch;

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::request::Request;
use kv_sim::{ActionRefused, World};

pub(crate) use self::parse::ApplicationCall;
use self::parse::Task;
use self::replies::Failure;
use self::watch::Watch;
use super::cluster::{Cluster, send};
use crate::notice::{CallReply, Notice, NoticeBody};
use crate::scene::State;

/// The calls of one application, and the notices that it has not collected yet.
#[derive(Clone, Default)]
pub(crate) struct Calls {
    /// The calls that have not ended, by the numbers that the application has given them.
    open: BTreeMap<u64, OpenCall>,
    notices: Vec<Notice>,
    has_begun: bool,
}

/// A call that has not ended.
#[derive(Clone)]
struct OpenCall {
    node: u16,
    awaited: Awaited,
}

/// What an open call waits for.
#[derive(Clone)]
enum Awaited {
    /// A health check, which succeeds as soon as the node runs and is not paused.
    Health,
    /// The outcome of a request for `key`. The simulator has given the request its `number`.
    Answer { number: usize, key: Bytes },
    /// The next event of a watch.
    Events(Box<Watch>),
}

impl Calls {
    /// Passes a call to its node. A call that cannot begin gets its notice at once.
    pub(crate) fn begin(&mut self, world: &mut World, call: &ApplicationCall) {
        let ApplicationCall { number, node, task } = call.clone();
        // A call ends any open call with the same number. That is all that a cancellation needs.
        self.open.remove(&number);
        self.has_begun = true;

        let begun = match task {
            Task::Cancel => return,
            _ if node >= world.nodes() || !world.is_up(node) => {
                let body = NoticeBody::Down { was_sent: false };
                self.notices.push(Notice { call: number, body });
                return;
            }
            // `parse` has already found the call invalid.
            Task::Refused(failure) => Err(failure),
            Task::Health => Ok(Awaited::Health),
            Task::Request { request, key } => {
                ask(world, node, request).map(|number| Awaited::Answer { number, key })
            }
            Task::Watch(wanted) => {
                Watch::open(world, node, wanted).map(|watch| Awaited::Events(Box::new(watch)))
            }
        };

        match begun {
            Ok(awaited) => {
                self.open.insert(number, OpenCall { node, awaited });
            }
            Err(failure) => self.notices.push(Notice { call: number, body: failure.into() }),
        }
    }

    /// Lets each open call go on. Returns whether that has brought a new notice.
    pub(crate) fn follow(&mut self, cluster: &mut Cluster) -> bool {
        let count_before = self.notices.len();

        self.open.retain(|&call, open| {
            while let Some(body) = open.next_notice(cluster) {
                // Only an event of a watch leaves its call open.
                let has_ended = !matches!(body, NoticeBody::Event { .. });
                self.notices.push(Notice { call, body });
                if has_ended {
                    return false;
                }
            }
            true
        });

        self.notices.len() > count_before
    }

    /// Whether an application has made any call.
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }
}

impl OpenCall {
    /// Lets the call go on up to its next notice. Returns `None` if the call has to wait.
    fn next_notice(&mut self, cluster: &mut Cluster) -> Option<NoticeBody> {
        // A real node ends its process when it halts, so a halted node counts as down.
        if !cluster.world.is_up(self.node) || cluster.state(self.node) == State::Halted {
            return Some(NoticeBody::Down { was_sent: true });
        }
        if cluster.world.is_paused(self.node) {
            return None;
        }

        match &mut self.awaited {
            Awaited::Health => Some(NoticeBody::Reply { reply: CallReply::default() }),
            Awaited::Answer { number, key } => {
                let outcome = cluster.world.answer(*number)?.clone();
                Some(match replies::convert(key, outcome) {
                    Ok(reply) => NoticeBody::Reply { reply },
                    Err(failure) => failure.into(),
                })
            }
            Awaited::Events(watch) => match watch.next_event(&mut cluster.world) {
                Ok(event) => event,
                Err(failure) => Some(failure.into()),
            },
        }
    }
}

/// Like [`send`], for the request of a call.
fn ask(world: &mut World, node: u16, request: Box<Request>) -> Result<usize, Failure> {
    if matches!(*request, Request::Strong { .. }) && world.config().shards != 1 {
        let message = "calls need a cluster with one shard of strong; nothing was changed";
        return Err(Failure::new(Code::InvalidRequest, message));
    }

    send(world, node, *request).map_err(|ActionRefused(reason)| {
        Failure::new(Code::InvalidRequest, format!("nothing was changed, because {reason}"))
    })
}
