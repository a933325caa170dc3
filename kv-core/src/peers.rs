//! What a node knows of the other members, and how it reaches them.
//!
//! ```text
//! links, detours     up, down, overloaded    ─┐           can I reach it?
//! gossip             alive, and its condition ├─▶ View ─▶ whom should I ask first?
//! performance        round trips and syncs   ─┘           must this write wait?
//! ```
//!
//! Each source sees faults that the others miss. The node reports its links and its syncs to [`Peers`], and passes on
//! timers and heartbeats. `Peers` combines all that into one [`View`], and the keyspaces see only the view.
//!
//! A member is *suspected* while its heartbeat has not advanced for too long. Its *condition* is what its heartbeat
//! says about it, such as that its disk is full.
//!
//! Copies of writes can pile up on a link. A link with some is *crowded*, and large writes wait for it. A link with
//! many is *congested*, and all writes wait. A member is *impaired* if its disk or its links are much slower than those
//! of most others. It then avoids leading Raft groups.
//!
//! The messages that carry the heartbeats also carry the measurements, the time of the sender's [`clocks`], and a hash
//! of its [`shared_settings`]. A link counts only after both ends have made sure that neither data folder has gone back
//! in time ([`outdated_folders`]). A *detour* is a route through other members, in place of a link that is down.

pub(crate) mod clock_jumps;
mod clocks;
mod delays;
pub(crate) mod detours;
pub mod gossip;
pub mod links;
pub mod outdated_folders;
mod performance;
mod round_trips;
mod shared_settings;
mod view;

use alloc::collections::BTreeSet;

use self::clocks::Clocks;
use self::gossip::Gossip;
use self::performance::Performance;
pub use self::shared_settings::SharedSettings;
pub(crate) use self::view::Size;
pub use self::view::View;
use crate::io::outbox::Outbox;
use crate::model::event::EventKind;
use crate::model::id::{BootCount, Epoch, NodeId, Replica};
use crate::model::message::detour::Load;
use crate::model::message::gossip::{Condition, GossipMessage};
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings, SettingsDocument};
use crate::model::time::{AgreedTime, Micros, Now};
use crate::primitives::rng::Rng;

/// What a node needs to send heartbeats.
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub struct Env<'a> {
    pub now: Now,
    /// The version of the node's layout, which its heartbeats announce.
    pub epoch: Epoch,
    pub settings: &'a Settings,
    pub out: &'a mut Outbox,
}

/// Whether a message asks its receiver to send one of the same kind back. Only submodules use this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Wanted,
    NotWanted,
}

/// All that one node knows of the other members.
#[derive(Clone, Debug)]
pub struct Peers {
    gossip: Gossip,
    performance: Performance,
    view: View,
    clocks: Clocks,
    /// How far this node's wall clock was ahead of the others in the last round of gossip, if it was wrong.
    clock_error_ms: Option<i64>,
    settings: SharedSettings,
}

/// What the node looks up.
impl Peers {
    /// Creates the state of a node that has just been opened. It sends nothing until [`Self::adopt`] names members.
    #[must_use]
    pub fn new(me: Replica, boot: BootCount, document: SettingsDocument, rng: Rng) -> Self {
        Self {
            gossip: Gossip::new(me, boot, rng),
            performance: Performance::default(),
            view: View::default(),
            clocks: Clocks::default(),
            clock_error_ms: None,
            settings: SharedSettings::new(document),
        }
    }

    /// What follows from all sources together.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Short for [`View::reachable`].
    #[must_use]
    pub fn reachable(&self) -> &BTreeSet<NodeId> {
        self.view.reachable()
    }

    /// What the heartbeats say about the members. Unlike the view, this ignores the state of the links.
    #[must_use]
    pub fn gossip(&self) -> &Gossip {
        &self.gossip
    }

    pub(crate) fn performance(&self) -> &Performance {
        &self.performance
    }

    /// The settings that were chosen in the cluster, as far as this node knows.
    #[must_use]
    pub fn settings(&self) -> &SharedSettings {
        &self.settings
    }

    /// Gives access to the settings. After a change, call [`Self::settings_changed`].
    pub fn settings_mut(&mut self) -> &mut SharedSettings {
        &mut self.settings
    }

