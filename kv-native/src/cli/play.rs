//! `kv play`: runs three nodes as separate processes, and serves the page and a console that can break them.
//!
//! The nodes are plain `kv node` processes, so each can be killed and restarted by hand. They stop when
//! this process ends, however it ends, because then the pipe to their standard input closes. Their data and
//! logs stay in one folder, and the next start continues from there.

mod gateway;
mod play_node;
mod playground;
mod relay;

use std::net::TcpListener as Probe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::get;
use axum::{Json, Router};
use clap::builder::FalseyValueParser;
use clap::{Args, value_parser};
use include_dir::Dir;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

pub(super) use self::play_node::State;
use self::playground::Playground;
pub(super) use self::playground::{Description, Move};
pub(super) use self::relay::LinkFault;
use super::{Exit, say};
use crate::api::http::page_files::PageFiles;
use crate::client::probe;
use crate::local::retry;
use crate::server::secure::Sources;

const NODES: u16 = 3;
/// How long the nodes may take to form a cluster.
const START_WAIT: Duration = Duration::from_secs(15);
/// The port of the console, if it is free.
const CONSOLE_PORT: u16 = 7701;

/// Options of `kv play`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PlayArgs {
    /// Folder with a built page, to serve instead of the one in this program
    #[arg(long, env = "KV_PAGE", value_name = "DIR")]
    page: Option<PathBuf>,
    /// Port to serve the page on
    #[arg(long, env = "KV_PLAY_PORT", value_name = "PORT", default_value_t = 7700)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    port: u16,
    /// Port of the console that can break the nodes [default: 7701, or any port if that is in use]
    #[arg(long, env = "KV_PLAY_CONSOLE", value_name = "PORT")]
    console: Option<u16>,
    /// Port of the first node; the other two nodes use the next two ports
    #[arg(long, env = "KV_PLAY_NODES", value_name = "PORT", default_value_t = 7101)]
    #[arg(value_parser = value_parser!(u16).range(1..=i64::from(u16::MAX - NODES)))]
    nodes: u16,
    /// Folder for the data and logs of the nodes; it is kept when they stop
    #[arg(long, env = "KV_PLAY_DATA", value_name = "DIR", default_value = "kv-data/play")]
    data: PathBuf,
    /// Listen on all addresses, as a container must; KV_PLAIN_HTTP_FROM still decides whom the nodes serve
    #[arg(long, env = "KV_PLAY_ALL_ADDRESSES", value_parser = FalseyValueParser::new())]
    all_addresses: bool,
    /// Clients that may use the console. The nodes read the same variable.
    #[arg(long, env = "KV_PLAIN_HTTP_FROM", default_value = "loopback", hide = true)]
    plain_http_from: Sources,
    /// The number of nodes, if this process runs them for `kv sandbox`.
    #[arg(long, hide = true, value_parser = value_parser!(u16).range(1..=5))]
    sandbox: Option<u16>,
}

impl PlayArgs {
    fn count(&self) -> u16 {
        self.sandbox.unwrap_or(NODES)
    }

    fn addresses(&self) -> Vec<String> {
        (0..self.count()).map(|place| format!("127.0.0.1:{}", self.nodes + place)).collect()
    }

    /// Where the page and the nodes listen.
    fn host(&self) -> &'static str {
        if self.all_addresses { "0.0.0.0" } else { "127.0.0.1" }
    }
}

/// Runs `kv play` until SIGINT or SIGTERM. `embedded` is empty if the program was built without the page.
pub(crate) fn run(args: &PlayArgs, embedded: &'static Dir<'static>) -> Result<(), Exit> {
    super::run_node::keep_files_private();
    let runtime = tokio::runtime::Runtime::new()
        .map_err(|error| Exit::failed(format!("cannot start a thread: {error}")))?;
    let result = runtime.block_on(play(args, embedded));
    // Requests to the stopped nodes need not be waited for.
    runtime.shutdown_background();
    result
}

