//! Passwords, stored as Argon2id hashes, which make every guess expensive.

use std::sync::{Arc, LazyLock};

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use kv_core::model::auth::Hidden;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::text::MARK;

/// The allowed length of a password, in characters.
const ALLOWED_LENGTH: std::ops::RangeInclusive<usize> = 8..=1_000;

/// Limits how many passwords are hashed at once. Each takes 19 MiB of memory, and a few hundredths of a
/// second of processor time.
static HASHING_PERMITS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(2)));

/// The hash checked for unknown users, so that the time of an answer does not reveal which users exist.
static DUMMY_HASH: LazyLock<Option<String>> =
    LazyLock::new(|| hash("not the password of any user").ok());

/// A new password of allowed length.
#[derive(Clone)]
pub(crate) struct Password(String);

impl Password {
    /// Checks the length of a password. A byte order mark before it comes from a file, and is dropped.
    pub(crate) fn new(mut password: String) -> Result<Self, String> {
        if password.starts_with(MARK) {
            password.remove(0);
        }
        if ALLOWED_LENGTH.contains(&password.chars().count()) {
            return Ok(Self(password));
        }
        Err(format!(
            "a password must be {} to {} characters long; nothing was changed",
            ALLOWED_LENGTH.start(),
            ALLOWED_LENGTH.end()
        ))
    }

    /// Hashes the password for storage.
    pub(crate) async fn hashed(self) -> Result<Hidden<String>, String> {
        run_limited(move || hash(&self.0)).await.flatten().map(Hidden)
    }
}

/// Whether a password matches a hash. Without a hash, no password matches, but the check takes as long.
pub(crate) async fn password_matches(password: String, hashed: Option<Hidden<String>>) -> bool {
    let compare = move || {
        let stored = hashed.as_ref().map(|hashed| &hashed.0);
        let Some(hash) = stored.or(DUMMY_HASH.as_ref()) else { return false };
        let Ok(hash) = PasswordHash::new(hash) else { return false };
        let matches =
            |text: &str| Argon2::default().verify_password(text.as_bytes(), &hash).is_ok();

        // Up to 0.5.0, the byte order mark of a file was hashed with the password, and such hashes are still stored.
        let password = password.strip_prefix(MARK).unwrap_or(&password);
        let is_same = matches(password) || matches(&format!("{MARK}{password}"));
        // Guessing the password of `DUMMY_HASH` must not log in an unknown user.
        is_same && stored.is_some()
    };
    // If the check could not run, nobody is let in.
    run_limited(compare).await.unwrap_or(false)
}

/// Runs slow work within the limit of [`HASHING_PERMITS`]. The permit is held until the work is done, even if the
/// caller no longer waits.
async fn run_limited<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let permit = Arc::clone(&HASHING_PERMITS).acquire_owned().await;
    let done = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| error.to_string())
}

fn hash(password: &str) -> Result<String, String> {
    match Argon2::default().hash_password(password.as_bytes()) {
        Ok(hash) => Ok(hash.to_string()),
        Err(error) => Err(format!("cannot hash the password: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_same_password_matches() {
        let new = || Password::new("correct horse".into()).unwrap();
        let hashed = new().hashed().await.unwrap();
        assert!(hashed.0.starts_with("$argon2id$"));
        assert_ne!(hashed, new().hashed().await.unwrap(), "each has a salt");
        assert!(password_matches("correct horse".into(), Some(hashed.clone())).await);
        assert!(!password_matches("correct horsf".into(), Some(hashed)).await);
        assert!(!password_matches("not the password of any user".into(), None).await);
        assert!(Password::new("short".into()).is_err());
    }

    #[tokio::test]
    async fn a_byte_order_mark_counts_neither_in_a_password_nor_in_a_stored_hash() {
        let marked = format!("{MARK}correct horse");
        assert_eq!(Password::new(marked.clone()).unwrap().0, "correct horse");

        for stored in [&marked, "correct horse"] {
            let hashed = Some(Hidden(hash(stored).unwrap()));
            assert!(password_matches("correct horse".into(), hashed.clone()).await);
            assert!(password_matches(marked.clone(), hashed.clone()).await);
            assert!(!password_matches(format!("{MARK}wrong horse"), hashed).await);
        }
    }
}
