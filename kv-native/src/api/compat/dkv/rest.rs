//! The `dkv` services over REST, with the JSON of proto3: names in `lowerCamelCase`, bytes in base64, and
//! unset fields included. Any `Content-Type` is accepted.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use tonic::Status;

use super::error::{DkvError, unread};
use super::proto::{GetReply, GetRequest, PutReply, PutRequest, StatusReply, StatusRequest};
use super::{base64, service};
use crate::api;
use crate::api::http::{body, query};
use crate::api::{Api, App, Operation};

const PUT: &str = "/v0/kv";
const GET: &str = "/v0/kv/key/{*key}";
const STATUS: &str = "/v0/cluster/status";

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    let put = Operation::plain(
        Method::POST,
        PUT,
        "Stores a value in the strong keyspace; the same as dkv.v0.KVStore/Put over gRPC",
        api::Body::Json("{\"key\": \"Zm9v\", \"value\": \"YmFy\"}"),
        &[
            (200, "{\"message\": \"success\"}: a majority has it on disk"),
            (400, "Invalid JSON or base64, an empty key, or a key or value that is too long"),
            (429, "The node is busy, or a disk is full; nothing was changed"),
            (503, "There is no leader or no majority; nothing was changed"),
            (504, "It is unknown whether the value was stored"),
        ],
    );
    let get = Operation::plain(
        Method::GET,
        GET,
        "The value of a key in the strong keyspace (linearizable); the key is base64, standard or URL-safe",
        api::Body::None,
        &[
            (200, "{\"key\": …, \"value\": …} in base64"),
            (400, "The key is empty, too long or not valid base64"),
            (404, "The key does not exist"),
            (503, "There is no leader or no majority"),
        ],
    );
    let status = Operation::plain(
        Method::GET,
        STATUS,
        "The leader and the followers of the strong keyspace, as known to this node",
        api::Body::None,
        &[(
            200,
            "{\"nodeId\": …, \"cluster\": {\"leader\": {\"id\", \"addr\"}, \"followers\": {…}}}",
        )],
    );
    let mut api = api.on(put, self::put).on(get, self::get).on(status, self::status);
    for path in [PUT, GET, STATUS] {
        api.router = api.router.route(path, any(wrong_method));
    }
    api.router = api.router.route("/v0/kv/key/", any(empty_key));
    for path in ["/v0", "/v0/", "/v0/{*rest}"] {
        api.router = api.router.route(path, any(unknown_path));
    }
    api
}

async fn put(app: App, headers: HeaderMap, body: Body) -> Result<Json<PutReply>, DkvError> {
    let limit = app.service.value_bytes_max();
    // Base64 has four characters for three bytes.
    let room = limit.saturating_mul(4).div_ceil(3).saturating_add(body::WRAPPING);
    let body = body::up_to(room, &headers, body).await.map_err(|error| unread(error, limit))?;
    Ok(Json(service::put(&app, parsed(&body)?).await?))
}

async fn get(app: App, uri: Uri) -> Result<Json<GetReply>, DkvError> {
    let text = query::rest_of_path(&uri, "/v0/kv/key/");
    let key = base64::decode(&text).map_err(|message| {
        Status::invalid_argument(format!(
            "the key in the path must be base64, as in /v0/kv/key/Zm9v; {message}"
        ))
    })?;
    Ok(Json(service::get(&app, GetRequest { key }).await?))
}

async fn status(app: App) -> Result<Json<StatusReply>, DkvError> {
    Ok(Json(service::status(&app, StatusRequest {}).await?))
}

/// Parses the message in a body.
fn parsed(body: &[u8]) -> Result<PutRequest, Status> {
    // The parser would also accept a list, but a message is an object.
    let first = body.iter().find(|byte| !byte.is_ascii_whitespace());
    let parsed = match first {
        Some(b'{') => serde_json::from_slice(body).map_err(|error| error.to_string()),
        _ => Err("it is not an object".into()),
    };
    parsed.map_err(|message| {
        Status::invalid_argument(format!(
            "the body must be JSON like {{\"key\":\"Zm9v\",\"value\":\"YmFy\"}}, with keys and values in base64: {message}; nothing was changed"
        ))
    })
}

async fn empty_key(app: App, method: Method, uri: Uri) -> Response {
    match method {
        Method::GET => get(app, uri).await.into_response(),
        method => wrong_method(method, uri).await,
    }
}

async fn wrong_method(method: Method, uri: Uri) -> Response {
    if method == Method::OPTIONS {
        let allowed = if uri.path() == PUT { "POST" } else { "GET,HEAD" };
        return (StatusCode::NO_CONTENT, [(header::ALLOW, allowed)]).into_response();
    }
    let message =
        format!("{method} is not implemented on {}; GET /docs lists all operations", uri.path());
    DkvError::from(Status::unimplemented(message)).into_response()
}

async fn unknown_path(uri: Uri) -> Response {
    let message = format!("unknown path {}; GET /docs lists all paths", uri.path());
    DkvError::from(Status::not_found(message)).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use tonic::Code;

    use super::*;
    use crate::api::compat::dkv::proto::{Cluster, Node};

    #[test]
    fn messages_are_encoded_as_proto3_json() {
        let reply = GetReply { key: Bytes::from_static(b"\xfb\xff"), value: Bytes::new() };
        assert_eq!(serde_json::to_string(&reply).unwrap(), r#"{"key":"+/8=","value":""}"#);
        let node = |id: &str| Node { id: id.into(), addr: format!("{id}:1") };
        let followers = BTreeMap::from([("b".to_owned(), node("b"))]);
        let mut status = StatusReply {
            node_id: "a".into(),
            cluster: Some(Cluster { leader: Some(node("a")), followers }),
        };
        assert_eq!(
            serde_json::to_string(&status).unwrap(),
            r#"{"nodeId":"a","cluster":{"leader":{"id":"a","addr":"a:1"},"followers":{"b":{"id":"b","addr":"b:1"}}}}"#
        );
        status.cluster = Some(Cluster::default());
        assert_eq!(
            serde_json::to_string(&status).unwrap(),
            r#"{"nodeId":"a","cluster":{"leader":null,"followers":{}}}"#
        );
    }

    #[test]
    fn a_body_must_be_an_object_with_base64_values() {
        let body = br#" {"value":null, "more":[1], "key":"-_8"}"#;
        let request = parsed(body).unwrap();
        assert_eq!((&request.key[..], &request.value[..]), (&b"\xfb\xff"[..], &b""[..]));
        assert_eq!(parsed(b"{}").unwrap(), PutRequest::default());
        let wrong = [
            "",
            "null",
            "[]",
            r#"["Zm9v","YmFy"]"#,
            "{",
            r#"{"key":"Zm9v"} x"#,
            r#"{"key":1}"#,
            r#"{"key":"a"}"#,
            r#"{"key":"Zm9v","key":"Zm9v"}"#,
            "key=Zm9v",
        ];
        for body in wrong {
            let refused = parsed(body.as_bytes()).unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument, "{body}");
        }
    }
}
