//! `kv auth`: manages users, roles and tokens.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::{Value, json};

use super::members::check_ok;
use super::node::Node;
use super::text;
use crate::cli::table::Table;
use crate::cli::{AtArgs, AuthCommand, Exit, output, say};

/// Runs `kv auth`.
pub(crate) fn auth(at: &AtArgs, command: Option<&AuthCommand>) -> Result<(), Exit> {
    let node = match command {
        // A user who logs in may have no token yet.
        Some(AuthCommand::Login { .. }) => {
            Node::from_args(&AtArgs { token_file: None, ..at.clone() })
        }
        _ => Node::from_args(at),
    }?;
    let call = |method: &str, path: &str, body: Option<Value>| {
        let url = node.url(&format!("/v1/auth{path}"));
        let body = body.map(|body| body.to_string());
        let answer = node.call(method, &url, body.as_ref().map(|it| it.as_bytes()), &[])?;
        check_ok(answer).map(|answer| answer.json())
    };
    let path_of =
        |kind: &str, name: &str| format!("/{kind}/{}", utf8_percent_encode(name, NON_ALPHANUMERIC));
    match command {
        None => output(auth_text(&call("GET", "", None)?).as_bytes()),
        Some(AuthCommand::User { name, role, password }) => {
            let mut body = json!({});
            if !role.is_empty() {
                body["roles"] = role.iter().filter(|role| !role.is_empty()).cloned().collect();
            }
            if *password {
                body["password"] = ask_password(&format!("New password for {name}: "))?.into();
            }
            let answer = call("PUT", &path_of("users", name), Some(body))?;
            let done = if answer["is_new"] == true { "created" } else { "changed" };
            say(&format!("kv: {done} user {name}"));
            Ok(())
        }
        Some(AuthCommand::Role { name, read, write }) => {
            let body = json!({ "grants": grants(read, write)? });
            call("PUT", &path_of("roles", name), Some(body)).map(drop)
        }
        Some(AuthCommand::RemoveUser { name }) => {
            call("DELETE", &path_of("users", name), None).map(drop)
        }
        Some(AuthCommand::RemoveRole { name }) => {
            call("DELETE", &path_of("roles", name), None).map(drop)
        }
        Some(AuthCommand::Login { name, file }) => {
            let password = ask_password(&format!("Password for {name}: "))?;
            let body = json!({ "user": name, "password": password });
            save_token(&call("POST", "/login", Some(body))?, file.as_deref())
        }
        Some(AuthCommand::Token { name, days, file }) => {
            let body = json!({ "user": name, "ttl_s": days.saturating_mul(24 * 3_600) });
            save_token(&call("POST", "/tokens", Some(body))?, file.as_deref())
        }
        Some(AuthCommand::Enable) => {
            call("PUT", "/enabled", Some(true.into()))?;
            say(
                "kv: the cluster now requires a token; get one with kv auth login NAME FILE, and use it with --token-file FILE",
            );
            Ok(())
        }
        Some(AuthCommand::Disable) => {
            call("PUT", "/enabled", Some(false.into()))?;
            say(
                "kv: the cluster no longer requires a token; everyone who can reach it has full access",
            );
            Ok(())
        }
    }
}

/// Prints a token, or writes it to a file that only its owner can read.
fn save_token(answer: &Value, file: Option<&Path>) -> Result<(), Exit> {
    let token = format!("{}\n", text(&answer["token"]));
    let Some(path) = file else { return output(token.as_bytes()) };
    // Replaces the file. Writing to an existing one would keep permissions that may let others read it.
    let temporary = path.with_extension(format!("new-{}", std::process::id()));
    let mut options = OpenOptions::new();
    let written = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary)
        .and_then(|mut file| file.write_all(token.as_bytes()))
        .and_then(|()| fs::rename(&temporary, path));
    written.map_err(|error| {
        // If the temporary file cannot be removed, only its owner can read it.
        drop(fs::remove_file(&temporary));
        Exit::misuse(format!("the token cannot be written to {}: {error}", path.display()))
    })
}

