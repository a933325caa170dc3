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
mod listing;
mod locks;
mod pieces;
mod probes;
mod range;
mod transport;
mod watch;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Version;
use axum::routing::get;

pub(crate) use self::error::Caller;
use self::transport::{Handlers, streams, unary, unary_without_copy, unsupported};
use crate::api::http::App;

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
    include!("../../../proto/generated/etcdserverpb.rs");

    /// The definition of the messages in binary form, which describes their fields at run time.
    pub(super) const DESCRIPTORS: &[u8] =
        include_bytes!("../../../proto/generated/etcdserverpb.bin");
}

/// The first segments of the JSON paths. Each call is served below both.
const JSON_PREFIXES: [&str; 2] = ["v3", "v3beta"];

/// The JSON paths that have a second form with `kv/`: `/v3/lease/revoke` is also `/v3/kv/lease/revoke`.
const ALSO_BELOW_KV: [&str; 3] = ["lease/revoke", "lease/timetolive", "lease/leases"];

const WATCH: &str = "etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "etcdserverpb.Lease/LeaseKeepAlive";

/// Whether a request opens a stream on which the client sends requests without waiting for the responses.
pub(crate) fn opens_request_stream(request: &Request) -> bool {
    request.version() == Version::HTTP_2
        && matches!(request.uri().path().strip_prefix('/'), Some(WATCH | KEEP_ALIVE))
}

/// The routes of all calls.
pub(crate) fn routes() -> Router<Arc<App>> {
    let mut router = Router::new()
        .route("/version", get(cluster::version))
        .route("/livez", get(probes::live))
        .route("/readyz", get(probes::ready));
    for EtcdMethod { grpc_name, json_path: path, handlers } in methods() {
        let Handlers { grpc, json } = handlers;
        router = router.route(&format!("/{grpc_name}"), grpc);
        for prefix in JSON_PREFIXES {
            router = router.route(&format!("/{prefix}/{path}"), json.clone());
            if ALSO_BELOW_KV.contains(&path) {
                router = router.route(&format!("/{prefix}/kv/{path}"), json.clone());
            }
        }
    }
    router
}

/// A call of the API, with the addresses of its two forms.
struct EtcdMethod {
    grpc_name: &'static str,
    /// The path below each of the [`JSON_PREFIXES`].
    json_path: &'static str,
    handlers: Handlers,
}

/// All calls. The wrapper around each function says how the call is served:
///
/// - `unary`: one request, and one response.
/// - `unary_without_copy`: like `unary`, but faster to run and slower to compile.
/// - `listing::handlers`: like `unary`, but a large response is made and sent in pieces.
/// - `streams`: a stream in each direction. With `pieces::whole`, each response is sent in one piece.
/// - `unsupported`: always an error, with this message.
fn methods() -> Vec<EtcdMethod> {
    let method = |grpc_name, json_path, handlers| EtcdMethod { grpc_name, json_path, handlers };
    vec![
        method("etcdserverpb.KV/Range", "kv/range", listing::handlers(range::read)),
        method("etcdserverpb.KV/Put", "kv/put", unary_without_copy(keys::put)),
        method("etcdserverpb.KV/DeleteRange", "kv/deleterange", listing::handlers(range::delete)),
        method("etcdserverpb.KV/Txn", "kv/txn", unary_without_copy(keys::txn)),
        method("etcdserverpb.KV/Compact", "kv/compaction", unary(keys::compact)),
        method(WATCH, "watch", streams(watch::serve)),
        method("etcdserverpb.Lease/LeaseGrant", "lease/grant", unary(leases::grant)),
        method("etcdserverpb.Lease/LeaseRevoke", "lease/revoke", unary(leases::revoke)),
        method(
            KEEP_ALIVE,
            "lease/keepalive",
            streams(|client, requests| pieces::whole(leases::keep_alive(client, requests))),
        ),
        method(
            "etcdserverpb.Lease/LeaseTimeToLive",
            "lease/timetolive",
            unary(leases::time_to_live),
        ),
        method("etcdserverpb.Lease/LeaseLeases", "lease/leases", unary(leases::list)),
        method("v3lockpb.Lock/Lock", "lock/lock", unary(locks::lock)),
        method("v3lockpb.Lock/Unlock", "lock/unlock", unary(locks::unlock)),
        method("v3electionpb.Election/Campaign", "election/campaign", unary(locks::campaign)),
        method("v3electionpb.Election/Proclaim", "election/proclaim", unary(locks::proclaim)),
        method("v3electionpb.Election/Leader", "election/leader", unary(locks::leader)),
        method(
            "v3electionpb.Election/Observe",
            "election/observe",
            streams(|client, requests| pieces::whole(locks::observe(client, requests))),
        ),
        method("v3electionpb.Election/Resign", "election/resign", unary(locks::resign)),
        method("etcdserverpb.Cluster/MemberList", "cluster/member/list", unary(cluster::members)),
        method("etcdserverpb.Maintenance/Status", "maintenance/status", unary(cluster::status)),
        method("etcdserverpb.Maintenance/Alarm", "maintenance/alarm", unary(cluster::alarm)),
        method("etcdserverpb.Maintenance/Hash", "maintenance/hash", unary(cluster::hash)),
        method("etcdserverpb.Maintenance/HashKV", "maintenance/hashkv", unary(cluster::hash)),
        method(
            "etcdserverpb.Maintenance/Defragment",
            "maintenance/defragment",
            unary(cluster::defragment),
        ),
        method(
            "etcdserverpb.Maintenance/MoveLeader",
            "maintenance/transfer-leadership",
            unary(cluster::move_leader),
        ),
        method("etcdserverpb.Auth/Authenticate", "auth/authenticate", unary(cluster::authenticate)),
        method("etcdserverpb.Auth/AuthStatus", "auth/status", unary(cluster::auth_status)),
        // `{*method}` matches every call of the service that is not listed above.
        method(
            "etcdserverpb.Auth/{*method}",
            "auth/{*method}",
            unsupported("kv manages users and roles itself; use kv auth"),
        ),
        method(
            "etcdserverpb.Cluster/{*method}",
            "cluster/{*method}",
            unsupported("kv manages its members itself; use kv members"),
        ),
        method(
            "etcdserverpb.Maintenance/Snapshot",
            "maintenance/snapshot",
            unsupported("kv has no database file of etcd; use kv backup"),
        ),
    ]
}

/// Whether paths with this first segment belong to this API.
pub(crate) fn owns_first_segment(segment: &str) -> bool {
    let packages = ["etcdserverpb.", "v3lockpb.", "v3electionpb."];
    JSON_PREFIXES.contains(&segment) || packages.iter().any(|package| segment.starts_with(package))
}