    /// The round trips to the members with which this node exchanges heartbeats.
    pub(crate) fn round_trips(&self) -> impl Iterator<Item = (NodeId, Micros)> {
        self.performance.round_trips(self.gossip.last_round())
    }

    /// Whether a member can be reached, and its heartbeat reports no problem. Such a member would be a better leader
    /// than an impaired one.
    pub(crate) fn works_well(&self, node: NodeId) -> bool {
        self.view.can_reach(node) && self.gossip.condition(node) == Condition::Working
    }

    /// Whether this node has links, but suspects all other members.
    pub(crate) fn is_isolated(&self) -> bool {
        let has_links = !self.view.linked_members().is_empty();
        has_links && self.gossip.members().all(|(_, peer)| !peer.is_trusted)
    }

    /// The time of day by the clocks of most members. Keys expire by this time, so that one wrong clock does no harm.
    pub(crate) fn agreed_time(&self, now: Now) -> AgreedTime {
        self.clocks.agreed(now)
    }

    /// By how many milliseconds this node's wall clock was ahead of the others at the last heartbeat, if it was
    /// wrong. Negative if it was behind.
    pub(crate) fn clock_error_ms(&self) -> Option<i64> {
        self.clock_error_ms
    }
}

/// What the node reports.
impl Peers {
    /// Takes over the members of a new layout. New members count as alive, and removed ones are forgotten.
    pub fn adopt(&mut self, now: Now, layout: &Layout, settings: &Settings) {
        self.gossip.adopt(now.mono, layout, settings);
        self.clocks.retain(|node| layout.members.contains_key(&node));
        self.performance.retain(|node| layout.members.contains_key(&node));
        self.view.refresh(&self.gossip, &mut self.performance);
    }

    /// Stops the heartbeats of a node that is no longer a member, until [`Self::adopt`] starts them again.
    pub(crate) fn stop(&mut self) {
        self.gossip.stop();
    }

    /// Applies new settings for gossip. A shorter interval takes effect at once, not only after the next heartbeat.
    pub fn settings_changed(&mut self, now: Now, settings: &Settings) {
        self.gossip.settings_changed(now.mono, settings);
    }

    /// Sends the settings to all linked members, because they were changed here.
    pub(crate) fn spread_settings(&self, out: &mut Outbox) {
        for &node in self.view.linked_members() {
            self.settings.send(node, out);
        }
    }

    /// Records that a link came up or went down.
    pub fn link(&mut self, node: NodeId, up: bool) {
        if !up {
            self.performance.note_break(node);
        }
        self.view.set_link(node, up);
        self.view.refresh(&self.gossip, &mut self.performance);
    }

    /// Records that the link to a node has become crowded or congested, as `load` says. If `has_load` is false, that
    /// load has ended.
    pub(crate) fn set_load(&mut self, node: NodeId, load: Load, has_load: bool) {
        self.view.set_load(node, load, has_load);
        self.view.refresh(&self.gossip, &mut self.performance);
    }

    /// Records how long a sync has taken.
    pub(crate) fn note_sync(&mut self, took: Micros) {
        self.performance.note_own_delay(took);
    }

    /// Records that the store cannot write its tables, however fast its syncs are.
    pub(crate) fn note_blocked_store(&mut self) {
        self.performance.note_own_stall();
    }

    /// Sets what this node's heartbeat says about it, such as that its disk is full. If that has changed, the others
    /// are told at once.
    pub(crate) fn set_condition(&mut self, env: &mut Env<'_>, condition: Condition) {
        let has_changed = self.gossip.set_condition(condition);
        if has_changed {
            let members = self.view.linked_members().to_vec();
            for node in members {
                self.send_heartbeats(env, node);
            }
        }
    }
}

/// Rounds of gossip, and their messages.
impl Peers {
    /// Runs a round of gossip, if one is due.
    pub fn on_timer(&mut self, env: &mut Env<'_>) {
        let now = env.now.mono;
        let Some(due) = self.gossip.next_round().filter(|due| *due <= now) else { return };

        // A timer that is late shows that this node is slow.
        self.performance.note_own_delay(now - due);

        let suspected = self.gossip.begin_round(now, env.settings, env.out);
        if !suspected.is_empty() {
            for node in suspected {
                // For the measurements, a member that has fallen silent is like a link that broke.
                self.performance.note_break(node);
            }
            self.view.refresh(&self.gossip, &mut self.performance);
        }

        self.check_clock(env);
        self.review_performance(env);

        let linked = self.view.linked_members();
        let reachable = self.view.reachable();
        for node in self.gossip.choose_receivers(env.settings, linked, reachable) {
            self.send_heartbeats(env, node);
        }
    }

