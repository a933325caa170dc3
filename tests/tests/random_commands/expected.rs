//! What the manual promises for each command: whether it is refused, and what it writes otherwise.

use std::collections::BTreeSet;

use super::folder::{Content, Line};
use super::model::Model;
use super::report::{CONDITION, DAMAGED, DENIED, NOT_FOUND, PARTIAL, USAGE};
use super::steps::{Action, Address, Command, Flag, Input, KEYS, SETTING};
use super::store::{Lifetime, Place, Space, Truth, Value, Values, Write, just, without_leases};

/// The default of the setting `siblings_max`.
pub(super) const SIBLINGS_MAX: usize = 100;

/// What a command should do.
#[derive(Default)]
pub(super) struct Expected {
    pub(super) is_refused: Truth,
    /// The exit codes of all reasons for a refusal.
    pub(super) refusals: BTreeSet<i32>,
    /// What it writes unless it is refused.
    pub(super) writes: Vec<Write>,
    /// The file or folder that it writes unless it is refused.
    pub(super) file: Option<&'static str>,
}

impl Expected {
    fn refuse_if(&mut self, truth: impl Into<Truth>, codes: &[i32]) {
        let truth = truth.into();
        if truth != Truth::No {
            self.is_refused = self.is_refused.max(truth);
            self.refusals.extend(codes);
        }
    }

    fn refuse(&mut self, codes: &[i32]) {
        self.refuse_if(Truth::Yes, codes);
    }

    /// Adds a write that happens only if something is true.
    fn write_if(&mut self, truth: Truth, write: Write) {
        match truth {
            Truth::Yes => self.writes.push(write),
            Truth::Maybe => self.writes.push(write.uncertain()),
            Truth::No => {}
        }
    }
}

impl Model {
    pub(super) fn expect(&self, command: &Command) -> Expected {
        let mut expected = Expected::default();
        self.expect_action(command, &mut expected);

        for &flag in &command.flags {
            if command.takes(flag) {
                self.expect_flag(command, flag, &mut expected);
            } else {
                expected.refuse(&[USAGE]);
            }
        }

        // Whether it notices or not, it must never use the other cluster.
        if command.addresses.contains(&Address::Other) {
            expected.refuse_if(Truth::Maybe, &[USAGE]);
        }
        expected
    }

    fn expect_action(&self, command: &Command, expected: &mut Expected) {
        let space = command.space();
        expected.refuse_if(command.action.key() == Some(""), &[USAGE]);

        match &command.action {
            Action::Get { .. } | Action::Scan { .. } | Action::Export { .. } | Action::Grant => {}
            Action::Put { key, value } => {
                let value = Value { text: value.clone(), lifetime: self.lifetime(command) };
                expected.writes.push(Write::new(space.at(key), Values::from([value])));
            }
            Action::Delete { key } => expected.writes.push(Write::delete(space.at(key))),
            Action::DeletePrefix { prefix } => {
                expected.refuse_if(prefix.is_empty() && !command.has(Flag::All), &[USAGE]);
                let keys = KEYS.iter().filter(|key| key.starts_with(prefix));
                expected.writes.extend(keys.map(|key| Write::delete(space.at(key))));
            }
            Action::Import(input) => self.expect_import(command, input, expected),
            Action::Txn(input) => {
                let Content::Transaction(transaction) = self.file(input.file) else {
                    return expected.refuse(&[USAGE]);
                };
                let exists = self.store.exists(&Space::Strong.at(transaction.tested));
                let written = Space::Strong.at(transaction.written);
                expected.write_if(!exists, Write::new(written.clone(), just(&transaction.value)));
                expected.write_if(exists, Write::delete(written));
            }
            Action::Backup { folder } => {
                let is_new = matches!(self.file(folder), Content::Missing | Content::Unreachable);
                expected.refuse_if(!is_new, &[USAGE]);
                expected.file = Some(folder);
            }
            Action::Restore { folder } => {
                let Content::Backup(backup) = self.file(folder) else {
                    return expected.refuse(&[USAGE, DAMAGED]);
                };
                if !command.has(Flag::Yes) {
                    expected.refuse_if(self.store.has_keys(), &[USAGE]);
                }
                expected.writes = backup.copies();
            }
            Action::Token { file } => {
                let is_free =
                    matches!(self.file(file), Content::Missing | Content::Empty | Content::Token);
                expected.refuse_if(!is_free, &[USAGE]);
                expected.file = Some(file);
            }
            Action::Set { value } => {
                let setting = Space::Settings.at(SETTING);
                expected.writes.push(Write::new(setting, just(&value.to_string())));
            }
            Action::Revoke => {
                expected.refuse_if(!self.store.exists(&self.lease_place()), &[NOT_FOUND]);
                expected.writes.push(Write::delete(self.lease_place()));
                let lease = Lifetime::Lease(self.lease.clone());
                for place in KEYS.map(|key| Space::Strong.at(key)) {
                    let has_lease = self.store.has(&place, |value| value.lifetime == lease);
                    expected.write_if(has_lease, Write::delete(place));
                }
            }
        }
    }

