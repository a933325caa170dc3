//! The requests and messages of `eventual`, `causal`, backups and joins that wait for the disk.
//!
//! To the keyspace, such an input looks as if the network had delayed it, and one that waits too long as if it was lost.
//! A client is told that the node is busy. Inputs for other keys do not wait. `strong` waits inside its shards instead,
//! because only they know which replica reads a key.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use smallvec::SmallVec;

use super::access::Call;
use crate::causal::stored::version_key;
use crate::eventual::object_key;
use crate::io::outbox::Outbox;
use crate::model::error::RequestError;
use crate::model::event::DropReason;
use crate::model::id::{ClusterId, NodeId, PrefetchId, Replica, RequestId};
use crate::model::memory;
use crate::model::message::Message;
use crate::model::message::causal::CausalMessage;
use crate::model::message::cluster::ClusterMessage;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Versions};
use crate::model::message::eventual::scan::Scanning;
use crate::model::message::export::ExportMessage;
use crate::model::request::Request;
use crate::model::request::admin::AdminRequest;
use crate::model::request::causal::{Access, CausalRequest};
use crate::model::request::eventual::EventualRequest;
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::model::version::Object;
use crate::storage::disk::Disk;
use crate::storage::pinned_snapshots;
use crate::storage::{Key, Store, Waits};

/// The most inputs that wait.
pub(super) const WAITING_MAX: usize = 4_096;

/// An input that has passed all checks.
#[derive(Clone, Debug)]
pub(super) enum Work {
    Call(Call),
    Message { cluster: Option<ClusterId>, sender: Replica, message: Message },
}

/// How an input has waited so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub waits: Waits,
    /// `None` before its first wait.
    deadline: Option<Mono>,
}

#[derive(Clone, Debug)]
struct Waiting {
    work: Box<Work>,
    waits: Waits,
    deadline: Mono,
    bytes: u64,
}

pub(super) struct Env<'a> {
    pub now: Mono,
    pub layout: &'a Layout,
    pub settings: &'a Settings,
    pub store: &'a mut Store,
    pub disk: &'a dyn Disk,
    pub out: &'a mut Outbox,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ColdInputs {
    waiting: BTreeMap<PrefetchId, Vec<Waiting>>,
    len: usize,
    bytes: u64,
    /// No input times out before this.
    next_deadline: Option<Mono>,
}

