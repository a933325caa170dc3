//! The protection of connections: TLS, and who may connect without it.
//!
//! [`Security`] holds the two means of protection, and reloads their files when they change. Nodes prove to each other
//! that they know the *cluster secret*, from which a key is derived. Clients get TLS with an ordinary certificate.
//!
//! One port serves everything. The first byte shows whether the peer speaks TLS, and the protocol that it asks for in
//! the handshake (ALPN) shows whether it is a node:
//!
//! | peer | with TLS | without TLS |
//! | --- | --- | --- |
//! | node | authenticates with the cluster secret ([`secret`]) | from this machine, or `--plain-links-from`, if this node has no secret |
//! | client | gets a certificate ([`certificate`]) | from this machine, or `--plain-http-from` ([`admission`]) |
//!
//! Left out: certificates for nodes, and rights between nodes. Whoever knows the secret is trusted like a
//! member.

mod accept;
mod address_class;
mod admission;
mod certificate;
mod secret;
mod secret_file;

pub(crate) use accept::{Channel, Wire};
pub use address_class::{Reach, Sources};
pub(crate) use address_class::{is_internal_name, is_local_name};
pub use admission::Admission;
pub(crate) use certificate::ClientCertificate;
pub(crate) use secret::{Key, KeyRing};
pub(crate) use secret_file::{create as create_secret, new_secret, read_password, read_secrets};

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use tokio::sync::watch;
use tracing::{info, warn};

use super::log::AuditLog;

/// How often the files are checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What protects the connections of a node.
#[derive(Debug)]
pub(crate) struct Security {
    /// Who gets in with less than full protection.
    pub(crate) admission: Admission,
    /// The addresses of the machines that [`admission`] trusts now.
    trusted_machines: ArcSwap<Vec<IpAddr>>,
    /// The keys of the cluster's secrets; `None` without a secret.
    key_ring: Option<watch::Receiver<Arc<KeyRing>>>,
    /// TLS for clients; `None` without a certificate.
    certificate: Option<watch::Receiver<Arc<certificate::ServerCertificate>>>,
    audit_log: Arc<AuditLog>,
}

/// The files with the secrets and the certificate of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityFiles {
    /// The file with the secrets of the cluster.
    pub secret: Option<PathBuf>,
    /// The files with the certificate chain for clients, and with its private key.
    pub certificate: Option<CertificateFiles>,
    /// The file with the authorities that sign the certificates of clients.
    pub client_authorities: Option<PathBuf>,
}

/// The files with which a node proves its identity to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The file with the certificate chain.
    pub chain: PathBuf,
    /// The file with the private key.
    pub key: PathBuf,
}

impl Security {
    /// Reads the files, and reads them again whenever they change. The error says what is wrong with them.
    pub(crate) fn open(
        files: &SecurityFiles,
        admission: Admission,
        audit_log: Arc<AuditLog>,
    ) -> Result<Self, String> {
        let key_ring =
            files.secret.clone().map(|path| load_and_watch(move || KeyRing::read(&path)));
        let authorities = files.client_authorities.clone();
        let certificate = files.certificate.clone().map(|CertificateFiles { chain, key }| {
            load_and_watch(move || certificate::read(&chain, &key, authorities.as_deref()))
        });

        Ok(Self {
            admission,
            trusted_machines: ArcSwap::default(),
            key_ring: key_ring.transpose()?,
            certificate: certificate.transpose()?,
            audit_log,
        })
    }

    /// The keys that are accepted now; `None` without a cluster secret.
    pub(crate) fn key_ring(&self) -> Option<Arc<KeyRing>> {
        self.key_ring.as_ref().map(|keys| Arc::clone(&keys.borrow()))
    }

    /// Completes when the secret behind a peer's key is removed from the file, so that its link can be closed. Without
    /// a key, this never completes.
    pub(crate) async fn until_retired(&self, key: Option<&Key>) {
        if let (Some(key_ring), Some(key)) = (&self.key_ring, key)
            && key_ring.clone().wait_for(|keys| !keys.accepts(key)).await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    /// Whether clients can use TLS.
    pub(crate) fn has_certificate(&self) -> bool {
        self.certificate.is_some()
    }

    /// When the certificate for clients expires, in seconds since 1970.
    pub(crate) fn certificate_expires(&self) -> Option<u64> {
        self.certificate.as_ref()?.borrow().expires
    }

    fn certificate(&self) -> Option<Arc<ServerConfig>> {
        self.certificate.as_ref().map(|certificate| Arc::clone(&certificate.borrow().config))
    }
}

/// The result of reading files.
struct Loaded<T> {
    /// The content of the files, to notice changes.
    bytes: Vec<u8>,
    value: Arc<T>,
    /// The log message if the files have changed.
    reload_message: String,
    /// A problem that does not prevent the use of the files.
    warning: Option<String>,
}

/// Reads files now, and again whenever they change. If the new files cannot be used, the error is logged
/// once, and the previous value stays.
fn load_and_watch<T: Send + Sync + 'static>(
    read: impl Fn() -> Result<Loaded<T>, String> + Send + 'static,
) -> Result<watch::Receiver<Arc<T>>, String> {
    let Loaded { bytes, value, warning, .. } = read()?;
    let (publisher, current) = watch::channel(value);
    tokio::spawn(keep_reloading(read, publisher, bytes, warning));
    Ok(current)
}

/// Publishes each change of some files, until nobody listens. `bytes` and `warning` come from their first reading.
async fn keep_reloading<T>(
    read: impl Fn() -> Result<Loaded<T>, String>,
    publisher: watch::Sender<Arc<T>>,
    mut bytes: Vec<u8>,
    warning: Option<String>,
) {
    // The files are read every second, so a warning is logged only if it differs from that of the previous reading.
    let mut last_warning = None;
    let mut warn_once = |warning: Option<String>| {
        if warning != last_warning
            && let Some(text) = &warning
        {
            warn!("{text}");
        }
        last_warning = warning;
    };
    warn_once(warning);

    let mut has_failed_once = false;
    while !publisher.is_closed() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        match read() {
            Ok(loaded) => {
                has_failed_once = false;
                if loaded.bytes != bytes {
                    info!("{}", loaded.reload_message);
                    bytes = loaded.bytes;
                    publisher.send_replace(loaded.value);
                }
                warn_once(loaded.warning);
            }
            // One failure is normal, because a certificate and its key are replaced one after the other.
            Err(_) if !has_failed_once => has_failed_once = true,
            Err(error) => warn_once(Some(format!("{error}; the previous content stays in use"))),
        }
    }
}

/// The cryptography that this process uses.
#[expect(
    deprecated,
    reason = "the provider with post-quantum key exchange takes minutes to build; this is the one place to change"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The TLS error behind a failed handshake, if there is one.
pub(crate) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

    use super::*;

    #[tokio::test]
    #[ignore = "slow"]
    async fn files_cause_a_warning_only_if_they_stay_unusable() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let _guard = tracing::subscriber::set_default(
            tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish(),
        );
        let reads = AtomicU8::new(0);
        let read = move || match reads.fetch_add(1, Relaxed) {
            1 => Err("half replaced".into()),
            3..6 => Err("broken".into()),
            read => Ok(Loaded {
                bytes: vec![read],
                value: Arc::new(read),
                reload_message: String::new(),
                warning: None,
            }),
        };
        load_and_watch(read).unwrap().wait_for(|read| **read >= 6).await.unwrap();
        let log = std::fs::read_to_string(log).unwrap();
        assert_eq!(
            ["half replaced", "broken"].map(|text| log.matches(text).count()),
            [0, 1],
            "{log}"
        );
    }
}
