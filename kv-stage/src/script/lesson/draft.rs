//! Turns a [`Run`] of the simulator into the script of a lesson, so that the web page can show it. A teacher can also
//! take the script as a draft, and add the words.
//!
//! Each action of the run becomes a command, and the time between two actions becomes `run until=…`. The page draws
//! only a few clients and keys, so the script also chooses those: `phone: get n1 cart` is a request of a drawn client,
//! and `show eventual cart` selects the key.

use std::mem;

use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::injected_bugs::Bugs;
use kv_sim::action::command::quoted;
use kv_sim::{Action, Choices, ClientOperation, NetworkConfig, Run, TimedAction};

use crate::run::clients::CLIENTS_MAX;
use crate::run::rules;

/// The names that the clients get, in the order in which they appear.
const CLIENTS: [&str; CLIENTS_MAX] = ["phone", "laptop", "tablet", "watch"];
/// The clients of the page have numbers from this one on.
const FIRST_NAMED_CLIENT: u16 = 1_000;
/// Without slow motion, a draft plays for at most this long.
const PLAYING_MS_MAX: u64 = 60_000;

/// The button of a draft, and before it the lines that its author should fill in.
const QUESTION_TEMPLATE: &str = "# say Describe the situation.
# ask What does the phone show?
# - An error | told phone error
# = Milk | told phone milk
do Play the run";

/// A request of a client in the run.
#[derive(Clone, Copy)]
struct ClientRequest<'a> {
    client: Option<u16>,
    operation: &'a ClientOperation,
}

/// The text of a lesson with one step, which repeats the run exactly.
#[must_use]
pub fn draft(run: &Run) -> String {
    let actions: Vec<TimedAction> = run.actions.iter().map(simplified).collect();
    let requests: Vec<_> = actions.iter().filter_map(ClientRequest::of).collect();
    let shown = ShownRequests::among(&requests);
    let first_shown = requests.iter().find(|request| shown.contains(request));
    let show_command = first_shown.map_or_else(|| "show k1".into(), ClientRequest::show_command);
    let start = run.actions.first().map_or_else(Mono::default, |action| action.at);

    let mut script = Script {
        lines: opening(run, start, &show_command),
        now: start,
        show_command,
        drawn_clients: Vec::new(),
        bugs: Bugs::default(),
    };
    for timed in &actions {
        script.wait_until(timed.at);
        let command = script.command_for(&timed.action);
        match ClientRequest::of(timed).filter(|request| shown.contains(request)) {
            Some(request) => script.add_shown_request(request, command),
            None => script.lines.push(command),
        }
    }

    // `take` ends the step.
    script.lines.extend([wait_command(run.until), "take\n".into()]);
    script.lines.join("\n")
}

/// Turns a request of the command line into a plain one if it has no options, so that a client can be drawn for it.
fn simplified(timed: &TimedAction) -> TimedAction {
    let action = match timed.action.clone() {
        Action::ClientWith { client, node, operation, choices }
            if choices == Choices::default() =>
        {
            Action::Client { client, node, operation }
        }
        other => other,
    };
    TimedAction { at: timed.at, action }
}

/// Which requests of a run the page draws.
enum ShownRequests {
    /// The requests that the page's own clients have sent.
    OfNamedClients,
    /// In a run without such clients, all requests for the key of the last one.
    OfKey { show_command: String },
}

impl ShownRequests {
    fn among(requests: &[ClientRequest<'_>]) -> Self {
        let has_named_clients = requests.iter().any(ClientRequest::is_named);
        match requests.last() {
            Some(last) if !has_named_clients => Self::OfKey { show_command: last.show_command() },
            _ => Self::OfNamedClients,
        }
    }

    fn contains(&self, request: &ClientRequest<'_>) -> bool {
        match self {
            Self::OfNamedClients => request.is_named(),
            Self::OfKey { show_command } => request.show_command() == *show_command,
        }
    }
}

/// The lines written so far, and the state in which they leave the lesson.
struct Script {
    lines: Vec<String>,
    now: Mono,
    /// The latest command that has selected a key.
    show_command: String,
    /// The clients of the shown requests, in the order in which they have appeared.
    drawn_clients: Vec<Option<u16>>,
    bugs: Bugs,
}

impl Script {
    fn wait_until(&mut self, time: Mono) {
        if time > self.now {
            self.now = time;
            self.lines.push(wait_command(time));
        }
    }

