//! The client of one cluster, and its failover between the nodes.
//!
//! An application creates a [`Client`], with a [`Builder`] if it needs options, and asks it for the handle of a
//! keyspace. All requests of those handles pass through `try_nodes`, which makes one round over the nodes, beginning
//! with the one that has last worked. `retrying` repeats such rounds until the timeout.
//!
//! A request goes to the next node only after a failure of the kind [`ErrorKind::Unavailable`]. A write fails that way
//! only if it was not sent, or if the node has said that nothing was changed. A watch also moves on
//! after [`ErrorKind::Compacted`], because another node may still have the changes.
//!
//! A frozen node still accepts connections, and a write to it would have an unknown outcome. So while there is
//! another node to try, a node must pass a health check before it gets its first request, and
//! whenever it is silent for long.

use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use serde::de::DeserializeOwned;

use crate::http::{
    Address, HEALTH_WAIT, Inherited, KnownCluster, MEMBERSHIP, Method, Node, Options, OwnCluster,
    Request, Response, trusting,
};
use crate::process::PerProcess;
use crate::strong::{HeldLocks, Sessions};
use crate::{Causal, Error, ErrorKind, Eventual, Result, Strong};

/// The pause after all nodes have failed. It doubles up to [`PAUSE_MAX`].
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The connections to one cluster. Clones share them, and a forked child opens its own.
#[derive(Clone)]
pub struct Client(Arc<PerProcess<Shared>>);

/// What the clones of a client share within one process.
struct Shared {
    /// The nodes in the order of their addresses. There is at least one.
    nodes: Vec<Node>,
    cluster: Arc<OwnCluster>,
    timeout: Duration,
    /// See [`Builder::fail_fast`].
    fails_fast: bool,
    state: Mutex<State>,
    /// The sessions that make writes to `strong` safe to repeat.
    sessions: Sessions,
    /// The locks in `strong` that this client holds, and must not overwrite.
    locks: HeldLocks,
}

/// What the failover has learned from earlier requests.
#[derive(Clone, Copy, Default)]
struct State {
    /// The node to try first.
    current: usize,
    /// Whether the node `current` has served the last request, and so needs no health check.
    is_healthy: bool,
    /// Whether any node of the cluster has ever accepted a connection.
    has_connected: bool,
}

/// The options of a new [`Client`].
#[must_use]
pub struct Builder {
    addresses: Vec<Address>,
    options: Options,
    cluster: Inherited,
    timeout: Duration,
    fails_fast: bool,
}

impl Builder {
    /// Sends this token with each request, as `kv auth token` creates it. For another machine, that needs
    /// [`Self::trust`], or an address with `https://` or `http://`.
    pub fn token(mut self, token: &str) -> Self {
        self.options.token = Some(token.trim().into());
        self
    }

    /// Trusts only these PEM certificates, instead of the public authorities. Fails if there are none. Addresses of
    /// other machines then use TLS, unless they say `http://`.
    pub fn trust(mut self, pem: &[u8]) -> Result<Self> {
        let tls = trusting(pem).ok_or_else(|| invalid("it contains no PEM certificate"))?;
        self.options.authority = Some(tls);
        Ok(self)
    }

    /// Uses the cluster that [`Client::cluster`] has returned, instead of the first one that answers.
    pub fn cluster(self, cluster: KnownCluster) -> Self {
        Self { cluster: Arc::new(Mutex::new(Some(cluster))), ..self }
    }

    /// For how long a call tries again while the cluster is unavailable; 30 seconds by default.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Lets calls fail at once until some node has accepted a connection, so that a wrong address is noticed.
    pub fn fail_fast(self) -> Self {
        Self { fails_fast: true, ..self }
    }

    /// Creates the client, which connects with its first call. Fails if there is no address, or if the token would
    /// go to another machine in plain text, and the address does not say `http://`.
    pub fn build(self) -> Result<Client> {
        if self.addresses.is_empty() {
            return Err(invalid("a client needs the address of at least one node"));
        }
        for address in &self.addresses {
            self.options.check(address)?;
        }
        Ok(Client(Arc::new(PerProcess::new(move || self.shared()))))
    }

    fn shared(&self) -> Shared {
        // With another node to turn to, a node that is silent for long gets a health check.
        let has_others = self.addresses.len() > 1;
        let cluster = Arc::new(OwnCluster::new(&self.addresses, Arc::clone(&self.cluster)));
        let node = |address: &Address| {
            Node::new(address.clone(), &self.options, Arc::clone(&cluster), has_others)
        };
        Shared {
            nodes: self.addresses.iter().map(node).collect(),
            cluster,
            timeout: self.timeout,
            fails_fast: self.fails_fast,
            state: Mutex::default(),
            sessions: Sessions::default(),
            locks: HeldLocks::default(),
        }
    }
}

