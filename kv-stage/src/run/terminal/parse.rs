//! Reads a line that the reader has typed. Commands and options are spelled as in the program `kv`.

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::id::Revision;
use kv_core::model::settings::{Setting, TABLE};
use kv_sim::action::command::{duration, node_of};
use kv_sim::{ClientOperation, Verb};

use crate::words::{listed, shortened};

/// What `kv help` prints.
pub(super) const HELP: &str = "\
kv put KEY VALUE
kv get KEY
kv delete KEY
kv scan [PREFIX]
kv status
kv settings [NAME [VALUE]]...
--addr n3       ask this server
--quorum 1      R or W (eventual)
--context FILE  remember what was seen
--if-absent, --if-match REV (strong)
--limit N, --count, --keys-only (scan)";

/// The commands, each with its other names and its options.
const COMMANDS: [Spelling; 7] = [
    Spelling {
        name: "put",
        aliases: &["set"],
        options: &["addr", "keyspace", "quorum", "context", "if-absent", "if-match"],
    },
    Spelling { name: "get", aliases: &[], options: &["addr", "keyspace", "quorum", "context"] },
    Spelling {
        name: "delete",
        aliases: &["del", "rm"],
        options: &["addr", "keyspace", "quorum", "context"],
    },
    Spelling {
        name: "scan",
        aliases: &["list", "ls"],
        options: &["addr", "keyspace", "limit", "count", "keys-only"],
    },
    Spelling { name: "status", aliases: &[], options: &["addr"] },
    Spelling { name: "settings", aliases: &[], options: &["addr"] },
    Spelling { name: "help", aliases: &["--help", "-h"], options: &[] },
];

/// The options that take no value.
const FLAGS: [&str; 3] = ["if-absent", "count", "keys-only"];

struct Spelling {
    name: &'static str,
    aliases: &'static [&'static str],
    options: &'static [&'static str],
}

/// A command that was understood.
pub(crate) struct Invocation {
    /// The server of `--addr`.
    pub(super) node: Option<u16>,
    pub(super) task: Task,
}

pub(super) enum Task {
    Key(KeyTask),
    Scan(ScanTask),
    Status,
    ShowSettings(Option<Setting>),
    ChangeSettings(Vec<(Setting, u64)>),
    Help,
}

/// `kv put`, `kv get` or `kv delete`.
pub(super) struct KeyTask {
    pub(super) operation: ClientOperation,
    pub(super) quorum: Option<u32>,
    /// The name of the file of `--context`.
    pub(super) file: Option<String>,
}

/// `kv scan`.
#[derive(Clone)]
pub(super) struct ScanTask {
    pub(super) keyspace: Keyspace,
    pub(super) prefix: String,
    pub(super) limit: Option<u32>,
    pub(super) only_count: bool,
    pub(super) only_keys: bool,
}

/// The words after the name of a command.
struct Arguments {
    positional: Vec<String>,
    options: BTreeMap<&'static str, String>,
}

impl Invocation {
    /// The single read or write that it makes, if it does.
    pub(crate) fn operation(&self) -> Option<&ClientOperation> {
        match &self.task {
            Task::Key(task) => Some(&task.operation),
            _ => None,
        }
    }

    pub(crate) fn changed_settings(&self) -> &[(Setting, u64)] {
        match &self.task {
            Task::ChangeSettings(changes) => changes,
            _ => &[],
        }
    }
}

