//! The options of the small applications that clients on the web page can run, such as a counter or a lock.
//!
//! These *habits* decide how carefully all such clients work. The page has a slider of the same name for each.

// A script may name any number, even one that the slider does not offer. These limits then apply.
const RETRIES_MAX: u64 = 100;
const LEASE_MS_MIN: u64 = 100;
const LEASE_MS_MAX: u64 = 600_000;

#[derive(Clone, Copy)]
pub(crate) struct Habits {
    /// How often a client tries a failed round again.
    pub(super) retries: u64,
    /// Whether a retry repeats the write that may have worked, instead of beginning with a new read.
    pub(super) idempotent: bool,
    /// Whether a write of a strong key requires the revision that the client has read.
    pub(super) conditional: bool,
    /// How long a lock lasts.
    pub(super) lease_ms: u64,
    /// Whether a write under a lock is refused once the resource has seen a higher token.
    pub(super) fencing: bool,
    /// Whether a watch that has failed continues at its last revision, instead of at the current one.
    pub(super) resuming: bool,
}

impl Default for Habits {
    fn default() -> Self {
        Self {
            retries: 3,
            idempotent: false,
            conditional: false,
            lease_ms: 5_000,
            fencing: false,
            resuming: false,
        }
    }
}

impl Habits {
    /// The value of the slider with this name, if that is a habit.
    pub(crate) fn get(&self, name: &str) -> Option<u64> {
        Some(match name {
            "retries" => self.retries,
            "idempotent" => self.idempotent.into(),
            "conditional" => self.conditional.into(),
            "lease_ms" => self.lease_ms,
            "fencing" => self.fencing.into(),
            "resuming" => self.resuming.into(),
            _ => return None,
        })
    }

    /// Moves the slider with this name. Does nothing unless that is a habit.
    pub(crate) fn set(&mut self, name: &str, value: u64) {
        match name {
            "retries" => self.retries = value.min(RETRIES_MAX),
            "idempotent" => self.idempotent = value > 0,
            "conditional" => self.conditional = value > 0,
            "lease_ms" => self.lease_ms = value.clamp(LEASE_MS_MIN, LEASE_MS_MAX),
            "fencing" => self.fencing = value > 0,
            "resuming" => self.resuming = value > 0,
            _ => {}
        }
    }
}
