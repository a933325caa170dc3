//! `/livez` and `/readyz`: the health checks that tools such as Kubernetes send to etcd. They need no token.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::api::http::{App, Failure};

/// Whether the node still works. Restarting it would not bring back a majority, so that does not matter here.
pub(super) async fn live(app: App) -> Response {
    let view = app.service.as_node().view().await;
    probe_response(view.map(drop).map_err(Failure::from))
}

/// Whether the node is ready, and knows a leader.
pub(super) async fn ready(app: App) -> Response {
    let check = async {
        if let Some((code, message)) = app.service.readiness().obstacle().await? {
            return Err(Failure::new(code, message));
        }
        Ok(app.service.strong().check_leader().await?)
    };
    probe_response(check.await)
}

fn probe_response(result: Result<(), Failure>) -> Response {
    match result {
        Ok(()) => "ok\n".into_response(),
        Err(failure) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", failure.message())).into_response()
        }
    }
}
