//! Builds the [`Picture`] that the web page draws in each frame: the servers with their values, roles and notes, the
//! clients, the messages, and the links that are cut or slow.
//!
//! A figure of the book follows a few *shown keys*, and its script asks for [`Extra`]s, such as election timers. The
//! playground instead shows the *whole* cluster under steady traffic. A cluster of more than [`SMALL_CLUSTER_MAX`]
//! nodes is drawn with less detail.

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::raft::{GroupView, RaftRole};
use kv_sim::OperationRecord;

use super::measure::measure;
use super::receipt::device;
use super::slots;
use crate::run::answer_anomalies::is_read;
use crate::run::faults::badges;
use crate::run::{AttackProgress, Cluster, Extra, Holdings, RunState, SMALL_CLUSTER_MAX};
use crate::scene::{Picture, Server, State, Stats, Tone, Word};
use crate::words::{count, name, names, span};

/// The most cut links that are drawn, and also the most links with a label. All links of a small cluster fit.
const CUTS_MAX: usize = (SMALL_CLUSTER_MAX * SMALL_CLUSTER_MAX) as usize;
/// The value of an election timer that is completely full. What is left of a timer is given in thousandths.
const FULL_TIMER: u64 = 1_000;

/// How a node stands among the others.
struct Relations<'a> {
    /// Whether the node owns the key that is shown.
    owns: bool,
    suspected_by: &'a [u16],
    /// How many links from the node to others are cut.
    cut_links: usize,
}

pub(crate) fn picture(run: &RunState<'_>) -> Picture {
    let RunState { cluster, world, clients, messages, .. } = *run;
    let mut cuts = cluster.cuts();
    let owners = cluster.shown_key_owners();
    let servers = servers(run, &owners, &cuts);

    // Of too many cuts, only those are drawn that lie between owners and the nodes of clients.
    if cuts.len() > CUTS_MAX {
        let matters = |node: &u16| {
            owners.contains(node) || clients.iter().any(|client| client.node() == *node)
        };
        cuts.retain(|(from, to)| matters(from) && matters(to));
        cuts.truncate(CUTS_MAX);
    }

    Picture {
        servers,
        has_keys: !cluster.key().is_empty(),
        clients: clients
            .iter()
            .enumerate()
            .map(|(index, client)| device(run, index, client))
            .collect(),
        messages: messages.flights(world),
        traffic: messages.flow.dots(world),
        shards: shards(cluster),
        cuts,
        tuned: tuned_links(cluster),
        written: latest_quorum(run, |record| !is_read(record)),
        read: latest_quorum(run, is_read),
        figures: figures(run),
        distances: cluster.setup.regions.distances(),
    }
}

/// The nodes that answered the latest read or write, as `is_of_kind` selects. Empty unless quorums are drawn.
fn latest_quorum(run: &RunState<'_>, is_of_kind: fn(&OperationRecord) -> bool) -> Vec<u16> {
    if !run.cluster.has(Extra::Quorums) {
        return Vec::new();
    }

    let latest = run
        .clients
        .iter()
        .filter_map(|client| client.answer.as_ref())
        .filter(|answer| is_of_kind(&answer.record))
        .max_by_key(|answer| answer.record.number);
    latest.map_or_else(Vec::new, |answer| answer.quorum.clone())
}

/// The numbers above the picture: what the clients have achieved, what is measured, and how far an attack has come.
fn figures(run: &RunState<'_>) -> Vec<Word> {
    let mut figures = Vec::new();
    // A *tally* compares what clients were promised, such as their count, with what the nodes hold. It gets the colour
    // of a success (`New`) if the promise holds, and otherwise that of a stale value (`Old`).
    for tally in run.purposes.tallies(run.cluster) {
        let tone = if tally.is_intact() { Tone::New } else { Tone::Old };
        figures.push(tone.word(tally.summary()));
    }

    if let Some(quantity) = &run.cluster.setup.quantity
        && let Ok(measurement) = measure(run, quantity)
    {
        figures.push(Tone::Plain.word(measurement.text));
    }

    if let Some(AttackProgress { survived, runs }) = run.attacks {
        figures.push(Tone::Plain.word(format!("{survived} of {runs} attacks survived")));
    }
    figures
}

/// The links that have their own latency or loss, as the page takes them: sender, receiver and label.
fn tuned_links(cluster: &Cluster) -> Vec<(u16, u16, String)> {
    cluster
        .links()
        .filter_map(|(from, to)| link_label(cluster, from, to).map(|label| (from, to, label)))
        .take(CUTS_MAX)
        .collect()
}

/// Describes the latency and loss of a link. `None` if the link has none of its own.
fn link_label(cluster: &Cluster, from: u16, to: u16) -> Option<String> {
    let link = cluster.world.link_config(from, to)?;

    // The distance between two regions is drawn once, and not on each of their links.
    let distance = cluster.setup.regions.between(from, to);
    let is_regional_default =
        distance == Some(link.latency_max) && link.loss == cluster.world.network().loss;
    if is_regional_default {
        return None;
    }

    let latency = span(Micros((link.latency_min.0 + link.latency_max.0) / 2));
    let percent_lost = 100 * u64::from(link.loss.numerator) / u64::from(link.loss.denominator);
    Some(if percent_lost == 0 { latency } else { format!("{latency}, {percent_lost} % lost") })
}

