//! `If-Match` and `If-None-Match` as conditions of a write (RFC 9110, section 13.1).
//!
//! The entity tag of a value is its revision in quotes. Lists of tags, weak tags and `If-None-Match` with a
//! tag are refused. No client needs them, and a tag that cannot exist is a mistake that should be reported to
//! the client.

use axum::http::HeaderMap;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::Condition;

use super::{header, invalid_header};
use crate::api::http::Failure;
use crate::api::http::headers::one;
use crate::service::decimal;

/// The condition that the headers of a write state.
pub(super) fn of(headers: &HeaderMap) -> Result<Condition, Failure> {
    let if_match = one(headers, header::IF_MATCH)?;
    let if_none_match = one(headers, header::IF_NONE_MATCH)?;
    match (if_match, if_none_match) {
        (None, None) => Ok(Condition::Any),
        (Some("*"), None) => Ok(Condition::Present),
        (Some(tag), None) => revision_of(tag).map(Condition::Revision).ok_or_else(|| {
            invalid_header(format!(
                "If-Match must be one entity tag from a read or write, such as \"17\", or *, not {tag}; nothing was changed"
            ))
        }),
        (None, Some("*")) => Ok(Condition::Absent),
        (None, Some(tag)) => Err(invalid_header(format!(
            "If-None-Match must be *, not {tag}; nothing was changed"
        ))),
        (Some(_), Some(_)) => Err(invalid_header(
            "If-Match and If-None-Match cannot be combined; nothing was changed. Send only one of them",
        )),
    }
}

fn revision_of(tag: &str) -> Option<Revision> {
    decimal::parse(tag.strip_prefix('"')?.strip_suffix('"')?).map(Revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn condition(headers: &[(&'static str, &'static str)]) -> Option<Condition> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        of(&map).ok()
    }

    #[test]
    fn an_entity_tag_is_a_quoted_revision() {
        assert_eq!(condition(&[]), Some(Condition::Any));
        assert_eq!(condition(&[("if-match", "\"17\"")]), Some(Condition::Revision(Revision(17))));
        assert_eq!(condition(&[("if-match", "*")]), Some(Condition::Present));
        assert_eq!(condition(&[("if-none-match", "*")]), Some(Condition::Absent));
    }

    #[test]
    fn other_entity_tags_are_rejected() {
        for tag in ["17", "W/\"17\"", "\"17\", \"18\"", "\"x\"", "\"017\"", "\"+1\"", "\"\"", "\""]
        {
            assert_eq!(condition(&[("if-match", tag)]), None, "{tag}");
        }
        assert_eq!(condition(&[("if-none-match", "\"17\"")]), None);
        assert_eq!(condition(&[("if-match", "*"), ("if-none-match", "*")]), None);
        assert_eq!(condition(&[("if-match", "\"1\""), ("if-match", "\"2\"")]), None);
    }
}
