//! Causal contexts as text, with a signature.
//!
//! A write passes its context on to all who read it. If a client could invent a context, it could make them wait
//! for writes that do not exist. So nodes accept only contexts that their own cluster has signed. Without a
//! cluster secret, the key is public, and the signature protects only against mistakes.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::codec;
use kv_core::model::causality::CausalContext;
use kv_core::model::error::RequestError;
use kv_core::model::id::ClusterId;
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac::{self, HMAC_SHA256, Key};

use crate::api::App;

/// The longest text of a context: enough for the largest cluster in ten generations that have not settled.
pub(super) const TEXT_BYTES_MAX: usize = 32 << 10;

static PUBLIC_KEY: LazyLock<[Key; 1]> = LazyLock::new(|| [Key::new(HMAC_SHA256, &[])]);

/// The text of a context.
pub(super) fn encode(app: &App, context: &CausalContext) -> String {
    let mut bytes = codec::encode(&(app.handle.status().hello.cluster, context));
    let signature = with_keys(app, |keys| keys.first().map(|key| hmac::sign(key, &bytes)));
    bytes.extend(signature.iter().flat_map(AsRef::as_ref));
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The context of a text. An empty text depends on nothing.
pub(super) fn decode(app: &App, text: &[u8]) -> Result<CausalContext, RequestError> {
    if text.is_empty() {
        return Ok(CausalContext::default());
    }
    if text.len() > TEXT_BYTES_MAX {
        return Err(invalid("is too large"));
    }
    let (cluster, context) = verified(app, text).ok_or_else(|| invalid("is invalid"))?;
    // A node that is in no cluster yet refuses the request anyway.
    match app.handle.status().hello.cluster {
        Some(own) if cluster != Some(own) => Err(invalid("is from another cluster")),
        _ => Ok(context),
    }
}

pub(super) fn invalid(problem: &str) -> RequestError {
    RequestError::Invalid(format!(
        "the causal context {problem}; nothing was changed. Send it exactly as this cluster returned it, or start over without one"
    ))
}

fn verified(app: &App, text: &[u8]) -> Option<(Option<ClusterId>, CausalContext)> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (signed, signature) = bytes.split_last_chunk::<SHA256_OUTPUT_LEN>()?;
    with_keys(app, |keys| keys.iter().find_map(|key| hmac::verify(key, signed, signature).ok()))?;
    codec::decode(signed).ok()
}

fn with_keys<T>(app: &App, run: impl FnOnce(&[Key]) -> T) -> T {
    match app.security.key_ring() {
        Some(key_ring) => run(&key_ring.contexts),
        None => run(&*PUBLIC_KEY),
    }
}
