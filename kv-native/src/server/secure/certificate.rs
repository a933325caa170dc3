//! The certificates for TLS with clients.
//!
//! [`read`] turns the node's certificate and key into a TLS configuration. It is called at the start, and then
//! regularly to notice renewed files. If the operator has named authorities for clients, a client may present a
//! certificate, too, instead of a token. The common name in that [`ClientCertificate`] is the name of a user.

use std::path::Path;
use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, InconsistentKeys, RootCertStore, ServerConfig};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;

use super::{Loaded, provider};
use crate::text;

/// What a verified certificate says about a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientCertificate {
    /// The common name of the certificate.
    pub(crate) name: Arc<str>,
    /// When the certificate expires, in seconds since 1970.
    pub(crate) expires: u64,
}

impl ClientCertificate {
    /// Reads the first certificate of a chain; `None` unless it has exactly one common name.
    pub(super) fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let certificate = Certificate::from_der(chain.first()?).ok()?;
        let subject = certificate.tbs_certificate().subject();
        let names: Vec<_> =
            subject.iter().filter(|attribute| attribute.oid == COMMON_NAME).collect();
        let [name] = names[..] else { return None };

        let name = str::from_utf8(name.value.value()).ok()?;
        Some(Self { name: name.into(), expires: expiry(&certificate) })
    }

    /// Whether the certificate has not expired yet. TLS checks that only when a connection opens, and the connection
    /// may outlive the certificate.
    pub(crate) fn is_valid(&self) -> bool {
        UnixTime::now().as_secs() < self.expires
    }
}

/// The certificate of this node.
#[derive(Debug)]
pub(super) struct ServerCertificate {
    pub(super) config: Arc<ServerConfig>,
    /// The earliest expiry among the certificates of the chain, in seconds since 1970.
    pub(super) expires: Option<u64>,
}

/// Reads a certificate chain, its private key, and the authorities that sign the certificates of clients, all in PEM.
///
/// The result also has the bytes of the files. The caller compares them with the previous ones, and logs the
/// `reload_message` if they differ. A certificate outside its validity period is accepted, with a `warning`.
pub(super) fn read(
    chain: &Path,
    key: &Path,
    authorities: Option<&Path>,
) -> Result<Loaded<ServerCertificate>, String> {
    let read_file = |path: &Path| {
        let text = text::read_lossy(path);
        text.map(String::into_bytes)
            .map_err(|error| format!("{} cannot be read: {error}", path.display()))
    };
    let chain_text = read_file(chain)?;
    let key_text = read_file(key)?;
    let not_pem_error = |path: &Path, what: &str, error: &dyn std::fmt::Display| {
        format!("{} contains no {what} in PEM format: {error}", path.display())
    };

    let certificates: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(&chain_text)
        .collect::<Result<_, _>>()
        .map_err(|error| not_pem_error(chain, "certificate", &error))?;
    let Some(first) = certificates.first() else {
        return Err(not_pem_error(chain, "certificate", &"no certificate found"));
    };
    let warning = validity_problem(first).map(|problem| {
        format!("the certificate {} {problem}; clients will reject it", chain.display())
    });
    let expires = certificates
        .iter()
        .filter_map(|der| Certificate::from_der(der).ok())
        .map(|certificate| expiry(&certificate))
        .min();

    let private_key = PrivateKeyDer::from_pem_slice(&key_text)
        .map_err(|error| not_pem_error(key, "private key", &error))?;
    let authorities_text = authorities.map(read_file).transpose()?.unwrap_or_default();
    let verifier = match authorities {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(path) => client_verifier(&authorities_text)
            .map_err(|error| not_pem_error(path, "certificate authority", &error))?,
    };

    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .and_then(|config| {
            config.with_client_cert_verifier(verifier).with_single_cert(certificates, private_key)
        });
    let mut config = config.map_err(|error| match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            format!("{} is not the key of the certificate {}", key.display(), chain.display())
        }
        error => format!("the certificate {} cannot be used: {error}", chain.display()),
    })?;
    // Offer HTTP/2 and HTTP/1.1 in the TLS handshake, in this order of preference.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];

    Ok(Loaded {
        bytes: [chain_text, key_text, authorities_text].concat(),
        value: Arc::new(ServerCertificate { config: Arc::new(config), expires }),
        reload_message: match authorities {
            None => format!("clients now get the new certificate {}", chain.display()),
            Some(path) => format!(
                "reloaded the certificate {} and the client authorities {}",
                chain.display(),
                path.display()
            ),
        },
        warning,
    })
}

/// When a certificate expires, in seconds since 1970.
fn expiry(certificate: &Certificate) -> u64 {
    certificate.tbs_certificate().validity().not_after.to_unix_duration().as_secs()
}

/// A verifier for the certificates of clients. It accepts a client without a certificate, because that client may have
/// a token. If it has neither, its requests are refused later.
fn client_verifier(pem: &[u8]) -> Result<Arc<dyn ClientCertVerifier>, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(pem) {
        roots.add(authority?)?;
    }
    Ok(WebPkiClientVerifier::builder_with_provider(roots.into(), provider())
        .allow_unauthenticated()
        .build()?)
}

/// Checks the validity period of a certificate. Returns the problem, if there is one.
fn validity_problem(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    // With no trusted root, this verification always fails. But it checks the period before it looks for the issuer,
    // so the kind of error tells whether the period is the problem.
    let verified = verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &RootCertStore::empty(),
        &[],
        UnixTime::now(),
        provider().signature_verification_algorithms.all,
    );
    match verified {
        Err(Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => Some("has expired; renew it"),
        Err(Error::InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        )) => Some("is not valid yet; check the clock of this machine"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str) -> std::path::PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/certificates").join(name)
    }

    #[test]
    fn a_byte_order_mark_hides_no_certificate() {
        let folder = tempfile::tempdir().unwrap();
        let [chain, key] = ["node.pem", "node.key"].map(|name| {
            let marked = folder.path().join(name);
            let pem = std::fs::read_to_string(file(name)).unwrap();
            std::fs::write(&marked, format!("\u{feff}{pem}")).unwrap();
            marked
        });
        assert_eq!(read(&chain, &key, Some(&chain)).unwrap().warning, None);
    }

    #[test]
    fn the_error_says_what_is_wrong_with_a_certificate() {
        let read = |chain: &str, key: &str| read(&file(chain), &file(key), None);
        assert_eq!(read("node.pem", "node.key").unwrap().warning, None);
        assert!(read("expired.pem", "node.key").unwrap().warning.unwrap().contains("has expired"));
        for (chain, key, expected) in [
            ("node.pem", "other.key", "is not the key of"),
            ("node.key", "node.key", "contains no certificate"),
            ("node.pem", "node.pem", "contains no private key"),
            ("absent.pem", "node.key", "cannot be read"),
        ] {
            let error = read(chain, key).err().unwrap();
            assert!(error.contains(expected), "{chain} {key}: {error}");
        }
    }
}
