//! The data for the web page's table of version vectors, for the key that a figure follows.
//!
//! The table has a row for each running owner's copy of the key, and for the context of each client that has an answer.
//! It has a column for each writer. A cell is the counter of that writer's latest write which the copy or client has
//! seen. The core identifies a writer by an *actor*, usually a data folder.
//!
//! A copy counts as having seen the writes whose counters were *pruned* from its vector, because its node remembers
//! them. The table marks these counters.

use kv_core::model::Keyspace;
use kv_core::model::causality::{Actor, CausalDot};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::settings::Setting;
use kv_core::model::version::Dot;
use serde::Serialize;
use tsify::Tsify;

use crate::run::copies::vectors::Pair;
use crate::run::{Client, Cluster, RunState, SMALL_CLUSTER_MAX};
use crate::scene::{Tone, Word};
use crate::words::{alternatives, joined, name, text};

/// A table with one column for each writer.
#[derive(Debug, Serialize, Tsify)]
pub struct Versions {
    /// The names of the writers. A strong key has only its revision.
    pub writers: Vec<String>,
    /// The copies, and then the clients.
    pub rows: Vec<VersionRow>,
    /// How many counters the vector of an eventual key keeps.
    pub threshold: Option<u64>,
    /// In a whole cluster, the longest vector of the eventual keys that were written last.
    pub longest: Option<LongestVector>,
}

/// The vector of one copy of any key.
#[derive(Debug, Serialize, Tsify)]
pub struct LongestVector {
    /// The key.
    pub key: String,
    /// The node that has the copy.
    pub node: u16,
    /// The latest write of each writer.
    pub pairs: Vec<SeenWrite>,
}

/// The vector of a copy, or the context of a client.
#[derive(Debug, Serialize, Tsify)]
pub struct VersionRow {
    /// The name of the node or the client.
    pub name: String,
    /// The values of a copy, or the word "context".
    pub value: Word,
    /// For each writer, the latest write that the copy or client has seen; 0 for none.
    pub counters: Vec<u64>,
    /// For each writer, whether the copy has seen that write, but its vector has no counter for it.
    pub pruned: Vec<bool>,
}

/// A write that a copy or a client has seen.
#[derive(Debug, Serialize, Tsify)]
pub struct SeenWrite {
    /// The name of the writer.
    pub writer: String,
    /// The number of the write among those of its writer.
    pub counter: u64,
    /// Whether the copy's vector has no counter for the writer.
    pub is_pruned: bool,
}

/// A copy or a client with the writes that it has seen. It becomes a row once all writers, the columns, are known.
struct RowDraft {
    name: String,
    value: Word,
    seen: Vec<SeenWrite>,
}

impl RowDraft {
    fn into_row(self, writers: &[String]) -> VersionRow {
        let mut row = VersionRow {
            name: self.name,
            value: self.value,
            counters: Vec::new(),
            pruned: Vec::new(),
        };
        for writer in writers {
            let writes = self.seen.iter().filter(|write| write.writer == *writer);
            let latest = writes.max_by_key(|write| write.counter);
            row.counters.push(latest.map_or(0, |write| write.counter));
            row.pruned.push(latest.is_some_and(|write| write.is_pruned));
        }
        row
    }
}

/// Builds the table.
pub(super) fn versions(run: &RunState<'_>) -> Versions {
    let cluster = run.cluster;

    // A large cluster may have too many owners to list.
    let running = cluster.shown_key_owners().into_iter().filter(|node| run.world.is_up(*node));
    let owners: Vec<u16> = running.take(SMALL_CLUSTER_MAX.into()).collect();
    let has_succeeded =
        |client: &&Client| client.answer_word().is_some_and(|word| word.tone != Tone::Failed);
    let clients: Vec<&Client> = run.clients.iter().filter(has_succeeded).collect();

    // A copy may have pruned any write that another row names.
    let in_copies = owners.iter().flat_map(|node| cluster.stored_vector(*node, cluster.key()));
    let in_contexts = clients.iter().flat_map(|client| eventual_context(client));
    let named_writes: Vec<Dot> = in_copies.chain(in_contexts).collect();

    let mut drafts = Vec::new();
    for node in owners {
        drafts.push(RowDraft {
            name: name(node),
            value: values_of_copy(cluster, node),
            seen: seen_by_node(cluster, node, &named_writes),
        });
    }
    for client in clients {
        drafts.push(RowDraft {
            name: client.name.clone(),
            value: Tone::Plain.word("context"),
            seen: seen_by_client(cluster, client),
        });
    }

    // Shorter names come first, so that n2 stands before n10.
    let mut writers: Vec<String> =
        drafts.iter().flat_map(|draft| &draft.seen).map(|write| write.writer.clone()).collect();
    writers.sort_by_key(|writer| (writer.len(), writer.clone()));
    writers.dedup();

    let rows = drafts.into_iter().map(|draft| draft.into_row(&writers)).collect();
    let is_eventual = cluster.setup.keyspace == Keyspace::Eventual;
    let threshold = is_eventual.then(|| run.sliders().setting_value(Setting::ClockThreshold));
    let longest = if is_eventual && cluster.is_whole() { longest_vector(cluster) } else { None };
    Versions { writers, rows, threshold, longest }
}