/// The grants for keys given as `KEYSPACE/PREFIX`.
fn grants(read: &[String], write: &[String]) -> Result<Vec<Value>, Exit> {
    let mut prefixes: Vec<&String> = read.iter().chain(write).collect();
    prefixes.sort_unstable();
    prefixes.dedup();
    let grant = |given: &String| {
        let (keyspace, prefix) = given.split_once('/').ok_or_else(|| {
            Exit::misuse(format!(
                "{given:?} is not of the form KEYSPACE/PREFIX; for example, strong/app/ means the keys in strong that begin with app/"
            ))
        })?;
        let (reads, writes) = (read.contains(given), write.contains(given));
        Ok(json!({ "keyspace": keyspace, "prefix": prefix, "read": reads, "write": writes }))
    };
    prefixes.into_iter().map(grant).collect()
}

fn auth_text(auth: &Value) -> String {
    let state = match auth["enabled"] == true {
        true => "a token is required",
        false => "no token is required: everyone has full access until you run kv auth enable",
    };
    let mut users = Table::new(&["USER", "ROLES", "PASSWORD"]);
    for (name, user) in auth["users"].as_object().into_iter().flatten() {
        let roles = user["roles"].as_array().map(Vec::as_slice).unwrap_or_default();
        let roles: Vec<String> = roles.iter().map(text).collect();
        let password = if user["has_password"] == true { "yes" } else { "no, only tokens" };
        users.row([name.clone(), roles.join(", "), password.into()]);
    }
    let mut roles = Table::new(&["ROLE", "PERMISSIONS", "KEYS"]);
    roles.row(["root".into(), "everything".into(), String::new()]);
    roles.row(["view".into(), "status and metrics".into(), String::new()]);
    for (name, role) in auth["roles"].as_object().into_iter().flatten() {
        let grants = role["grants"].as_array().map(Vec::as_slice).unwrap_or_default();
        if grants.is_empty() {
            roles.row([name.clone(), "none".into(), String::new()]);
        }
        for grant in grants {
            let permissions = match (grant["read"] == true, grant["write"] == true) {
                (true, true) => "read and write",
                (true, false) => "read",
                (false, true) => "write",
                (false, false) => "none",
            };
            roles.row([name.clone(), permissions.into(), keys_of(grant)]);
        }
    }
    format!("{state}\n\n{users}\n{roles}")
}

/// The keys of a grant, if possible in the form that `kv auth role` accepts.
fn keys_of(grant: &Value) -> String {
    let keyspace = text(&grant["keyspace"]);
    let plain = |field: &str| {
        let key = grant[field].as_str()?;
        Some(percent_decode_str(key).decode_utf8_lossy().into_owned())
    };
    match (plain("prefix"), plain("key"), plain("from"), plain("to")) {
        (Some(prefix), ..) => format!("{keyspace}/{prefix}…"),
        (_, Some(key), ..) => format!("only {keyspace}/{key}"),
        (.., Some(from), Some(to)) => {
            format!("from {keyspace}/{from} up to but not including {keyspace}/{to}")
        }
        (.., from, _) => format!("from {keyspace}/{} to the end", from.unwrap_or_default()),
    }
}

/// Reads a password: on a terminal without showing it, otherwise the first line of standard input.
fn ask_password(prompt: &str) -> Result<String, Exit> {
    let input = io::stdin().lock();
    let cannot = |error: io::Error| Exit::failed(format!("the password cannot be read: {error}"));
    if !input.is_terminal() {
        return first_line(input).map_err(cannot);
    }
    let mut terminal_output = io::stderr();
    // The prompt is optional: the password can be entered without it.
    let _ = terminal_output.write_all(prompt.as_bytes()).and_then(|()| terminal_output.flush());
    let visible = tcgetattr(&input).map_err(|error| cannot(error.into()))?;
    let mut hidden = visible.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &hidden).map_err(|error| cannot(error.into()))?;
    let terminal = io::stdin();
    let password = first_line(input);
    let restored = tcsetattr(&terminal, OptionalActions::Now, &visible);
    let _ = terminal_output.write_all(b"\n");
    restored.map_err(|error| cannot(error.into()))?;
    password.map_err(cannot)
}

fn first_line(mut input: impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_prefixes_become_grants() {
        let (app, all) = ("strong/app/".to_owned(), "eventual/".to_owned());
        let grants = grants(&[app.clone(), all], std::slice::from_ref(&app)).unwrap();
        assert_eq!(
            grants,
            [
                json!({ "keyspace": "eventual", "prefix": "", "read": true, "write": false }),
                json!({ "keyspace": "strong", "prefix": "app/", "read": true, "write": true }),
            ]
        );
        assert!(super::grants(&["app".into()], &[]).is_err());
    }
}
