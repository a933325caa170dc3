//! What differs between the keyspaces: their requests, who serves them, and how a write is made to wait.

use kv_core::io::Input;
use kv_core::model::auth::{AuthChange, Hidden};
use kv_core::model::causality::CausalContext;
use kv_core::model::error::RequestError;
use kv_core::model::id::{RequestId, ShardId};
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::{Envelope, Message};
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, KeyReply};
use kv_core::model::request::strong::{Action, WriteOperation};
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::time::{Micros, Wall};
use kv_core::{Caller, Identity, Keyspace};

use crate::protocol::net::{Net, id};
use crate::protocol::{calls, strong};

pub(super) const NODES: usize = 4;
const KEY: &str = "k";
const VALUE: &str = "the first value";

/// A cluster in which one key of a keyspace has a value.
pub(super) struct Case {
    keyspace: Keyspace,
    pub(super) net: Net,
    /// A node without a copy of the key.
    pub(super) outsider: usize,
    /// The node to which it forwards writes.
    pub(super) server: usize,
    /// Another node with a copy.
    pub(super) replica: usize,
}

impl Case {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        let mut case =
            Self { keyspace, net: Net::cluster(NODES), outsider: 0, server: 0, replica: 0 };
        case.net.ask(0, case.put(VALUE)).unwrap();
        if keyspace == Keyspace::Causal {
            case.net
                .change(0, Request::Causal { request: CausalRequest::Reshard(2), timeout: None });
        }
        let layout = case.net.layout(0).unwrap();
        let key = KEY.as_bytes();
        let holders: Vec<_> = match keyspace {
            Keyspace::Eventual => layout.owners(layout.ring.partition_of(key)),
            Keyspace::Causal => {
                layout.causal.replicas(kv_core::model::causality::partition_of(key)).collect()
            }
            Keyspace::Strong => layout.holders(ShardId(0)).collect(),
        };
        let find = |is_it: &dyn Fn(_) -> bool| (0..NODES).find(|node| is_it(id(*node))).unwrap();
        case.outsider = find(&|node| !holders.contains(&node));
        let reply = case.net.ask(case.outsider, case.put(VALUE)).unwrap();
        let server = match keyspace {
            Keyspace::Eventual => holders[0],
            Keyspace::Causal => key_reply(reply).replica,
            Keyspace::Strong => id(strong::leader(&case.net)),
        };
        case.server = find(&|node| node == server);
        case.replica = find(&|node| node != server && holders.contains(&node));
        case
    }

    pub(super) fn put(&self, value: &str) -> Request {
        match self.keyspace {
            Keyspace::Eventual => calls::put(KEY, value),
            Keyspace::Causal => {
                calls::causal(KEY, Access::Put(strong::bytes(value)), CausalContext::default())
            }
            Keyspace::Strong => strong::put(KEY, value),
        }
    }

    pub(super) fn get(&self) -> Request {
        match self.keyspace {
            Keyspace::Eventual => calls::get(KEY),
            Keyspace::Causal => calls::causal(KEY, Access::Get, CausalContext::default()),
            Keyspace::Strong => strong::get(KEY),
        }
    }

    /// Holds back messages, and returns a delete that waits for them before it has any effect: for the read quorum, for
    /// a write in its context, or for a leader.
    pub(super) fn blocked_delete(&mut self) -> Request {
        self.net.hold(self.blocker());
        let delete = match self.keyspace {
            Keyspace::Eventual => calls::delete(KEY),
            Keyspace::Causal => {
                let reply = self.net.ask(self.replica, self.put(VALUE)).unwrap();
                calls::causal(KEY, Access::Delete, key_reply(reply).context)
            }
            Keyspace::Strong => {
                self.net.run(5_000);
                strong::write(vec![WriteOperation {
                    action: Action::Delete,
                    ..strong::put_operation(KEY, "")
                }])
            }
        };
        within(600_000, delete)
    }

    fn blocker(&self) -> fn(&Envelope) -> bool {
        match self.keyspace {
            Keyspace::Eventual => calls::is_fetch,
            Keyspace::Causal => |envelope| {
                matches!(
                    envelope.message,
                    Message::Causal(CausalMessage::Updates(_) | CausalMessage::Behind)
                )
            },
            Keyspace::Strong => {
                |envelope| calls::has_raft(envelope, |raft| raft.group == ShardId(0).group())
            }
        }
    }

    /// Delays what the outsider forwards until 20 ms after these steps. A blocked delete stays blocked.
    pub(super) fn delay_outsider<R>(&mut self, steps: impl FnOnce(&mut Self) -> R) -> R {
        let outsider = id(self.outsider);
        let blocks = self.blocker();
        let is_for_keys = |envelope: &Envelope| {
            matches!(
                envelope.message,
                Message::Eventual(_)
                    | Message::Causal(_)
                    | Message::Strong(_)
                    | Message::Withdraw { .. }
            )
        };
        self.net.hold(move |envelope| {
            envelope.from == outsider && is_for_keys(envelope) || blocks(envelope)
        });
        let result = steps(self);
        self.net.run(20);
        self.net.hold(blocks);
        self.net.held.retain(|envelope| !blocks(envelope));
        (0..NODES).for_each(|node| self.net.release_together(node));
        result
    }

    /// Creates the users "writer" and "other", and requires tokens.
    pub(super) fn add_users(&mut self) {
        for name in ["writer", "other"] {
            let password = Some(Hidden("hash".into()));
            let roles = Some(["root".into()].into());
            let name = name.into();
            let key = Hidden::default();
            self.change_users(AuthChange::User { name, password, key, roles, is_new: true });
        }
        self.change_users(AuthChange::Enabled(true));
    }

    pub(super) fn request_as_writer(&mut self, node: usize, request: Request) -> RequestId {
        let name = "writer".into();
        let key = Hidden::default();
        let expires = Wall(u64::MAX);
        let caller = Caller::User(Identity { name, key, expires });
        let id = RequestId(1 << 40);
        let request = Box::new(request);
        self.net.handle(node, Input::Request { id, caller, request, reply_limit: ReplyLimit::ANY });
        id
    }

    pub(super) fn blocked_delete_of_user(&mut self, node: usize) -> RequestId {
        self.add_users();
        let delete = self.blocked_delete();
        let id = self.request_as_writer(node, delete);
        self.net.run(205);
        assert_eq!(self.net.answer(node, id), None);
        id
    }

    pub(super) fn change_users(&mut self, change: AuthChange) {
        self.net.change(0, AdminRequest::ChangeAuth(change).into());
        self.net.run(200);
    }

    /// Moves the key into tables, which only [`Net::end_prefetches`] reads.
    pub(super) fn slow_down_disks(&mut self) {
        self.net.run(1_000);
        for node in (0..NODES).filter(|node| *node != self.outsider) {
            self.net.change(node, AdminRequest::Compact.into());
            self.net.disk(node).set_slow_reads(true);
        }
    }

    pub(super) fn has_value(&mut self) -> bool {
        format!("{:?}", self.net.ask(self.server, self.get()).unwrap()).contains(VALUE)
    }

    /// Lets everything go on that has waited. Returns whether the key still has its value then.
    pub(super) fn keeps_value(&mut self) -> bool {
        self.net.release();
        self.net.run(4_000);
        self.has_value()
    }

    #[track_caller]
    pub(super) fn assert_unavailable(&self, node: usize, id: RequestId) {
        let answer = self.net.answer(node, id);
        assert!(matches!(answer, Some(Err(RequestError::Unavailable(_)))), "{answer:?}");
    }
}

pub(super) fn within(millis: u64, mut request: Request) -> Request {
    *request.timeout_mut().unwrap() = Some(Micros::from_millis(millis));
    request
}

fn key_reply(reply: Reply) -> KeyReply {
    let Reply::Causal(CausalReply::Key(reply)) = reply else { panic!("{reply:?}") };
    *reply
}
