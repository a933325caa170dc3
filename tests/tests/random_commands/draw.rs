//! Draws plans. Most commands are right, so that the wrong ones meet keys and files that they could harm.
//!
//! Shrinking moves towards the first of several choices, so each list begins with its most harmless one.

use std::mem::discriminant;

use proptest::bool::weighted;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::sample::select;

use super::expected::SIBLINGS_MAX;
use super::folder::{
    BACKUPS, CAUSAL_CONTEXT, CONTEXTS, Draft, EXPORT, INPUT, Line, STRAYS, TOKENS, Text,
    Transaction,
};
use super::steps::{
    Action, Address, Command, End, Fault, FaultKind, Flag, Founding, Input, KEYS, MEMBERS, Plan,
    Step,
};
use super::store::{Lifetime, Space, Value};

const PREFIXES: [&str; 8] = ["", "app", "app/", "app%", "url/", "url/a ", "url/a%2", "grö"];

const MALFORMED_LINES: [&str; 6] = [
    "app/color,blue",
    // This is a record of the HTTP API, whose key is percent-encoded.
    r#"{"key": "app%2Fcolor", "revision": 7, "created": 7, "version": 1, "value_base64": "dGVh"}"#,
    r#"{"key": "app/color"}"#,
    r#"{"key": "app/color", "value": 7}"#,
    r#"{"key": "", "value": "nameless"}"#,
    r#"{"key": "app/color", "value": "cut of"#,
];

const WRONG_WORDS: [&str; 7] = [
    "--no-such-option",
    "--keyspace strnog",
    "--timeout soon",
    "--quorum 0",
    "--quorum 9",
    "--addr 127.0.0.1:port",
    // For `kv settings`, this is a second change that is out of range.
    "siblings_max 1",
];

/// A plan of a few seconds. Its nodes stop cleanly, so that no command waits for an election.
pub(super) fn short_plan() -> impl Strategy<Value = Plan> {
    let steps = vec(step(any_command(), Just(FaultKind::Restart(End::Stop))), 12..16);
    steps.prop_map(|steps| Plan { founding: Founding::Listed, steps })
}

/// A plan of about 120 steps with all kinds of faults. It has parts, so that shrinking can drop many steps at once.
pub(super) fn long_plan() -> impl Strategy<Value = Plan> {
    let part = prop_oneof![
        0 => Just(Vec::new()),
        3 => vec(step(any_command(), fault_kind()), 0..20),
        1 => work_on_one_key(),
        1 => missed_write(),
    ];
    let founding = select(&[Founding::Listed, Founding::Joined]);
    (vec(part, 15), founding).prop_map(|(parts, founding)| Plan { founding, steps: parts.concat() })
}

/// Commands that meet at one key, which gives siblings, failed conditions, and keys that end with their lease.
fn work_on_one_key() -> impl Strategy<Value = Vec<Step>> {
    let steps_in = |space| {
        let action =
            prop_oneof![12 => one_key(), 2 => Just(Action::Grant), 1 => Just(Action::Revoke)];
        let command = command(action, Just(Some(space)), vec(flag_of_key(), 2..4));
        vec(step(command, fault_kind()), 0..20)
    };
    let steps = prop_oneof![2 => steps_in(Space::Eventual), 1 => steps_in(Space::Causal), 2 => steps_in(Space::Strong)];

    (steps, select(&KEYS)).prop_map(|(mut steps, key)| {
        for step in &mut steps {
            step.command.action.set_key(key);
        }
        steps
    })
}

/// A node misses a put, and is then alone with a command for that key.
fn missed_write() -> impl Strategy<Value = Vec<Step>> {
    let inputs = (0..MEMBERS, keyspace(), select(&KEYS), value(), one_key(), weighted(0.15));
    inputs.prop_map(|(node, space, key, value, mut action, is_export)| {
        let step = |kind, action, flags| Step {
            command: Command {
                action,
                keyspace: Some(space),
                flags,
                addresses: Address::members(),
            },
            fault: Some(Fault { kind, node, delay_ms: None }),
        };
        let put = step(FaultKind::Down(End::Kill), Action::Put { key, value }, Vec::new());
        action.set_key(key);

        // The command will mostly fail, so it gets a short timeout. An export has none, and tries for half a minute.
        if is_export && space == Space::Causal {
            vec![put, step(FaultKind::Alone, Action::Export { prefix: "" }, Vec::new())]
        } else {
            vec![put, step(FaultKind::Alone, action, vec![Flag::TimeoutMs(300)])]
        }
    })
}

