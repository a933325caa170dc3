//! The `dkv` services over REST, with the JSON of proto3: names in `lowerCamelCase`, bytes in base64, and
//! unset fields included. Any `Content-Type` is accepted.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use tonic::Status;

use super::error::{DkvError, unreadable_body};
use super::proto::{GetReply, GetRequest, PutReply, PutRequest, StatusReply, StatusRequest};
use super::{base64, service};
use crate::api::http::openapi::{Routes, documented_routes, endpoints};
use crate::api::http::{App, body, query};

const PUT_PATH: &str = "/v0/kv";
const GET_PATH: &str = "/v0/kv/key/{*key}";
const STATUS_PATH: &str = "/v0/cluster/status";

/// The operations of this module.
pub(crate) fn routes() -> Routes {
    let mut routes = documented_routes::<DkvError>(endpoints![put, get, status]);

    // All other requests below `/v0` get an error in the format of `dkv`, too. `any` takes the methods that have no
    // handler of their own.
    for path in [PUT_PATH, GET_PATH, STATUS_PATH] {
        routes = routes.route(path, any(wrong_method));
    }
    for path in ["/v0", "/v0/", "/v0/{*rest}"] {
        routes = routes.route(path, any(unknown_path));
    }

    // The wildcard in `GET_PATH` does not match an empty key.
    routes.route("/v0/kv/key/", any(empty_key))
}

/// Stores a value, like `dkv.v0.KVStore/Put` over gRPC. The key and the value are in base64.
#[utoipa::path(
    post, path = PUT_PATH, operation_id = "dkv_put", tag = "dkv",
    request_body(content = PutRequest, example = json!({"key": "Zm9v", "value": "YmFy"})),
    responses(
        (status = 200, body = PutReply, description = "A majority has it on disk"),
        (status = 400, description = "Invalid JSON or base64, an empty key, or a key or value that is too long"),
        (status = 429, description = "A disk is full; nothing was changed"),
        (status = 503, description = "The node is busy, or there is no leader or majority; nothing was changed"),
        (status = 504, description = "It is unknown whether the value was stored"),
    ),
)]
async fn put(app: App, headers: HeaderMap, body: Body) -> Result<Json<PutReply>, DkvError> {
    let value_bytes_max = app.service.value_bytes_max();
    // The body may hold the largest value in base64, which has four characters for three bytes, and the JSON around it.
    let body_bytes_max =
        value_bytes_max.saturating_mul(4).div_ceil(3).saturating_add(body::WRAPPING_BYTES);
    let body = body::up_to(body_bytes_max, &headers, body)
        .await
        .map_err(|error| unreadable_body(error, value_bytes_max))?;

    let request = parse_put(&body)?;
    Ok(Json(service::put(&app, request).await?))
}

/// Reads the value of a key as of the last acknowledged write.
#[utoipa::path(
    get, path = GET_PATH, operation_id = "dkv_get", tag = "dkv",
    params(("key" = String, Path, description = "In base64, standard or URL-safe.")),
    responses(
        (status = 200, body = GetReply, description = "The key and its value, in base64"),
        (status = 400, description = "The key is empty, too long or not valid base64"),
        (status = 404, description = "The key does not exist"),
        (status = 503, description = "There is no leader or no majority"),
    ),
)]
async fn get(app: App, uri: Uri) -> Result<Json<GetReply>, DkvError> {
    let text = query::rest_of_path(&uri, "/v0/kv/key/");
    let key = base64::decode(&text).map_err(|message| {
        Status::invalid_argument(format!(
            "the key in the path must be base64, as in /v0/kv/key/Zm9v; {message}"
        ))
    })?;
    Ok(Json(service::get(&app, GetRequest { key }).await?))
}

/// Reports the leader and the followers.
#[utoipa::path(
    get, path = STATUS_PATH, operation_id = "dkv_get_status", tag = "dkv",
    responses((status = 200, body = StatusReply, description = "The cluster as this node knows it")),
)]
async fn status(app: App) -> Result<Json<StatusReply>, DkvError> {
    Ok(Json(service::status(&app, StatusRequest {}).await?))
}

/// Parses the message in a body.
fn parse_put(body: &[u8]) -> Result<PutRequest, Status> {
    // Serde would also read the fields from a list, such as `["Zm9v","YmFy"]`, but a message must be an object.
    let first = body.iter().find(|byte| !byte.is_ascii_whitespace());
    let request = match first {
        Some(b'{') => serde_json::from_slice(body).map_err(|error| error.to_string()),
        _ => Err("it is not an object".into()),
    };
    request.map_err(|message| {
        Status::invalid_argument(format!(
            "the body must be JSON like {{\"key\":\"Zm9v\",\"value\":\"YmFy\"}}, with keys and values in base64: {message}; nothing was changed"
        ))
    })
}

/// Serves `/v0/kv/key/` like any other key, so that a `GET` fails for its empty key and not for an unknown path.
async fn empty_key(app: App, method: Method, uri: Uri) -> Response {
    match method {
        Method::GET => get(app, uri).await.into_response(),
        method => wrong_method(method, uri).await,
    }
}

/// Answers a known path that has no handler for the method. `OPTIONS` lists the allowed methods, and all others fail.
async fn wrong_method(method: Method, uri: Uri) -> Response {
    if method == Method::OPTIONS {
        let allowed = if uri.path() == PUT_PATH { "POST" } else { "GET,HEAD" };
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
        let request = parse_put(body).unwrap();
        assert_eq!((&request.key[..], &request.value[..]), (&b"\xfb\xff"[..], &b""[..]));
        assert_eq!(parse_put(b"{}").unwrap(), PutRequest::default());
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
            let refused = parse_put(body.as_bytes()).unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument, "{body}");
        }
    }
}
