//! The simulated clients that test access rights.
//!
//! A [`User`] sends random requests, with the token of one user or without any. Meanwhile, the [`Administrator`] keeps
//! changing that user's rights and the *signing key* of the user's tokens. A new signing key makes old tokens invalid.
//!
//! Each request comes with an [`Attempt`], which states the right that it needs. So [`crate::check::access`] can decide
//! whether the node should have served it, without relying on the core's own rules. These clients read and write only
//! [`KEY`], and their requests stay out of the history.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace::{self, Causal, Eventual, Strong};
use kv_core::model::auth::{AuthChange, Caller, Grant, Hidden, Identity, KeyRange, ROOT};
use kv_core::model::id::{LeaseId, NodeId, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::Cursor;
use kv_core::model::request::eventual::watch::WatchRequest;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, ScanRequest};
use kv_core::model::request::strong::{
    Detail, Freshness, LeaseAction, Scope, Step, StrongRequest, Transaction,
};
use kv_core::model::time::{Micros, Wall};
use kv_core::primitives::rng::Rng;

use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::mixed::one_of;
use crate::clients::mixed::scans::page_request;
use crate::clients::mixed::transactions::transact;
use crate::clients::operations::ClientState;
use crate::clients::operations::{self, quorums, strong};
use crate::testbed::Testbed;
use crate::testbed::action::ClientOperation;

/// The name of the user, and of the user's role.
pub const NAME: &str = "ann";

/// The key of these clients, and the prefix of all grants.
pub const KEY: Bytes = Bytes::from_static(b"{ann}");

/// The `Attempt::kind` of the request that switches authentication on.
pub(crate) const ENABLING: &str = "enabling of authentication";

/// Only one in this many seeds gives a run users. With authentication on, a node that is cut off soon stops serving, so
/// the other runs are needed to test what such a node does.
const SEEDS_PER_RUN_WITH_USERS: u64 = 3;

/// The most keys or changes that a scan or a watch asks for.
const LIMIT: u32 = 9;

/// The leases of these clients have ids from here on, far above those of other clients.
const FIRST_LEASE: u64 = 1 << 50;

const LEASE_TTL: Micros = Micros::from_millis(300);

/// What a client shows to prove who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token {
    /// The client shows nothing.
    Missing,
    /// The user's token. Its signing key consists of 32 copies of this byte.
    Signed(u8),
    /// The administrator acts as the node, so that no change of rights can lock it out.
    NotNeeded,
}

impl Token {
    pub(crate) fn caller(self) -> Caller {
        match self {
            Self::Missing => Caller::Anonymous,
            Self::Signed(byte) => Caller::User(Identity {
                name: NAME.into(),
                key: Hidden([byte; 32]),
                expires: Wall(u64::MAX),
            }),
            Self::NotNeeded => Caller::Node,
        }
    }
}

/// The right that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To read keys of this keyspace.
    Read(Keyspace),
    /// To write keys of this keyspace.
    Write(Keyspace),
    /// To change the cluster.
    Administer,
}

/// Who asks for what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The name of the request in reports, such as "user: strong get".
    pub kind: &'static str,
    /// Who asks.
    pub token: Token,
    /// The right without which the request must be refused.
    pub needs: Right,
}

/// One request of each kind, with the right that it needs. `member` is the node whose changes a watch asks for.
///
/// Where possible, a request needs no other node: it has a quorum of 1, or allows a stale answer. Even a node that is
/// cut off could then serve it, so only the check of rights stands in its way.
pub fn requests(testbed: &Testbed, member: NodeId, token: Token) -> Vec<(Attempt, Request)> {
    use Right::{Administer, Read, Write};

    let options = quorums(Some(1));
    let single = |operation| operations::request(&operation, options, ClientState::default());
    let get = |keyspace| single(ClientOperation::get(keyspace, KEY));
    let put = |keyspace| single(ClientOperation::put(keyspace, KEY, KEY));
    let scan = |keyspace| {
        let scan = ScanRequest { prefix: KEY, limit: LIMIT, ..ScanRequest::default() };
        page_request(keyspace, Cursor::default(), scan)
    };

    let write = KeyWrite { key: KEY, value: Some(KEY), basis: Basis::ReadFirst, ttl: None };
    let eventual_batch = EventualRequest::Batch { writes: [write].into(), options };
    let eventual_watch =
        EventualRequest::Watch(WatchRequest { member, prefix: KEY, after: None, wait: Micros(0) });

    let shard = testbed.layout().and_then(|layout| layout.shard_of(&KEY)).unwrap_or(ShardId(0));
    let freshness = Freshness::Stale;
    let strong_scan =
        StrongRequest::Scan { shard, prefix: KEY, after: None, limit: LIMIT, freshness };
    let strong_watch = StrongRequest::Watch {
        shard,
        keys: KeyRange::of_prefix(&KEY),
        previous: false,
        waits: true,
        after: None,
        limit: LIMIT,
    };
    let delete = Step::Delete { keys: KeyRange::of_prefix(&KEY), previous: Detail::Count };
    let transaction = transact(Transaction([delete].into()), freshness);
    let lease = StrongRequest::Lease {
        // The time makes the id unique.
        id: LeaseId(FIRST_LEASE + testbed.now().0),
        action: LeaseAction::Grant(LEASE_TTL),
        scope: Scope::ALL,
    };

    let attempt = |kind, needs, request: Request| (Attempt { kind, token, needs }, request);
    Vec::from([
        attempt("user: eventual get", Read(Eventual), get(Eventual)),
        attempt("user: eventual scan", Read(Eventual), scan(Eventual)),
        attempt("user: eventual watch", Read(Eventual), eventual_watch.into()),
        attempt("user: eventual put", Write(Eventual), put(Eventual)),
        attempt("user: eventual batch", Write(Eventual), eventual_batch.into()),
        attempt("user: causal get", Read(Causal), get(Causal)),
        attempt("user: causal scan", Read(Causal), scan(Causal)),
        attempt("user: causal put", Write(Causal), put(Causal)),
        attempt("user: strong get", Read(Strong), get(Strong)),
        attempt("user: strong scan", Read(Strong), strong(strong_scan)),
        attempt("user: strong watch", Read(Strong), strong(strong_watch)),
        attempt("user: strong put", Write(Strong), put(Strong)),
        attempt("user: transaction", Write(Strong), strong(transaction)),
        attempt("user: lease", Write(Strong), strong(lease)),
        attempt("user: settings", Administer, AdminRequest::Set { changes: Vec::new() }.into()),
    ])
}

