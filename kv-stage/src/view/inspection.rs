//! The inspector: the panel that opens when the reader selects a server, a cable (a link) or a message of a figure. It
//! uses the words of the Raft paper. Looking changes nothing in the run.
//!
//! A figure draws only the messages that concern its keys, each with a short label, its *word*. The inspector also
//! offers the other messages of the *shown Raft group*, which stores the figure's key. One network message may bundle
//! Raft messages of several groups, which this file calls its *parts*.

mod fields;
mod verdict;

use kv_core::model::message::Message;
use kv_core::model::message::raft::{RaftBody, RaftMessage};
use kv_sim::InFlight;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

use crate::run::{RunState, click_actions};
use crate::scene::{Flight, State, Tone, Word};
use crate::words::{joined, name, names, span};

/// The most messages that are listed for a server or a cable.
const MESSAGES_MAX: usize = 6;

/// What the reader inspects.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Inspected {
    /// The node with this index.
    Server(u16),
    /// The link between these nodes.
    Cable(u16, u16),
    /// The message with this number.
    Message(u64),
}

/// What the inspector shows.
#[derive(Debug, Default, Serialize, Tsify)]
pub struct Inspection {
    /// What is inspected, such as "RequestVote".
    pub title: String,
    /// The role of a server, the state of a cable, or the way of a message, such as "n1 → n2".
    pub subtitle: String,
    /// The names and values of the fields that are listed.
    pub fields: Vec<(&'static str, String)>,
    /// What becomes of a message unless the reader steps in, and by which rule.
    pub verdict: Option<(Word, String)>,
    /// A message as it is drawn, because the stage leaves out routine ones.
    pub flight: Option<Flight>,
    /// The messages on a cable or on their way to a server, each with its number.
    pub messages: Vec<(u64, String)>,
    /// Whether this is a server whose election timer runs.
    pub has_timer: bool,
}

/// Describes what the reader has selected. `None` if there is no such node, or if the message is no longer under way.
pub(crate) fn inspect(run: &RunState<'_>, inspected: Inspected) -> Option<Inspection> {
    let nodes = run.world.nodes();
    match inspected {
        Inspected::Server(node) if node < nodes => Some(inspect_server(run, node)),
        Inspected::Cable(one, other) if one < nodes && other < nodes => {
            Some(inspect_cable(run, one, other))
        }
        Inspected::Server(_) | Inspected::Cable(..) => None,
        Inspected::Message(number) => inspect_message(run, number),
    }
}

/// The messages at which the page stops when the reader steps from one message to the next. These are the messages that
/// are drawn. While nothing else moves, all other messages of the shown Raft group count too.
pub(crate) fn stepping_stops<'a>(run: &RunState<'a>) -> impl Iterator<Item = &'a InFlight> {
    let now = run.world.now();
    // The messages that an action causes appear only in the next frame. Until then, the cluster only seems to be still.
    let has_just_acted = run.world.actions().last().is_some_and(|action| action.at >= now);
    let is_still = run.is_still() && !has_just_acted;

    inspectable_messages(run).map(|(info, _)| info).filter(move |info| {
        let will_arrive = !info.lost && info.arrives > now && run.world.is_up(info.to);
        will_arrive && (is_still || is_drawn(run, info))
    })
}

/// The messages that are drawn or belong to the shown Raft group.
fn inspectable_messages<'a>(
    run: &RunState<'a>,
) -> impl Iterator<Item = (&'a InFlight, &'a Message)> {
    let group = run.cluster.shown_group_id();
    let is_of_group = move |message: &Message| match message {
        Message::Raft(parts) => parts.iter().any(|part| Some(part.group) == group),
        _ => false,
    };

    // Numbers begin at 1, so these are all messages under way.
    let under_way = run.world.sent_after(0);
    under_way.filter(move |(info, message)| is_of_group(message) || is_drawn(run, info))
}

/// Whether the figure draws a message. Only those that it draws have a word.
fn is_drawn(run: &RunState<'_>, info: &InFlight) -> bool {
    run.messages.word(info.number).is_some()
}

/// The parts of a message that are for the shown Raft group, ending with the one that the inspector describes: the
/// first that is not routine, or else the very first. The earlier parts stay because the receiver handles them first.
fn raft_parts<'a>(run: &RunState<'_>, message: &'a Message) -> Vec<&'a RaftMessage> {
    let Message::Raft(all) = message else { return Vec::new() };
    let group = run.cluster.shown_group_id();
    let mut parts: Vec<_> = all.iter().filter(|part| Some(part.group) == group).collect();

    let main_part = parts.iter().position(|part| !is_routine(&part.body)).unwrap_or(0);
    parts.truncate(main_part + 1);
    parts
}

