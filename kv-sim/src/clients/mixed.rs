//! The mixed clients: those that send more than single reads and writes.
//!
//! Each has one role, and one request open at a time. They have their own keys, and check their own answers:
//! [`revisions`] and [`transactions`] for `strong`, [`unique_keys`] for `eventual` and `causal`, and [`feeds`] for watches of `eventual`.

mod feeds;
mod revisions;
mod transactions;
mod unique_keys;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Deref;

use bytes::Bytes;
use feeds::Watcher;
use kv_core::collections::Map;
use kv_core::model::Keyspace;
use kv_core::model::error::{Conflict, RequestError, Unavailable};
use kv_core::model::id::NodeId;
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::Rng;
use revisions::Revisions;
pub(crate) use revisions::is_met;
pub(crate) use transactions::TAG as TRANSACTIONS_TAG;
use transactions::Transactions;
use unique_keys::UniqueKeys;

use crate::checker::{Guarantee, Violation};
use crate::clients::requests::{Call, Outcome, Purpose};
use crate::testbed::Testbed;
use crate::testbed::config::RandomSource;

/// The kinds of requests that the mixed clients send, as reports list them.
const KINDS: [&str; 21] = [
    "eventual: batch",
    "eventual: delete",
    "eventual: put",
    "eventual: put with a lifetime",
    "eventual: scan",
    "eventual: watch",
    "causal: delete",
    "causal: put",
    "causal: scan",
    "strong: compact",
    "strong: conditional batch",
    "strong: get",
    "strong: grant a lease",
    "strong: range",
    "strong: renew a lease",
    "strong: revoke a lease",
    "strong: scan",
    "strong: transaction",
    "strong: transaction that only reads",
    "strong: watch",
    "strong: watch with previous records",
];

/// The role of each client, and its longest pause between two requests in milliseconds.
const CLIENTS: [(Role, u64); 11] = [
    (Role::Strong, 200),
    (Role::Strong, 200),
    (Role::StrongWatcher, 60),
    (Role::Writer(Keyspace::Eventual), 400),
    (Role::Writer(Keyspace::Causal), 400),
    (Role::Scanner(Keyspace::Eventual), 400),
    (Role::Scanner(Keyspace::Causal), 400),
    (Role::EventualWatcher, 100),
    (Role::Transactor, 200),
    (Role::Transactor, 200),
    (Role::Historian, 200),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Strong,
    StrongWatcher,
    Writer(Keyspace),
    Scanner(Keyspace),
    EventualWatcher,
    Transactor,
    /// Follows the changes that transactions make.
    Historian,
}

/// A broken guarantee, and how it was broken. [`MixedClients::check`] adds the time.
type Problem = (Guarantee, String);

/// What the mixed clients can see of the world.
pub(super) struct Situation<'a> {
    pub(super) testbed: &'a Testbed,
    pub(super) quorum: Option<u32>,
    pub(super) has_lost_disk: bool,
}

impl Deref for Situation<'_> {
    type Target = Testbed;

    fn deref(&self) -> &Testbed {
        self.testbed
    }
}

