//! Converts settings to and from a JSON object such as `{"read_quorum": 1}`, for `/v1/settings` and `/config`.
//!
//! The core's `TABLE` has a `Spec` for each setting, with its name, kind and default. The API schema is built from
//! that table too, so a new setting needs no change here.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::HeaderMap;
use kv_core::model::error::Code;
use kv_core::model::settings::{Kind, Setting, Settings, Spec, TABLE};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::openapi::extensions::Extensions;
use utoipa::openapi::schema::AdditionalProperties;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::{Failure, body};
use crate::service::{Progress, Service};

/// Changes the settings that a body names.
pub(crate) async fn change(
    service: &Service,
    headers: &HeaderMap,
    body: Body,
) -> Result<Progress, Failure> {
    let body = body::small(headers, body).await?;
    let changes =
        changes_of(&body).map_err(|message| Failure::new(Code::InvalidSetting, message))?;
    service.cluster().set(changes).await.map_err(Failure::from)
}

/// The value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum SettingValue {
    Switch(bool),
    Number(u64),
}

/// Values of settings by name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SettingValues(pub(crate) BTreeMap<String, SettingValue>);

impl SettingValue {
    /// Converts from the core, which stores switches as 0 or 1.
    pub(crate) fn new(spec: &Spec, value: u64) -> Self {
        match spec.kind {
            Kind::Switch => Self::Switch(value != 0),
            Kind::Number { .. } | Kind::PowerOfTwo { .. } => Self::Number(value),
        }
    }
}

impl From<&Settings> for SettingValues {
    fn from(settings: &Settings) -> Self {
        let value = |spec: &Spec| SettingValue::new(spec, settings.get(spec.setting));
        Self(TABLE.iter().map(|spec| (spec.name.to_owned(), value(spec))).collect())
    }
}

impl ToSchema for SettingValues {}

impl PartialSchema for SettingValues {
    fn schema() -> RefOr<Schema> {
        let object = ObjectBuilder::new()
            .description(Some("Values of settings by name. They apply to the whole cluster."))
            .additional_properties(Some(AdditionalProperties::FreeForm(false)));
        TABLE.iter().fold(object, |object, spec| object.property(spec.name, property(spec))).into()
    }
}

/// The schema of one setting.
fn property(spec: &Spec) -> ObjectBuilder {
    // The default goes into the extension `x-default`. Given a standard `default`, generated clients would send it for
    // every omitted field, and so reset all other settings.
    let default = ("x-default", json!(SettingValue::new(spec, spec.default)));
    let schema = ObjectBuilder::new()
        .description(Some(format!("{} {}", spec.meaning, spec.trade_off)))
        .extensions(Some(Extensions::from_iter([default, ("x-unit", spec.unit.into())])));

    match spec.kind {
        Kind::Switch => schema.schema_type(Type::Boolean),
        Kind::Number { min, max } | Kind::PowerOfTwo { min, max } => {
            schema.schema_type(Type::Integer).minimum(Some(min)).maximum(Some(max))
        }
    }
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
        Ok((setting, stored_number(setting.spec(), &value)?))
    };
    named.into_iter().map(change).collect()
}

/// The value for a setting as the core stores it. Only its type is checked here, not its range.
fn stored_number(spec: &Spec, value: &Value) -> Result<u64, String> {
    match (spec.kind, value) {
        (Kind::Switch, Value::Bool(on)) => Ok(u64::from(*on)),
        // This also lets a switch be given as 0 or 1.
        (_, Value::Number(number)) if number.is_u64() => {
            Ok(number.as_u64().expect("checked by the guard"))
        }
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

    #[test]
    fn the_schema_describes_every_setting() {
        let settings = &json!(SettingValues::schema())["properties"];
        assert_eq!(settings["read_quorum"]["minimum"], 1);
        assert_eq!(settings["blocking_read_repair"]["x-default"], true);
        assert_eq!(settings.as_object().map(Map::len), Some(TABLE.len()));
    }
}
