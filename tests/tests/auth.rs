//! Clusters with users, roles and tokens.

mod before_enabling;
mod current;
mod etcd;
mod leases;
mod secrets;
mod sockets;
mod tokens;

use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use kv_tests::{Answer, Cluster, Execute, NodeProcess, Ran, TIMEOUT, command, new_secret};
use serde_json::Value;
use tempfile::TempDir;

/// The password of the administrator.
const PASSWORD: &str = "correct horse";

/// A cluster with a secret and users, and a folder with their tokens.
struct SecuredCluster {
    cluster: Cluster,
    folder: TempDir,
}

impl SecuredCluster {
    /// Starts a cluster with the administrator `ann`. The user `reader` can read keys that begin with `app/`
    /// in all keyspaces, and `writer` can write them. `view` has only the role `view`, and `nothing` has no
    /// role.
    fn new(nodes: usize) -> Self {
        Self::with(nodes, &[])
    }

    /// Like [`Self::new`], with more arguments for each node.
    fn with(nodes: usize, more: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let secret = new_secret(folder.path(), "secret");
        let arguments = [&["--secret-file", &secret], more].concat();
        let secured = Self { cluster: Cluster::start_with(nodes, &arguments), folder };
        let app = "strong/app/";
        let also = "eventual/app/";
        for auth_arguments in [
            &["role", "reader", "--read", app, "--read", also, "--read", "causal/app/"][..],
            &["role", "writer", "--write", app, "--write", also, "--write", "causal/app/"],
            &["user", "ann", "--role", "root", "--password"],
            &["user", "reader", "--role", "reader"],
            &["user", "writer", "--role", "writer"],
            &["user", "view", "--role", "view"],
            &["user", "nothing"],
        ] {
            secured.auth(auth_arguments, PASSWORD).ok();
        }
        let file = |user: &str| secured.folder.path().join(user).display().to_string();
        secured.auth(&["login", "ann", &file("ann")], PASSWORD).ok();
        for user in ["reader", "writer", "view", "nothing"] {
            secured.auth(&["token", user, &file(user)], "").ok();
        }
        secured.auth(&["enable"], "").ok();
        secured
    }

    /// Runs `kv auth` as the administrator, with `input` on standard input.
    fn auth(&self, arguments: &[&str], input: &str) -> Ran {
        let mut command = command(&[&["auth"], arguments].concat());
        command.args(["--addr", &self.cluster.nodes[0].address]);
        let token = self.folder.path().join("ann");
        if token.exists() {
            command.arg("--token-file").arg(token);
        }
        command.run_with(input)
    }

    fn token(&self, user: &str) -> String {
        fs::read_to_string(self.folder.path().join(user)).unwrap().trim().to_owned()
    }

    /// Sends a request as this user.
    fn ask(&self, node: usize, user: &str, method: &str, path: &str, body: &str) -> Answer {
        ask(&self.cluster.nodes[node], &self.token(user), method, path, body)
    }
}

fn ask(node: &NodeProcess, token: &str, method: &str, path: &str, body: &str) -> Answer {
    let bearer = format!("Bearer {token}");
    node.call(method, path, &[("authorization", &bearer)], body.as_bytes())
}

/// Sends a request and returns the status, without waiting for the end of the response. Some have no end.
fn status(node: &NodeProcess, token: &str, method: &str, path: &str, body: &str) -> u16 {
    status_of(send(node, token, method, path, body))
}

/// Sends a request without waiting for its response.
fn send(node: &NodeProcess, token: &str, method: &str, path: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&node.address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let host = &node.address;
    let length = body.len();
    let authorization = match token {
        "" => String::new(),
        token => format!("Authorization: Bearer {token}\r\n"),
    };
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\n{authorization}Content-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn status_of(stream: TcpStream) -> u16 {
    let mut first = String::new();
    BufReader::new(stream).read_line(&mut first).unwrap();
    first.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_default()
}

#[test]
#[ignore = "slow"]
fn a_node_with_a_password_file_warns_when_it_requires_tokens_again() {
    const WARNING: &str = "start the node without --admin-password-file";
    let folder = tempfile::tempdir().unwrap();
    let [password, token] =
        ["password", "token"].map(|name| folder.path().join(name).display().to_string());
    fs::write(&password, PASSWORD).unwrap();
    fs::set_permissions(&password, fs::Permissions::from_mode(0o600)).unwrap();
    let secret = new_secret(folder.path(), "secret");
    let mut node =
        NodeProcess::single(&["--secret-file", &secret, "--admin-password-file", &password]);
    node.wait_ready();
    node.get("/v1/members").expect(401);
    command(&["auth", "login", "admin", &token, "--addr", &node.address]).run_with(PASSWORD).ok();
    node.kv(&["auth", "disable", "--token-file", &token]).ok();
    node.get("/v1/members").expect(200);
    node.stop();
    assert!(!node.log().contains(WARNING), "{}", node.log_tail());

    node.start().wait_ready();
    node.get("/v1/members").expect(401);
    node.wait_for_log(WARNING);
}

/// Compares the users who can use each operation of the HTTP API with `operations.txt`. After adding an
/// operation, update the file with `UPDATE=1`, and check the new line.
#[test]
fn each_operation_is_allowed_only_for_the_listed_users() {
    let secured = SecuredCluster::new(1);
    let users = ["anybody", "nothing", "view", "reader", "writer", "ann"];
    let table = allowed_users(&secured, &users);

    let log = secured.cluster.nodes[0].log();
    assert!(log.contains("requested by ann") && !log.contains("requested by view"));
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/auth/operations.txt");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&file, &table).unwrap();
    }
    assert_eq!(fs::read_to_string(file).unwrap_or_default(), table);
}

/// A line for each operation of the HTTP API, with those of the users who may use it.
fn allowed_users(secured: &SecuredCluster, users: &[&str]) -> String {
    let node = &secured.cluster.nodes[0];
    let document = node.get("/openapi.json").json();
    let mut table = String::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let method = method.to_ascii_uppercase();
            let content = &operation["requestBody"]["content"];
            let body = match &content["application/json"]["example"] {
                Value::Null if content.is_null() => String::new(),
                Value::Null => "v".to_owned(),
                example => example.to_string(),
            };
            let path = path.replace("{name}", "somebody");
            // The key is `app/1`. This API expects it in base64.
            let key = if path.starts_with("/v0/") { "YXBwLzE=" } else { "app%2F1" };
            let path = path.replace("{key}", key).replace("{id}", "0") + query_of(&path);
            let may = |user: &&str| {
                let token = if *user == "anybody" { String::new() } else { secured.token(user) };
                !matches!(status(node, &token, &method, &path, &body), 401 | 403)
            };
            let users: Vec<&str> = users.iter().copied().filter(may).collect();
            let who = match users.as_slice() {
                ["anybody", ..] => "anybody".to_owned(),
                ["nothing", ..] => "every user".to_owned(),
                some => some.join(" "),
            };
            writeln!(table, "{method:<6} {path:<40} {who}").unwrap();
        }
    }
    table
}

/// The options that limit an operation to keys which `reader` and `writer` can use.
fn query_of(path: &str) -> &'static str {
    match path {
        "/v1/causal/keys" | "/v1/strong/keys" | "/v1/strong/watch" => "?prefix=app%2F",
        "/v1/eventual/keys" => "?prefix=app%2F&local=1",
        _ => "",
    }
}