    fn expect_import(&self, command: &Command, input: &Input, expected: &mut Expected) {
        let lines = match self.file(input.file) {
            Content::Lines(lines) => lines,
            Content::Empty => return,
            _ => return expected.refuse(&[USAGE]),
        };
        // A file is checked first, but a pipe is written as it comes.
        let refusals: &[i32] = if input.is_piped { &[USAGE, PARTIAL] } else { &[USAGE] };

        for (index, line) in lines.iter().enumerate() {
            let Some(write) = write_of(line, command.keyspace) else {
                expected.refuse(refusals);
                continue;
            };
            // Any other line shows that the input is not from the HTTP API. Of a pipe, only the earlier ones are known.
            let known = if input.is_piped { &lines[..=index] } else { &lines[..] };
            if known.iter().all(Line::may_be_from_api) {
                expected.refuse(refusals);
                continue;
            }
            if !command.has(Flag::Yes) {
                let needs_consent = self.needs_consent(&write, &expected.writes);
                // The command reads no further than the first bad line.
                let mut later =
                    lines[index + 1..].iter().map_while(|line| write_of(line, command.keyspace));
                if later.all(|later| later.place != write.place) {
                    expected.refuse_if(needs_consent, refusals);
                }
                if needs_consent == Truth::Yes {
                    continue;
                }
            }
            expected.writes.push(write);
        }
    }

    /// Whether a line of an import takes something from its key, after the `earlier` lines.
    fn needs_consent(&self, write: &Write, earlier: &[Write]) -> Truth {
        let is_lost = |old: &Value| write.values.iter().all(|new| new.text != old.text);
        let loses_value = self.store.has(&write.place, is_lost);

        // The model follows neither how long a lifetime is, nor what the earlier lines have left.
        let is_repeated = earlier.iter().any(|earlier| earlier.place == write.place);
        let sets_lifetime = write.values.iter().any(Value::expires);
        let changes_lifetime = self.store.has(&write.place, |old| old.expires() || sets_lifetime);
        if is_repeated || changes_lifetime != Truth::No {
            return loses_value.max(Truth::Maybe);
        }
        loses_value
    }

    fn expect_flag(&self, command: &Command, flag: Flag, expected: &mut Expected) {
        let place = command.place();
        match flag {
            Flag::Context(file) => self.expect_context(&place, file, expected),
            Flag::Token(file) => self.expect_token(command, file, expected),
            Flag::IfAbsent => expected.refuse_if(self.store.exists(&place), &[CONDITION]),
            Flag::IfMatch { is_current } => {
                expected.refuse_if(!is_current, &[CONDITION]);
                expected.refuse_if(!self.store.exists(&place), &[CONDITION]);
                if !self.store.is_certain(&place) {
                    expected.refuse_if(Truth::Maybe, &[CONDITION]);
                }
            }
            Flag::Lease => {
                let exists = self.store.exists(&self.lease_place());
                expected.refuse_if(!exists, &[NOT_FOUND]);
                // A late revocation would take the key with it.
                if exists == Truth::Maybe {
                    expected.write_if(Truth::Maybe, Write::delete(place));
                }
            }
            _ => {}
        }
    }

    fn expect_context(&self, place: &Place, file: &'static str, expected: &mut Expected) {
        let mut seen = Values::new();
        match self.file(file) {
            Content::Missing | Content::Empty => {}
            Content::Context { place: known, seen: values } if known == place => {
                seen.clone_from(values);
            }
            // In `eventual`, a context belongs to one key: a read replaces it, and a write is refused.
            Content::Context { place: known, seen: values } if known.space == place.space => {
                if place.space == Space::Eventual && !expected.writes.is_empty() {
                    // The context of a key that was never written is empty, and fits any key.
                    let is_refused = if values.is_empty() { Truth::Maybe } else { Truth::Yes };
                    expected.refuse_if(is_refused, &[USAGE]);
                }
            }
            _ => expected.refuse(&[USAGE]),
        }

        expected.file = Some(file);
        if place.space == Space::Eventual {
            for write in &mut expected.writes {
                write.replaces_only = Some(seen.clone());
            }
        }
    }

    /// Every token in the folder may only read keys.
    fn expect_token(&self, command: &Command, file: &str, expected: &mut Expected) {
        if !matches!(self.file(file), Content::Token) {
            // An import of nothing sends nothing, so no node can refuse the token.
            let is_idle = matches!(command.action, Action::Import(_)) && expected.writes.is_empty();
            let is_refused = if is_idle { Truth::Maybe } else { Truth::Yes };
            return expected.refuse_if(is_refused, &[USAGE, DENIED]);
        }

        let has_effect = |write: &Write| {
            let exists = self.store.exists(&write.place) == Truth::Yes;
            write.is_certain && (exists || !write.values.is_empty())
        };
        let may_do_nothing = command.is_bulk_write() || command.action == Action::Revoke;

        let is_denied = match command.action {
            Action::Get { .. } | Action::Scan { .. } | Action::Export { .. } => Truth::No,
            _ if may_do_nothing && !expected.writes.iter().any(has_effect) => Truth::Maybe,
            _ => Truth::Yes,
        };
        expected.refuse_if(is_denied, &[DENIED]);
    }

    fn lifetime(&self, put: &Command) -> Lifetime {
        if put.has(Flag::Lease) {
            Lifetime::Lease(self.lease.clone())
        } else if put.has(Flag::Ttl) {
            Lifetime::Limited
        } else {
            Lifetime::Unlimited
        }
    }
}

/// The write that a line of an import asks for, unless it is malformed or its keyspace cannot store it.
fn write_of(line: &Line, keyspace: Option<Space>) -> Option<Write> {
    let Line::Record { key, values, origin } = line else { return None };
    let space = keyspace.or(*origin).unwrap_or(Space::Eventual);

    let values_max = if space == Space::Eventual { SIBLINGS_MAX } else { 1 };
    let has_lifetime = values.iter().any(Value::expires);
    if values.len() > values_max || (has_lifetime && space == Space::Causal) {
        return None;
    }
    Some(Write::new(space.at(key), without_leases(values)))
}
