//! `cargo xtask soak`: the checks that take too long for every change.
//!
//! It runs all tests at their full size, an upgrade from the earlier release, a long search in the simulator, and the
//! fuzzer. Then it installs the packages of a release, and uses the page in Firefox and WebKit.
//!
//! An *area* is a part that can run alone. The command has all areas of `cargo xtask test`, and six of its own.

use anyhow::Result;
use clap::ValueEnum;
use clap::builder::{PossibleValue, PossibleValuesParser};

use crate::page::{self, Optimization, Profile};
use crate::setup::browser;
use crate::test::{Area, Selection, Tier};
use crate::{packages, setup, shell, sim, upgrade, workspace};

// The areas that only this command has. The function `areas` describes them.
const UPGRADE: &str = "upgrade";
const SEARCH: &str = "search";
const FUZZ: &str = "fuzz";
const PACKAGES: &str = "packages";
const OTHER_BROWSERS: &str = "other-browsers";
const CONTAINERS: &str = "containers";

/// Options of `cargo xtask soak`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only this area
    #[arg(value_parser = areas())]
    area: Option<String>,
    /// Run only the tests whose names contain this text, or only this fuzz target or part of `packages` or `containers`
    filter: Option<String>,
    /// How long each fuzz target runs
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    fuzz_seconds: u64,
    /// For `containers`: the Docker engine to use, such as unix:///var/run/docker.sock
    #[arg(long, value_name = "HOST")]
    docker: Option<String>,
    /// For `containers`: the context of kubectl to use
    #[arg(long, value_name = "CONTEXT")]
    kubernetes: Option<String>,
    /// For `containers`: an image of kv that both can get; by default, Docker builds one
    #[arg(long, value_name = "NAME")]
    image: Option<String>,
}

/// Runs one area or all of them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let filter = options.filter.as_deref();
    let test = |areas: &[Area]| Selection { areas, filter, tier: Tier::Soak }.run();
    match options.area.as_deref() {
        None => {
            test(Area::value_variants())?;
            upgrade::run()?;
            sim::attack_clusters(sim::SEEDS)?;
            fuzz(None, options.fuzz_seconds)?;
            packages::test(None)?;
            other_browsers(None)?;
            if options.docker.is_some() || options.kubernetes.is_some() {
                return containers(options);
            }
            println!("`containers` has not run, because it needs --docker and --kubernetes");
            Ok(())
        }
        Some(CONTAINERS) => containers(options),
        Some(PACKAGES) => packages::test(filter),
        Some(OTHER_BROWSERS) => other_browsers(filter),
        Some(UPGRADE) => upgrade::run(),
        Some(SEARCH) => sim::attack_clusters(sim::SEEDS).map(drop),
        Some(FUZZ) => fuzz(filter, options.fuzz_seconds),
        // Any other name is an area of `cargo xtask test`. `false` means that its case must match.
        Some(name) => test(&[Area::from_str(name, false).map_err(anyhow::Error::msg)?]),
    }
}

/// The parser for the name of an area. It also gives `--help` their descriptions.
fn areas() -> PossibleValuesParser {
    let fuzz = PossibleValue::new(FUZZ)
        .help("The decoders of files, messages, WebSockets and share links");
    let search = PossibleValue::new(SEARCH).help("Attacks on 20,000 simulated clusters");
    let upgrade = PossibleValue::new(UPGRADE).help("A rolling upgrade from the earlier release");
    let packages = PossibleValue::new(PACKAGES)
        .help("Each package and each git URL, installed in an empty home folder");
    let other_browsers = PossibleValue::new(OTHER_BROWSERS)
        .help("The main paths of the page and the console, in Firefox and WebKit");
    let containers = PossibleValue::new(CONTAINERS)
        .help("The image, Compose, systemd and the chart on real engines");

    Area::value_variants()
        .iter()
        .filter_map(Area::to_possible_value)
        .chain([upgrade, search, fuzz, packages, other_browsers, containers])
        .into()
}

/// Walks the main paths of the page and the console in Firefox and WebKitGTK.
fn other_browsers(filter: Option<&str>) -> Result<()> {
    const FOLDER: &str = "tests/browser";

    setup::check_node()?;
    setup::install_packages(FOLDER)?;
    let mut command = shell::command(browser::virtual_display()?, &workspace::root().join(FOLDER));
    command.env("KV_FIREFOX", browser::firefox()?);
    command.env("KV_WEBKITDRIVER", browser::webkit_driver()?);
    command.env("KV_GECKODRIVER", setup::tools::geckodriver()?);
    command.env("KV_PAGE", page::build(Optimization::Full)?);
    command.env("KV_BIN", page::kv(Profile::Debug)?);

    // On a desktop with Wayland, the browsers would otherwise ignore the virtual display.
    command.env_remove("WAYLAND_DISPLAY").env("GDK_BACKEND", "x11");
    command.args(["--auto-servernum", "--server-args=-screen 0 1600x1000x24"]);
    command.args(["npm", "run", "other-browsers", "--"]);
    command.args(filter.map(|filter| format!("--grep={filter}")));
    shell::step("test other-browsers", "the page in Firefox and WebKit", || {
        shell::run(&mut command)
    })
}

/// Tests the files for deployment, such as `compose.yaml`, on the Docker engine and the Kubernetes that the user names.
///
/// The test scripts need only Python's standard library, so nothing is installed.
fn containers(options: &Options) -> Result<()> {
    let Options { filter, docker, kubernetes, image, .. } = options;

    let mut python = shell::command("python3", workspace::root());
    python.arg("tests/deployments/main.py").args(filter);
    for (option, value) in [("docker", docker), ("kubernetes", kubernetes), ("image", image)] {
        if let Some(value) = value {
            python.arg(format!("--{option}={value}"));
        }
    }
    shell::run(&mut python)
}

/// Runs one fuzz target, or all of them one after the other, each for `seconds`.
///
/// A *target* is a program in `kv-core/fuzz` that feeds generated input to code that reads files or messages.
fn fuzz(only: Option<&str>, seconds: u64) -> Result<()> {
    let program = setup::tools::cargo_fuzz()?;
    let cargo_fuzz = || shell::command(&program, &workspace::root().join("kv-core"));
    let all_targets = shell::output(cargo_fuzz().arg("list"))?;

    for target in only.unwrap_or(&all_targets).lines() {
        shell::step(&format!("fuzz `{target}`"), "no input may cause a panic", || {
            let mut command = cargo_fuzz();
            // Sanitizers need a nightly compiler, and the core has no unsafe code for them to check.
            command.args(["run", "--sanitizer", "none", "--codegen-units", "16", target, "--"]);
            // The options after `--` go to libFuzzer. These make it print only its final statistics.
            command.args(["-verbosity=0", "-print_funcs=0", "-print_final_stats=1"]);

            // A dictionary lists byte strings that the fuzzer inserts into its inputs.
            let dictionary = workspace::root().join(format!("kv-core/fuzz/{target}.dict"));
            if dictionary.exists() {
                command.arg(format!("-dict={}", dictionary.display()));
            }
            shell::run(command.arg(format!("-max_total_time={seconds}")))
        })?;
    }
    Ok(())
}
