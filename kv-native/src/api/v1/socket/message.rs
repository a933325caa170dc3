//! Parses the JSON that a client sends on the WebSocket `/v1/socket`.
//!
//! A message is a request, such as `{"id": 1, "path": "/v1/eventual/keys/cart"}`, or else `{"id": 1, "cancel": true}`,
//! which ends a watch. [`parse`] turns a request into an HTTP request. The *handshake* is the HTTP request that opened
//! the socket, and a message may not override the headers by which it identifies the sender.
//!
//! [`Beginning`] reads what it can from a broken or incomplete message. The socket needs the id to address a refusal,
//! and the token to decide whether a long message gets memory.
//!
//! The fuzzer compiles this file by itself, so it uses nothing else of this crate, and not axum.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::{Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tungstenite::http::header::CONTENT_TYPE;
use tungstenite::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};

/// The longest id, in bytes of JSON.
const ID_BYTES_MAX: usize = 128;

/// The most bytes of a request's method, path and headers, as over HTTP.
const HEAD_BYTES_MAX: usize = 40 << 10;

/// The most headers of a request, as over HTTP.
const HEADERS_MAX: usize = 100;

/// The headers that say who sends a request, or how it travels. Only the handshake may have them.
const RESERVED_HEADERS: [&str; 10] = [
    "connection",
    "content-length",
    "cookie",
    "expect",
    "forwarded",
    "host",
    "kv-proxy",
    "origin",
    "transfer-encoding",
    "upgrade",
];

/// A header whose name begins with one of these is reserved too.
const RESERVED_PREFIXES: [&str; 3] = ["access-control-", "sec-", "x-forwarded-"];

/// The id that a client has given a request: a number or a string, exactly as it was written.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Id(Box<RawValue>);

/// What a message asks for.
#[derive(Debug)]
pub(super) enum Command {
    /// A request for `/health` or a path below `/v1/`, which has no reserved header.
    Request(Id, Box<Request<Vec<u8>>>),
    Cancel(Id),
}

/// What the beginning of a message says, although the rest is malformed or has not arrived.
#[derive(Debug, Default)]
pub(super) struct Beginning {
    pub(super) id: Option<Id>,
    pub(super) headers: HeaderMap,
}

/// The fields of a message.
///
/// Parsed JSON can take many times the memory of its text, so the fields that may hold any JSON stay text (`RawValue`).
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct Fields<'a> {
    #[serde(borrow)]
    id: &'a RawValue,
    #[serde(default)]
    cancel: bool,
    method: Option<String>,
    path: Option<String>,
    #[serde(borrow)]
    headers: Option<&'a RawValue>,
    #[serde(borrow)]
    body: Option<&'a RawValue>,
    body_base64: Option<String>,
}

/// Reads a message. The error says what is wrong with it.
pub(super) fn parse(message: &[u8]) -> Result<Command, String> {
    // Without this check, serde would also accept an array, and take its items as the fields in their order.
    if !message.trim_ascii_start().starts_with(b"{") {
        return Err("it is not a JSON object".into());
    }
    let fields: Fields<'_> = serde_json::from_slice(message).map_err(|error| error.to_string())?;
    let Some(id) = Id::of(fields.id) else {
        return Err(format!("`id` must be a number or a string of at most {ID_BYTES_MAX} bytes"));
    };

    if !fields.cancel {
        return Ok(Command::Request(id, Box::new(fields.into_request()?)));
    }
    if fields.path.is_some() {
        return Err("it has both `cancel` and `path`".into());
    }
    Ok(Command::Cancel(id))
}

impl Id {
    fn of(json: &RawValue) -> Option<Self> {
        let text = json.get();
        // The first character of valid JSON tells its type.
        let is_string_or_number = matches!(text.as_bytes(), [b'"' | b'-' | b'0'..=b'9', ..]);
        (is_string_or_number && text.len() <= ID_BYTES_MAX).then(|| Self(json.to_owned()))
    }

    /// The id as JSON.
    pub(super) fn text(&self) -> &str {
        self.0.get()
    }
}

impl Fields<'_> {
    fn into_request(self) -> Result<Request<Vec<u8>>, String> {
        let path = self.path.ok_or("it has no `path`")?;
        let method = self.method.as_deref().unwrap_or("GET");
        let header_bytes = self.headers.map_or(0, |json| json.get().len());
        if method.len() + path.len() + header_bytes > HEAD_BYTES_MAX {
            return Err(format!("its path and headers have more than {HEAD_BYTES_MAX} bytes"));
        }

        let mut request = Request::new(Vec::new());
        *request.method_mut() = Method::try_from(method).map_err(|_| "`method` is not a word")?;
        *request.uri_mut() = parse_path(path)?;
        if let Some(json) = self.headers {
            *request.headers_mut() = parse_headers(json)?;
        }

        // An object or an array is passed on as JSON. A string stands for the text that it contains.
        *request.body_mut() = match (self.body.map(RawValue::get), self.body_base64) {
            (None, None) => Vec::new(),
            (Some(_), Some(_)) => return Err("it has both `body` and `body_base64`".into()),
            (None, Some(encoded)) => STANDARD
                .decode(encoded)
                .map_err(|error| format!("`body_base64` is not base64 ({error})"))?,
            (Some(json), None) if json.starts_with(['{', '[']) => {
                let content_type = HeaderValue::from_static("application/json");
                request.headers_mut().entry(CONTENT_TYPE).or_insert(content_type);
                json.into()
            }
            (Some(json), None) => serde_json::from_str::<String>(json)
                .map_err(|_| "`body` must be Unicode text, an object or an array")?
                .into(),
        };
        Ok(request)
    }
}

