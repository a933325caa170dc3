//! The data for the web page's table of version vectors, for the key that a figure follows.
//!
//! The table has a row for each running owner's copy of the key, and for the context of each client that has an answer.
//! It has a column for each writer. A cell is the counter of that writer's latest write which the copy or client has
//! seen. The core identifies a writer by an *actor*, usually a data folder, so this file also finds readable names for
//! actors, such as "n1", "n1.1" or "old n1".

use kv_core::model::Keyspace;
use kv_core::model::causality::{Actor, CausalDot};
use kv_core::model::id::{Incarnation, NodeId};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::ring::layout::Member;
use kv_core::model::settings::Setting;
use kv_core::model::version::Dot;
use serde::Serialize;
use tsify::Tsify;

use crate::run::{Client, Cluster, RunState, SMALL_CLUSTER_MAX, SliderDefinition};
use crate::scene::{Tone, Word};
use crate::words::{alternatives, joined, name};

/// A table with one column for each writer.
#[derive(Debug, Serialize, Tsify)]
pub struct Versions {
    /// The names of the writers. A strong key has only its revision.
    pub writers: Vec<String>,
    /// The copies, and then the clients.
    pub rows: Vec<VersionRow>,
    /// How many counters the vector of an eventual key keeps.
    pub threshold: Option<u64>,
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
}

/// A write that a copy or a client has seen.
struct SeenWrite {
    writer: String,
    counter: u64,
}

/// A copy or a client with the writes that it has seen. It becomes a row once all writers, the columns, are known.
struct RowDraft {
    name: String,
    value: Word,
    seen: Vec<SeenWrite>,
}

impl RowDraft {
    fn into_row(self, writers: &[String]) -> VersionRow {
        let latest = |writer: &String| {
            let writes = self.seen.iter().filter(|write| write.writer == *writer);
            writes.map(|write| write.counter).max().unwrap_or(0)
        };
        let counters = writers.iter().map(latest).collect();
        VersionRow { name: self.name, value: self.value, counters }
    }
}

/// Builds the table.
pub(super) fn versions(run: &RunState<'_>) -> Versions {
    let cluster = run.cluster;
    let mut drafts = Vec::new();

    // A large cluster may have too many owners to list.
    let running = cluster.shown_key_owners().into_iter().filter(|node| run.world.is_up(*node));
    for node in running.take(SMALL_CLUSTER_MAX.into()) {
        drafts.push(RowDraft {
            name: name(node),
            value: values_of_copy(cluster, node),
            seen: seen_by_node(cluster, node),
        });
    }
    for client in run.clients.iter() {
        let has_succeeded = client.answer_word().is_some_and(|word| word.tone != Tone::Failed);
        if has_succeeded {
            drafts.push(RowDraft {
                name: client.name.clone(),
                value: Tone::Plain.word("context"),
                seen: seen_by_client(cluster, client),
            });
        }
    }

    // Shorter names come first, so that n2 stands before n10.
    let mut writers: Vec<String> =
        drafts.iter().flat_map(|draft| &draft.seen).map(|write| write.writer.clone()).collect();
    writers.sort_by_key(|writer| (writer.len(), writer.clone()));
    writers.dedup();

    let rows = drafts.into_iter().map(|draft| draft.into_row(&writers)).collect();
    Versions { writers, rows, threshold: threshold(run) }
}

/// The setting that limits the counters in a vector. `None` outside of `eventual`.
fn threshold(run: &RunState<'_>) -> Option<u64> {
    if run.cluster.setup.keyspace != Keyspace::Eventual {
        return None;
    }

    let slider = SliderDefinition::named(Setting::ClockThreshold.spec().name).ok()?;
    Some(run.sliders().value(slider))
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
fn seen_by_node(cluster: &Cluster, node: u16) -> Vec<SeenWrite> {
    let Cluster { world, setup, .. } = cluster;
    match setup.keyspace {
        Keyspace::Eventual => {
            let Some(object) = world.object(node, cluster.key()) else { return Vec::new() };
            let dots = object
                .clock()
                .entries()
                .map(|(actor, entry)| Dot { actor, counter: entry.counter });
            dots.map(|dot| eventual_write(cluster, dot)).collect()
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
        Reply::Eventual(
            EventualReply::Read { context, .. } | EventualReply::Written { context, .. },
        ) => context.latest().map(|dot| eventual_write(cluster, dot)).collect(),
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

fn eventual_write(cluster: &Cluster, dot: Dot) -> SeenWrite {
    SeenWrite { writer: writer_name(cluster, dot.actor), counter: dot.counter }
}

/// The name of the node that writes, or once wrote, as this actor in `eventual`.
pub(super) fn writer_name(cluster: &Cluster, actor: Incarnation) -> String {
    let Some(layout) = cluster.world.layout() else { return former_writer(cluster, actor) };
    if let Some(member) = layout.members.values().find(|member| member.incarnation == actor) {
        return member.name.clone();
    }

    // Each actor has its own counters, so a further actor of a member gets a number, as in "n1.1".
    for (id, member) in &layout.members {
        let actors = further_actors(cluster, *id, member);
        if let Some(position) = actors.iter().position(|further| *further == actor) {
            return format!("{}.{}", member.name, position + 1);
        }
    }
    former_writer(cluster, actor)
}

/// The actors other than its incarnation as which a member's present data folder has written, oldest first.
///
/// A node writes as a provisional actor after a start, and as a new actor after it has lost or given away a partition.
/// The layout lists neither, so they are found in the answers to writes.
fn further_actors(cluster: &Cluster, id: NodeId, member: &Member) -> Vec<Incarnation> {
    let mut actors = Vec::new();
    for record in cluster.world.operations() {
        let Some((_, Ok(Reply::Eventual(reply)))) = &record.outcome else { continue };
        let EventualReply::Written { dot, receipt, .. } = reply else { continue };

        // A write from before the member's admission came from an earlier folder of the same node.
        let is_from_folder = receipt.coordinator == id && receipt.epoch >= member.since;
        if is_from_folder && dot.actor != member.incarnation && !actors.contains(&dot.actor) {
            actors.push(dot.actor);
        }
    }
    actors
}

/// The name for a writer whose data folder is gone, such as "old n1". The layout no longer lists it, so its node
/// is found in the answers to earlier writes, which name both the actor and the coordinating node.
fn former_writer(cluster: &Cluster, writer: Incarnation) -> String {
    for node in cluster.nodes() {
        // The actors as which this node has written, oldest first.
        let mut actors = Vec::new();
        for record in cluster.world.operations() {
            if let Some((_, Ok(Reply::Eventual(reply)))) = &record.outcome
                && let EventualReply::Written { dot, receipt, .. } = reply
                && cluster.world.index_of(receipt.coordinator) == Some(node)
                && !actors.contains(&dot.actor)
            {
                actors.push(dot.actor);
            }
        }

        // A node gets a new actor with each new disk.
        match actors.iter().position(|actor| *actor == writer) {
            Some(0) => return format!("old {}", name(node)),
            Some(earlier) => return format!("old {} (disk {})", name(node), earlier + 1),
            None => {}
        }
    }

    // No answer names the actor, so the beginning of its id has to do.
    let id: String = writer.to_string().chars().take(4).collect();
    format!("old server {id}")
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
    SeenWrite { writer, counter: dot.counter }
}

/// A strong key has no vector, so its revision takes the only column.
fn revision(number: u64) -> SeenWrite {
    SeenWrite { writer: "revision".into(), counter: number }
}
