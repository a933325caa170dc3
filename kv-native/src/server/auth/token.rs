//! Tokens: each contains the name of a user and an expiry time, signed with the user's key.
//!
//! Any member can check a token by itself, because the layout contains the keys. Every new password gives
//! the user a new key, which makes all earlier tokens invalid. A token contains no rights; they are looked
//! up for each request.
//!
//! A token is `kv.NAME.EXPIRY.SIGNATURE`: the name in base64, the expiry in seconds since 1970, and the
//! HMAC-SHA256 of everything before it.
//!
//! The user's key also *seals* other texts that a client must send back unchanged, such as the id of a session. And a
//! client certificate can take the place of a token: both result in an [`Identity`].

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::model::auth::{Auth, Identity, User};
use kv_core::model::time::Wall;
use ring::hmac::{self, HMAC_SHA256, Key};

use crate::server::clock::SystemClock;

/// The lifetime of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lifetime(Duration);

impl Lifetime {
    /// The lifetime of a token from a login.
    pub(crate) const LOGIN: Self = Self(Duration::from_secs(12 * 3_600));

    const MAX: Duration = Duration::from_secs(10 * 366 * 24 * 3_600);

    /// A lifetime of this many seconds, up to ten years.
    pub(crate) fn of_seconds(seconds: u64) -> Result<Self, String> {
        let lifetime = Duration::from_secs(seconds);
        if lifetime.is_zero() || lifetime > Self::MAX {
            return Err(
                "a token must last from one second to ten years; no token was created".into()
            );
        }
        Ok(Self(lifetime))
    }

    pub(crate) fn seconds(self) -> u64 {
        self.0.as_secs()
    }
}

/// The identity of a client whose certificate has passed the TLS handshake. `name` and `expires` (in seconds since
/// 1970) come from the certificate. `None` if there is no such user, or the certificate has expired since.
pub(crate) fn certified(name: &Arc<str>, expires: u64, auth: &Auth) -> Option<Identity> {
    let user = auth.users.get(&**name)?;
    let identity = identity(Arc::clone(name), user, expires);
    if identity.is_valid(auth, SystemClock::wall()) { Some(identity) } else { None }
}

/// The identity of a user until `expires`, which is in seconds since 1970.
fn identity(name: Arc<str>, user: &User, expires: u64) -> Identity {
    let expires = Wall(expires.saturating_mul(1_000_000));
    Identity { name, key: user.key.clone(), expires }
}

/// Appends a signature to a text, so that only this user can send it back.
///
/// The text must not contain `-`. The signature may contain one, so `unseal` splits at the first.
pub(crate) fn seal(user: &Identity, text: &str) -> String {
    let signature = hmac::sign(&sealing_key(user), text.as_bytes());
    format!("{text}-{}", URL_SAFE_NO_PAD.encode(signature))
}

/// The text that was sealed; `None` if it was not sealed for this user.
pub(crate) fn unseal<'a>(user: &Identity, sealed: &'a str) -> Option<&'a str> {
    let (text, signature) = sealed.split_once('-')?;
    let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
    hmac::verify(&sealing_key(user), text.as_bytes(), &signature).ok()?;
    Some(text)
}

/// Derives a key for seals only.
///
/// If seals used the key of tokens, a user who gets the text `kv.NAME.EXPIRY` sealed would have a valid token with an
/// expiry of their choice.
fn sealing_key(user: &Identity) -> Key {
    // The extraction step of HKDF (RFC 5869), with the purpose as its salt.
    let derived = hmac::sign(&Key::new(HMAC_SHA256, b"kv sealed texts"), &user.key.0);
    Key::new(HMAC_SHA256, derived.as_ref())
}