fn servers(run: &RunState<'_>, owners: &[u16], cuts: &[(u16, u16)]) -> Vec<Server> {
    let cluster = run.cluster;
    let shows_suspicions = cluster.has(Extra::Heartbeats) || cluster.has(Extra::Suspicions);
    let suspicions = if shows_suspicions { cluster.suspicions() } else { BTreeMap::new() };
    let requests = slots::of_requests(run);

    let mut servers = Vec::with_capacity(cluster.nodes().len());
    for node in cluster.nodes() {
        let relations = Relations {
            owns: owners.contains(&node),
            suspected_by: suspicions.get(&node).map(Vec::as_slice).unwrap_or_default(),
            cut_links: cuts.iter().filter(|(from, _)| *from == node).count(),
        };
        let mut server = server(run, node, &relations);

        // *Slots* are the boxes on a server that fill up as a quorum answers. The call above has set those of a Raft
        // vote or entry. A server without these shows the slots of the request that it coordinates.
        if server.slots.is_none() && server.state == State::Up {
            let request = requests.iter().find(|request| request.coordinator == node);
            server.slots = request.map(|request| request.slots.clone());
        }
        servers.push(server);
    }
    servers
}

/// How one node is drawn. `group` below is its replica in the Raft group of the shown key, if it has one.
fn server(run: &RunState<'_>, node: u16, relations: &Relations<'_>) -> Server {
    let cluster = run.cluster;
    let state = cluster.state(node);
    let group = cluster.group_view(node);
    let is_small = cluster.world.nodes() <= SMALL_CLUSTER_MAX;

    // A large cluster does not draw all cuts, so a badge marks a node that has lost half of its links.
    let mut badges = badges(cluster, node);
    let has_lost_half_its_links = 2 * relations.cut_links >= cluster.nodes().len();
    if !is_small && has_lost_half_its_links {
        badges.push("cut off".into());
    }

    // A candidate has slots for its votes, and a leader for the copies of its last entry. Under steady writes, a
    // leader's slots would only flicker. So the playground shows only votes, and a figure about a busy key no slots.
    let is_candidate = group.as_ref().is_some_and(|group| group.role == RaftRole::Candidate);
    let shows_slots = if cluster.is_whole() { is_candidate } else { !cluster.is_shown_key_busy() };
    let slots = if shows_slots { group.as_ref().and_then(slots::of_replica) } else { None };

    let is_running = matches!(state, State::Up | State::Frozen);
    // The voters that have refused a candidate matter more than any other note.
    let refusals = if is_candidate { run.refusals(node) } else { Vec::new() };
    let note = if !is_running {
        None
    } else if refusals.is_empty() {
        note(cluster, node, group.as_ref(), relations.suspected_by)
    } else {
        Some(format!("refused by {}", names(&refusals)))
    };

    // In a large cluster, a stopped node that is no owner is drawn without its values.
    let is_detailed = relations.owns || is_running || is_small;
    let Holdings { applied, proposed } =
        if is_detailed { run.disks.holdings(cluster, node) } else { Holdings::default() };

    Server {
        name: name(node),
        zone: cluster.setup.regions.of(node).unwrap_or_else(|| cluster.world.zone(node)).into(),
        state,
        owns: relations.owns,
        // The page draws each value as a small label, a *chip*.
        chips: applied,
        proposed,
        term: group.as_ref().map(|group| group.term.0),
        slots,
        note: note.unwrap_or_default(),
        badges,
        leads: group.as_ref().is_some_and(|group| group.role == RaftRole::Leader),
        timer: group.as_ref().and_then(|group| election_timer(cluster, node, group)),
        stats: if cluster.is_whole() { Some(stats(run, node)) } else { None },
    }
}

/// How much of the longest possible election timeout a node has left, if elections are drawn.
fn election_timer(cluster: &Cluster, node: u16, group: &GroupView) -> Option<u64> {
    if !cluster.has(Extra::Elections) {
        return None;
    }

    // A node draws each timeout at random, up to twice the setting.
    let longest = 2 * cluster.world.node(node)?.settings().span(Setting::ElectionTimeoutMs).0;
    let left = cluster.time_left(node, group)?.0;
    Some((left * FULL_TIMER / longest).min(FULL_TIMER))
}

/// The numbers on a server in the playground.
fn stats(run: &RunState<'_>, node: u16) -> Stats {
    let counts = run.inventory.key_counts(node);
    let mut hints = 0;
    if let Some(running) = run.world.node(node) {
        for (_, writes) in running.inspect().hints() {
            hints += writes;
        }
    }

    Stats { keys: counts.keys, behind: counts.behind, hints, load: run.messages.flow.load(node) }
}