impl Client {
    /// A client of the nodes in a list such as `a:7101,b:7101`. An address with `https://` uses TLS.
    pub fn new(addresses: &str) -> Result<Self> {
        Self::builder(addresses)?.build()
    }

    /// Like [`Self::new`], with options.
    pub fn builder(addresses: &str) -> Result<Builder> {
        let parse = |text: &str| text.parse().map_err(invalid);
        Ok(Self::builder_of(addresses.split(',').map(parse).collect::<Result<_>>()?))
    }

    /// Like [`Self::builder`], for addresses that are parsed already.
    pub fn builder_of(addresses: Vec<Address>) -> Builder {
        Builder {
            addresses,
            options: Options::default(),
            cluster: Inherited::default(),
            timeout: Duration::from_secs(30),
            fails_fast: false,
        }
    }

    /// The cluster that this client uses; `None` until a node has named one. The client passes over the nodes of other
    /// clusters, unless a restore or a merge has replaced its own at most of its addresses.
    #[must_use]
    pub fn cluster(&self) -> Option<KnownCluster> {
        self.0.cluster.known()
    }

    /// The keyspace that stays available, and keeps concurrent writes as siblings.
    #[must_use]
    pub fn eventual(&self) -> Eventual {
        Eventual::new(self.clone())
    }

    /// The keyspace that never shows an effect without its cause. Each call returns a handle that has seen nothing yet.
    #[must_use]
    pub fn causal(&self) -> Causal {
        Causal::new(self.clone())
    }

    /// The linearizable keyspace.
    #[must_use]
    pub fn strong(&self) -> Strong {
        Strong::new(self.clone())
    }
}

// Requests for the paths and options that have no method.
impl Client {
    /// Sends a request to the first node that can serve it, trying each once. An error response is returned as `Err`.
    pub fn call(&self, request: &Request) -> Result<Response> {
        let response = self.exchange(request)?;
        match response.check(request) {
            Ok(()) => Ok(response),
            Err(error) => Err(error.with_response(response)),
        }
    }

    /// Like [`Self::call`], and returns the JSON of the response.
    pub fn fetch<T: DeserializeOwned>(&self, request: &Request) -> Result<T> {
        self.call(request)?.parse()
    }

    /// Like [`Self::call`], but tries again until the timeout while the cluster is unavailable.
    pub fn call_with_retries(&self, request: &Request) -> Result<Response> {
        self.retrying(self.0.timeout, || self.call(request))
    }

    /// Lets the next request begin at another node. Use it after a successful response whose body shows that its node
    /// is in trouble, such as that of a batch in which some writes found no quorum.
    pub fn avoid(&self, node: &Address) {
        let current = self.state().current;
        if self.0.nodes[current].address() == node {
            self.prefer_untried(current + 1);
        }
    }

    /// For how long a call tries again while the cluster is unavailable.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.0.timeout
    }
}

