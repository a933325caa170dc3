//! `kv init`: writes all that a secure cluster needs into a folder, with one folder for each host.
//!
//! The hosts share a secret, an administrator's password, and a certificate *authority*, which issues a TLS
//! certificate for each of them. A host's folder has its secrets, its options, this program, systemd units and
//! `install.sh`. Only the first host gets the password, because it makes the backups.
//!
//! The command can be run again on the same folder, to add hosts or to renew certificates. It then keeps the secrets.
//!
//! The scripts and systemd units in `init/` are symbolic links into `deploy/`, so edit them there.

mod authority;
mod foreign_files;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

use clap::Args;
use rustls::pki_types::ServerName;
use serde_json::json;

use self::authority::Authority;
use super::{Exit, Kind, files, report_done};
use crate::server::config::check_name;
use crate::server::secure::{create_secret, read_password, read_secrets};
use crate::text;

const PORT: u16 = 7101;
const SECRET_FILE: &str = "cluster.secret";
const PASSWORD_FILE: &str = "admin.password";
/// The file with the variables for clients. It is written last, so a folder without it belongs to a new cluster.
const CLIENT_ENV_FILE: &str = "client.env";
/// The file that keeps the names of `--also` for later runs.
const EXTRA_NAMES_FILE: &str = "also.txt";

/// The files that are the same on every host.
const COMMON_FILES: [(&str, &str); 5] = [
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
    #[arg(required = true, value_name = "HOST", value_parser = parse_host)]
    hosts: Vec<String>,
    /// Further names or addresses for all certificates, such as that of a load balancer; later runs keep them
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = parse_certificate_name)]
    also: Vec<String>,
}

/// What all hosts share.
struct Cluster<'a> {
    args: &'a InitArgs,
    /// Whether no earlier run has completed the folder.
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
        let message = format!(
            "{} is incomplete: {error}. Solve that, and run the command again",
            dir.display()
        );
        Exit::new(Kind::Partial, message).with_exit_code_1()
    };
    foreign_files::check(args)?;
    let is_new = !dir.join(CLIENT_ENV_FILE).exists();
    check_hosts(args, is_new)?;

    let cluster = Cluster::open(args, is_new).map_err(failed)?;
    for host in hosts {
        cluster.write_host(host).map_err(failed)?;
    }
    cluster.write_client().map_err(failed)?;

    let folder = dir.display();
    let names = hosts.join(", ");
    let secrets = if is_new { "the secrets of a new cluster" } else { "its earlier secrets" };
    let warning = if is_new && hosts.len() < 3 {
        ". With fewer than three hosts, none of them may fail"
    } else {
        ""
    };
    let message = format!(
        "wrote the folder {folder} for {names}, with {secrets}{warning}. Copy {folder}/HOST to each host, and run its install.sh there as root. Then `. {folder}/client.env` lets kv on this machine use the cluster"
    );
    report_done(&json!({ "folder": dir.to_string_lossy(), "hosts": hosts }), &message)
}

/// Refuses a list that would give the hosts a wrong picture of their cluster.
fn check_hosts(InitArgs { dir, hosts, .. }: &InitArgs, is_new: bool) -> Result<(), Exit> {
    let folder = dir.to_string_lossy();
    // A folder with a name like `a.example.com` is probably the first host, and the user has forgotten the folder.
    if is_new && folder.contains('.') && parse_host(&folder).is_ok() {
        return Err(Exit::misuse(format!(
            "the first argument must be a folder; nothing was changed. Write kv init cluster {folder} {}. For a folder of that name, write ./{folder}",
            hosts.join(" ")
        )));
    }

    for (index, host) in hosts.iter().enumerate() {
        if hosts[..index].iter().any(|earlier| earlier.eq_ignore_ascii_case(host)) {
            return Err(Exit::misuse(format!("{host} is listed twice; nothing was changed")));
        }
    }

    // The folder is from an earlier run, but has none of the listed hosts.
    if !is_new && !hosts.iter().any(|host| dir.join(host).exists()) {
        return Err(Exit::misuse(format!(
            "{} belongs to a cluster of other hosts; nothing was changed. To add a host, list it after the others. For another cluster, name another folder",
            dir.display()
        )));
    }

    // Every host of an earlier run must be listed again.
    let Ok(entries) = fs::read_dir(dir) else { return Ok(()) };
    for entry in entries.flatten() {
        let is_host = entry.path().join("etc/kv.env").exists();
        if is_host && !hosts.iter().any(|host| entry.file_name() == **host) {
            return Err(Exit::misuse(format!(
                "the list lacks {}; nothing was changed. List all hosts. If this one has left the cluster, first delete the folder {}",
                entry.file_name().display(),
                entry.path().display()
            )));
        }
    }
    Ok(())
}

