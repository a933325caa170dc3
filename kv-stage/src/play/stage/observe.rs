//! Lets each part look at what has happened, and adds what they find to the story.

use kv_sim::Action;

use super::{Role, Stage};
use crate::claim::{Change, Claim};
use crate::run::{Checkers, rules};
use crate::view::diagram::ring::{Ring, ring};

impl Stage {
    /// Takes note of what has happened. Returns whether a message has appeared that slows time down.
    pub(super) fn observe(&mut self) -> bool {
        self.purposes.pursue(&mut self.cluster, &mut self.clients);
        self.story.follow(&self.cluster, self.pace.frame(), |node, kind| {
            self.meter.count_event(node, kind)
        });
        for index in 0..self.clients.len() {
            let next = self.clients[index].after_waiting(&self.cluster, !self.role.is_twin());
            if let Some(activity) = next {
                self.clients.begin(index, activity);
            }
        }
        let has_appeared = self.messages.observe(&self.cluster, &self.clients);
        (has_appeared && !self.cluster.shows_generated_key()) || self.clients.have_message()
    }

    pub(super) fn end_frame(&mut self) {
        let (frame, sent) = (self.frame(), self.messages.counts().sent);
        self.meter.sample(&self.cluster.world, frame, sent);
        self.observe_members();
        let commit = self.commits.follow(&self.cluster);
        self.tell(commit);
        self.run_checkers();
        let evidence = self.promises.follow(&self.cluster, &self.clients, &self.disks);
        self.tell(evidence.map(Claim::Broken));
        let news = self.purposes.follow(&self.cluster);
        self.tell(news);
        self.cluster.follow_founding();
        self.logs.follow(&self.cluster);
        self.leases.follow(&self.cluster, &self.clients, &self.purposes);
        if let Role::Original(twin) = &mut self.role {
            twin.stage.pace.set_frame(frame);
            twin.stage.move_client_messages();
            twin.stage.run_until(self.cluster.world.now(), false);
            twin.stage.end_frame();
        }
    }

    fn observe_members(&mut self) {
        if self.members.operator(&self.cluster).is_err() {
            self.members.choose_operator(&self.cluster);
        }
        for node in self.members.take_gone(&self.cluster.world) {
            // The reader may have switched it off already.
            drop(self.cluster.world.act(Action::Crash { node }));
            let other = self.members.best_operator(&self.cluster, Some(node));
            self.clients.reconnect(node, other.unwrap_or(node));
            self.tell(Some(Claim::Servers(vec![node], Change::Left)));
        }
        let failure = self.members.take_failure(&self.cluster.world);
        self.tell(failure);
        if self.members.follow_change(&self.cluster) {
            let Ring { moved_keys, keys, .. } = ring(&self.sight());
            self.tell(Some(Claim::Moved { moved: moved_keys, keys }));
        }
    }

    pub(super) fn tell(&mut self, claim: Option<Claim>) {
        if let Some(claim) = claim {
            self.story.add(claim, self.cluster.world.now(), self.pace.frame());
        }
    }

    fn run_checkers(&mut self) {
        if self.checkers.is_none() && !rules::missing(self.world().bugs()).is_empty() {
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
