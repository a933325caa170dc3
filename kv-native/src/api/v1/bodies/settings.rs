//! The bodies of `/v1/settings`. The core's table of settings provides their names, ranges and meanings.

use std::collections::BTreeMap;

use kv_core::model::settings::{Kind, Settings, Spec, TABLE};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::openapi::extensions::Extensions;
use utoipa::openapi::schema::AdditionalProperties;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

/// All settings of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct SettingsTable {
    pub(crate) settings: Vec<SettingRow>,
}

/// A setting with its range and its last change.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct SettingRow {
    pub(crate) name: String,
    pub(crate) value: SettingValue,
    pub(crate) default: SettingValue,
    pub(crate) min: SettingValue,
    pub(crate) max: SettingValue,
    /// Empty if the value has none.
    pub(crate) unit: String,
    pub(crate) meaning: String,
    /// What changing the value gains and costs.
    pub(crate) trade_off: String,
    /// The node on which it was last changed; null if it never was.
    #[schema(required)]
    pub(crate) chosen_on: Option<String>,
    /// When it was last changed, in milliseconds since 1970.
    #[schema(required)]
    pub(crate) chosen_at_ms: Option<u64>,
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

fn property(spec: &Spec) -> ObjectBuilder {
    // Generated clients send a `default` for every omitted field, which would reset all other settings.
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
