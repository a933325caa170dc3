//! `kv init`: writes all that a secure cluster needs into a folder, with one folder for each host.
//!
//! The files in `init/` that hosts get unchanged are links to `deploy/`.

mod authority;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};

use clap::Args;
use rustls::pki_types::ServerName;
use serde_json::json;

use self::authority::Authority;
use super::{Exit, confirm};
use crate::server::config::check_name;
use crate::server::secure::{create_secret, read_private};

const PORT: u16 = 7101;
const SECRET: &str = "cluster.secret";
const PASSWORD: &str = "admin.password";
/// It is written last.
const CLIENT: &str = "client.env";
const ALSO: &str = "also.txt";

/// The files that are the same on every host.
const COMMON: [(&str, &str); 5] = [
    ("install.sh", include_str!("init/install.sh")),
    ("backup.sh", include_str!("init/backup.sh")),
    ("kv.service", include_str!("init/kv.service")),
    ("kv-backup.service", include_str!("init/kv-backup.service")),
    ("kv-backup.timer", include_str!("init/kv-backup.timer")),
];

/// The options of `kv init`.
#[derive(Args, Debug)]
pub(super) struct InitArgs {
    /// Folder for the files; keep it as safe as the password of an administrator
    dir: PathBuf,
    /// Host names or IPv4 addresses at which nodes and clients reach the hosts; the first one makes the backups
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,
    /// Further names or addresses for all certificates, such as that of a load balancer; later runs keep them
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = certificate_name)]
    also: Vec<String>,
}

/// What all hosts share.
struct Cluster<'a> {
    args: &'a InitArgs,
    is_new: bool,
    authority: Authority,
    secret: String,
    password: String,
    /// The names of `--also`, from this run and all earlier ones.
    also: Vec<String>,
}

/// Runs `kv init`.
pub(super) fn run(args: &InitArgs) -> Result<(), Exit> {
    let InitArgs { dir, hosts, .. } = args;
    let failed = |error: io::Error| {
        Exit::failed(format!(
            "{} is incomplete: {error}. Solve that, and run the command again",
            dir.display()
        ))
    };
    let is_new = !dir.join(CLIENT).exists();
    check_hosts(args, is_new)?;
    let cluster = Cluster::open(args, is_new).map_err(failed)?;
    hosts.iter().try_for_each(|host| cluster.write_host(host)).map_err(failed)?;
    cluster.write_client().map_err(failed)?;
    let (folder, names) = (dir.display(), hosts.join(", "));
    let secrets = if is_new { "the secrets of a new cluster" } else { "its earlier secrets" };
    let warning = if is_new && hosts.len() < 3 {
        ". With fewer than three hosts, none of them may fail"
    } else {
        ""
    };
    let message = format!(
        "wrote the folder {folder} for {names}, with {secrets}{warning}. Copy {folder}/HOST to each host, and run its install.sh there as root. Then `. {folder}/client.env` lets kv on this machine use the cluster"
    );
    confirm(&json!({ "folder": dir.to_string_lossy(), "hosts": hosts }), &message)
}

/// Refuses a list that would give the hosts a wrong picture of their cluster.
fn check_hosts(InitArgs { dir, hosts, .. }: &InitArgs, is_new: bool) -> Result<(), Exit> {
    let folder = dir.to_string_lossy();
    if is_new && folder.contains('.') && host(&folder).is_ok() {
        return Err(Exit::misuse(format!(
            "the first argument must be a folder; nothing was changed. Write kv init cluster {folder} {}. For a folder of that name, write ./{folder}",
            hosts.join(" ")
        )));
    }
    if let Some((_, host)) = hosts
        .iter()
        .enumerate()
        .find(|(at, host)| hosts[..*at].iter().any(|it| it.eq_ignore_ascii_case(host)))
    {
        return Err(Exit::misuse(format!("{host} is listed twice; nothing was changed")));
    }
    if !is_new && !hosts.iter().any(|host| dir.join(host).exists()) {
        return Err(Exit::misuse(format!(
            "{} belongs to a cluster of other hosts; nothing was changed. To add a host, list it after the others. For another cluster, name another folder",
            dir.display()
        )));
    }
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut earlier = entries.filter(|it| it.path().join("etc/kv.env").exists());
    match earlier.find(|it| !hosts.iter().any(|host| it.file_name() == **host)) {
        None => Ok(()),
        Some(missing) => Err(Exit::misuse(format!(
            "the list lacks {}; nothing was changed. List all hosts. If this one has left the cluster, first delete the folder {}",
            missing.file_name().display(),
            missing.path().display()
        ))),
    }
}

