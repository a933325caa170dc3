//! The options for access to a node: who may connect, and which secret and certificate protect it.
//!
//! Clients are protected by TLS with a certificate, and the *links* between nodes by a secret that the cluster shares.
//! [`AccessArgs::resolved`] decides who may connect without that protection, and who needs no token. The answer is an
//! [`Admission`].
//!
//! The default is this machine only. So a node refuses to start if it must link to another machine, and neither has a
//! secret nor an option that does without. There is one exception. `kv` can replace some other programs, and reads
//! their environment variables, called *aliases*, such as `DKV_CLUSTER`. Those programs need no secret. So if an alias
//! lists nodes on a private network, their machines are trusted.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use clap::builder::FalseyValueParser;

use super::{Address, Misuse};
use crate::server::secure::{
    Admission, CertificateFiles, Reach, SecurityFiles, Sources, is_local_name,
};

/// Options for access and encryption.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessArgs {
    /// File with the secret that all nodes of the cluster share; kv secret FILE creates one
    #[arg(long, env = "KV_SECRET_FILE", value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Serve every client and link to every node, without encryption or authentication; only for a trusted
    /// network
    #[arg(long, env = "KV_INSECURE", value_parser = FalseyValueParser::new(), conflicts_with = "secret_file")]
    pub insecure: bool,
    /// Machines whose nodes may link without a secret, and so control the cluster: private, any, or ranges such as
    /// 10.10.0.0/16 [default: loopback, and those in VIEW or DKV_CLUSTER]
    #[arg(long, env = "KV_PLAIN_LINKS_FROM", value_name = "SOURCE,…", conflicts_with_all = ["secret_file", "insecure"])]
    pub plain_links_from: Option<Sources>,
    /// How clients connect.
    #[command(flatten)]
    pub clients: ClientArgs,
    /// Web applications that may read and write keys from a browser, such as https://shop.example
    #[arg(long, env = "KV_ALLOW_ORIGIN", value_name = "ORIGIN,…", value_delimiter = ',', value_parser = origin)]
    #[expect(rustdoc::bare_urls, reason = "this is the text of the help")]
    pub allow_origin: Vec<String>,
    /// PEM file with the authorities for client certificates, whose common name is that of a user
    #[arg(long, env = "KV_TLS_CLIENT_CA", value_name = "FILE", requires = "tls_cert")]
    pub tls_client_ca: Option<PathBuf>,
    /// File with a password. Unless the cluster requires tokens, this node creates the user admin with it, and
    /// enables them; give it to one node, with --secret-file
    #[arg(long, env = "KV_ADMIN_PASSWORD_FILE", value_name = "FILE", requires = "secret_file")]
    pub admin_password_file: Option<PathBuf>,
}

/// Options for the connections of clients.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientArgs {
    /// Clients that may use plain HTTP: loopback, private (such as 10.0.0.0/8), any, or ranges such as
    /// 100.64.0.0/10 [default: loopback]
    #[arg(long, env = "KV_PLAIN_HTTP_FROM", value_name = "SOURCE,…")]
    pub plain_http_from: Option<Sources>,
    /// Clients that need no token or certificate until kv auth enable, and may do everything: loopback, private, any,
    /// or ranges [default: loopback with --tls-cert, else those that may use plain HTTP]
    #[arg(long, env = "KV_ANONYMOUS_FROM", value_name = "SOURCE,…")]
    pub anonymous_from: Option<Sources>,
    /// PEM file with the certificate chain for clients; reloaded when it changes. Other machines then need a token or
    /// a client certificate
    #[arg(long, env = "KV_TLS_CERT", value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the private key of the certificate
    #[arg(long, env = "KV_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Host names by which clients without TLS reach the node, besides IP addresses, localhost, the names of
    /// members, and those that end in .internal, .svc or .svc.cluster.local
    #[arg(long, env = "KV_ALLOW_HOST", value_name = "NAME,…", value_delimiter = ',', value_parser = host_name)]
    pub allow_host: Vec<String>,
}

impl ClientArgs {
    /// Which clients these options let in. No other machine may link.
    pub(crate) fn admission(&self) -> Admission {
        // A certificate lets every machine connect, so it must not let every machine in.
        let default = self.tls_cert.is_some().then(Sources::default);
        Admission {
            plain_from: self.plain_http_from.clone().unwrap_or_default(),
            anonymous_from: self.anonymous_from.clone().or(default),
            ..Admission::default()
        }
    }

    /// The files with the certificate chain for clients, and with its private key.
    pub(crate) fn certificate(&self) -> Option<CertificateFiles> {
        Some(CertificateFiles { chain: self.tls_cert.clone()?, key: self.tls_key.clone()? })
    }

    /// The host names by which clients without TLS may reach this program: those of `--allow-host`, and the name of
    /// this machine.
    pub(crate) fn hosts(&self) -> Vec<String> {
        self.allow_host.iter().cloned().chain([super::host_name()]).collect()
    }

