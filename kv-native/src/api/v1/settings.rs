//! Live settings by name: `/config`, for programs written for another store, and `/v1/settings` with their
//! table.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::{Kind, Setting, Settings, Spec, TABLE};
use serde_json::{Map, Value, json};

use crate::api::http::body;
use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Operation};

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
            change(&app, Style::Detail, &headers, body).await?;
            let settings = Json(by_name(&app.handle.status().settings));
            Ok::<Response, Failure>(settings.into_response())
        },
    )
    .on(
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
            let reply = change(&app, Style::Error, &headers, body).await?;
            let mut table = table(&app).await?;
            if reply == Reply::InProgress {
                *table.status_mut() = StatusCode::ACCEPTED;
            }
            Ok::<Response, Failure>(table)
        },
    )
}

async fn values(app: App) -> Result<Json<Value>, Failure> {
    app.handle.check_view().map_err(|error| Failure::of(Style::Detail, &error))?;
    Ok(Json(by_name(&app.handle.status().settings)))
}

/// All values by name. Switches are `true` or `false`.
fn by_name(settings: &Settings) -> Value {
    let values = TABLE.iter().map(|spec| {
        let value = settings.get(spec.setting);
        (spec.name.to_owned(), value_json(spec, value))
    });
    Value::Object(values.collect())
}

/// A value as JSON.
pub(crate) fn value_json(spec: &Spec, value: u64) -> Value {
    match spec.kind {
        Kind::Switch => json!(value != 0),
        Kind::Number { .. } | Kind::PowerOfTwo { .. } => json!(value),
    }
}

async fn table(app: &App) -> Result<Response, Failure> {
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    let status = app.handle.status();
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

async fn change(
    app: &App,
    style: Style,
    headers: &HeaderMap,
    body: Body,
) -> Result<Reply, Failure> {
    let body = body::small(style, headers, body).await?;
    let changes = changes_of(&body)
        .map_err(|message| Failure::new(style, StatusCode::BAD_REQUEST, message))?;
    let reply = app.handle.request(Request::Admin(AdminRequest::Set { changes })).await;
    reply.map_err(|error| Failure::of(style, &error))
}

/// The changes in a body. The error says what is wrong with it.
fn changes_of(body: &[u8]) -> Result<Vec<(Setting, u64)>, String> {
    let named: Map<String, Value> = serde_json::from_slice(body).map_err(|error| {
        format!("the body must be a JSON object like {{\"read_quorum\": 1}}: {error}; nothing was changed")
    })?;
    let change = |(name, value): (String, Value)| {
        let setting = Setting::of_name(&name).ok_or_else(|| {
            let names: Vec<&str> = TABLE.iter().map(|spec| spec.name).collect();
            let names = names.join(", ");
            format!("there is no setting {name:?}; nothing was changed. The settings are {names}")
        })?;
        Ok((setting, number(setting.spec(), &value)?))
    };
    named.into_iter().map(change).collect()
}

fn number(spec: &Spec, value: &Value) -> Result<u64, String> {
    match (spec.kind, value) {
        (Kind::Switch, Value::Bool(on)) => Ok(u64::from(*on)),
        (_, Value::Number(number)) if number.is_u64() => Ok(number.as_u64().unwrap_or_default()),
        (Kind::Switch, _) => {
            Err(format!("{} must be true or false, not {value}; nothing was changed", spec.name))
        }
        (Kind::Number { min, max }, _) => Err(format!(
            "{} must be a whole number from {min} to {max}, not {value}; nothing was changed",
            spec.name
        )),
        (Kind::PowerOfTwo { min, max }, _) => Err(format!(
            "{} must be a power of two from {min} to {max}, not {value}; nothing was changed",
            spec.name
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_need_a_known_name_and_a_valid_value() {
        let changes = changes_of(br#"{"read_quorum": 1, "blocking_read_repair": false}"#).unwrap();
        assert!(changes.contains(&(Setting::ReadQuorum, 1)));
        assert!(changes.contains(&(Setting::BlockingReadRepair, 0)));
        for (body, expected) in [
            (r#"{"nonsense": 1}"#, "there is no setting \"nonsense\""),
            (r#"{"read_quorum": -1}"#, "from 1 to 9, not -1"),
            (r#"{"read_quorum": 1.5}"#, "from 1 to 9, not 1.5"),
            (r#"{"read_quorum": "1"}"#, "from 1 to 9, not \"1\""),
            (r#"{"blocking_read_repair": "yes"}"#, "must be true or false"),
            ("[]", "must be a JSON object"),
        ] {
            let message = changes_of(body.as_bytes()).unwrap_err();
            assert!(
                message.contains(expected) && message.contains("nothing was changed"),
                "{message}"
            );
        }
    }
}
