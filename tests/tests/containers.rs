//! What `cargo xtask soak containers` does not show about the image: that it has all sources, and serves `kv play`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kv_tests::{Execute, NodeProcess, call, cargo};

use crate::play::{Play, with_embedded_page};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap()
}

/// A stage of the Dockerfile: its instructions with their arguments, `FROM` first.
type Stage = Vec<(String, String)>;

fn stages() -> Vec<Stage> {
    let text = read("Dockerfile").replace("\\\n", " ");
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut stages: Vec<Stage> = Vec::new();
    for line in lines {
        let (instruction, arguments) = line.split_once(' ').expect("an instruction has arguments");
        if instruction == "FROM" {
            stages.push(Stage::new());
        }
        let stage = stages.last_mut().expect("FROM comes first");
        stage.push((instruction.to_owned(), arguments.trim().to_owned()));
    }
    stages
}

fn all<'a>(stage: &'a Stage, instruction: &str) -> Vec<&'a str> {
    let found = stage.iter().filter(|(name, _)| name == instruction);
    found.map(|(_, arguments)| arguments.as_str()).collect()
}

/// The environment variables that the image sets.
fn variables(stage: &Stage) -> BTreeMap<&str, &str> {
    all(stage, "ENV").into_iter().map(|pair| pair.split_once('=').expect("NAME=VALUE")).collect()
}

/// The files and folders that a stage copies from the repository.
fn copied(stage: &Stage) -> Vec<&str> {
    let own = all(stage, "COPY").into_iter().filter(|arguments| !arguments.starts_with("--from="));
    own.flat_map(|arguments| arguments.rsplit_once(' ').expect("a target").0.split_whitespace())
        .collect()
}

#[test]
fn the_image_is_built_from_existing_files() {
    let stages = stages();
    let [build, _] = stages.as_slice() else { panic!("two stages") };
    let ignored = read(".dockerignore");
    let copied = copied(build);
    let workspace = read("Cargo.toml");
    for source in &copied {
        assert!(root().join(source).exists(), "{source} does not exist");
        assert!(ignored.lines().all(|line| line != *source), "{source} is ignored");
    }
    let members = workspace.lines().find(|line| line.starts_with("members")).unwrap();
    let members: Vec<&str> = members.split('"').skip(1).step_by(2).collect();
    assert!(!members.is_empty());
    for member in members {
        let is_copied = copied.iter().any(|source| Path::new(member).starts_with(source));
        assert!(is_copied, "the workspace needs {member}");
    }

    assert!(copied.contains(&"web"), "the page needs its sources");
    assert!(copied.contains(&"docs"), "the page contains the manual");
    assert_eq!(all(build, "RUN").last(), Some(&"cargo xtask dist"), "kv must contain the page");

    // Cargo accepts the workspace as it is copied into the image.
    let folder = tempfile::tempdir().unwrap();
    for source in copied.iter().filter(|source| **source != "web") {
        let from = root().join(source);
        let to = folder.path().join(source);
        Command::new("cp").arg("-R").args([from, to]).run().ok();
    }
    let mut metadata = cargo("metadata --no-deps --locked --offline --format-version 1");
    metadata.current_dir(&folder).run().ok();
    let version = workspace.lines().find_map(|line| line.strip_prefix("rust-version = ")).unwrap();
    let image = format!("rust:{}-", version.trim_matches('"'));
    assert!(all(build, "FROM")[0].starts_with(&image), "the image must use Rust {version}");
}

#[test]
fn play_is_reachable_from_outside_with_the_variables_of_the_image() {
    let stages = stages();
    let mut image = variables(stages.last().unwrap());
    let data = image.insert("KV_PLAY_DATA", "play").unwrap();
    assert!(Path::new(data).starts_with(image["KV_DATA"]), "the user must own {data}");
    image.insert("KV_DATA", ".");
    let play = Play::spawn(with_embedded_page().envs(image)).running();
    // A published port does not lead to 127.0.0.1. Only Linux has further loopback addresses.
    let host = if cfg!(target_os = "linux") { "127.0.0.2" } else { "127.0.0.1" };
    call("GET", &format!("http://{host}:{}/", play.page), &[], None).expect(200);
    for port in play.nodes..play.nodes + 3 {
        call("PUT", &format!("http://{host}:{port}/items/a"), &[], Some(br#"{"value":1}"#))
            .expect(200);
    }
}

#[test]
#[ignore = "starts three nodes, one after the other"]
fn each_node_of_compose_answers_to_the_name_of_its_container() {
    let compose = read("compose.yaml").replace("${COMPOSE_PROJECT_NAME}", "my_shop");
    let published = compose.matches(r#"ports: ["127.0.0.1:"#).count();
    assert_eq!(compose.matches("ports: ").count(), published, "a port is open to other machines");
    assert_eq!(compose.matches("KV_PLAIN_HTTP_FROM: private").count(), published);

    for name in ["a", "b", "c"] {
        let (_, rest) = compose.split_once(&format!("\n  {name}:\n")).expect("the service exists");
        let mut service = rest.lines().take_while(|line| line.starts_with("    "));
        let allowed = service.find_map(|line| line.split_once("KV_ALLOW_HOST: \""));
        let (_, quoted) = allowed.expect("the service allows a host name");
        let (hosts, _) = quoted.split_once('"').expect("the value ends");

        let folder = tempfile::tempdir().unwrap();
        let mut node = NodeProcess::new(folder.path(), name, &[]);
        node.set("KV_ALLOW_HOST", hosts);
        node.start().wait_healthy();

        let container = format!("my_shop-{name}-1:7101");
        node.call("GET", "/metrics", &[("Host", &container)], b"").expect(200);
        node.call("GET", "/metrics", &[("Host", "other:7101")], b"").expect(403);
    }
}
