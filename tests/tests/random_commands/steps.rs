//! What a run does: the commands that a user types, and the faults that the nodes suffer meanwhile.

use super::folder::Draft;
use super::store::{Place, Space};

/// All keys of a run. Two pairs of them differ only in their percent-encoding.
pub(super) const KEYS: [&str; 5] =
    ["app/color", "app%2Fcolor", "url/a b", "url/a%20b", "größe+50%?#"];

pub(super) const MEMBERS: usize = 3;

/// The setting that commands change. Its value has no effect on so few keys.
pub(super) const SETTING: &str = "hints_max";

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) founding: Founding,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    pub(super) fn begins_with(&self, other: &Self) -> bool {
        self.founding == other.founding && self.steps.starts_with(&other.steps)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Founding {
    /// All nodes have the same `--cluster`.
    Listed,
    /// The first node starts alone, and the others have `--join`.
    Joined,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) command: Command,
    pub(super) fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    pub(super) node: usize,
    /// How long after the start of the command the fault happens. Without a delay, it comes first.
    pub(super) delay_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum FaultKind {
    /// The node ends, and starts again at once.
    Restart(End),
    /// The node ends, and stays down until the next fault, or until a command needs it.
    Down(End),
    /// The node is killed, and starts again on an empty folder.
    Empty,
    /// For one command, only this node runs.
    Alone,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum End {
    Stop,
    Kill,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Command {
    pub(super) action: Action,
    pub(super) keyspace: Option<Space>,
    pub(super) flags: Vec<Flag>,
    pub(super) addresses: Vec<Address>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    Get {
        key: &'static str,
    },
    Put {
        key: &'static str,
        value: String,
    },
    Delete {
        key: &'static str,
    },
    DeletePrefix {
        prefix: &'static str,
    },
    Scan {
        prefix: &'static str,
    },
    Export {
        prefix: &'static str,
    },
    Import(Input),
    Txn(Input),
    Backup {
        folder: &'static str,
    },
    Restore {
        folder: &'static str,
    },
    /// Saves a token that may read all keys, and nothing else.
    Token {
        file: &'static str,
    },
    Set {
        value: u32,
    },
    Grant,
    /// Revokes the latest lease.
    Revoke,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Input {
    pub(super) file: &'static str,
    /// What the user writes into the file first.
    pub(super) draft: Option<Draft>,
    pub(super) is_piped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Flag {
    Context(&'static str),
    Token(&'static str),
    IfAbsent,
    /// Names the key's present revision, or one that no key ever has.
    IfMatch {
        is_current: bool,
    },
    Ttl,
    /// Names the latest lease.
    Lease,
    AllReplicas,
    TimeoutMs(u32),
    Count,
    All,
    Yes,
    /// Words that no command accepts.
    Wrong(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Address {
    Member(usize),
    /// A port on which nothing listens.
    Dead,
    /// A web server that is not kv, and confirms every request.
    Mock,
    /// A node of another cluster.
    Other,
}

impl Address {
    pub(super) fn members() -> Vec<Self> {
        (0..MEMBERS).map(Self::Member).collect()
    }

    /// The shell variable that stands for the address in a transcript.
    pub(super) fn variable(self) -> String {
        match self {
            Self::Member(node) => format!("$n{}", node + 1),
            Self::Dead => "$dead".into(),
            Self::Mock => "$mock".into(),
            Self::Other => "$other".into(),
        }
    }
}

impl Command {
    pub(super) fn space(&self) -> Space {
        self.keyspace.unwrap_or(Space::Eventual)
    }

    /// The key of the command, or else the empty key of its keyspace.
    pub(super) fn place(&self) -> Place {
        self.space().at(self.action.key().unwrap_or_default())
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    pub(super) fn is_hurried(&self) -> bool {
        self.flags.iter().any(|flag| matches!(flag, Flag::TimeoutMs(_)))
    }

    pub(super) fn is_bulk_write(&self) -> bool {
        matches!(
            self.action,
            Action::Import(_) | Action::Restore { .. } | Action::DeletePrefix { .. }
        )
    }

    /// The file of `--context`, in `causal`.
    pub(super) fn causal_context(&self) -> Option<&'static str> {
        self.flags.iter().find_map(|flag| match flag {
            Flag::Context(file) if self.space() == Space::Causal => Some(*file),
            _ => None,
        })
    }

    pub(super) fn replace_address(&mut self, old: Address, new: Address) {
        for address in self.addresses.iter_mut().filter(|address| **address == old) {
            *address = new;
        }
    }

    pub(super) fn input(&self) -> Option<&Input> {
        match &self.action {
            Action::Import(input) | Action::Txn(input) => Some(input),
            _ => None,
        }
    }

    /// Whether the manual gives a flag a meaning for this command.
    pub(super) fn takes(&self, flag: Flag) -> bool {
        let space = self.space();
        let is_put = matches!(self.action, Action::Put { .. });
        let writes_one = is_put || matches!(self.action, Action::Delete { .. });
        let has_key = writes_one || matches!(self.action, Action::Get { .. });
        let is_scan = matches!(self.action, Action::Scan { .. });
        let deletes_prefix = matches!(self.action, Action::DeletePrefix { .. });
        let has_revision = self.flags.iter().any(|flag| matches!(flag, Flag::IfMatch { .. }));

        match flag {
            Flag::Context(_) if is_scan => space == Space::Causal,
            Flag::Context(_) => has_key && space != Space::Strong,
            // That command already has the administrator's token.
            Flag::Token(_) => !matches!(self.action, Action::Token { .. }),
            Flag::IfAbsent => is_put && space == Space::Strong && !has_revision,
            Flag::Lease => is_put && space == Space::Strong && !self.has(Flag::Ttl),
            Flag::IfMatch { .. } => {
                writes_one && space == Space::Strong && !self.has(Flag::IfAbsent)
            }
            Flag::Ttl => is_put && space != Space::Causal && !self.has(Flag::Lease),
            Flag::AllReplicas => has_key && space == Space::Eventual,
            Flag::TimeoutMs(_) => has_key,
            Flag::Count => is_scan,
            Flag::All => deletes_prefix,
            Flag::Yes => matches!(self.action, Action::Import(_) | Action::Restore { .. }),
            Flag::Wrong(_) => false,
        }
    }

    /// Whether the manual lets the command fail while any member is down.
    pub(super) fn needs_all_members(&self) -> bool {
        match self.action {
            Action::Backup { .. } => true,
            Action::DeletePrefix { .. } | Action::Export { .. } => self.space() == Space::Causal,
            _ => self.has(Flag::AllReplicas),
        }
    }

    /// The arguments, except for the addresses. `lease` and `revision` are what the user would look up for them.
    pub(super) fn arguments(&self, lease: &str, revision: Option<u64>) -> Vec<String> {
        let mut arguments = self.action.arguments(lease);
        if let Some(keyspace) = self.keyspace {
            arguments.extend(["--keyspace".into(), keyspace.name()]);
        }

        for flag in &self.flags {
            let words = match flag {
                Flag::Context(file) => format!("--context {file}"),
                Flag::Token(file) => format!("--token-file {file}"),
                Flag::IfAbsent => "--if-absent".into(),
                // Shards begin at revision 1, so no key has that one.
                Flag::IfMatch { .. } => format!("--if-match {}", revision.unwrap_or(1)),
                Flag::Ttl => "--ttl 1d".into(),
                Flag::Lease => format!("--lease {lease}"),
                Flag::AllReplicas => "--quorum 3".into(),
                Flag::TimeoutMs(limit) => format!("--timeout {limit}ms"),
                Flag::Count => "--count".into(),
                Flag::All => "--all".into(),
                Flag::Yes => "--yes".into(),
                Flag::Wrong(words) => (*words).into(),
            };
            arguments.extend(words.split(' ').map(str::to_owned));
        }
        arguments.push("--json".into());
        arguments
    }
}

impl Action {
    pub(super) fn key(&self) -> Option<&'static str> {
        match self {
            Self::Get { key } | Self::Put { key, .. } | Self::Delete { key } => Some(key),
            _ => None,
        }
    }

    /// Replaces the key, if the action has one.
    pub(super) fn set_key(&mut self, new: &'static str) {
        if let Self::Get { key } | Self::Put { key, .. } | Self::Delete { key } = self {
            *key = new;
        }
    }

    pub(super) fn has_keyspace(&self) -> bool {
        let has_prefix =
            matches!(self, Self::DeletePrefix { .. } | Self::Scan { .. } | Self::Export { .. });
        has_prefix || self.key().is_some() || matches!(self, Self::Import(_))
    }

    fn arguments(&self, lease: &str) -> Vec<String> {
        let source = |input: &Input| if input.is_piped { "-" } else { input.file };
        let words: &[&str] = match self {
            Self::Get { key } => &["get", key],
            Self::Put { key, value } => &["put", key, value],
            Self::Delete { key } => &["delete", key],
            Self::DeletePrefix { prefix } => &["delete", "--prefix", prefix],
            Self::Scan { prefix } => &["scan", prefix],
            Self::Export { prefix } => &["export", prefix],
            Self::Import(input) => &["import", source(input)],
            Self::Txn(input) => &["txn", source(input)],
            Self::Backup { folder } => &["backup", folder],
            Self::Restore { folder } => &["restore", folder],
            Self::Token { file } => {
                &["auth", "token", "reader", file, "--token-file", "../admin.token"]
            }
            Self::Set { value } => &["settings", SETTING, &value.to_string()],
            Self::Grant => &["lease", "grant", "1d"],
            Self::Revoke => &["lease", "revoke", lease],
        };
        words.iter().map(|&word| word.to_owned()).collect()
    }
}