/// Whether a group sends this message in its ordinary upkeep, so that another part is more worth describing.
fn is_routine(body: &RaftBody) -> bool {
    use RaftBody::{Commit, Heartbeat, HeartbeatReply, Sleep};
    matches!(body, Heartbeat { .. } | HeartbeatReply { .. } | Sleep { .. } | Commit { .. })
}

/// The name of a message: that of the Raft paper, or else its word in the figure, or else its kind.
fn title(run: &RunState<'_>, info: &InFlight, message: &Message) -> String {
    match (raft_parts(run, message).last(), run.messages.word(info.number)) {
        (Some(raft), _) => fields::title(&raft.body).into(),
        (None, Some(word)) => format!("“{}”", word.text),
        (None, None) => info.kind.replace('_', " "),
    }
}

fn route(info: &InFlight) -> String {
    format!("{} → {}", name(info.from), name(info.to))
}

/// The first few of the `inspectable_messages` that `is_wanted` accepts, each with its number and a description.
fn list_messages(run: &RunState<'_>, is_wanted: &dyn Fn(&InFlight) -> bool) -> Vec<(u64, String)> {
    let wanted = inspectable_messages(run).filter(|(info, _)| is_wanted(info)).take(MESSAGES_MAX);
    wanted
        .map(|(info, message)| {
            (info.number, format!("{} {}", title(run, info, message), route(info)))
        })
        .collect()
}

fn inspect_server(run: &RunState<'_>, node: u16) -> Inspection {
    let cluster = run.cluster;
    let group = cluster.group_view(node);
    let state = match cluster.state(node) {
        State::Up => None,
        State::Frozen => Some("frozen"),
        State::Halted => Some("halted"),
        State::Removed => Some("removed"),
        State::Down | State::Silent => Some("crashed"),
    };
    let role = group.as_ref().map(|group| group.role.name());

    let mut fields = group.map_or_else(Vec::new, |group| fields::of_replica(cluster, node, &group));
    if cluster.world.is_up(node) {
        fields.push(("holds", joined(cluster.labelled_values(node)).text));
    }
    if let Some(reason) = cluster.world.failure(node) {
        fields.push(("cannot start", reason.into()));
    }

    Inspection {
        title: name(node),
        subtitle: role.into_iter().chain(state).collect::<Vec<_>>().join(", "),
        fields,
        messages: list_messages(run, &|info| info.to == node),
        // The action that makes an election timer run out is possible only while such a timer runs.
        has_timer: click_actions::time_out(cluster, node).is_ok(),
        ..Inspection::default()
    }
}

fn inspect_cable(run: &RunState<'_>, one: u16, other: u16) -> Inspection {
    let subtitle = match (run.world.is_cut(one, other), run.world.is_cut(other, one)) {
        (true, true) => "cut",
        (false, false) => "connected",
        _ => "cut in one direction",
    };
    Inspection {
        title: format!("The cable between {}", names(&[one, other])),
        subtitle: subtitle.into(),
        messages: list_messages(run, &|info| {
            [(one, other), (other, one)].contains(&(info.from, info.to))
        }),
        ..Inspection::default()
    }
}

fn inspect_message(run: &RunState<'_>, number: u64) -> Option<Inspection> {
    let RunState { world, messages, .. } = *run;
    // A message that is no longer under way cannot be inspected.
    world.message(number)?;
    // `World::message` does not give the contents, but `sent_after` does. So ask for the first message after the
    // previous number, which is this one.
    let (info, message) = world.sent_after(number.checked_sub(1)?).next()?;

    let title = title(run, info, message);
    let parts = raft_parts(run, message);
    let fields = match parts.last() {
        Some(raft) => fields::of_message(run.cluster, info.from, raft),
        None => vec![
            ("kind", info.kind.replace('_', " ")),
            ("takes", span(messages.gate.latency(info))),
        ],
    };

    let flight = Flight {
        number,
        from: info.from,
        to: info.to,
        word: messages.word(number).cloned().unwrap_or_else(|| Tone::Plain.word(&title)),
        term: None,
        progress: messages.gate.progress(info, world.now()),
        lost: info.lost || !world.is_up(info.to),
    };

    Some(Inspection {
        title,
        subtitle: route(info),
        fields,
        verdict: verdict::of(run, info, &parts),
        flight: Some(flight),
        ..Inspection::default()
    })
}
