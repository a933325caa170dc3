//! Connections from clients and other nodes: how many stay open, and for how long.
//!
//! The process has a fixed number of *places* for connections, so that it keeps file descriptors for its data whatever
//! clients do. This file has the table of open connections. It closes those that are idle or slow for too long, and
//! decides which one must go when there is no place. The submodules serve the requests on them.
//!
//! A connection is *new* until it has carried a request of a *known* caller: one who has a token, or needs none. From
//! then on, it is *served*. To make room, a new connection closes only another new one, and a served one only another
//! served one. So machines that are refused cannot push out those that are served. The connection that closes is idle,
//! and belongs to the address with the most connections.
//!
//! An eighth of the places is kept for new connections. With 64 places, 56 connections can stay served. A 57th is
//! *surplus* unless another one can be closed for it: the answer to its request tells the client to close it.
//!
//! If a connection closes while a request is on its way, the client cannot know whether the request took effect. So an
//! address does not push out its own connections while it uses them. Instead, its further connections wait a moment for
//! a place, and become surplus.

mod admission;
mod answer;
mod backlogs;
mod gathering;
mod request;
mod serve;
mod socket;
mod streams;
pub(crate) mod web_socket;

pub(crate) use admission::{Prepaid, admit, refuse};
pub(crate) use answer::TimeoutNotice;
pub(crate) use request::status_of;
pub(crate) use serve::{Handler, serve};
pub(crate) use socket::Peer;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use axum::body::Body;
use futures_util::task::AtomicWaker;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use utoipa::ToSchema;

use super::limits::{Cause, Client, Limits, Reservation};
use super::secure::Channel;
use crate::server::mutex::lock;
use answer::Sending;
use backlogs::Backlogs;

/// How often the deadlines are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long the headers of a request may take, and how long its body may pause.
const SEND_WAIT: Duration = Duration::from_secs(10);

/// How long a client may leave an answer unread.
const READ_WAIT: Duration = Duration::from_secs(30);

/// How long a connection waits for a free place. After that, it closes an idle new connection, or is refused.
const PLACE_WAIT: Duration = Duration::from_secs(2);

/// How long a connection counts as in use after a request.
const IN_USE_TIME: Duration = Duration::from_secs(1);

/// The first reading of the coarse clock.
const CLOCK_START: u64 = 1;

/// Stands for no time, which the clock never shows.
const NO_TIME: u64 = 0;

/// All connections to the process.
#[derive(Debug)]
pub(crate) struct Connections {
    pub(crate) limits: Arc<Limits>,
    table: Mutex<Table>,
    /// Wakes a connection that waits for a place.
    vacancy: Notify,
    /// The time of the last check of deadlines, in milliseconds. All times in this file come from this coarse clock.
    now: AtomicU64,
    /// Whether connections with HTTP/2 are closed.
    refuses_http_2: AtomicBool,
    /// The number of requests that have arrived, but whose task has not run yet ([`streams::Unstarted`]). While there
    /// are many, the connections let those tasks run before they take in more requests.
    unstarted_requests: AtomicU64,
    /// Each [`OpenSocket`] has a receiver of this channel, so that a stopping server can wait until no WebSocket of a
    /// client is left.
    web_sockets: watch::Sender<()>,
}

/// The open connections.
#[derive(Debug, Default)]
struct Table {
    new: ConnectionSet,
    served: ConnectionSet,
    /// The number that the latest connection got. Connections are numbered in the order in which they were opened.
    last_number: u64,
    /// How many connections wait for a place.
    waiting: u64,
}

/// Connections by address, and then in the order in which they were opened.
#[derive(Debug, Default)]
struct ConnectionSet {
    by_address: BTreeMap<Client, BTreeMap<u64, Arc<Activity>>>,
    len: u64,
}