async fn play(args: &PlayArgs, embedded: &'static Dir<'static>) -> Result<(), Exit> {
    let files = PageFiles::choose(args.page.as_deref(), embedded).map_err(Exit::misuse)?;
    let page = files.serve("");
    let page_port = page.as_ref().map(|_| args.port);
    check_ports(
        args.host(),
        page_port.into_iter().chain((0..args.count()).map(|index| args.nodes + index)),
    )?;
    let no_signals = |error| Exit::failed(format!("cannot handle signals: {error}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(no_signals)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(no_signals)?;

    let mut children = signal(SignalKind::child()).map_err(no_signals)?;
    let (listener, console) = listen_for_console(args).await?;
    let playground = Playground::start(args).await?;
    let _gateway = gateway::serve(Arc::clone(&playground), &files, listener)?;
    if let Some(page) = page {
        // This is how "Real cluster" finds the console.
        serve_page(page.route("/play.json", get(Json(json!({ "console_port": console })))), args)
            .await?;
    }
    // A signal during the start ends the start, and then everything.
    let started = tokio::select! {
        result = all_healthy(args) => result.map(|()| true),
        node = playground.next_end(&mut children) => {
            Err(Exit::failed(format!("{} did not start.{}", node.name, node.last_lines())))
        }
        _ = interrupt.recv() => Ok(false),
        _ = terminate.recv() => Ok(false),
    };
    let mut running = match started {
        Ok(started) => started,
        Err(exit) => {
            playground.stop().await;
            return Err(exit);
        }
    };
    if running {
        say(&welcome(args, page_port.map(|_| console)));
    }
    while running {
        tokio::select! {
            node = playground.next_end(&mut children) => say(&format!("\n{}", node.message())),
            _ = interrupt.recv() => running = false,
            _ = terminate.recv() => running = false,
        }
    }
    say("\nstopping the nodes");
    playground.stop().await;
    Ok(())
}

async fn listen_for_console(args: &PlayArgs) -> Result<(TcpListener, u16), Exit> {
    let is_taken = args.port == CONSOLE_PORT
        || (args.nodes..args.nodes + args.count()).contains(&CONSOLE_PORT);
    let port = args.console.unwrap_or(if is_taken { 0 } else { CONSOLE_PORT });
    let listener = match TcpListener::bind((args.host(), port)).await {
        Err(_) if args.console.is_none() => TcpListener::bind((args.host(), 0)).await,
        other => other,
    };
    let failed = |error| {
        Exit::failed(format!("cannot use port {port}: {error}; choose another with --console"))
    };
    listener
        .and_then(|listener| listener.local_addr().map(|bound| (listener, bound.port())))
        .map_err(failed)
}

/// Starts serving the page in the background.
async fn serve_page(page: Router, args: &PlayArgs) -> Result<(), Exit> {
    let (host, port) = (args.host(), args.port);
    let listener = TcpListener::bind((host, port)).await.map_err(|error| {
        Exit::failed(format!("cannot use port {port}: {error}; choose another with --port"))
    })?;
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, page).await {
            say(&format!("kv: the server for the page failed: {error}"));
        }
    });
    Ok(())
}

/// Checks that all ports are free before any node starts.
fn check_ports(host: &str, ports: impl Iterator<Item = u16>) -> Result<(), Exit> {
    for port in ports {
        Probe::bind((host, port)).map_err(|error| {
            Exit::failed(format!(
                "cannot use port {port} on {host}: {error}; stop the program using it (is kv play running already?), or choose other ports with --port and --nodes"
            ))
        })?;
    }
    Ok(())
}

/// Waits until every node is a member.
async fn all_healthy(args: &PlayArgs) -> Result<(), Exit> {
    let addresses = args.addresses();
    let check =
        move || addresses.iter().try_for_each(|it| probe::member_at(it).map(drop).ok_or(()));
    match tokio::task::spawn_blocking(|| retry(START_WAIT, check)).await {
        Ok(Ok(())) => Ok(()),
        _ => Err(Exit::failed(format!(
            "the nodes did not form a cluster within {START_WAIT:?}; their logs are in {}",
            args.data.display()
        ))),
    }
}

fn welcome(args: &PlayArgs, console: Option<u16>) -> String {
    let mut text = String::from("\n  kv is running.\n\n");
    if let Some(console) = console {
        let from = args.page.as_ref().map(|folder| format!("  (from {})", folder.display()));
        let from = from.unwrap_or_default();
        text.push_str(&format!("  The page    http://127.0.0.1:{}{from}\n", args.port));
        text.push_str(&format!(
            "  The console http://127.0.0.1:{console}  (break the real nodes here)\n"
        ));
    } else {
        text.push_str("  The page    is missing from this build; cargo xtask install adds it, and needs Node.js\n");
    }
    for (index, address) in (1..).zip(args.addresses()) {
        let label = if index == 1 { "The nodes" } else { "" };
        text.push_str(&format!("  {label:<10}  http://{address}  (n{index})\n"));
    }
    let [first, second] = [0, 1].map(|place| format!("127.0.0.1:{}", args.nodes + place));
    text.push_str(&format!(
        "\n  Store a value on one node and read it on another:\n\n    curl -X PUT http://{first}/items/foo -H 'Content-Type: application/json' -d '{{\"value\":\"bar\"}}'\n    curl http://{second}/items/foo\n\n  API reference   http://{first}/docs\n  Data and logs   {}\n\n  Ctrl-C stops everything.\n",
        args.data.display()
    ));
    text
}