/// The servers of each shard of `causal`, if the whole cluster is shown.
fn shards(cluster: &Cluster) -> Vec<Vec<u16>> {
    if !cluster.is_whole() || cluster.setup.keyspace != Keyspace::Causal {
        return Vec::new();
    }
    let Some(layout) = cluster.layout() else { return Vec::new() };

    let mut shards = Vec::new();
    for shard in &layout.causal.shards {
        let members = Vec::from_iter(shard.iter().copied());
        shards.push(cluster.indices(&members));
    }
    shards
}

/// The few words below a running server. There is room for one note only, so the first that applies is chosen.
fn note(
    cluster: &Cluster,
    node: u16,
    group: Option<&GroupView>,
    suspected_by: &[u16],
) -> Option<String> {
    if let Some(role) = role_note(cluster, node, group) {
        return Some(role.into());
    }
    if let Some(note) = data_note(cluster, node) {
        return Some(note);
    }
    cluster.setup.extras.iter().find_map(|extra| extra_note(cluster, node, *extra, suspected_by))
}

/// The node's part in its Raft group or in the cluster, unless it is an ordinary member.
fn role_note(cluster: &Cluster, node: u16, group: Option<&GroupView>) -> Option<&'static str> {
    let shows_elections = cluster.has(Extra::Elections);
    match group.map(|group| group.role) {
        Some(RaftRole::Leader) => return Some("leader"),
        Some(RaftRole::Candidate) => return Some("candidate"),
        Some(RaftRole::PreCandidate) if shows_elections => return Some("pre-candidate"),
        Some(RaftRole::Learner) => return Some("learner"),
        _ => {}
    }

    let id = cluster.world.node_id(node);
    let layout = cluster.world.node(node)?.layout();
    let Some(member) = layout.and_then(|layout| layout.members.get(&id)) else {
        return Some("joining");
    };

    let is_outside_group = group.is_none() && cluster.shown_group_id().is_some();
    if member.leaving {
        Some("leaving")
    } else if is_outside_group && shows_elections {
        Some("no vote")
    } else if cluster.is_outside_shards(id) {
        Some("in no shard")
    } else {
        None
    }
}

/// What the values on a server do not show: a tombstone, siblings, or causal writes that are held back.
fn data_note(cluster: &Cluster, node: u16) -> Option<String> {
    let running = cluster.world.node(node)?;
    if cluster.has_tombstone(node) {
        return Some("tombstone".into());
    }

    // Siblings are concurrent values of one key. Without this note, they would look like the items of one list.
    let siblings = cluster.values_of_key(node, cluster.key()).len();
    if siblings > 1 && !cluster.is_whole() {
        return Some(count(siblings as u64, "sibling"));
    }

    let held = running.inspect().causal_held();
    if held > 0 && cluster.setup.keyspace == Keyspace::Causal {
        return Some(format!("{} held back", count(held as u64, "write")));
    }
    None
}

/// Whether a node has a copy of the shown key that it must hand to the owners. The core lists no such hints.
fn is_stand_in(cluster: &Cluster, node: u16) -> bool {
    let is_moving = cluster.layout().is_none_or(|layout| !layout.is_settled());
    !is_moving
        && !cluster.shown_key_owners().contains(&node)
        && !cluster.values_of_key(node, cluster.key()).is_empty()
}

/// What one of the extras that the script has asked for says about a node.
fn extra_note(cluster: &Cluster, node: u16, extra: Extra, suspected_by: &[u16]) -> Option<String> {
    let running = cluster.world.node(node)?;
    match extra {
        // A suspicion is the opinion of some servers, and no fact, so the note says whose it is.
        Extra::Heartbeats | Extra::Suspicions if !suspected_by.is_empty() => match suspected_by {
            [only] => Some(format!("suspected by {}", name(*only))),
            several => Some(format!("suspected by {}", several.len())),
        },
        Extra::Heartbeats if cluster.world.is_paused(node) => {
            let id = cluster.world.node_id(node);
            let rows = cluster.all_gossip_rows().filter(|row| row.node == id);
            let silence = rows.map(|row| row.silent).max()?;
            Some(format!("silent for {}", span(silence)))
        }
        Extra::Hints if cluster.setup.keyspace == Keyspace::Eventual => {
            // A hint is a write that this node keeps for an owner that it could not reach.
            let (owner_ids, hints_per_owner): (Vec<_>, Vec<u64>) =
                running.inspect().hints().into_iter().unzip();
            if hints_per_owner.is_empty() {
                return is_stand_in(cluster, node).then(|| "hint for the owners".into());
            }

            let hints = count(hints_per_owner.iter().sum(), "hint");
            let owners = cluster.indices(&owner_ids);
            Some(if owners.len() == 1 { format!("{hints} for {}", names(&owners)) } else { hints })
        }
        // A figure about anti-entropy says how many keys each node owns.
        Extra::Comparisons => Some(count(cluster.world.view(node)?.repairs.owned_keys, "key")),
        _ => None,
    }
}
