//! Backups: the pages of a cluster, one after the other. The node keeps nothing between two calls, so any member can
//! continue a backup that another one has begun.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::backup::{Position, Progress};
use kv_core::codec;
use kv_core::model::error::Unavailable;

use super::{Error, Service};

impl Service {
    /// The page at a position, or the first one. With `stale`, no quorum is needed.
    pub(crate) async fn backup(
        &self,
        position: Option<Position>,
        stale: bool,
    ) -> Result<Progress, Error> {
        self.check_administrator()?;
        let Some(mut position) = position else {
            let view = self.view().await?;
            return Ok(Progress::first(&view.layout.ok_or(Unavailable::NotMember)?, &view.choices));
        };
        let shards = self.strong().shards()?.len() as u32;
        loop {
            match self.handle.request(position.request(stale)).await {
                Ok(reply) => {
                    return position
                        .advance(reply, shards)
                        .ok_or_else(|| Error::unexpected(&position));
                }
                Err(error) => position = position.start_over(&error).ok_or(error)?,
            }
        }
    }
}

/// A position as text for clients.
pub(crate) fn cursor_of(position: &Position) -> String {
    URL_SAFE_NO_PAD.encode(codec::encode(position))
}

/// Parses a text made by [`cursor_of`].
pub(crate) fn position_of(cursor: &str) -> Option<Position> {
    codec::decode(&URL_SAFE_NO_PAD.decode(cursor).ok()?).ok()
}
