//! Chooses the sentence below the stage and the events and actions that deserve a mark, and puts them into words.

use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::id::GroupId;
use kv_core::model::time::{Micros, Mono};
use kv_core::{collections, hash};
use kv_sim::{Action, TraceEntry};

use super::answers::answer;
use super::events::event;
use super::majorities::{Support, of_election};
use super::obstacles::clause;
use crate::run::answer_anomalies::{Finding, finding};
use crate::run::clients::client_of;
use crate::run::{Cluster, Extra, Handling, News, Sight, Topic};
use crate::scene::{Tone, Word};
use crate::words::{count, name, names, sentence, span};

/// Within this time, an event is told only once, and at most [`BURST`] are.
const WINDOW: Micros = Micros::from_millis(1_500);
const BURST: usize = 8;
/// A node that keeps asking for pre-votes is news again after this time, or after an action.
const REPEATED_PRE_VOTES: Micros = Micros::from_millis(12_000);

/// The sentence below the stage, and the slider that it is about. In a free run, old news gives way.
pub(crate) fn headline(sight: &Sight<'_>, is_free: bool) -> (String, Option<&'static str>) {
    let Sight { world, meter, .. } = *sight;
    match sight.story.news(world.now(), is_free) {
        Some(entry) if !entry.mark.is_minor || meter.trouble().is_none() => {
            (entry.mark.sentence.clone(), entry.topic.slider())
        }
        _ => {
            let trouble = meter.trouble().filter(|_| world.workload().per_second > 0);
            (trouble.unwrap_or_else(|| sight.cluster.situation()), None)
        }
    }
}

/// The latest request of a generated client that has gone wrong after a time, as news.
pub(crate) fn trouble(sight: &Sight<'_>, after: Mono) -> Option<News> {
    let is_named =
        |client| client_of(client).is_some() || sight.clients.iter().any(|it| it.id == client);
    let ended =
        sight.world.operations().filter(|it| matches!(it.outcome, Some((at, _)) if at > after));
    let findings = ended.filter(|it| !is_named(it.client)).map(|it| (it, finding(sight.world, it)));
    let wrong = findings.filter(|(_, it)| !matches!(it, Finding::Fine | Finding::Late)).last();
    let (record, finding) = wrong?;
    let (label, sentence) = match finding {
        Finding::Old => (Tone::Old.word("stale reads"), "Other clients began to get old values."),
        _ => (Tone::Failed.word("failures"), "Requests of other clients began to fail."),
    };
    Some(News::new(Topic::Background, label, sentence.into()).because(answer(sight, record)))
}

/// Tells of the latest action. A node begins anew if it has renewed its folder.
pub(crate) fn of_action(sight: &Sight<'_>, action: &Action, begins_anew: bool) -> Option<News> {
    let (label, clause) = match *action {
        Action::Crash { node } => return Some(of_node(sight, node, "off", "lost power")),
        Action::Pause { node } => return Some(of_node(sight, node, "frozen", "froze")),
        Action::Resume { node } => return Some(of_node(sight, node, "awake", "woke up")),
        Action::Wipe { node } => return Some(of_node(sight, node, "wiped", "lost all data")),
        Action::Restart { node } if begins_anew => (
            "begins anew",
            format!("{} found its files damaged, and rejoins with what is left", name(node)),
        ),
        Action::Restart { node } => {
            ("cannot start", format!("{} cannot start: {}", name(node), sight.world.failure(node)?))
        }
        Action::Cut { .. } => ("cable cut", clause(action)),
        Action::Reconnect { .. } => ("cable repaired", clause(action)),
        Action::Partition { .. } => ("cables cut", clause(action)),
        Action::Heal => ("cables repaired", clause(action)),
        Action::Link { .. } => ("cable changed", clause(action)),
        Action::Lose { .. } => ("dropped", "a message was dropped".into()),
        Action::Delay { .. } => ("delayed", "a message was delayed".into()),
        Action::TimeOut { .. } => ("timed out", clause(action)),
        Action::Add => ("joining", format!("{} was started", name(sight.world.nodes() - 1))),
        Action::Remove { node, .. } => ("leaving", format!("{} was asked to leave", name(node))),
        Action::Reshard { shards, .. } => ("reshard", format!("{shards} shards were requested")),
        _ => return None,
    };
    Some(News::of_latest_action(sight.cluster, label, sentence(&clause)))
}

