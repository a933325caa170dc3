//! Lets each part look at what has happened, and adds what they find to the story.

use std::rc::Rc;

use kv_sim::{Action, OperationRecord};

use super::Stage;
use crate::diagram::ring::{Ring, ring};
use crate::parts::answer::Answer;
use crate::parts::story::Entry;
use crate::reasons::{general_reason, illustrated};
use crate::scene::{Mark, Reason, Tone, Word};
use crate::words::{count, name, names};
use crate::{news, why};

impl Stage {
    /// Takes note of what has happened. Returns whether a message has appeared that slows time down.
    pub(super) fn observe(&mut self) -> bool {
        self.observe_events();
        self.observe_answers();
        let has_appeared = self.messages.observe(&self.cluster, &self.clients);
        (has_appeared && !self.cluster.shows_generated_key()) || self.clients.have_message()
    }

    pub(super) fn end_frame(&mut self) {
        self.take_sample();
        self.observe_members();
        if let Some(checkers) = &mut self.checkers {
            checkers.check(&self.cluster, &self.messages);
        }
        if let Some(group) = self.cluster.group_id() {
            self.logs.follow(&self.cluster.world, group, &self.cluster.setup.keys);
        }
        let (frame, now) = (self.frame, self.world().now());
        if let Some(twin) = &mut self.twin {
            twin.follow(frame, now);
        }
    }

    fn observe_events(&mut self) {
        for entry in self.story.take_events(&self.cluster.world) {
            self.meter.count_event(entry.node, entry.event.kind.name());
            self.story.note_election(&entry);
            if let Some((label, sentence, reason)) = news::of_event(&self.sight(), &entry) {
                self.mention(label, sentence, reason);
            }
        }
    }

    fn observe_answers(&mut self) {
        for index in 0..self.clients.len() {
            let explain = |record: &OperationRecord| why::answer(&self.sight(), record);
            let next = self.clients[index].after_waiting(&self.cluster, !self.is_twin, &explain);
            if let Some(activity) = next {
                self.clients.begin(index, activity);
            }
        }
    }

    pub(super) fn receive(&mut self, index: usize, answer: &Rc<Answer>) {
        let label = self.clients.receive(index, answer);
        let reason = Rc::new(illustrated(&self.sight(), answer.explanation.clone()));
        self.clients.keep_reason(index, reason.clone());
        self.tell(label, answer.sentence.clone(), reason);
    }

    /// Adds a sample if one is due, and tells when generated clients begin to have trouble.
    fn take_sample(&mut self) {
        let sent = self.messages.counts().sent;
        if let Some(after) = self.meter.sample(&self.cluster.world, self.frame, sent)
            && let Some((label, sentence, reason)) = news::trouble(&self.sight(), after)
        {
            self.mention(label, sentence, reason);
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
            let told = format!("{} handed its keys over, and left.", name(node));
            self.tell_plainly(Tone::Plain.word(format!("{} left", name(node))), told);
        }
        if let Some(told) = self.members.take_failure(&self.cluster.world) {
            self.tell_plainly(Tone::Failed.word("refused"), told);
        }
        if self.members.follow_change(&self.cluster) {
            let Ring { moved_keys, keys, .. } = ring(&self.sight());
            let told =
                format!("The change is complete. {moved_keys} of {} moved.", count(keys, "key"));
            let reason = general_reason(&self.sight(), &told);
            self.mention(Tone::Plain.word("settled"), told, reason);
        }
    }

    /// Tells of something that nodes do in the background.
    fn mention(&mut self, label: Word, sentence: String, reason: Reason) {
        let is_minor = self.world().workload().per_second > 0;
        self.story.mention(self.entry(label, sentence, reason.into()), is_minor);
    }

    /// Tells that an attack has found nothing.
    pub(crate) fn tell_of_survival(&mut self, sentence: String, why: &str) {
        let reason = general_reason(&self.sight(), why).into();
        self.story.note_survival();
        self.tell(Tone::New.word("survived"), sentence, reason);
    }

    /// Tells of an answer, or of the result of an attack.
    fn tell(&mut self, label: Word, sentence: String, reason: Rc<Reason>) {
        self.story.add(self.entry(label, sentence, reason), true);
    }

    /// Tells of something that needs no explanation.
    pub(super) fn tell_plainly(&mut self, label: Word, sentence: String) {
        let reason = general_reason(&self.sight(), &sentence).into();
        self.tell(label, sentence, reason);
    }

    /// Tells of the action with this index.
    pub(super) fn tell_action(&mut self, index: usize, label: String, sentence: String) {
        self.story.add(self.action_entry(index, label, sentence), true);
    }

    /// Tells of the latest action, which has moved a slider.
    pub(super) fn tell_change(&mut self, slider: &'static str, label: String, sentence: String) {
        let entry = self.action_entry(self.world().actions().len() - 1, label, sentence);
        self.story.add(Entry { slider: Some(slider), ..entry }, true);
    }

    /// Tells of the latest action, in one sentence with the same action on other nodes in this frame.
    pub(super) fn tell_of_node(&mut self, node: u16, label: &str, predicate: &'static str) {
        let mut nodes = self.story.take_group(self.frame, predicate);
        nodes.push(node);
        nodes.sort_unstable();
        let label = match nodes.len() {
            1 => format!("{} {label}", name(node)),
            several => format!("{several} servers {label}"),
        };
        let sentence = format!("{} {predicate}.", names(&nodes));
        let entry = self.action_entry(self.world().actions().len() - 1, label, sentence);
        self.story.add(Entry { group: Some((nodes, predicate)), ..entry }, true);
    }

    fn action_entry(&self, index: usize, label: String, sentence: String) -> Entry {
        let reason = general_reason(&self.sight(), &sentence).into();
        Entry { action: Some(index), ..self.entry(Tone::Plain.word(label), sentence, reason) }
    }

    fn entry(&self, label: Word, sentence: String, reason: Rc<Reason>) -> Entry {
        let mark = Mark { number: 0, frame: self.frame, label, sentence, is_minor: false };
        Entry { mark, at: self.world().now(), reason, action: None, slider: None, group: None }
    }
}
