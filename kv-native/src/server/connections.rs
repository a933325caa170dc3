//! Connections from clients and other nodes: how many there may be, and how much memory their bodies may
//! take.
//!
//! | what | limit | beyond it |
//! | --- | --- | --- |
//! | connections | [`Limits::open`] | the one idle longest is closed |
//! | connections with an open request | seven eighths of these | 503; links between nodes always pass |
//! | bytes of bodies in memory | [`Limits::body_bytes`] | 503 |
//! | time without traffic | [`Limits::idle`] | the connection is closed |
//!
//! So whatever clients do, the node keeps file descriptors for its data, and other nodes can reach it.

mod bodies;
mod socket;

pub(crate) use bodies::{admit, status_of};
pub(crate) use socket::{LimitedListener, Peer};

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::secure::Channel;

/// How often to close connections that have been idle for too long.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The limits on connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The most connections that may be open.
    pub(crate) open: u64,
    /// How long a connection may stay open without traffic.
    pub(crate) idle: Duration,
    /// The most bytes that the bodies of all requests and answers may take in memory.
    pub(crate) body_bytes: u64,
}

/// All connections to the node.
#[derive(Debug)]
pub(crate) struct Connections {
    limits: Limits,
    table: Mutex<Table>,
    body_bytes: AtomicU64,
    /// The number of requests refused because of a limit.
    refused: AtomicU64,
}

#[derive(Debug, Default)]
struct Table {
    open: u64,
    /// The number of connections with an open request.
    busy: u64,
    /// The idle connections, the one idle longest first.
    idle: BTreeMap<u64, (Instant, Arc<Closer>)>,
    next_number: u64,
}

/// Closes a connection from outside.
#[derive(Debug, Default)]
struct Closer {
    closed: AtomicBool,
    reader: AtomicWaker,
}

/// One connection.
#[derive(Debug)]
pub(crate) struct Connection {
    all: Arc<Connections>,
    closer: Arc<Closer>,
    state: Mutex<State>,
    /// How the connection is protected; unknown until something was read from it.
    channel: OnceLock<Channel>,
}

#[derive(Debug)]
struct State {
    /// The number of open requests; HTTP/2 allows several at once.
    requests: u64,
    /// The key in [`Table::idle`], if the connection is idle.
    idle_key: u64,
}

/// An open request or link. While it exists, the connection is not idle.
#[derive(Debug)]
pub(crate) struct ActiveRequest(Arc<Connection>);

/// The use of the limits at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ConnectionUsage {
    /// The number of open connections.
    pub(crate) open: u64,
    /// The number of connections with an open request.
    pub(crate) busy: u64,
    /// The bytes that bodies take in memory.
    pub(crate) body_bytes: u64,
    /// The number of requests refused so far.
    pub(crate) refused: u64,
}

impl Connections {
    /// An empty set of connections with these limits.
    pub(crate) fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            table: Mutex::default(),
            body_bytes: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        })
    }

    /// Closes connections that have been idle for too long. Never returns.
    pub(crate) async fn close_idle(self: Arc<Self>) {
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        loop {
            check.tick().await;
            let mut table = lock(&self.table);
            let expired = |(since, _): &(Instant, _)| self.limits.idle <= since.elapsed();
            while table.idle.first_key_value().is_some_and(|(_, idle)| expired(idle)) {
                table.close_longest_idle();
            }
        }
    }

    /// How much of the limits is in use.
    pub(crate) fn usage(&self) -> ConnectionUsage {
        let table = lock(&self.table);
        ConnectionUsage {
            open: table.open,
            busy: table.busy,
            body_bytes: self.body_bytes.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
        }
    }

    /// Admits a new connection, if necessary in place of the one idle longest. `None` if all others are in
    /// use.
    fn open(self: &Arc<Self>) -> Option<Arc<Connection>> {
        let mut table = lock(&self.table);
        if self.limits.open <= table.open && !table.close_longest_idle() {
            return None;
        }
        table.open += 1;
        let closer = Arc::new(Closer::default());
        let state = Mutex::new(State { requests: 0, idle_key: table.add_idle(&closer) });
        drop(table);
        let channel = OnceLock::new();
        Some(Arc::new(Connection { all: Arc::clone(self), closer, state, channel }))
    }

    /// Closes the connection idle longest; false if none is idle.
    fn close_longest_idle(&self) -> bool {
        lock(&self.table).close_longest_idle()
    }

    /// The most connections that may have an open request.
    fn busy_max(&self) -> u64 {
        self.limits.open - self.limits.open / 8
    }
}

