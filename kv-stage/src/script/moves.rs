//! The moves of a *challenge*: a puzzle in which the reader acts on a simulated cluster to reach a goal.
//!
//! A challenge names the kinds of moves that it allows, as in `allow read cut wipe:1`. [`offered`] lists the moves of
//! those kinds in the current state, such as `read laptop` or `cut n1 n2`, and the page draws a button for each.
//! [`find`] looks a command up in the same list, so a solution can contain only what the page would have offered.

use kv_core::model::time::Micros;
use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;
use serde::Serialize;
use tsify::Tsify;

use crate::run::{Handling, RunState, ShownMessage};
use crate::scene::State;
use crate::words::{first_word, listed, name, shortened};

/// The kinds of moves that a challenge can allow. Waiting is always allowed.
const KINDS: [&str; 10] =
    ["write", "read", "delete", "crash", "freeze", "wipe", "cut", "deliver", "hold", "drop"];
/// How much time passes when the reader waits.
pub(crate) const WAIT: Micros = Micros::from_millis(3_000);
/// The values that clients write.
const VALUES: [&str; 8] = ["eggs", "tea", "jam", "rice", "cake", "soup", "figs", "oats"];

/// A move that the rules allow.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct Move {
    /// The move as a solution has it, such as `read laptop`.
    pub command: String,
    /// What the move concerns, such as a client or a message. Moves with the same subject follow each other.
    pub subject: String,
    /// The label of its button.
    pub label: String,
    /// What the move does, for a reader who sees no subject.
    pub description: String,
    /// Why the move cannot be made now; empty if it can.
    pub obstacle: String,
    #[serde(skip)]
    pub(crate) effect: Effect,
}

/// What the *stage*, which runs the simulated cluster for the page, does for a move.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    /// A command in the script language of `docs/lessons.md`, such as `laptop: look`.
    Command(String),
    /// Delivers, holds or drops the message with this number.
    Message(u64, Handling),
    Wait,
}

/// The kinds of moves that a challenge allows, and how many of each.
#[derive(Clone, Default)]
pub(crate) struct Allowed(Vec<Allowance>);

#[derive(Clone)]
struct Allowance {
    kind: String,
    /// How often the move may be made; `usize::MAX` if the challenge sets no limit.
    most: usize,
}