/// The state of all mixed clients.
#[derive(Clone, Debug)]
pub(crate) struct MixedClients {
    rng: Rng,
    is_on: bool,
    /// The open request of each client: its kind, and the node that has it.
    open: Map<usize, (&'static str, u16)>,
    strong: Revisions,
    transactions: Transactions,
    eventual: UniqueKeys,
    causal: UniqueKeys,
    watcher: Watcher,
    /// How many requests of each kind have succeeded.
    succeeded: Map<&'static str, u64>,
    /// Since when the cluster has been healthy and all copies have been equal, if a checker has said so.
    healthy_since: Option<Mono>,
    problem: Option<Problem>,
}

impl MixedClients {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: RandomSource::Mixed.generator(seed),
            is_on: false,
            open: Map::new(),
            strong: Revisions::default(),
            transactions: Transactions::default(),
            eventual: UniqueKeys::new(Keyspace::Eventual),
            causal: UniqueKeys::new(Keyspace::Causal),
            watcher: Watcher::default(),
            succeeded: KINDS.into_iter().map(|kind| (kind, 0)).collect(),
            healthy_since: None,
            problem: None,
        }
    }

    /// The keys that were written in `eventual`.
    pub(crate) fn eventual_keys(&self) -> impl Iterator<Item = Bytes> {
        self.eventual.keys()
    }

    /// Requires from now on that all requests succeed, and that the watches report what has happened until now.
    pub(crate) fn expect_health(&mut self, now: Mono) {
        self.healthy_since = Some(now);
    }

    /// Whether both watches have read everything since [`Self::expect_health`].
    pub(crate) fn has_caught_up(&self) -> bool {
        self.healthy_since.is_none_or(|since| {
            self.strong.is_watched_since(since) && self.watcher.has_read_since(since)
        })
    }

    /// Checks all answers.
    pub(crate) fn check(&self, now: Mono) -> Result<(), Violation> {
        self.find_problem()
            .map_err(|(guarantee, why)| Violation::new(guarantee, Vec::new(), now, why))
    }

    pub(crate) fn succeeded(&self) -> &Map<&'static str, u64> {
        &self.succeeded
    }

    pub(crate) fn has_watch_ended(&self) -> bool {
        self.watcher.ended > 0
    }

    fn find_problem(&self) -> Result<(), Problem> {
        self.problem.clone().map_or(Ok(()), Err)?;
        self.strong
            .check()
            .and_then(|()| self.transactions.check())
            .map_err(|why| (Guarantee::Linearizability, why))?;
        if !self.has_caught_up() {
            return Err((Guarantee::AnswersInTime, "a watch neither catches up nor ends".into()));
        }
        self.healthy_since.map_or(Ok(()), |since| self.watcher.check(&self.eventual, since))
    }

    /// Switches all clients on or off. Returns those that should now send a request.
    pub(super) fn switch(&mut self, on: bool) -> impl Iterator<Item = usize> {
        self.is_on = on;
        (0..CLIENTS.len()).filter(move |client| on && !self.open.contains_key(client))
    }

    pub(super) fn pause(&mut self, client: usize) -> Micros {
        Micros(self.rng.between(1, CLIENTS[client].1 * 1_000))
    }

    /// Chooses the next request of a client, and a node for it. `None` if no node is suitable.
    pub(super) fn begin(&mut self, world: &Situation<'_>, client: usize) -> Option<Call> {
        let role = CLIENTS[client].0;
        // A watch ends if its node cannot reach the others, so it follows a load balancer.
        let is_suitable = |node: &u16| {
            world
                .node(*node)
                .is_some_and(|it| role != Role::EventualWatcher || it.readiness().is_ok())
        };
        let nodes: Vec<u16> = (0..world.nodes()).filter(is_suitable).collect();
        let node = *nodes.get(self.rng.below(nodes.len() as u64) as usize)?;
        let (rng, now) = (&mut self.rng, world.now());
        let (kind, request) = match role {
            Role::Strong => self.strong.draw(client, world, rng),
            Role::StrongWatcher => self.strong.watch(client, world),
            Role::Transactor => self.transactions.draw(client, world, rng),
            Role::Historian => self.transactions.follow(client, world),
            Role::Writer(Keyspace::Causal) => self.causal.write(world, rng),
            Role::Writer(_) => self.eventual.write(world, rng),
            Role::Scanner(Keyspace::Causal) => self.causal.scan(world, rng),
            Role::Scanner(_) => self.eventual.scan(world, rng),
            Role::EventualWatcher => self.watcher.ask(now, world.node(node)?.layout()?),
        };
        self.open.insert(client, (kind, node));
        Some(Call { node, purpose: Purpose::Mixed(client), request })
    }

    /// Takes an answer. Returns the pause before the client's next request, unless it is switched off.
    pub(super) fn answered(
        &mut self,
        world: &Situation<'_>,
        client: usize,
        outcome: &Outcome,
    ) -> Option<Micros> {
        if let Err(problem) = self.end(world, client, outcome) {
            self.problem.get_or_insert(problem);
        }
        self.is_on.then(|| self.pause(client))
    }

    fn end(
        &mut self,
        world: &Situation<'_>,
        client: usize,
        outcome: &Outcome,
    ) -> Result<(), Problem> {
        let Some((kind, node)) = self.open.remove(&client) else { return Ok(()) };
        *self.succeeded.entry(kind).or_default() += u64::from(outcome.is_ok());
        let now = world.now();
        match CLIENTS[client].0 {
            Role::Strong | Role::StrongWatcher => self.strong.end(client, now, outcome),
            Role::Transactor | Role::Historian => self.transactions.end(client, now, outcome),
            Role::Writer(Keyspace::Causal) => self.causal.end_write(now, outcome),
            Role::Writer(_) => self.eventual.end_write(now, outcome),
            Role::Scanner(Keyspace::Causal) => {
                self.causal.end_page(world, outcome, self.healthy_since)?
            }
            Role::Scanner(_) => self.eventual.end_page(world, outcome, self.healthy_since)?,
            Role::EventualWatcher => self.watcher.end(now, outcome),
        }
        let failure = |guarantee, error| {
            Err((guarantee, format!("n{} fails with \"{error}\" ({kind})", node + 1)))
        };
        match outcome {
            Ok(_) | Err(RequestError::Conflict(Conflict::Compacted { .. })) => Ok(()),
            // Its own checker knows which conflicts are right.
            Err(RequestError::Conflict(_)) if CLIENTS[client].0 == Role::Transactor => Ok(()),
            Err(error @ RequestError::Invalid(_)) => {
                failure(Guarantee::ValidRequestsAreAccepted, error)
            }
            // A complete scan may be the first to find damage, and must then fail.
            Err(RequestError::Unavailable(Unavailable::ReplicaMissing { member }))
                if is_damaged(world, member) =>
            {
                Ok(())
            }
            // So may any scan that needs all replicas, until the lost keys are restored.
            Err(RequestError::Unavailable(Unavailable::ScanTimeout)) if has_lost_keys(world) => {
                Ok(())
            }
            Err(error) if self.healthy_since.is_some() => failure(Guarantee::AnswersInTime, error),
            Err(_) => Ok(()),
        }
    }
}

fn is_damaged(world: &Testbed, name: &str) -> bool {
    let node = world.index_of(NodeId::of_name(name));
    world.actions().iter().any(|it| it.action.damages_table() && it.action.node() == node)
}

fn has_lost_keys(world: &Testbed) -> bool {
    let mut nodes = (0..world.nodes()).filter_map(|node| world.node(node));
    nodes.any(|node| !node.status(world.now()).storage.suspects.is_empty())
}
