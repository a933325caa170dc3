//! Standard HTTP headers (RFC 9110), which browsers, proxies and HTTP libraries send by themselves.
//!
//! | request | answer |
//! | --- | --- |
//! | a read with `If-None-Match` | 304 if the value still has such a tag, else the value |
//! | a read with `If-Match` | 412 if the value has none of these tags |
//! | a write with either, where writes take no conditions | 400, because it would be carried out regardless |
//! | a body with a coding other than `identity` | 415, because it would be stored encoded |
//! | a part of a body (`Content-Range`) | 400, because it would be stored as the whole value |
//! | `Range`, `Accept`, `Accept-Encoding`, dates | the same as without: the whole value in its only form |
//!
//! A *tag*, or entity tag, is a quoted text that names one version of a value, such as `"17"`. An answer carries it in
//! the header `ETag`. A client may mark a tag as *weak* by writing `W/"17"`.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    ETAG, IF_MATCH, IF_NONE_MATCH,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;
use kv_core::model::error::Code;

use super::Failure;

/// Serves a request according to its standard headers. `next` is the handler, which answers as if there were none.
pub(crate) async fn serve<Pending: Future<Output = Response>>(
    request: Request,
    next: impl FnOnce(Request) -> Pending,
) -> Response {
    let method = request.method();
    let path = request.uri().path();
    if let Some(failure) = unsupported_header(method, path, request.headers()) {
        let code = failure.code();
        let mut response = Response::from(failure);
        if code == Code::UnsupportedEncoding {
            // The answer tells the client which codings it may use instead.
            let codings = HeaderValue::from_static("identity");
            response.headers_mut().insert(ACCEPT_ENCODING, codings);
        }
        return response;
    }

    if !matches!(*method, Method::GET | Method::HEAD) {
        return next(request).await;
    }

    let conditions = Conditions::of(request.headers());
    let mut response = next(request).await;
    // The value may change a moment later, so caches must revalidate it.
    response.headers_mut().entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache"));
    match conditions {
        // Conditions apply only if the answer would be a value.
        Some(conditions) if response.status() == StatusCode::OK => conditions.apply_to(response),
        _ => response,
    }
}

/// The single value of a header; `None` if it is absent.
pub(crate) fn one<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Failure> {
    let mut values = headers.get_all(name).iter();
    let Some(first) = values.next() else { return Ok(None) };
    let is_repeated = values.next().is_some();
    match first.to_str() {
        Ok(text) if !is_repeated => Ok(Some(text.trim())),
        _ => Err(Failure::new(
            Code::InvalidHeader,
            format!(
                "the header {name} must occur only once and contain only text; nothing was changed"
            ),
        )),
    }
}

/// Why a request cannot be served because of one of its headers.
fn unsupported_header(method: &Method, path: &str, headers: &HeaderMap) -> Option<Failure> {
    let coding = headers.get(CONTENT_ENCODING);
    if coding.is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"identity")) {
        let message = "this node does not decode bodies with a Content-Encoding; nothing was changed. Send the body without one";
        return Some(Failure::new(Code::UnsupportedEncoding, message));
    }

    // The remaining checks concern only writes. A *safe* method, such as GET, changes nothing.
    if method.is_safe() {
        return None;
    }

    if headers.contains_key(CONTENT_RANGE) {
        let message = "this node does not accept parts of a value (Content-Range); nothing was changed. Send the whole value";
        return Some(Failure::new(Code::InvalidHeader, message));
    }

    // The `strong` keyspace has conditions, and refuses them itself where they are not supported.
    if path.starts_with("/v1/strong/") {
        return None;
    }
    let name = [IF_MATCH, IF_NONE_MATCH].into_iter().find(|name| headers.contains_key(name))?;
    let message = format!(
        "the header {name} is not supported by this write; nothing was changed. For conditional writes, use /v1/strong/keys, or KV-Context with /v1/eventual/keys"
    );
    Some(Failure::new(Code::InvalidHeader, message))
}

/// The conditions of a read.
struct Conditions {
    /// The lines of `If-Match`. Each line is a list of tags, or `*`.
    if_match: Vec<HeaderValue>,
    /// The lines of `If-None-Match`.
    if_none_match: Vec<HeaderValue>,
}

impl Conditions {
    fn of(headers: &HeaderMap) -> Option<Self> {
        let all = |name: HeaderName| headers.get_all(name).iter().cloned().collect::<Vec<_>>();
        let conditions = Self { if_match: all(IF_MATCH), if_none_match: all(IF_NONE_MATCH) };
        let is_empty = conditions.if_match.is_empty() && conditions.if_none_match.is_empty();
        if is_empty { None } else { Some(conditions) }
    }

    /// The answer with conditions, given the answer without them.
    fn apply_to(&self, mut response: Response) -> Response {
        let tag = response.headers().get(ETAG).map(HeaderValue::as_bytes);
        if !self.if_match.is_empty() && !any_matches(&self.if_match, tag, Comparison::Strong) {
            let message = "the value has none of the entity tags in If-Match; send the request without that header to read it";
            return Failure::new(Code::ConditionFailed, message).into();
        }

        if self.if_none_match.is_empty() || !any_matches(&self.if_none_match, tag, Comparison::Weak)
        {
            return response;
        }

        // The client has this value already.
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = Body::empty();
        for name in [CONTENT_TYPE, CONTENT_LENGTH] {
            response.headers_mut().remove(name);
        }
        response
    }
}

/// How entity tags are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    /// A tag that is marked as weak never matches.
    Strong,
    /// The mark is ignored.
    Weak,
}

/// Whether a list of entity tags contains this one or is `*`.
fn any_matches(lists: &[HeaderValue], tag: Option<&[u8]>, comparison: Comparison) -> bool {
    lists.iter().any(|list| {
        let mut rest = list.as_bytes().trim_ascii();
        if rest == b"*" {
            return true;
        }

        // Tags may contain commas, so each is read up to its closing quote.
        while let Some(start) = rest.iter().position(|byte| *byte == b'"') {
            let Some(length) = rest[start + 1..].iter().position(|byte| *byte == b'"') else {
                return false;
            };
            // `length` excludes the two quotes, but they are part of the tag.
            let end = start + length + 2;
            let is_weak = rest[..start].ends_with(b"W/");
            if tag == Some(&rest[start..end]) && (comparison == Comparison::Weak || !is_weak) {
                return true;
            }
            rest = &rest[end..];
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entity_tags_are_compared_as_in_rfc_9110() {
        let tag = Some(&b"\"17\""[..]);
        let matches = |list: &'static str, comparison| {
            any_matches(&[HeaderValue::from_static(list)], tag, comparison)
        };
        for list in ["\"17\"", " * ", "\"1\", \"17\"", "\"a,b\",\"17\"", "\"1\",W/\"2\", \"17\""] {
            assert!(matches(list, Comparison::Weak) && matches(list, Comparison::Strong), "{list}");
        }
        assert!(matches("W/\"17\"", Comparison::Weak) && !matches("W/\"17\"", Comparison::Strong));
        for list in ["", "17", "\"17", "\"1\"", "\"1\", \"170\"", "\"\", \"", "\"*\""] {
            assert!(!matches(list, Comparison::Weak), "{list}");
        }
        assert!(any_matches(&[HeaderValue::from_static("*")], None, Comparison::Weak));
        assert!(!any_matches(&[HeaderValue::from_static("\"17\"")], None, Comparison::Weak));
    }
}
