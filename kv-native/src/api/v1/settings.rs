//! `/v1/settings`: the live settings with their ranges and meanings.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use kv_core::model::settings::{Kind, TABLE};
use serde_json::{Value, json};

use crate::api::http::error::Failure;
use crate::api::http::settings::{change, value_json};
use crate::api::{Api, App, Operation};
use crate::service::Progress;

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    const CHANGED: &[(u16, &str)] = &[
        (200, "The current settings; the change reaches all nodes within a few gossip intervals"),
        (
            202,
            "The number of replicas has changed, but data is still being copied; repeat the request to wait until this is done",
        ),
        (400, "An unknown name or a value out of range; nothing was changed"),
        (503, "Too few nodes answered; nothing was changed"),
    ];
    let none = crate::api::Body::None;
    let some = crate::api::Body::Settings;
    api.on(
        Operation::plain(
            Method::GET,
            "/v1/settings",
            "The live settings with their ranges, meanings and the node that last changed them",
            none,
            &[(200, "One row per setting")],
        ),
        async |app: App| table(&app).await,
    )
    .on(
        Operation::plain(
            Method::PATCH,
            "/v1/settings",
            "Changes the given settings",
            some,
            CHANGED,
        ),
        async |app: App, headers: HeaderMap, body: Body| {
            let progress = change(&app, &headers, body).await?;
            let mut table = table(&app).await?;
            if progress == Progress::Copying {
                *table.status_mut() = StatusCode::ACCEPTED;
            }
            Ok::<Response, Failure>(table)
        },
    )
}

async fn table(app: &App) -> Result<Response, Failure> {
    let view = app.service.view().await?;
    let status = app.service.status();
    let rows: Vec<Value> = TABLE
        .iter()
        .map(|spec| {
            let choice = view.choices.choice(spec.setting);
            let (min, max) = match spec.kind {
                Kind::Number { min, max } | Kind::PowerOfTwo { min, max } => (min, max),
                Kind::Switch => (0, 1),
            };
            json!({
                "name": spec.name,
                "value": value_json(spec, view.settings.get(spec.setting)),
                "default": value_json(spec, spec.default),
                "min": value_json(spec, min),
                "max": value_json(spec, max),
                "unit": spec.unit,
                "meaning": spec.meaning,
                "trade_off": spec.trade_off,
                "chosen_on": choice.map(|choice| status.name_of(choice.author)),
                "chosen_at_ms": choice.map(|choice| choice.stamp.millis()),
            })
        })
        .collect();
    Ok(Json(json!({ "settings": rows })).into_response())
}
