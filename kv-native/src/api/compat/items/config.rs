//! `/config` of the items API: the live settings by name.

use axum::Json;
use axum::body::Body;
use axum::http::HeaderMap;

use super::error::ItemsError;
use crate::api::http::settings::{SettingValues, change};
use crate::api::http::{App, WriteErrors};

/// Lists the settings by name.
#[utoipa::path(
    get, path = "/config", operation_id = "get_config", tag = "items",
    responses((status = 200, body = SettingValues, description = "The current settings")),
)]
pub(super) async fn values(app: App) -> Result<Json<SettingValues>, ItemsError> {
    app.service.check_view()?;
    Ok(Json(SettingValues::from(&app.service.status().settings)))
}

/// Changes the given settings.
#[utoipa::path(
    put, path = "/config", operation_id = "change_config", tag = "items",
    request_body(content = SettingValues, example = json!({"read_quorum": 1})),
    responses(
        WriteErrors,
        (status = 200, body = SettingValues, description = "The change reaches all nodes within a few gossip intervals"),
        (status = 400, description = "An unknown name or a value out of range; nothing was changed"),
    ),
)]
pub(super) async fn put(
    app: App,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<SettingValues>, ItemsError> {
    change(&app.service, &headers, body).await?;
    Ok(Json(SettingValues::from(&app.service.status().settings)))
}
