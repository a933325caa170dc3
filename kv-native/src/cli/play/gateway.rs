//! The HTTP server behind the *console* of `kv play`, the web page with which a user watches and breaks real nodes.
//!
//! `/play` describes the nodes, and takes *moves* such as killing a node or cutting a link. `/play/nodes` adds a node.
//! Requests for `/v1` are passed on to a member that runs, so the console keeps working whichever node is killed or
//! removed. The gateway refuses the same clients and origins as a node does, by implementing `Guarded`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, TRANSFER_ENCODING,
};
use axum::http::{HeaderMap, HeaderName};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Json, Router};
use kv_core::model::error::{Code, RequestError, Unknown};
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::playground::{Description, Playground, RunningNode};
use crate::api;
use crate::api::http::error::Failure;
use crate::api::http::names::CONTEXT;
use crate::api::http::origin_guard::Guarded;
use crate::api::http::page_files::PageFiles;
use crate::api::http::{body, console};
use crate::cli::{Exit, run_node};
use crate::client::probe;
use crate::server::config::LimitArgs;
use crate::server::connections::{Connections, Peer};
use crate::server::limits::{Claim, Class, Client, Program};
use crate::server::log::AuditLog;
use crate::server::secure::{Admission, Security, SecurityFiles};

/// The header that names the node which must get a request.
const TARGET_NODE_HEADER: &str = "kv-through";
/// The headers of requests that the console uses.
const FORWARDED_HEADERS: [HeaderName; 5] =
    [AUTHORIZATION, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, CONTEXT];
/// The largest body in either direction.
const BODY_BYTES_MAX: u64 = 64 << 20;

/// What the guard of the console's port needs, to refuse clients and origins.
struct Gateway {
    security: Arc<Security>,
    audit_log: Arc<AuditLog>,
}

/// Serves the console until the result is dropped.
pub(super) fn serve(
    playground: Arc<Playground>,
    page: &PageFiles,
    listener: TcpListener,
) -> Result<watch::Sender<bool>, Exit> {
    let limits = LimitArgs::default().of_process(Program::Proxy, run_node::allow_many_files());
    let connections = Connections::new(limits.map_err(|misuse| Exit::misuse(misuse.to_string()))?);

    let audit_log = Arc::default();
    let plain_from = playground.args.plain_http_from.clone();
    let admission = Admission { plain_from, ..Admission::default() };
    let security = Security::open(&SecurityFiles::default(), admission, Arc::clone(&audit_log));
    let security = Arc::new(security.map_err(Exit::misuse)?);

    let router = Router::new()
        .route("/play", get(describe).post(make_move))
        .route("/play/nodes", post(add_node))
        .route("/v1/{*path}", any(forward_to_node).layer(map_response(add_play_header)));
    let router = router.merge(console::routes(page)).with_state(playground);
    let handler =
        api::guarded(router, Arc::new(Gateway { security: Arc::clone(&security), audit_log }));

    let (closing, close) = watch::channel(false);
    run_node::Servers::start(vec![listener], &connections, &security, &handler, &close);
    Ok(closing)
}

/// Tells the console that it may ask for `/play`.
async fn add_play_header(response: Response) -> impl IntoResponse {
    ([("kv-play", "1")], response)
}

async fn describe(State(playground): State<Arc<Playground>>) -> Json<Description> {
    Json(playground.describe().await)
}

async fn make_move(
    playground: State<Arc<Playground>>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Description>, Failure> {
    let next = parse(&headers, body).await?;
    playground
        .apply_move(next)
        .await
        .map_err(|message| Failure::new(Code::InvalidRequest, message))?;
    Ok(describe(playground).await)
}

/// Adds a node, and answers with its name. The console sends the names of the present members, because reading them
/// from the cluster may need the user's token.
async fn add_node(
    playground: State<Arc<Playground>>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<String>, Failure> {
    let members: Vec<String> = parse(&headers, body).await?;
    playground.add(&members).await.map(Json)
}

async fn parse<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, Failure> {
    serde_json::from_slice(&body::small(headers, body).await?)
        .map_err(|error| Failure::new(Code::InvalidBody, format!("{error}; nothing was changed")))
}

/// The address of the first of these nodes that is a member. If none is, that of the first node that was not removed.
fn prefer_member(nodes: &[RunningNode]) -> Option<String> {
    let addresses = || nodes.iter().map(|node| &node.address);
    let member = addresses().find(|address| probe::member_at(address).is_some());
    member.or_else(|| addresses().find(|address| !probe::was_removed(address))).cloned()
}

/// Sends a request of the console to a node, and returns its response.
async fn forward_to_node(
    State(playground): State<Arc<Playground>>,
    request: Request,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let wanted = head.headers.get(TARGET_NODE_HEADER);
    let nodes = playground.best_connected().await;
    let address = match wanted {
        Some(wanted) => {
            nodes.into_iter().find(|node| wanted == &node.name).map(|node| node.address)
        }
        None => tokio::task::spawn_blocking(move || prefer_member(&nodes)).await.ok().flatten(),
    };

    let stopped = || {
        let who =
            if wanted.is_some() { "that node is not running" } else { "no member is running" };
        Failure::new(Code::NodeStopped, format!("{who}; nothing was changed"))
    };
    let address = address.ok_or_else(stopped)?;

    let invalid =
        || Failure::new(Code::InvalidRequest, "the request cannot be passed on; send it to a node");
    let body = body::up_to(BODY_BYTES_MAX, &head.headers, body).await.map_err(|_| invalid())?;
    let mut request =
        Request::builder().method(&head.method).uri(format!("http://{address}{}", head.uri));
    for (name, value) in head.headers.iter().filter(|(name, _)| FORWARDED_HEADERS.contains(name)) {
        request = request.header(name, value);
    }
    let request = request.body(Vec::from(body)).map_err(|_| invalid())?;

    let exchange = tokio::task::spawn_blocking(move || {
        let (mut head, mut body) = playground.agent.run(request)?.into_parts();
        // These headers describe only the connection to the node.
        head.headers.remove(CONNECTION);
        head.headers.remove(TRANSFER_ENCODING);
        let body = body.with_config().limit(BODY_BYTES_MAX).read_to_vec()?;
        Ok(Response::from_parts(head, body.into()))
    });
    match exchange.await {
        Ok(Ok(response)) => Ok(response),
        // Without a connection, the request has certainly not reached the node.
        Ok(Err(ureq::Error::Io(error)))
            if error.kind() == std::io::ErrorKind::ConnectionRefused =>
        {
            Err(stopped())
        }
        // The request may have reached the node, so its outcome is unknown.
        _ => Err(RequestError::from(Unknown::Stopped).into()),
    }
}

impl Guarded for Gateway {
    fn security(&self) -> &Security {
        &self.security
    }

    fn audit_log(&self) -> &AuditLog {
        &self.audit_log
    }

    fn needs_secret(&self) -> bool {
        false
    }

    /// No further host names are known, so the gateway can be reached only as `localhost`, or by an IP address.
    fn is_known_host(&self, _: &str) -> bool {
        false
    }

    fn identify(&self, peer: &Peer, _: &mut Request) -> Claim {
        Claim { client: Client::at(peer.address.ip()), class: Class::Data, is_known: true }
    }

    /// Lets every request through, because the nodes check the tokens.
    fn authorize<F: Future<Output = Response> + Send>(
        &self,
        _: &Peer,
        request: Request,
        next: impl FnOnce(Request) -> F + Send,
    ) -> impl Future<Output = Response> + Send {
        next(request)
    }
}
