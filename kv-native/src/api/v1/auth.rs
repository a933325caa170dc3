//! `/v1/auth`: users, roles and tokens.

mod grants;

use axum::Json;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::HeaderMap;
use kv_core::model::auth::Grant;
use kv_core::model::error::Code;
use serde::de::DeserializeOwned;

use super::bodies::auth::{
    AuthChanged, Credentials, IssuedToken, KeyGrant, RoleGrants, TokenRequest, UserChange,
    UserChanged, UserSummary, UsersAndRoles,
};
use crate::api::http::{Answer, App, Failure, HttpCall, Name, WriteErrors, body};
use crate::server::auth::{Lifetime, Password};
use crate::server::connections::Peer;
use crate::server::secure::Channel;
use crate::service::Error;

/// Lists the users and roles.
#[utoipa::path(
    get, path = "/v1/auth", operation_id = "list_users_and_roles", tag = "auth",
    responses((status = 200, body = UsersAndRoles, description = "All of them, without passwords")),
)]
pub(super) async fn list(call: HttpCall) -> Answer<UsersAndRoles> {
    let auth = call.service.users().list()?;
    let users = auth.users.iter().map(|(name, user)| {
        let roles = user.roles.iter().cloned().collect();
        (name.clone(), UserSummary { roles, has_password: user.password.is_some() })
    });
    let roles = auth.roles.iter().map(|(name, grants)| {
        (name.clone(), RoleGrants { grants: grants.iter().map(KeyGrant::from).collect() })
    });

    Ok(Json(UsersAndRoles {
        enabled: auth.enabled,
        users: users.collect(),
        roles: roles.collect(),
    }))
}

/// Sets whether the cluster requires a token.
#[utoipa::path(
    put, path = "/v1/auth/enabled", operation_id = "set_auth_enabled", tag = "auth",
    request_body(content = bool, content_type = "application/json", example = json!(true)),
    responses(
        WriteErrors,
        (status = 200, body = AuthChanged, description = "The change is in effect on all members"),
        (status = 409, description = "There is no administrator, or the nodes have no cluster secret"),
    ),
)]
pub(super) async fn enable(call: HttpCall, body: Body) -> Answer<AuthChanged> {
    let enabled: bool = read_json(&call.headers, body).await?;
    call.service.users().require_tokens(enabled).await?;
    Ok(Json(AuthChanged {}))
}

/// Creates or changes a user.
#[utoipa::path(
    put, path = "/v1/auth/users/{name}", operation_id = "put_user", tag = "auth",
    params(("name" = String, Path, description = "The name of the user.")),
    request_body(content = UserChange, example = json!({"password": "correct horse", "roles": ["app", "view"]})),
    responses(
        WriteErrors,
        (status = 200, body = UserChanged, description = "The change is in effect on all members"),
        (status = 409, description = "No administrator would remain; nothing was changed"),
    ),
)]
pub(super) async fn put_user(call: HttpCall, Name(name): Name, body: Body) -> Answer<UserChanged> {
    let UserChange { password, roles } = read_json(&call.headers, body).await?;
    let password = password.map(Password::new).transpose().map_err(bad_request)?;
    let is_new = call.service.users().put_user(name, password, roles).await?;
    Ok(Json(UserChanged { is_new }))
}

/// Removes a user and revokes their tokens.
#[utoipa::path(
    delete, path = "/v1/auth/users/{name}", operation_id = "delete_user", tag = "auth",
    params(("name" = String, Path, description = "The name of the user.")),
    responses(
        WriteErrors,
        (status = 200, body = AuthChanged, description = "The change is in effect on all members"),
        (status = 404, description = "Unknown user"),
        (status = 409, description = "No administrator would remain; nothing was changed"),
    ),
)]
pub(super) async fn remove_user(call: HttpCall, Name(name): Name) -> Answer<AuthChanged> {
    call.service.users().remove_user(name).await?;
    Ok(Json(AuthChanged {}))
}

/// Creates a role, or replaces its permissions.
#[utoipa::path(
    put, path = "/v1/auth/roles/{name}", operation_id = "put_role", tag = "auth",
    params(("name" = String, Path, description = "The name of the role.")),
    request_body(content = RoleGrants, example = json!({
        "grants": [{"keyspace": "strong", "prefix": "app/", "read": true, "write": true}],
    })),
    responses(
        WriteErrors,
        (status = 200, body = AuthChanged, description = "The change is in effect on all members"),
        (status = 409, description = "Built-in roles cannot be changed"),
    ),
)]
pub(super) async fn put_role(call: HttpCall, Name(name): Name, body: Body) -> Answer<AuthChanged> {
    let RoleGrants { grants } = read_json(&call.headers, body).await?;
    let grants: Result<Vec<Grant>, String> = grants.into_iter().map(KeyGrant::into_grant).collect();
    call.service.users().put_role(name, grants.map_err(bad_request)?).await?;
    Ok(Json(AuthChanged {}))
}

