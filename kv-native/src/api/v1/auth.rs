//! `/v1/auth`: users, roles and tokens.

mod grants;

use axum::Json;
use axum::body::Body;
use axum::extract::{ConnectInfo, Path};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use kv_core::model::auth::{Auth, AuthChange, Grant, User};
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;

use crate::api::http::body;
use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body as RequestBody, Operation};
use crate::server::auth::{Lifetime, Password, matches, new_key, sign};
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
    app.handle.check_administrator().map_err(|error| Failure::of(Style::Error, &error))?;
    let auth = auth(&app);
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
    if enabled && app.security.key_ring().is_none() {
        let message = "without a cluster secret, any program can connect as a node and bypass the tokens; nothing was changed. Start all nodes with --secret-file first";
        return Err(Failure::new(Style::Error, StatusCode::CONFLICT, message));
    }
    change(&app, AuthChange::Enabled(enabled)).await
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
    app.handle.check_administrator().map_err(|error| Failure::of(Style::Error, &error))?;
    let is_new = !auth(&app).users.contains_key(&name);
    let password = match password.map(Password::new).transpose().map_err(bad_request)? {
        Some(password) => Some(password.hashed().await.map_err(internal_error)?),
        None => None,
    };
    let roles = roles.map(|roles| roles.into_iter().collect());
    let key = new_key().map_err(internal_error)?;
    change(&app, AuthChange::User { name, password, key, roles, is_new }).await?;
    Ok(Json(json!({ "is_new": is_new })).into_response())
}

async fn remove_user(app: App, Path(name): Path<String>) -> Result<Response, Failure> {
    let known = auth(&app).users.contains_key(&name);
    remove(&app, known, "user", AuthChange::RemoveUser(name)).await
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
    change(&app, AuthChange::Role { name, grants: Some(grants.map_err(bad_request)?) }).await
}

async fn remove_role(app: App, Path(name): Path<String>) -> Result<Response, Failure> {
    let known = auth(&app).roles.contains_key(&name);
    remove(&app, known, "role", AuthChange::Role { name, grants: None }).await
}

/// Removes a user or role. Only an administrator learns whether it exists.
async fn remove(
    app: &App,
    known: bool,
    what: &str,
    removal: AuthChange,
) -> Result<Response, Failure> {
    app.handle.check_administrator().map_err(|error| Failure::of(Style::Error, &error))?;
    match known {
        true => change(app, removal).await,
        false => Err(not_found(what)),
    }
}

async fn change(app: &App, change: AuthChange) -> Result<Response, Failure> {
    let reply = app.handle.request(Request::Admin(AdminRequest::ChangeAuth(change))).await;
    reply.map_err(|error| Failure::of(Style::Error, &error))?;
    Ok(Json(json!({})).into_response())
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
    let hashed = auth(&app).users.get(&name).and_then(|user| user.password.clone());
    let is_known = matches(password, hashed.clone()).await;
    // The user may have a new password by now.
    let auth = auth(&app);
    match auth.users.get(&name).filter(|user| is_known && user.password == hashed) {
        Some(user) => Ok(token_answer(&name, user, Lifetime::LOGIN)),
        None => {
            app.audit_log.login_failed(peer.address.ip(), &name);
            let message = "unknown user or wrong password; try again, or ask an administrator for a new password";
            Err(Failure::new(Style::Error, StatusCode::UNAUTHORIZED, message))
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenBody {
    user: String,
    ttl_s: u64,
}

async fn token(app: App, headers: HeaderMap, body: Body) -> Result<Json<Value>, Failure> {
    let TokenBody { user: name, ttl_s } = parsed(&headers, body).await?;
    let allowed = app.handle.check_authenticated_administrator();
    allowed.map_err(|error| Failure::of(Style::Error, &error))?;
    let lifetime = Lifetime::of_seconds(ttl_s).map_err(bad_request)?;
    let auth = auth(&app);
    let user = auth.users.get(&name).ok_or_else(|| not_found("user"))?;
    Ok(token_answer(&name, user, lifetime))
}

fn token_answer(name: &str, user: &User, lifetime: Lifetime) -> Json<Value> {
    Json(json!({ "token": sign(name, user, lifetime), "expires_in_s": lifetime.seconds() }))
}

/// The users and roles, as this node knows them.
fn auth(app: &App) -> Arc<Auth> {
    let status = app.handle.status();
    status.layout.as_ref().map(|layout| Arc::clone(&layout.auth)).unwrap_or_default()
}

async fn parsed<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, Failure> {
    let body = body::small(Style::Error, headers, body).await?;
    serde_json::from_slice(&body).map_err(|error| {
        bad_request(format!(
            "the body is malformed: {error}; nothing was changed. GET /docs shows an example"
        ))
    })
}

fn bad_request(message: String) -> Failure {
    Failure::new(Style::Error, StatusCode::BAD_REQUEST, message)
}

fn internal_error(message: String) -> Failure {
    Failure::new(Style::Error, StatusCode::INTERNAL_SERVER_ERROR, message)
}

fn not_found(what: &str) -> Failure {
    let message = format!("unknown {what}; kv auth lists all users and roles");
    Failure::new(Style::Error, StatusCode::NOT_FOUND, message)
}