impl<'a> Cluster<'a> {
    /// Reads the secrets in the folder, after creating those that a new cluster lacks.
    fn open(args: &'a InitArgs, is_new: bool) -> io::Result<Self> {
        create_folder(&args.dir)?;
        let secret = open_secret(&args.dir, SECRET_FILE, is_new);
        let password = open_secret(&args.dir, PASSWORD_FILE, is_new);

        let also_file = args.dir.join(EXTRA_NAMES_FILE);
        let earlier = if also_file.exists() { text::read(&also_file)? } else { String::new() };
        let mut names: BTreeSet<String> = earlier.split_whitespace().map(String::from).collect();
        names.extend(args.also.iter().cloned());
        let also = Vec::from_iter(names);
        write_private(&also_file, &also.join("\n"))?;

        Ok(Self {
            args,
            also,
            is_new,
            authority: Authority::open(&args.dir, is_new)?,
            secret: secret?,
            password: password?,
        })
    }

    /// Writes the folder that is copied to a host. Its `etc` becomes `/etc/kv` there.
    fn write_host(&self, host: &str) -> io::Result<()> {
        let folder = self.args.dir.join(host);
        let etc = folder.join("etc");

        let mut names = vec![host.to_owned(), "localhost".to_owned(), "127.0.0.1".to_owned()];
        names.extend(self.also.iter().cloned());
        let (certificate, key) = self.authority.issue(names)?;

        let mut options = self.node_options(host, &etc);
        let mut files = vec![
            (SECRET_FILE, self.secret.clone()),
            ("ca.pem", text::read_lossy(&self.args.dir.join("ca.pem"))?),
            ("node.pem", certificate),
            ("node.key", key),
        ];
        if host == self.args.hosts[0] {
            let password = format!("KV_ADMIN_PASSWORD_FILE=/etc/kv/{PASSWORD_FILE}\n");
            options += &password;
            files.extend([(PASSWORD_FILE, self.password.clone()), ("backup.env", password)]);
        }
        files.push(("kv.env", options));

        create_folder(&etc)?;
        // Only the first host keeps these two files. This host may have been the first in an earlier run.
        remove_if_present(&etc.join(PASSWORD_FILE))?;
        remove_if_present(&etc.join("backup.env"))?;
        for (name, text) in files {
            write_private(&etc.join(name), &text)?;
        }
        for (name, text) in COMMON_FILES {
            write_private(&folder.join(name), text)?;
        }

        // The program is linked, not copied. Copying the folder to the host follows the link.
        remove_if_present(&folder.join("kv"))?;
        symlink(std::env::current_exe()?, folder.join("kv"))
    }

