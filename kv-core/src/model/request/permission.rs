//! Which rights a request needs. Every interface uses these rules.
//!
//! A user's roles contain *grants*, each of which allows reading or writing a range of keys in one keyspace. The node
//! calls `Request::check_rights` before it begins a request. This file also says how up to date the node's copy of the
//! users must be for that check.
//!
//! | request | needed right |
//! | --- | --- |
//! | read, scan or watch | read every key that the answer could contain |
//! | write or delete | write the key, and read it if the result depends on its current value |
//! | use, renew or revoke a lease | write every key that it has |
//! | list the keys of a lease | read them |
//! | compact the history | write all keys of the keyspace |
//! | open a session, grant a lease, or list leases | write at least one key of the keyspace |
//! | ask for the leader of a shard | view the state of the cluster |
//! | change settings, members, shards, leaders, the revision, users or roles | administer the cluster |
//! | make a backup | administer the cluster |
//!
//! Only its shard knows which keys a lease has. So a request that uses a lease carries a *scope*, the ranges in which
//! those keys may be. This file checks the caller's rights to the scope, and the shard checks the keys against it.

use alloc::boxed::Box;
use alloc::format;

use super::Request;
use super::admin::{AdminRequest, Certainty};
use super::causal::{Access, CausalRequest};
use super::strong::{Action, Condition, KeyAccess, LeaseAction, StrongRequest};
use crate::model::Keyspace;
use crate::model::auth::{Grant, KeyRange, Rights};
use crate::model::error::Denied;
use crate::model::request::eventual::EventualRequest;

/// The right that a caller would need for a request, but does not have.
#[derive(Debug)]
pub(crate) enum Lack {
    /// The right to read or write some keys.
    Grant(Grant),
    /// The right to write any key of `strong`, which sessions and leases need.
    StrongWrite,
    /// A right that is not described by a range of keys, such as viewing or administering the cluster.
    Role,
}

impl Lack {
    /// The error that names the missing right. `user` is `None` for a client without a token.
    pub(super) fn denied(self, user: Option<Box<str>>) -> Denied {
        let right = match self {
            Self::Grant(Grant { keyspace, keys, read, write }) => {
                let verb = match (read, write) {
                    (true, true) => "read and write",
                    (true, false) => "read",
                    (false, _) => "write",
                };
                format!("{verb} {keys} in {}", keyspace.name())
            }
            Self::StrongWrite => "write any key in strong".into(),
            Self::Role => return Denied::NoRole { user },
        };

        let user = user.as_deref().unwrap_or("a client without a token");
        Denied::NoGrant { what: format!("{user} may not {right}").into() }
    }
}

impl Request {
    /// Checks that these rights allow the request.
    pub(crate) fn check_rights(&self, rights: &Rights<'_>) -> Result<(), Lack> {
        match self {
            Self::Eventual(request) => check_eventual(request, rights),
            Self::Admin(_) | Self::Export(_) => require(rights.administers()),
            Self::Strong { request, .. } => check_strong(request, rights),
            Self::Causal { request, .. } => check_causal(request, rights),
        }
    }

    /// How certain a node must be that its users and roles are up to date before it checks this request against them.
    pub(crate) fn needs_users(&self) -> Certainty {
        // - `Current`: no reachable member has a newer copy of the users. This works without a majority.
        // - `Recent`: like `Current`, and the copy has every change that is older than a configured delay.
        // - `Confirmed`: the copy has every change that was acknowledged before this check.
        match self {
            Self::Admin(AdminRequest::CheckUsers(certainty)) => *certainty,
            // An operator needs these during an outage, and they neither show nor change any key.
            Self::Admin(AdminRequest::FindLostShards | AdminRequest::Compact)
            | Self::Strong { request: StrongRequest::Leader { .. }, .. } => Certainty::Current,
            Self::Admin(_)
            | Self::Causal {
                request: CausalRequest::Reshard(_) | CausalRequest::Change(_), ..
            } => Certainty::Confirmed,
            _ => Certainty::Recent,
        }
    }

