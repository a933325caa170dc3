//! `/v1/settings`: the live settings with their ranges and meanings.

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use kv_core::model::settings::{Kind, TABLE};

use super::bodies::settings::{SettingRow, SettingValue, SettingValues, SettingsTable};
use super::status_of;
use crate::api::http::settings::change;
use crate::api::http::{Answer, Failure, HttpCall, WriteErrors};

/// Lists the settings with their ranges and meanings.
#[utoipa::path(
    get, path = "/v1/settings", operation_id = "get_settings", tag = "cluster",
    responses((status = 200, body = SettingsTable, description = "The current settings")),
)]
pub(super) async fn table(call: HttpCall) -> Answer<SettingsTable> {
    let view = call.service.view().await?;
    let status = call.service.status();

    let settings = TABLE
        .iter()
        .map(|spec| {
            let choice = view.choices.choice(spec.setting);
            let (min, max) = match spec.kind {
                Kind::Number { min, max } | Kind::PowerOfTwo { min, max } => (min, max),
                Kind::Switch => (0, 1),
            };
            SettingRow {
                name: spec.name.into(),
                value: SettingValue::new(spec, view.settings.get(spec.setting)),
                default: SettingValue::new(spec, view.settings.default_of(spec.setting)),
                min: SettingValue::new(spec, min),
                max: SettingValue::new(spec, max),
                unit: spec.unit.into(),
                meaning: spec.meaning.into(),
                trade_off: spec.trade_off.into(),
                chosen_on: choice.map(|choice| status.name_of(choice.author)),
                chosen_at_ms: choice.map(|choice| choice.stamp.millis()),
            }
        })
        .collect();
    Ok(Json(SettingsTable { settings }))
}

/// Changes the given settings.
#[utoipa::path(
    patch, path = "/v1/settings", operation_id = "change_settings", tag = "cluster",
    request_body(content = SettingValues, example = json!({"read_quorum": 1})),
    responses(
        WriteErrors,
        (status = 200, body = SettingsTable, description = "The change reaches all nodes within a few gossip intervals"),
        (status = 202, body = SettingsTable,
            description = "Data is still being copied to new replicas; repeat the request to wait"),
        (status = 400, description = "An unknown name or a value out of range; nothing was changed"),
    ),
)]
pub(super) async fn patch(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let progress = change(&call.service, &call.headers, body).await?;
    Ok((status_of(progress), table(call).await?).into_response())
}