/// Creates a user with one role, or replaces the user's role, password and signing key. Both the password and the
/// signing key are derived from `key_byte`.
pub fn user(name: &str, role: &str, key_byte: u8) -> AuthChange {
    AuthChange::User {
        name: name.into(),
        password: Some(Hidden(format!("{key_byte}"))),
        key: Hidden([key_byte; 32]),
        roles: Some([role.into()].into()),
        // This allows the change to create the user. It does not demand that the user is new.
        is_new: true,
    }
}

/// A random running node; `None` in a run without users, so that these clients send nothing.
fn any_node(situation: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
    let node = situation.any_node(rng, |_| true);
    // Only a run whose nodes have random zones, weights and limits (`Action::Vary`) can have users. Of those, the seeds
    // 1, 4, 7 and so on do.
    let seed = situation.testbed.config().seed;
    let has_users = situation.testbed.is_varied() && seed % SEEDS_PER_RUN_WITH_USERS == 1;
    if has_users { node } else { None }
}

/// A client that acts as the user. It mostly signs its token with the key that the chosen node knows, even if that key
/// was replaced long ago. This tempts a node with an old copy of the users to accept a revoked token.
#[derive(Clone, Debug, Default)]
pub(super) struct User {
    /// The node for the next request.
    node: u16,
    /// The byte of which the signing key consists.
    key_byte: u8,
}

impl Client for User {
    /// The requests of users stay out of the history, so they are not exchanges.
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[]
    }

    fn choose_node(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        self.node = any_node(situation, rng)?;
        Some(self.node)
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        // Three times in four, the client adopts the signing key that its node knows. Otherwise it keeps its old one.
        let layout = situation.testbed.node(self.node).and_then(|node| node.layout());
        if let Some(user) = layout.and_then(|layout| layout.auth.users.get(NAME))
            && rng.below(4) > 0
        {
            let Hidden(signing_key) = &user.key;
            self.key_byte = signing_key[0];
        }

        // One request in eight has no token.
        let token = if rng.below(8) == 0 { Token::Missing } else { Token::Signed(self.key_byte) };

        let mut all = requests(situation.testbed, situation.testbed.node_id(self.node), token);
        let chosen = rng.below(all.len() as u64) as usize;
        let (attempt, request) = all.swap_remove(chosen);
        ChosenRequest::OfUser(attempt, request)
    }
}

/// A client that switches authentication on and off, and changes the user and the role.
#[derive(Clone, Debug)]
pub(super) struct Administrator;

impl Client for Administrator {
    /// The requests of the administrator stay out of the history too.
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[]
    }

    fn choose_node(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        any_node(situation, rng)
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        let auth =
            situation.testbed.layout().map(|layout| (*layout.auth).clone()).unwrap_or_default();

        // Whatever is missing is set up first. After that, the changes are random: of ten, one switches authentication
        // off, one removes the user, three give the user a new signing key and a role, and five change the role's
        // rights. `NAME` names both the user and the role.
        let change = match rng.below(10) {
            _ if auth.users.is_empty() => user(ROOT, ROOT, 0),
            _ if !auth.enabled => AuthChange::Enabled(true),
            _ if auth.roles.is_empty() => any_role(rng),
            _ if !auth.users.contains_key(NAME) => user(NAME, NAME, rng.any() as u8),
            0 => AuthChange::Enabled(false),
            1 => AuthChange::RemoveUser(NAME.into()),
            2..5 => user(NAME, one_of(&[NAME, NAME, ROOT], rng), rng.any() as u8),
            _ => any_role(rng),
        };

        let kind =
            if change == AuthChange::Enabled(true) { ENABLING } else { "change of users or roles" };
        let attempt = Attempt { kind, token: Token::NotNeeded, needs: Right::Administer };
        ChosenRequest::OfUser(attempt, AdminRequest::ChangeAuth(change).into())
    }
}

/// Gives the role random rights in each keyspace. It gets each right two times in three.
fn any_role(rng: &mut Rng) -> AuthChange {
    let grants = [Eventual, Causal, Strong].map(|keyspace| {
        let read = rng.below(3) > 0;
        let write = rng.below(3) > 0;
        Grant { keyspace, keys: KeyRange::of_prefix(&KEY), read, write }
    });
    AuthChange::Role { name: NAME.into(), grants: Some(grants.into()) }
}
