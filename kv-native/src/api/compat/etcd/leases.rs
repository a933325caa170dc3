//! etcd's service Lease. A *lease* is a lifetime that several keys share: when it expires or is revoked, they are all
//! deleted. A client keeps it alive by renewing it. Its *time to live* (TTL) is in whole seconds.

use futures_util::{StreamExt, TryStreamExt};
use kv_core::model::error::Code;
use kv_core::model::request::strong::{LEASE_TTL_MAX, LeaseAction};
use kv_core::model::time::Micros;
use tonic::Status;

use super::client::{Client, SHARD, lease_id_of};
use super::error::{self, grpc_status};
use super::proto::{Done, Empty, LeaseGrantRequest, LeaseLeasesResponse, LeaseName, LeaseResponse};
use super::transport::Messages;

/// The shortest time to live, which is that of etcd with its usual timers.
const TTL_SECONDS_MIN: i64 = 2;

/// How many leases of one stream are renewed at once.
const RENEWALS_AT_ONCE: usize = 16;

pub(super) async fn grant(
    client: Client,
    request: LeaseGrantRequest,
) -> Result<LeaseResponse, Status> {
    let strong = client.strong()?;
    let ttl = request.ttl.max(TTL_SECONDS_MIN);
    if seconds(LEASE_TTL_MAX) < ttl {
        return Err(error::TTL_TOO_LARGE.into());
    }

    // With the id 0, the client leaves the choice to the server.
    let id = if request.id == 0 {
        strong.new_lease_id(SHARD).map_err(grpc_status)?
    } else {
        lease_id_of(request.id)
    };
    let action = LeaseAction::Grant(Micros::from_millis(1_000 * ttl.cast_unsigned()));
    let (_, revision) = strong.lease(id, action).await.map_err(grpc_status)?;
    Ok(LeaseResponse {
        header: client.header(revision),
        id: id.0.cast_signed(),
        ttl,
        ..LeaseResponse::default()
    })
}

pub(super) async fn revoke(client: Client, request: LeaseName) -> Result<Done, Status> {
    let (_, revision) = client
        .strong()?
        .lease(lease_id_of(request.id), LeaseAction::Revoke)
        .await
        .map_err(grpc_status)?;
    Ok(Done { header: client.header(revision) })
}

/// Renews the lease that each request names.
pub(super) fn keep_alive(client: Client, requests: Messages<LeaseName>) -> Messages<LeaseResponse> {
    let renew = move |LeaseName { id, .. }| {
        let client = client.with_separate_memory();
        async move {
            let ttl_if_gone = 0;
            let renewed = act_and_describe(&client, id, LeaseAction::Renew, ttl_if_gone).await?;
            Ok(LeaseResponse { granted_ttl: 0, ..renewed })
        }
    };
    requests.map_ok(renew).try_buffered(RENEWALS_AT_ONCE).boxed()
}

pub(super) async fn time_to_live(
    client: Client,
    LeaseName { id, keys }: LeaseName,
) -> Result<LeaseResponse, Status> {
    let ttl_if_gone = -1;
    act_and_describe(&client, id, LeaseAction::Inspect { keys }, ttl_if_gone).await
}

pub(super) async fn list(client: Client, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let (ids, revision) = client.strong()?.leases(SHARD).await.map_err(grpc_status)?;
    let leases =
        ids.into_iter().map(|id| LeaseName { id: id.0.cast_signed(), keys: false }).collect();
    Ok(LeaseLeasesResponse { header: client.header(revision), leases })
}

/// Carries out an action, and describes the lease afterwards. etcd reports a lease that is gone by a special time to
/// live, not by an error.
async fn act_and_describe(
    client: &Client,
    id: i64,
    action: LeaseAction,
    ttl_if_gone: i64,
) -> Result<LeaseResponse, Status> {
    match client.strong()?.lease(lease_id_of(id), action).await {
        Ok((lease, revision)) => Ok(LeaseResponse {
            header: client.header(revision),
            id,
            ttl: seconds(lease.ttl),
            granted_ttl: seconds(lease.granted),
            keys: lease.keys,
        }),
        Err(error) if error.code() == Code::LeaseNotFound => Ok(LeaseResponse {
            header: client.header(client.revision().await?),
            id,
            ttl: ttl_if_gone,
            ..LeaseResponse::default()
        }),
        Err(error) => Err(grpc_status(error)),
    }
}

fn seconds(span: Micros) -> i64 {
    (span.as_millis() / 1_000).cast_signed()
}
