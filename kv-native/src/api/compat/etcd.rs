//! The v3 API of etcd, on the `strong` keyspace: over gRPC, and as JSON below `/v3`.
//!
//! Each call is one function from a request to a response, which [`transport`] serves in both forms. The messages are
//! in `proto/etcd/v3/etcd.proto`. `docs/from-etcd.md` lists what differs from etcd.
//!
//! Left out: managing members, users and snapshots, for which kv has its own commands.

mod client;
mod cluster;
mod decoding;
mod error;
mod keys;
mod leases;
mod locks;
mod transport;
mod watch;

use std::sync::Arc;

use axum::Router;
use axum::routing::get;

pub(crate) use self::error::Caller;
use self::transport::Methods;
use crate::api::http::app::App;

/// The messages, generated from their definition.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::nursery,
    reason = "it is generated"
)]
mod proto {
    tonic::include_proto!("etcdserverpb");

    pub(super) const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("etcdserverpb");
}

/// The routes of all calls.
pub(crate) fn routes() -> Router<Arc<App>> {
    Methods::default()
        .unary("etcdserverpb.KV/Range", &["kv/range"], keys::range)
        .unary("etcdserverpb.KV/Put", &["kv/put"], keys::put)
        .unary("etcdserverpb.KV/DeleteRange", &["kv/deleterange"], keys::delete)
        .unary("etcdserverpb.KV/Txn", &["kv/txn"], keys::txn)
        .unary("etcdserverpb.KV/Compact", &["kv/compaction"], keys::compact)
        .streams("etcdserverpb.Watch/Watch", &["watch"], watch::serve)
        .unary("etcdserverpb.Lease/LeaseGrant", &["lease/grant"], leases::grant)
        .unary(
            "etcdserverpb.Lease/LeaseRevoke",
            &["lease/revoke", "kv/lease/revoke"],
            leases::revoke,
        )
        .streams("etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], leases::keep_alive)
        .unary(
            "etcdserverpb.Lease/LeaseTimeToLive",
            &["lease/timetolive", "kv/lease/timetolive"],
            leases::time_to_live,
        )
        .unary("etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], leases::list)
        .unary("v3lockpb.Lock/Lock", &["lock/lock"], locks::lock)
        .unary("v3lockpb.Lock/Unlock", &["lock/unlock"], locks::unlock)
        .unary("v3electionpb.Election/Campaign", &["election/campaign"], locks::campaign)
        .unary("v3electionpb.Election/Proclaim", &["election/proclaim"], locks::proclaim)
        .unary("v3electionpb.Election/Leader", &["election/leader"], locks::leader)
        .streams("v3electionpb.Election/Observe", &["election/observe"], locks::observe)
        .unary("v3electionpb.Election/Resign", &["election/resign"], locks::resign)
        .unary("etcdserverpb.Cluster/MemberList", &["cluster/member/list"], cluster::members)
        .unary("etcdserverpb.Maintenance/Status", &["maintenance/status"], cluster::status)
        .unary("etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], cluster::alarm)
        .unary("etcdserverpb.Maintenance/Hash", &["maintenance/hash"], cluster::hash)
        .unary("etcdserverpb.Maintenance/HashKV", &["maintenance/hashkv"], cluster::hash)
        .unary(
            "etcdserverpb.Maintenance/Defragment",
            &["maintenance/defragment"],
            cluster::defragment,
        )
        .unary(
            "etcdserverpb.Maintenance/MoveLeader",
            &["maintenance/transfer-leadership"],
            cluster::move_leader,
        )
        .unary("etcdserverpb.Auth/Authenticate", &["auth/authenticate"], cluster::authenticate)
        .unary("etcdserverpb.Auth/AuthStatus", &["auth/status"], cluster::auth_status)
        .unsupported(
            "etcdserverpb.Auth/{*method}",
            "auth/{*method}",
            "kv manages users and roles itself; use kv auth",
        )
        .unsupported(
            "etcdserverpb.Cluster/{*method}",
            "cluster/{*method}",
            "kv manages its members itself; use kv members",
        )
        .unsupported(
            "etcdserverpb.Maintenance/Snapshot",
            "maintenance/snapshot",
            "kv has no database file of etcd; use kv backup",
        )
        .finish()
        .route("/version", get(cluster::version))
}

/// Whether paths with this first segment belong to this API.
pub(crate) fn has_path(first: &str) -> bool {
    transport::JSON_PREFIXES.contains(&first)
        || ["etcdserverpb.", "v3lockpb.", "v3electionpb."]
            .iter()
            .any(|package| first.starts_with(package))
}
