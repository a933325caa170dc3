//! Reads a backup of the whole cluster, one *page* for each call of the client.
//!
//! The first page describes the cluster and its users. The data follows in *parts*: each shard of `strong` and of
//! `causal`, and all of `eventual`. A shard is *pinned* when its part begins, so that all its pages show the same
//! state. Each page comes with the *position* of the next one, which the client sends back as a *cursor*. The node
//! keeps nothing between two calls, so any member can continue a backup that another one has begun.
//!
//! A *stale* backup is for a cluster that has lost its quorums. It reads whichever replicas it can reach, and says what
//! it had to leave out.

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

/// What a stale backup reports as missing if its first page has no credentials.
const NO_CREDENTIALS: &str = "passwords and tokens are left out, because the node could not confirm its users; after kv node --restore, begin with kv auth reset";

/// The result of reading one page, and a description of what a stale backup had to leave out of it.
type PageAndMissing = (Progress, Option<String>);

impl Service {
    /// Reads the page at a position, or the first one.
    ///
    /// With `stale`, no quorum is needed, and parts that cannot be reached are left out.
    pub(crate) async fn backup(
        &self,
        position: Option<Position>,
        stale: bool,
    ) -> Result<PageAndMissing, Error> {
        self.check_administrator()?;
        let Some(mut position) = position else { return self.first_page(stale).await };

        let shard_count = self.strong().shards()?.len() as u32;

        // The loop repeats only if the pinned state of a shard is lost. That shard then starts over.
        loop {
            let error = match self.handle.request(position.request(stale)).await {
                Ok(reply) => {
                    let progress = position
                        .advance(reply, shard_count)
                        .ok_or_else(|| Error::unexpected(&position))?;
                    let is_pinned = matches!(progress.next, Some(Position::Pinned { .. }));
                    // A shard that could be pinned has a reachable replica, so none of it is missing.
                    let missing_parts = if stale && !is_pinned {
                        self.missing_parts_at(&position).await?
                    } else {
                        None
                    };
                    return Ok((progress, missing_parts));
                }
                Err(error) => error,
            };

            // A stale backup skips a shard of `strong` that has no reachable replica.
            let missing_parts = if stale { self.missing_parts_at(&position).await? } else { None };
            if let Position::Begin(Part::Strong(shard)) = position
                && missing_parts.is_some()
            {
                return Ok((Progress::without(shard, shard_count), missing_parts));
            }

            // If the shard's pinned state is lost, go back to its beginning. Any other error ends the call.
            position = position.start_over(&error).ok_or(error)?;
        }
    }

    /// A position as text for clients. The text ends with a mark of this cluster, so that other clusters refuse it. The
    /// mark is left out while the cluster may have members of a release that cannot read it.
    pub(crate) fn backup_cursor(&self, position: &Position) -> String {
        URL_SAFE_NO_PAD.encode(codec::encode(position)) + &self.cluster_mark()
    }

    /// Parses a text that [`Self::backup_cursor`] has made in this cluster.
    pub(crate) fn backup_position(&self, cursor: &str) -> Option<Position> {
        let bytes = URL_SAFE_NO_PAD.decode(self.without_mark(cursor)?).ok()?;
        codec::decode(&bytes).ok()
    }

    /// Reads the first page, which has the hashes of passwords and the keys that sign tokens.
    ///
    /// The node must first confirm that its users are up to date. If it cannot, its copy may have revoked passwords and
    /// keys, which a restore would make valid again. So a stale backup then gets no passwords, and new keys.
    async fn first_page(&self, stale: bool) -> Result<PageAndMissing, Error> {
        let is_confirmed = match self.users().confirm_administrator().await {
            Ok(()) => true,
            Err(RequestError::Unavailable(_)) if stale => false,
            Err(error) => return Err(error.into()),
        };

        let view = self.view().await?;
        // The caller may have lost its rights in the meantime, and this page holds secrets.
        self.check_administrator()?;
        let mut layout = view.layout.ok_or(Unavailable::NotMember)?;

        let mut missing_parts = None;
        if !is_confirmed {
            for user in Arc::make_mut(&mut layout.auth).users.values_mut() {
                user.key = new_key().map_err(Error::System)?;
                user.password = None;
                missing_parts = Some(NO_CREDENTIALS.into());
            }
        }
        Ok((Progress::first(&layout, &view.choices), missing_parts))
    }

    /// Describes what a stale backup must leave out of the part that begins here, because no replica can be reached.
    /// `None` if nothing is missing, or if the position is in the middle of a part.
    async fn missing_parts_at(&self, position: &Position) -> Result<Option<String>, Error> {
        let Position::Begin(part) = position else { return Ok(None) };

        let view = self.view().await?;
        let reachable = view.reachable();
        let layout = view.layout.ok_or(Unavailable::NotMember)?;
        let is_unreachable = |nodes: Vec<NodeId>| {
            !nodes.is_empty() && !nodes.iter().any(|node| reachable.contains(node))
        };

        Ok(match *part {
            Part::Strong(shard) if is_unreachable(layout.holders(shard).collect()) => {
                Some(format!("shard {} of strong", shard.0))
            }
            Part::Causal(partition)
                if is_unreachable(layout.causal.replicas(partition).collect()) =>
            {
                Some(format!("shard {} of causal", layout.causal.shard_at(partition)))
            }
            Part::Strong(_) | Part::Causal(_) => None,
            Part::Eventual => {
                let partitions = layout.ring.partitions();
                let readers =
                    (0..partitions).map(|partition| layout.readers(PartitionId(partition)));
                let unreachable =
                    readers.map(is_unreachable).filter(|is_unreachable| *is_unreachable).count();
                (unreachable > 0)
                    .then(|| format!("{unreachable} of {partitions} partitions of eventual"))
            }
        })
    }
}
