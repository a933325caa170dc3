//! Lets an application, such as one that uses the JavaScript client, talk to the simulated cluster of a [`Tape`].
//!
//! The application sends *calls*, and gets the answers as *notices*. The tape records each call like a command of the
//! reader, so a replay repeats it.

use kv_sim::ActionRefused;

use super::{Input, Tape};
use crate::notice::Notices;
use crate::run::ApplicationCall;

impl Tape {
    /// Gives the command `call` with these words, such as `7 n1 get eventual key=cart`.
    ///
    /// # Errors
    ///
    /// If the call is malformed. Nothing changes then. Any other failure is a notice.
    pub fn call(&mut self, words: &str) -> Result<(), ActionRefused> {
        ApplicationCall::parse(words)?;

        let command = format!("call {words}");
        // If the tape is rewound, a call is like any other command: it starts a branch.
        if self.frame() < self.current_branch().length {
            return self.act(&command);
        }

        // `act` would copy the cluster in case of a refusal. A valid call is never refused, so it is appended to the
        // recorded commands instead, and `give_due_commands` carries it out.
        let input = Input { frame: self.frame(), command, waited: false };
        self.branches[self.branch].inputs.push(input);
        // A new command ends any seek or replay in progress, and outdates the commands that were saved for pins.
        self.destination = None;
        self.schedule_before_pins = None;
        self.give_due_commands();
        Ok(())
    }

    /// What the nodes have told the application. The next frame drops the notices that were not taken.
    pub fn take_notices(&mut self) -> Notices {
        Notices { now_us: self.world().now().0, notices: self.player.take_notices() }
    }

    /// Whether a condition of the lessons holds now, such as `ready`.
    ///
    /// # Errors
    ///
    /// If there is no such condition.
    pub fn holds(&self, condition: &str) -> Result<bool, ActionRefused> {
        self.player.stage().conditions().holds(condition)
    }
}
