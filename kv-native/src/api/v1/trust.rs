//! `/v1/trust`: chooses the replica with which a Raft group goes on, if no majority has the same data.

use axum::Json;
use axum::body::Body;
use axum::http::HeaderMap;
use kv_core::model::error::Code;
use kv_core::model::id::GroupId;
use utoipa_axum::routes;

use super::bodies::cluster::TrustedReplica;
use crate::api::http::app::App;
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::json::Fields;
use crate::api::http::openapi::{Routes, WriteErrors};
use crate::api::http::query::NoOptions;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(trust))
}

/// Lets a Raft group whose replicas disagree go on with the data of this node. The others lose what differs.
#[utoipa::path(
    post, path = "/v1/trust", operation_id = "trust_replica", tag = "node",
    request_body(content = TrustedReplica, example = json!({"group": 1})),
    responses(
        WriteErrors,
        (status = 200, body = TrustedReplica, description = "The next comparison of the replicas follows this one"),
    ),
)]
async fn trust(
    app: App,
    _: NoOptions,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<TrustedReplica>, Failure> {
    app.service.check_administrator()?;
    let body = body::small(&headers, body).await?;
    let Ok(TrustedReplica { group }) = Fields::parse(&body).and_then(|fields| fields.to()) else {
        return Err(Failure::new(
            Code::InvalidBody,
            "send the id of a Raft group, as in {\"group\": 1}; nothing was changed",
        ));
    };
    app.service.cluster().trust_replica(GroupId(group)).await?;
    Ok(Json(TrustedReplica { group }))
}
