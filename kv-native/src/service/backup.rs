//! Backups: the pages of a cluster, one after the other. The node keeps nothing between two calls, so any member can
//! continue a backup that another one has begun.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::backup::{Position, Progress};
use kv_core::format::backup::Part;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{NodeId, PartitionId};
use kv_core::primitives::codec;

use super::{Error, Service};
use crate::server::auth::new_key;

const NO_CREDENTIALS: &str = "passwords and tokens are left out, because the node could not confirm its users; after kv node --restore, begin with kv auth reset";

impl Service {
    /// The page at a position, or the first one. With `stale`, no quorum is needed, and the page may come with a
    /// description of what is left out.
    pub(crate) async fn backup(
        &self,
        position: Option<Position>,
        stale: bool,
    ) -> Result<(Progress, Option<String>), Error> {
        self.check_administrator()?;
        let Some(mut position) = position else { return self.first_page(stale).await };
        let shards = self.strong().shards()?.len() as u32;
        loop {
            match self.handle.request(position.request(stale)).await {
                Ok(reply) => {
                    let progress = position
                        .advance(reply, shards)
                        .ok_or_else(|| Error::unexpected(&position))?;
                    let is_pinned = matches!(progress.next, Some(Position::Pinned { .. }));
                    return Ok((progress, self.gap_at(&position, stale && !is_pinned).await?));
                }
                Err(error) => match (&position, self.gap_at(&position, stale).await?) {
                    (&Position::Begin(Part::Strong(shard)), gap @ Some(_)) => {
                        return Ok((Progress::without(shard, shards), gap));
                    }
                    _ => position = position.start_over(&error).ok_or(error)?,
                },
            }
        }
    }

    /// A position as text for clients.
    pub(crate) fn backup_cursor(&self, position: &Position) -> String {
        URL_SAFE_NO_PAD.encode(codec::encode(position)) + &self.position_mark()
    }

    /// Parses a text that [`Self::backup_cursor`] has made in this cluster.
    pub(crate) fn backup_position(&self, cursor: &str) -> Option<Position> {
        let bytes = URL_SAFE_NO_PAD.decode(self.without_mark(cursor)?).ok()?;
        codec::decode(&bytes).ok()
    }

    /// The first page has the hashes of passwords and the keys that sign tokens, so it needs confirmed users, like a
    /// token. A stale backup that cannot have them gets no passwords, and new keys.
    async fn first_page(&self, stale: bool) -> Result<(Progress, Option<String>), Error> {
        let is_confirmed = match self.users().confirm_administrator().await {
            Err(RequestError::Unavailable(_)) if stale => false,
            confirmed => confirmed.map(|()| true)?,
        };
        let view = self.view().await?;
        self.check_administrator()?;
        let (mut layout, mut gap) = (view.layout.ok_or(Unavailable::NotMember)?, None);
        if !is_confirmed {
            for user in Arc::make_mut(&mut layout.auth).users.values_mut() {
                user.key = new_key().map_err(Error::System)?;
                user.password = None;
                gap = Some(NO_CREDENTIALS.into());
            }
        }
        Ok((Progress::first(&layout, &view.choices), gap))
    }

    /// Describes what a stale backup must leave out of the part that begins here, because no replica can be reached.
    async fn gap_at(&self, position: &Position, stale: bool) -> Result<Option<String>, Error> {
        let (Position::Begin(part), true) = (position, stale) else { return Ok(None) };
        let view = self.view().await?;
        let (reachable, layout) = (view.reachable(), view.layout.ok_or(Unavailable::NotMember)?);
        let is_lost = |nodes: Vec<NodeId>| {
            !nodes.is_empty() && !nodes.iter().any(|node| reachable.contains(node))
        };
        Ok(match *part {
            Part::Strong(shard) => is_lost(layout.holders(shard).collect())
                .then(|| format!("shard {} of strong", shard.0)),
            Part::Causal(partition) => is_lost(layout.causal.replicas(partition).collect())
                .then(|| format!("shard {} of causal", layout.causal.shard_at(partition))),
            Part::Eventual => {
                let all = layout.ring.partitions();
                let lost = (0..all).filter(|it| is_lost(layout.readers(PartitionId(*it)))).count();
                (lost > 0).then(|| format!("{lost} of {all} partitions of eventual"))
            }
        })
    }
}
