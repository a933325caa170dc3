//! `kv play`: runs three nodes as separate processes, and serves the page and a console that can break them.
//!
//! The *page* is the web playground, whose clusters are simulated. The *console* shows the real nodes instead, on a
//! port of its own. `kv sandbox` runs this command in the background.
//!
//! The nodes are plain `kv node` processes, so each can be killed and restarted by hand. They stop when
//! this process ends, however it ends, because then the pipe to their standard input closes. Their data and
//! logs stay in one folder, and the next start continues from there. The page does not need the nodes, and is served
//! whatever happens to them.

mod folder;
mod gateway;
mod load;
mod network;
mod play_node;
mod playground;

use std::path::PathBuf;
use std::pin::pin;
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
use tokio::time::timeout;

use self::folder::Folder;
pub(super) use self::network::LinkFault;
pub(super) use self::play_node::State;
pub(super) use self::playground::{Description, Move};
use self::playground::{Playground, RunningNode};
use super::{Exit, say};
use crate::api::http::page_files::PageFiles;
use crate::server::secure::Sources;

/// The number of nodes with which the cluster begins, unless `kv sandbox` chooses another.
const FOUNDERS: u16 = 3;
/// The most nodes, including those that the console adds.
const NODES_MAX: usize = 9;
/// How long nodes may take to join before the user is told.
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
    /// Port of the first node; the others use the next ports
    #[arg(long, env = "KV_PLAY_NODES", value_name = "PORT", default_value_t = 7101)]
    #[arg(value_parser = value_parser!(u16).range(1..=i64::from(u16::MAX - NODES_MAX as u16)))]
    nodes: u16,
    /// Folder for the data and logs of the nodes; it is kept when they stop
    #[arg(long, env = "KV_PLAY_DATA", value_name = "DIR", default_value = "kv-data/play")]
    data: PathBuf,
    /// Delete the data and logs of the nodes first
    #[arg(long, env = "KV_PLAY_FRESH", value_parser = FalseyValueParser::new())]
    fresh: bool,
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
    /// The number of nodes with which the cluster begins.
    fn founders(&self) -> usize {
        self.sandbox.unwrap_or(FOUNDERS).into()
    }

    fn folder(&self) -> Folder<'_> {
        Folder(&self.data)
    }

    /// The port of the node at an index. Indexes count the nodes from zero: n1 has index 0.
    fn port_of(&self, index: usize) -> u16 {
        self.nodes + index as u16
    }

    fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.port_of(index))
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