    /// The command for the next action. If possible, a change of the injected bugs is written in the page's terms, as
    /// in `without pre_vote`.
    fn command_for(&mut self, action: &Action) -> String {
        let Some(command) = action.command() else { return action.encoded_command() };
        let Action::Bugs(after) = *action else { return command };

        let before = mem::replace(&mut self.bugs, after);
        without_command(before, after).unwrap_or(command)
    }

    /// Selects the key of a request, and adds its command under the name of its client.
    fn add_shown_request(&mut self, request: ClientRequest<'_>, command: String) {
        if request.show_command() != self.show_command {
            self.show_command = request.show_command();
            self.lines.push(self.show_command.clone());
        }

        let line = match self.name_client(request.client) {
            Some(name) => format!("{name}: {command}"),
            None => command,
        };
        self.lines.push(line);
    }

    /// The name of a client. A new client gets the next free one, or `None` if all names are taken.
    fn name_client(&mut self, client: Option<u16>) -> Option<&'static str> {
        if !self.drawn_clients.contains(&client) {
            self.drawn_clients.push(client);
        }
        let place = self.drawn_clients.iter().position(|other| *other == client)?;
        CLIENTS.get(place).copied()
    }
}

/// The lines up to the button. They create the cluster, and let time pass until the first action at `start`.
fn opening(run: &Run, start: Mono, show_command: &str) -> Vec<String> {
    let mut pairs = run.config.pairs();
    let network = run.config.network;
    if network == NetworkConfig::default() {
        // `pairs` leaves out the simulator's default latency, but lessons have another default.
        pairs.push(format!("latency={}..{}", network.latency_min, network.latency_max));
    }

    // The speed is in percent of real time, and never below 100. A run of three minutes plays at 300%.
    let duration_ms = (run.until - start).as_millis();
    let speed = (duration_ms / (PLAYING_MS_MAX / 100)).max(100);

    // `clients stay` keeps the clients at their nodes, and `with` lists what else the page draws.
    vec![
        "title A recorded run".into(),
        format!("begin {}", pairs.join(" ")),
        "clients stay\nwith elections hints suspicions".into(),
        format!("speed {speed}%\n{show_command}\n{}", wait_command(start)),
        format!("\n{QUESTION_TEMPLATE}"),
    ]
}

/// The command `without` that turns one set of bugs into another. It names *rules*: safeguards of the core, each of
/// which is off while certain bugs are injected. `None` if the sets also differ in bugs that belong to no rule.
fn without_command(before: Bugs, after: Bugs) -> Option<String> {
    let rules_off = rules::switched_off(after);
    if rules::bugs_for_rules_off(before, &rules_off) != after {
        return None;
    }

    let names: Vec<_> = rules_off.iter().map(|rule| rule.name).collect();
    Some(format!("without {}", names.join(" ")))
}

fn wait_command(until: Mono) -> String {
    format!("run until={}", Micros(until.0))
}

impl<'a> ClientRequest<'a> {
    /// `None` for other actions, and for a request whose key or value no client of the page could show.
    fn of(timed: &'a TimedAction) -> Option<Self> {
        let Action::Client { client, operation, .. } = &timed.action else { return None };
        let is_readable = timed.action.command().is_some();
        is_readable.then_some(Self { client: *client, operation })
    }

    /// Whether a client of the page has sent the request.
    fn is_named(&self) -> bool {
        self.client.is_some_and(|client| client >= FIRST_NAMED_CLIENT)
    }

    /// The command that shows the key of the request.
    fn show_command(&self) -> String {
        let keyspace = self.operation.keyspace().name();
        format!("show {keyspace} {}", quoted(self.operation.key()))
    }
}