/// Creates a token for a user, valid from now on.
pub(crate) fn sign(name: &str, user: &User, lifetime: Lifetime) -> String {
    let name = URL_SAFE_NO_PAD.encode(name);
    let expires = now_in_seconds().saturating_add(lifetime.seconds());
    let signed = format!("kv.{name}.{expires}");
    let signature = hmac::sign(&token_key(user), signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// Checks a token and returns its user. The error says why it is invalid, and what to do.
pub(crate) fn user_of(token: &str, auth: &Auth) -> Result<Identity, &'static str> {
    const INVALID: &str = "the token is not valid: it is damaged or from another cluster, or its user was removed or has a new password; log in again with kv auth login";
    let identity = verify(token, auth).ok_or(INVALID)?;
    if !identity.is_valid(auth, SystemClock::wall()) {
        return Err("the token has expired; log in again with kv auth login");
    }
    Ok(identity)
}

/// What a token says about itself. Only its signature shows whether that is true.
pub(crate) struct Claims {
    pub(crate) user: String,
    /// In seconds since 1970.
    expires: u64,
}

impl Claims {
    /// `None` if the text does not have the form of a token.
    pub(crate) fn of(token: &str) -> Option<Self> {
        let (signed, _signature) = token.rsplit_once('.')?;
        let (name, expiry) = signed.strip_prefix("kv.")?.split_once('.')?;
        let user = String::from_utf8(URL_SAFE_NO_PAD.decode(name).ok()?).ok()?;
        Some(Self { user, expires: expiry.parse().ok()? })
    }

    pub(crate) fn has_expired(&self) -> bool {
        self.expires < now_in_seconds()
    }
}

/// Parses a token and checks its signature, but not whether it has expired.
fn verify(token: &str, auth: &Auth) -> Option<Identity> {
    let Claims { user: name, expires } = Claims::of(token)?;
    let (signed, signature) = token.rsplit_once('.')?;
    let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;

    let user = auth.users.get(&name)?;
    hmac::verify(&token_key(user), signed.as_bytes(), &signature).ok()?;
    Some(identity(name.into(), user, expires))
}

fn token_key(user: &User) -> Key {
    Key::new(HMAC_SHA256, &user.key.0)
}

fn now_in_seconds() -> u64 {
    SystemClock::wall().0 / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::auth::new_key;

    fn user() -> User {
        User { password: None, key: new_key().unwrap(), roles: Default::default() }
    }

    #[test]
    fn a_token_is_valid_until_it_expires_or_the_key_changes() {
        let mut auth = Auth::default();
        auth.users.insert("jörg.b".into(), user());
        auth.users.insert("ann".into(), user());
        let token_of = |name: &str, lifetime| sign(name, &auth.users[name], lifetime);
        let token = token_of("jörg.b", Lifetime::LOGIN);
        let identity = user_of(&token, &auth).unwrap();
        assert_eq!(&*identity.name, "jörg.b");
        assert_eq!(unseal(&identity, &seal(&identity, "12.7")), Some("12.7"));
        let ann = user_of(&token_of("ann", Lifetime::LOGIN), &auth).unwrap();
        assert_eq!(unseal(&ann, &seal(&identity, "12.7")), None, "it was sealed for another user");
        let expired = token_of("ann", Lifetime(Duration::ZERO));
        assert!(user_of(&expired, &auth).unwrap_err().contains("has expired"));

        let mut renewed = auth.clone();
        renewed.users.insert("jörg.b".into(), user());
        assert!(identity.is_valid(&auth, Wall(0)) && !identity.is_valid(&renewed, Wall(0)));
        assert!(user_of(&token, &renewed).unwrap_err().contains("new password"));
        renewed.users.remove("jörg.b");
        assert!(user_of(&token, &renewed).is_err());
    }

    #[test]
    fn seals_and_tokens_cannot_stand_in_for_each_other() {
        let mut auth = Auth::default();
        auth.users.insert("ann".into(), user());
        let token = sign("ann", &auth.users["ann"], Lifetime::LOGIN);
        let ann = user_of(&token, &auth).unwrap();
        let endless = format!("kv.{}.{}", URL_SAFE_NO_PAD.encode("ann"), u64::MAX);
        assert!(user_of(&seal(&ann, &endless).replacen('-', ".", 1), &auth).is_err());
        let (signed, signature) = token.rsplit_once('.').unwrap();
        assert_eq!(unseal(&ann, &format!("{signed}-{signature}")), None);
    }

    #[test]
    fn an_altered_or_truncated_token_is_invalid() {
        let mut auth = Auth::default();
        auth.users.insert("ann".into(), user());
        let token = sign("ann", &auth.users["ann"], Lifetime::LOGIN);
        for at in 0..token.len() {
            for bit in 0..7 {
                let mut bytes = token.clone().into_bytes();
                bytes[at] ^= 1 << bit;
                let changed = String::from_utf8(bytes).unwrap();
                assert!(user_of(&changed, &auth).is_err(), "{at} {bit}: {changed}");
            }
            assert!(user_of(&token[..at], &auth).is_err(), "{at}");
        }
    }
}
