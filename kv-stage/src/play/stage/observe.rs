//! Updates the stage's observers, such as `messages` and `meter`, as the simulated cluster runs.
//!
//! [`Stage::observe`] runs after each event of the simulator, and [`Stage::end_frame`] once per frame of the animation.
//! An observer that notices something returns a [`Claim`], a statement such as "n2 has left". [`Stage::tell`] adds it
//! to the *story*, from which the timeline and the sentence below the figure are made.
//!
//! A client may have a *purpose*: a small application that it runs by itself, such as counting. A client is *repeating*
//! if it reads again by itself although nothing has changed.
//!
//! A *twin* is a copy of the cluster that runs beside the original, with other settings.

use kv_sim::Action;

use super::{Role, Stage};
use crate::claim::{Change, Claim};
use crate::run::answer_anomalies::is_read;
use crate::run::clients::Activity;
use crate::run::{Checkers, Client, Interest, rules};
use crate::view::diagram::ring::{Ring, ring};

impl Stage {
    /// Takes note of what has happened. Returns whether the frame should end early, because there is something to show:
    /// a message that slows time down, a client's request or answer, or an answer to an outside application.
    pub(super) fn observe(&mut self) -> bool {
        self.purposes.run_jobs(&mut self.cluster, &mut self.clients);
        self.story.follow(&self.cluster, self.pace.frame(), |entry| {
            self.meter.count_event(&self.cluster, entry.node, entry.at, &entry.event.kind);
        });
        for index in 0..self.clients.len() {
            self.follow_client(index);
        }

        // A figure about gossip follows one heartbeat from node to node.
        let spread = self.news.as_mut().and_then(|news| news.follow(&self.cluster));
        self.tell(spread);

        let has_answered_application = self.calls.follow(&mut self.cluster);
        let mut has_new_message = self.observe_messages();
        if self.terminal.is_busy() {
            has_new_message |= self.run_typed_commands();
        }

        // In a figure about a key with steady traffic, the messages never end, so they must not slow time down.
        let follows_busy_key = !self.cluster.is_whole() && self.cluster.is_shown_key_busy();
        let slows_time_down = has_new_message && !follows_busy_key;
        slows_time_down || self.clients.have_travelling_message() || has_answered_application
    }

    /// Looks at the messages that nodes have sent since the last call. Returns whether the figure shows any of them.
    pub(super) fn observe_messages(&mut self) -> bool {
        let interest = self.interest();
        self.messages.observe(&self.cluster, interest)
    }

    /// Which messages are worth showing now.
    fn interest(&self) -> Interest {
        // The operation of a command that the reader has typed into the terminal, if that is shown in slow motion.
        let typed = self.terminal.slow_operation(self.world());
        let is_reading = |client: &Client| client.is_reading() && !client.is_repeating();
        if typed.is_some_and(is_read) || self.clients.iter().any(is_reading) {
            return Interest::Reading;
        }

        // A figure of the book hides the messages of a read that only repeats the previous one.
        let is_repeating = self.clients.iter().any(Client::is_repeating);
        if !self.cluster.is_whole() {
            return if is_repeating { Interest::NoReads } else { Interest::Usual };
        }

        // The playground shows the whole cluster. It labels messages only while the reader waits for an answer.
        let is_waiting = typed.is_some() || self.clients.iter().any(Client::is_busy);
        if is_waiting && !is_repeating { Interest::Usual } else { Interest::Nothing }
    }

    /// Gives a client its answer, or its next activity, once its operation has ended.
    fn follow_client(&mut self, index: usize) {
        // The clients of a twin only imitate those of the original, including their retries.
        let may_retry = !self.role.is_twin();
        let next = self.clients[index].activity_after_outcome(&self.cluster, may_retry);
        match next {
            // An answer that only repeats the previous one arrives at once, instead of travelling across the stage.
            Some(Activity::Receiving(answer))
                if self.clients[index].is_unchanged_repeat(&answer) =>
            {
                self.clients.receive(index, &answer);
                self.tell(Some(answer.claim.clone()));
            }
            Some(activity) => self.clients.begin(index, activity),
            None => {}
        }
    }

    /// Updates the observers that look once per frame. If a twin cluster runs beside this one, it then catches up.
    pub(super) fn end_frame(&mut self) {
        let frame = self.frame();
        self.terminal.count_frame();
        self.meter.follow(&self.cluster);
        if self.meter.is_due(self.world().now()) {
            let sent = self.messages.counts().sent;
            self.meter.take_sample(
                &self.cluster,
                &mut self.inventory,
                &mut self.messages.flow,
                frame,
                sent,
            );
        }

        self.observe_members();
        self.undo_overdue();
        let commit = self.commits.follow(&self.cluster);
        self.tell(commit);
        self.run_checkers();

        // A promise is broken when a write that a client saw confirmed is lost.
        let evidence = self.promises.follow(&self.cluster, &self.clients, &self.disks);
        self.tell(evidence.map(Claim::Broken));
        let purpose_claim = self.purposes.report_milestone(&self.cluster);
        self.tell(purpose_claim);

        // The diagrams need to know when the start-up has ended, and what the logs and the lock looked like earlier.
        self.cluster.note_end_of_startup();
        self.logs.follow(&self.cluster);
        self.leases.follow(&self.cluster, &self.clients, &self.purposes);

        if let Role::Original(twin) = &mut self.role {
            twin.stage.pace.set_frame(frame);
            twin.stage.move_client_messages();
            twin.stage.run_until(self.cluster.world.now());
            twin.stage.end_frame();
        }
    }

    /// Switches off the nodes that have left, and tells how a change of members has ended.
    fn observe_members(&mut self) {
        // The stage sends all changes of members to one node, called the operator's node. Choose another if that node
        // cannot take them.
        if self.members.operator(&self.cluster).is_err() {
            self.members.choose_operator(&self.cluster);
        }

        for node in self.members.take_departed(&mut self.cluster) {
            // The reader may have switched it off already.
            drop(self.cluster.world.act(Action::Crash { node }));
            // The clients of the node move to another one, if any is running.
            let other = self.members.best_operator_except(&self.cluster, node);
            self.clients.reconnect(node, other.unwrap_or(node));
            self.tell(Some(Claim::Servers(vec![node], Change::Left)));
        }

        let failure = self.members.take_failure(&self.cluster.world);
        self.tell(failure);

        // Once a change has ended, tell how many keys it has moved.
        let has_change_ended = self.members.follow_change(&self.cluster);
        if has_change_ended {
            self.inventory.renew(&self.cluster);
            let Ring { moved_keys, keys, .. } = ring(&self.run_state());
            self.tell(Some(Claim::Moved { moved: moved_keys, keys }));

            let shardless = self.cluster.members_without_shard();
            if !shardless.is_empty() {
                self.tell(Some(Claim::Shardless(shardless)));
            }
        }
    }

    /// Adds a claim to the story, if there is one.
    pub(super) fn tell(&mut self, claim: Option<Claim>) {
        if let Some(claim) = claim {
            self.story.add(claim, self.cluster.world.now(), self.pace.frame());
        }
    }

    /// Tells of each violation that the checkers find. They start as soon as a safeguard of the core is switched off.
    fn run_checkers(&mut self) {
        if self.checkers.is_none() && !rules::switched_off(self.world().bugs()).is_empty() {
            self.checkers = Some(Checkers::default());
        }

        let Self { checkers: Some(checkers), cluster, messages, clients, commits, .. } = self
        else {
            return;
        };
        for evidence in checkers.check(cluster, messages, clients, commits) {
            self.tell(Some(Claim::Broken(evidence)));
        }
    }
}