/// What happens on a connection, and the means to close it from outside.
#[derive(Debug, Default)]
struct Activity {
    /// The number of open requests; HTTP/2 allows several at once. A link to another node counts as one.
    requests: AtomicU64,
    /// How many of the requests may stay open for any time, as watches do ([`streams::Lasting`]).
    lasting: AtomicU64,
    /// The number of answers to refused requests that have not been sent yet. A client may leave only so many unread.
    refusals: AtomicU64,
    /// When the last request ended, or when the connection was opened if no request has ended yet.
    used_at: AtomicU64,
    /// When the first byte of the next request's headers arrived; [`NO_TIME`] while no headers are arriving.
    headers_began_at: AtomicU64,
    /// The answers that are sent in parts.
    answers: Mutex<Vec<Sending>>,
    /// Set by each read from the socket. A link to another node checks and clears it, to notice a silent peer.
    has_read: Arc<AtomicBool>,
    /// Whether the connection was closed from outside. Its task then ends it.
    closed: AtomicBool,
    /// Wakes that task.
    task: AtomicWaker,
}

/// An open connection. Dropping it frees its place.
#[derive(Debug)]
pub(crate) struct Connection {
    /// All connections of the process.
    all: Arc<Connections>,
    address: Client,
    number: u64,
    activity: Arc<Activity>,
    is_served: AtomicBool,
    /// Whether the connection was served although there is no room to keep it.
    is_surplus: AtomicBool,
    /// Whether its requests arrive on a [`web_socket`].
    is_web_socket: AtomicBool,
    /// How the connection is protected; unknown until something was read from it.
    channel: OnceLock<Channel>,
    /// With HTTP/2, the parts of bodies that have arrived and that their handlers have not read yet.
    backlogs: Backlogs,
    /// Notified if the client leaves while it sends a body that nobody needs. The connection's task then ends. The
    /// HTTP library reads no more after such a body breaks off, so it would notice only when it next writes.
    abandoned: Notify,
}

/// An open request or link. While it exists, the connection is not idle.
#[derive(Debug)]
pub(crate) struct ActiveRequest(Arc<Connection>);

/// The WebSocket of a client. While it exists, a server that stops waits for it.
#[derive(Debug)]
pub(crate) struct OpenSocket {
    _receiver: watch::Receiver<()>,
}

/// The use of the limits at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ConnectionUsage {
    /// The number of open connections.
    pub(crate) open: u64,
    /// The number of connections with an open request.
    pub(crate) busy: u64,
    /// The memory budget of the process, in bytes.
    pub(crate) memory_budget: u64,
    /// The bytes of it that are reserved for bodies and answers.
    pub(crate) body_bytes: u64,
    /// How often something was refused or cut off so far, by the limit that it has reached.
    pub(crate) refused: BTreeMap<String, u64>,
}

impl Connections {
    /// An empty set of connections.
    pub(crate) fn new(limits: Arc<Limits>) -> Arc<Self> {
        Arc::new(Self {
            limits,
            table: Mutex::default(),
            vacancy: Notify::new(),
            now: AtomicU64::new(CLOCK_START),
            refuses_http_2: AtomicBool::new(false),
            unstarted_requests: AtomicU64::new(0),
            web_sockets: watch::Sender::new(()),
        })
    }

    /// Sets whether to close all connections with HTTP/2. A node does so while it is removed from its cluster.
    ///
    /// A gRPC client keeps sending calls to every server that it can connect to, even if all those calls fail. Closing
    /// the connection makes it use the other nodes.
    pub(crate) fn refuse_http_2(&self, refuses: bool) {
        let refused_before = self.refuses_http_2.swap(refuses, Relaxed);
        if refused_before != refuses {
            // Wake the task of each connection, so that it sees the new setting.
            for (_, activity) in lock(&self.table).all() {
                activity.task.wake();
            }
        }
    }

    /// Closes connections that are idle or send their headers too slowly, and ends answers that nobody reads. Never
    /// returns.
    pub(crate) async fn keep_deadlines(self: Arc<Self>) {
        let start = Instant::now();
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        loop {
            check.tick().await;
            self.now.store(CLOCK_START + start.elapsed().as_millis() as u64, Relaxed);

            self.close_overdue();
            self.close_unused_surplus();
            self.end_unread_answers();
        }
    }

