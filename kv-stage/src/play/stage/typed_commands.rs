//! Runs the commands that the reader types into the playground's command line, such as `kv put tea green`.
//!
//! The [`Terminal`](crate::run::Terminal) queues them, and runs one at a time against the simulated cluster. This file
//! starts each in turn, marks it on the charts, and makes its key the one that the figure shows.

use kv_sim::{ClientOperation, Verb};

use super::Stage;
use crate::run::SliderDefinition;
use crate::run::terminal::Invocation;
use crate::words::text;

impl Stage {
    /// Ends the running command if its answer has come, and starts the next. Returns whether a command has sent a
    /// message that the figure shows.
    pub(super) fn run_typed_commands(&mut self) -> bool {
        let mut has_new_message = false;
        self.terminal.follow(&mut self.cluster, &self.inventory);

        while let Some(invocation) = self.terminal.take_next(self.cluster.setup.keyspace) {
            let labels = chart_labels(&invocation);
            let operation = invocation.operation().cloned();
            let has_begun = self.terminal.start(invocation, &mut self.cluster, &mut self.members);
            if !has_begun {
                continue;
            }

            for label in labels {
                self.story.add_to_timeline(label, self.pace.frame());
            }
            if let Some(operation) = operation {
                self.show_key_of(&operation);
            }

            has_new_message |= self.observe_messages();
            // The command may have ended at once, which lets the loop take the next one.
            self.terminal.follow(&mut self.cluster, &self.inventory);
        }
        has_new_message
    }

    /// Shows the key of a typed request, if that is in the keyspace on the stage.
    fn show_key_of(&mut self, operation: &ClientOperation) {
        let keyspace = self.cluster.setup.keyspace;
        let key = String::from_utf8_lossy(operation.key()).into_owned();
        if operation.keyspace() != keyspace || key.is_empty() {
            return;
        }

        // The sentence below the figure was about the previous request.
        self.story.forget_headline();
        if self.cluster.key() != key.as_bytes() {
            self.show(keyspace, &[key]);
        }
    }
}

/// How the charts mark a command. A command that changes nothing has no mark.
fn chart_labels(invocation: &Invocation) -> Vec<String> {
    let mut labels = Vec::new();
    for (setting, value) in invocation.changed_settings() {
        if let Ok(slider) = SliderDefinition::named(setting.spec().name) {
            labels.push(slider.label_with_value(*value));
        }
    }

    if invocation.is_restore() {
        labels.push("restore".into());
    }

    if let Some(operation) = invocation.operation() {
        let key = text(operation.key());
        match operation.verb() {
            Verb::Get => {}
            Verb::Delete => labels.push(format!("delete {key}")),
            _ => labels.push(format!("put {key}")),
        }
    }
    labels
}
