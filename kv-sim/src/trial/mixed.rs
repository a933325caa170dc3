//! The mixed clients after an attack: they keep the cluster busy while it recovers, and are then served without fail.

use kv_core::model::time::Micros;

use super::{ANSWER_LIMIT, GRACE, Trial};
use crate::Action;

/// For how long the load continues after all faults have ended.
const LOAD_DURING_RECOVERY: Micros = Micros::from_millis(3_000);

/// How often the watches get more time to catch up.
const WAITS: u32 = 20;

impl Trial {
    pub(super) fn continue_mixed_load(&mut self) {
        if self.world.mixed.is_some() {
            self.pass(LOAD_DURING_RECOVERY);
            self.act(Action::MixedClients(false));
        }
    }

    /// Lets the mixed clients use the healthy cluster until their watches have caught up, and checks all their answers.
    pub(super) fn check_mixed_clients(&mut self) {
        let now = self.world.now();
        let Some(mixed) = &mut self.world.mixed else { return };
        mixed.expect_health(now);
        self.act(Action::MixedClients(true));
        self.pass(ANSWER_LIMIT);
        for _ in 0..WAITS {
            if self.world.mixed.as_ref().is_some_and(|mixed| !mixed.has_caught_up()) {
                self.pass(GRACE);
            }
        }
        if let Some(Err((guarantee, problem))) =
            self.world.mixed.as_ref().map(|mixed| mixed.check())
        {
            self.report_violation(guarantee, problem);
        }
    }
}
