//! Decides whether this member is *impaired*, and so should not lead Raft groups.
//!
//! In each round of gossip, `Performance` finds out whether the member does worse than most others. A single round
//! decides nothing. The member becomes impaired only after a *grace period*, and stays so until it has done well for a
//! whole *probation*.

use crate::model::time::{Micros, Mono};

/// How long a member must do worse before it is impaired. Meanwhile, the others may report the same trouble.
pub(super) const GRACE_PERIOD: Micros = Micros::from_millis(1_500);

/// For how long an impaired member must work well before it may lead again. That time doubles with each relapse, up to
/// [`PROBATION_MAX`], because leading may be the cause.
const PROBATION: Micros = Micros::from_millis(30_000);
const PROBATION_MAX: Micros = Micros::from_millis(960_000);

/// Turns the comparisons of single rounds into a verdict that seldom changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Impairment {
    pub(super) is_impaired: bool,
    /// The result of the last comparison.
    pub(super) does_worse: bool,
    /// When the member last did as well as the others, if it has since it started.
    good_at: Option<Mono>,
    /// When the member last did worse, while it was impaired.
    bad_at: Mono,
    /// For how long after `bad_at` the member stays impaired.
    probation: Micros,
}

impl Impairment {
    /// Takes in the result of a comparison. `does_worse` is `None` if fewer than two other members have reported.
    pub(super) fn update(&mut self, now: Mono, does_worse: Option<bool>) {
        self.does_worse = does_worse == Some(true);

        if !self.does_worse {
            // The grace period counts from `good_at`. A member that has never been compared has not shown yet that it
            // does well, so `good_at` stays `None`, and it gets no grace period.
            let was_ever_compared = does_worse.is_some() || self.good_at.is_some();
            if was_ever_compared {
                self.good_at = Some(now);
            }
            if now - self.bad_at >= self.probation {
                self.is_impaired = false;
            }
        } else if self.is_impaired {
            // The probation begins again.
            self.bad_at = now;
        } else if self.good_at.is_none_or(|at| GRACE_PERIOD < now - at) {
            self.impair(now);
        }
    }

    /// Makes the member impaired. If it was impaired not long ago, its probation is twice as long as the last one.
    fn impair(&mut self, now: Mono) {
        let is_relapse = (now - self.bad_at).0 < 2 * PROBATION_MAX.0;
        self.probation = if is_relapse {
            Micros(2 * self.probation.0).clamp(PROBATION, PROBATION_MAX)
        } else {
            PROBATION
        };
        self.is_impaired = true;
        self.bad_at = now;
    }
}
