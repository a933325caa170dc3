//! The short time after a start in which a node *listens* for a cluster that counts it as a member.
//!
//! An empty folder does not say whether its node is new, or has lost its disk. Only the other members know. They keep
//! dialling the address of a missing member, and show their layout to whoever answers there. So a node listens before
//! it founds a cluster. A sole member listens before it serves, because it may have founded its cluster by mistake.
//!
//! A *caller* is a linked node of another cluster. Its hello does not say whether that cluster has this node, so the
//! listening goes on until its layout has arrived.

use alloc::collections::BTreeSet;

use crate::model::id::NodeId;
use crate::model::time::{Micros, Mono};
use crate::model::timers::Timer;

/// How much longer a node listens for the layouts of callers. A member of a large cluster sends its layout every three
/// seconds. A caller whose cluster does not have this node sends none.
const CALLER_WAIT: Micros = Micros::from_millis(3_500);

/// Whether a node listens, and to whom. By default, it does not.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster) struct Listening {
    phase: Phase,
    /// Ends the phase.
    timer: Timer,
    /// The callers that have yet to say what they want.
    callers: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The shell may not take calls yet, so this wait begins only with the first timer.
    Opening(Micros),
    AwaitingCalls,
    AwaitingLayouts,
    #[default]
    Over,
}

impl Listening {
    /// Begins to listen. Running members need the time `wait` to reach this node.
    pub(in crate::cluster) fn begin(now: Mono, wait: Micros) -> Self {
        Self { phase: Phase::Opening(wait), timer: Timer::at(now), callers: BTreeSet::new() }
    }

    pub(in crate::cluster) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    pub(in crate::cluster) fn next_deadline(&self) -> Option<Mono> {
        self.timer.deadline()
    }

    pub(in crate::cluster) fn add_caller(&mut self, caller: NodeId) {
        if !self.is_over() {
            self.callers.insert(caller);
        }
    }

    /// Stops waiting for a caller that has said what it wants, or has gone.
    pub(in crate::cluster) fn forget_caller(&mut self, caller: NodeId) {
        self.callers.remove(&caller);
        if self.phase == Phase::AwaitingLayouts && self.callers.is_empty() {
            self.timer.set(Mono::AT_ONCE);
        }
    }

    /// Begins the next phase if that is due. Returns whether the listening has just ended.
    pub(in crate::cluster) fn on_timer(&mut self, now: Mono) -> bool {
        if !self.timer.take_due(now) {
            return false;
        }

        match self.phase {
            Phase::Opening(wait) => {
                self.phase = Phase::AwaitingCalls;
                self.timer.set(now + wait);
            }
            Phase::AwaitingCalls if !self.callers.is_empty() => {
                self.phase = Phase::AwaitingLayouts;
                self.timer.set(now + CALLER_WAIT);
            }
            Phase::AwaitingCalls | Phase::AwaitingLayouts | Phase::Over => *self = Self::default(),
        }
        self.is_over()
    }
}
