//! The working folder of the user: its real files, and what the model knows about them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kv_tests::{Execute, NodeProcess, eventually};
use serde_json::json;

use super::nodes::Nodes;
use super::store::{Lifetime, Place, Space, Store, Value, Values};

/// The file that the user writes for an import or a transaction.
pub(super) const INPUT: &str = "input.json";
/// The file into which the shell writes each export.
pub(super) const EXPORT: &str = "export.jsonl";
/// The contexts of two clients of `eventual`.
pub(super) const CONTEXTS: [&str; 2] = ["ann.context", "bob.context"];
pub(super) const CAUSAL_CONTEXT: &str = "seen.context";
pub(super) const TOKENS: [&str; 2] = ["reader.token", "marked.token"];
pub(super) const BACKUPS: [&str; 3] = ["monday", "tuesday", "other.backup"];
/// Further names, which a user gives only by mistake.
pub(super) const STRAYS: [&str; 8] = [
    "notes.txt",
    "word.txt",
    "photo.jpg",
    "papers",
    "empty",
    "missing",
    "no/such/file",
    "other.context",
];

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// What a name in the folder stands for.
#[derive(Clone, Debug)]
pub(super) enum Content {
    Missing,
    /// Not even its folder exists.
    Unreachable,
    Empty,
    /// A file or a folder that no command may use or replace.
    Unusable,
    /// A context of this cluster. In `eventual`, it has seen these values of one key.
    Context {
        place: Place,
        seen: Values,
    },
    Token,
    Lines(Vec<Line>),
    Transaction(Transaction),
    Backup(Store),
}

/// A file that the user writes.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Draft {
    pub(super) text: Text,
    pub(super) has_byte_order_mark: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Text {
    Lines(Vec<Line>),
    Transaction(Transaction),
}

/// A line for `kv import`.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Line {
    /// `origin` is the keyspace from which the record was exported.
    Record {
        key: String,
        values: Values,
        origin: Option<Space>,
    },
    Malformed(&'static str),
}

/// Puts a value under `written` if `tested` is absent, and otherwise deletes `written`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Transaction {
    pub(super) tested: &'static str,
    pub(super) written: &'static str,
    pub(super) value: String,
}

impl Draft {
    pub(super) fn content(&self) -> Content {
        match &self.text {
            Text::Lines(lines) => Content::Lines(lines.clone()),
            Text::Transaction(transaction) => Content::Transaction(transaction.clone()),
        }
    }

    pub(super) fn to_text(&self) -> String {
        let mark = if self.has_byte_order_mark { BYTE_ORDER_MARK } else { "" };
        let lines = match &self.text {
            Text::Lines(lines) => lines.iter().map(Line::to_text).collect(),
            Text::Transaction(transaction) => vec![transaction.to_text()],
        };
        format!("{mark}{}\n", lines.join("\n"))
    }
}

impl Line {
    /// Whether a watch of the HTTP API prints the same line for another key: the delete of `app/color`.
    pub(super) fn may_be_from_api(&self) -> bool {
        matches!(self, Self::Record { key, values, .. } if key == "app%2Fcolor" && values.is_empty())
    }

    fn to_text(&self) -> String {
        let (key, values) = match self {
            Self::Record { key, values, .. } => (key, values),
            Self::Malformed(text) => return (*text).to_owned(),
        };
        let fields = |value: &Value| match value.lifetime {
            Lifetime::Unlimited => json!({ "value": value.text }),
            _ => json!({ "value": value.text, "ttl_ms": 86_400_000 }),
        };

        let mut record = match values.iter().map(fields).collect::<Vec<_>>().as_slice() {
            [] => json!({ "deleted": true }),
            [only] => only.clone(),
            siblings => json!({ "siblings": siblings }),
        };
        record["key"] = json!(key);
        record.to_string()
    }
}

