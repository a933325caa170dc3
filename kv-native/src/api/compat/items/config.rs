//! `/config` of the items API: the live settings by name.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use kv_core::model::settings::{Settings, TABLE};
use serde_json::Value;

use super::error::ItemsError;
use crate::api::http::settings::{change, value_json};
use crate::api::{Api, App, Operation};

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    const CHANGED: &[(u16, &str)] = &[
        (200, "The current settings; the change reaches all nodes within a few gossip intervals"),
        (400, "An unknown name or a value out of range; nothing was changed"),
        (503, "Too few nodes answered; nothing was changed"),
    ];
    let none = crate::api::Body::None;
    let some = crate::api::Body::Settings;
    api.on(
        Operation::plain(
            Method::GET,
            "/config",
            "The live settings by name",
            none,
            &[(200, "Settings")],
        ),
        values,
    )
    .on(
        Operation::plain(Method::PUT, "/config", "Changes the given settings", some, CHANGED),
        async |app: App, headers: HeaderMap, body: Body| {
            change(&app, &headers, body).await?;
            let settings = Json(by_name(&app.service.status().settings));
            Ok::<Response, ItemsError>(settings.into_response())
        },
    )
}

async fn values(app: App) -> Result<Json<Value>, ItemsError> {
    app.service.check_view()?;
    Ok(Json(by_name(&app.service.status().settings)))
}

/// All values by name. Switches are `true` or `false`.
fn by_name(settings: &Settings) -> Value {
    let values = TABLE.iter().map(|spec| {
        let value = settings.get(spec.setting);
        (spec.name.to_owned(), value_json(spec, value))
    });
    Value::Object(values.collect())
}
