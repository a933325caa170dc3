//! Counts what `kv restore` would do to the keys of a running cluster, for the question that it asks first.

use crate::cli::Exit;
use crate::cli::client::command_client::CommandClient;
use crate::cli::client::loader::keys;
use crate::cli::client::present_keys::{Effect, Incoming, PresentKeys};

/// How many keys are compared. Reading all keys of a large cluster would take longer than restoring them.
const COMPARED_MAX: u64 = 20_000;

/// The effects of the records so far.
pub(super) struct Forecast<'a> {
    present: PresentKeys<'a>,
    /// The keys that would lose a value.
    replaced: u64,
    first_replaced: Option<String>,
    /// The keys that have no value now.
    added: u64,
    /// The keys that have the values of the backup.
    kept: u64,
    /// The keys that are past the limit, or that the user may not read.
    uncompared: u64,
}

impl<'a> Forecast<'a> {
    pub(super) fn new(client: &'a CommandClient) -> Self {
        let present = PresentKeys::new(client);
        Self { present, replaced: 0, first_replaced: None, added: 0, kept: 0, uncompared: 0 }
    }

    pub(super) fn add(&mut self, records: &[Incoming]) -> Result<(), Exit> {
        let room = COMPARED_MAX - (self.replaced + self.added + self.kept);
        let effects = match self.present.effects(&records[..records.len().min(room as usize)]) {
            Err(exit) if exit.has_code("permission_denied") => Vec::new(),
            effects => effects?,
        };
        self.uncompared += (records.len() - effects.len()) as u64;

        for (incoming, effect) in records.iter().zip(effects) {
            match effect {
                Effect::Unlisted | Effect::Absent => self.added += 1,
                Effect::Keeps => self.kept += 1,
                Effect::Replaces => {
                    self.replaced += 1;
                    self.first_replaced.get_or_insert_with(|| incoming.name());
                }
            }
        }
        Ok(())
    }

    pub(super) fn describe(&self) -> String {
        let mut text = format!("the restore would replace the values of {}", keys(self.replaced));
        if let Some(example) = &self.first_replaced {
            text += &format!(", such as {example}");
        }
        text += &format!(", and write {} that the cluster lacks or has deleted", keys(self.added));
        if self.uncompared > 0 {
            text += &format!(
                ". It would also write {} that it has not compared",
                keys(self.uncompared)
            );
        }
        text
    }
}