fn step(
    command: impl Strategy<Value = Command>,
    kind: impl Strategy<Value = FaultKind>,
) -> impl Strategy<Value = Step> {
    // The first node is special if the others have joined it.
    let node = prop_oneof![1 => Just(0), 3 => 0..MEMBERS];
    let fault = (kind, node, option::of(0..80_u64)).prop_map(|(kind, node, delay_ms)| Fault {
        kind,
        node,
        delay_ms,
    });
    (command, option::weighted(0.07, fault)).prop_map(|(command, fault)| Step { command, fault })
}

fn fault_kind() -> impl Strategy<Value = FaultKind> {
    let end = || select(&[End::Stop, End::Kill]);
    prop_oneof![
        end().prop_map(FaultKind::Restart),
        end().prop_map(FaultKind::Down),
        Just(FaultKind::Empty)
    ]
}

fn any_command() -> impl Strategy<Value = Command> {
    command(action(), option::weighted(0.85, keyspace()), vec(flag(), 0..7))
}

/// A command with those of the flags that fit it, and sometimes with one more that may not.
fn command(
    action: impl Strategy<Value = Action>,
    keyspace: impl Strategy<Value = Option<Space>>,
    flags: impl Strategy<Value = Vec<Flag>>,
) -> impl Strategy<Value = Command> {
    let mistake = prop_oneof![flag(), select(&WRONG_WORDS).prop_map(Flag::Wrong)];
    let inputs = (action, keyspace, flags, option::weighted(0.12, mistake), addresses());

    inputs.prop_map(|(action, keyspace, flags, mistake, addresses)| {
        let keyspace = keyspace.filter(|_| action.has_keyspace());
        let mut command = Command { action, keyspace, flags: Vec::new(), addresses };
        for flag in flags {
            add_fitting(&mut command, flag);
        }
        if let Some(flag) = mistake {
            add_once(&mut command, flag);
        }
        command
    })
}

fn add_fitting(command: &mut Command, flag: Flag) {
    if !command.takes(flag) {
        return;
    }
    match flag {
        Flag::Context(file) if CONTEXTS.contains(&file) && command.space() == Space::Causal => {
            add_once(command, Flag::Context(CAUSAL_CONTEXT));
        }
        _ => add_once(command, flag),
    }
}

fn add_once(command: &mut Command, flag: Flag) {
    if command.flags.iter().all(|other| discriminant(other) != discriminant(&flag)) {
        command.flags.push(flag);
    }
}

fn action() -> impl Strategy<Value = Action> {
    let prefix = || select(&PREFIXES);
    let of_keys = prop_oneof![
        18 => one_key(),
        3 => prefix().prop_map(|prefix| Action::Scan { prefix }),
        4 => prefix().prop_map(|prefix| Action::Export { prefix }),
        2 => prefix().prop_map(|prefix| Action::DeletePrefix { prefix }),
        9 => input(vec(line(), 1..5).prop_map(Text::Lines)).prop_map(Action::Import),
        3 => input(transaction().prop_map(Text::Transaction)).prop_map(Action::Txn),
    ];
    let of_cluster = prop_oneof![
        1 => Just(Action::Grant),
        1 => Just(Action::Revoke),
        1 => (1_000..100_000_u32).prop_map(|value| Action::Set { value }),
        1 => file(&TOKENS).prop_map(|file| Action::Token { file }),
        3 => file(&BACKUPS).prop_map(|folder| Action::Backup { folder }),
        4 => file(&BACKUPS).prop_map(|folder| Action::Restore { folder }),
    ];
    prop_oneof![7 => of_keys, 2 => of_cluster]
}

