//! Notices a connection between two nodes that has died without being closed, as when a cable is cut.
//!
//! Twice a second, the shell makes a *check*: it tells [`Liveness`] what has happened on the connection, and is told
//! whether to send a ping or to close it. Each end sends something every second, if only a ping, and gives up after
//! three seconds without a byte. It waits for no answer and no whole message, so neither a long round trip nor a narrow
//! link looks like silence.
//!
//! On a very narrow link that is full, TCP itself pauses for seconds after losses. Such a link *trickles*: between two
//! checks, bytes arrive, but not a whole frame of the connection. A link that trickles may be silent for ten seconds.
//!
//! Time is counted in checks. A process that got no processor time has made no checks, so it does not blame its peers.

use crate::model::time::Micros;

/// After this many checks in a row without a byte, a connection is silent.
const SILENT_CHECKS: u32 = 6;

/// Replaces [`SILENT_CHECKS`] for a link that trickles. It also applies until the first byte arrives, because the peer
/// may still be deciding whether to keep the connection.
const SILENT_CHECKS_IF_TRICKLING: u32 = 20;

/// For how many checks a trickle is remembered. One trickle proves nothing, because a cut in the middle of a frame
/// causes one, too. So only a second trickle within this time raises the limit to [`SILENT_CHECKS_IF_TRICKLING`].
const TRICKLE_MEMORY_CHECKS: u32 = 20;

/// What has happened on a connection since the last check.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    /// Whether a byte has arrived, or this end had no room to read one.
    pub has_heard: bool,
    /// Whether bytes have arrived, but have not completed a frame.
    pub trickles: bool,
    /// Whether this end has sent anything, including pings and their answers.
    pub has_sent: bool,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pulse {
    /// There is nothing to do.
    Fine,
    /// The shell must send a ping.
    Ping,
    /// Nothing has arrived for this long. The shell must close the connection.
    Silent(Micros),
}

/// Watches one end of a connection.
#[derive(Clone, Debug)]
pub struct Liveness {
    /// Each trickle adds [`TRICKLE_MEMORY_CHECKS`], and each other check subtracts 1. So this exceeds that constant
    /// only after two trickles in a short time.
    trickle_score: u32,
    /// How many checks in a row have found no byte.
    empty_checks: u32,
    /// The number of empty checks at which the connection is silent.
    empty_checks_max: u32,
}

impl Default for Liveness {
    fn default() -> Self {
        Self { trickle_score: 0, empty_checks: 0, empty_checks_max: SILENT_CHECKS_IF_TRICKLING }
    }
}

impl Liveness {
    /// The pause between two checks. The shell must not make up for those that it has missed.
    pub const CHECK_EVERY: Micros = Micros::from_millis(500);

    /// Makes the next check.
    pub fn check(&mut self, traffic: Traffic) -> Pulse {
        self.empty_checks = if traffic.has_heard { 0 } else { self.empty_checks.saturating_add(1) };
        self.trickle_score = if traffic.trickles {
            (self.trickle_score + TRICKLE_MEMORY_CHECKS).min(2 * TRICKLE_MEMORY_CHECKS)
        } else {
            self.trickle_score.saturating_sub(1)
        };

        // The limit does not change during a silence, although the score fades.
        if traffic.has_heard {
            let keeps_trickling = self.trickle_score > TRICKLE_MEMORY_CHECKS;
            self.empty_checks_max =
                if keeps_trickling { SILENT_CHECKS_IF_TRICKLING } else { SILENT_CHECKS };
        }

        if self.empty_checks_max <= self.empty_checks {
            return Pulse::Silent(Micros(Self::CHECK_EVERY.0 * u64::from(self.empty_checks)));
        }
        if traffic.has_sent { Pulse::Fine } else { Pulse::Ping }
    }
}
