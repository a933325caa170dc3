//! The bodies of `/v1/settings`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) use crate::api::http::settings::{SettingValue, SettingValues};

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