    /// A warning if `--plain-http-from` allows other machines, but the node listens only where they cannot reach it.
    pub(crate) fn unused_option(&self, listen: &[Address]) -> Option<String> {
        let is_local = |Address { host, .. }: &Address| match host
            .trim_matches(['[', ']'])
            .parse::<IpAddr>()
        {
            Ok(address) => address.is_loopback(),
            Err(_) => is_local_name(host),
        };
        let allows_other_machines =
            self.plain_http_from.as_ref().is_some_and(|sources| sources.reach() > Reach::Loopback);

        if allows_other_machines && listen.iter().all(is_local) {
            return Some("--plain-http-from has no effect, because only this machine can connect; add --listen 0.0.0.0:PORT".into());
        }
        None
    }
}

/// The access rules that follow from the options and from the addresses of other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// Who gets in with less than full protection.
    pub admission: Admission,
    /// The files with the cluster secret and the certificate.
    pub files: SecurityFiles,
    /// The host names by which clients without TLS may reach the node.
    pub hosts: Vec<String>,
    /// The origins of the web applications that may use keys, as browsers write them.
    pub origins: Vec<String>,
    /// A warning for the log, if the node is open to others.
    pub warning: Option<&'static str>,
}

impl AccessArgs {
    /// Decides who may use a node that links to the nodes at `node_addresses`. `is_from_alias` means that these
    /// addresses come from a variable of another program, whose documented use must keep working.
    pub(super) fn resolved(
        &self,
        node_addresses: &[&Address],
        is_from_alias: bool,
    ) -> Result<Access, Misuse> {
        let mut admission = self.clients.admission();
        let mut warning = None;

        if self.insecure {
            let given_or_any =
                |given: &Option<Sources>| given.clone().unwrap_or_else(|| Reach::Any.into());
            admission.plain_from = given_or_any(&self.clients.plain_http_from);
            admission.anonymous_from = Some(given_or_any(&self.clients.anonymous_from));
            admission.links_from = Reach::Any.into();
            warning = Some(
                "--insecure: anyone who can connect to this node can read and change everything, and take control of the cluster",
            );
        } else if self.secret_file.is_none() {
            admission.links_from = self.plain_links_from.clone().unwrap_or_default();
            let allowed = if is_from_alias { Reach::Private } else { Reach::Loopback };
            check_distance(node_addresses, allowed.max(admission.links_from.reach()))?;

            if is_from_alias && node_addresses.iter().any(|address| is_on_network(address)) {
                admission.trusted_nodes = node_addresses.iter().map(ToString::to_string).collect();
            }
            warning = open_links_warning(&admission);
        }

        // Each of the warnings means that other machines can link without a secret.
        if self.tls_client_ca.is_some() && warning.is_some() {
            return Err(Misuse(
                "--tls-client-ca would protect nothing, because other machines could link to this node without a secret; start all nodes with --secret-file, and without --insecure".into(),
            ));
        }

        Ok(Access {
            admission,
            files: SecurityFiles {
                secret: self.secret_file.clone(),
                certificate: self.clients.certificate(),
                client_authorities: self.tls_client_ca.clone(),
            },
            hosts: self.clients.hosts(),
            origins: self.allow_origin.clone(),
            warning,
        })
    }
}

/// Refuses a node that is further away than a link without a secret may go.
fn check_distance(node_addresses: &[&Address], allowed: Reach) -> Result<(), Misuse> {
    match node_addresses.iter().find(|address| Reach::of_host(&address.host) > allowed) {
        None => Ok(()),
        Some(address) => Err(Misuse(format!(
            "{address} is on another machine, and nodes on several machines need a shared secret; create one with kv secret FILE, copy it to all machines, and start each node with --secret-file FILE (or with --insecure, if you trust everyone on the network)"
        ))),
    }
}

/// Whether an address is that of another machine, or that of this one in a private network. An alias may list only this
/// node, under its address in a container's network. Members that are added later then come from other machines.
fn is_on_network(address: &Address) -> bool {
    let is_private = address.host.parse().is_ok_and(|ip| Reach::of(ip) == Reach::Private);
    is_private || Reach::of_host(&address.host) > Reach::Loopback
}

/// The warning for a node without a secret, if other machines can link to it.
fn open_links_warning(admission: &Admission) -> Option<&'static str> {
    if admission.links_from.reach() > Reach::Loopback {
        Some(
            "no cluster secret: every machine in --plain-links-from can read and change everything, and take control of the cluster; start all nodes with --secret-file instead",
        )
    } else if !admission.trusted_nodes.is_empty() {
        Some(
            "no cluster secret: links are not encrypted, and every program on the machine of a listed node or a member can take control of the cluster; start all nodes with --secret-file",
        )
    } else {
        None
    }
}

/// Parses an entry of `--allow-host`. A URL or a pattern would never match.
fn host_name(text: &str) -> Result<String, &'static str> {
    if text.contains([':', '/', '*']) {
        return Err("write only the host name, without a scheme, port or wildcard");
    }
    Ok(text.trim().trim_end_matches('.').to_owned())
}