/// Removes a role from the cluster and from all its users.
#[utoipa::path(
    delete, path = "/v1/auth/roles/{name}", operation_id = "delete_role", tag = "auth",
    params(("name" = String, Path, description = "The name of the role.")),
    responses(
        WriteErrors,
        (status = 200, body = AuthChanged, description = "The change is in effect on all members"),
        (status = 404, description = "Unknown role"),
    ),
)]
pub(super) async fn remove_role(call: HttpCall, Name(name): Name) -> Answer<AuthChanged> {
    call.service.users().remove_role(name).await?;
    Ok(Json(AuthChanged {}))
}

/// Exchanges a password for a token that is valid for 12 hours.
#[utoipa::path(
    post, path = "/v1/auth/login", operation_id = "login", tag = "auth",
    request_body(content = Credentials, example = json!({"user": "ann", "password": "correct horse"})),
    responses(
        (status = 200, body = IssuedToken, description = "The password is correct"),
        (status = 400, description = "The body is malformed"),
        (status = 401, description = "Unknown user or wrong password"),
        (status = 429, description = "Too many logins from this address have failed lately"),
        (status = 503, description = "The node cannot confirm that its users are the latest"),
    ),
)]
pub(super) async fn login(
    app: App,
    peer: ConnectInfo<Peer>,
    HttpCall { headers, .. }: HttpCall,
    body: Body,
) -> Answer<IssuedToken> {
    let Credentials { user: name, password } = read_json(&headers, body).await?;
    let token = app.service.users().login(&name, password).await;
    if matches!(token, Err(Error::LoginFailed)) {
        app.audit_log.login_failed(peer.address.ip(), &name);
    }
    Ok(token_answer(token?, Lifetime::LOGIN))
}

/// Creates a token, for example for a service.
///
/// This requires an administrator's token even while authentication is disabled.
#[utoipa::path(
    post, path = "/v1/auth/tokens", operation_id = "create_token", tag = "auth",
    request_body(content = TokenRequest, example = json!({"user": "backup", "ttl_s": 7_776_000})),
    responses(
        (status = 200, body = IssuedToken, description = "The new token"),
        (status = 400, description = "The body is malformed"),
        (status = 404, description = "Unknown user"),
        (status = 503, description = "The node cannot confirm that its users are the latest"),
    ),
)]
pub(super) async fn token(call: HttpCall, body: Body) -> Answer<IssuedToken> {
    let TokenRequest { user: name, ttl_s } = read_json(&call.headers, body).await?;
    let lifetime = Lifetime::of_seconds(ttl_s).map_err(bad_request)?;
    let token = call.service.users().create_token(&name, lifetime).await?;
    Ok(token_answer(token, lifetime))
}

/// Gives an administrator a new password. The caller shows no token, but must know the cluster secret. No ordinary
/// client does, so the description of the API leaves this path out.
pub(super) async fn reset_password(
    app: App,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    body: Body,
) -> Answer<AuthChanged> {
    let from = peer.address.ip();
    // `Channel::Link` means that the peer has proved a cluster secret when it connected. That secret may have been
    // retired since, so it is checked against the current ones.
    let secret = match (peer.connection.channel(), app.security.key_ring()) {
        (Channel::Link(key), Some(ring)) if ring.accepts(key) => key,
        _ => {
            let message = "a password reset needs the cluster secret; nothing was changed. Use kv auth reset NAME --secret-file FILE";
            app.audit_log.refused(from, message);
            return Err(Failure::new(Code::InsecureConnection, message));
        }
    };

    let Credentials { user, password } = read_json(&headers, body).await?;
    let password = Password::new(password).map_err(bad_request)?;
    app.service.users().reset_password(user, password, secret, from).await?;
    Ok(Json(AuthChanged {}))
}

fn token_answer(token: String, lifetime: Lifetime) -> Json<IssuedToken> {
    Json(IssuedToken { token, expires_in_s: lifetime.seconds() })
}

/// Reads a small body, and parses it as JSON.
async fn read_json<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, Failure> {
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
