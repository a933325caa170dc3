//! `/v1/auth`: users, roles and tokens.

mod grants;

use axum::Json;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use kv_core::model::auth::Grant;
use kv_core::model::error::Code;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::query::Path;
use crate::api::{Api, App, Body as RequestBody, Operation};
use crate::server::auth::{Lifetime, Password};
use crate::server::connections::Peer;

const CHANGED: (u16, &str) = (200, "The change is in effect on all members");
const REFUSED: (u16, &str) = (400, "The body is malformed; nothing was changed");
const DENIED: (u16, &str) = (403, "Only users with the role root may do this");
const CONFLICT: (u16, &str) = (409, "No administrator would remain; nothing was changed");

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    let plain = Operation::plain;
    let none = RequestBody::None;
    let api = api
        .on(
            plain(
                Method::GET,
                "/v1/auth",
                "The users and roles of the cluster",
                none,
                &[(200, "{\"enabled\", \"users\", \"roles\"}, without passwords"), DENIED],
            ),
            list,
        )
        .on(
            plain(
                Method::PUT,
                "/v1/auth/enabled",
                "Sets whether the cluster requires a token",
                RequestBody::Json("true"),
                &[
                    CHANGED,
                    REFUSED,
                    DENIED,
                    (409, "No administrator would remain, or the nodes have no cluster secret"),
                ],
            ),
            enable,
        )
        .on(
            plain(
                Method::POST,
                "/v1/auth/login",
                "Exchanges a password for a token that is valid for 12 hours",
                RequestBody::Json("{\"user\": \"ann\", \"password\": \"correct horse\"}"),
                &[
                    (200, "{\"token\", \"expires_in_s\"}"),
                    REFUSED,
                    (401, "Unknown user or wrong password"),
                ],
            ),
            login,
        )
        .on(
            plain(
                Method::POST,
                "/v1/auth/tokens",
                "Creates a token, for example for a service; always requires an administrator's token",
                RequestBody::Json("{\"user\": \"backup\", \"ttl_s\": 7776000}"),
                &[(200, "{\"token\", \"expires_in_s\"}"), REFUSED, DENIED, (404, "Unknown user")],
            ),
            token,
        );
    users_and_roles(api)
}

fn users_and_roles(api: Api) -> Api {
    let plain = Operation::plain;
    api
        .on(
            plain(
                Method::PUT,
                "/v1/auth/users/{name}",
                "Creates or changes a user; a new password revokes all the user's tokens",
                RequestBody::Json(
                    "{\"password\": \"correct horse\", \"roles\": [\"app\", \"view\"]}",
                ),
                &[
                    (200, "{\"is_new\"}: the change is in effect on all members"),
                    REFUSED,
                    DENIED,
                    CONFLICT,
                ],
            ),
            put_user,
        )
        .on(
            plain(
                Method::DELETE,
                "/v1/auth/users/{name}",
                "Removes a user and revokes their tokens",
                RequestBody::None,
                &[CHANGED, DENIED, (404, "Unknown user"), CONFLICT],
            ),
            remove_user,
        )
        .on(
            plain(
                Method::PUT,
                "/v1/auth/roles/{name}",
                "Creates a role, or replaces its permissions",
                RequestBody::Json(
                    "{\"grants\": [{\"keyspace\": \"strong\", \"prefix\": \"app/\", \"read\": true, \"write\": true}]}",
                ),
                &[CHANGED, REFUSED, DENIED, (409, "Built-in roles cannot be changed")],
            ),
            put_role,
        )
        .on(
            plain(
                Method::DELETE,
                "/v1/auth/roles/{name}",
                "Removes a role from the cluster and from all its users",
                RequestBody::None,
                &[CHANGED, DENIED, (404, "Unknown role")],
            ),
            remove_role,
        )
}

async fn list(app: App) -> Result<Json<Value>, Failure> {
    let auth = app.service.users().list()?;
    let users = auth.users.iter().map(|(name, user)| {
        let roles: Vec<&String> = user.roles.iter().collect();
        (name.clone(), json!({ "roles": roles, "has_password": user.password.is_some() }))
    });
    let roles = auth.roles.iter().map(|(name, grants)| {
        let grants: Vec<Value> = grants.iter().map(grants::grant_json).collect();
        (name.clone(), json!({ "grants": grants }))
    });
    Ok(Json(json!({
        "enabled": auth.enabled,
        "users": users.collect::<serde_json::Map<_, _>>(),
        "roles": roles.collect::<serde_json::Map<_, _>>(),
    })))
}

async fn enable(app: App, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let enabled: bool = parsed(&headers, body).await?;
    app.service.users().require_tokens(enabled).await?;
    Ok(changed())
}

/// The properties of a user to set. Absent ones stay as they are.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserBody {
    password: Option<String>,
    roles: Option<Vec<String>>,
}

async fn put_user(
    app: App,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let UserBody { password, roles } = parsed(&headers, body).await?;
    let password = password.map(Password::new).transpose().map_err(bad_request)?;
    let is_new = app.service.users().put_user(name, password, roles).await?;
    Ok(Json(json!({ "is_new": is_new })).into_response())
}

async fn remove_user(app: App, Path(name): Path<String>) -> Result<Response, Failure> {
    app.service.users().remove_user(name).await?;
    Ok(changed())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RoleBody {
    grants: Vec<grants::Body>,
}

async fn put_role(
    app: App,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let RoleBody { grants } = parsed(&headers, body).await?;
    let grants: Result<Vec<Grant>, String> =
        grants.into_iter().map(grants::Body::into_grant).collect();
    app.service.users().put_role(name, grants.map_err(bad_request)?).await?;
    Ok(changed())
}

async fn remove_role(app: App, Path(name): Path<String>) -> Result<Response, Failure> {
    app.service.users().remove_role(name).await?;
    Ok(changed())
}

fn changed() -> Response {
    Json(json!({})).into_response()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LoginBody {
    user: String,
    password: String,
}

async fn login(
    app: App,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Value>, Failure> {
    let LoginBody { user: name, password } = parsed(&headers, body).await?;
    let token = app.service.users().login(&name, password).await;
    let token = token.inspect_err(|_| app.audit_log.login_failed(peer.address.ip(), &name))?;
    Ok(token_answer(token, Lifetime::LOGIN))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenBody {
    user: String,
    ttl_s: u64,
}

async fn token(app: App, headers: HeaderMap, body: Body) -> Result<Json<Value>, Failure> {
    let TokenBody { user: name, ttl_s } = parsed(&headers, body).await?;
    let lifetime = Lifetime::of_seconds(ttl_s).map_err(bad_request)?;
    Ok(token_answer(app.service.users().create_token(&name, lifetime)?, lifetime))
}

fn token_answer(token: String, lifetime: Lifetime) -> Json<Value> {
    Json(json!({ "token": token, "expires_in_s": lifetime.seconds() }))
}

async fn parsed<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, Failure> {
    let body = body::small(headers, body).await?;
    serde_json::from_slice(&body).map_err(|error| {
        bad_request(format!(
            "the body is malformed: {error}; nothing was changed. GET /docs shows an example"
        ))
    })
}

fn bad_request(message: String) -> Failure {
    Failure::new(Code::InvalidBody, message)
}