    /// Whether the request reads keys and changes none. If the caller loses its rights while such a request is open,
    /// the node can still refuse the answer.
    #[must_use]
    pub fn reads_keys(&self) -> bool {
        match self {
            Self::Eventual(request) => !matches!(
                request,
                EventualRequest::Put { .. }
                    | EventualRequest::Delete { .. }
                    | EventualRequest::Batch { .. }
            ),
            Self::Admin(_)
            | Self::Causal {
                request: CausalRequest::Reshard(_) | CausalRequest::Change(_), ..
            }
            | Self::Strong {
                request: StrongRequest::Leader { .. } | StrongRequest::MoveLeader { .. },
                ..
            } => false,
            Self::Causal { request: CausalRequest::Key { access, .. }, .. } => {
                *access == Access::Get
            }
            Self::Strong { request, .. } => !request.writes(),
            Self::Causal { .. } | Self::Export(_) => true,
        }
    }
}

/// Checks a right that is not about particular keys.
pub(super) fn require(is_allowed: bool) -> Result<(), Lack> {
    if is_allowed { Ok(()) } else { Err(Lack::Role) }
}

/// The rights of a caller in one keyspace.
struct KeyspaceRights<'a> {
    rights: &'a Rights<'a>,
    keyspace: Keyspace,
}

impl KeyspaceRights<'_> {
    fn check_read(&self, keys: KeyRange) -> Result<(), Lack> {
        self.check(KeyAccess { keys, reads: true, writes: false })
    }

    fn check_write(&self, keys: KeyRange) -> Result<(), Lack> {
        self.check(KeyAccess { keys, reads: false, writes: true })
    }

    /// Fails with a grant that describes what is missing: the right to read the keys, to write them, or both.
    fn check(&self, access: KeyAccess) -> Result<(), Lack> {
        let Self { rights, keyspace } = *self;
        let KeyAccess { keys, reads, writes } = access;

        let lacks_read = reads && !rights.reads(keyspace, &keys);
        let lacks_write = writes && !rights.writes(keyspace, &keys);
        if lacks_read || lacks_write {
            return Err(Lack::Grant(Grant {
                keyspace,
                keys,
                read: lacks_read,
                write: lacks_write,
            }));
        }
        Ok(())
    }
}

fn check_eventual(request: &EventualRequest, rights: &Rights<'_>) -> Result<(), Lack> {
    let eventual = KeyspaceRights { rights, keyspace: Keyspace::Eventual };
    match request {
        EventualRequest::Get { key, .. } => eventual.check_read(KeyRange::of_key(key)),
        EventualRequest::Put { key, .. } | EventualRequest::Delete { key, .. } => {
            eventual.check_write(KeyRange::of_key(key))
        }
        EventualRequest::Batch { writes, .. } => {
            writes.iter().try_for_each(|write| eventual.check_write(KeyRange::of_key(&write.key)))
        }
        EventualRequest::Watch(request) => {
            eventual.check_read(KeyRange::of_prefix(&request.prefix))
        }
        EventualRequest::Scan(request) => eventual.check_read(KeyRange::of_prefix(&request.prefix)),
    }
}

fn check_causal(request: &CausalRequest, rights: &Rights<'_>) -> Result<(), Lack> {
    let causal = KeyspaceRights { rights, keyspace: Keyspace::Causal };
    match request {
        CausalRequest::Key { key, access: Access::Get, .. } => {
            causal.check_read(KeyRange::of_key(key))
        }
        CausalRequest::Key { key, .. } => causal.check_write(KeyRange::of_key(key)),
        CausalRequest::Scan(scan) | CausalRequest::ScanAfter(scan, _) => {
            causal.check_read(KeyRange::of_prefix(&scan.prefix))
        }
        CausalRequest::Reshard(_) | CausalRequest::Change(_) | CausalRequest::Pin { .. } => {
            require(rights.administers())
        }
    }
}

