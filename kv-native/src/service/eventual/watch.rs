//! Watches of the `eventual` keyspace, across all members.
//!
//! Every member is asked repeatedly which of its keys have changed ([`kv_core::model::request::eventual::watch`]). These keys
//! are then read, so an event shows what any client would read at that moment. Changes that follow each other
//! closely may appear as one event. An event may also be repeated, for example after the client has reconnected.
//!
//! A member is asked again only once its events have been taken, so a slow client costs one answer per member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kv_core::hash;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::NodeId;
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::eventual::watch::{ChangedKeys, Cursor, FeedPosition, WatchRequest};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, QuorumOptions, Record};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use tokio::time::Instant;

use super::{Eventual, Read};
use crate::server::driver::WATCH_BYTES;
use crate::server::limits::Standing;
use crate::service::watch::{Event, Watch};
use crate::service::{Error, Service};

/// How long a member waits for a change. Its answer is then reported as progress.
const WAIT: Micros = Micros::from_millis(10_000);
/// The pause before an unreachable member is asked again.
const RETRY: Duration = Duration::from_millis(100);
/// The longest pause before keys are read again from a busy node.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// How many keys are read at once.
const READS: usize = 16;
/// For how many keys the last event is remembered, because every owner reports each change.
const REMEMBERED_MAX: usize = 4_096;
/// The memory that remembering one takes.
const REMEMBERED_BYTES: u64 = 24;

/// The state of one client's watch.
pub(crate) struct EventualWatch {
    service: Service,
    prefix: Bytes,
    /// The id of the cluster, which is part of every position.
    cluster: String,
    /// Everything before this was reported.
    cursor: Cursor,
    /// The members with an open request.
    asked: BTreeSet<NodeId>,
    /// Those of them that were asked before the latest gap or move was found.
    asked_before_gap: BTreeSet<NodeId>,
    /// The members whose last request has failed.
    silent: BTreeSet<NodeId>,
    requests: FuturesUnordered<BoxFuture<'static, Answered>>,
    /// The answer whose keys are being read.
    current: Option<(NodeId, ChangedKeys)>,
    /// By the hash of each key, the hash of the writes in its last event.
    sent: BTreeMap<u64, u64>,
    events: VecDeque<Event<Record>>,
    /// The memory of these events.
    step: Service,
    /// How many keys are read at once.
    reads: usize,
    /// How long to wait if the node is busy.
    pause: Duration,
    /// When the watch ends if the node stays busy.
    deadline: Option<Instant>,
    /// The memory for all the rest.
    _memory: Standing,
}

/// The answer of a member.
type Answered = (NodeId, Result<ChangedKeys, Error>);

impl Eventual<'_> {
    /// Watches the keys with a prefix, from now on or `after` a [`Watch::position`].
    pub(crate) async fn watch(
        self,
        prefix: Bytes,
        after: Option<&str>,
    ) -> Result<EventualWatch, Error> {
        let layout = &self.0.status().layout;
        let cluster = layout.as_ref().map(|it| it.cluster.to_string()).unwrap_or_default();
        let given = after.map(|text| cursor_in(text, &cluster));
        let members = layout.as_ref().map_or(0, |layout| layout.members.len());
        let bytes = WATCH_BYTES * members as u64 + REMEMBERED_MAX as u64 * REMEMBERED_BYTES;
        let memory = self.0.reservation().for_watch(bytes).await.ok_or(Error::TooManyWatches)?;
        let mut watch = EventualWatch {
            step: self.0.for_step(0),
            reads: READS,
            pause: RETRY,
            deadline: None,
            _memory: memory,
            service: self.0.clone(),
            prefix,
            cluster,
            cursor: Cursor::default(),
            asked: BTreeSet::new(),
            asked_before_gap: BTreeSet::new(),
            silent: BTreeSet::new(),
            requests: FuturesUnordered::new(),
            current: None,
            sent: BTreeMap::new(),
            events: VecDeque::from([Event::Progress]),
        };
        watch.start(given.transpose()?).await?;
        Ok(watch)
    }
}

