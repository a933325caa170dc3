//! `kv auth`: manages users, roles and tokens.
//!
//! A *user* logs in with a password, and gets a *token* to send with later requests. A user's rights come from *roles*.
//! A role is a list of *grants*, each of which allows reading or writing some keys. Most subcommands are one request to
//! `/v1/auth`. The exception is `reset`, for a lost password: it proves the cluster's secret instead of a token.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use kv_client::ErrorKind;
use kv_client::http::{Address, Method, Request, encoded};
use percent_encoding::percent_decode_str;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::json;

use super::args::TargetArgs;
use super::command_client::CommandClient;
use super::operator_args::AuthCommand;
use crate::api::http::names::PASSWORD_RESET;
use crate::api::v1::bodies::auth::{
    Credentials, IssuedToken, KeyGrant, RoleGrants, TokenRequest, UserChange, UserChanged,
    UsersAndRoles,
};
use crate::cli::run_node::runtime;
use crate::cli::table::Table;
use crate::cli::{Exit, report, report_done, warn};
use crate::client::with_secret;
use crate::server::config::LimitArgs;
use crate::server::secure::KeyRing;

/// Runs `kv auth`.
pub(crate) fn auth(target: &TargetArgs, command: Option<&AuthCommand>) -> Result<(), Exit> {
    let mut target = target.clone();
    match command {
        // A user who logs in may have no token yet.
        Some(AuthCommand::Login { file, .. }) => {
            if let Some(token_file) = target.token_file.take() {
                warn_about_token_file(&token_file, file.as_deref());
            }
        }
        // A user who has lost the password may have lost the token, too.
        Some(AuthCommand::Reset { .. }) => target.token_file = None,
        _ => {}
    }

    target.run(|client| match command {
        Some(command) => run(client, &target.addr, command),
        None => {
            let auth = client.fetch(&Request::get("/v1/auth"))?;
            report(&auth, &auth_text(&auth))
        }
    })
}

/// Warns a user who seems to expect that a login saves its token in the file of `--token-file`.
///
/// There is no warning if the login does save the token there. Nor is there one if the file comes from the variable
/// `KV_TOKEN_FILE`, and so was not chosen for this command.
fn warn_about_token_file(token_file: &Path, saved_in: Option<&Path>) {
    let is_from_variable =
        std::env::var_os("KV_TOKEN_FILE").is_some_and(|variable| variable == token_file);
    if saved_in != Some(token_file) && !is_from_variable {
        warn(
            "--token-file has no effect on a login; kv auth login NAME FILE saves the new token in FILE",
        );
    }
}