    /// Sends the latest heartbeats to one node now.
    pub(crate) fn send_heartbeats(&mut self, env: &mut Env<'_>, to: NodeId) {
        let beats = self.gossip.heartbeats();
        let epoch = env.epoch;
        let wall = env.now.wall;
        let interval = env.settings.span(Setting::GossipIntervalMs);
        let allowed_silence = env.settings.span(Setting::GossipAllowedMs);
        let settings_digest = self.settings.document().digest();

        // Only the links to members are measured, so any other node gets a message without `timing`.
        let message = if self.gossip.is_other_member(to) {
            let timing = self.performance.timing(env.now.mono, to).into();
            GossipMessage::TimedHeartbeats {
                beats,
                epoch,
                interval,
                allowed: allowed_silence,
                settings: settings_digest,
                wall,
                timing,
            }
        } else {
            GossipMessage::Heartbeats {
                beats,
                epoch,
                interval,
                allowed: allowed_silence,
                settings: settings_digest,
                wall,
            }
        };

        // The message describes this node's settings, so it waits until their last change is durable.
        let after = self.settings.written_at();
        env.out.send_after(to, after, message);
    }

    /// Takes in a member's message, if it has heartbeats.
    pub fn on_heartbeats(
        &mut self,
        now: Now,
        from: NodeId,
        message: &GossipMessage,
        out: &mut Outbox,
    ) {
        let (GossipMessage::Heartbeats { beats, interval, allowed, settings, wall, .. }
        | GossipMessage::TimedHeartbeats { beats, interval, allowed, settings, wall, .. }) =
            message
        else {
            return;
        };

        if let GossipMessage::TimedHeartbeats { timing, .. } = message {
            self.performance.on_timing(now.mono, from, **timing);
        }
        if self.gossip.is_other_member(from) {
            self.clocks.note(now, from, *wall, self.performance.round_trip(from));
        }

        // `allowed` is how long the sender's own settings let a member be silent before it is suspected. Those settings
        // may differ from this node's. So this node lets the sender be silent for at least that long, and for at least
        // two of the sender's intervals between heartbeats.
        let allowed_silence = Micros(allowed.0.max(interval.0.saturating_mul(2)));
        let has_changed = self.gossip.merge(now.mono, from, allowed_silence, beats, out);
        if has_changed {
            self.view.refresh(&self.gossip, &mut self.performance);
        }

        // `settings` is only a hash. If it differs, the two nodes exchange their whole settings.
        if *settings != self.settings.document().digest() {
            self.settings.begin_exchange(from, out);
        }
    }

    /// Compares this node's performance with that of the others, and reports when it becomes impaired or recovers.
    fn review_performance(&mut self, env: &mut Env<'_>) {
        let Self { gossip, performance, view, .. } = self;
        let was_impaired = performance.is_impaired();
        performance.review(env.now.mono, |node| gossip.condition(node) == Condition::Impaired);
        if was_impaired != performance.is_impaired() {
            env.out.event(if was_impaired { EventKind::Unimpaired } else { EventKind::Impaired });
        }

        view.refresh_preferences(gossip, performance);

        // A member whose disk seems much faster may just be idle, and have synced too rarely to tell. It tests its disk
        // once it hears that this node's is slow. So include it among the receivers of this node's next heartbeats.
        for &node in performance.members_with_faster_disks() {
            gossip.add_receiver(node);
        }
    }

    /// Reports when this node's clock becomes wrong, or right again.
    fn check_clock(&mut self, env: &mut Env<'_>) {
        let error = self.clocks.error_ms(env.now);
        let previous_error = core::mem::replace(&mut self.clock_error_ms, error);
        match (previous_error, error) {
            (None, Some(ahead_ms)) => env.out.event(EventKind::ClockWrong { ahead_ms }),
            (Some(_), None) => env.out.event(EventKind::ClockRight),
            _ => {}
        }
    }
}