    /// Closes served connections, until none is surplus or the next one is still in use.
    fn close_unused_surplus(&self) {
        let is_unused = |_: &Client, activity: &Activity| self.is_unused(activity);
        loop {
            let has_closed_one = self.close_surplus(&mut lock(&self.table), is_unused);
            if !has_closed_one {
                break;
            }
        }
    }

    fn end_unread_answers(&self) {
        // The lock is released first: ending an answer may drop its connection, which needs the lock too.
        let activities: Vec<_> =
            lock(&self.table).all().map(|(_, activity)| Arc::clone(activity)).collect();
        for activity in &activities {
            activity.keep_answer_deadlines();
        }
    }

    /// How much of the limits is in use.
    pub(crate) fn usage(&self) -> ConnectionUsage {
        let table = lock(&self.table);
        ConnectionUsage {
            open: table.len(),
            busy: table.all().filter(|(_, activity)| !activity.is_idle()).count() as u64,
            memory_budget: self.limits.budget.bytes(),
            body_bytes: self.limits.reserved_bytes(),
            refused: self.limits.refusals.counts(),
        }
    }

    /// Like [`Self::open`], but if all places are taken, first waits briefly for a free one. There is no wait if
    /// another address has more new connections, because one of those is closed instead.
    ///
    /// `arrival` completes when the client has sent something. Until then, a waiting connection takes no free place.
    async fn open_when_free(
        self: &Arc<Self>,
        address: Client,
        arrival: impl Future,
    ) -> Option<Arc<Connection>> {
        let waits = {
            let mut table = lock(&self.table);
            let waits = table.waiting < self.limits.waiting && self.must_wait(&table, &address);
            if waits {
                table.waiting += 1;
            }
            waits
        };

        if waits {
            let place = async {
                arrival.await;
                while self.must_wait(&lock(&self.table), &address) {
                    self.vacancy.notified().await;
                }
            };
            let _ = tokio::time::timeout(PLACE_WAIT, place).await;
            lock(&self.table).waiting -= 1;
        }

        self.open(address)
    }

    /// Whether the table is full, and no address has more new connections than this one. `open` might then close a
    /// connection of this very address.
    fn must_wait(&self, table: &Table, address: &Client) -> bool {
        let own_count = table.new.by_address.get(address).map_or(0, BTreeMap::len);
        self.is_full(table) && table.new.by_address.values().all(|other| other.len() <= own_count)
    }

    fn is_full(&self, table: &Table) -> bool {
        self.limits.connections <= table.len()
    }

    /// Admits a connection. If all places are taken, closes an idle new connection for it; `None` if there is none.
    fn open(self: &Arc<Self>, address: Client) -> Option<Arc<Connection>> {
        let mut table = lock(&self.table);
        if self.is_full(&table) {
            let Some(closed_address) = table.new.close_one() else {
                self.limits.refusals.count(Cause::Connections, &address);
                return None;
            };
            self.limits.refusals.count(Cause::Connections, &closed_address);
        }

        table.last_number += 1;
        let number = table.last_number;
        let activity = Arc::new(Activity::default());
        activity.used_at.store(self.now(), Relaxed);
        table.new.insert(&address, number, Arc::clone(&activity));

        Some(Arc::new(Connection {
            all: Arc::clone(self),
            address,
            number,
            activity,
            is_served: AtomicBool::new(false),
            is_surplus: AtomicBool::new(false),
            is_web_socket: AtomicBool::new(false),
            channel: OnceLock::new(),
            backlogs: Backlogs::default(),
            abandoned: Notify::new(),
        }))
    }

    /// Closes an idle connection to free a file descriptor; false if none is idle.
    fn close_one(&self) -> bool {
        let mut table = lock(&self.table);
        table.new.close_one().is_some() || table.served.close_one().is_some()
    }

