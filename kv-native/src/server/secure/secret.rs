//! The cluster secret, and the TLS between nodes that is derived from it.
//!
//! Each secret yields a key pair, the same on every node, so there are no certificates to issue or renew.
//! In the handshake both sides prove with raw public keys (RFC 7250) that they know a secret of the
//! cluster. The [file](super::secret_file) may have several. A node uses the first and accepts all, so a secret can be
//! replaced while the cluster runs: add the new one on all nodes, move it to the first line on all nodes,
//! then remove the old one.
//!
//! A second key is derived from each secret to sign *causal contexts*: the records of what a client has seen, which the
//! client sends back with later requests.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use ring::hkdf::{HKDF_SHA256, Prk, Salt};
use ring::hmac;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::ring::sign::any_eddsa_type;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerMisbehaved, ServerConfig, SignatureScheme,
};

use super::secret_file::read_secrets;
use super::{Loaded, provider};

/// The protocol name (ALPN) of links between nodes.
pub(crate) const LINK_PROTOCOL: &[u8] = b"kv-link";

/// The bytes before the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410).
const PKCS8_HEAD: [u8; 16] = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];

/// The public key derived from a secret.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Key(CertificateDer<'static>);

/// The keys of all accepted secrets, and the TLS configurations that use them.
#[derive(Debug)]
pub(crate) struct KeyRing {
    keys: Vec<Key>,
    /// For links that other nodes dial.
    pub(super) server: Arc<ServerConfig>,
    /// For links that this node dials.
    pub(crate) client: Arc<ClientConfig>,
    /// For signing causal contexts, one for each secret.
    pub(crate) contexts: Vec<hmac::Key>,
}

impl KeyRing {
    /// Reads a file of secrets.
    pub(super) fn read(path: &Path) -> Result<Loaded<Self>, String> {
        let secrets = read_secrets(path)?;
        let key_ring = Self::of(&secrets)
            .map_err(|error| format!("cannot derive keys from the cluster secret: {error}"))?;
        let names: Vec<String> = key_ring.keys.iter().map(Key::to_string).collect();
        let reload_message = format!("the cluster secrets are now {}", names.join(", "));
        Ok(Loaded {
            bytes: secrets.join("\n").into_bytes(),
            value: Arc::new(key_ring),
            reload_message,
            warning: None,
        })
    }

    /// The TLS configuration with which a command proves that it knows the secrets in a file.
    pub(crate) fn client_of(path: &Path) -> Result<Arc<ClientConfig>, String> {
        Ok(Arc::clone(&Self::read(path)?.value.client))
    }

    /// Derives the keys of these secrets. The first secret is the one that this node uses.
    fn of(secrets: &[impl AsRef<str>]) -> Result<Self, Error> {
        let pairs = secrets
            .iter()
            .map(|secret| key_pair_of(secret.as_ref()))
            .collect::<Result<Vec<_>, _>>()?;
        let keys: Vec<Key> =
            pairs.iter().flat_map(|pair| pair.cert.first()).cloned().map(Key).collect();
        let own = Arc::new(pairs.into_iter().next().ok_or(Error::NoCertificatesPresented)?);

        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Arc::new(Verifier { keys: keys.clone(), algorithms });

        let resolver = AlwaysResolvesServerRawPublicKeys::new(Arc::clone(&own));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::clone(&verifier) as _)
            .with_cert_resolver(Arc::new(resolver));
        server.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
        // Resuming a session would skip the authentication.
        server.send_tls13_tickets = 0;

        // `dangerous` only allows a custom verifier, which checks the peer's key instead of a certificate.
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(own)));
        client.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
        client.resumption = Resumption::disabled();
        client.enable_sni = false;

        let contexts = secrets
            .iter()
            .map(|secret| context_key_of(secret.as_ref()))
            .collect::<Result<_, _>>()?;
        Ok(Self { keys, server: Arc::new(server), client: Arc::new(client), contexts })
    }

    /// Whether the secret behind this key is accepted.
    pub(crate) fn accepts(&self, key: &Key) -> bool {
        self.keys.contains(key)
    }

    /// All accepted keys; the first is the one that this node uses.
    pub(crate) fn keys(&self) -> &[Key] {
        &self.keys
    }
}

