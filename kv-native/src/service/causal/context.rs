//! Causal contexts as text, with a signature. A *context* records the writes that a client has seen. The client gets
//! one with each answer of the `causal` keyspace, and sends it back with its next request.
//!
//! A write passes its context on to all who read its value. If a client could invent a context, it could make those
//! readers wait for writes that do not exist. So nodes decode only contexts that their own cluster has signed. The key
//! is derived from the cluster secret, so it changes with the secret. A cluster without a secret uses the random key in
//! its layout.
//!
//! The text is the base64 of the cluster's id, the context, and an HMAC of these two.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::model::causality::CausalContext;
use kv_core::model::error::Unavailable;
use kv_core::model::id::ClusterId;
use kv_core::model::ring::layout::Layout;
use kv_core::primitives::codec;
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac::{self, HMAC_SHA256, Key};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Causal;
use crate::service::Error;

/// The longest text of a context. A context grows with the members, and with each change of the shards or members that
/// has not settled yet. This is enough for the largest cluster with ten such changes.
pub(crate) const CONTEXT_BYTES_MAX: usize = 32 << 10;

/// Why the text of a context is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvalidContext {
    /// The text is longer than [`CONTEXT_BYTES_MAX`].
    TooLarge,
    /// The text does not begin with the id of this cluster.
    OtherCluster,
    /// The text has no valid signature.
    Unsigned,
}

impl Causal<'_> {
    /// The signed text of a context. Empty if this node has no cluster, but such a node returns no contexts.
    pub(crate) fn encode_context(self, context: &CausalContext) -> String {
        let status = self.service.status();
        let Some(layout) = &status.layout else { return String::new() };
        self.with_keys(layout, |keys| encode_and_sign(context, layout.cluster, keys))
    }

    /// The context of a text. An empty text depends on nothing.
    ///
    /// A client with concurrent requests gets several contexts, and cannot merge them itself. So the text may be a list
    /// with commas, which stands for all its contexts together.
    pub(crate) fn decode_context(self, text: &[u8]) -> Result<CausalContext, Error> {
        if text.is_empty() {
            return Ok(CausalContext::default());
        }

        let status = self.service.status();
        let layout = status.layout.as_ref().ok_or(Unavailable::NotMember)?;
        self.with_keys(layout, |keys| verify_and_merge(text, layout.cluster, keys))
            .map_err(Error::InvalidContext)
    }

    /// Calls `run` with the keys that this cluster accepts in signatures: one for each secret. The first one signs.
    fn with_keys<T>(self, layout: &Layout, run: impl FnOnce(&[Key]) -> T) -> T {
        match self.service.shared.security.key_ring() {
            Some(key_ring) => run(&key_ring.contexts),
            None => run(&[Key::new(HMAC_SHA256, &layout.causal.context_key.0)]),
        }
    }
}

/// Encodes a context, and signs it with the first key.
fn encode_and_sign(context: &impl Serialize, cluster: ClusterId, keys: &[Key]) -> String {
    let mut bytes = codec::encode(&(cluster, context));
    if let Some(key) = keys.first() {
        let signature = hmac::sign(key, &bytes);
        bytes.extend_from_slice(signature.as_ref());
    }
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Merges the contexts in a list with commas. One invalid context refuses the whole list.
fn verify_and_merge(
    list: &[u8],
    cluster: ClusterId,
    keys: &[Key],
) -> Result<CausalContext, InvalidContext> {
    if list.len() > CONTEXT_BYTES_MAX {
        return Err(InvalidContext::TooLarge);
    }

    let mut merged = CausalContext::default();
    for text in list.split(|byte| *byte == b',') {
        merged.merge(&verify_and_decode(text.trim_ascii(), cluster, keys)?);
    }
    Ok(merged)
}

/// Verifies that one of the keys has signed a text, and only then decodes it.
fn verify_and_decode<T: DeserializeOwned>(
    text: &[u8],
    cluster: ClusterId,
    keys: &[Key],
) -> Result<T, InvalidContext> {
    use InvalidContext::{OtherCluster, Unsigned};
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| Unsigned)?;
    let (signed, signature) = bytes.split_last_chunk::<SHA256_OUTPUT_LEN>().ok_or(Unsigned)?;
    if !keys.iter().any(|key| hmac::verify(key, signed, signature).is_ok()) {
        // The id of the cluster is not verified here. It only decides which error the client gets.
        let names_this_cluster = signed.starts_with(&codec::encode(&cluster));
        return Err(if names_this_cluster { Unsigned } else { OtherCluster });
    }

    let (signing_cluster, context): (ClusterId, T) = codec::decode(signed).map_err(|_| Unsigned)?;
    // Two clusters may have the same secret, so a valid signature does not prove that the context is from this one.
    if signing_cluster == cluster { Ok(context) } else { Err(OtherCluster) }
}

