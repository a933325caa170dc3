//! How well the link to one member works, measured with the heartbeats that travel on it anyway.
//!
//! Each message returns the time at which the last one in the other direction was sent, plus the time for which it
//! was kept. That gives a round trip without any agreement of clocks, as in RTCP (RFC 3550, 6.4.1).

use super::delays::{Delays, LOSS, Seconds};
use crate::model::message::gossip::{Millis, Probe};
use crate::model::time::{Micros, Mono};

/// If more probes than these are lost in a row, the link was broken and not lossy.
const LOST_MAX: u8 = 3;

/// A time is not returned later than this, because the clocks may run at different speeds.
const KEPT_MAX: Micros = Micros::from_millis(5_000);

/// A retransmission delays a message by at least this much.
pub(super) const RETRANSMISSION: Millis = 25;

/// The record of one link.
#[derive(Clone, Debug, Default)]
pub(super) struct RoundTrips {
    delays: Delays,
    breaks: Seconds,
    /// When a probe was lost, or took much longer than the one before.
    spikes: Seconds,
    /// The last round trips, the latest first.
    latest: [Millis; 3],
    /// The shortest round trip since this node started.
    shortest: Option<Millis>,
    sent: u8,
    /// The last probe since the link broke, and when it arrived.
    received: Option<(Probe, Mono)>,
    missed: u8,
    was_congested: bool,
    is_said_to_break: bool,
}

impl RoundTrips {
    pub(super) fn probe(&mut self, now: Mono) -> Probe {
        self.sent = self.sent.wrapping_add(1);
        let received = self.received.filter(|(_, at)| now - *at <= KEPT_MAX);
        Probe {
            number: self.sent,
            sent: now,
            echo: received.map(|(probe, at)| probe.sent + (now - at)),
            missed: self.missed,
            was_congested: core::mem::take(&mut self.was_congested),
            keeps_breaking: self.keeps_breaking(),
        }
    }

    pub(super) fn on_probe(&mut self, now: Mono, probe: Probe) {
        if let Some((last, _)) = self.received {
            let lost = probe.number.wrapping_sub(last.number).wrapping_sub(1);
            match lost {
                0..=LOST_MAX => {
                    self.missed = self.missed.wrapping_add(lost);
                    self.delays.note_losses(lost);
                    if lost > 0 || probe.missed != last.missed {
                        self.spikes.note();
                    }
                    self.delays.note_losses(probe.missed.wrapping_sub(last.missed).min(LOST_MAX));
                }
                _ if probe.sent <= last.sent => return, // It was overtaken, or is a duplicate.
                _ => {
                    self.breaks.note();
                    // Heavy loss looks the same, so one further loss settles it.
                    self.delays.note(LOSS);
                }
            }
        }
        self.received = Some((probe, now));
        self.is_said_to_break = probe.keeps_breaking;
        if probe.was_congested {
            self.delays.note(LOSS);
        }
        if let Some(echo) = probe.echo {
            let took = millis(now - echo);
            // A retransmission also takes a round trip. Less than that is the jitter of a long link.
            if self.latest[0].saturating_add(RETRANSMISSION.max(self.shortest())) < took {
                self.spikes.note();
            }
            self.latest = [took, self.latest[0], self.latest[1]];
            self.delays.note(took);
            self.shortest = Some(self.shortest.map_or(took, |it| it.min(took)));
        }
    }

    pub(super) fn note_congestion(&mut self) {
        self.was_congested = true;
        self.delays.note(LOSS);
    }

    /// Notes that the link is down or silent. One outage counts once.
    pub(super) fn note_break(&mut self) {
        if self.received.take().is_some() {
            self.breaks.note();
            self.latest = [0; 3];
        }
    }

    pub(super) fn next_second(&mut self) {
        self.delays.next_second();
        self.breaks.next_second();
        self.spikes.next_second();
    }

    /// Whether round trips keep jumping, unlike those of a link that has become slow.
    pub(super) fn is_erratic(&self) -> bool {
        self.spikes.count() > 3
    }

    pub(super) fn keeps_breaking(&self) -> bool {
        self.breaks.count() > 1
    }

    /// How long a round trip takes at least; 0 if that is unknown.
    pub(super) fn current(&self) -> Millis {
        self.latest.into_iter().min().unwrap_or_default()
    }

    /// See [`Delays::repeated`]. The other end counts the breaks, because a node that crashes forgets them.
    pub(super) fn repeated(&self) -> Millis {
        if self.is_said_to_break { LOSS } else { self.delays.repeated() }
    }

    /// How far away the member is; 0 if that is unknown.
    pub(super) fn shortest(&self) -> Millis {
        self.shortest.unwrap_or_default()
    }

    /// See [`Delays::lossy_seconds`].
    pub(super) fn lossy_seconds(&self) -> usize {
        self.delays.lossy_seconds()
    }

    /// See [`Delays::ceiling`].
    pub(super) fn ceiling(&self) -> Millis {
        if self.keeps_breaking() { LOSS } else { self.delays.ceiling() }
    }
}

pub(super) fn millis(span: Micros) -> Millis {
    Millis::try_from(span.as_millis()).unwrap_or(LOSS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a link is erratic after ten seconds in which its round trips take these milliseconds in turn.
    fn is_erratic(round_trips: [u64; 2]) -> bool {
        let (mut near, mut far) = <(RoundTrips, RoundTrips)>::default();
        for (second, took) in (1..=10).zip(round_trips.into_iter().cycle()) {
            let sent = Mono(second * 1_000_000);
            far.on_probe(sent, near.probe(sent));
            near.on_probe(sent + Micros::from_millis(took), far.probe(sent));
            near.next_second();
        }
        near.is_erratic()
    }

    #[test]
    fn the_jitter_of_a_long_link_is_no_retransmission() {
        assert_eq!([[2, 60], [300, 360], [300, 700]].map(is_erratic), [true, false, true]);
    }
}