fn parse_path(path: String) -> Result<Uri, &'static str> {
    let is_health_check = path == "/health" || path.starts_with("/health?");
    if !path.starts_with("/v1/") && !is_health_check {
        return Err("`path` must begin with /v1/, or be /health; a socket serves no other paths");
    }
    // The parser of URIs would drop all that follows a `#`, so a request for the key `a#b` would go to the key `a`.
    let problem = "`path` has a character that must be percent-encoded, such as a space or #";
    if path.contains('#') {
        return Err(problem);
    }
    Uri::try_from(path).map_err(|_| problem)
}

fn parse_headers(json: &RawValue) -> Result<HeaderMap, String> {
    let texts: BTreeMap<String, String> = serde_json::from_str(json.get())
        .map_err(|_| "`headers` must be an object whose values are strings")?;
    if texts.len() > HEADERS_MAX {
        return Err(format!("it has more than {HEADERS_MAX} headers"));
    }

    let mut headers = HeaderMap::new();
    for (name, value) in texts {
        let name = HeaderName::try_from(name).map_err(|_| "the name of a header is not a word")?;
        if is_reserved(name.as_str()) {
            return Err(format!("only the handshake may have the header {name}"));
        }
        let value = HeaderValue::try_from(value)
            .map_err(|_| format!("the header {name} has a control character"))?;
        headers.append(name, value);
    }
    Ok(headers)
}

fn is_reserved(name: &str) -> bool {
    RESERVED_HEADERS.contains(&name)
        || RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

impl Beginning {
    /// Reads the fields of a message up to its first error.
    pub(super) fn of(message: &[u8]) -> Self {
        let mut beginning = Self::default();
        // An error is expected. The visitor has stored the fields that came before it.
        let _ = serde_json::Deserializer::from_slice(message).deserialize_map(&mut beginning);
        beginning
    }
}

impl<'de> Visitor<'de> for &mut Beginning {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while let Some(name) = fields.next_key::<String>()? {
            match name.as_str() {
                "id" => self.id = Id::of(fields.next_value()?),
                "headers" => {
                    let json: &RawValue = fields.next_value()?;
                    if json.get().len() <= HEAD_BYTES_MAX {
                        self.headers = parse_headers(json).unwrap_or_default();
                    }
                }
                _ => {
                    fields.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(message: &str) -> Request<Vec<u8>> {
        match parse(message.as_bytes()) {
            Ok(Command::Request(_, request)) => *request,
            other => panic!("{message} is no request: {other:?}"),
        }
    }

    #[test]
    fn a_body_is_text_json_or_base64() {
        let text = request(r#"{"id": 1, "path": "/v1/a", "body": "caf\u00e9"}"#);
        assert_eq!(text.body(), "café".as_bytes());
        assert_eq!(text.method(), Method::GET);

        let json = request(r#"{"id": 1, "path": "/v1/a", "body": [12345678901234567890123]}"#);
        assert_eq!(json.body(), b"[12345678901234567890123]");
        assert_eq!(json.headers()[CONTENT_TYPE], "application/json");

        let bytes = request(r#"{"id": 1, "path": "/v1/a", "body_base64": "AP8="}"#);
        assert_eq!(bytes.body(), &[0, 255]);
    }

    #[test]
    fn a_malformed_message_is_refused_with_its_reason() {
        for (message, reason) in [
            (r#"[1, false, "GET", "/v1/a", null, null, null]"#, "not a JSON object"),
            (r#"{"path": "/v1/a"}"#, "missing field `id`"),
            (r#"{"id": null, "path": "/v1/a"}"#, "a number or a string"),
            (r#"{"id": 1}"#, "no `path`"),
            (r#"{"id": 1, "path": "/v1/a", "cancel": true}"#, "both `cancel` and `path`"),
            (r#"{"id": 1, "path": "/v1/a", "value": "b"}"#, "unknown field `value`"),
            (r#"{"id": 1, "path": "/v1/a#b"}"#, "percent-encoded"),
            (r#"{"id": 1, "path": "http://other/v1/a"}"#, "must begin with /v1/"),
            (r#"{"id": 1, "path": "/v1/a", "body": 7}"#, "`body` must be"),
            (r#"{"id": 1, "path": "/v1/a", "body": "", "body_base64": ""}"#, "both `body`"),
            (r#"{"id": 1, "path": "/v1/a", "headers": {"Origin": ""}}"#, "only the handshake"),
            (r#"{"id": 1, "path": "/v1/a", "headers": {"a": "\r\nb: c"}}"#, "control character"),
        ] {
            let problem = parse(message.as_bytes()).unwrap_err();
            assert!(problem.contains(reason), "{message}: {problem}");
        }
    }

    #[test]
    fn the_beginning_of_a_message_shows_its_id_and_headers() {
        let beginning =
            Beginning::of(br#"{"id": "a", "headers": {"Authorization": "b"}, "body": "c"#);
        assert_eq!(beginning.id.unwrap().text(), r#""a""#);
        assert_eq!(beginning.headers["authorization"], "b");
    }
}