fn one_key() -> impl Strategy<Value = Action> {
    let key = || prop_oneof![40 => select(&KEYS), 1 => Just("")];
    prop_oneof![
        5 => key().prop_map(|key| Action::Get { key }),
        6 => (key(), value()).prop_map(|(key, value)| Action::Put { key, value }),
        1 => key().prop_map(|key| Action::Delete { key }),
    ]
}

fn flag_of_key() -> impl Strategy<Value = Flag> {
    prop_oneof![
        1 => Just(Flag::IfAbsent),
        2 => weighted(0.7).prop_map(|is_current| Flag::IfMatch { is_current }),
        1 => Just(Flag::Ttl),
        3 => Just(Flag::Lease),
        5 => file(&CONTEXTS).prop_map(Flag::Context),
    ]
}

fn flag() -> impl Strategy<Value = Flag> {
    prop_oneof![
        10 => Just(Flag::Yes),
        2 => Just(Flag::All),
        2 => Just(Flag::Count),
        1 => Just(Flag::AllReplicas),
        1 => (1..6_u32).prop_map(Flag::TimeoutMs),
        1 => file(&TOKENS).prop_map(Flag::Token),
        12 => flag_of_key(),
    ]
}

fn addresses() -> impl Strategy<Value = Vec<Address>> {
    let member = || (0..MEMBERS).prop_map(Address::Member);
    let any = prop_oneof![12 => member(), 3 => Just(Address::Dead), 3 => Just(Address::Mock), 1 => Just(Address::Other)];
    (vec(any, 0..3), prop_oneof![20 => member(), 1 => Just(Address::Dead)]).prop_map(
        |(mut addresses, last)| {
            addresses.push(last);
            addresses
        },
    )
}

fn keyspace() -> impl Strategy<Value = Space> {
    select(&Space::KEYSPACES)
}

/// Mostly one of the usual files, and otherwise any.
fn file(usual: &'static [&'static str]) -> impl Strategy<Value = &'static str> {
    let all =
        [&STRAYS[..], &CONTEXTS, &TOKENS, &BACKUPS, &[CAUSAL_CONTEXT, INPUT, EXPORT]].concat();
    prop_oneof![3 => select(usual), 1 => select(all)]
}

fn input(text: impl Strategy<Value = Text>) -> impl Strategy<Value = Input> {
    let drafted =
        (text, weighted(0.15), weighted(0.3)).prop_map(|(text, has_byte_order_mark, is_piped)| {
            Input { file: INPUT, draft: Some(Draft { text, has_byte_order_mark }), is_piped }
        });
    let exported = any::<bool>().prop_map(|is_piped| Input { file: EXPORT, draft: None, is_piped });
    let mistaken = file(&STRAYS).prop_map(|file| Input { file, draft: None, is_piped: false });
    prop_oneof![6 => drafted, 2 => exported, 1 => mistaken]
}

fn line() -> impl Strategy<Value = Line> {
    let count = prop_oneof![20 => Just(1), 2 => Just(0), 2 => Just(2), 1 => Just(SIBLINGS_MAX + 1)];
    let record =
        (select(&KEYS), value(), count, weighted(0.1)).prop_map(|(key, text, count, expires)| {
            let lifetime = if expires { Lifetime::Limited } else { Lifetime::Unlimited };
            let sibling =
                |number| Value { text: format!("{text}.{number}"), lifetime: lifetime.clone() };
            Line::Record {
                key: key.to_owned(),
                values: (0..count).map(sibling).collect(),
                origin: None,
            }
        });
    prop_oneof![15 => record, 1 => select(&MALFORMED_LINES).prop_map(Line::Malformed)]
}

fn transaction() -> impl Strategy<Value = Transaction> {
    (select(&KEYS), select(&KEYS), value()).prop_map(|(tested, written, value)| Transaction {
        tested,
        written,
        value,
    })
}

/// A value that no other write of the run has, so that the model can tell where it came from.
fn value() -> impl Strategy<Value = String> {
    let ending = select(&["", " é", "%20", "\"\\"]);
    (any::<u32>().no_shrink(), ending).prop_map(|(number, ending)| format!("v{number:x}{ending}"))
}
