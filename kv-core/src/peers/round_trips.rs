//! How well the link to one member works, measured with the heartbeats that travel on it anyway.
//!
//! Each message with heartbeats carries a numbered *probe*, and a gap in the numbers shows that probes were lost. A
//! probe also *echoes* the last one from the other side: it returns the time at which that one was sent, plus the time
//! for which it was kept. If n1 sends at 100 ms, and n2 answers 50 ms after the arrival, the echo is 150. If that
//! reaches n1 at 160 ms, the round trip took 10 ms. The clocks need not agree, as in RTCP (RFC 3550, 6.4.1).
//!
//! The results go into histories of the last 32 seconds, the *remembered* ones. The last ten of these are *recent*.
//! From these histories, `performance` decides who works badly. A loss or a congestion counts as the longest possible
//! delay, `LOSS`.

use super::delays::{Delays, LOSS, Seconds};
use crate::model::message::gossip::{Millis, Probe};
use crate::model::time::{Micros, Mono};

/// Up to this many probes lost in a row count as losses. A longer gap counts as a break of the link.
const LOST_IN_A_ROW_MAX: u8 = 3;

/// A probe is not echoed if it has been kept for longer than this. The two clocks may run at different speeds, and the
/// error that this causes in the round trip grows with the time kept.
const ECHO_DELAY_MAX: Micros = Micros::from_millis(5_000);

/// If TCP has to send a packet again, that delays a message by at least this much.
pub(super) const RETRANSMISSION_MS: Millis = 25;

/// A link is erratic if it had a *spike*, a lost probe or a sudden jump of the round trip, in more than this many of
/// the remembered seconds.
const SPIKY_SECONDS_MAX: u32 = 3;

/// The measurements of one link.
#[derive(Clone, Debug, Default)]
pub(super) struct RoundTrips {
    delays: Delays,
    /// The seconds in which the link broke.
    breaks: Seconds,
    /// The seconds in which a probe was lost, or took much longer than the one before.
    spikes: Seconds,
    /// The round trips of the last probes, the latest first; 0 if unknown.
    latest: [Millis; 3],
    /// Whether a probe was sent since the last echo arrived.
    awaits_echo: bool,
    /// The shortest round trip since this node started.
    shortest: Option<Millis>,
    /// The number of the last probe that was sent. It wraps around.
    last_sent_number: u8,
    /// The last probe that has arrived since the link broke.
    received: Option<ReceivedProbe>,
    /// How many of the member's probes were lost. The count wraps around, and each probe reports it.
    missed: u8,
    /// Whether the link was congested since the last probe was sent.
    was_congested: bool,
    /// Whether the member reports that the link keeps breaking.
    is_said_to_break: bool,
}

#[derive(Clone, Copy, Debug)]
struct ReceivedProbe {
    probe: Probe,
    at: Mono,
}

impl RoundTrips {
    // Measuring.

    /// Creates the probe to send with the next heartbeats.
    pub(super) fn next_probe(&mut self, now: Mono) -> Probe {
        self.last_sent_number = self.last_sent_number.wrapping_add(1);
        self.awaits_echo = true;

        let received = self.received.filter(|received| now - received.at <= ECHO_DELAY_MAX);
        Probe {
            number: self.last_sent_number,
            sent: now,
            echo: received.map(|received| received.probe.sent + (now - received.at)),
            missed: self.missed,
            was_congested: core::mem::take(&mut self.was_congested),
            keeps_breaking: self.keeps_breaking(),
        }
    }

    /// Takes in a probe of the member.
    pub(super) fn on_probe(&mut self, now: Mono, probe: Probe) {
        if let Some(ReceivedProbe { probe: last, .. }) = self.received {
            // After probe 5, probe 8 shows that 2 were lost. The numbers wrap around, so a late probe 4 shows a gap of
            // 254, just like a long break. Only the time of sending tells these two cases apart.
            let lost_incoming = probe.number.wrapping_sub(last.number).wrapping_sub(1);
            if lost_incoming <= LOST_IN_A_ROW_MAX {
                // The member counts the probes of this node that it has missed. The increase is the new losses.
                let lost_outgoing = probe.missed.wrapping_sub(last.missed);
                self.note_losses(lost_incoming, lost_outgoing);
            } else if probe.sent <= last.sent {
                return; // The probe was overtaken, or is a duplicate.
            } else {
                self.breaks.note();
                // Heavy loss looks like a break, so this counts as one loss, too.
                self.delays.note(LOSS);
            }
        }

        self.received = Some(ReceivedProbe { probe, at: now });
        self.is_said_to_break = probe.keeps_breaking;
        if probe.was_congested {
            self.delays.note(LOSS);
        }
        if let Some(echo) = probe.echo {
            self.note_round_trip(millis(now - echo));
        }
    }

