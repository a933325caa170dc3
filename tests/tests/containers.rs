//! Tests `Dockerfile` and `compose.yaml` as far as possible without a container engine: the files that they
//! name exist, the two fit together, and the commands of the services start one cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kv_tests::{Execute, NodeProcess, call, cargo, command, eventually, free_port, kv};
use saphyr::{LoadableYamlNode, Yaml};

use crate::play::{Play, with_embedded_page};

/// The instructions of a Dockerfile.
const INSTRUCTIONS: [&str; 18] = [
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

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
        assert!(INSTRUCTIONS.contains(&instruction), "{instruction} is not an instruction");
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

/// The command of an instruction in the exec form, as a list of its arguments.
fn exec_form(arguments: &str) -> Vec<String> {
    let list = &arguments[arguments.find('[').expect("the exec form")..];
    serde_json::from_str(list).expect("the exec form is JSON")
}

/// The environment variables that the image sets.
fn variables(stage: &Stage) -> BTreeMap<&str, &str> {
    all(stage, "ENV").into_iter().map(|pair| pair.split_once('=').expect("NAME=VALUE")).collect()
}

/// The files and folders that a stage copies from the repository.
fn copied(stage: &Stage) -> Vec<&str> {
    let own = all(stage, "COPY").into_iter().filter(|it| !it.starts_with("--from="));
    own.flat_map(|it| it.rsplit_once(' ').expect("a target").0.split_whitespace()).collect()
}

fn help(subcommand: &str) -> String {
    kv(&[subcommand, "--help"]).ok()
}

/// A service of compose.yaml.
struct Service {
    name: String,
    flags: BTreeMap<String, String>,
    /// The ports outside and inside of the container.
    ports: Vec<(String, String)>,
    /// The volumes and the folders on which they are mounted.
    volumes: Vec<(String, String)>,
}

/// The content of compose.yaml: the services that run nodes, the command that creates their secret, the
/// command of the proxy, and the volumes.
struct Compose {
    nodes: Vec<Service>,
    secret: Vec<String>,
    proxy: Vec<String>,
    volumes: Vec<String>,
}

fn strings(node: &Yaml<'_>, field: &str) -> Vec<String> {
    let list = node.as_mapping_get(field).unwrap_or_else(|| panic!("{field} is missing"));
    let list = list.as_sequence().unwrap_or_else(|| panic!("{field} is not a list"));
    list.iter().map(|item| item.as_str().expect("text").to_owned()).collect()
}

fn keys(node: &Yaml<'_>, field: &str) -> Vec<String> {
    let map = node.as_mapping_get(field).and_then(|map| map.as_mapping());
    let map = map.unwrap_or_else(|| panic!("{field} is missing or not a map"));
    map.keys().map(|key| key.as_str().expect("text").to_owned()).collect()
}

fn split(pair: &str) -> (String, String) {
    let pair = pair.strip_suffix(":ro").unwrap_or(pair);
    let (left, right) = pair.rsplit_once(':').expect("LEFT:RIGHT");
    (left.to_owned(), right.to_owned())
}

fn compose() -> Compose {
    let text = read("compose.yaml");
    let documents = Yaml::load_from_str(&text).expect("it is YAML");
    let [document] = documents.as_slice() else { panic!("it is one document") };
    let services = document.as_mapping_get("services").expect("services");
    let service = |name: String| {
        let node = services.as_mapping_get(&name).expect("a service");
        let shared = node.as_mapping_get("<<").expect("the settings that all nodes share");
        assert_eq!(shared.as_mapping_get("build").and_then(|it| it.as_str()), Some("."));
        let command = strings(node, "command");
        let (pairs, rest) = command.as_chunks::<2>();
        assert!(rest.is_empty(), "each flag has a value: {command:?}");
        Service {
            flags: pairs.iter().map(|[flag, value]| (flag.clone(), value.clone())).collect(),
            ports: strings(node, "ports").iter().map(|it| split(it)).collect(),
            volumes: strings(node, "volumes").iter().map(|it| split(it)).collect(),
            name,
        }
    };
    let secret = services.as_mapping_get("secret").expect("the service that creates the secret");
    assert_eq!(strings(secret, "volumes"), ["secret:/secret"]);
    let proxy = services.as_mapping_get("proxy").expect("the service that runs the proxy");
    let mut names = keys(document, "services");
    names.retain(|name| !["secret", "proxy", "page"].contains(&name.as_str()));
    Compose {
        nodes: names.into_iter().map(service).collect(),
        secret: strings(secret, "entrypoint"),
        proxy: [strings(proxy, "entrypoint"), strings(proxy, "command")].concat(),
        volumes: keys(document, "volumes"),
    }
}

#[test]
fn the_image_is_built_from_existing_files() {
    let stages = stages();
    let [build, run] = stages.as_slice() else { panic!("two stages") };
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
    assert_eq!(all(build, "RUN").last(), Some(&"cargo xtask dist"), "kv must contain the page");

    // Cargo accepts the workspace as it is copied into the image.
    let folder = tempfile::tempdir().unwrap();
    for source in copied.iter().filter(|source| **source != "web") {
        let (from, to) = (root().join(source), folder.path().join(source));
        Command::new("cp").arg("-R").args([from, to]).run().ok();
    }
    let mut metadata = cargo("metadata --no-deps --locked --offline --format-version 1");
    metadata.current_dir(&folder).run().ok();
    let version = workspace.lines().find_map(|line| line.strip_prefix("rust-version = ")).unwrap();
    let image = format!("rust:{}-", version.trim_matches('"'));
    assert!(all(build, "FROM")[0].starts_with(&image), "the image must use Rust {version}");

    let from = all(build, "FROM")[0].rsplit_once(" AS ").unwrap().1;
    let copied_to_run = all(run, "COPY");
    let target = all(build, "WORKDIR")[0];
    let binary = format!("--from={from} {target}/target/dist/kv /usr/local/bin/kv");
    assert_eq!(copied_to_run, [binary], "the second stage must copy only the program");
}

#[test]
fn the_image_runs_a_node_as_an_unprivileged_user() {
    let stages = stages();
    let run = stages.last().unwrap();
    let (last, help) = (all(run, "ENTRYPOINT"), help("node") + &help("play"));
    assert_eq!(exec_form(last[0]), ["kv", "node"]);
    let user = all(run, "USER")[0];
    assert!(!["root", "0"].contains(&user));
    let place = |instruction: &str| run.iter().position(|(name, _)| name == instruction);
    assert!(place("RUN") < place("USER") && place("USER") < place("ENTRYPOINT"));

    let variables = variables(run);
    for name in variables.keys() {
        assert!(help.contains(&format!("[env: {name}=")), "kv does not know {name}");
    }
    let data = variables["KV_DATA"];
    assert_eq!(exec_form(all(run, "VOLUME")[0]), [data]);
    assert!(
        all(run, "RUN")
            .iter()
            .any(|it| it.contains(&format!("--owner={user}")) && it.ends_with(data))
    );
    let port = variables["KV_LISTEN"].strip_prefix("0.0.0.0:").expect("on all addresses");
    assert_eq!(all(run, "EXPOSE"), [port]);

    // By default, a client uses port 7101 of the same machine.
    let check = exec_form(all(run, "HEALTHCHECK")[0]);
    assert_eq!((check[0].as_str(), port), ("kv", "7101"));
    command(&check[1..]).arg("--help").run().prints(0, port);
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
fn each_service_lists_the_addresses_of_all_nodes() {
    let Compose { nodes: services, secret, proxy, volumes } = compose();
    let (stages, help) = (stages(), help("node"));
    let image = variables(stages.last().unwrap());
    assert_eq!(services.len(), 3);
    for service in &services {
        for flag in service.flags.keys() {
            assert!(help.contains(&format!("{flag} ")), "kv node does not know {flag}");
        }
        assert_eq!(service.flags["--name"], service.name);
        let listed: Vec<&str> = service.flags["--cluster"].split(',').collect();
        let expected = services.iter().map(|other| {
            // The other services reach a service by its name.
            let (any, port) = split(&other.flags["--listen"]);
            assert_eq!(any, "0.0.0.0");
            format!("{0}@{0}:{port}", other.name)
        });
        assert_eq!(listed, expected.collect::<Vec<_>>());
        let own = format!("{}@{}", service.name, service.flags["--advertise"]);
        assert!(listed.contains(&own.as_str()), "{own}");

        let [(outside, inside)] = service.ports.as_slice() else { panic!("one port") };
        assert!(outside.starts_with("127.0.0.1:"), "other machines can reach {outside}");
        assert_eq!(split(&service.flags["--listen"]).1, *inside);
        let [(volume, folder), shared] = service.volumes.as_slice() else { panic!("two volumes") };
        assert!(volumes.contains(volume) && volumes.contains(&shared.0), "{volume}");
        assert_eq!(folder, image["KV_DATA"]);
        assert_eq!(secret, ["kv", "secret", &service.flags["--secret-file"]]);
        assert!(service.flags["--secret-file"].starts_with(&shared.1));
    }
    let addresses = services.iter().map(|service| service.flags["--advertise"].clone());
    let expected = ["kv", "proxy", "--listen", "0.0.0.0:8080"].map(String::from).into_iter();
    assert_eq!(proxy, expected.chain(addresses).collect::<Vec<_>>());
    let outside: BTreeSet<_> = services.iter().map(|service| &service.ports[0].0).collect();
    let kept: BTreeSet<_> = services.iter().map(|service| &service.volumes[0].0).collect();
    assert_eq!(
        (outside.len(), kept.len()),
        (3, 3),
        "each service must have its own port and volume"
    );
}

#[test]
fn the_commands_of_the_services_start_one_cluster() {
    let Compose { nodes: services, secret, .. } = compose();
    let stages = stages();
    let folder = tempfile::tempdir().unwrap();
    let secret_file = folder.path().join("secret").display().to_string();
    // Compose runs this command before every start.
    for _ in 0..2 {
        kv(&[&secret[1], &secret_file]).ok();
    }
    // Replace the addresses of containers with addresses of this machine.
    let ports: Vec<u16> = services.iter().map(|_| free_port()).collect();
    let here = |text: &str| {
        services.iter().zip(&ports).fold(text.to_owned(), |text, (service, port)| {
            text.replace(&service.flags["--advertise"], &format!("127.0.0.1:{port}"))
        })
    };
    let mut nodes = Vec::new();
    for (service, port) in services.iter().zip(&ports) {
        let address = format!("127.0.0.1:{port}");
        let mut flags = service.flags.clone();
        flags.remove("--name");
        flags.insert("--listen".into(), address.clone());
        flags.insert("--secret-file".into(), secret_file.clone());
        let arguments: Vec<String> =
            flags.iter().flat_map(|(flag, value)| [flag.clone(), here(value)]).collect();
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let mut node = NodeProcess::at(folder.path(), &service.name, &address, &arguments);
        for (variable, value) in variables(stages.last().unwrap()) {
            node.set(variable, value);
        }
        node.start();
        nodes.push(node);
    }
    for node in &nodes {
        eventually(&format!("{} knows all members", node.name), || {
            let members = node.get("/v1/members").is(200)?.json();
            let names = members["members"].as_array().into_iter().flatten();
            let names: BTreeSet<_> = names.filter_map(|it| it["name"].as_str()).collect();
            let all = services.iter().all(|service| names.contains(service.name.as_str()));
            if all && names.len() == 3 { Ok(()) } else { Err(members.to_string()) }
        });
        node.get("/ws/peer").is(403).expect("a link needs the secret");
    }
}