/// Reads a position. The members of another cluster, such as a restored one, cannot say what came after it.
fn cursor_in(position: &str, cluster: &str) -> Result<Cursor, Error> {
    let (cursor, origin) = position.split_once('.').ok_or(Error::InvalidPosition)?;
    let cursor = Cursor::from_text(cursor).ok_or(Error::InvalidPosition)?;
    if origin == cluster { Ok(cursor) } else { Err(Error::ChangesMissed) }
}

impl Watch for EventualWatch {
    /// A key with its new values, or with none if it was deleted.
    type Change = Record;

    async fn next(&mut self) -> Result<Event<Record>, Error> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.step.reservation().resize(0);
            let Some((member, mut changed)) = self.current.take() else {
                (self.reads, self.pause) = (READS, RETRY);
                self.wait().await.map_err(Error::interrupts_watch)?;
                continue;
            };
            if changed.keys.is_empty() {
                self.advance(member, &changed);
                return self.is_complete().then_some(Event::Progress).ok_or(Error::ChangesMissed);
            }
            let count = changed.keys.len().min(self.reads);
            match self.read(&changed.keys[..count]).await {
                Ok(()) => {
                    changed.keys.drain(..count);
                    self.deadline = None;
                }
                Err(Error::Request(RequestError::Busy)) => self.pause().await?,
                Err(Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge {
                    ..
                }))) if count > 1 => self.reads = 1,
                Err(error) => return Err(error.interrupts_watch()),
            }
            self.current = Some((member, changed));
        }
    }

    fn position(&self) -> String {
        let version = self.service.status().layout.as_ref().map(|layout| layout.version);
        format!(
            "{}.{}",
            self.cursor.to_text(version.unwrap_or(ClusterVersion::NEWEST)),
            self.cluster
        )
    }
}

