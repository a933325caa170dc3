//! Notices tokens and client certificates that are in use and will soon expire, so that operators can renew them.
//!
//! A node keeps no list of the tokens that were issued. So it notes those that arrive with requests, and reports for
//! each user the one that expires first, in its status and its metrics. A certificate is treated like a token.
//!
//! Tokens from logins last only 12 hours and are meant to expire, so they are not reported. But a token does not say
//! where it came from. So any token that has at most about 12 hours left when it is first seen is taken for a login.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use kv_core::model::auth::Identity;
use kv_core::model::time::Wall;

use super::Lifetime;
use crate::server::mutex::lock;

/// How long before its end a token is reported, in seconds.
const WARN_BEFORE_EXPIRY_S: i64 = 14 * 86_400;

/// For how long a token is reported after its last use, in seconds. That covers a job that runs every night.
const REPORT_AFTER_USE_S: i64 = 2 * 86_400;

/// For how long a token is reported after its last use if its user has since used one that lasts longer, in seconds.
/// Another program of that user may still have the old one.
const REPORT_AFTER_REPLACEMENT_S: i64 = 3_600;

/// How far the clock of the node that has signed a token may be ahead, in seconds.
const CLOCK_SKEW_S: i64 = 600;

/// A token that will soon expire. Times are in seconds since 1970.
#[derive(Debug)]
struct Token {
    expires: i64,
    /// When a request last came with the token.
    last_used: i64,
    /// Whether its user has since used a token that lasts longer.
    is_replaced: bool,
}

impl Token {
    /// Whether the last use is recent enough for the token to be reported.
    fn is_in_use(&self, now: i64) -> bool {
        let reported_for =
            if self.is_replaced { REPORT_AFTER_REPLACEMENT_S } else { REPORT_AFTER_USE_S };
        now - self.last_used < reported_for
    }
}

/// The token of each user that expires first.
#[derive(Debug, Default)]
pub(crate) struct ExpiringTokens {
    by_user: Mutex<BTreeMap<Arc<str>, Token>>,
    /// Whether `by_user` has an entry. While it has none, only a request with an expiring token takes the lock.
    has_entries: AtomicBool,
}

impl ExpiringTokens {
    /// Notes that a user has sent a request with a token.
    pub(crate) fn note_use(&self, user: &Identity, now: Wall) {
        let expires = seconds(user.expires);
        let now = seconds(now);

        // If the signing node's clock is ahead, a new login seems to have more than its lifetime left.
        let may_be_login = expires - now <= Lifetime::LOGIN.seconds() as i64 + CLOCK_SKEW_S;
        let expires_soon = !may_be_login && expires - now < WARN_BEFORE_EXPIRY_S;
        if !expires_soon && !self.has_entries.load(Relaxed) {
            return;
        }

        let mut by_user = lock(&self.by_user);
        // A replaced token is soon no longer reported, but is kept as long as any other. If it were forgotten and then
        // used again in its last hours, it would be taken for a login.
        by_user.retain(|_, token| now - token.last_used < REPORT_AFTER_USE_S);

        let incoming = Token { expires, last_used: now, is_replaced: false };
        match by_user.get_mut(&user.name) {
            // Only the expiry distinguishes tokens here, so this is the noted token again.
            Some(noted) if noted.expires == expires => *noted = incoming,
            // The noted token expires first, so it remains the one to report.
            Some(noted) if noted.expires < expires && noted.is_in_use(now) => {
                // A login does not replace a token that lasts long.
                noted.is_replaced |= !may_be_login;
            }
            // The user has no noted token, or one that expires later or is no longer in use.
            _ if expires_soon => {
                by_user.insert(Arc::clone(&user.name), incoming);
            }
            _ => {}
        }
        self.has_entries.store(!by_user.is_empty(), Relaxed);
    }

    /// For each user with a reported token, the seconds until that token expires. Negative if it has expired.
    pub(crate) fn seconds_left_by_user(&self, now: Wall) -> BTreeMap<String, i64> {
        let now = seconds(now);
        let by_user = lock(&self.by_user);
        let in_use = by_user.iter().filter(|(_, token)| token.is_in_use(now));
        in_use.map(|(name, token)| (name.to_string(), token.expires - now)).collect()
    }
}

fn seconds(time: Wall) -> i64 {
    (time.0 / 1_000_000) as i64
}

#[cfg(test)]
mod tests {
    use kv_core::model::auth::Hidden;

    use super::*;

    const HOUR_S: i64 = 3_600;

    fn at_hour(hour: u64) -> Wall {
        Wall(hour * 3_600_000_000)
    }

    /// A token of the user `job`.
    fn expiring_at_hour(hour: u64) -> Identity {
        Identity { name: "job".into(), key: Hidden([0; 32]), expires: at_hour(hour) }
    }

    fn reported_hours_left(tokens: &ExpiringTokens, now: Wall) -> Option<i64> {
        tokens.seconds_left_by_user(now).get("job").map(|seconds| seconds / HOUR_S)
    }

    #[test]
    fn a_token_is_reported_until_it_is_replaced_or_unused_and_a_login_never() {
        let tokens = ExpiringTokens::default();
        let hours_left_after_use = |token: &Identity, now: Wall| {
            tokens.note_use(token, now);
            reported_hours_left(&tokens, now)
        };
        let login = expiring_at_hour(12);
        let old = expiring_at_hour(400);
        let renewed = expiring_at_hour(2_000);

        // Neither a login nor a token with over 14 days left is reported.
        assert_eq!(hours_left_after_use(&login, at_hour(0)), None);
        assert_eq!(hours_left_after_use(&old, at_hour(0)), None);
        assert_eq!(hours_left_after_use(&old, at_hour(370)), Some(30));

        // Other programs of the same user do not hide the old token, whether they log in or have a later one.
        let later_login = expiring_at_hour(371 + 12);
        assert_eq!(hours_left_after_use(&later_login, at_hour(371)), Some(29));
        assert_eq!(hours_left_after_use(&old, at_hour(372)), Some(28));
        assert_eq!(hours_left_after_use(&expiring_at_hour(450), at_hour(372)), Some(28));
        assert_eq!(hours_left_after_use(&renewed, at_hour(372)), Some(28));

        // In its last hours, the old token is not taken for a login. It is still reported once it has expired.
        assert_eq!(hours_left_after_use(&old, at_hour(399)), Some(1));
        assert_eq!(tokens.seconds_left_by_user(at_hour(401))["job"], -HOUR_S);

        // The report ends after two days without a use, or once the renewed token has taken over.
        assert!(tokens.seconds_left_by_user(at_hour(448)).is_empty());
        assert_eq!(hours_left_after_use(&renewed, at_hour(402)), None);
    }
}
