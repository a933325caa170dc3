//! Which rights a request needs. Every interface uses these rules.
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

use super::Request;
use super::admin::{AdminRequest, Certainty};
use super::causal::{Access, CausalRequest};
use super::strong::{Action, Condition, LeaseAction, StrongRequest, WriteOperation};
use crate::model::Keyspace;
use crate::model::auth::{KeyRange, Rights};
use crate::model::request::eventual::EventualRequest;

impl Request {
    /// Whether these rights allow the request.
    #[must_use]
    pub fn is_allowed_by(&self, rights: &Rights<'_>) -> bool {
        match self {
            Self::Eventual(request) => is_eventual_allowed(request, rights),
            Self::Admin(_) | Self::Export(_) => rights.administers(),
            Self::Strong { request, .. } => is_strong_allowed(request, rights),
            Self::Causal { request, .. } => is_causal_allowed(request, rights),
        }
    }

    /// How certain the users must be by which it is checked.
    pub(crate) fn needs_users(&self) -> Certainty {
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

    /// Whether it reads keys and changes none, so that its answer can still be refused.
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

fn is_eventual_allowed(request: &EventualRequest, rights: &Rights<'_>) -> bool {
    let eventual = Keyspace::Eventual;
    match request {
        EventualRequest::Get { key, .. } => rights.reads(eventual, &KeyRange::of_key(key)),
        EventualRequest::Put { key, .. } | EventualRequest::Delete { key, .. } => {
            rights.writes(eventual, &KeyRange::of_key(key))
        }
        EventualRequest::Batch { writes, .. } => {
            writes.iter().all(|write| rights.writes(eventual, &KeyRange::of_key(&write.key)))
        }
        EventualRequest::Watch(request) => {
            rights.reads(eventual, &KeyRange::of_prefix(&request.prefix))
        }
        EventualRequest::Scan(request) => {
            rights.reads(eventual, &KeyRange::of_prefix(&request.prefix))
        }
    }
}

fn is_causal_allowed(request: &CausalRequest, rights: &Rights<'_>) -> bool {
    let causal = Keyspace::Causal;
    match request {
        CausalRequest::Key { key, access: Access::Get, .. } => {
            rights.reads(causal, &KeyRange::of_key(key))
        }
        CausalRequest::Key { key, .. } => rights.writes(causal, &KeyRange::of_key(key)),
        CausalRequest::Scan(scan) | CausalRequest::ScanAfter(scan, _) => {
            rights.reads(causal, &KeyRange::of_prefix(&scan.prefix))
        }
        CausalRequest::Reshard(_) | CausalRequest::Change(_) | CausalRequest::Pin { .. } => {
            rights.administers()
        }
    }
}

fn is_strong_allowed(request: &StrongRequest, rights: &Rights<'_>) -> bool {
    let reads = |keys: &KeyRange| rights.reads(Keyspace::Strong, keys);
    let writes = |keys: &KeyRange| rights.writes(Keyspace::Strong, keys);
    let uses_leases = || rights.writes_something(Keyspace::Strong);
    match request {
        StrongRequest::Get { key, .. } => reads(&KeyRange::of_key(key)),
        StrongRequest::Write { operations, .. } => {
            operations.iter().all(|operation| is_operation_allowed(operation, rights))
        }
        StrongRequest::Transact { transaction, scope, .. } => {
            transaction.ranges().all(|(keys, is_read, is_written)| {
                (!is_read || reads(&keys)) && (!is_written || writes(&keys))
            }) && (transaction.leases().next().is_none() || scope.all(writes))
        }
        StrongRequest::Scan { prefix, .. } => reads(&KeyRange::of_prefix(prefix)),
        StrongRequest::Range { range, .. } => reads(&range.keys),
        StrongRequest::Watch { keys, .. } | StrongRequest::ChangesOf { keys, .. } => reads(keys),
        StrongRequest::Lease { action: LeaseAction::Inspect { keys: true }, scope, .. } => {
            rights.uses(Keyspace::Strong) && scope.all(reads)
        }
        StrongRequest::Lease {
            action: LeaseAction::Renew | LeaseAction::Revoke, scope, ..
        } => uses_leases() && scope.all(writes),
        StrongRequest::Lease { action: LeaseAction::Inspect { .. }, .. } => {
            rights.uses(Keyspace::Strong)
        }
        StrongRequest::OpenSession { .. }
        | StrongRequest::Lease { .. }
        | StrongRequest::Leases { .. } => uses_leases(),
        StrongRequest::Compact { .. } => writes(&KeyRange::ALL),
        StrongRequest::Advance { .. }
        | StrongRequest::MoveLeader { .. }
        | StrongRequest::Deletion { .. }
        | StrongRequest::Pin { .. } => rights.administers(),
        StrongRequest::Leader { .. } => rights.views(),
    }
}

fn is_operation_allowed(operation: &WriteOperation, rights: &Rights<'_>) -> bool {
    let keys = KeyRange::of_key(&operation.key);
    let (reads, writes) = match operation.action {
        Action::Check => (true, false),
        Action::Put { .. } | Action::Delete => (operation.condition != Condition::Any, true),
    };
    (!reads || rights.reads(Keyspace::Strong, &keys))
        && (!writes || rights.writes(Keyspace::Strong, &keys))
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use bytes::Bytes;

    use super::*;
    use crate::model::auth::{AuthChange, Grant};
    use crate::model::id::{NodeId, ShardId};
    use crate::model::request::eventual::{Basis, QuorumOptions, ScanRequest};
    use crate::model::request::strong::Freshness;

    /// One request of each kind, for the key `app/1` or the prefix `app/`. A new kind fails to compile in
    /// [`Request::is_allowed_by`]. Add it here too.
    fn requests() -> Vec<(&'static str, Request)> {
        let (key, prefix) = (Bytes::from("app/1"), Bytes::from("app/"));
        let (options, shard) = (QuorumOptions::default(), ShardId(0));
        let freshness = Freshness::Linearizable;
        let strong = |request| Request::Strong { request, timeout: None };
        let write = |condition, action| {
            let operation = WriteOperation { key: Bytes::from("app/1"), condition, action };
            strong(StrongRequest::Write { operations: vec![operation], session: None })
        };
        let value = Bytes::from("v");
        let put = Action::Put { value: value.clone(), ttl: None };
        let (eventual, basis) = (Request::Eventual, || Basis::ReadFirst);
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
        let (eventual, strong) = (Keyspace::Eventual, Keyspace::Strong);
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
                .filter(|(_, request)| request.is_allowed_by(&rights))
                .map(|(name, _)| *name)
                .collect();
            assert_eq!(found, allowed, "{role}");
        }
    }
}