/// Reads the words after `kv`. `keyspace` plays the part of the variable `KV_KEYSPACE`. The error is for the reader.
pub(super) fn parse(line: &str, keyspace: Keyspace) -> Result<Invocation, String> {
    let words =
        shlex::split(line).ok_or("a quote is not closed; put one on each side of the text")?;
    let asks_for_help = words.iter().any(|word| word == "--help");
    let Some((name, rest)) = words.split_first().filter(|_| !asks_for_help) else {
        return Ok(Invocation { node: None, task: Task::Help });
    };

    let command = command_named(name)?;
    let arguments = Arguments::parse(command, rest)?;
    let keyspace = arguments.keyspace()?.unwrap_or(keyspace);
    let positional: Vec<&str> = arguments.positional.iter().map(String::as_str).collect();

    let task = match (command.name, positional.as_slice()) {
        ("put", [key, value]) => arguments.key_task(arguments.put(keyspace, key, value)?)?,
        ("get", [key]) => arguments.key_task(ClientOperation::get(keyspace, bytes(key)))?,
        ("delete", [key]) => arguments.key_task(ClientOperation::delete(keyspace, bytes(key)))?,
        ("scan", []) => arguments.scan(keyspace, "")?,
        ("scan", [prefix]) => arguments.scan(keyspace, prefix)?,
        ("status", []) => Task::Status,
        ("settings", []) => Task::ShowSettings(None),
        ("settings", [name]) => Task::ShowSettings(Some(setting_named(name)?)),
        ("settings", pairs) => Task::ChangeSettings(changes(pairs)?),
        ("help", _) => Task::Help,
        (name, _) => return Err(usage(name)),
    };
    Ok(Invocation { node: arguments.node()?, task })
}

impl Arguments {
    fn parse(command: &Spelling, words: &[String]) -> Result<Self, String> {
        let mut arguments = Self { positional: Vec::new(), options: BTreeMap::new() };
        let mut words = words.iter();

        while let Some(word) = words.next() {
            let Some(option) = word.strip_prefix("--") else {
                arguments.positional.push(word.clone());
                continue;
            };
            if option.is_empty() {
                arguments.positional.extend(words.cloned());
                break;
            }

            let (name, attached) = match option.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (option, None),
            };
            let name = option_named(command, name)?;
            let value = match attached {
                _ if FLAGS.contains(&name) => "",
                Some(value) => value,
                None => words.next().ok_or_else(|| format!("--{name} needs a value"))?,
            };
            arguments.options.insert(name, value.into());
        }
        Ok(arguments)
    }

    fn has(&self, option: &str) -> bool {
        self.options.contains_key(option)
    }

    fn number<T: TryFrom<u64>>(&self, option: &str) -> Result<Option<T>, String> {
        let Some(text) = self.options.get(option) else { return Ok(None) };
        let positive = text.parse::<u64>().ok().filter(|number| *number > 0);
        match positive.and_then(|number| T::try_from(number).ok()) {
            Some(number) => Ok(Some(number)),
            None => Err(format!("--{option} needs a number from 1 on, not {:?}", shortened(text))),
        }
    }

    fn node(&self) -> Result<Option<u16>, String> {
        let Some(text) = self.options.get("addr") else { return Ok(None) };
        let node =
            node_of(text).map_err(|_| "here, --addr takes the name of a server, such as n2")?;
        Ok(Some(node))
    }

    fn keyspace(&self) -> Result<Option<Keyspace>, String> {
        let Some(text) = self.options.get("keyspace") else { return Ok(None) };
        let all = [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong];
        let found = all.into_iter().find(|keyspace| keyspace.name() == text);
        found.map(Some).ok_or_else(|| "--keyspace takes eventual, causal or strong".into())
    }

    /// Fails if an option is given that a keyspace does not have.
    fn check(
        &self,
        option: &str,
        keyspace: Keyspace,
        supported: &[Keyspace],
    ) -> Result<(), String> {
        if !self.has(option) || supported.contains(&keyspace) {
            return Ok(());
        }
        let names: Vec<&str> = supported.iter().map(|keyspace| keyspace.name()).collect();
        Err(format!(
            "--{option} is not supported in the {} keyspace; nothing was changed. It needs --keyspace {}",
            keyspace.name(),
            names.join(" or ")
        ))
    }

    fn put(&self, keyspace: Keyspace, key: &str, value: &str) -> Result<ClientOperation, String> {
        self.check("if-absent", keyspace, &[Keyspace::Strong])?;
        self.check("if-match", keyspace, &[Keyspace::Strong])?;

        let revision = self.number("if-match")?.map(Revision);
        match (self.has("if-absent"), revision) {
            (true, Some(_)) => Err("--if-absent and --if-match exclude each other".into()),
            (false, None) => Ok(ClientOperation::put(keyspace, bytes(key), bytes(value))),
            _ => Ok(ClientOperation::strong(bytes(key), Verb::PutIf(bytes(value), revision))),
        }
    }

    fn key_task(&self, operation: ClientOperation) -> Result<Task, String> {
        self.check("quorum", operation.keyspace(), &[Keyspace::Eventual])?;
        self.check("context", operation.keyspace(), &[Keyspace::Eventual, Keyspace::Causal])?;

        let quorum = self.number("quorum")?;
        Ok(Task::Key(KeyTask { operation, quorum, file: self.options.get("context").cloned() }))
    }

    fn scan(&self, keyspace: Keyspace, prefix: &str) -> Result<Task, String> {
        Ok(Task::Scan(ScanTask {
            keyspace,
            prefix: prefix.into(),
            limit: self.number("limit")?,
            only_count: self.has("count"),
            only_keys: self.has("keys-only"),
        }))
    }
}

