//! Chooses the events of the nodes that deserve a mark, and puts them into words.

use kv_core::hash;
use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::id::NodeId;
use kv_core::model::time::Micros;
use kv_sim::TraceEntry;

use super::{Extra, Stage};
use crate::scene::{Tone, Word};
use crate::words::{count, name, span};

/// How many events of elections are remembered.
const ELECTIONS_MAX: usize = 200;
/// Within this time, an event is told only once, and at most [`BURST`] are.
const WINDOW: Micros = Micros::from_millis(1_500);
const BURST: usize = 8;

impl Stage {
    pub(super) fn observe_events(&mut self) {
        if self.story.next_event == self.world.trace_len() {
            return;
        }
        let events = self.world.trace_since(self.story.next_event);
        let notable = events.filter(|it| !is_routine(&it.event.kind)).cloned().collect::<Vec<_>>();
        self.story.next_event = self.world.trace_len();
        for entry in notable {
            self.meter.count_event(entry.node, entry.event.kind.name());
            if let EventKind::Raft { event, .. } = entry.event.kind
                && let RaftEvent::Asked { .. } | RaftEvent::Stood { .. } | RaftEvent::Elected { .. } =
                    event
            {
                let elections = &mut self.story.elections;
                elections.push(entry.clone());
                elections.drain(..elections.len().saturating_sub(ELECTIONS_MAX));
            }
            let Some((label, predicate)) = self.news(&entry) else { continue };
            let recent = || self.story.recent(entry.at, WINDOW);
            if recent().count() >= BURST || recent().any(|it| it.mark.label == label) {
                continue;
            }
            let sentence = format!("{} {predicate}.", name(entry.node));
            let reason = match self.why().event(&entry) {
                Some(explanation) => self.reason(explanation),
                None => self.general_reason(&sentence),
            };
            self.mention(label, sentence, reason);
        }
    }

    /// The label of an event, and what its node did.
    fn news(&self, entry: &TraceEntry) -> Option<(Word, String)> {
        let me = name(entry.node);
        let is_shown = |key: &u64| self.setup.keys.iter().any(|it| hash::of(it.as_bytes()) == *key);
        // Generated clients leave hints all the time.
        let is_news = || {
            self.world.workload().per_second == 0
                || self.story.recent(entry.at, WINDOW).any(|it| it.mark.label.text == "repair")
        };
        let suspects = self.has(Extra::Heartbeats) || self.has(Extra::Suspicions);
        let (label, predicate) = match &entry.event.kind {
            EventKind::Opened { records, .. } if *records > 0 => (
                format!("{me} on"),
                format!("started and read {} back from its log", count(*records, "record")),
            ),
            EventKind::Repaired { replica, key } if is_shown(key) => (
                "repair".into(),
                match self.world.index_of(*replica) == Some(entry.node) {
                    true => "repaired its own copy".into(),
                    false => format!("sent {} a repair for its old copy", self.name_of(*replica)),
                },
            ),
            EventKind::ClockPruned { key, pairs } if is_shown(key) => (
                "pruned".into(),
                format!("dropped {} from the version vector", count(*pairs, "pair")),
            ),
            EventKind::HintsDelivered { to, objects } if self.has(Extra::Hints) && is_news() => (
                "handed over".into(),
                format!("handed {} over to {}", count(*objects, "missed write"), self.name_of(*to)),
            ),
            EventKind::Differs { from, buckets, .. } if self.has(Extra::Comparisons) => {
                let (other, buckets) = (self.name_of(*from), count(*buckets, "bucket"));
                ("difference".into(), format!("found that it differed from {other} in {buckets}"))
            }
            EventKind::Suspected { node, silent } if suspects => {
                let (other, silent) = (self.name_of(*node), span(*silent));
                let predicate =
                    format!("heard nothing from {other} for {silent}, and took it for dead");
                (format!("{other} suspected"), predicate)
            }
            EventKind::Trusted(node) if suspects => {
                let other = self.name_of(*node);
                (
                    format!("{other} trusted"),
                    format!("heard from {other} again, and changed its mind"),
                )
            }
            EventKind::Raft { group, event } if self.group_id() == Some(*group) => {
                let (label, predicate) = match event {
                    RaftEvent::Stood { .. } => ("stands", "voted for itself and asked for votes"),
                    RaftEvent::Elected { .. } => ("leads", "won a majority and became the leader"),
                    RaftEvent::SteppedDown { .. } => ("resigns", "stopped being the leader"),
                    _ => return None,
                };
                (format!("{me} {label}"), predicate.into())
            }
            kind => return self.news_of_machine(&me, kind),
        };
        Some((Tone::Plain.word(label), predicate))
    }

    fn news_of_machine(&self, me: &str, kind: &EventKind) -> Option<(Word, String)> {
        let (tone, label, predicate) = match kind {
            EventKind::Flushed { .. } if self.has(Extra::Tables) => {
                (Tone::Plain, "flushes", "wrote a full memtable to its disk as a table".into())
            }
            EventKind::Compacted { .. } if self.has(Extra::Tables) => {
                (Tone::Plain, "compacts", "merged some of its tables".into())
            }
            EventKind::DiskFull => {
                (Tone::Failed, "is full", "could not extend its log, and now refuses writes".into())
            }
            EventKind::DiskFreed => (Tone::Plain, "has room", "accepts writes again".into()),
            EventKind::Outdated { .. } => {
                let predicate =
                    "learned that its disk has gone back in time, and set its files aside";
                (Tone::Failed, "begins anew", predicate.into())
            }
            EventKind::Halted { .. } => {
                let predicate = "halted, because it no longer knows what is on its disk";
                (Tone::Failed, "halts", predicate.into())
            }
            EventKind::Unreadable { file, .. } | EventKind::FileDamaged { file, .. } => {
                let predicate =
                    format!("found a wrong checksum in {file}, and did not use that data");
                (Tone::Failed, "finds damage", predicate)
            }
            EventKind::ClockWrong { ahead_ms } => {
                let way = if *ahead_ms > 0 { "ahead of" } else { "behind" };
                let by = match ahead_ms.unsigned_abs() {
                    millis @ 120_000.. => count((millis + 30_000) / 60_000, "minute"),
                    millis => span(Micros::from_millis(millis)),
                };
                (
                    Tone::Plain,
                    "doubts its clock",
                    format!("saw that its clock is {by} {way} the others"),
                )
            }
            _ => return None,
        };
        Some((tone.word(format!("{me} {label}")), predicate))
    }

    pub(crate) fn name_of(&self, id: NodeId) -> String {
        self.world.index_of(id).map_or_else(|| "another node".into(), name)
    }

    /// The indices of these nodes, ascending.
    pub(crate) fn indices(&self, ids: &[NodeId]) -> Vec<u16> {
        let mut indices: Vec<u16> = ids.iter().filter_map(|id| self.world.index_of(*id)).collect();
        indices.sort_unstable();
        indices
    }
}

fn is_routine(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Requested { .. } | EventKind::Answered { .. } | EventKind::Stored { .. }
    )
}