/// Starts the nodes, the console and the page, reports nodes that end, and stops the nodes at a signal.
async fn play(args: &PlayArgs, embedded: &'static Dir<'static>) -> Result<(), Exit> {
    let files = PageFiles::choose(args.page.as_deref(), embedded).map_err(Exit::misuse)?;
    // The empty path means the top folder of the page. The result is `None` if there is no `index.html` in it.
    let page = files.serve("");
    let has_page = page.is_some();

    if has_page {
        check_port(args.host(), args.port)?;
    }
    for index in 0..args.founders() {
        check_port(args.host(), args.port_of(index))?;
    }

    let _lock = args.folder().lock()?;
    if args.fresh {
        args.folder().clear()?;
    }

    let no_signals = |error| Exit::failed(format!("cannot handle signals: {error}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(no_signals)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(no_signals)?;
    // SIGCHLD tells this process that one of its nodes has ended.
    let mut children = signal(SignalKind::child()).map_err(no_signals)?;

    let (listener, console) = listen_for_console(args).await?;
    let playground = Playground::start(args)?;
    // The gateway is the server of the console. It runs until this variable is dropped.
    let _gateway = gateway::serve(Arc::clone(&playground), &files, listener)?;
    if let Some(page) = page {
        // The page reads this file to link to the console.
        let page = page.route("/play.json", get(Json(json!({ "console_port": console }))));
        serve_page(page, args).await?;
    }

    // Without the page, the console's port has nothing to show.
    let shown_console = if has_page { Some(console) } else { None };
    let mut start = Box::pin(announce(&playground, shown_console));
    let mut is_starting = true;
    // A finished future must not be polled again, so `is_starting` switches the first branch off.
    let result = loop {
        tokio::select! {
            started = &mut start, if is_starting => match started {
                Ok(()) => is_starting = false,
                failed => break failed,
            },
            // During the start, `announce` reports a node that ends.
            node = playground.next_end(&mut children) => if !is_starting {
                say(&format!("\n{}", node.message()));
            },
            _ = interrupt.recv() => break Ok(()),
            _ = terminate.recv() => break Ok(()),
        }
    };

    // An unfinished start may hold the lock of the nodes, which stopping them needs.
    drop(start);
    say("\nstopping the nodes");
    playground.stop().await;
    result
}

/// Waits for the cluster to form. Then prints the welcome or, if the nodes fail, what to do.
///
/// `console` is the port of the console, if there is a page to show. The page is useful without nodes, so their failure
/// ends the command only if there is no page, or in a sandbox.
async fn announce(playground: &Playground, console: Option<u16>) -> Result<(), Exit> {
    let args = &playground.args;
    let with_advice = |what: &str| {
        format!(
            "{what}\nThe logs are in {}. If nothing else helps, this command deletes all keys and starts afresh:\n\n  {}\n",
            args.data.display(),
            fresh_command()
        )
    };
    // Reports a problem without ending the command.
    let warn_and_go_on = |what: &str| {
        say(&format!(
            "\n{}\n{}\n  Ctrl-C stops kv play.\n",
            with_advice(what),
            page_lines(args, console)
        ));
    };

    let mut forming = pin!(playground.form_cluster());
    let formed = match timeout(START_WAIT, &mut forming).await {
        Ok(formed) => formed,
        Err(_) => {
            warn_and_go_on(
                "Still waiting for the nodes to form a cluster. If you have added a member by hand, start it.",
            );
            forming.await
        }
    };

    match formed {
        Ok(()) => say(&welcome(args, console, &playground.running().await)),
        Err(why) if console.is_some() && args.sandbox.is_none() => warn_and_go_on(&why),
        Err(why) => return Err(Exit::failed(with_advice(&why))),
    }
    Ok(())
}

/// The command line of this process with `--fresh`, for a shell.
fn fresh_command() -> String {
    let is_plain = |char: char| char.is_alphanumeric() || "/.-_=:,".contains(char);

    let mut command = String::new();
    for argument in std::env::args_os().filter(|argument| argument != "--fresh") {
        let word = argument.to_string_lossy();
        if word.chars().all(is_plain) {
            command += &format!("{word} ");
        } else {
            // The shell takes everything in single quotes literally. A quote itself must be written as '\''.
            command += &format!("'{}' ", word.replace('\'', r"'\''"));
        }
    }
    command + "--fresh"
}

/// Opens the port of the console, and returns its number too. Unless the user has chosen one, any free port will do.
async fn listen_for_console(args: &PlayArgs) -> Result<(TcpListener, u16), Exit> {
    /// Lets the system choose a free port.
    const ANY_PORT: u16 = 0;

    // The console must leave its usual port alone if the page or any node, even one that is added later, will need it.
    let is_taken =
        args.port == CONSOLE_PORT || (args.nodes..args.port_of(NODES_MAX)).contains(&CONSOLE_PORT);
    let port = args.console.unwrap_or(if is_taken { ANY_PORT } else { CONSOLE_PORT });
    let listener = match TcpListener::bind((args.host(), port)).await {
        Err(_) if args.console.is_none() => TcpListener::bind((args.host(), ANY_PORT)).await,
        other => other,
    };

    let failed = |error| {
        Exit::failed(format!("cannot use port {port}: {error}; choose another with --console"))
    };
    let listener = listener.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound.port()))
}

/// Starts serving the page in the background.
async fn serve_page(page: Router, args: &PlayArgs) -> Result<(), Exit> {
    let port = args.port;
    let listener = TcpListener::bind((args.host(), port)).await.map_err(|error| {
        Exit::failed(format!("cannot use port {port}: {error}; choose another with --port"))
    })?;
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, page).await {
            say(&format!("kv: the server for the page failed: {error}"));
        }
    });
    Ok(())
}

/// Checks that a port is free, before any node starts.
fn check_port(host: &str, port: u16) -> Result<(), Exit> {
    std::net::TcpListener::bind((host, port)).map_err(|error| {
        Exit::failed(format!(
            "cannot use port {port} on {host}: {error}; stop the program using it (is kv play running already?), or choose other ports with --port and --nodes"
        ))
    })?;
    Ok(())
}

fn page_lines(args: &PlayArgs, console: Option<u16>) -> String {
    let Some(console) = console else {
        return "  The page    is missing from this build; with Node.js, cargo install and cargo xtask play add it\n".into();
    };
    let from = args.page.as_ref().map(|folder| format!("  (from {})", folder.display()));
    format!(
        "  The page    http://127.0.0.1:{}{}\n  The console http://127.0.0.1:{console}  (break the real nodes here)\n",
        args.port,
        from.unwrap_or_default()
    )
}

fn welcome(args: &PlayArgs, console: Option<u16>, nodes: &[RunningNode]) -> String {
    let mut text = format!("\n  kv is running.\n\n{}", page_lines(args, console));
    for (line, RunningNode { name, address }) in nodes.iter().enumerate() {
        let label = if line == 0 { "The nodes" } else { "" };
        text.push_str(&format!("  {label:<10}  http://{address}  ({name})\n"));
    }

    let first = args.address(0);
    let second = args.address(1);
    text.push_str(&format!(
        "\n  Store a value on one node and read it on another:\n\n    curl -X PUT http://{first}/items/foo -H 'Content-Type: application/json' -d '{{\"value\":\"bar\"}}'\n    curl http://{second}/items/foo\n\n  API reference   http://{first}/docs\n  Data and logs   {}\n\n  Ctrl-C stops everything.\n",
        args.data.display()
    ));
    text
}
