//! The command `encoded`, which can stand for any action. It serves those that have no exact command of their own, such
//! as a put of bytes that are not text. Its argument is the action as a share link stores it, in base64url.

use alloc::format;
use alloc::string::String;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::primitives::codec;

use crate::testbed::action::Action;
use crate::testbed::config::ActionRefused;

impl Action {
    /// A command that gives this action again, but that people cannot read. Prefer [`Self::command`].
    #[must_use]
    pub fn encoded_command(&self) -> String {
        format!("encoded {}", URL_SAFE_NO_PAD.encode(codec::encode(self)))
    }
}

/// Parses the argument of `encoded`.
pub(super) fn parse(text: &str) -> Result<Action, ActionRefused> {
    let damaged = || ActionRefused("the encoded action is damaged; copy the line again".into());
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| damaged())?;
    codec::decode(&bytes).map_err(|_| damaged())
}