// The failover, and what the keyspaces need.
impl Client {
    /// Like [`Self::call`], but fails only if no node has given a definite answer. A refusal that any node would give,
    /// such as a failed condition, is returned as a response.
    fn exchange(&self, request: &Request) -> Result<Response> {
        self.try_nodes(request, |node| {
            let response = node.send(request)?;
            if let Err(error) = response.check(request)
                && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown)
            {
                return Err(error);
            }
            Ok(response)
        })
    }

    /// Repeats a call while the cluster is unavailable, but begins no attempt once `limit` has passed.
    pub(crate) fn retrying<T>(
        &self,
        limit: Duration,
        mut call: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            match call() {
                Err(error) if self.is_temporary(&error) && began.elapsed() + pause < limit => {
                    thread::sleep(pause);
                    pause = PAUSE_MAX.min(2 * pause);
                }
                result => return result,
            }
        }
    }

    /// Makes a round over the nodes, and a second one if the first shows that another cluster has replaced the own.
    fn try_nodes<T>(
        &self,
        request: &Request,
        mut attempt: impl FnMut(&Node) -> Result<T>,
    ) -> Result<T> {
        let cluster = &self.0.cluster;
        let before = cluster.id();
        match self.try_each_node(request, &mut attempt) {
            Err(error) if error.kind() == ErrorKind::Unavailable && before.is_some() => {
                cluster.follow_replacement();
                if cluster.id() == before {
                    Err(error)
                } else {
                    self.try_each_node(request, attempt)
                }
            }
            result => result,
        }
    }

    /// Makes at most one attempt at each node to which the request may go, and returns the first success. Stops early
    /// at a failure after which the request must not go to another node.
    fn try_each_node<T>(
        &self,
        request: &Request,
        mut attempt: impl FnMut(&Node) -> Result<T>,
    ) -> Result<T> {
        if let Some(address) = &request.only_at {
            return attempt(self.node_at(address)?);
        }

        let nodes = &self.0.nodes;
        let State { current: mut index, mut is_healthy, .. } = *self.state();
        let mut failures = Vec::new();
        loop {
            let node = &nodes[index % nodes.len()];
            let is_last = failures.len() + 1 == nodes.len();

            // The last node needs no health check, because there is no other to turn to.
            let health = if is_healthy || is_last { Ok(()) } else { check_health(node) };
            let is_skipped = health.is_err();
            let result = health.and_then(|()| attempt(node));

            let is_unreachable = result
                .as_ref()
                .is_err_and(|error| matches!(error.code(), "no_connection" | "other_cluster"));
            if !is_unreachable {
                self.state().has_connected = true;
            }

            let error = match result {
                Ok(result) => {
                    self.prefer_healthy(index);
                    return Ok(result);
                }
                Err(error) => error,
            };

            // Later requests begin at the next node, even if this request must not be repeated there.
            index += 1;
            is_healthy = false;
            self.prefer_untried(index);

            // A node that has failed its health check never got the request, so the next node can safely get it.
            let may_go_on =
                is_skipped || matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Compacted);
            if !may_go_on {
                return Err(error);
            }
            if is_last {
                // Merge the failures of all nodes into one error.
                return Err(failures.into_iter().rev().fold(error, combine));
            }
            failures.push(error);
        }
    }

    fn node_at(&self, address: &Address) -> Result<&Node> {
        let node = self.0.nodes.iter().find(|node| node.address() == address);
        node.ok_or_else(|| {
            invalid(format!("{address} is not a node of this client; nothing was sent"))
        })
    }

    /// Opens the stream of a watch at the first node that can serve it. The next request will begin with another node:
    /// a stream ends only after a failure, so the watch should not return to the same node when it reconnects.
    pub(crate) fn stream(&self, request: &Request) -> Result<impl Read + Send + use<>> {
        let stream = self.try_nodes(request, |node| node.stream(request))?;
        let current = self.state().current;
        self.prefer_untried(current + 1);
        Ok(stream)
    }

    /// A request of a keyspace. A node gets only a part of the timeout, so that there is time left for others.
    pub(crate) fn request(&self, method: Method, path: String) -> Request {
        Request::new(method, path).wait((self.0.timeout / 3).max(HEALTH_WAIT))
    }

    /// Reads a key, with retries. The response for an absent key counts as a success.
    pub(crate) fn read(&self, request: &Request) -> Result<Response> {
        let response = self.retrying(self.0.timeout, || self.exchange(request))?;
        match response.check(request) {
            Err(error) if error.code() != "key_not_found" => Err(error),
            _ => Ok(response),
        }
    }

    pub(crate) fn node_count(&self) -> usize {
        self.0.nodes.len()
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.0.sessions
    }

    pub(crate) fn locks(&self) -> &HeldLocks {
        &self.0.locks
    }

    /// Whether a failure may go away, so that the call is worth repeating.
    fn is_temporary(&self, error: &Error) -> bool {
        // With `fail_fast`, a client that has never connected assumes a wrong address, and does not wait.
        let expects_nodes = !self.0.fails_fast || self.state().has_connected;
        error.kind() == ErrorKind::Unavailable && expects_nodes
    }

    /// Lets the next request begin at a node that has just served one, without a health check.
    fn prefer_healthy(&self, index: usize) {
        let mut state = self.state();
        *state = State { current: index % self.0.nodes.len(), is_healthy: true, ..*state };
    }

    /// Lets the next request begin at a node whose health is not known. The index wraps around.
    fn prefer_untried(&self, index: usize) {
        let mut state = self.state();
        *state = State { current: index % self.0.nodes.len(), is_healthy: false, ..*state };
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.state)
    }
}

/// Shows only the addresses, so that the token never reaches a log.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.nodes.iter().map(Node::address)).finish()
    }
}

/// Locks a mutex. Poisoning is ignored, because no code panics while it holds a lock.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, "usage", message)
}

fn check_health(node: &Node) -> Result<()> {
    node.call(&Request::get(MEMBERSHIP).wait(HEALTH_WAIT)).map(drop)
}

/// Joins the failures of two nodes. The more important one comes first, and decides the kind and the code.
fn combine(one: Error, other: Error) -> Error {
    if importance(&one) < importance(&other) {
        other.also(&one.to_string())
    } else {
        one.also(&other.to_string())
    }
}

/// The rank of a failure. A watch that would miss changes ranks highest, and a node that has said nothing lowest.
fn importance(error: &Error) -> u8 {
    if error.kind() == ErrorKind::Compacted {
        2
    } else if matches!(error.code(), "no_connection" | "no_response") {
        0
    } else {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_of_several_nodes_is_told_once() {
        let failure = |(code, message)| Error::new(ErrorKind::Unavailable, code, message);
        let all = [("no_connection", "c is down"), ("", "no quorum"), ("", "no quorum")];
        let all = all.map(failure).into_iter().reduce(combine);
        assert_eq!(all.unwrap().to_string(), "no quorum; c is down");
    }
}
