//! The certificate authority of one cluster, with which `kv init` signs a TLS certificate for each node.
//!
//! The authority is two files: the private key `ca.key`, and the certificate `ca.pem`, which clients trust.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::write_private;
use crate::text;

const DAY: Duration = Duration::from_secs(86_400);
const AUTHORITY_DAYS: u32 = 20 * 365;

/// Apple's systems refuse certificates of servers that last longer than 825 days.
const NODE_DAYS: u32 = 2 * 365;

/// The key and the name with which the certificates of the nodes are signed.
pub(super) struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Reads the authority in a folder, and checks that its key and certificate belong together. If the cluster
    /// `is_new`, missing files are created. Otherwise that is an error, because the hosts trust the old certificate.
    pub(super) fn open(folder: &Path, is_new: bool) -> io::Result<Self> {
        let mut params = parameters("kv authority", Vec::new(), AUTHORITY_DAYS)?;
        // The authority may sign certificates of servers, but not of further authorities.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        let certificate_file = folder.join("ca.pem");
        let key_file = folder.join("ca.key");
        if !certificate_file.exists() && !is_new {
            return Err(io::Error::other(
                "ca.pem is missing, but every host has a copy in /etc/kv",
            ));
        }
        if !certificate_file.exists() && !key_file.exists() {
            let pair = KeyPair::generate().map_err(io::Error::other)?;
            write_private(&key_file, &pair.serialize_pem())?;
        }

        let unreadable = |error: &dyn std::error::Error| {
            io::Error::other(format!("{} cannot be read: {error}", key_file.display()))
        };
        let text = text::read_lossy(&key_file).map_err(|error| unreadable(&error))?;
        let pair = KeyPair::from_pem(&text).map_err(|error| unreadable(&error))?;

        if !certificate_file.exists() {
            let signed = params.self_signed(&pair).map_err(io::Error::other)?;
            write_private(&certificate_file, &signed.pem())?;
        }

        // A certificate contains the bytes of its public key, so a search shows whether the files belong together.
        // An unreadable certificate counts as empty, so the search fails.
        let pem = text::read_lossy(&certificate_file).unwrap_or_default();
        let signed =
            CertificateDer::from_pem_slice(pem.as_bytes()).unwrap_or_else(|_| Vec::new().into());
        if memchr::memmem::find(&signed, pair.public_key_raw()).is_none() {
            let message = format!(
                "{} is not the certificate of {}",
                certificate_file.display(),
                key_file.display()
            );
            return Err(io::Error::other(message));
        }

        Ok(Self(Issuer::new(params, pair)))
    }

    /// A certificate for a server with these names, and its key, in PEM. No client can use it to act as a user.
    pub(super) fn issue(&self, names: Vec<String>) -> io::Result<(String, String)> {
        let mut params = parameters(&names[0].clone(), names, NODE_DAYS)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;

        let pair = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params.signed_by(&pair, &self.0).map_err(io::Error::other)?;
        Ok((certificate.pem(), pair.serialize_pem()))
    }
}

fn parameters(common_name: &str, names: Vec<String>, days: u32) -> io::Result<CertificateParams> {
    let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);

    let now = rcgen::date_time_ymd(1970, 1, 1)
        + SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // The clock of a client may be behind.
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    Ok(params)
}