    /// Whether served connections take places that are kept for new ones.
    fn has_surplus(&self, table: &Table) -> bool {
        let kept_for_new = self.limits.connections / 8;
        table.served.len > self.limits.connections - kept_for_new
    }

    /// If there are too many served connections, closes the one that [`ConnectionSet::close_one_if`] picks. Returns
    /// whether one was closed.
    fn close_surplus(
        &self,
        table: &mut Table,
        may_close: impl Fn(&Client, &Activity) -> bool,
    ) -> bool {
        if !self.has_surplus(table) {
            return false;
        }
        let Some(address) = table.served.close_one_if(may_close) else { return false };
        self.limits.refusals.count(Cause::Connections, &address);
        true
    }

    /// Whether the last request on a connection ended more than [`IN_USE_TIME`] ago.
    fn is_unused(&self, activity: &Activity) -> bool {
        self.is_overdue(activity.used_at.load(Relaxed), IN_USE_TIME)
    }

    /// Whether three quarters of the places are taken, so that connections may soon be closed for lack of room.
    fn is_nearly_full(&self) -> bool {
        lock(&self.table).len() >= self.limits.connections * 3 / 4
    }

    /// Closes the connections that have been idle for too long, or whose headers arrive too slowly.
    fn close_overdue(&self) {
        for (address, activity) in lock(&self.table).all() {
            if !activity.is_idle() {
                continue;
            }

            let headers_began_at = activity.headers_began_at.load(Relaxed);
            let is_receiving_headers = headers_began_at != NO_TIME;
            if is_receiving_headers && self.is_overdue(headers_began_at, SEND_WAIT) {
                let was_open = activity.close();
                if was_open {
                    self.limits.refusals.count(Cause::SlowUpload, address);
                }
            } else if self.is_overdue(activity.used_at.load(Relaxed), self.limits.idle) {
                activity.close();
            }
        }
    }

    /// Whether more than `wait` has certainly passed since a time. A shorter idle timeout takes the place of `wait`.
    fn is_overdue(&self, since: u64, wait: Duration) -> bool {
        let passed = Duration::from_millis(self.now().saturating_sub(since));
        // The clock may have been behind by one interval when it was read for `since`.
        passed > wait.min(self.limits.idle) + CHECK_INTERVAL
    }

    fn now(&self) -> u64 {
        self.now.load(Relaxed)
    }
}

impl Table {
    fn len(&self) -> u64 {
        self.new.len + self.served.len
    }

    fn all(&self) -> impl Iterator<Item = (&Client, &Arc<Activity>)> {
        let addresses = self.new.by_address.iter().chain(&self.served.by_address);
        addresses.flat_map(|(address, connections)| {
            connections.values().map(move |activity| (address, activity))
        })
    }
}

impl ConnectionSet {
    fn insert(&mut self, address: &Client, number: u64, activity: Arc<Activity>) {
        self.by_address.entry(address.clone()).or_default().insert(number, activity);
        self.len += 1;
    }

    fn remove(&mut self, address: &Client, number: u64) -> Option<Arc<Activity>> {
        let connections = self.by_address.get_mut(address)?;
        let activity = connections.remove(&number)?;
        if connections.is_empty() {
            self.by_address.remove(address);
        }
        self.len -= 1;
        Some(activity)
    }

    /// Like [`Self::close_one_if`], without a condition.
    fn close_one(&mut self) -> Option<Client> {
        self.close_one_if(|_, _| true)
    }

    /// Finds the address with the most connections, among those with an idle one. Closes its connection that has been
    /// idle longest, if `may_close` allows it. Returns that address.
    fn close_one_if(&mut self, may_close: impl Fn(&Client, &Activity) -> bool) -> Option<Client> {
        let (address, connections) = self
            .by_address
            .iter()
            .filter(|(_, connections)| connections.values().any(|activity| activity.is_idle()))
            .max_by_key(|(_, connections)| connections.len())?;
        let (&number, activity) = connections
            .iter()
            .filter(|(_, activity)| activity.is_idle())
            .min_by_key(|(_, activity)| activity.used_at.load(Relaxed))?;
        if !may_close(address, activity) {
            return None;
        }

        let address = address.clone();
        self.remove(&address, number)?.close();
        Some(address)
    }
}