impl ColdInputs {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.next_deadline
    }

    /// Returns an input if the blocks of its keys are at hand. Otherwise it waits.
    pub(super) fn admit(&mut self, env: &mut Env<'_>, work: Work) -> Option<Work> {
        let mut progress = Progress::default();
        if work.prefetch(env, &mut progress.waits).is_none() {
            return Some(work);
        }
        self.put_aside(env, work, progress);
        None
    }

    /// Lets an input wait, if it awaits a read. It is given up if too many do.
    pub(super) fn put_aside(&mut self, env: &mut Env<'_>, mut work: Work, progress: Progress) {
        let Progress { waits, deadline } = progress;
        let Some(read) = waits.awaited() else { return };
        let is_full =
            WAITING_MAX <= self.len || env.settings.share(memory::COLD_INPUTS) as u64 <= self.bytes;
        // A backup reads one page at a time, and would fail without it.
        if is_full && !work.is_export() {
            return work.give_up(env.out);
        }
        let usual = match work.is_export() {
            true => pinned_snapshots::TIMEOUT,
            false => env.settings.span(Setting::RequestTimeoutMs),
        };
        let deadline =
            deadline.unwrap_or_else(|| env.now + work.timeout(usual).map_or(usual, |it| *it));
        let mut bytes = 0;
        work.visit(|_, key, value_bytes| bytes += (key.len() + value_bytes) as u64);
        self.insert(read, Waiting { work: Box::new(work), waits, deadline, bytes });
    }

    /// Returns the inputs that can be handled now that a read has ended, each with the time that it has left.
    pub(super) fn on_prefetched(
        &mut self,
        env: &mut Env<'_>,
        read: PrefetchId,
    ) -> Vec<(Work, Progress)> {
        let mut ready = Vec::new();
        for mut waiting in self.waiting.remove(&read).unwrap_or_default() {
            (self.len, self.bytes) = (self.len - 1, self.bytes - waiting.bytes);
            if waiting.deadline <= env.now {
                waiting.work.give_up(env.out);
            } else if let Some(next) = waiting.work.prefetch(env, &mut waiting.waits) {
                self.insert(next, waiting);
            } else {
                let progress = Progress { waits: waiting.waits, deadline: Some(waiting.deadline) };
                ready.push((waiting.resume(env.now), progress));
            }
        }
        self.next_deadline.take_if(|_| self.len == 0);
        ready
    }

    pub(super) fn on_timer(&mut self, now: Mono, out: &mut Outbox) {
        if self.next_deadline.is_some_and(|deadline| deadline <= now) {
            self.take(|it| it.deadline <= now).into_iter().for_each(|it| it.work.give_up(out));
        }
    }

    /// Gives the requests of clients back that `is_wanted` chooses, each with the time that it has left.
    pub(super) fn take_calls(
        &mut self,
        now: Mono,
        is_wanted: impl Fn(RequestId) -> bool,
    ) -> Vec<Call> {
        let taken = self.take(|it| matches!(&*it.work, Work::Call(call) if is_wanted(call.id)));
        let call = |waiting: Waiting| match waiting.resume(now) {
            Work::Call(call) => Some(call),
            Work::Message { .. } => None,
        };
        taken.into_iter().filter_map(call).collect()
    }

    /// Drops the messages of a peer, like those that were still on the link.
    pub(super) fn on_link_down(&mut self, peer: NodeId) {
        self.take(|it| matches!(*it.work, Work::Message { sender, .. } if sender.node == peer));
    }

    /// Ends all waits, because the node halts or is no longer a member.
    pub(super) fn give_up_all(&mut self, out: &mut Outbox) {
        self.take(|_| true).into_iter().for_each(|it| it.work.give_up(out));
    }

    fn insert(&mut self, read: PrefetchId, waiting: Waiting) {
        (self.len, self.bytes) = (self.len + 1, self.bytes + waiting.bytes);
        self.next_deadline = earliest(self.next_deadline, Some(waiting.deadline));
        self.waiting.entry(read).or_default().push(waiting);
    }

    fn take(&mut self, is_taken: impl Fn(&Waiting) -> bool) -> Vec<Waiting> {
        let mut taken = Vec::new();
        self.waiting.retain(|_, inputs| {
            taken.extend(inputs.extract_if(.., |it| is_taken(it)));
            !inputs.is_empty()
        });
        self.len -= taken.len();
        self.bytes -= taken.iter().map(|it| it.bytes).sum::<u64>();
        self.next_deadline = self.waiting.values().flatten().map(|it| it.deadline).min();
        taken
    }
}

impl Waiting {
    fn resume(mut self, now: Mono) -> Work {
        let left = self.deadline - now;
        if let Some(timeout) = self.work.timeout(left) {
            *timeout = left;
        }
        *self.work
    }
}

#[derive(Clone, Copy)]
enum Space {
    Eventual,
    Causal,
}

impl Work {
    /// Whether it reads a range of keys. Only its part can then find out whether it must wait.
    pub(super) fn reads_range(&self) -> bool {
        let Self::Message { message, .. } = self else { return self.is_export() };
        matches!(
            message,
            Message::Export(ExportMessage::Read { .. })
                | Message::Causal(CausalMessage::Copy { .. } | CausalMessage::Page { .. })
                | Message::Eventual(
                    EventualMessage::Scanning(Scanning::Scan { .. })
                        | EventualMessage::HandOffClock { .. }
                        | EventualMessage::AntiEntropy(AntiEntropy::Versions(Versions {
                            covers: Some(_),
                            ..
                        }))
                )
        )
    }

    /// Whether it may take the node from its cluster to another one. That depends on whether the node holds keys.
    pub(super) fn may_leave(&self, mine: ClusterId) -> bool {
        match self {
            Self::Call(call) => {
                matches!(*call.request, Request::Admin(AdminRequest::AddPeer { .. }))
            }
            Self::Message { message: Message::Cluster(ClusterMessage::Adopt(it)), .. } => {
                it.cluster != mine
            }
            Self::Message { message, .. } => {
                matches!(message, Message::Cluster(ClusterMessage::Invite { .. }))
            }
        }
    }

    fn is_export(&self) -> bool {
        match self {
            Self::Call(call) => matches!(*call.request, Request::Export(_)),
            Self::Message { message, .. } => matches!(message, Message::Export(_)),
        }
    }

