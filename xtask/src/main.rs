//! `cargo xtask`: all development commands. They only need Rust, Node and a C compiler.
//!
//! Each command first installs the tools that are missing ([`setup`]), and says which and why. This crate is
//! not part of the product: `kv play` starts the nodes and the page.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool talks to the person who started it"
)]

mod bench;
mod ci;
mod no_std;
mod page;
mod play;
mod setup;
mod shell;
mod sim;
mod test;
mod tidy;
mod torture;
mod workspace;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about, disable_help_subcommand = true)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Build everything, then start three nodes and the page at http://127.0.0.1:7700.
    Play,
    /// Export the page as static files, for any file server and any path.
    Page {
        /// Where to put it. Earlier releases in this folder are kept, so that their share links keep working.
        #[arg(default_value = "site")]
        folder: PathBuf,
    },
    /// Run every test: native, no_std, WebAssembly in Chromium, the page's own, and the browser's.
    Test,
    /// Run what continuous integration runs: formatting, lints, tidy, docs, then `test`.
    Ci,
    /// Check the project's own rules for its code.
    Tidy,
    /// Run a benchmark.
    Bench {
        #[command(subcommand)]
        what: bench::Bench,
    },
    /// Attack thousands of simulated clusters, and check that every injected bug is found.
    Sim(sim::Options),
    /// Break real nodes under load, again and again, and check what clients saw and what is stored.
    Torture(torture::Options),
    /// Install only the tools, and print the line that adds them to a shell's PATH.
    Setup,
    /// Install the Python packages for tests, and print the path of the interpreter that has them.
    #[command(hide = true)]
    Python,
}

fn main() -> ExitCode {
    let outcome = match Args::parse().command {
        Command::Play => play::run(),
        Command::Page { folder } => page::export(&folder),
        Command::Test => test::run(),
        Command::Ci => ci::run(),
        Command::Tidy => tidy::run(),
        Command::Bench { what } => bench::run(what),
        Command::Sim(options) => sim::run(&options),
        Command::Torture(options) => torture::run(&options),
        Command::Setup => setup::run(),
        Command::Python => setup::ensure_python().map(|python| println!("{}", python.display())),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("\nerror: {error:#}");
            ExitCode::FAILURE
        }
    }
}
