//! The grants of roles, in JSON. Keys are percent-encoded, as in a path.

use kv_core::model::Keyspace;
use kv_core::model::auth::{Grant, KeyRange};

use crate::api::http::query;
use crate::api::v1::bodies::auth::{KeyGrant, KeyspaceName};

impl KeyGrant {
    pub(super) fn into_grant(self) -> Result<Grant, String> {
        let decode = |text: &String| {
            query::decoded(text).ok_or_else(|| {
                format!(
                    "{text:?} has a % that is not followed by two hexadecimal digits; nothing was changed. Write % as %25"
                )
            })
        };

        let keys = match (&self.prefix, &self.key, &self.from, &self.to.flatten()) {
            (Some(prefix), None, None, None) => KeyRange::of_prefix(&decode(prefix)?),
            (None, Some(key), None, None) => KeyRange::of_key(&decode(key)?),
            (None, None, Some(from), to) => KeyRange {
                from: decode(from)?.into(),
                to: to.as_ref().map(decode).transpose()?.map(Into::into),
            },
            _ => {
                return Err(
                    "a grant must specify its keys by prefix, by key, or by from and to; nothing was changed"
                        .into(),
                );
            }
        };

        let keyspace = self.keyspace.into();
        Ok(Grant { keyspace, keys, read: self.read, write: self.write })
    }
}

impl From<&Grant> for KeyGrant {
    fn from(grant: &Grant) -> Self {
        let keyspace = match grant.keyspace {
            Keyspace::Eventual => KeyspaceName::Eventual,
            Keyspace::Strong => KeyspaceName::Strong,
            Keyspace::Causal => KeyspaceName::Causal,
        };
        let without_keys = Self {
            keyspace,
            prefix: None,
            key: None,
            from: None,
            to: None,
            read: grant.read,
            write: grant.write,
        };

        // The range is shown in the simplest form that describes it.
        let KeyRange { from, to } = &grant.keys;
        let first_key = Some(query::encoded(from));
        if grant.keys == KeyRange::of_prefix(from) {
            Self { prefix: first_key, ..without_keys }
        } else if grant.keys == KeyRange::of_key(from) {
            Self { key: first_key, ..without_keys }
        } else {
            Self { from: first_key, to: Some(to.as_deref().map(query::encoded)), ..without_keys }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
            let body: KeyGrant = serde_json::from_value(json.clone()).unwrap();
            assert_eq!(json!(KeyGrant::from(&body.into_grant().unwrap())), json);
        }
        for json in [
            json!({ "keyspace": "strong" }),
            json!({ "keyspace": "strong", "prefix": "a", "key": "b" }),
            json!({ "keyspace": "strong", "prefix": "%" }),
            json!({ "keyspace": "strong", "to": "a" }),
        ] {
            let body: KeyGrant = serde_json::from_value(json.clone()).unwrap();
            assert!(body.into_grant().is_err(), "{json}");
        }
    }
}