    /// Notes how many probes were lost in each direction since the last one arrived.
    fn note_losses(&mut self, incoming: u8, outgoing: u8) {
        self.missed = self.missed.wrapping_add(incoming);
        self.delays.note_losses(incoming);
        // The caller has checked `incoming` against the limit. `outgoing` is the member's report, so it is capped here.
        self.delays.note_losses(outgoing.min(LOST_IN_A_ROW_MAX));
        if incoming > 0 || outgoing > 0 {
            self.spikes.note();
        }
    }

    fn note_round_trip(&mut self, took: Millis) {
        // A spike is a jump that a retransmission would explain. A retransmission takes at least a round trip. So on a
        // link of 300 ms, a jump to 360 ms is only jitter, and one to 700 ms is a spike.
        let retransmission = RETRANSMISSION_MS.max(self.shortest());
        let previous = self.latest[0];
        if previous.saturating_add(retransmission) < took {
            self.spikes.note();
        }

        // A member that sends more probes than it gets echoes the same one again and again. Only the last of these
        // echoes is kept. Otherwise, a single late probe would look like a slow link.
        if core::mem::take(&mut self.awaits_echo) {
            self.latest.rotate_right(1);
        }
        self.latest[0] = took;

        self.delays.note(took);
        self.shortest = Some(self.shortest.map_or(took, |shortest| shortest.min(took)));
    }

    /// Notes that writes pile up on the link. The next probe tells the other end.
    pub(super) fn note_congestion(&mut self) {
        self.was_congested = true;
        self.delays.note(LOSS);
    }

    /// Notes that the link is down or silent. One outage counts once: the next break counts only after another probe.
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

    // The results.

    /// Whether round trips keep jumping, unlike those of a link that has become slow.
    pub(super) fn is_erratic(&self) -> bool {
        self.spikes.count() > SPIKY_SECONDS_MAX
    }

    /// Whether the link has broken in more than one of the remembered seconds.
    pub(super) fn keeps_breaking(&self) -> bool {
        self.breaks.count() > 1
    }

    /// The shortest round trip of the last three probes; 0 if there were fewer.
    pub(super) fn current(&self) -> Millis {
        self.latest.into_iter().min().unwrap_or_default()
    }

    /// The third worst delay of the recent seconds, or `LOSS` if the other end says that the link keeps breaking.
    ///
    /// This node's own count of breaks is not used here. If the link breaks because this node keeps crashing, each
    /// crash erases that count, while the other end remembers.
    pub(super) fn repeated(&self) -> Millis {
        if self.is_said_to_break { LOSS } else { self.delays.repeated() }
    }

    /// The shortest round trip so far, which shows how far away the member is; 0 if that is unknown.
    pub(super) fn shortest(&self) -> Millis {
        self.shortest.unwrap_or_default()
    }

    /// How many of the recent seconds had a loss.
    pub(super) fn lossy_seconds(&self) -> usize {
        self.delays.lossy_seconds()
    }

    /// The second worst delay of the remembered seconds, or `LOSS` if the link keeps breaking.
    pub(super) fn ceiling(&self) -> Millis {
        if self.keeps_breaking() { LOSS } else { self.delays.ceiling() }
    }
}

/// A duration in milliseconds. One that is too long for the type counts as a loss.
pub(super) fn millis(span: Micros) -> Millis {
    Millis::try_from(span.as_millis()).unwrap_or(LOSS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a link is erratic after ten seconds in which its round trips take these milliseconds in turn.
    fn is_erratic(round_trips: [u64; 2]) -> bool {
        let mut near = RoundTrips::default();
        let mut far = RoundTrips::default();
        for (second, took) in (1..=10).zip(round_trips.into_iter().cycle()) {
            let sent = Mono(second * 1_000_000);
            far.on_probe(sent, near.next_probe(sent));
            near.on_probe(sent + Micros::from_millis(took), far.next_probe(sent));
            near.next_second();
        }
        near.is_erratic()
    }

    #[test]
    fn the_jitter_of_a_long_link_is_no_retransmission() {
        // On the short link, a jump of 58 ms is a spike. On the long one, a jump must exceed its round trip of 300 ms.
        assert_eq!([[2, 60], [300, 360], [300, 700]].map(is_erratic), [true, false, true]);
    }

    #[test]
    fn one_late_probe_does_not_make_a_link_slow_however_often_it_is_echoed() {
        let mut near = RoundTrips::default();
        let mut far = RoundTrips::default();
        let mut now = Mono(0);

        // `near` sends one probe, and `far` sends four. The way back always takes 5 ms.
        let mut current_after_probe = |way_out_ms| {
            let probe = near.next_probe(now);
            now = now + Micros::from_millis(way_out_ms);
            far.on_probe(now, probe);

            for _ in 0..4 {
                now = now + Micros::from_millis(1_000);
                near.on_probe(now + Micros::from_millis(5), far.next_probe(now));
            }
            near.current()
        };

        assert_eq!([5, 5, 5].map(&mut current_after_probe), [0, 0, 10]);
        assert_eq!([1_495, 1_495, 1_495].map(&mut current_after_probe), [10, 10, 1_500]);
    }
}
