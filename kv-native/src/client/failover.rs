//! Failover between the nodes of `--addr`.
//!
//! A request goes to the next node only after a failure of the kind [`Kind::Unavailable`]. A write fails that way
//! only if it was not sent, or if the node has said that nothing was changed. A watch also moves on
//! after [`Kind::Missed`], because another node may still have the changes.
//!
//! A frozen node still accepts connections, and a write to it would have an unknown outcome. So while there is
//! another node to try, a node must pass a health check before it gets its first request.

use std::io::Read;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;

use super::node::Node;
use super::{NodeAddress, Request, Response};
use crate::exit::{Exit, Kind};

/// How often commands that run for long try all nodes before they give up.
pub(crate) const ROUNDS: u32 = 10;
/// The pause between two rounds.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);
/// How long a node may take to answer the health check.
const HEALTH_WAIT: Duration = Duration::from_secs(3);

/// The connection of one command to a cluster.
pub(crate) struct Client {
    /// Never empty.
    nodes: Vec<Node>,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Default)]
struct State {
    /// The node to try first.
    current: usize,
    /// Whether that node has served the last request.
    is_healthy: bool,
    /// Whether a write of this command has succeeded.
    has_written: bool,
}

impl Client {
    /// A client of these nodes, of which there must be at least one.
    pub(crate) fn new(
        addresses: &[NodeAddress],
        token_file: Option<&Path>,
        ca_file: Option<&Path>,
    ) -> Result<Self, Exit> {
        Ok(Self { nodes: Node::all(addresses, token_file, ca_file)?, state: Mutex::default() })
    }

    /// Runs a command. Whatever fails after a successful write, the command is partly done.
    pub(crate) fn session<T>(
        self,
        command: impl FnOnce(&Self) -> Result<T, Exit>,
    ) -> Result<T, Exit> {
        command(&self).map_err(|exit| {
            match self.state().has_written && exit.kind() != Kind::Partial {
                true => exit
                    .into_kind(Kind::Partial)
                    .also("the cluster had already accepted the change"),
                false => exit,
            }
        })
    }

    /// Sends a request, and returns the body of its response.
    pub(crate) fn fetch<T: DeserializeOwned>(&self, request: &Request) -> Result<T, Exit> {
        self.call(request)?.parse()
    }

    /// Sends a request to the first node that can serve it. An error in the response is a failure.
    pub(crate) fn call(&self, request: &Request) -> Result<Response, Exit> {
        let response = self.exchange(request)?;
        response.check(request)?;
        Ok(response)
    }

    /// Like [`Self::call`], but waits some seconds for an unavailable cluster.
    pub(crate) fn call_with_retries(&self, request: &Request) -> Result<Response, Exit> {
        self.call_within(request, Duration::MAX)
    }

    /// Like [`Self::call_with_retries`], but begins no attempt after this time.
    pub(crate) fn call_within(&self, request: &Request, limit: Duration) -> Result<Response, Exit> {
        let began = Instant::now();
        for _ in 1..ROUNDS {
            match self.call(request) {
                Err(exit)
                    if exit.kind() == Kind::Unavailable && began.elapsed() + PAUSE < limit =>
                {
                    thread::sleep(PAUSE)
                }
                result => return result,
            }
        }
        self.call(request)
    }

    /// Like [`Self::call`], but also returns a response with an error that any node would report.
    pub(crate) fn exchange(&self, request: &Request) -> Result<Response, Exit> {
        self.try_nodes(|node| {
            let response = node.send(request)?;
            match response.check(request) {
                Err(exit) if matches!(exit.kind(), Kind::Unavailable | Kind::Unknown) => {
                    return Err(exit);
                }
                Err(_) => {}
                Ok(_) => self.state().has_written |= request.is_write,
            }
            Ok(response)
        })
    }

    /// Opens a stream at the first node that can serve it. The next request will begin with another node,
    /// because a stream ends only if something has failed.
    pub(crate) fn stream(&self, request: &Request) -> Result<impl Read + use<>, Exit> {
        let stream = self.try_nodes(|node| node.stream(request))?;
        let current = self.state().current;
        self.prefer(current + 1, false);
        Ok(stream)
    }

    /// The node that has served the last request.
    pub(crate) fn current(&self) -> &Node {
        &self.nodes[self.state().current]
    }

    /// Makes at most one attempt at each node.
    pub(crate) fn try_nodes<T>(
        &self,
        attempt: impl Fn(&Node) -> Result<T, Exit>,
    ) -> Result<T, Exit> {
        let State { current: mut index, mut is_healthy, .. } = *self.state();
        let mut failures = Vec::new();
        loop {
            let node = &self.nodes[index % self.nodes.len()];
            let is_last = failures.len() + 1 == self.nodes.len();
            let health = if is_healthy || is_last { Ok(()) } else { check_health(node) };
            let is_skipped = health.is_err();
            let exit = match health.and_then(|()| attempt(node)) {
                Ok(result) => {
                    self.prefer(index, true);
                    return Ok(result);
                }
                Err(exit) => exit,
            };
            (index, is_healthy) = (index + 1, false);
            self.prefer(index, false);
            if !is_skipped && !matches!(exit.kind(), Kind::Unavailable | Kind::Missed) {
                return Err(exit);
            }
            if is_last {
                return Err(failures.into_iter().rev().fold(exit, combine));
            }
            failures.push(exit);
        }
    }

    fn prefer(&self, index: usize, is_healthy: bool) {
        let mut state = self.state();
        *state = State { current: index % self.nodes.len(), is_healthy, ..*state };
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn check_health(node: &Node) -> Result<(), Exit> {
    node.call(&Request::get(super::probe::MEMBERSHIP).wait(HEALTH_WAIT)).map(drop)
}

/// One failure for two nodes. Missed changes matter more than a node that is down.
fn combine(one: Exit, other: Exit) -> Exit {
    let (main, rest) = if other.kind() == Kind::Missed { (other, one) } else { (one, other) };
    if main.message().contains(rest.message()) { main } else { main.also(rest.message()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_of_several_nodes_is_told_once() {
        let failures = ["c is down", "no quorum", "no quorum"];
        let all = failures.into_iter().map(|it| Exit::new(Kind::Unavailable, it)).reduce(combine);
        assert_eq!(all.unwrap().message(), "c is down; no quorum");
    }
}