impl<'a> Cluster<'a> {
    /// Reads the secrets in the folder, after creating those that a new cluster lacks.
    fn open(args: &'a InitArgs, is_new: bool) -> io::Result<Self> {
        create_folder(&args.dir)?;
        let [secret, password] =
            [(SECRET, "secret"), (PASSWORD, "password")].map(|(name, what)| {
                let path = args.dir.join(name);
                let created = match (path.exists(), is_new) {
                    (true, _) => Ok(()),
                    (false, true) => create_secret(Some(&path)).map(drop),
                    (false, false) => {
                        Err(format!("{name} is missing, but the first host has a copy in /etc/kv"))
                    }
                };
                created.and_then(|()| read_private(&path, what)).map_err(io::Error::other)
            });
        let names = args.dir.join(ALSO);
        let earlier = if names.exists() { fs::read_to_string(&names)? } else { String::new() };
        let also = earlier.split_whitespace().map(String::from).chain(args.also.iter().cloned());
        let also = Vec::from_iter(BTreeSet::from_iter(also));
        write_private(&names, &also.join("\n"))?;
        Ok(Self {
            args,
            also,
            is_new,
            authority: Authority::open(&args.dir, is_new)?,
            secret: secret?,
            password: password?,
        })
    }

    fn write_host(&self, host: &str) -> io::Result<()> {
        let (InitArgs { dir, hosts, .. }, folder) = (self.args, self.args.dir.join(host));
        let names = [host, "localhost", "127.0.0.1"]
            .into_iter()
            .map(String::from)
            .chain(self.also.iter().cloned());
        let (certificate, key) = self.authority.issue(names.collect())?;
        let members =
            Vec::from_iter(hosts.iter().map(|host| format!("{host}@{host}:{PORT}"))).join(",");
        let mut options = format!(
            "KV_NAME={host}\nKV_LISTEN=0.0.0.0:{PORT}\nKV_CLUSTER={members}\nKV_SECRET_FILE=/etc/kv/{SECRET}\n\
             KV_TLS_CERT=/etc/kv/node.pem\nKV_TLS_KEY=/etc/kv/node.key\nKV_TLS_CLIENT_CA=/etc/kv/ca.pem\n"
        );
        // Hosts that are added later could found a second cluster among themselves.
        let earlier = fs::read_to_string(folder.join("etc/kv.env"));
        if !self.is_new && !earlier.is_ok_and(|options| !options.contains("KV_JOIN=")) {
            let all = Vec::from_iter(hosts.iter().map(|host| format!("{host}:{PORT}")));
            options += &format!("KV_JOIN={}\n", all.join(","));
        }
        let mut files = vec![
            (SECRET, self.secret.clone()),
            ("ca.pem", fs::read_to_string(dir.join("ca.pem"))?),
            ("node.pem", certificate),
            ("node.key", key),
        ];
        if host == hosts[0] {
            let password = format!("KV_ADMIN_PASSWORD_FILE=/etc/kv/{PASSWORD}\n");
            options += &password;
            files.extend([(PASSWORD, self.password.clone()), ("backup.env", password)]);
        }
        files.push(("kv.env", options));
        create_folder(&folder.join("etc"))?;
        // This host may have been the first in an earlier run.
        [PASSWORD, "backup.env"]
            .iter()
            .try_for_each(|name| remove(&folder.join("etc").join(name)))?;
        files
            .iter()
            .try_for_each(|(name, text)| write_private(&folder.join("etc").join(name), text))?;
        COMMON.iter().try_for_each(|(name, text)| write_private(&folder.join(name), text))?;
        // Copying the folder follows this link.
        remove(&folder.join("kv"))?;
        symlink(std::env::current_exe()?, folder.join("kv"))
    }

    fn write_client(&self) -> io::Result<()> {
        let folder = fs::canonicalize(&self.args.dir)?;
        let quoted =
            |name| format!("'{}'", folder.join(name).to_string_lossy().replace('\'', "'\\''"));
        let addresses =
            Vec::from_iter(self.args.hosts.iter().map(|host| format!("https://{host}:{PORT}")))
                .join(",");
        let (authority, token) = (quoted("ca.pem"), quoted("admin.token"));
        let text = format!(
            "export KV_ADDR={addresses}\nexport KV_CA_FILE={authority}\nexport KV_TOKEN_FILE={token}\n"
        );
        write_private(&folder.join(CLIENT), &text)
    }
}

/// A host also gives its node and its folder their names.
fn host(text: &str) -> Result<String, &'static str> {
    let text = without_final_dot(text);
    let is_file =
        [SECRET, PASSWORD, ALSO, "ca.pem", "ca.key", CLIENT, "admin.token"].contains(&text);
    let is_name = text.contains(char::is_alphabetic) && !is_file && certificate_name(text).is_ok();
    match check_name(text) {
        Ok(()) if is_name || text.parse().is_ok_and(|it: Ipv4Addr| !it.is_unspecified()) => {
            Ok(text.to_owned())
        }
        _ => Err("write a host name of up to 64 characters or an IPv4 address, without a port"),
    }
}

fn certificate_name(text: &str) -> Result<String, &'static str> {
    let text = without_final_dot(text);
    match ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("write a host name or an IP address, without a scheme or a port"),
    }
}

/// Clients accept no certificate whose name has one.
fn without_final_dot(name: &str) -> &str {
    name.trim_end_matches('.')
}

fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Replaces a file by one that only its owner can read.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    remove(path)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