/// Runs a subcommand. Only `reset` needs the `addresses`, because it does not use the client.
fn run(client: &CommandClient, addresses: &[Address], command: &AuthCommand) -> Result<(), Exit> {
    let request_about =
        |method, kind, name| Request::new(method, format!("/v1/auth/{kind}/{}", encoded(name)));
    // Nodes do not store tokens, so asking for one changes nothing. `read_only` tells the client that it may repeat
    // the request, although its method is POST.
    let token_request = |path| Request::new(Method::POST, path).read_only();
    let set_enabled = |enabled: bool, message| {
        client.call(&Request::new(Method::PUT, "/v1/auth/enabled").json(&enabled))?;
        report_done(&json!({ "enabled": enabled }), message)
    };
    let remove = |kind, name| {
        client.call(&request_about(Method::DELETE, kind, name))?;
        report(&json!({ "removed": name }), "")
    };

    match command {
        AuthCommand::User { name, role, password } => {
            // Without --role, the roles stay as they are. `--role ""` takes them all away.
            let roles = if role.is_empty() {
                None
            } else {
                Some(role.iter().filter(|role| !role.is_empty()).cloned().collect())
            };
            let password = if *password {
                Some(ask_password(&format!("New password for {name}: "))?)
            } else {
                None
            };

            let change = UserChange { roles, password };
            let UserChanged { is_new } =
                client.fetch(&request_about(Method::PUT, "users", name).json(&change))?;
            let done = if is_new { "created" } else { "changed" };
            report_done(&json!({ "user": name, "created": is_new }), &format!("{done} user {name}"))
        }
        AuthCommand::Role { name, read, write } => {
            let role = RoleGrants { grants: grants(read, write)? };
            client.call(&request_about(Method::PUT, "roles", name).json(&role))?;
            report(&json!({ "role": name }), "")
        }
        AuthCommand::RemoveUser { name } => remove("users", name),
        AuthCommand::RemoveRole { name } => remove("roles", name),
        AuthCommand::Login { name, file } => {
            let password = ask_password(&format!("Password for {name}: "))?;
            let body = Credentials { user: name.clone(), password };
            let issued = client.fetch(&token_request("/v1/auth/login").json(&body))?;
            save_token(&issued, file.as_deref())
        }
        AuthCommand::Token { name, days, file } => {
            // Despite the name of its option, `days` is a duration.
            let body = TokenRequest { user: name.clone(), ttl_s: days.as_secs() };
            let issued = client.fetch(&token_request("/v1/auth/tokens").json(&body))?;
            save_token(&issued, file.as_deref())
        }
        AuthCommand::Reset { name, secret_file } => reset(addresses, name, secret_file),
        AuthCommand::Enable => set_enabled(
            true,
            "the cluster now requires a token; get one with kv auth login NAME FILE, and use it with --token-file FILE",
        ),
        AuthCommand::Disable => set_enabled(
            false,
            "the cluster no longer requires a token; everyone whom a node lets in has full access. Only nodes with --tls-client-ca still ask other machines for a certificate or a token",
        ),
    }
}

/// Runs `kv auth reset`, at the first node that is available. The client of the other commands cannot prove the secret.
fn reset(addresses: &[Address], name: &str, secret_file: &Path) -> Result<(), Exit> {
    let secret = KeyRing::client_of(secret_file).map_err(Exit::misuse)?;
    let password = ask_password(&format!("New password for {name}: "))?;
    let body = json!(Credentials { user: name.into(), password });
    let runtime = runtime(LimitArgs { threads: Some(1), ..LimitArgs::default() })?;

    let mut failure: Option<Exit> = None;
    for address in addresses {
        match runtime.block_on(with_secret::post(address, &secret, PASSWORD_RESET, &body)) {
            Ok(()) => {
                let message = format!(
                    "{name} has a new password, and all earlier tokens of {name} are revoked; get a new one with kv auth login"
                );
                return report_done(&json!({ "user": name }), &message);
            }
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                // Try the next node. If all fail, the message names the failure of each.
                failure = Some(Exit::from(error).and(failure.as_ref()));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(failure.expect("--addr has at least one address"))
}

/// Prints a token, or writes it to a file that only its owner can read.
fn save_token(issued: &IssuedToken, file: Option<&Path>) -> Result<(), Exit> {
    let token = format!("{}\n", issued.token);
    let Some(path) = file else { return report(issued, &token) };

    // The token goes to a new file, which then replaces the old one. Writing to an existing file would keep permissions
    // that may let others read it.
    let temporary = path.with_extension(format!("new-{}", std::process::id()));
    let written = OpenOptions::new()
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
    })?;

    report(&json!({ "file": path.to_string_lossy(), "expires_in_s": issued.expires_in_s }), "")
}

/// The grants for keys given as `KEYSPACE/PREFIX`. A prefix that is in both lists gets one grant with both rights.
fn grants(read: &[String], write: &[String]) -> Result<Vec<KeyGrant>, Exit> {
    let mut prefixes: Vec<&String> = read.iter().chain(write).collect();
    prefixes.sort_unstable();
    prefixes.dedup();

    let grant = |given: &String| {
        let malformed = || {
            Exit::misuse(format!(
                "{given:?} is not of the form KEYSPACE/PREFIX; for example, strong/app/ means the keys in strong that begin with app/"
            ))
        };
        let (keyspace, prefix) = given.split_once('/').ok_or_else(malformed)?;
        let keyspace = serde_json::from_value(keyspace.into()).map_err(|_| malformed())?;
        Ok(KeyGrant {
            keyspace,
            prefix: Some(prefix.into()),
            key: None,
            from: None,
            to: None,
            read: read.contains(given),
            write: write.contains(given),
        })
    };
    prefixes.into_iter().map(grant).collect()
}

