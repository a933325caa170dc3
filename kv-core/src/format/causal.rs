//! The record in which a node keeps its progress in the `causal` keyspace across restarts.
//!
//! Every change of the causal shards or of the members begins a new *generation*. In each generation, a node copies the
//! partitions of its shard, and later removes those that it no longer replicates. The writes themselves are separate
//! records.
//!
//! A node stops serving `causal` if it finds damage on its disk, or if its data folder is *outdated*: the folder has
//! gone back in time, and has forgotten writes. With an outdated folder, the node also gives up its membership, and
//! waits until the cluster admits it again. In both cases, it takes part again only in a later generation.

use serde::{Deserialize, Serialize};

use crate::model::causality::{Seen, Span};
use crate::model::id::{ClusterId, Epoch, Generation};
use crate::model::request::causal::Cursor;

/// Stands for the epoch in `State::admission` once the node has given up its membership. Real epochs begin at 1.
const GIVEN_UP: Epoch = Epoch(0);

/// What a node stores about its own part in the `causal` keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The cluster, and the epoch of the layout that added this node to it. The record is valid only for this
    /// admission. See [`Self::is_loaded`] and [`Self::awaits_admission_to`] for two special values.
    pub(crate) admission: Option<(ClusterId, Epoch)>,
    /// The generation that the node works in.
    pub(crate) generation: Generation,
    /// The writes that the node has applied, for each partition.
    pub(crate) seen: Seen,
    /// The partitions of its shard that the node has kept from the last generation, or has copied.
    pub(crate) serving: Span,
    /// The last generation in which the node has removed the partitions of other shards.
    pub(crate) cleaned: Generation,
    /// The last generation in which the node has found damage, or had an outdated folder.
    pub(crate) damaged: Generation,
    /// After damage, the node *salvages* its store: page by page, it rewrites the writes that it can still read. This
    /// is where the next page begins, or `None` if no salvage is under way.
    pub(crate) salvage: Option<Cursor>,
}

impl State {
    /// Whether this is more than the default state, which a node holds until it has read its store.
    pub(crate) fn is_loaded(&self) -> bool {
        self.admission.is_some()
    }

    /// Records that the node has given up its membership, because its folder is outdated.
    pub(crate) fn give_up_membership(&mut self) {
        if let Some((_, epoch)) = &mut self.admission {
            *epoch = GIVEN_UP;
        }
    }

    /// Whether the node has given up its membership of this cluster, and has not taken part in it since.
    pub(crate) fn awaits_admission_to(&self, cluster: ClusterId) -> bool {
        self.admission == Some((cluster, GIVEN_UP))
    }
}
