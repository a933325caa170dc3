//! Authentication of clients: passwords, and the tokens that users get for them.
//!
//! [`kv_core::model::auth`] decides what a user may do; this module only finds out who the user is.

mod expiring;
mod password;
mod token;

pub(crate) use expiring::ExpiringTokens;
pub(crate) use kv_core::Identity;
pub(crate) use password::{Password, password_matches};
pub(crate) use token::{Claims, Lifetime, certified, seal, sign, unseal, user_of};

use kv_core::model::auth::Hidden;

/// Creates a random key for the tokens of a user.
pub(crate) fn new_key() -> Result<Hidden<[u8; 32]>, String> {
    let mut key = [0; 32];
    getrandom::fill(&mut key)
        .map_err(|error| format!("cannot get random bytes from the OS: {error}"))?;
    Ok(Hidden(key))
}
