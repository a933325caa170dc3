//! A key with its values, in the one form that `--json` uses for all commands and keyspaces.

use bytes::Bytes;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use ureq::http::StatusCode;
use ureq::http::header::ETAG;

use crate::api::http::names::{CREATED, LEASE, TTL, VERSION};
use crate::api::v1::bodies::causal::CausalRecord;
use crate::api::v1::bodies::eventual::EventualRecord;
use crate::api::v1::bodies::strong::StrongRecord;
use crate::api::v1::bodies::{Base64, DeletedKey};
use crate::cli::Exit;
use crate::client::Response;

/// A key with its values.
#[derive(Default)]
pub(crate) struct Record {
    pub(crate) key: Bytes,
    /// None if the key was deleted. Several, newest first, if concurrent writes left siblings.
    pub(crate) values: Vec<Bytes>,
    /// Only `strong` has revisions.
    pub(crate) revision: Option<u64>,
    /// In `strong`: the revision that created the key.
    pub(crate) created: Option<u64>,
    /// In `strong`: how often the key was written since then.
    pub(crate) version: Option<u64>,
    /// In `strong`: the id of the lease with which the key ends.
    pub(crate) lease: Option<String>,
    /// The remaining lifetime; unlimited if absent.
    pub(crate) ttl_ms: Option<u64>,
}

impl Record {
    /// The result of a successful read of `key`.
    pub(crate) fn of_read(key: &[u8], response: &Response) -> Result<Self, Exit> {
        let key = Bytes::copy_from_slice(key);
        if response.status == StatusCode::MULTIPLE_CHOICES {
            return Ok(response.parse::<EventualRecord>()?.into());
        }
        let number = |name| response.header(name)?.trim_matches('"').parse().ok();
        Ok(Self {
            key,
            values: vec![response.body.clone()],
            revision: number(ETAG),
            created: number(CREATED),
            version: number(VERSION),
            lease: response.header(LEASE).map(str::to_owned),
            ttl_ms: number(TTL),
        })
    }
}

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = bytes_as("key", &self.key);
        match self.values.as_slice() {
            [] => fields.extend([("deleted".into(), true.into())]),
            [value] => fields.extend(bytes_as("value", value)),
            several => {
                let siblings = several.iter().map(|value| bytes_as("value", value));
                fields.insert("siblings".into(), siblings.collect());
            }
        }
        for (name, number) in [
            ("revision", self.revision),
            ("created", self.created),
            ("version", self.version),
            ("ttl_ms", self.ttl_ms),
        ] {
            fields.extend(number.map(|number| (name.into(), number.into())));
        }
        fields.extend(self.lease.clone().map(|id| ("lease".into(), id.into())));
        fields.serialize(serializer)
    }
}

/// The fields `NAME_base64` and `NAME`. The second is null unless the bytes are UTF-8.
fn bytes_as(name: &str, bytes: &Bytes) -> Map<String, Value> {
    Map::from_iter([
        (name.to_owned(), json!(str::from_utf8(bytes).ok())),
        (format!("{name}_base64"), json!(Base64(bytes.clone()))),
    ])
}

impl From<EventualRecord> for Record {
    fn from(record: EventualRecord) -> Self {
        let values = record
            .value_base64
            .into_iter()
            .chain(record.siblings.into_iter().flatten().map(|it| it.value_base64))
            .map(|value| value.0)
            .collect();
        Self { key: record.key.0, values, ttl_ms: record.ttl_ms, ..Self::default() }
    }
}

impl From<StrongRecord> for Record {
    fn from(record: StrongRecord) -> Self {
        let StrongRecord { key, value_base64, revision, created, version, lease, ttl_ms } = record;
        Self {
            key: key.0,
            values: value_base64.into_iter().map(|it| it.0).collect(),
            revision: Some(revision),
            created: Some(created),
            version: Some(version),
            lease,
            ttl_ms,
        }
    }
}

impl From<CausalRecord> for Record {
    fn from(record: CausalRecord) -> Self {
        Self {
            key: record.key.0,
            values: record.value_base64.into_iter().map(|it| it.0).collect(),
            ..Self::default()
        }
    }
}

impl From<DeletedKey> for Record {
    fn from(deleted: DeletedKey) -> Self {
        Self { key: deleted.key.0, ..Self::default() }
    }
}