#[cfg(test)]
mod tests {
    use kv_core::model::causality::{Actor, CausalDot, Span};
    use kv_core::model::id::Generation;
    use serde::{Deserialize, Deserializer};

    use super::*;

    const CLUSTER: ClusterId = ClusterId(7);

    fn keys<const N: usize>(secrets: [&str; N]) -> [Key; N] {
        secrets.map(|secret| Key::new(HMAC_SHA256, secret.as_bytes()))
    }

    #[test]
    fn a_context_without_a_valid_signature_is_never_decoded() {
        struct MustNotDecode;
        impl<'de> Deserialize<'de> for MustNotDecode {
            fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
                panic!("unverified bytes have reached the decoder")
            }
        }
        let own = keys(["own"]);
        let error =
            |text: String| verify_and_decode::<MustNotDecode>(text.as_bytes(), CLUSTER, &own).err();
        assert_eq!(
            error(encode_and_sign(&5_u8, CLUSTER, &keys(["other"]))),
            Some(InvalidContext::Unsigned)
        );
        let genuine = URL_SAFE_NO_PAD.decode(encode_and_sign(&5_u8, CLUSTER, &own)).unwrap();
        for at in 0..genuine.len() {
            let mut altered = genuine.clone();
            altered[at] ^= 1;
            assert!(error(URL_SAFE_NO_PAD.encode(altered)).is_some(), "{at}");
            assert!(error(URL_SAFE_NO_PAD.encode(&genuine[..at])).is_some(), "{at}");
        }
    }

    #[test]
    fn a_list_stands_for_all_its_contexts_and_is_refused_as_a_whole() {
        let own = keys(["own"]);
        let after_write_of = |replica| {
            let actor = Actor { generation: Generation::FIRST, span: Span::ALL, replica };
            let mut context = CausalContext::default();
            context.writes.add(CausalDot { actor, counter: 1 });
            context
        };
        let [first, second] =
            [0, 1].map(|replica| encode_and_sign(&after_write_of(replica), CLUSTER, &own));
        let merge = |list: String| verify_and_merge(list.as_bytes(), CLUSTER, &own);

        let mut both = after_write_of(0);
        both.merge(&after_write_of(1));
        assert_eq!(merge(format!("{first}, {second}")), Ok(both));
        let foreign = encode_and_sign(&after_write_of(1), ClusterId(8), &own);
        assert_eq!(merge(format!("{first},{foreign}")), Err(InvalidContext::OtherCluster));
        assert_eq!(merge(format!("{first},")), Err(InvalidContext::Unsigned));
        assert_eq!(merge(vec![first; 1_000].join(",")), Err(InvalidContext::TooLarge));
    }

    #[test]
    fn a_context_is_valid_with_any_accepted_key_but_only_in_its_cluster() {
        let text = encode_and_sign(&5_u8, CLUSTER, &keys(["old"]));
        assert_eq!(verify_and_decode(text.as_bytes(), CLUSTER, &keys(["new", "old"])), Ok(5_u8));
        for secret in ["old", "other"] {
            let opened = verify_and_decode::<u8>(text.as_bytes(), ClusterId(8), &keys([secret]));
            assert_eq!(opened, Err(InvalidContext::OtherCluster));
        }
    }
}
