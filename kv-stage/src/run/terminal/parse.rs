//! Parses a line that was typed into the playground's command line, such as `put tea green --addr n2`.
//!
//! The playground imitates a part of the program `kv` on a simulated cluster, and spells commands and options in the
//! same way. [`parse`] returns an [`Invocation`], or an error message that suggests what was meant.

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::id::Revision;
use kv_core::model::settings::{Setting, TABLE};
use kv_sim::action::command::{duration, node_of};
use kv_sim::{ClientOperation, Verb};

use crate::scene::Spelling;
use crate::words::{listed, shortened};

/// What `kv help` prints about the [`COMMANDS`].
pub(crate) const HELP: &str = "\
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

/// What `kv help` prints about the [`BACKUP_COMMANDS`].
pub(super) const BACKUP_HELP: &str = "kv backup DIR, kv restore DIR";

/// The commands that the console of real nodes has too, each with its other names and its options.
pub(crate) const COMMANDS: [Spelling; 7] = [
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

/// The commands that only the playground has, because the backup of real nodes belongs in a real folder.
const BACKUP_COMMANDS: [Spelling; 2] = [
    Spelling { name: "backup", aliases: &[], options: &["addr"] },
    // Simulated keys are not worth a question, so `--yes` is only accepted.
    Spelling { name: "restore", aliases: &[], options: &["addr", "yes"] },
];

/// The options that take no value.
pub(crate) const FLAGS: [&str; 4] = ["if-absent", "count", "keys-only", "yes"];

/// A command that was understood.
pub(crate) struct Invocation {
    /// The index of the node that `--addr` names, if the option is given.
    pub(super) node: Option<u16>,
    pub(super) task: Task,
}

pub(super) enum Task {
    Key(KeyTask),
    Scan(ScanTask),
    Status,
    ShowSettings(Option<Setting>),
    ChangeSettings(Vec<(Setting, u64)>),
    Backup { folder: String },
    Restore { folder: String },
    Help,
}

/// `kv put`, `kv get` or `kv delete`.
pub(super) struct KeyTask {
    pub(super) operation: ClientOperation,
    pub(super) quorum: Option<u32>,
    /// The file name given with `--context`. The context remembers what earlier commands have seen.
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
    /// The value of each given option, by its name without `--`. A flag has an empty value.
    options: BTreeMap<&'static str, String>,
}

impl Invocation {
    /// The single read or write that the command makes, if any.
    pub(crate) fn operation(&self) -> Option<&ClientOperation> {
        match &self.task {
            Task::Key(task) => Some(&task.operation),
            _ => None,
        }
    }

    pub(crate) fn is_restore(&self) -> bool {
        matches!(self.task, Task::Restore { .. })
    }

    pub(crate) fn changed_settings(&self) -> &[(Setting, u64)] {
        match &self.task {
            Task::ChangeSettings(changes) => changes,
            _ => &[],
        }
    }
}

/// Parses the words after `kv`. `keyspace` applies unless `--keyspace` is given. The error is a message to print.
pub(super) fn parse(line: &str, keyspace: Keyspace) -> Result<Invocation, String> {
    let words =
        shlex::split(line).ok_or("a quote is not closed; put one on each side of the text")?;
    let asks_for_help = words.iter().any(|word| word == "--help");
    if words.is_empty() || asks_for_help {
        return Ok(Invocation { node: None, task: Task::Help });
    }

    let command = command_named(&words[0])?;
    let arguments = Arguments::parse(command, &words[1..])?;
    let keyspace = arguments.keyspace()?.unwrap_or(keyspace);
    let positional: Vec<&str> = arguments.positional.iter().map(String::as_str).collect();

    let task = match (command.name, positional.as_slice()) {
        ("put", [key, value]) => {
            let operation = arguments.put(keyspace, key, value)?;
            arguments.key_task(operation)?
        }
        ("get", [key]) => {
            let operation = ClientOperation::get(keyspace, bytes(key));
            arguments.key_task(operation)?
        }
        ("delete", [key]) => {
            let operation = ClientOperation::delete(keyspace, bytes(key));
            arguments.key_task(operation)?
        }
        ("scan", []) => arguments.scan(keyspace, "")?,
        ("scan", [prefix]) => arguments.scan(keyspace, prefix)?,
        ("status", []) => Task::Status,
        ("settings", []) => Task::ShowSettings(None),
        ("settings", [name]) => Task::ShowSettings(Some(setting_named(name)?)),
        ("settings", pairs) => Task::ChangeSettings(parse_changes(pairs)?),
        ("backup", [folder]) => Task::Backup { folder: (*folder).into() },
        ("restore", [folder]) => Task::Restore { folder: (*folder).into() },
        ("help", _) => Task::Help,
        (name, _) => return Err(usage(name)),
    };

    let node = arguments.node()?;
    Ok(Invocation { node, task })
}

impl Arguments {
    /// Separates the options from the positional arguments.
    fn parse(command: &Spelling, words: &[String]) -> Result<Self, String> {
        let mut arguments = Self { positional: Vec::new(), options: BTreeMap::new() };
        let mut words = words.iter();

        while let Some(word) = words.next() {
            let Some(option) = word.strip_prefix("--") else {
                arguments.positional.push(word.clone());
                continue;
            };
            if option.is_empty() {
                // All words after a bare `--` are positional.
                arguments.positional.extend(words.cloned());
                break;
            }

            // A value follows an equals sign, or is the next word.
            let typed_name = option.split_once('=').map_or(option, |(name, _)| name);
            let name = option_named(command, typed_name)?;
            let value = if FLAGS.contains(&name) {
                if option.contains('=') {
                    return Err(format!("--{name} takes no value"));
                }
                ""
            } else if let Some((_, attached)) = option.split_once('=') {
                attached
            } else {
                words.next().ok_or_else(|| format!("--{name} needs a value"))?
            };
            arguments.options.insert(name, value.into());
        }
        Ok(arguments)
    }

    fn has(&self, option: &str) -> bool {
        self.options.contains_key(option)
    }

    /// The value of an option that takes a positive number, if the option is given.
    fn number<Number: TryFrom<u64>>(&self, option: &str) -> Result<Option<Number>, String> {
        let Some(text) = self.options.get(option) else { return Ok(None) };
        if let Ok(number) = text.parse::<u64>()
            && number > 0
            && let Ok(number) = Number::try_from(number)
        {
            return Ok(Some(number));
        }
        Err(format!("--{option} needs a number from 1 on, not {:?}", shortened(text)))
    }

    fn node(&self) -> Result<Option<u16>, String> {
        let Some(text) = self.options.get("addr") else { return Ok(None) };
        let node =
            node_of(text).map_err(|_| "here, --addr takes the name of a server, such as n2")?;
        Ok(Some(node))
    }

    fn keyspace(&self) -> Result<Option<Keyspace>, String> {
        let Some(text) = self.options.get("keyspace") else { return Ok(None) };
        for keyspace in [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong] {
            if keyspace.name() == text {
                return Ok(Some(keyspace));
            }
        }
        Err("--keyspace takes eventual, causal or strong".into())
    }

    /// Fails if `option` is given, but `keyspace` is not among the keyspaces that support the option.
    fn check_supported(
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
        self.check_supported("if-absent", keyspace, &[Keyspace::Strong])?;
        self.check_supported("if-match", keyspace, &[Keyspace::Strong])?;

        let revision = self.number("if-match")?.map(Revision);
        let if_absent = self.has("if-absent");
        if if_absent && revision.is_some() {
            return Err("--if-absent and --if-match exclude each other".into());
        }

        if if_absent || revision.is_some() {
            // Without a revision, the condition is that the key is absent.
            let verb = Verb::PutIf(bytes(value), revision);
            Ok(ClientOperation::strong(bytes(key), verb))
        } else {
            Ok(ClientOperation::put(keyspace, bytes(key), bytes(value)))
        }
    }

    fn key_task(&self, operation: ClientOperation) -> Result<Task, String> {
        self.check_supported("quorum", operation.keyspace(), &[Keyspace::Eventual])?;
        self.check_supported(
            "context",
            operation.keyspace(),
            &[Keyspace::Eventual, Keyspace::Causal],
        )?;

        let quorum = self.number("quorum")?;
        let file = self.options.get("context").cloned();
        Ok(Task::Key(KeyTask { operation, quorum, file }))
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

/// The error for a command with the wrong number of arguments.
fn usage(command: &str) -> String {
    let example = match command {
        "put" => "takes a key and a value, as in kv put tea green",
        "status" => return "kv status takes no arguments".into(),
        "scan" => "takes at most one prefix, as in kv scan te",
        "backup" | "restore" => &format!("takes a folder, as in kv {command} monday"),
        _ => &format!("takes one key, as in kv {command} tea"),
    };
    format!("kv {command} {example}. Put quotes around text with spaces")
}

fn command_named(name: &str) -> Result<&'static Spelling, String> {
    let commands = COMMANDS.iter().chain(&BACKUP_COMMANDS);
    for command in commands.clone() {
        if command.name == name || command.aliases.contains(&name) {
            return Ok(command);
        }
    }

    let names: Vec<&str> = commands.map(|command| command.name).collect();
    let no_prefix = "";
    let advice = advice(name, &names, no_prefix);
    Err(format!("the playground has no command {:?}. {advice}", shortened(name)))
}

fn option_named(command: &Spelling, name: &str) -> Result<&'static str, String> {
    for &option in command.options {
        if option == name {
            return Ok(option);
        }
    }

    let advice = advice(name, command.options, "--");
    Err(format!("here, kv {} has no option --{}. {advice}", command.name, shortened(name)))
}

fn setting_named(name: &str) -> Result<Setting, String> {
    if let Some(setting) = Setting::of_name(name) {
        return Ok(setting);
    }

    let names = TABLE.map(|spec| spec.name);
    let advice = match closest(name, &names) {
        Some(meant) => format!("did you mean {meant}?"),
        None => "kv settings lists them".into(),
    };
    Err(format!("there is no setting {:?}; {advice}", shortened(name)))
}

/// Names the word that was probably meant, or else all that are known. Each word gets the `prefix`, such as `--`.
fn advice(typed: &str, known: &[&'static str], prefix: &str) -> String {
    if let Some(meant) = closest(typed, known) {
        return format!("Did you mean {prefix}{meant}?");
    }

    let all: Vec<String> = known.iter().map(|word| format!("{prefix}{word}")).collect();
    if all.is_empty() { "It has none".into() } else { format!("It has {}", listed(&all)) }
}

/// The known word that is most like the typed one, if a few typos explain the difference.
fn closest(typed: &str, known: &[&'static str]) -> Option<&'static str> {
    let typed = typed.to_ascii_lowercase();
    // The distance counts the letters that are missing, extra, wrong, or swapped with their neighbour.
    let distance = |word: &str| strsim::osa_distance(&typed, word);
    let closest = known.iter().copied().min_by_key(|word| distance(word))?;

    // One typo is allowed, and one more for every five letters.
    let typos_allowed = 1 + closest.len() / 5;
    if distance(closest) <= typos_allowed { Some(closest) } else { None }
}

/// Parses the arguments of `kv settings NAME VALUE NAME VALUE ...`.
fn parse_changes(words: &[&str]) -> Result<Vec<(Setting, u64)>, String> {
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

/// Parses a plain number or, depending on the setting's unit, a duration, a size, or `true` or `false`.
fn value_of(setting: Setting, text: &str) -> Option<u64> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }

    match setting.spec().unit {
        "ms" => duration(text).ok().map(|span| span.as_millis()),
        "bytes" | "bytes/s" => {
            let size = text.trim_end_matches("/s");
            let parser = parse_size::Config::new().with_binary();
            parser.parse_size(size).ok()
        }
        _ => text.parse::<bool>().ok().map(u64::from),
    }
}