impl Activity {
    fn is_idle(&self) -> bool {
        self.requests.load(Relaxed) == 0
    }

    /// Ends the answers that nobody reads, and forgets those that have been sent.
    fn keep_answer_deadlines(&self) {
        // The list is taken out, so that its lock is not held while answers are dropped.
        let mut answers = std::mem::take(&mut *lock(&self.answers));
        answers.retain_mut(Sending::keep_deadlines);
        lock(&self.answers).append(&mut answers);
    }

    /// Tells the task of the connection to end it. Returns whether the connection was still open.
    fn close(&self) -> bool {
        let was_closed = self.closed.swap(true, Relaxed);
        self.task.wake();
        !was_closed
    }
}

impl Connection {
    /// How the connection is protected.
    pub(crate) fn channel(&self) -> &Channel {
        self.channel.get().unwrap_or(&Channel::Plain)
    }

    /// The flag that each read from the socket sets.
    pub(crate) fn has_read(&self) -> &AtomicBool {
        &self.activity.has_read
    }

    /// Wraps a body of HTTP/2, so that many small messages can wait in it until the handler reads them ([`backlogs`]).
    /// Call this as soon as the [`Handler`] gets the request.
    pub(crate) fn with_backlog(&self, body: Body) -> Body {
        let prepaid_bytes = 0;
        let memory = Reservation::including(prepaid_bytes, &self.all.limits, &self.address);
        self.backlogs.add(body, memory)
    }

    /// Begins a request, or a link to another node. `is_known` says whether its sender may use this process. The first
    /// known sender makes the connection served, which may close another connection.
    pub(crate) fn begin(self: &Arc<Self>, is_known: bool) -> ActiveRequest {
        self.activity.requests.fetch_add(1, Relaxed);
        if is_known && !self.is_served.load(Relaxed) {
            self.mark_served();
        }
        ActiveRequest(Arc::clone(self))
    }

    /// Begins the handshake of a WebSocket; `None` if there is no room to keep the connection.
    pub(crate) fn open_socket(&self) -> Option<OpenSocket> {
        if self.is_surplus.load(Relaxed) {
            self.all.limits.refusals.count(Cause::Connections, &self.address);
            return None;
        }
        Some(OpenSocket { _receiver: self.all.web_sockets.subscribe() })
    }

    /// Moves the connection from the new ones to the served ones, and makes room for it there.
    fn mark_served(&self) {
        self.is_served.store(true, Relaxed);
        let mut table = lock(&self.all.table);
        // The connection is no longer in the table if it has just been closed to make room.
        let Some(activity) = table.new.remove(&self.address, self.number) else { return };
        table.served.insert(&self.address, self.number, activity);

        // An address does not push out its own connections while it uses them.
        self.all.close_surplus(&mut table, |address, other| {
            *address != self.address || self.all.is_unused(other)
        });
        self.is_surplus.store(self.all.has_surplus(&table), Relaxed);
    }

    /// Stops the deadline for headers, once they or a whole message of a WebSocket have arrived. The connection's idle
    /// time keeps running.
    fn note_complete_arrival(&self) {
        self.activity.headers_began_at.store(NO_TIME, Relaxed);
    }