impl Table {
    /// Adds an idle connection. Returns its key in [`Self::idle`].
    fn add_idle(&mut self, closer: &Arc<Closer>) -> u64 {
        self.next_number += 1;
        self.idle.insert(self.next_number, (Instant::now(), Arc::clone(closer)));
        self.next_number
    }

    fn close_longest_idle(&mut self) -> bool {
        let Some((_, (_, closer))) = self.idle.pop_first() else { return false };
        closer.closed.store(true, Ordering::Release);
        closer.reader.wake();
        true
    }
}

impl Connection {
    /// How the connection is protected.
    pub(crate) fn channel(&self) -> &Channel {
        self.channel.get().unwrap_or(&Channel::Plain)
    }

    /// Begins a request or a link. `None` if too many connections have a request open; a link is always
    /// admitted.
    pub(crate) fn begin(self: &Arc<Self>, is_link: bool) -> Option<ActiveRequest> {
        let mut state = lock(&self.state);
        if state.requests == 0 {
            let mut table = lock(&self.all.table);
            if self.all.busy_max() <= table.busy && !is_link {
                return None;
            }
            table.idle.remove(&state.idle_key);
            table.busy += 1;
        }
        state.requests += 1;
        drop(state);
        Some(ActiveRequest(Arc::clone(self)))
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let Connection { all, closer, state, .. } = &*self.0;
        let mut state = lock(state);
        state.requests -= 1;
        if state.requests == 0 {
            let mut table = lock(&all.table);
            table.busy -= 1;
            state.idle_key = table.add_idle(closer);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let idle_key = lock(&self.state).idle_key;
        let mut table = lock(&self.all.table);
        table.open -= 1;
        table.idle.remove(&idle_key);
    }
}

/// Locks a mutex, even a poisoned one. What it protects changes in steps that cannot panic, so it is
/// consistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connections(open: u64) -> Arc<Connections> {
        Connections::new(Limits { open, idle: Duration::from_secs(60), body_bytes: 0 })
    }

    fn is_closed(connection: &Connection) -> bool {
        connection.closer.closed.load(Ordering::Acquire)
    }

    #[test]
    fn a_connection_beyond_the_limit_closes_the_one_idle_longest() {
        let all = connections(8);
        let open: Vec<_> = (0..8).map(|_| all.open().unwrap()).collect();
        // The first was used meanwhile, and the second is still in use.
        drop(open[0].begin(false));
        let busy = open[1].begin(false);
        let _new = all.open().unwrap();
        let closed: Vec<bool> = open.iter().map(|one| is_closed(one)).collect();
        assert_eq!(closed.iter().position(|closed| *closed), Some(2), "{closed:?}");
        assert_eq!(closed.iter().filter(|closed| **closed).count(), 1);
        drop((busy, open));
        let ConnectionUsage { open, busy, .. } = all.usage();
        assert_eq!((open, busy, lock(&all.table).idle.len()), (1, 0, 1));
    }

    #[test]
    fn links_are_admitted_when_clients_have_reached_their_limit() {
        let all = connections(8);
        let busy: Vec<_> = (0..7).map(|_| all.open().unwrap().begin(false).unwrap()).collect();
        let socket = all.open().unwrap();
        assert!(socket.begin(false).is_none());
        let link = socket.begin(true).unwrap();
        assert!(all.open().is_none(), "nothing is idle");
        assert!(busy[0].0.begin(false).is_some(), "a connection may have several requests");
        drop(busy);
        assert!(all.open().unwrap().begin(false).is_some());
        drop((socket, link));
        assert_eq!(all.usage().open, 0);
    }
}
