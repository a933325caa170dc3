//! What a node does while it hears nothing from another one: it closes their link ([`Liveness`]), and then dials in
//! vain ([`Redial`]).
//!
//! Pings and dials are not simulated one by one. They succeed unless a direction is silent, so only those are checked.

use kv_core::model::time::Mono;
use kv_core::peers::links::{DIAL_WAIT, DialOutcome, Liveness, Pulse, Redial, Traffic};

use super::Network;

/// What the receiver of a silent direction is doing.
#[derive(Clone, Debug)]
pub(super) enum Listening {
    /// It has not checked yet.
    Unaware,
    Connected(Liveness),
    Dialling(Redial),
}

impl Network {
    /// Cuts a direction, including its pings.
    pub(crate) fn silence(&mut self, now: Mono, from: u16, to: u16) {
        self.cut(now, from, to);
        self.silent.insert((from, to));
    }

    /// Begins to check a direction. Returns whether [`Self::listen`] must be scheduled.
    pub(crate) fn begin_listening(&mut self, from: u16, to: u16) -> bool {
        self.listening.insert((from, to), Listening::Unaware).is_none()
    }

    /// Forgets the checks and dials of the previous process on a machine.
    pub(crate) fn listen_anew(&mut self, node: u16) {
        let own = self.listening.iter_mut().filter(|((_, to), _)| *to == node);
        own.for_each(|(_, state)| *state = Listening::Unaware);
    }

    /// Lets the receiver of a direction make its next check. Returns whether another one must follow.
    pub(crate) fn listen(&mut self, now: Mono, (from, to): (u16, u16), is_frozen: bool) -> bool {
        let state = self.listening.remove(&(from, to));
        let is_silent = is_frozen || self.silent.contains(&(from, to));
        let (members, peer) = (self.nodes.len() as u64 - 1, self.nodes[usize::from(from)].0);
        let links = &mut self.nodes[usize::from(to)].1;
        if !is_silent && !links.waking().any(|it| it == peer) {
            return false;
        }
        let traffic = |has_heard| Traffic { has_heard, trickles: false, has_sent: true };
        let next = match (links.connection(peer), state) {
            (Some(_), Some(Listening::Connected(mut liveness))) => {
                match liveness.check(traffic(false)) {
                    Pulse::Fine | Pulse::Ping => Listening::Connected(liveness),
                    Pulse::Silent(_) => {
                        self.silences += 1;
                        self.close(now, to, from);
                        Listening::Dialling(Redial::at(now))
                    }
                }
            }
            (Some(_), _) => {
                let mut liveness = Liveness::default();
                liveness.check(traffic(true));
                Listening::Connected(liveness)
            }
            (None, _) if links.is_unneeded(peer) => Listening::Unaware,
            (None, Some(Listening::Dialling(mut redial))) => {
                if redial.due().is_some_and(|began| began + DIAL_WAIT <= now) {
                    redial.end(now, DialOutcome::Unreachable, members, &mut self.jitter);
                    links.on_dial_failed(peer);
                }
                Listening::Dialling(redial)
            }
            (None, _) => Listening::Dialling(Redial::at(now)),
        };
        self.listening.insert((from, to), next);
        true
    }
}