impl Transaction {
    fn to_text(&self) -> String {
        let transaction = json!({
            "if": [{ "key": self.tested, "version": 0 }],
            "then": [{ "put": { "key": self.written, "value": self.value } }],
            "else": [{ "delete": { "key": self.written } }],
        });
        transaction.to_string()
    }
}

/// The bytes of all files, by their paths from the working folder.
pub(super) type Snapshot = BTreeMap<PathBuf, Vec<u8>>;

pub(super) struct Folder {
    pub(super) path: PathBuf,
}

impl Folder {
    /// Creates the folder with its first files, and returns it with their contents.
    pub(super) fn prepare(nodes: &Nodes) -> (Self, BTreeMap<&'static str, Content>) {
        let folder = Self { path: nodes.folder().join("work") };
        fs::create_dir_all(folder.path.join("papers")).unwrap();
        let mut contents = BTreeMap::from([("no/such/file", Content::Unreachable)]);

        folder.write("notes.txt", "Call Ann.\nBuy tea.\n");
        // One word could pass for a context or a token.
        folder.write("word.txt", "Rumpelstiltskin");
        folder.write("photo.jpg", b"\xff\xd8\xff\xe0\0\x10JFIF\0");
        folder.write("papers/letter.txt", "Dear Bob,\n");
        for name in ["notes.txt", "word.txt", "photo.jpg", "papers"] {
            contents.insert(name, Content::Unusable);
        }
        for name in ["empty", INPUT, EXPORT] {
            folder.write(name, "");
            contents.insert(name, Content::Empty);
        }

        folder.create_tokens(nodes.first());
        contents.extend(TOKENS.map(|name| (name, Content::Token)));

        folder.kv(&nodes.other, "scan --keyspace causal --context other.context", "");
        contents.insert("other.context", Content::Unusable);
        folder.kv(&nodes.other, "backup other.backup", "");
        contents
            .insert("other.backup", Content::Backup(Store::with(nodes.others_contents.clone())));

        (folder, contents)
    }

    fn create_tokens(&self, node: &NodeProcess) {
        let password = "tea for two, and two for tea";
        self.kv(node, "auth user admin --role root --password", password);
        self.kv(node, "auth login admin ../admin.token", password);

        self.kv(node, "auth role reader --read eventual/ --read causal/ --read strong/", "");
        self.kv(node, "auth user reader --role reader", "");
        self.kv(node, "auth token reader reader.token --token-file ../admin.token", "");
        self.write("marked.token", format!("{BYTE_ORDER_MARK}{}", self.read("reader.token")));
    }

    /// Repeats a command of the preparation until it succeeds.
    fn kv(&self, node: &NodeProcess, words: &str, input: &str) {
        let arguments: Vec<_> = words.split(' ').collect();
        eventually(words, || self.enter(&mut node.command(&arguments)).run_with(input).result());
    }

    /// Lets a command run in this folder, as a user who has known no cluster before this run.
    pub(super) fn enter<'a>(
        &self,
        command: &'a mut std::process::Command,
    ) -> &'a mut std::process::Command {
        command.current_dir(&self.path).env("KV_HOME", self.path.with_file_name("home"))
    }

    pub(super) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path.join(name), bytes).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path.join(name)).unwrap()
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::new();
        self.add_files(&self.path, &mut snapshot);
        snapshot
    }

    fn add_files(&self, folder: &Path, snapshot: &mut Snapshot) {
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                self.add_files(&path, snapshot);
            } else {
                let name = path.strip_prefix(&self.path).unwrap();
                snapshot.insert(name.to_owned(), fs::read(&path).unwrap());
            }
        }
    }

    /// Requires that no file has appeared, changed or vanished, except for the file or folder `written`.
    pub(super) fn check(&self, before: &Snapshot, written: Option<&str>) -> Result<(), String> {
        let after = self.snapshot();
        for path in before.keys().chain(after.keys()) {
            let may_change = written.is_some_and(|name| path.starts_with(name));
            if !may_change && before.get(path) != after.get(path) {
                return Err(format!("it has changed the file {}", path.display()));
            }
        }
        Ok(())
    }
}
