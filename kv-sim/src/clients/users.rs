//! The clients that have a user's token or none, and the administrator who keeps changing that user's rights.
//!
//! Each request states the right that it needs, so that [`crate::check::access`] need not ask the core. They have
//! their own keys, and stay out of the history.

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

use crate::clients::client::{Client, Question, Situation};
use crate::clients::mixed::one_of;
use crate::clients::mixed::scans::page_request;
use crate::clients::operations::{self, quorums, strong};
use crate::testbed::Testbed;
use crate::testbed::action::ClientOperation;

/// The name of the user, and of the user's role.
pub(crate) const NAME: &str = "ann";

/// The key of these clients, and the prefix of all grants.
pub(crate) const KEY: Bytes = Bytes::from_static(b"{ann}");

/// The kind of the request that switches authentication on.
pub(crate) const ENABLING: &str = "enabling of authentication";

/// With one of this many seeds, a varied cluster has users. The others keep serving while they are cut off.
const SEEDS: u64 = 3;

/// What a client shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    Missing,
    /// That of the user, signed with a key that repeats this byte.
    Signed(u8),
    /// The administrator acts as the node, so that the changes never end.
    NotNeeded,
}

impl Token {
    pub(crate) fn caller(self) -> Caller {
        match self {
            Self::Missing => Caller::Anonymous,
            Self::Signed(byte) => {
                let (key, expires) = (Hidden([byte; 32]), Wall(u64::MAX));
                Caller::User(Identity { name: NAME.into(), key, expires, is_required: false })
            }
            Self::NotNeeded => Caller::Node,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    Read(Keyspace),
    Write(Keyspace),
    Administer,
}

/// Who asks for what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) kind: &'static str,
    pub(crate) token: Token,
    pub(crate) needs: Right,
}

/// One request of each kind. Where they can, they need no other node, so that one that is cut off could serve them.
pub(crate) fn requests(testbed: &Testbed, member: NodeId, token: Token) -> Vec<(Attempt, Request)> {
    use Right::{Administer, Read, Write};
    let (layout, options) = (testbed.layout(), quorums(Some(1)));
    let shard = layout.and_then(|it| it.shard_of(&KEY)).unwrap_or(ShardId(0));
    let (keys, freshness) = (|| KeyRange::of_prefix(&KEY), Freshness::Stale);
    let single = |operation| operations::request(&operation, options, None, None, None);
    let get = |keyspace| single(ClientOperation::get(keyspace, KEY));
    let put = |keyspace| single(ClientOperation::put(keyspace, KEY, KEY));
    let page = ScanRequest { prefix: KEY, limit: 9, ..ScanRequest::default() };
    let scan = |keyspace| page_request(keyspace, Cursor::default(), page.clone());
    let writes =
        [KeyWrite { key: KEY, value: Some(KEY), basis: Basis::ReadFirst, ttl: None }].into();
    let feed = WatchRequest { member, prefix: KEY, after: None, wait: Micros(0) };
    let list = StrongRequest::Scan { shard, prefix: KEY, after: None, limit: 9, freshness };
    let (previous, after) = (false, None);
    let watch =
        StrongRequest::Watch { shard, keys: keys(), previous, waits: true, after, limit: 9 };
    let transaction = Transaction([Step::Delete { keys: keys(), previous: Detail::Count }].into());
    let delete =
        StrongRequest::Transact { transaction, scope: Scope::ALL, session: None, freshness };
    let (id, action) = (LeaseId((1 << 50) + testbed.now().0), LeaseAction::Grant(Micros(300_000)));
    let lease = StrongRequest::Lease { id, action, scope: Scope::ALL };
    [
        ("user: eventual get", Read(Eventual), get(Eventual)),
        ("user: eventual scan", Read(Eventual), scan(Eventual)),
        ("user: eventual watch", Read(Eventual), EventualRequest::Watch(feed).into()),
        ("user: eventual put", Write(Eventual), put(Eventual)),
        (
            "user: eventual batch",
            Write(Eventual),
            EventualRequest::Batch { writes, options }.into(),
        ),
        ("user: causal get", Read(Causal), get(Causal)),
        ("user: causal scan", Read(Causal), scan(Causal)),
        ("user: causal put", Write(Causal), put(Causal)),
        ("user: strong get", Read(Strong), get(Strong)),
        ("user: strong scan", Read(Strong), strong(list)),
        ("user: strong watch", Read(Strong), strong(watch)),
        ("user: strong put", Write(Strong), put(Strong)),
        ("user: transaction", Write(Strong), strong(delete)),
        ("user: lease", Write(Strong), strong(lease)),
        ("user: settings", Administer, AdminRequest::Set { changes: Vec::new() }.into()),
    ]
    .map(|(kind, needs, request)| (Attempt { kind, token, needs }, request))
    .into()
}

/// Creates a user with one role, or replaces the user's role, password and key.
pub(crate) fn user(name: &str, role: &str, key: u8) -> AuthChange {
    let (password, roles) = (Some(Hidden(format!("{key}"))), Some([role.into()].into()));
    AuthChange::User { name: name.into(), password, key: Hidden([key; 32]), roles, is_new: true }
}

fn any_node(world: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
    let has_users = world.testbed.is_varied() && world.testbed.config().seed % SEEDS == 1;
    world.any_node(rng, |_| true).filter(|_| has_users)
}

/// It mostly shows a token that its node would accept, however old that node's users are.
#[derive(Clone, Debug, Default)]
pub(super) struct User {
    node: u16,
    key: u8,
}

impl Client for User {
    fn kinds(&self) -> &'static [&'static str] {
        &[]
    }

    fn choose_node(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        any_node(world, rng).inspect(|node| self.node = *node)
    }

    fn next_request(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Question {
        let known = world.testbed.node(self.node).and_then(|it| it.layout()?.auth.users.get(NAME));
        self.key = known.filter(|_| rng.below(4) > 0).map_or(self.key, |user| user.key.0[0]);
        let token = if rng.below(8) == 0 { Token::Missing } else { Token::Signed(self.key) };
        let mut all = requests(world.testbed, world.testbed.node_id(self.node), token);
        let (attempt, request) = all.swap_remove(rng.below(all.len() as u64) as usize);
        Question::OfUser(attempt, request)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Administrator;

impl Client for Administrator {
    fn kinds(&self) -> &'static [&'static str] {
        &[]
    }

    fn choose_node(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        any_node(world, rng)
    }

    fn next_request(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Question {
        let auth = world.testbed.layout().map(|layout| (*layout.auth).clone()).unwrap_or_default();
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
        Question::OfUser(attempt, AdminRequest::ChangeAuth(change).into())
    }
}

fn any_role(rng: &mut Rng) -> AuthChange {
    let grants = [Eventual, Causal, Strong].map(|keyspace| {
        let [read, write] = [(); 2].map(|()| rng.below(3) > 0);
        Grant { keyspace, keys: KeyRange::of_prefix(&KEY), read, write }
    });
    AuthChange::Role { name: NAME.into(), grants: Some(grants.into()) }
}
