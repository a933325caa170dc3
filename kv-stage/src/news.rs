//! Chooses the sentence below the stage and the events that deserve a mark, and puts them into words.

use kv_core::hash;
use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::time::{Micros, Mono};
use kv_sim::TraceEntry;

use crate::parts::cluster::Cluster;
use crate::parts::finding::{Finding, finding};
use crate::parts::setup::Extra;
use crate::reasons::{general_reason, illustrated};
use crate::scene::{Reason, Tone, Word};
use crate::sight::Sight;
use crate::why;
use crate::words::{count, name, span};

/// Within this time, an event is told only once, and at most [`BURST`] are.
const WINDOW: Micros = Micros::from_millis(1_500);
const BURST: usize = 8;

/// The sentence below the stage, and the slider that it is about. In a free run, old news gives way.
pub(crate) fn headline(sight: &Sight<'_>, is_free: bool) -> (String, Option<&'static str>) {
    let Sight { world, meter, .. } = *sight;
    match sight.story.news(world.now(), is_free) {
        Some(entry) if !entry.mark.is_minor || meter.trouble().is_none() => {
            (entry.mark.sentence.clone(), entry.slider)
        }
        _ => (
            meter
                .trouble()
                .filter(|_| world.workload().per_second > 0)
                .unwrap_or_else(|| sight.cluster.situation()),
            None,
        ),
    }
}

/// The latest request of a generated client that has gone wrong after a time, as news.
pub(crate) fn trouble(sight: &Sight<'_>, after: Mono) -> Option<(Word, String, Reason)> {
    let is_named = |client| sight.clients.iter().any(|it| it.id == client);
    let ended = sight
        .world
        .operations()
        .filter(|it| it.outcome.as_ref().is_some_and(|(at, _)| *at > after));
    let findings = ended.filter(|it| !is_named(it.client)).map(|it| (it, finding(sight.world, it)));
    let wrong = findings.filter(|(_, it)| !matches!(it, Finding::Fine | Finding::Late)).last();
    let (record, finding) = wrong?;
    let (label, sentence) = match finding {
        Finding::Old => (Tone::Old.word("stale reads"), "Other clients began to get old values."),
        _ => (Tone::Failed.word("failures"), "Requests of other clients began to fail."),
    };
    Some((label, sentence.into(), illustrated(sight, why::answer(sight, record))))
}

/// The label, the sentence and the reason of an event, if it deserves a mark.
pub(crate) fn of_event(sight: &Sight<'_>, entry: &TraceEntry) -> Option<(Word, String, Reason)> {
    let (label, predicate) = news(sight, entry)?;
    let recent = || sight.story.recent(entry.at, WINDOW);
    if recent().count() >= BURST || recent().any(|it| it.mark.label == label) {
        return None;
    }
    let sentence = format!("{} {predicate}.", name(entry.node));
    let reason = match why::event(sight, entry) {
        Some(explanation) => illustrated(sight, explanation),
        None => general_reason(sight, &sentence),
    };
    Some((label, sentence, reason))
}

/// The label of an event, and what its node did.
fn news(sight: &Sight<'_>, entry: &TraceEntry) -> Option<(Word, String)> {
    let Sight { cluster, world, .. } = *sight;
    let me = name(entry.node);
    let is_shown = |key: &u64| cluster.setup.keys.iter().any(|it| hash::of(it.as_bytes()) == *key);
    // Generated clients leave hints all the time.
    let is_news = || {
        world.workload().per_second == 0
            || sight.story.recent(entry.at, WINDOW).any(|it| it.mark.label.text == "repair")
    };
    let suspects = cluster.has(Extra::Heartbeats) || cluster.has(Extra::Suspicions);
    let (label, predicate) = match &entry.event.kind {
        EventKind::Opened { records, .. } if *records > 0 => (
            format!("{me} on"),
            format!("started and read {} back from its log", count(*records, "record")),
        ),
        EventKind::Repaired { replica, key } if is_shown(key) => (
            "repair".into(),
            match world.index_of(*replica) == Some(entry.node) {
                true => "repaired its own copy".into(),
                false => {
                    format!("sent {} a repair for its old copy", cluster.name_of(*replica))
                }
            },
        ),
        EventKind::ClockPruned { key, pairs } if is_shown(key) => {
            ("pruned".into(), format!("dropped {} from the version vector", count(*pairs, "pair")))
        }
        EventKind::HintsDelivered { to, objects } if cluster.has(Extra::Hints) && is_news() => (
            "handed over".into(),
            format!("handed {} over to {}", count(*objects, "missed write"), cluster.name_of(*to)),
        ),
        EventKind::Differs { from, buckets, .. } if cluster.has(Extra::Comparisons) => {
            let (other, buckets) = (cluster.name_of(*from), count(*buckets, "bucket"));
            ("difference".into(), format!("found that it differed from {other} in {buckets}"))
        }
        EventKind::Suspected { node, silent } if suspects => {
            let (other, silent) = (cluster.name_of(*node), span(*silent));
            let predicate =
                format!("heard nothing from {other} for {silent}, and took it for dead");
            (format!("{other} suspected"), predicate)
        }
        EventKind::Trusted(node) if suspects => {
            let other = cluster.name_of(*node);
            (format!("{other} trusted"), format!("heard from {other} again, and changed its mind"))
        }
        EventKind::Raft { group, event } if cluster.group_id() == Some(*group) => {
            let (label, predicate) = match event {
                RaftEvent::Stood { .. } => ("stands", "voted for itself and asked for votes"),
                RaftEvent::Elected { .. } => ("leads", "won a majority and became the leader"),
                RaftEvent::SteppedDown { .. } => ("resigns", "stopped being the leader"),
                _ => return None,
            };
            (format!("{me} {label}"), predicate.into())
        }
        kind => return news_of_machine(cluster, &me, kind),
    };
    Some((Tone::Plain.word(label), predicate))
}

fn news_of_machine(cluster: &Cluster, me: &str, kind: &EventKind) -> Option<(Word, String)> {
    let (tone, label, predicate) = match kind {
        EventKind::Flushed { .. } if cluster.has(Extra::Tables) => {
            (Tone::Plain, "flushes", "wrote a full memtable to its disk as a table".into())
        }
        EventKind::Compacted { .. } if cluster.has(Extra::Tables) => {
            (Tone::Plain, "compacts", "merged some of its tables".into())
        }
        EventKind::DiskFull => {
            (Tone::Failed, "is full", "could not extend its log, and now refuses writes".into())
        }
        EventKind::DiskFreed => (Tone::Plain, "has room", "accepts writes again".into()),
        EventKind::Outdated { .. } => {
            let predicate = "learned that its disk has gone back in time, and set its files aside";
            (Tone::Failed, "begins anew", predicate.into())
        }
        EventKind::Halted { .. } => {
            let predicate = "halted, because it no longer knows what is on its disk";
            (Tone::Failed, "halts", predicate.into())
        }
        EventKind::Unreadable { file, .. } | EventKind::FileDamaged { file, .. } => {
            let predicate = format!("found a wrong checksum in {file}, and did not use that data");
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