    /// The variables with which a host starts its node. `etc` has those of an earlier run, if there was one.
    fn node_options(&self, host: &str, etc: &Path) -> String {
        let members = self.list_hosts(|host| format!("{host}@{host}:{PORT}"));
        let mut options = format!(
            "KV_NAME={host}\nKV_LISTEN=0.0.0.0:{PORT}\nKV_CLUSTER={members}\nKV_SECRET_FILE=/etc/kv/{SECRET_FILE}\n\
             KV_TLS_CERT=/etc/kv/node.pem\nKV_TLS_KEY=/etc/kv/node.key\nKV_TLS_CLIENT_CA=/etc/kv/ca.pem\n"
        );

        // A host that is added later gets `KV_JOIN`, so that it only joins. Otherwise, the added hosts could found a
        // second cluster among themselves. A host of an earlier run keeps the role that its old options show.
        let earlier = text::read_lossy(&etc.join("kv.env"));
        let is_founder = self.is_new || earlier.is_ok_and(|options| !options.contains("KV_JOIN="));
        if !is_founder {
            options += &format!("KV_JOIN={}\n", self.list_hosts(|host| format!("{host}:{PORT}")));
        }
        options
    }

    /// Writes the variables with which a shell on this machine uses the cluster.
    fn write_client(&self) -> io::Result<()> {
        let folder = fs::canonicalize(&self.args.dir)?;
        // Quotes a path for the shell, where a `'` inside single quotes must be written as `'\''`.
        let quoted =
            |name| format!("'{}'", folder.join(name).to_string_lossy().replace('\'', "'\\''"));

        let addresses = self.list_hosts(|host| format!("https://{host}:{PORT}"));
        let authority = quoted("ca.pem");
        // This file does not exist yet. `kv auth login` can write it.
        let token = quoted("admin.token");
        let text = format!(
            "export KV_ADDR={addresses}\nexport KV_CA_FILE={authority}\nexport KV_TOKEN_FILE={token}\n"
        );
        write_private(&folder.join(CLIENT_ENV_FILE), &text)
    }

    /// An entry for each host, separated by commas.
    fn list_hosts(&self, entry: impl Fn(&String) -> String) -> String {
        let entries: Vec<String> = self.args.hosts.iter().map(entry).collect();
        entries.join(",")
    }
}

/// Reads a file with a secret, which is first created if the cluster is new. Refuses a file that would keep
/// the nodes from starting.
fn open_secret(folder: &Path, name: &str, is_new: bool) -> io::Result<String> {
    let path = folder.join(name);
    if !path.exists() {
        if !is_new {
            return Err(io::Error::other(format!(
                "{name} is missing, but the first host has a copy in /etc/kv"
            )));
        }
        create_secret(&path).map_err(io::Error::other)?;
    }

    if name == PASSWORD_FILE {
        read_password(&path).map_err(io::Error::other)?;
    } else {
        read_secrets(&path).map_err(io::Error::other)?;
    }
    text::read_lossy(&path)
}

/// Parses a host. The text also becomes the name of its node and of its folder, so it must be a valid node name, and
/// differ from the files beside that folder.
fn parse_host(text: &str) -> Result<String, &'static str> {
    let text = without_final_dot(text);
    let is_file = [
        SECRET_FILE,
        PASSWORD_FILE,
        EXTRA_NAMES_FILE,
        "ca.pem",
        "ca.key",
        CLIENT_ENV_FILE,
        "admin.token",
    ]
    .contains(&text);
    let is_name =
        text.contains(char::is_alphabetic) && !is_file && parse_certificate_name(text).is_ok();
    let is_address = text.parse().is_ok_and(|address: Ipv4Addr| !address.is_unspecified());

    if check_name(text).is_ok() && (is_name || is_address) {
        Ok(text.to_owned())
    } else {
        Err("write a host name of up to 64 characters or an IPv4 address, without a port")
    }
}

/// Parses a name for a certificate: a host name, which may begin with the wildcard `*.`, or an IP address.
fn parse_certificate_name(text: &str) -> Result<String, &'static str> {
    let text = without_final_dot(text);
    match ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("write a host name or an IP address, without a scheme or a port"),
    }
}

/// Clients accept no certificate whose name ends with a dot.
fn without_final_dot(name: &str) -> &str {
    name.trim_end_matches('.')
}

fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Replaces a file by one that only its owner can read.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    files::replace(path, text.as_bytes(), files::PRIVATE)
}

/// Removes a file, if it exists.
fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