fn auth_text(auth: &UsersAndRoles) -> String {
    let state = if auth.enabled {
        "a token is required"
    } else {
        "no token is required, except as --tls-client-ca demands: everyone who gets in has full access until you run kv auth enable"
    };

    let mut users = Table::new(&["USER", "ROLES", "PASSWORD"]);
    for (name, user) in &auth.users {
        let password = if user.has_password { "yes" } else { "no, only tokens" };
        users.row([name.clone(), user.roles.join(", "), password.into()]);
    }

    let mut roles = Table::new(&["ROLE", "PERMISSIONS", "KEYS"]);
    // These two roles are built in.
    roles.row(["root".into(), "everything".into(), String::new()]);
    roles.row(["view".into(), "status and metrics".into(), String::new()]);
    for (name, RoleGrants { grants }) in &auth.roles {
        if grants.is_empty() {
            roles.row([name.clone(), "none".into(), String::new()]);
        }
        for grant in grants {
            let permissions = match (grant.read, grant.write) {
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
fn keys_of(grant: &KeyGrant) -> String {
    let keyspace = grant.keyspace.name();
    // The API sends keys percent-encoded, because they need not be text.
    let decoded = |key: &Option<String>| {
        Some(percent_decode_str(key.as_ref()?).decode_utf8_lossy().into_owned())
    };

    if let Some(prefix) = decoded(&grant.prefix) {
        return format!("{keyspace}/{prefix}…");
    }
    if let Some(key) = decoded(&grant.key) {
        return format!("only {keyspace}/{key}");
    }
    match (decoded(&grant.from), grant.to.as_ref().and_then(decoded)) {
        (Some(from), Some(to)) => {
            format!("from {keyspace}/{from} up to but not including {keyspace}/{to}")
        }
        (from, _) => format!("from {keyspace}/{} to the end", from.unwrap_or_default()),
    }
}

/// Reads a password: on a terminal without showing it, otherwise the first line of standard input.
fn ask_password(prompt: &str) -> Result<String, Exit> {
    let input = io::stdin().lock();
    let unreadable =
        |error: io::Error| Exit::failed(format!("the password cannot be read: {error}"));
    if !input.is_terminal() {
        return first_line(input).map_err(unreadable);
    }

    let mut terminal_output = io::stderr();
    // The prompt is optional: the password can be entered without it.
    let _ = terminal_output.write_all(prompt.as_bytes()).and_then(|()| terminal_output.flush());

    // Switch off the terminal's echo while the password is typed. It is switched on again even if the read fails.
    let visible = tcgetattr(&input).map_err(|error| unreadable(error.into()))?;
    let mut hidden = visible.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &hidden).map_err(|error| unreadable(error.into()))?;

    let terminal = io::stdin();
    let password = first_line(input);
    let restored = tcsetattr(&terminal, OptionalActions::Now, &visible);
    let _ = terminal_output.write_all(b"\n");
    restored.map_err(|error| unreadable(error.into()))?;
    password.map_err(unreadable)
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
        let app = "strong/app/".to_owned();
        let all = "eventual/".to_owned();
        let grants = grants(&[app.clone(), all], std::slice::from_ref(&app)).unwrap();
        assert_eq!(
            grants.iter().map(|grant| json!(grant)).collect::<Vec<_>>(),
            [
                json!({ "keyspace": "eventual", "prefix": "", "read": true, "write": false }),
                json!({ "keyspace": "strong", "prefix": "app/", "read": true, "write": true }),
            ]
        );
        assert!(super::grants(&["app".into()], &[]).is_err());
    }
}
