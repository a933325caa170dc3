//! `/v1/recovery`: finds and recovers the shards of `strong` that have lost their majority.

use std::collections::BTreeSet;

use axum::Json;
use axum::body::Body;
use axum::http::HeaderMap;
use kv_core::model::error::Code;
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::admin;
use utoipa_axum::routes;

use super::bodies::cluster::{LostShard, LostShards};
use crate::api::http::app::App;
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::json::Fields;
use crate::api::http::openapi::{ReadErrors, Routes, WriteErrors};
use crate::api::http::query::NoOptions;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(find, recover))
}

/// Lists the shards that have lost their majority, with what a recovery would lose.
#[utoipa::path(
    get, path = "/v1/recovery", operation_id = "find_lost_shards", tag = "cluster",
    responses(
        ReadErrors,
        (status = 200, body = LostShards, description = "Empty if every shard can elect a leader"),
        (status = 409, description = "The last upgrade is not finalized"),
    ),
)]
async fn find(app: App, _: NoOptions) -> Result<Json<LostShards>, Failure> {
    Ok(describe(&app, app.service.cluster().lost_shards().await?))
}

/// Lets shards go on without their majority. Acknowledged writes may be lost.
#[utoipa::path(
    post, path = "/v1/recovery", operation_id = "recover_shards", tag = "cluster",
    request_body(
        content = LostShards, description = "The loss to accept, as it was listed",
        example = json!({"shards": [{"shard": 0, "survivor": "n1", "empty": false, "missing": ["n2", "n3"]}]}),
    ),
    responses(
        WriteErrors,
        (status = 200, body = LostShards, description = "The recovered shards; those that have a majority are left alone"),
        (status = 409, description = "A shard now has another survivor, or the last upgrade is not finalized; nothing was changed"),
    ),
)]
async fn recover(
    app: App,
    _: NoOptions,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<LostShards>, Failure> {
    app.service.check_administrator()?;
    let body = body::small(&headers, body).await?;
    let Ok(LostShards { shards }) = Fields::parse(&body).and_then(|fields| fields.to()) else {
        return Err(Failure::new(
            Code::InvalidBody,
            "send the answer of GET /v1/recovery as the body; nothing was changed",
        ));
    };
    let source = |lost: &LostShard| (!lost.empty).then(|| NodeId::of_name(&lost.survivor));
    let shards = shards.iter().map(|lost| (ShardId(lost.shard), source(lost))).collect();
    Ok(describe(&app, app.service.cluster().recover_shards(shards).await?))
}

fn describe(app: &App, shards: Vec<admin::LostShard>) -> Json<LostShards> {
    let status = app.service.status();
    let member = |node| status.layout.as_ref()?.members.get(&node);
    let name = |node| member(node).map_or("a removed member", |member| &member.name).to_owned();
    let describe = |lost: admin::LostShard| LostShard {
        shard: lost.shard.0,
        survivor: status.name_of(lost.survivor.node),
        empty: lost.is_empty,
        missing: lost.missing.into_iter().map(name).collect::<BTreeSet<_>>().into_iter().collect(),
    };
    Json(LostShards { shards: shards.into_iter().map(describe).collect() })
}