fn longest_vector(cluster: &Cluster) -> Option<LongestVector> {
    let vector = cluster.longest_recent_vector()?;
    let mut pairs: Vec<SeenWrite> =
        vector.pairs.into_iter().map(|pair| eventual_write(cluster, pair)).collect();
    pairs.sort_by_key(|pair| (pair.writer.len(), pair.writer.clone()));
    Some(LongestVector { key: text(&vector.key), node: vector.node, pairs })
}

/// The values of a copy: the siblings of one key, as in "eggs or tea", or else a list of keys with their values.
fn values_of_copy(cluster: &Cluster, node: u16) -> Word {
    // `joined` puts " + " between the values.
    let Word { text, tone } = joined(cluster.labelled_values(node));
    if cluster.setup.keys.len() > 1 {
        return tone.word(text.replace(" + ", ", "));
    }
    tone.word(alternatives(&text))
}

/// The writes that a node's copies of the shown keys have seen. A *dot* names one write by its actor and its counter.
///
/// An eventual copy is also asked about the `candidates`, which it may have pruned.
fn seen_by_node(cluster: &Cluster, node: u16, candidates: &[Dot]) -> Vec<SeenWrite> {
    let Cluster { world, setup, .. } = cluster;
    match setup.keyspace {
        Keyspace::Eventual => {
            let pairs = cluster.seen_pairs(node, cluster.key(), candidates);
            pairs.into_iter().map(|pair| eventual_write(cluster, pair)).collect()
        }
        Keyspace::Causal => {
            let mut seen = Vec::new();
            for key in &setup.keys {
                let Some(version) = world.causal_version(node, key.as_bytes()) else { continue };
                // A version has seen the writes that it depends on, and itself.
                let dots = version.context.writes.latest().chain([version.dot]);
                seen.extend(dots.map(|dot| causal_write(cluster, dot)));
            }
            seen
        }
        Keyspace::Strong => match world.strong_value(node, cluster.key()) {
            Some((written, _)) => vec![revision(written.0)],
            None => Vec::new(),
        },
    }
}

/// The writes that a client has seen, according to its latest answer.
fn seen_by_client(cluster: &Cluster, client: &Client) -> Vec<SeenWrite> {
    let Some(answer) = &client.answer else { return Vec::new() };
    let Some((_, Ok(reply))) = &answer.record.outcome else { return Vec::new() };

    match reply {
        Reply::Eventual(_) => {
            let write = |latest| eventual_write(cluster, Pair { latest, is_pruned: false });
            eventual_context(client).into_iter().map(write).collect()
        }
        Reply::Causal(_) => {
            let context = client.id.and_then(|id| cluster.world.causal_context(id));
            let dots = context.iter().flat_map(|context| context.writes.latest());
            dots.map(|dot| causal_write(cluster, dot)).collect()
        }
        Reply::Strong(StrongReply::Written { revision: written, .. }) => {
            vec![revision(written.0)]
        }
        Reply::Strong(StrongReply::Value { record: Some(record), .. }) => {
            vec![revision(record.revision.0)]
        }
        _ => Vec::new(),
    }
}

/// The writes in the context of a client's latest answer. Empty unless that came from `eventual`.
fn eventual_context(client: &Client) -> Vec<Dot> {
    let Some(answer) = &client.answer else { return Vec::new() };
    let Some((_, Ok(Reply::Eventual(reply)))) = &answer.record.outcome else { return Vec::new() };

    match reply {
        EventualReply::Read { context, .. } | EventualReply::Written { context, .. } => {
            context.latest().collect()
        }
        _ => Vec::new(),
    }
}

fn eventual_write(cluster: &Cluster, Pair { latest, is_pruned }: Pair) -> SeenWrite {
    SeenWrite { writer: cluster.writer_name(latest.actor), counter: latest.counter, is_pruned }
}

/// A write in `causal`, with a name for its writer: "n1" for the node's usual actor, "n1." and a number for a temporary
/// actor of that node, and "old replica" with the parts of the actor if no node writes as it any more.
///
/// After a start, a node may have lost writes of its usual actor. It then writes as a *temporary* actor, so that it
/// does not use their counters again.
fn causal_write(cluster: &Cluster, dot: CausalDot) -> SeenWrite {
    let usual = dot.actor.usual();
    let writes_as_actor = |node: &u16| {
        let id = cluster.world.node_id(*node);
        cluster.world.layout().is_some_and(|layout| layout.causal.actor(id) == Some(usual))
    };

    let Actor { generation, span, replica } = dot.actor;
    let writer = match cluster.nodes().find(writes_as_actor) {
        Some(node) if dot.actor == usual => name(node),
        Some(node) => format!("{}.{replica}", name(node)),
        None => format!("old replica {}.{}.{replica}", generation.0, span.start),
    };
    SeenWrite { writer, counter: dot.counter, is_pruned: false }
}

/// A strong key has no vector, so its revision takes the only column.
fn revision(number: u64) -> SeenWrite {
    SeenWrite { writer: "revision".into(), counter: number, is_pruned: false }
}