    /// Records that a request has ended, so that the deadlines of the next one begin anew.
    fn note_use(&self) {
        self.activity.used_at.store(self.all.now(), Relaxed);
        self.activity.headers_began_at.store(NO_TIME, Relaxed);
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.note_use();
        self.0.activity.requests.fetch_sub(1, Relaxed);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut table = lock(&self.all.table);
        table.new.remove(&self.address, self.number);
        table.served.remove(&self.address, self.number);
        if table.waiting > 0 {
            self.all.vacancy.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::server::limits::{Budget, Program};

    fn connections(open: u64) -> Arc<Connections> {
        let budget = Budget { mib: 256, program: Program::Node };
        Connections::new(Limits::new(budget, open, 4, Duration::from_secs(60)))
    }

    fn open(all: &Arc<Connections>, machine: u8) -> Arc<Connection> {
        all.open(Client::at([10, 0, 0, machine].into())).unwrap()
    }

    const KNOWN_CALLER: bool = true;

    fn served(all: &Arc<Connections>, machine: u8) -> Arc<Connection> {
        let connection = open(all, machine);
        all.now.fetch_add(1, Relaxed);
        drop(connection.begin(KNOWN_CALLER));
        connection
    }

    fn closed(connections: &[Arc<Connection>]) -> Vec<usize> {
        (0..connections.len()).filter(|at| connections[*at].activity.closed.load(Relaxed)).collect()
    }

    #[test]
    fn the_address_with_the_most_connections_loses_the_one_idle_longest() {
        let all = connections(8);
        let open = [2, 1, 1, 1, 1, 1, 1].map(|machine| served(&all, machine));
        // Address 1 has the connections 1 to 6. The first is used again and the second stays in use, so 3 is closed.
        drop(open[1].begin(KNOWN_CALLER));
        let busy = open[2].begin(KNOWN_CALLER);
        let _new = served(&all, 3);
        assert_eq!(closed(&open), [3]);
        drop((busy, open));
        let ConnectionUsage { open, busy, refused, .. } = all.usage();
        assert_eq!((open, busy, refused["connections"]), (1, 0, 1));
    }

    #[test]
    fn an_address_keeps_the_connections_that_it_uses() {
        let all = connections(8);
        // One of the 8 places is kept for new connections, so the eighth served one is surplus.
        let mut open: Vec<_> = (0..8).map(|_| served(&all, 1)).collect();
        let surplus = |open: &[Arc<Connection>]| {
            open.iter().position(|connection| connection.is_surplus.load(Relaxed))
        };
        assert_eq!((closed(&open), surplus(&open)), (vec![], Some(7)));
        open.pop();
        all.now.fetch_add(2_000, Relaxed);
        open.push(served(&all, 1));
        assert_eq!((closed(&open), surplus(&open)), (vec![0], None));
    }

    #[test]
    fn a_refused_machine_closes_only_its_own_connections() {
        let all = connections(32);
        let mut others: Vec<_> = (0..28).map(|_| served(&all, 1)).collect();
        others.push(open(&all, 2));
        // Of the 32 places, 3 are left. Each of the other 97 connections closes an earlier one of its own address.
        let refused: Vec<_> = (0..100).map(|_| open(&all, 9)).collect();
        assert_eq!((closed(&others).len(), closed(&refused).len()), (0, 97));
    }

    #[tokio::test]
    async fn a_burst_of_connections_waits_instead_of_closing_its_own() {
        let all = connections(8);
        let mut burst: Vec<_> = (0..8).map(|_| open(&all, 1)).collect();
        let mut next = Box::pin(all.open_when_free(burst[0].address.clone(), async {}));
        assert!((&mut next).now_or_never().is_none());
        burst.pop();
        let _next = next.await.unwrap();
        assert_eq!(closed(&burst), [0; 0]);
        let other = all.open_when_free(Client::at([10, 0, 0, 2].into()), async {}).now_or_never();
        assert!(other.is_some() && closed(&burst) == [0], "another address does not wait");
    }

    #[test]
    fn headers_have_less_time_than_an_idle_connection() {
        let all = connections(8);
        let open = [served(&all, 1), served(&all, 1)];
        open[1].activity.headers_began_at.store(all.now(), Relaxed);
        for (seconds, expected) in [(9, &[][..]), (11, &[1]), (61, &[0, 1])] {
            all.now.store(seconds * 1_000, Relaxed);
            all.close_overdue();
            assert_eq!(closed(&open), expected);
        }
    }
}
