//! `kv auth`: manages users, roles and tokens.
//!
//! A *user* logs in with a password, and gets a *token* to send with later requests. A user's rights come from *roles*.
//! A role is a list of *grants*, each of which allows reading or writing some keys. Most subcommands are one request to
//! `/v1/auth`. The exception is `reset`, for a lost password: it proves the cluster's secret instead of a token.

use std::io::{self, IsTerminal, Write};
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
use crate::cli::files::{FileKind, OutputFile, PRIVATE, make_output_private};
use crate::cli::run_node::runtime;
use crate::cli::table::Table;
use crate::cli::{Exit, ask_to_continue, input, report, report_done, tell, warn};
use crate::client::with_secret;
use crate::server::auth::Claims;
use crate::server::config::LimitArgs;
use crate::server::secure::KeyRing;

const TOKEN: FileKind = FileKind { name: "a token", mode: PRIVATE, may_replace: is_token };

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
        AuthCommand::Login { name, file, yes } => save_token(name, file.as_deref(), *yes, || {
            let password = ask_password(&format!("Password for {name}: "))?;
            let body = Credentials { user: name.clone(), password };
            Ok(client.fetch(&token_request("/v1/auth/login").json(&body))?)
        }),
        AuthCommand::Token { name, days, file, yes } => {
            save_token(name, file.as_deref(), *yes, || {
                // Despite the name of its option, `days` is a duration.
                let body = TokenRequest { user: name.clone(), ttl_s: days.as_secs() };
                Ok(client.fetch(&token_request("/v1/auth/tokens").json(&body))?)
            })
        }
        AuthCommand::Reset { name, secret_file } => reset(addresses, name, secret_file),
        AuthCommand::Enable => set_enabled(
            true,
            "the cluster now requires a token; get one with kv auth login NAME FILE, and use it with --token-file FILE",
        ),
        AuthCommand::Disable => set_enabled(
            false,
            "the cluster no longer requires a token; everyone whom a node lets in without one has full access. Nodes with --tls-cert still ask other machines for a certificate or a token",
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

/// Gets a token of `user` from `issue`. Prints it, or writes it to a file that only its owner can read.
///
/// A service may depend on the token in that file. So one of another user is replaced only after a question, unless the
/// command `is_preapproved`.
fn save_token(
    user: &str,
    path: Option<&Path>,
    is_preapproved: bool,
    issue: impl FnOnce() -> Result<IssuedToken, Exit>,
) -> Result<(), Exit> {
    let Some(path) = path else {
        let issued = issue()?;
        make_output_private();
        return report(&issued, &format!("{}\n", issued.token));
    };

    let file = OutputFile::check(path, &TOKEN)?;
    if let Some(present) = Claims::of(&file.present()?)
        && present.user != user
        && !present.has_expired()
    {
        tell(&format!("{} has a token of {}, and not of {user}", path.display(), present.user));
        ask_to_continue("Replace it?", is_preapproved)?;
    }

    let issued = issue()?;
    file.write(format!("{}\n", issued.token).as_bytes())?;
    report(&json!({ "file": path.to_string_lossy(), "expires_in_s": issued.expires_in_s }), "")
}

fn is_token(text: &str) -> bool {
    Claims::of(text).is_some() && !text.contains(char::is_whitespace)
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
        "no token is required, except from other machines by nodes with --tls-cert: everyone who gets in without one has full access until you run kv auth enable"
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
    let source = io::stdin().lock();
    let unreadable =
        |error: io::Error| Exit::misuse(format!("the password cannot be read: {error}"));
    if !source.is_terminal() {
        return input::read_line(source).map_err(unreadable);
    }

    let mut terminal_output = io::stderr();
    // The prompt is optional: the password can be entered without it.
    let _ = terminal_output.write_all(prompt.as_bytes()).and_then(|()| terminal_output.flush());

    // Switch off the terminal's echo while the password is typed. It is switched on again even if the read fails.
    let visible = tcgetattr(&source).map_err(|error| unreadable(error.into()))?;
    let mut hidden = visible.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&source, OptionalActions::Flush, &hidden)
        .map_err(|error| unreadable(error.into()))?;

    let terminal = io::stdin();
    let password = input::read_line(source);
    let restored = tcsetattr(&terminal, OptionalActions::Now, &visible);
    let _ = terminal_output.write_all(b"\n");
    restored.map_err(|error| unreadable(error.into()))?;
    password.map_err(unreadable)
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