    fn prefetch(&self, env: &mut Env<'_>, waits: &mut Waits) -> Option<PrefetchId> {
        if !env.store.has_tables() && waits.is_first_try() {
            return None;
        }
        let mut keys = SmallVec::<[Key; 1]>::new();
        self.visit(|space, key, _| {
            keys.push(match space {
                Space::Eventual => object_key(env.layout.ring.partition_of(key), key),
                Space::Causal => version_key(key),
            });
        });
        env.store.prefetch(keys, waits, env.disk)
    }

    /// Visits each key that the input looks up, with the bytes of the values that it brings for that key.
    fn visit(&self, mut visit: impl FnMut(Space, &Bytes, usize)) {
        let message = match self {
            Self::Message { message, .. } => message,
            Self::Call(call) => {
                return match &*call.request {
                    Request::Eventual(request) => visit_eventual(request, visit),
                    Request::Causal { request, .. } => visit_causal(request, visit),
                    _ => {}
                };
            }
        };
        match message {
            Message::Eventual(EventualMessage::Forward { request, .. }) => {
                visit_eventual(request, visit);
            }
            Message::Eventual(EventualMessage::Fetch { key, .. }) => visit(Space::Eventual, key, 0),
            Message::Eventual(EventualMessage::Store { key, object, .. }) => {
                visit(Space::Eventual, key, object.value_bytes());
            }
            Message::Eventual(
                EventualMessage::StoreBatch { objects, .. }
                | EventualMessage::HandOff { objects, .. }
                | EventualMessage::AntiEntropy(
                    AntiEntropy::Objects(objects)
                    | AntiEntropy::Versions(Versions { objects, covers: None, .. }),
                ),
            ) => {
                let one = |(key, object): &(Bytes, Object)| {
                    visit(Space::Eventual, key, object.value_bytes());
                };
                objects.iter().for_each(one);
            }
            Message::Eventual(EventualMessage::AntiEntropy(AntiEntropy::Missing {
                keys, ..
            })) => {
                keys.iter().for_each(|key| visit(Space::Eventual, key, 0));
            }
            Message::Causal(CausalMessage::Forward { request, .. }) => visit_causal(request, visit),
            Message::Causal(
                CausalMessage::Updates(updates) | CausalMessage::Page { updates, .. },
            ) => updates.iter().for_each(|it| visit(Space::Causal, &it.key, it.bytes() as usize)),
            _ => {}
        }
    }

    /// How long the keyspace may take, if the input says so. A request that has no limit of its own gets the `usual` one.
    fn timeout(&mut self, usual: Micros) -> Option<&mut Micros> {
        match self {
            Self::Call(call) => match &mut *call.request {
                Request::Causal { timeout, .. } => Some(timeout.get_or_insert(usual)),
                Request::Eventual(
                    EventualRequest::Get { options, .. }
                    | EventualRequest::Put { options, .. }
                    | EventualRequest::Delete { options, .. }
                    | EventualRequest::Batch { options, .. },
                ) => Some(options.timeout.get_or_insert(usual)),
                _ => None,
            },
            Self::Message { message, .. } => match message {
                Message::Eventual(EventualMessage::Forward { timeout, .. })
                | Message::Causal(CausalMessage::Forward { timeout, .. }) => Some(timeout),
                _ => None,
            },
        }
    }

    fn give_up(&self, out: &mut Outbox) {
        match self {
            Self::Call(call) => out.refuse(call.id, RequestError::Busy),
            Self::Message { sender, .. } => out.dropped(sender.node, DropReason::SlowDisk),
        }
    }
}

fn visit_eventual(request: &EventualRequest, mut visit: impl FnMut(Space, &Bytes, usize)) {
    match request {
        EventualRequest::Get { key, .. } | EventualRequest::Delete { key, .. } => {
            visit(Space::Eventual, key, 0);
        }
        EventualRequest::Put { key, value, .. } => visit(Space::Eventual, key, value.len()),
        EventualRequest::Batch { writes, .. } => {
            for write in writes {
                visit(Space::Eventual, &write.key, write.value.as_ref().map_or(0, Bytes::len));
            }
        }
        EventualRequest::Watch(_) | EventualRequest::Scan(_) => {}
    }
}

fn visit_causal(request: &CausalRequest, mut visit: impl FnMut(Space, &Bytes, usize)) {
    if let CausalRequest::Key { key, access, .. } = request {
        visit(Space::Causal, key, if let Access::Put(value) = access { value.len() } else { 0 });
    }
}