/// Tells of the latest action, in one sentence with the same action on other nodes in this frame.
fn of_node(sight: &Sight<'_>, node: u16, label: &str, predicate: &'static str) -> News {
    let mut nodes = [sight.story.nodes_that(predicate, sight.pace.frame()), &[node]].concat();
    collections::sort(&mut nodes);
    let label = Tone::Plain.word(match nodes.len() {
        1 => format!("{} {label}", name(node)),
        several => format!("{several} servers {label}"),
    });
    let sentence = format!("{} {predicate}.", names(&nodes));
    News::new(Topic::Nodes(sight.cluster.latest_action(), nodes, predicate), label, sentence)
}

/// Tells what the player does with a message that is standing.
pub(crate) fn of_handling(sight: &Sight<'_>, message: u64, handling: Handling) -> Option<News> {
    let (info, word) = sight.messages.standing().find(|it| it.0.number == message)?;
    let participle = match handling {
        Handling::Deliver => "delivered",
        Handling::Hold => "held",
        Handling::Drop => "dropped",
    };
    let (from, to) = (name(info.from), name(info.to));
    let sentence = format!("“{}” from {from} to {to} was {participle}.", word.text);
    Some(News::new(Topic::General, Tone::Plain.word(participle), sentence))
}

/// Tells of an event, if it deserves a mark.
pub(crate) fn of_event(sight: &Sight<'_>, entry: &TraceEntry) -> Option<News> {
    let (label, predicate) = news(sight, entry)?;
    let recent = || sight.story.recent(entry.at, WINDOW);
    let is_election =
        matches!(entry.event.kind, EventKind::Raft { event: RaftEvent::Elected { .. }, .. });
    if (recent().count() >= BURST && !is_election) || recent().any(|it| it.mark.label == label) {
        return None;
    }
    let mut news =
        News::new(Topic::Background, label, format!("{} {predicate}.", name(entry.node)));
    news.explanation = event(sight, entry);
    Some(news)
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
            news_of_raft(sight, entry, *group, *event)?
        }
        kind => return news_of_machine(cluster, &me, kind),
    };
    Some((Tone::Plain.word(label), predicate))
}

fn news_of_raft(
    sight: &Sight<'_>,
    entry: &TraceEntry,
    group: GroupId,
    event: RaftEvent,
) -> Option<(String, String)> {
    let label = |verb| format!("{} {verb}", name(entry.node));
    Some(match event {
        RaftEvent::Asked { term } => {
            let mut recent = sight.story.recent(entry.at, REPEATED_PRE_VOTES);
            let latest = recent
                .find(|it| it.topic.action().is_some() || it.mark.label.text == label("asks"));
            if latest.is_some_and(|it| it.topic.action().is_none()) {
                return None;
            }
            let own = term.0.saturating_sub(1);
            (
                label("asks"),
                format!("timed out and asked for pre-votes, without leaving term {own}"),
            )
        }
        RaftEvent::Stood { .. } => (label("stands"), "voted for itself and asked for votes".into()),
        RaftEvent::Elected { term } => {
            let predicate = match of_election(sight, entry.node, group, term) {
                Support::Majority => "won a majority and became the leader".into(),
                Support::Only(few) => {
                    format!("became the leader, although only {} had voted for it", names(&few))
                }
                Support::Unknown => "became the leader".into(),
            };
            (label("leads"), predicate)
        }
        RaftEvent::Installed { last } => {
            (label("installs"), format!("installed a snapshot up to index {}", last.0))
        }
        RaftEvent::SteppedDown { .. } => (label("resigns"), "stopped being the leader".into()),
        _ => return None,
    })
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
            let predicate =
                "learned that its disk has gone back in time, and rejoins with what is left";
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
            let predicate = format!("saw that its clock is {by} {way} the others");
            (Tone::Plain, "doubts its clock", predicate)
        }
        _ => return None,
    };
    Some((tone.word(format!("{me} {label}")), predicate))
}