impl Allowed {
    /// Reads a kind of move and how often it is allowed, such as `cut` or `wipe:1`.
    pub(crate) fn add(&mut self, word: &str) -> Result<(), ActionRefused> {
        let (kind, most) = match word.split_once(':') {
            Some((kind, most)) => (kind, number::<u8>(most)?.into()),
            None => (word, usize::MAX),
        };
        if !KINDS.contains(&kind) {
            let all = listed(&KINDS.map(String::from));
            return refuse(format!("{kind} is not a kind of move; there are {all}"));
        }

        self.0.push(Allowance { kind: kind.into(), most });
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many moves of a kind are allowed, if the challenge names that kind.
    pub(crate) fn most(&self, kind: &str) -> Option<usize> {
        self.0.iter().find(|allowance| allowance.kind == kind).map(|allowance| allowance.most)
    }

    /// Whether messages stop on their way, so that the reader can deliver, hold or drop each one.
    pub(crate) fn stops_messages(&self) -> bool {
        ["deliver", "hold", "drop"].iter().any(|kind| self.allows(kind))
    }

    fn allows(&self, kind: &str) -> bool {
        self.most(kind).is_some()
    }
}

/// All moves that a challenge allows in the current state, including those that an obstacle blocks for now.
pub(crate) fn offered(allowed: &Allowed, run: &RunState<'_>) -> Vec<Move> {
    let label = format!("Wait {} s", WAIT.as_millis() / 1_000);
    let wait = Move::new("wait".into(), "Time", label, Effect::Wait);

    let mut moves =
        [request_moves(run), node_moves(run), cable_moves(run), vec![wait], message_moves(run)]
            .concat();
    moves.retain(|offer| is_allowed(allowed, &offer.command));
    moves
}

/// The move with this command. The error says why it cannot be made.
pub(crate) fn find(
    allowed: &Allowed,
    run: &RunState<'_>,
    command: &str,
) -> Result<Move, ActionRefused> {
    if !is_allowed(allowed, command) {
        return refuse(forbidden(command));
    }

    // The two ends of a cable may be named in either order.
    let command = match command.split_whitespace().collect::<Vec<_>>().as_slice() {
        [verb @ ("cut" | "repair"), one, other] => {
            format!("{verb} {} {}", one.min(other), one.max(other))
        }
        words => words.join(" "),
    };

    match offered(allowed, run).into_iter().find(|offer| offer.command == command) {
        Some(found) if found.obstacle.is_empty() => Ok(found),
        Some(found) => refuse(found.obstacle),
        None => refuse(format!("“{}” is not possible at this point", shortened(&command))),
    }
}

/// The error message for a command that the challenge does not allow.
pub(crate) fn forbidden(command: &str) -> String {
    format!("this challenge does not allow “{}”", shortened(command))
}

/// Whether a command is of an allowed kind. A reader who may cause a fault may also end it.
fn is_allowed(allowed: &Allowed, command: &str) -> bool {
    let (verb, _) = first_word(command);
    match verb {
        "wait" => true,
        "start" => allowed.allows("crash") || allowed.allows("wipe"),
        "wake" => allowed.allows("freeze"),
        "repair" => allowed.allows("cut"),
        kind => allowed.allows(kind),
    }
}

/// The moves in which a client writes, reads or deletes.
fn request_moves(run: &RunState<'_>) -> Vec<Move> {
    let no_script = [];
    let value = unused_value(run, &no_script);
    let mut moves = Vec::new();

    for client in run.clients.iter() {
        let client_name = &client.name;
        // `verb` is the word in the move's command, and `request` is what a script would say for it.
        let mut offer = |verb: &str, label: String, request: &str| {
            let description = format!("{label} ({client_name})");
            let effect = Effect::Command(format!("{client_name}: {request}"));
            let offer = Move {
                description,
                ..Move::new(format!("{verb} {client_name}"), client_name, label, effect)
            };
            let obstacle = format!("{} is still waiting for an answer", client.name_in_sentence());
            moves.push(offer.blocked_if(client.is_busy(), obstacle));
        };

        offer("write", format!("Save {value}"), &format!("save {value}"));
        offer("read", "Read".into(), "look");
        offer("delete", "Delete".into(), "erase");
    }
    moves
}

/// A value that nobody has written to the shown keys, because checkers tell writes apart by their values. The value
/// also occurs in no line of `script`, since those lines may write it later.
pub(crate) fn unused_value(run: &RunState<'_>, script: &[&str]) -> String {
    let shown =
        run.world.operations().filter(|record| run.cluster.shows_key(record.operation.key()));
    let used: Vec<_> = shown
        .filter_map(|record| record.operation.value())
        .chain(run.clients.iter().filter_map(|client| client.value()))
        .collect();
    let is_used = |value: &String| {
        used.iter().any(|other| **other == *value) || script.iter().any(|line| line.contains(value))
    };

    // After the plain values come "eggs2", "tea2" and so on.
    let numbered = (2..u16::MAX).flat_map(|round| VALUES.map(|value| format!("{value}{round}")));
    let mut candidates = VALUES.map(String::from).into_iter().chain(numbered);
    candidates.find(|value| !is_used(value)).unwrap_or_default()
}

/// The moves that crash, freeze or wipe a node, or that start or wake it again.
fn node_moves(run: &RunState<'_>) -> Vec<Move> {
    let RunState { cluster, world, .. } = *run;
    // `verb` is the word on the button, and `action` is the simulator's word for it.
    let fault = |subject, verb: &str, action: &str, node| {
        let label = format!("{verb} {}", name(node));
        let effect = Effect::Command(format!("{action} {}", name(node)));
        Move::new(label.to_ascii_lowercase(), subject, label, effect)
    };
    let mut moves = Vec::new();

    for node in cluster.nodes() {
        if world.is_up(node) {
            moves.push(fault("Power", "Crash", "crash", node));
        } else {
            moves.push(fault("Power", "Start", "restart", node));
        }
    }

    for node in cluster.nodes() {
        let state = cluster.state(node);
        if state == State::Frozen {
            moves.push(fault("Process", "Wake", "resume", node));
        } else {
            let freeze = fault("Process", "Freeze", "pause", node);
            let is_not_running = state != State::Up;
            moves.push(freeze.blocked_if(is_not_running, format!("{} is not running", name(node))));
        }
    }

    for node in cluster.nodes() {
        let is_empty = world.disk(node).is_some_and(|disk| disk.used() == 0);
        let wipe = fault("Disk", "Wipe", "wipe", node);
        moves.push(wipe.blocked_if(is_empty, format!("the disk of {} is empty", name(node))));
    }
    moves
}

/// The moves that cut or repair a cable, which is the page's word for the link between two nodes.
fn cable_moves(run: &RunState<'_>) -> Vec<Move> {
    let mut moves = Vec::new();
    for one in run.cluster.nodes() {
        for other in one + 1..run.world.nodes() {
            let is_cut = run.world.is_cut(one, other) || run.world.is_cut(other, one);
            let verb = if is_cut { "Repair" } else { "Cut" };

            let ends = format!("{} {}", name(one), name(other));
            let command = format!("{verb} {ends}").to_ascii_lowercase();
            let label = format!("{verb} {}–{}", name(one), name(other));
            let effect = Effect::Command(format!("toggle {ends}"));
            moves.push(Move::new(command, "Cables", label, effect));
        }
    }
    moves
}

/// The moves that deliver, hold or drop a message that has stopped.
///
/// A message is named by its link and its place there: `drop n1 n2 2` drops the second message from n1 to n2. The
/// simulator's number for the message would not do. A solution is also replayed against a core that sends other
/// messages, and the numbers would then differ.
fn message_moves(run: &RunState<'_>) -> Vec<Move> {
    let mut moves = Vec::new();
    // The link of each message so far, to count the messages on one link.
    let mut links = Vec::new();

    for ShownMessage { info, word } in run.messages.stationary() {
        let link = (info.from, info.to);
        links.push(link);
        let place = links.iter().filter(|other| **other == link).count();

        let from = name(info.from);
        let to = name(info.to);
        let mut arguments = format!("{from} {to}");
        let mut subject = format!("“{}” from {from} to {to}", word.text);
        if place > 1 {
            arguments += &format!(" {place}");
            subject += &format!(" ({place})");
        }

        for (verb, handling) in
            [("Deliver", Handling::Deliver), ("Hold", Handling::Hold), ("Drop", Handling::Drop)]
        {
            // A message that is held already cannot be held again, but it can still be delivered or dropped.
            let is_redundant = handling == Handling::Hold && run.messages.gate.is_held(info.number);
            let command = format!("{verb} {arguments}").to_ascii_lowercase();
            let label = if is_redundant { "Held" } else { verb };
            let effect = Effect::Message(info.number, handling);

            let mut offer = Move::new(command, &subject, label.into(), effect);
            offer.description = format!("{verb} {subject}");
            moves.push(offer.blocked_if(is_redundant, "this message is held already".into()));
        }
    }
    moves
}

impl Move {
    fn new(command: String, subject: &str, label: String, effect: Effect) -> Self {
        let description = label.clone();
        Self {
            command,
            subject: subject.into(),
            label,
            description,
            obstacle: String::new(),
            effect,
        }
    }

    fn blocked_if(self, is_impossible: bool, obstacle: String) -> Self {
        if is_impossible { Self { obstacle, ..self } } else { self }
    }
}