impl EventualWatch {
    /// Begins at the client's cursor, if the members still know what came after it, or else at the present.
    async fn start(&mut self, given: Option<Cursor>) -> Result<(), Error> {
        self.cursor = given.clone().unwrap_or_default();
        let ask = |member| {
            self.ask(member, given.as_ref().map(|given| given.position(member)), Micros(0))
        };
        for (member, answer) in join_all(self.members().into_iter().map(ask)).await {
            match answer {
                Ok(changed) if given.is_none() => self.cursor.begin(member, changed.upto),
                Ok(changed) => self.cursor.advance(member, &changed),
                Err(Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge {
                    ..
                }))) => {
                    return Err(Error::WatchBusy);
                }
                Err(Error::Request(RequestError::Unavailable(_))) => {
                    self.silent.insert(member);
                }
                Err(error) => return Err(error),
            }
        }
        if !self.is_complete() {
            return Err(if given.is_some() { Error::ChangesMissed } else { Error::NoOwner });
        }
        if let Some(given) = given {
            self.cursor = given;
        }
        Ok(())
    }

    /// Asks the members that have no open request, and waits for the next answer or move.
    async fn wait(&mut self) -> Result<(), Error> {
        let members = self.members();
        if !self.service.status().is_member() {
            return Err(Unavailable::Removed.into());
        }
        for member in members {
            if self.asked.insert(member) {
                let wait = if self.cursor.is_needed_now(member) { Micros(0) } else { WAIT };
                let request = self.ask(member, Some(self.cursor.position(member)), wait);
                let paced = request.then(async |answered| {
                    if answered.1.is_err() {
                        tokio::time::sleep(RETRY).await;
                    }
                    answered
                });
                self.requests.push(paced.boxed());
            }
        }
        let mut status = self.service.status_watch();
        let moved = status.wait_for(|it| it.layout.iter().any(|it| self.cursor.is_behind(it)));
        let (member, answer) = tokio::select! {
            true = moved.map(|it| it.is_ok()) => {
                self.follow_layout();
                return Ok(());
            }
            () = self.service.stopping() => return Err(Unavailable::Stopping.into()),
            Some(answered) = self.requests.next() => answered,
        };
        self.asked.remove(&member);
        self.silent.remove(&member);
        let is_recent = !self.asked_before_gap.remove(&member);
        match answer {
            Ok(changed) => {
                self.current = Some((
                    member,
                    ChangedKeys { is_last: changed.is_last && is_recent, ..changed },
                ));
            }
            Err(
                error @ Error::Request(
                    RequestError::Denied(_)
                    | RequestError::Unavailable(Unavailable::ReplyTooLarge { .. }),
                ),
            ) => return Err(error),
            // The other owners of its keys report the same changes.
            Err(_) => {
                self.silent.insert(member);
            }
        }
        Ok(())
    }

    /// Moves past an answer whose keys have been reported.
    fn advance(&mut self, member: NodeId, changed: &ChangedKeys) {
        let needs_cover = self.cursor.needs_cover(member, changed);
        if needs_cover && !self.cursor.has_gap(member) {
            // The other members are asked again, without a wait. Repeated gaps must not keep them from answering.
            self.requests.clear();
            self.asked.clear();
        }
        if needs_cover {
            self.asked_before_gap.clone_from(&self.asked);
        }
        self.cursor.advance(member, changed);
        self.follow_layout();
    }

    /// Updates the cursor for the current layout. After a move, gaps must be covered anew before a member restarts.
    fn follow_layout(&mut self) {
        let Some(layout) = &self.service.status().layout else { return };
        let was_behind = self.cursor.is_behind(layout);
        self.cursor.forget_covered_gaps(layout);
        if was_behind {
            if self.asked.iter().any(|&member| self.cursor.is_needed_now(member)) {
                self.requests.clear();
                self.asked.clear();
            }
            self.asked_before_gap.clone_from(&self.asked);
        }
    }

    /// Reads keys, and queues an event for each one whose values the client does not have yet.
    async fn read(&mut self, keys: &[Bytes]) -> Result<(), Error> {
        let get = |key: &Bytes| self.step.eventual().get(key.clone(), QuorumOptions::default());
        let reads = try_join_all(keys.iter().map(get)).await?;
        if self.sent.len() > REMEMBERED_MAX {
            self.sent.clear();
        }
        for (key, Read { values, .. }) in keys.iter().zip(reads) {
            let dots = hash::of_value(&values.iter().map(|value| value.dot).collect::<Vec<_>>());
            if self.sent.insert(hash::of(key), dots) != Some(dots) {
                self.events.push_back(Event::Changed(Record { key: key.clone(), values }));
            }
        }
        Ok(())
    }

    /// Gives a busy node time, and reads one key at a time afterwards.
    async fn pause(&mut self) -> Result<(), Error> {
        if *self.deadline.get_or_insert_with(|| self.service.handle.watch_deadline())
            < Instant::now()
        {
            return Err(Error::WatchBusy);
        }
        self.reads = 1;
        self.step.reservation().resize(0);
        // Each attempt loads a value only to learn its size.
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        match tokio::time::timeout(self.pause, self.service.stopping()).await {
            Ok(()) => Err(Error::from(Unavailable::Stopping).interrupts_watch()),
            Err(_) => Ok(()),
        }
    }

    fn ask(
        &self,
        member: NodeId,
        after: Option<FeedPosition>,
        wait: Micros,
    ) -> BoxFuture<'static, Answered> {
        let handle = self.service.for_step(WATCH_BYTES).handle;
        let request = WatchRequest { member, prefix: self.prefix.clone(), after, wait };
        let answer = async move {
            match handle.watch(&Request::Eventual(EventualRequest::Watch(request))).await? {
                Reply::Eventual(EventualReply::Changed(changed)) => Ok(changed),
                other => Err(Error::unexpected(&other)),
            }
        };
        answer.map(move |answer| (member, answer)).boxed()
    }

    fn members(&self) -> Vec<NodeId> {
        let status = self.service.status();
        status.layout.iter().flat_map(|layout| layout.members.keys()).copied().collect()
    }

    fn is_complete(&self) -> bool {
        let status = self.service.status();
        status.layout.as_ref().is_some_and(|layout| self.cursor.is_complete(layout, &self.silent))
    }
}