/// Parses an entry of `--allow-origin` into the form in which browsers send it.
fn origin(text: &str) -> Result<String, &'static str> {
    const ADVICE: &str =
        "write http:// or https:// and a host, with any port, but without a path or wildcard";

    let text = text.trim().trim_end_matches('/').to_ascii_lowercase();
    let (host, usual_port) = match text.split_once("://") {
        Some(("http", host)) => (host, ":80"),
        Some(("https", host)) => (host, ":443"),
        _ => return Err(ADVICE),
    };
    if host.is_empty() || host.contains(['/', '*', '?', '#', '@', ' ']) {
        return Err(ADVICE);
    }
    // Browsers leave out the usual port of the scheme.
    Ok(text.strip_suffix(usual_port).unwrap_or(&text).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_one_scheme_host_and_port() {
        assert_eq!(origin("HTTPS://Shop.example:443/").as_deref(), Ok("https://shop.example"));
        assert_eq!(origin("http://localhost:8080").as_deref(), Ok("http://localhost:8080"));
        for wrong in ["*", "null", "shop.example", "https://*.example", "http://a/b", "file://a"] {
            assert!(origin(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn options_and_addresses_decide_who_may_connect() {
        let secret = AccessArgs { secret_file: Some("secret".into()), ..AccessArgs::default() };
        let insecure = AccessArgs { insecure: true, ..AccessArgs::default() };
        let clients =
            ClientArgs { plain_http_from: Some(Reach::Private.into()), ..ClientArgs::default() };
        let plain = AccessArgs { clients: clients.clone(), ..AccessArgs::default() };
        let plain_with_secret = AccessArgs { clients, ..secret.clone() };
        let none = AccessArgs::default();
        let certified =
            |args: &AccessArgs| AccessArgs { tls_client_ca: Some("ca".into()), ..args.clone() };
        let linked = AccessArgs { plain_links_from: Some(Reach::Private.into()), ..none.clone() };
        let own = "127.0.0.1:1";
        let private = "10.0.0.1:1";
        let public = "203.0.113.1:1";
        let name = "db1:1";
        // How far away clients and nodes may be, and how many nodes are trusted.
        let closed = Some("Loopback Loopback 0");
        for (args, node_addresses, is_from_alias, expected) in [
            (&none, &[][..], false, closed),
            (&none, &[own, "localhost:2"], false, closed),
            (&none, &[own, private], false, None),
            (&none, &[name], false, None),
            (&none, &[public], false, None),
            (&none, &[own], true, closed),
            (&none, &[own, private, name], true, Some("Loopback Loopback 3")),
            (&none, &[private, public], true, None),
            (&linked, &[private], false, Some("Loopback Private 0")),
            (&linked, &[private], true, Some("Loopback Private 1")),
            (&linked, &[public], false, None),
            (&secret, &[private, public, name], false, closed),
            (&secret, &[private], true, closed),
            (&insecure, &[public], false, Some("Any Any 0")),
            (&certified(&insecure), &[], false, None),
            (&certified(&none), &[own, private], true, None),
            (&certified(&linked), &[], false, None),
            (&certified(&secret), &[private], true, closed),
            (&plain, &[], false, Some("Private Loopback 0")),
            (&plain, &[name], false, None),
            (&plain_with_secret, &[name], false, Some("Private Loopback 0")),
        ] {
            let node_addresses: Vec<Address> =
                node_addresses.iter().map(|text| Address::parse(text).unwrap()).collect();
            let access = args.resolved(&node_addresses.iter().collect::<Vec<_>>(), is_from_alias);
            let found = access.as_ref().ok().map(|access| {
                let Admission { plain_from, links_from, trusted_nodes, .. } = &access.admission;
                format!("{:?} {:?} {}", plain_from.reach(), links_from.reach(), trusted_nodes.len())
            });
            assert_eq!(found.as_deref(), expected, "{args:?} {node_addresses:?} {is_from_alias}");
            if let Err(misuse) = access {
                assert!(misuse.0.contains("--secret-file"), "{misuse}");
            }
        }
    }

    #[test]
    fn a_certificate_lets_no_other_machine_in_without_a_token_unless_an_option_does() {
        let anonymous_from = |insecure, anonymous_from| {
            let clients = ClientArgs {
                tls_cert: Some("node.pem".into()),
                plain_http_from: Some(Reach::Private.into()),
                anonymous_from,
                ..ClientArgs::default()
            };
            let args = AccessArgs { insecure, clients, ..AccessArgs::default() };
            args.resolved(&[], false).unwrap().admission.anonymous_from.unwrap().reach()
        };
        assert_eq!(anonymous_from(false, None), Reach::Loopback);
        assert_eq!(anonymous_from(false, Some(Reach::Private.into())), Reach::Private);
        assert_eq!(anonymous_from(true, None), Reach::Any);
    }
}