fn bytes(text: &str) -> bytes::Bytes {
    text.to_owned().into()
}

fn usage(command: &str) -> String {
    let example = match command {
        "put" => "takes a key and a value, as in kv put tea green",
        "status" => return "kv status takes no arguments".into(),
        "scan" => "takes at most one prefix, as in kv scan te",
        _ => &format!("takes one key, as in kv {command} tea"),
    };
    format!("kv {command} {example}. Put quotes around text with spaces")
}

fn command_named(name: &str) -> Result<&'static Spelling, String> {
    let is_meant = |command: &&Spelling| command.name == name || command.aliases.contains(&name);
    COMMANDS.iter().find(is_meant).ok_or_else(|| {
        let names = COMMANDS.map(|command| command.name);
        format!("the playground has no command {:?}. {}", shortened(name), advice(name, &names, ""))
    })
}

fn option_named(command: &Spelling, name: &str) -> Result<&'static str, String> {
    command.options.iter().copied().find(|option| *option == name).ok_or_else(|| {
        let advice = advice(name, command.options, "--");
        format!("here, kv {} has no option --{}. {advice}", command.name, shortened(name))
    })
}

fn setting_named(name: &str) -> Result<Setting, String> {
    Setting::of_name(name).ok_or_else(|| {
        let advice = match closest(name, &TABLE.map(|spec| spec.name)) {
            Some(meant) => format!("did you mean {meant}?"),
            None => "kv settings lists them".into(),
        };
        format!("there is no setting {:?}; {advice}", shortened(name))
    })
}

/// Names the word that was probably meant, or else all that are known.
fn advice(typed: &str, known: &[&'static str], prefix: &str) -> String {
    if let Some(meant) = closest(typed, known) {
        return format!("Did you mean {prefix}{meant}?");
    }
    let all: Vec<String> = known.iter().map(|word| format!("{prefix}{word}")).collect();
    if all.is_empty() { "It has none".into() } else { format!("It has {}", listed(&all)) }
}

fn closest(typed: &str, known: &[&'static str]) -> Option<&'static str> {
    let typed = typed.to_ascii_lowercase();
    let distance = |word: &str| strsim::osa_distance(&typed, word);
    let closest = known.iter().copied().min_by_key(|word| distance(word))?;
    (distance(closest) <= 1 + closest.len() / 5).then_some(closest)
}

fn changes(words: &[&str]) -> Result<Vec<(Setting, u64)>, String> {
    let mut changes = Vec::new();
    for pair in words.chunks(2) {
        let setting = setting_named(pair[0])?;
        let name = setting.spec().name;
        let [_, text] = pair else {
            return Err(format!("{name} needs a value; nothing was changed"));
        };
        let Some(value) = value_of(setting, text) else {
            let advice = "write a number, or one with a unit such as 2s or 8MiB, or true or false";
            return Err(format!(
                "{name} cannot be {:?}: {advice}; nothing was changed",
                shortened(text)
            ));
        };
        changes.push((setting, value));
    }
    Ok(changes)
}

fn value_of(setting: Setting, text: &str) -> Option<u64> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    match setting.spec().unit {
        "ms" => duration(text).ok().map(|span| span.as_millis()),
        "bytes" | "bytes/s" => {
            parse_size::Config::new().with_binary().parse_size(text.trim_end_matches("/s")).ok()
        }
        _ => text.parse::<bool>().ok().map(u64::from),
    }
}