fn check_strong(request: &StrongRequest, rights: &Rights<'_>) -> Result<(), Lack> {
    let strong = KeyspaceRights { rights, keyspace: Keyspace::Strong };
    let may_read = |keys: &KeyRange| rights.reads(Keyspace::Strong, keys);
    let may_write = |keys: &KeyRange| rights.writes(Keyspace::Strong, keys);
    let may_write_some_key = || rights.writes_something(Keyspace::Strong);

    match request {
        StrongRequest::Get { key, .. } => strong.check_read(KeyRange::of_key(key)),
        StrongRequest::Write { operations, .. } => {
            for operation in operations {
                // The result of a check or of a condition reveals something about the key, so it counts as a read.
                let writes = !matches!(operation.action, Action::Check);
                let reads = !writes || operation.condition != Condition::Any;
                strong.check(KeyAccess {
                    keys: KeyRange::of_key(&operation.key),
                    reads,
                    writes,
                })?;
            }
            Ok(())
        }
        StrongRequest::Transact { transaction, scope, .. } => {
            for access in transaction.ranges() {
                strong.check(access)?;
            }
            let uses_leases = transaction.leases().next().is_some();
            require(!uses_leases || scope.all(may_write))
        }
        StrongRequest::Scan { prefix, .. } => strong.check_read(KeyRange::of_prefix(prefix)),
        StrongRequest::Range { range, .. } => strong.check_read(range.keys.clone()),
        StrongRequest::Watch { keys, .. } | StrongRequest::ChangesOf { keys, .. } => {
            strong.check_read(keys.clone())
        }
        StrongRequest::Lease { action: LeaseAction::Inspect { keys: true }, scope, .. } => {
            require(rights.uses(Keyspace::Strong) && scope.all(may_read))
        }
        StrongRequest::Lease {
            action: LeaseAction::Renew | LeaseAction::Revoke, scope, ..
        } => require(may_write_some_key() && scope.all(may_write)),
        StrongRequest::Lease { action: LeaseAction::Inspect { .. }, .. } => {
            // Without its keys, a lease shows nothing about any key, so any right in `strong` is enough.
            require(rights.uses(Keyspace::Strong))
        }
        StrongRequest::OpenSession { .. }
        | StrongRequest::OpenSessionFor { .. }
        | StrongRequest::Lease { .. }
        | StrongRequest::Leases { .. } => {
            if may_write_some_key() {
                Ok(())
            } else {
                Err(Lack::StrongWrite)
            }
        }
        StrongRequest::Compact { .. } => strong.check_write(KeyRange::ALL),
        // `Pin` begins a backup. A node sends `Deletion` itself, to count the keys of a large delete.
        StrongRequest::Advance { .. }
        | StrongRequest::MoveLeader { .. }
        | StrongRequest::Deletion { .. }
        | StrongRequest::Pin { .. } => require(rights.administers()),
        StrongRequest::Leader { .. } => require(rights.views()),
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use bytes::Bytes;

    use super::*;
    use crate::model::auth::AuthChange;
    use crate::model::id::{NodeId, ShardId};
    use crate::model::request::eventual::{Basis, QuorumOptions, ScanRequest};
    use crate::model::request::strong::{Freshness, WriteOperation};

    /// A request of each kind, for the key `app/1` or the prefix `app/`. A new kind fails to compile in
    /// [`Request::check_rights`]. Add it here too.
    fn requests() -> Vec<(&'static str, Request)> {
        let key = Bytes::from("app/1");
        let prefix = Bytes::from("app/");
        let options = QuorumOptions::default();
        let shard = ShardId(0);
        let freshness = Freshness::Linearizable;
        let strong = |request| Request::Strong { request, timeout: None };
        let write = |condition, action| {
            let operation = WriteOperation { key: Bytes::from("app/1"), condition, action };
            strong(StrongRequest::Write { operations: vec![operation], session: None })
        };
        let value = Bytes::from("v");
        let put = Action::Put { value: value.clone(), ttl: None };
        let eventual = Request::Eventual;
        let basis = || Basis::ReadFirst;
        vec![
            ("get", eventual(EventualRequest::Get { key: key.clone(), options })),
            (
                "put",
                eventual(EventualRequest::Put { key: key.clone(), value, basis: basis(), options }),
            ),
            (
                "delete",
                eventual(EventualRequest::Delete { key: key.clone(), basis: basis(), options }),
            ),
            (
                "scan",
                Request::Eventual(EventualRequest::Scan(ScanRequest {
                    prefix: prefix.clone(),
                    ..ScanRequest::default()
                })),
            ),
            ("set", Request::Admin(AdminRequest::Set { changes: Vec::new() })),
            ("add peer", Request::Admin(AdminRequest::AddPeer { peer: NodeId(1) })),
            (
                "remove member",
                Request::Admin(AdminRequest::RemoveMember { node: NodeId(1), force: false }),
            ),
            ("change auth", Request::Admin(AdminRequest::ChangeAuth(AuthChange::Enabled(false)))),
            ("strong get", strong(StrongRequest::Get { key, freshness })),
            ("strong put", write(Condition::Any, put.clone())),
            ("strong put if absent", write(Condition::Absent, put)),
            ("strong delete", write(Condition::Any, Action::Delete)),
            ("strong check", write(Condition::Present, Action::Check)),
            (
                "strong scan",
                strong(StrongRequest::Scan {
                    shard,
                    prefix: prefix.clone(),
                    after: None,
                    limit: 1,
                    freshness,
                }),
            ),
            (
                "strong watch",
                strong(StrongRequest::Watch {
                    shard,
                    keys: KeyRange::of_prefix(&prefix),
                    previous: false,
                    waits: true,
                    after: None,
                    limit: 1,
                }),
            ),
            ("strong session", strong(StrongRequest::OpenSession { shard })),
            ("strong leader", strong(StrongRequest::Leader { shard })),
        ]
    }

    #[test]
    fn each_role_allows_only_its_own_requests() {
        let grant = |keyspace, read, write| Grant {
            keyspace,
            keys: KeyRange::of_prefix(b"app/"),
            read,
            write,
        };
        let eventual = Keyspace::Eventual;
        let strong = Keyspace::Strong;
        let one_key = Grant { keys: KeyRange::of_key(b"app/1"), ..grant(strong, true, true) };
        let other = Grant { keys: KeyRange::of_prefix(b"other"), ..grant(strong, true, true) };
        let some = |grant| Rights::Some { grants: vec![grant], views: false };
        let all: Vec<&str> = requests().iter().map(|(name, _)| *name).collect();
        for (role, rights, allowed) in [
            ("root", Rights::All, all),
            ("nobody", Rights::none(), vec![]),
            ("view", Rights::Some { grants: vec![], views: true }, vec!["strong leader"]),
            ("reader of eventual", some(&grant(eventual, true, false)), vec!["get", "scan"]),
            ("writer of eventual", some(&grant(eventual, false, true)), vec!["put", "delete"]),
            (
                "reader of strong",
                some(&grant(strong, true, false)),
                vec!["strong get", "strong check", "strong scan", "strong watch"],
            ),
            (
                "writer of strong",
                some(&grant(strong, false, true)),
                vec!["strong put", "strong delete", "strong session"],
            ),
            (
                "owner of one key",
                some(&one_key),
                vec![
                    "strong get",
                    "strong put",
                    "strong put if absent",
                    "strong delete",
                    "strong check",
                    "strong session",
                ],
            ),
            ("owner of other keys", some(&other), vec!["strong session"]),
        ] {
            let found: Vec<&str> = requests()
                .iter()
                .filter(|(_, request)| request.check_rights(&rights).is_ok())
                .map(|(name, _)| *name)
                .collect();
            assert_eq!(found, allowed, "{role}");
        }
    }

    #[test]
    fn a_refusal_names_the_right_that_is_lacking() {
        for (kind, start) in [
            ("put", r#"ann may not write the key "app/1" in eventual;"#),
            ("scan", r#"ann may not read the keys that begin with "app/" in eventual;"#),
            ("strong put if absent", r#"ann may not read and write the key "app/1" in strong;"#),
            ("strong session", "ann may not write any key in strong;"),
            ("strong leader", "ann has no role that allows this;"),
        ] {
            let (_, request) = requests().into_iter().find(|(name, _)| *name == kind).unwrap();
            let denied =
                request.check_rights(&Rights::none()).unwrap_err().denied(Some("ann".into()));
            assert!(format!("{denied}").starts_with(start), "{denied}");
        }
    }
}
