//! Causal contexts as text, with a signature.
//!
//! A write passes its context on to all who read it. If a client could invent a context, it could make them wait
//! for writes that do not exist. So nodes accept only contexts that their own cluster has signed. The key is
//! derived from the cluster secret, so it changes with the secret. A cluster without one uses the random key in its
//! layout.

use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::codec;
use kv_core::model::causality::CausalContext;
use kv_core::model::error::Unavailable;
use kv_core::model::id::ClusterId;
use kv_core::model::ring::layout::Layout;
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac::{self, HMAC_SHA256, Key};

use crate::api::{App, Failure, Style};

/// The longest text of a context: enough for the largest cluster in ten generations that have not settled.
pub(crate) const TEXT_BYTES_MAX: usize = 32 << 10;

/// The text of a context that this node has returned as a member.
pub(crate) fn encode(app: &App, context: &CausalContext) -> String {
    let status = app.handle.status();
    let Some(layout) = &status.layout else { return String::new() };
    let mut bytes = codec::encode(&(layout.cluster, context));
    let signature = with_keys(app, layout, |keys| keys.first().map(|key| hmac::sign(key, &bytes)));
    bytes.extend(signature.iter().flat_map(AsRef::as_ref));
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The context of a text. An empty text depends on nothing.
pub(crate) fn decode(app: &App, text: &[u8]) -> Result<CausalContext, Failure> {
    if text.is_empty() {
        return Ok(CausalContext::default());
    }
    if text.len() > TEXT_BYTES_MAX {
        return Err(invalid("is too large"));
    }
    let status = app.handle.status();
    let Some(layout) = &status.layout else {
        return Err(super::failure(Unavailable::NotMember.into()));
    };
    match with_keys(app, layout, |keys| parse(text, keys)) {
        Some((cluster, ..)) if cluster != layout.cluster => Err(invalid("is from another cluster")),
        Some((_, context, true)) => Ok(context),
        Some(_) | None => Err(invalid("is invalid")),
    }
}

pub(crate) fn invalid(problem: &str) -> Failure {
    Failure::new(
        Style::Error,
        StatusCode::BAD_REQUEST,
        format!(
            "the causal context {problem}; nothing was changed. Send it exactly as this cluster returned it, or start over without one"
        ),
    )
}

/// The cluster that a text names, its context, and whether it was signed with one of these keys.
fn parse(text: &[u8], keys: &[Key]) -> Option<(ClusterId, CausalContext, bool)> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (signed, signature) = bytes.split_last_chunk::<SHA256_OUTPUT_LEN>()?;
    let (cluster, context) = codec::decode(signed).ok()?;
    Some((cluster, context, keys.iter().any(|key| hmac::verify(key, signed, signature).is_ok())))
}

fn with_keys<T>(app: &App, layout: &Layout, run: impl FnOnce(&[Key]) -> T) -> T {
    match app.security.key_ring() {
        Some(key_ring) => run(&key_ring.contexts),
        None => run(&[Key::new(HMAC_SHA256, &layout.causal.context_key.0)]),
    }
}
