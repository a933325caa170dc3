//! `cargo xtask`: all development commands. They only need Rust, Node and a C compiler.
//!
//! Each command first installs the tools that are missing ([`setup`]), and says which and why. This crate is not part
//! of the product: even `cargo xtask play` only builds, and leaves it to `kv play` to start the nodes and the page.
//!
//! Throughout xtask, the *page* is the web playground.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool talks to the person who started it"
)]

mod bench;
mod compat;
mod dist;
mod javascript;
mod lint;
mod no_std;
mod packages;
mod page;
mod play;
mod protobuf;
mod report;
mod setup;
mod shell;
mod sim;
mod soak;
mod test;
mod tidy;
mod torture;
mod upgrade;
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
    /// Install kv with its page, beside Cargo's other programs.
    Install,
    /// Build kv with its page as one file, target/dist/kv.
    Dist {
        /// Use profile-guided optimization, as released binaries do. It needs Linux, and builds kv twice.
        #[arg(long)]
        pgo: bool,
    },
    /// Make all packages in target/packages: the program, the crates, the npm archive and the wheel.
    Package(packages::Options),
    /// Build the page into a folder. `cargo install` does this through kv-native/build.rs.
    #[command(hide = true)]
    PageForInstall { folder: PathBuf },
    /// Build the JavaScript client with its simulator, and pack it into target/javascript.
    Javascript,
    /// Export the page as static files, for any file server and any path.
    Page {
        /// Where to put it. Earlier releases in this folder are kept, so that their share links keep working.
        #[arg(default_value = "site")]
        folder: PathBuf,
        /// Only build it into web/dist, soon and without making it small.
        #[arg(long, conflicts_with = "folder")]
        quick: bool,
    },
    /// Record the animation of the README again, and the preview images of the book.
    Animation,
    /// Run the quick tests of every area, or of one; with --full, all tests.
    Test(test::Options),
    /// Run the tests with all their seeds, variants and data, and then the fuzzer.
    Soak(soak::Options),
    /// Check the formatting, lints and types of every language, tidy, and the API docs.
    Lint,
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
    /// Test each requirement of the five systems, and write the results to the test report.
    Report(report::Options),
    /// Test kv with programs that were written for etcd: Kubernetes, Patroni, and the suites of clients.
    Compat(compat::Options),
    /// Start Kubernetes or Patroni on three nodes, to try it.
    Example {
        #[arg(value_enum)]
        name: compat::Example,
    },
    /// Install only the tools, and print the line that adds them to a shell's PATH.
    Setup,
    /// Generate the code for gRPC again, after a change in kv-native/proto.
    Protobuf,
}

fn main() -> ExitCode {
    if cfg!(windows) {
        eprintln!(
            "kv needs Linux or macOS. On Windows, run `wsl --install`, then clone kv and run this command \
             inside WSL."
        );
        return ExitCode::FAILURE;
    }

    let outcome = match Args::parse().command {
        Command::Play => play::run(),
        Command::Install => dist::install(),
        Command::Dist { pgo } => dist::build(pgo).map(drop),
        Command::Package(options) => packages::make(&options).map(drop),
        Command::PageForInstall { folder } => dist::page_for_install(&folder),
        Command::Javascript => javascript::pack(),
        Command::Page { quick: true, .. } => page::build(page::Optimization::Quick).map(drop),
        Command::Page { folder, .. } => page::export(&folder),
        Command::Animation => {
            page::drive("animation", "record the animation", "for the README and the book")
        }
        Command::Test(options) => test::run(&options),
        Command::Soak(options) => soak::run(&options),
        Command::Lint => lint::run(),
        Command::Tidy => tidy::run(),
        Command::Bench { what } => bench::run(what),
        Command::Sim(options) => sim::run(&options),
        Command::Torture(options) => torture::run(&options),
        Command::Report(options) => report::run(&options),
        Command::Compat(options) => compat::run(&options),
        Command::Example { name } => compat::example(name),
        Command::Setup => setup::run(),
        Command::Protobuf => protobuf::generate(protobuf::GENERATED.as_ref()),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("\nerror: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_in_the_readme_exist() {
        let commands: Vec<_> =
            include_str!("../../README.md").split("cargo xtask").skip(1).collect();
        assert!(!commands.is_empty());
        for rest in commands {
            // A command ends with its inline code, at a shell comment, or with its line.
            let command = rest.split(['`', '#', '\n']).next().unwrap();
            let words = ["xtask"].into_iter().chain(command.split_whitespace());
            assert!(Args::try_parse_from(words).is_ok(), "cargo xtask{command}");
        }
    }
}
