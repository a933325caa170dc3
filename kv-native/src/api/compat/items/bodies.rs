//! The bodies of the items API.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::http::json::StoredValue;

/// The value of a key.
#[derive(Serialize, ToSchema)]
pub(super) struct Item<'a> {
    /// Any JSON. Other bytes are shown as a string.
    #[schema(value_type = Value)]
    value: StoredValue<'a>,
    /// `base64` if the value is neither JSON nor text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    encoding: Option<&'static str>,
    /// If concurrent writes have left several values: all of them, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Value>)]
    siblings: Vec<StoredValue<'a>>,
    /// If a sibling is neither JSON nor text: `base64` for each such sibling, and null for the others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sibling_encodings: Vec<Option<&'static str>>,
}

/// The value to store.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewItem<'a> {
    /// Any JSON, including null.
    #[serde(borrow)]
    #[schema(value_type = Value)]
    pub(super) value: &'a RawValue,
}

/// What was stored.
#[derive(Serialize, ToSchema)]
pub(super) struct StoredItem<'a> {
    pub(super) key: &'a str,
    #[schema(value_type = Value)]
    pub(super) value: StoredValue<'a>,
}

/// The node to add.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewPeer {
    // Any JSON is accepted here, so that the handler can tell an invalid URL from a missing field.
    /// `http://HOST:PORT`.
    #[schema(value_type = String)]
    pub(super) peer_url: Value,
}

/// The other members.
#[derive(Serialize, ToSchema)]
pub(super) struct PeerUrls {
    /// Each is `http://HOST:PORT`.
    pub(super) peers: Vec<String>,
}

/// Whether a member can be reached.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum PeerHealth {
    Success,
    Failure,
}

/// A fixed sentence that reports success.
#[derive(Serialize, ToSchema)]
pub(super) struct Confirmation {
    pub(super) message: &'static str,
}

impl<'a> Item<'a> {
    pub(super) fn new(stored: &'a [u8]) -> Self {
        let is_text = std::str::from_utf8(stored).is_ok();
        let value = if is_text {
            StoredValue::new(stored)
        } else {
            StoredValue::Text(STANDARD.encode(stored).into())
        };
        let encoding = if is_text { None } else { Some("base64") };
        Self { value, encoding, siblings: Vec::new(), sibling_encodings: Vec::new() }
    }

    /// Adds all values of the key, if there are several.
    pub(super) fn with_siblings(mut self, all: &[&'a [u8]]) -> Self {
        if all.len() < 2 {
            return self;
        }

        for sibling in all.iter().map(|stored| Self::new(stored)) {
            self.siblings.push(sibling.value);
            self.sibling_encodings.push(sibling.encoding);
        }
        if self.sibling_encodings.iter().all(Option::is_none) {
            self.sibling_encodings.clear();
        }
        self
    }
}