impl Key {
    /// The key that the peer has authenticated with.
    pub(crate) fn of_peer(certificates: Option<&[CertificateDer<'static>]>) -> Option<Self> {
        certificates?.first().cloned().map(Self)
    }
}

/// Shown as eight hexadecimal digits, for people to compare. They reveal nothing about the secret.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digest = digest(&SHA256, &self.0);
        digest.as_ref().iter().take(4).try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({self})")
    }
}

/// The first step of HKDF (RFC 5869), which condenses a secret. `expand` then yields an unrelated key for each label.
fn extract(secret: &str) -> Prk {
    Salt::new(HKDF_SHA256, b"kv cluster secret").extract(secret.as_bytes())
}

/// Derives the key that signs causal contexts.
fn context_key_of(secret: &str) -> Result<hmac::Key, Error> {
    let derived = extract(secret);
    let key = derived.expand(&[b"causal contexts"], hmac::HMAC_SHA256).map(hmac::Key::from);
    key.map_err(|_| Error::General("the key derivation failed".into()))
}

/// Derives the key pair of a secret.
fn key_pair_of(secret: &str) -> Result<CertifiedKey, Error> {
    let failed = |_| Error::General("the key derivation failed".into());
    let derived = extract(secret);

    // The private key in PKCS #8: the fixed head, and then 32 derived bytes.
    let mut der = [0; PKCS8_HEAD.len() + 32];
    der[..PKCS8_HEAD.len()].copy_from_slice(&PKCS8_HEAD);
    let expanded = derived.expand(&[b"links between nodes"], HKDF_SHA256).map_err(failed)?;
    expanded.fill(&mut der[PKCS8_HEAD.len()..]).map_err(failed)?;

    let key = any_eddsa_type(&PrivatePkcs8KeyDer::from(der.as_slice()))?;
    // With raw public keys, the TLS library takes the public key in the place of a certificate.
    let public = key.public_key().map(|key| CertificateDer::from(key.to_vec()));
    Ok(CertifiedKey::new(public.into_iter().collect(), key))
}

/// Accepts peers that authenticate with one of the keys.
///
/// The TLS library asks in two steps. `check_key` tests that the peer's public key is an accepted one.
/// `check_signature` tests the peer's signature of the handshake, which proves that the peer has the private key, and
/// so knows the secret.
#[derive(Debug)]
struct Verifier {
    keys: Vec<Key>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn check_key(&self, key: &CertificateDer<'_>) -> Result<(), Error> {
        if self.keys.iter().any(|known| known.0 == *key) {
            Ok(())
        } else {
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer))
        }
    }

    fn check_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(key).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Only TLS 1.3 is enabled, so no handshake gets here.
        Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, key, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(key).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Only TLS 1.3 is enabled, so no handshake gets here.
        Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, key, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    const OLD: &str = "an old secret of the whole cluster";
    const NEW: &str = "a new secret of the whole cluster!";

    /// Whether two nodes with these secrets get a link, as each of them sees it.
    async fn link(dials: &[&str], accepts: &[&str]) -> [bool; 2] {
        let dials = KeyRing::of(dials).unwrap();
        let accepts = KeyRing::of(accepts).unwrap();
        let (near, far) = tokio::io::duplex(16 << 10);
        let accept = async {
            let socket = TlsAcceptor::from(accepts.server).accept(far).await;
            socket.is_ok_and(|socket| {
                let (_, session) = socket.get_ref();
                let key = Key::of_peer(session.peer_certificates()).unwrap();
                accepts.keys.contains(&key)
            })
        };
        let name = ServerName::try_from("kv").unwrap();
        let dial = async { TlsConnector::from(dials.client).connect(name, near).await.is_ok() };
        let (accepted, dialled) = tokio::join!(accept, dial);
        [dialled, accepted]
    }

    #[tokio::test]
    async fn only_nodes_with_a_common_secret_are_linked() {
        assert_eq!(link(&[OLD], &[OLD]).await, [true; 2]);
        assert_eq!(link(&[OLD], &[NEW]).await, [false; 2]);
        // The dialling side knows the other's key, but its own is not accepted.
        assert!(!link(&[NEW, OLD], &[OLD]).await[1]);
        for (one, other) in
            [(&[OLD][..], &[OLD, NEW][..]), (&[OLD, NEW], &[NEW, OLD]), (&[NEW, OLD], &[NEW])]
        {
            assert_eq!(link(one, other).await, [true; 2], "{one:?} {other:?}");
            assert_eq!(link(other, one).await, [true; 2], "{other:?} {one:?}");
        }
    }
}
