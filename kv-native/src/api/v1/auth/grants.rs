//! The grants of roles, in JSON. Keys are percent-encoded, as in a path.

use kv_core::model::Keyspace;
use kv_core::model::auth::{Grant, KeyRange};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::http::query;

/// A grant: which keys may be read or written. The keys are given by `prefix`, by `key`, or by `from` and
/// `to`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Body {
    keyspace: Name,
    prefix: Option<String>,
    key: Option<String>,
    from: Option<String>,
    to: Option<String>,
    #[serde(default)]
    read: bool,
    #[serde(default)]
    write: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Name {
    Eventual,
    Strong,
    Causal,
}

impl Body {
    pub(super) fn into_grant(self) -> Result<Grant, String> {
        let bytes = |text: &String| {
            query::decoded(text).ok_or_else(|| {
                format!(
                    "{text:?} has a % that is not followed by two hexadecimal digits; nothing was changed. Write % as %25"
                )
            })
        };
        let keys = match (&self.prefix, &self.key, &self.from, &self.to) {
            (Some(prefix), None, None, None) => KeyRange::of_prefix(&bytes(prefix)?),
            (None, Some(key), None, None) => KeyRange::of_key(&bytes(key)?),
            (None, None, Some(from), to) => KeyRange {
                from: bytes(from)?.into(),
                to: to.as_ref().map(bytes).transpose()?.map(Into::into),
            },
            _ => {
                return Err(
                    "a grant must specify its keys by prefix, by key, or by from and to; nothing was changed"
                        .into(),
                );
            }
        };
        let keyspace = match self.keyspace {
            Name::Eventual => Keyspace::Eventual,
            Name::Strong => Keyspace::Strong,
            Name::Causal => Keyspace::Causal,
        };
        Ok(Grant { keyspace, keys, read: self.read, write: self.write })
    }
}

/// A grant as JSON, the inverse of [`Body::into_grant`].
pub(super) fn grant_json(grant: &Grant) -> Value {
    let KeyRange { from, to } = &grant.keys;
    let first = query::encoded(from);
    let mut json = if grant.keys == KeyRange::of_prefix(from) {
        json!({ "prefix": first })
    } else if grant.keys == KeyRange::of_key(from) {
        json!({ "key": first })
    } else {
        json!({ "from": first, "to": to.as_ref().map(|to| query::encoded(to)) })
    };
    json["keyspace"] = match grant.keyspace {
        Keyspace::Eventual => "eventual",
        Keyspace::Strong => "strong",
        Keyspace::Causal => "causal",
    }
    .into();
    json["read"] = grant.read.into();
    json["write"] = grant.write.into();
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_can_be_sent_back_as_it_was_shown() {
        for json in [
            json!({ "keyspace": "strong", "prefix": "app%2F%FF", "read": true, "write": false }),
            json!({ "keyspace": "strong", "prefix": "", "read": true, "write": true }),
            json!({ "keyspace": "eventual", "key": "one", "read": false, "write": true }),
            json!({ "keyspace": "eventual", "from": "a", "to": "c", "read": true, "write": true }),
            json!({ "keyspace": "eventual", "from": "a", "to": null, "read": true, "write": true }),
        ] {
            let body: Body = serde_json::from_value(json.clone()).unwrap();
            assert_eq!(grant_json(&body.into_grant().unwrap()), json);
        }
        for json in [
            json!({ "keyspace": "strong" }),
            json!({ "keyspace": "strong", "prefix": "a", "key": "b" }),
            json!({ "keyspace": "strong", "prefix": "%" }),
            json!({ "keyspace": "strong", "to": "a" }),
        ] {
            let body: Body = serde_json::from_value(json.clone()).unwrap();
            assert!(body.into_grant().is_err(), "{json}");
        }
    }
}
