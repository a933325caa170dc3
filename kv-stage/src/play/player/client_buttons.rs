//! What the buttons of a drawn client do. That follows from what the client does in the script of the current step.

use super::Player;
use crate::run::Extra;
use crate::scene::{ClientRequest, Phase};
use crate::script::command::Command;
use crate::script::moves::unused_value;
use crate::words::text;

/// The most buttons that fit on a client.
const BUTTONS_MAX: usize = 2;

impl Player {
    /// The value that a client saves next. `None` if the script orders its clients to act by themselves, as in
    /// `Ann: count 20`.
    pub(crate) fn next_value(&self) -> Option<String> {
        let script: Vec<&str> =
            self.current_step().commands.iter().map(|line| &*line.text).collect();
        let gives_orders =
            script.iter().any(|line| matches!(Command::parse(line), Ok(Command::Order(..))));
        if gives_orders {
            return None;
        }

        // A script that is playing may still write the values in its commands, so the client must avoid those values.
        let reserved: &[&str] = if self.phase == Phase::Playing { &script } else { &[] };
        Some(unused_value(&self.run_state(), reserved))
    }

    /// The buttons of a client in a figure about a chat or a race for one ticket: the requests that this client makes
    /// in the script of the step. In other figures, clients have no such buttons, and save [`Self::next_value`].
    pub(crate) fn requests_of(&self, client: &str) -> Vec<ClientRequest> {
        let mut requests = Vec::new();
        let cluster = self.run_state().cluster;
        let is_chat = cluster.has(Extra::Chat);
        let is_race = cluster.has(Extra::Exclusive);
        if !is_chat && !is_race {
            return requests;
        }

        for line in &self.current_step().commands {
            let line = self.fill_in(&line.text);
            let Ok(Command::Request(sender, command)) = Command::parse(&line) else { continue };

            // A request is either short, as `look` and `save eggs`, or names its node and key, as `put n1 cart eggs`.
            let words: Vec<&str> = command.split_whitespace().collect();
            let request = match words[..] {
                ["get" | "causal_get", _, key] if is_chat => ClientRequest {
                    label: format!("Read {}", text(key.as_bytes())),
                    value: None,
                    command: command.into(),
                },
                ["look"] | ["get", _, _] => {
                    ClientRequest { label: "Read".into(), value: None, command: command.into() }
                }
                ["save", value] | ["put" | "causal_put" | "strong_put", _, _, value, ..] => {
                    ClientRequest {
                        label: if is_chat { "Post" } else { "Save" }.into(),
                        value: Some(text(value.as_bytes())),
                        command: command.into(),
                    }
                }
                _ => continue,
            };

            if sender == client && requests.len() < BUTTONS_MAX && !requests.contains(&request) {
                requests.push(request);
            }
        }
        requests
    }
}
