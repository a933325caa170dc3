//! What a node does while it hears nothing from another one. It closes their link after a while ([`Liveness`]), and
//! then keeps *dialling*, which means trying to open a new connection ([`Redial`]).
//!
//! A server finds a dead link by pings. Simulating each ping and dial would be slow, and they succeed anyway unless a
//! direction is *silent*: cut so that even pings are lost. So the testbed schedules regular *silence checks* only for
//! a direction that may be silent, and ends them when the sender is heard again.
//! A *direction* is a pair of a sender, `from`, and a receiver, `to`.
//!
//! A link may also be *dormant*: it has closed its unused connection, and dials only when a message needs to wake it.

use kv_core::model::time::Mono;
use kv_core::peers::links::{DIAL_WAIT, DialOutcome, Liveness, Pulse, Redial, Traffic};

use super::Network;

/// What the receiver of a silent direction is doing.
#[derive(Clone, Debug)]
pub(super) enum ReceiverState {
    /// The receiver has not checked yet.
    Unaware,
    /// The receiver still has its connection, and counts how long it has heard nothing.
    Connected(Liveness),
    /// The receiver has no connection, and dials again and again.
    Dialling(Redial),
}

/// Whether a silence check has found that the receiver hears the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hearing {
    /// The sender is heard, so the checks end.
    Restored,
    /// Another check must follow.
    NotYet,
}

impl Network {
    /// Cuts a direction, including its pings.
    pub(crate) fn silence(&mut self, now: Mono, from: u16, to: u16) {
        self.cut(now, from, to);
        self.silent.insert((from, to));
    }

    /// Begins to check a direction. Returns `true` if the caller must schedule the first [`Self::check_silence`], and
    /// `false` if a check is already scheduled.
    pub(crate) fn begin_silence_checks(&mut self, from: u16, to: u16) -> bool {
        self.silence_checks.insert((from, to), ReceiverState::Unaware).is_none()
    }

    /// Lets the silence checks of a node that has restarted begin afresh.
    pub(crate) fn reset_silence_checks(&mut self, node: u16) {
        for (&(_, to), state) in &mut self.silence_checks {
            if to == node {
                *state = ReceiverState::Unaware;
            }
        }
    }

    /// Lets the receiver of a direction make its next check.
    ///
    /// A paused sender answers no pings, which has the same effect as a silent direction.
    pub(crate) fn check_silence(
        &mut self,
        now: Mono,
        from: u16,
        to: u16,
        is_sender_paused: bool,
    ) -> Hearing {
        let state = self.silence_checks.remove(&(from, to));
        let is_silent = is_sender_paused || self.silent.contains(&(from, to));

        // The checks end once the sender is heard again, unless the receiver still waits for a dial to succeed.
        if !is_silent && !self.is_dialling_to_wake(to, from) {
            return Hearing::Restored;
        }

        let peer = self.id_of(from);
        let links = self.links_of(to);
        let next = if links.connection(peer).is_some() {
            self.check_connection(now, from, to, state)
        } else if links.is_unneeded(peer) {
            // The link is dormant and has nothing to send, so the receiver neither pings nor dials.
            ReceiverState::Unaware
        } else {
            self.keep_dialling(now, from, to, state)
        };
        self.silence_checks.insert((from, to), next);
        Hearing::NotYet
    }

    /// Makes a check while the receiver has a connection, and closes that once it has been silent for too long.
    fn check_connection(
        &mut self,
        now: Mono,
        from: u16,
        to: u16,
        state: Option<ReceiverState>,
    ) -> ReceiverState {
        // The real `Liveness` decides when to give up. It is fed what the receiver would see: its own pings go out,
        // and nothing comes back.
        let heard = Traffic { has_heard: true, trickles: false, has_sent: true };
        let not_heard = Traffic { has_heard: false, ..heard };

        let Some(ReceiverState::Connected(mut liveness)) = state else {
            // This is the first check of the connection, so the receiver has heard the sender until now.
            let mut liveness = Liveness::default();
            liveness.check(heard);
            return ReceiverState::Connected(liveness);
        };

        match liveness.check(not_heard) {
            Pulse::Fine | Pulse::Ping => ReceiverState::Connected(liveness),
            Pulse::Silent(_) => {
                self.silences += 1;
                self.close(now, to, from);
                ReceiverState::Dialling(Redial::at(now))
            }
        }
    }

    /// Makes a check while the receiver has no connection: begins to dial, or fails a dial that has waited long enough.
    fn keep_dialling(
        &mut self,
        now: Mono,
        from: u16,
        to: u16,
        state: Option<ReceiverState>,
    ) -> ReceiverState {
        let Some(ReceiverState::Dialling(mut redial)) = state else {
            // This is the first check without a connection, so the first dial begins now.
            return ReceiverState::Dialling(Redial::at(now));
        };

        // A dial begins when it is due, and fails after `DIAL_WAIT` without an answer.
        let has_timed_out = redial.due().is_some_and(|began| began + DIAL_WAIT <= now);
        if has_timed_out {
            // The pause before the next dial depends on the size of the cluster.
            let other_members = self.nodes.len() as u64 - 1;
            redial.end(now, DialOutcome::Unreachable, other_members, &mut self.jitter);
            let peer = self.id_of(from);
            self.links_of(to).on_dial_failed(peer);
        }
        ReceiverState::Dialling(redial)
    }
}
