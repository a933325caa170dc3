//! The model: the keys and files that the commands so far have left, and whether a report fits them.

use std::collections::{BTreeMap, BTreeSet};

use super::expected::Expected;
use super::folder::{Content, EXPORT, Line};
use super::report::{DONE, NOT_FOUND, PARTIAL, Report, SIBLINGS, UNAVAILABLE, UNKNOWN};
use super::steps::{Action, Command, Flag};
use super::store::{Place, Space, Store, Truth, Values, Write, just};

pub(super) struct Model {
    pub(super) store: Store,
    /// A name that is not in here is missing.
    pub(super) files: BTreeMap<&'static str, Content>,
    /// The id of the latest lease.
    pub(super) lease: String,
}

/// How a command has ended, if the model agrees with it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ending {
    Done { written_file: Option<&'static str> },
    Refused,
    GaveUp,
}

impl Ending {
    pub(super) fn written_file(self) -> Option<&'static str> {
        match self {
            Self::Done { written_file } => written_file,
            Self::Refused | Self::GaveUp => None,
        }
    }
}

impl Model {
    pub(super) fn new(store: Store, files: BTreeMap<&'static str, Content>) -> Self {
        // No lease has this id.
        Self { store, files, lease: "404".into() }
    }

    /// Requires that a report is what the manual allows, and takes over what the command has done.
    pub(super) fn learn(
        &mut self,
        command: &Command,
        report: &Report,
        had_fault: bool,
    ) -> Result<Ending, String> {
        let expected = self.expect(command);
        let is_get = matches!(command.action, Action::Get { .. });
        if report.code == DONE || (is_get && [NOT_FOUND, SIBLINGS].contains(&report.code)) {
            if expected.is_refused == Truth::Yes {
                return Err(format!("it should exit with one of {:?}", expected.refusals));
            }
            self.check_results(command, &expected, report)?;
            self.carry_out(command, &expected, report)?;

            // It may have repeated its writes at another node, and the first attempts may arrive late.
            if had_fault && command.is_bulk_write() {
                self.allow(&expected.writes);
            }
            return Ok(Ending::Done { written_file: expected.file });
        }

        let may_write = expected.is_refused != Truth::Yes || expected.refusals.contains(&PARTIAL);
        if may_write && [UNKNOWN, PARTIAL].contains(&report.code) {
            self.store.may_have_unnamed_lease |= command.action == Action::Grant;
            self.allow(&expected.writes);
        }

        if expected.refusals.contains(&report.code) {
            Ok(Ending::Refused)
        } else if [UNAVAILABLE, UNKNOWN, PARTIAL].contains(&report.code) {
            Ok(Ending::GaveUp)
        } else {
            Err(format!("it had no reason to exit with {}", report.code))
        }
    }

    /// Lets these writes take effect at any time, or never.
    fn allow(&mut self, writes: &[Write]) {
        for write in writes {
            self.store.apply(write.clone().uncertain());
        }
    }

    /// Compares what a successful command has printed with the store before it.
    fn check_results(
        &self,
        command: &Command,
        expected: &Expected,
        report: &Report,
    ) -> Result<(), String> {
        let space = command.space();
        match &command.action {
            Action::Get { key } => {
                let found = report.records(space)?;
                let count = found.values().flatten().count();
                require(
                    (count == 0) == (report.code == NOT_FOUND),
                    "its exit code does not fit its record",
                )?;
                require(count < 2 || report.code == SIBLINGS, "its exit code hides siblings")?;
                self.store.check(&found, |place| *place == space.at(key))
            }
            Action::Scan { prefix } if command.has(Flag::Count) => {
                self.store.check_count(report.number("/count")?, under(space, prefix))
            }
            Action::Scan { prefix } | Action::Export { prefix } => {
                self.store.check(&report.records(space)?, under(space, prefix))
            }
            Action::DeletePrefix { prefix } => {
                self.store.check_count(report.number("/deleted")?, under(space, prefix))
            }
            Action::Import(_) => {
                let keys = BTreeSet::from_iter(expected.writes.iter().map(|write| &write.place));
                require(report.number("/imported")? == keys.len(), "it miscounts")
            }
            Action::Txn(input) => {
                let Content::Transaction(transaction) = self.file(input.file) else {
                    unreachable!("any other file is refused");
                };
                let exists = self.store.exists(&Space::Strong.at(transaction.tested));
                let was_absent = Truth::from(report.field("/succeeded")? == true);
                require(
                    exists == Truth::Maybe || exists == !was_absent,
                    "it has taken the wrong branch",
                )
            }
            Action::Backup { .. } => check_counts(&self.store, report),
            Action::Restore { folder } => match self.file(folder) {
                Content::Backup(backup) => check_counts(backup, report),
                _ => unreachable!("any other folder is refused"),
            },
            _ => Ok(()),
        }
    }

    /// Changes the store and the files as a successful command has.
    fn carry_out(
        &mut self,
        command: &Command,
        expected: &Expected,
        report: &Report,
    ) -> Result<(), String> {
        let mut seen = Values::new();
        for write in &expected.writes {
            self.outdate_contexts(write);
            seen.clone_from(&write.values);
            self.store.apply(write.clone());
        }

        match command.action {
            Action::Get { .. } => {
                seen = report.records(command.space())?.into_values().flatten().collect()
            }
            Action::Grant => {
                self.lease = report.field("/id")?.as_str().ok_or("the id is no string")?.to_owned();
                self.store.apply(Write::new(self.lease_place(), just("")));
            }
            _ => {}
        }

        if let Some(file) = expected.file {
            let content = match command.action {
                Action::Backup { .. } => Content::Backup(self.store.clone()),
                Action::Token { .. } => Content::Token,
                _ => Content::Context { place: command.place(), seen },
            };
            self.files.insert(file, content);
        }
        Ok(())
    }

    /// No context has seen a new write, even if it repeats an old value.
    fn outdate_contexts(&mut self, write: &Write) {
        for content in self.files.values_mut() {
            if let Content::Context { place, seen } = content
                && *place == write.place
            {
                seen.retain(|value| !write.values.contains(value));
            }
        }
    }

    /// Notes the records that an export has left in its file, even if it has failed.
    pub(super) fn learn_export(&mut self, space: Space, report: &Report) -> Result<(), String> {
        let mut lines = Vec::new();
        for (place, values) in report.records(space)? {
            lines.push(Line::Record { key: place.key, values, origin: Some(space) });
        }
        let content = if lines.is_empty() { Content::Empty } else { Content::Lines(lines) };
        self.files.insert(EXPORT, content);
        Ok(())
    }

    pub(super) fn file(&self, name: &str) -> &Content {
        self.files.get(name).unwrap_or(&Content::Missing)
    }

    pub(super) fn lease_place(&self) -> Place {
        Space::Leases.at(&self.lease)
    }
}

/// Compares the numbers of keys that a backup or a restore reports.
fn check_counts(store: &Store, report: &Report) -> Result<(), String> {
    for space in Space::KEYSPACES {
        store.check_count(report.number(&format!("/keys/{}", space.name()))?, under(space, ""))?;
    }
    Ok(())
}

fn under(space: Space, prefix: &str) -> impl Fn(&Place) -> bool {
    move |place| place.space == space && place.key.starts_with(prefix)
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}
