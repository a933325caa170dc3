//! Compares the facts of each kind of claim with the run. No `match` here has a wildcard for a kind.

use kv_core::model::Keyspace;
use kv_core::model::event::EventKind;
use kv_core::model::id::{Index, NodeId};
use kv_core::model::message::raft::Payload;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::settings::Setting;
use kv_core::raft::{Group, RaftEvent, RaftRole};
use kv_sim::{Action, OperationRecord, World};
use kv_stage::Tape;
use kv_stage::claim::{Change, Claim, Event, Told, Violation};
use kv_stage::scene::Picture;

use super::{answer, tallies, values};

/// The run in the frame in which a claim is made.
pub(super) struct Moment<'a> {
    tape: &'a Tape,
    world: &'a World,
    picture: Picture,
    keyspace: Keyspace,
    key: String,
    /// The number of actions before this frame.
    earlier_actions: usize,
    /// The number of events before this frame.
    earlier_events: u64,
}

impl<'a> Moment<'a> {
    pub(super) fn new(tape: &'a Tape, earlier_actions: usize, earlier_events: u64) -> Self {
        let overview = tape.overview();
        let picture = tape.scene().picture;
        let keyspace = match overview.keyspace {
            "strong" => Keyspace::Strong,
            "causal" => Keyspace::Causal,
            _ => Keyspace::Eventual,
        };
        Self {
            tape,
            world: tape.world(),
            picture,
            keyspace,
            key: overview.key,
            earlier_actions,
            earlier_events,
        }
    }

    pub(super) fn bears_out(&self, claim: &Claim) -> bool {
        let Self { world, picture, .. } = self;
        let client =
            |name: &str| picture.clients.iter().find(|client| client.name == name).unwrap();
        match claim {
            Claim::Servers(nodes, change) => {
                nodes.iter().all(|node| self.has_changed(*node, *change))
            }
            &Claim::Cable { ends: (a, b), is_cut, is_one_way } => {
                world.is_cut(a, b) == is_cut && (is_one_way || world.is_cut(b, a) == is_cut)
            }
            Claim::Split(side) => side
                .iter()
                .all(|a| self.nodes(|b| !world.is_cut(*a, b)).iter().all(|b| side.contains(b))),
            Claim::Healed => self.actions().any(|action| *action == Action::Heal),
            Claim::Fault(node, label) => {
                picture.servers[usize::from(*node)].badges.iter().any(|badge| badge == label)
            }
            Claim::Setting { label, value } => {
                self.tape.overview().sliders.iter().any(|slider| {
                    slider.label == *label && slider.values[slider.position].1 == *value
                })
            }
            Claim::ChangeFailed(error) => world.operator_errors().last() == Some(error),
            Claim::Moved { moved, keys } => self.moved_keys() == Some((*moved, *keys)),
            Claim::Shardless(nodes) => {
                let shards = &world.layout().unwrap().causal.shards;
                let is_in_shard =
                    |node| shards.iter().any(|shard| shard.contains(&world.node_id(node)));
                !nodes.iter().copied().any(is_in_shard)
            }
            &Claim::News { origin, heartbeat, informed, .. } => {
                let knows = |node| {
                    world.node(node).is_some_and(|running| {
                        let mut table = running.inspect().gossip_table(world.now());
                        table.any(|row| {
                            row.node == world.node_id(origin) && row.version >= heartbeat
                        })
                    })
                };
                // A server that has crashed since has forgotten the news. The origin knew it from the start, even if it
                // has restarted, and counts its heartbeats anew.
                let may_have_known = |node| knows(node) || !world.is_up(node) || node == origin;
                self.nodes(may_have_known).len() as u64 >= informed
                    && self.nodes(knows).len() as u64 <= informed
            }
            Claim::ClientFrozen(name, is_frozen) => client(name).frozen == *is_frozen,
            Claim::ClientCut(name, is_cut) => client(name).cut_off == *is_cut,
            Claim::Answered { client, operation, told } => {
                self.was_told(self.record(client, *operation), told)
            }
            Claim::Waiting { client: name, operation } => {
                self.record(name, *operation).outcome.is_none() || client(name).message.is_some()
            }
            Claim::Reported(node, event) => world
                .trace_since(self.earlier_events)
                .any(|traced| traced.node == *node && is_event(world, &traced.event.kind, *event)),
            Claim::Committed { node, value, index } => self.has_committed(*node, *index, value),
            Claim::NeverCommitted(value) => self
                .nodes(|node| (1..100).any(|index| self.has_committed(node, index, value)))
                .is_empty(),
            Claim::Copies(groups) => self.has_copies(groups),
            Claim::Leaders(leaders) => {
                let views =
                    (0..world.nodes()).filter_map(|node| Some((node, self.replica(node)?.view())));
                views
                    .filter(|(_, view)| view.role == RaftRole::Leader)
                    .map(|(node, view)| (node, view.term.0))
                    .eq(leaders.clone())
            }
            Claim::Refused { candidate, voters } => {
                let Some(view) = self.replica(*candidate).map(|group| group.view()) else {
                    return false;
                };
                let has_refused = |voter: &u16| {
                    self.replica(*voter).is_none_or(|group| !view.votes.contains(&group.view().me))
                };
                view.role == RaftRole::Candidate && voters.iter().all(has_refused)
            }
            Claim::Owners(key, nodes) => world.replicas(self.keyspace, key.as_bytes()) == *nodes,
            Claim::Suspects(nodes) => self.suspects() == *nodes,
            Claim::Withheld(node, writes) => world.causal_held(*node) as u64 == *writes,
            Claim::Lookup { node, key, in_memory, found, in_vain, tables } => {
                self.lookup(*node, key) == (*in_memory, *found, *in_vain, *tables)
                    && (*in_memory || *found > 0) == world.object(*node, key.as_bytes()).is_some()
            }
            Claim::Tally(tally) => {
                tallies::adds_up(world, tally, &|node, key| self.stored(node, key))
            }
            Claim::Broken(violation) => self.is_broken(violation),
        }
    }

    /// Whether two claims tell, in the right order, that a cable changed and changed back within this frame.
    pub(super) fn was_undone(&self, claim: &Claim, later: &Claim) -> bool {
        let &Claim::Cable { ends: (from, to), is_cut, is_one_way: true } = claim else {
            return false;
        };
        let cut = Action::Cut { from, to };
        let repair = Action::Reconnect { from, to };
        let (first, second) = if is_cut { (cut, repair) } else { (repair, cut) };
        *later == Claim::Cable { ends: (from, to), is_cut: !is_cut, is_one_way: true }
            && self.actions().skip_while(|action| **action != first).any(|action| *action == second)
    }

    fn has_copies(&self, groups: &[(Vec<u16>, Vec<String>)]) -> bool {
        let Self { world, picture, .. } = self;
        (0..world.nodes()).all(|node| {
            let said = groups
                .iter()
                .find(|(nodes, _)| nodes.contains(&node))
                .map_or(&[][..], |(_, values)| values);
            let drawn = picture.servers[usize::from(node)].chips.len();
            said.len() == if world.is_up(node) { drawn } else { 0 }
                && self
                    .stored(node, &self.key)
                    .iter()
                    .all(|value| said.iter().any(|short| is_short_for(short, value)))
        })
    }

    /// Whether the memtable has a key, and how many tables have it, let it pass in vain, and exist.
    fn lookup(&self, node: u16, key: &str) -> (bool, u64, u64, u64) {
        let running = self.world.node(node).unwrap();
        let disk = self.world.disk(node).unwrap();
        let store = running.store();
        let key = running.inspect().store_key(self.keyspace, key.as_bytes()).unwrap();
        let probes = disk.inspect(|disk| store.probe(&key, disk));
        let passing = probes.iter().filter(|probe| {
            probe.in_range
                && probe
                    .positions
                    .iter()
                    .all(|bit| probe.bits[*bit as usize / 8] & (1 << (bit % 8)) != 0)
        });
        let found = probes.iter().filter(|probe| probe.has_key).count() as u64;
        let tables = store.view().levels.iter().map(|level| level.tables.len() as u64).sum();
        (store.is_in_memory(&key), found, passing.count() as u64 - found, tables)
    }

    /// How many of the keys on the running servers have other owners than before the latest change, and all keys.
    fn moved_keys(&self) -> Option<(u64, u64)> {
        let mut run = self.world.run();
        let is_change = |action: &Action| match action {
            Action::Set { changes, .. } => {
                changes.iter().any(|(setting, _)| *setting == Setting::Replicas)
            }
            _ => matches!(action, Action::Add | Action::Remove { .. } | Action::Reshard { .. }),
        };
        let change = run.actions.iter().rposition(|timed| is_change(&timed.action))?;
        let mut keys: Vec<_> = (run.actions.iter())
            .filter_map(|timed| match &timed.action {
                Action::Client { operation, .. } => Some(String::from_utf8_lossy(operation.key())),
                _ => None,
            })
            .map(String::from)
            .collect();
        keys.sort();
        keys.dedup();
        keys.retain(|key| !self.nodes(|node| !self.stored(node, key).is_empty()).is_empty());
        run.until = run.actions[change].at;
        run.actions.truncate(change);
        let before = World::replay(&run).ok()?;
        let owners = |world: &World, key: &String| world.replicas(self.keyspace, key.as_bytes());
        let has_new_owner = |key: &&String| {
            let earlier = owners(&before, key);
            owners(self.world, key).iter().any(|owner| !earlier.contains(owner))
        };
        let moved = keys.iter().filter(has_new_owner);
        Some((moved.count() as u64, keys.len() as u64))
    }

    fn suspects(&self) -> Vec<u16> {
        let world = self.world;
        let views = self
            .nodes(|node| !world.is_paused(node))
            .into_iter()
            .filter_map(|node| world.view(node));
        let silent: Vec<_> = views
            .flat_map(|view| view.peers)
            .filter(|peer| !peer.alive)
            .map(|peer| peer.node)
            .collect();
        self.named(&silent)
    }

    fn has_changed(&self, node: u16, change: Change) -> bool {
        self.actions().any(|action| match change {
            Change::Crashed => *action == Action::Crash { node },
            Change::Started => {
                *action == Action::Restart { node } && self.world.failure(node).is_none()
            }
            Change::FailedToStart => *action == Action::Restart { node } && !self.world.is_up(node),
            Change::Froze => *action == Action::Pause { node },
            Change::Woke => *action == Action::Resume { node },
            Change::Wiped => *action == Action::Wipe { node },
            Change::Repaired => *action == Action::Free { node },
            Change::Reconnected => match *action {
                Action::Reconnect { from, .. } => from == node,
                _ => *action == Action::Heal,
            },
            Change::TimedOut => {
                matches!(*action, Action::TimeOut { node: target, .. } if target == node)
            }
            Change::Added => *action == Action::Add && node + 1 == self.world.nodes(),
            Change::AskedToLeave => {
                matches!(*action, Action::Remove { node: target, .. } if target == node)
            }
            Change::Left => false,
        }) || (change == Change::Left && self.has_left(node))
    }

    /// The layout may drop a node before the operator has been told so.
    fn has_left(&self, node: u16) -> bool {
        let id = self.world.node_id(node);
        self.world.is_removed(node)
            || self.world.layout().is_some_and(|layout| !layout.members.contains_key(&id))
    }

    fn was_told(&self, record: &OperationRecord, told: &Told) -> bool {
        let (_, outcome) = record.outcome.as_ref().unwrap();
        let key = record.operation.key();
        let (sources, dot) = match outcome {
            Ok(Reply::Eventual(EventualReply::Read { receipt, .. })) => {
                (self.named(&receipt.acknowledged), None)
            }
            Ok(Reply::Eventual(EventualReply::Written { receipt, dot, .. })) => {
                (self.named(&receipt.acknowledged), Some(*dot))
            }
            Ok(Reply::Causal(CausalReply::Key(reply))) => (self.named(&[reply.replica]), None),
            _ => (Vec::new(), None),
        };
        match told {
            Told::Read { values, from, missed } => {
                let mut earlier = self
                    .world
                    .operations()
                    .filter(|other| other.number < record.number && other.operation.key() == key);
                let read = answer(record);
                values
                    .split(" + ")
                    .zip(read.split(" + "))
                    .all(|(said, real)| is_short_for(said, real))
                    && (*from == sources || sources.is_empty() && *from == [record.node])
                    && missed.as_ref().is_none_or(|value| {
                        value.as_ref() != Some(&read)
                            && earlier.any(|write| writes(write, value.as_deref()))
                    })
            }
            Told::Saved { value, by, unsynced } => {
                let is_right = |node: &u16| {
                    dot.is_none_or(|dot| {
                        self.world.is_on_disk(*node, key, dot) != unsynced.contains(node)
                    })
                };
                let is_spared = |node: &&u16| self.world.is_up(**node);
                writes(record, value.as_deref())
                    && ["saved", "deleted"].contains(&&*answer(record))
                    && *by == sources
                    && by.iter().filter(is_spared).all(is_right)
            }
            Told::TooLate { value } => {
                writes(record, value.as_deref()) && answer(record) == "too late"
            }
            Told::ReadFailed(error) => {
                record.operation.name().ends_with("get") && outcome.as_ref().err() == Some(error)
            }
            Told::WriteFailed { value, error } => {
                writes(record, value.as_deref()) && outcome.as_ref().err() == Some(error)
            }
        }
    }

    fn is_broken(&self, violation: &Violation) -> bool {
        let has = |node, event| {
            self.world.trace_since(0).any(|traced| {
                traced.node == node && is_event(self.world, &traced.event.kind, event)
            })
        };
        match *violation {
            Violation::LostWrite(ref value) => {
                self.world
                    .operations()
                    .any(|record| writes(record, Some(value)) && answer(record) == "saved")
                    && self.nodes(|node| self.stored(node, &self.key).contains(value)).is_empty()
            }
            Violation::TwoLeaders { nodes, term } => {
                nodes[0] != nodes[1] && nodes.iter().all(|node| has(*node, Event::Elected { term }))
            }
            Violation::UsedTwice { ref key, .. } => {
                let saved = self.world.operations().filter(|record| answer(record) == "saved");
                let mut clients: Vec<_> = saved
                    .filter(|record| record.operation.key() == key)
                    .filter_map(|record| record.client)
                    .collect();
                clients.dedup();
                clients.len() > 1
            }
            Violation::LostCommit { leader, index, term, ref value } => {
                let is_written =
                    |value: &String| self.world.operations().any(|op| writes(op, Some(value)));
                value.as_ref().is_none_or(|value| value == "delete" || is_written(value))
                    && self.replica(leader).is_some_and(|replica| {
                        replica.view().role == RaftRole::Leader
                            && replica.log().term(Index(index)).map(|logged| logged.0) != Some(term)
                    })
            }
            Violation::Deposed { rival, leader } => {
                let reached =
                    self.nodes(|node| self.world.is_up(node) && !self.world.is_cut(leader, node));
                let term = self.replica(rival).unwrap().view().term.0;
                has(leader, Event::SteppedDown)
                    && has(rival, Event::Stood { term })
                    && 2 * reached.len() > self.world.nodes().into()
            }
        }
    }

    fn has_committed(&self, node: u16, index: u64, value: &str) -> bool {
        let replica = self.replica(node).filter(|replica| replica.view().commit.0 >= index);
        match replica
            .and_then(|replica| replica.log().get(Index(index)))
            .map(|entry| &entry.payload)
        {
            Some(Payload::Command(bytes)) => {
                value == "delete" || String::from_utf8_lossy(bytes).contains(value)
            }
            _ => false,
        }
    }

    /// An operation, which must be one of this client.
    fn record(&self, client: &str, number: u64) -> &OperationRecord {
        let record = self.world.operations().find(|record| record.number == number).unwrap();
        let index = self.picture.clients.iter().position(|shown| shown.name == client).unwrap();
        assert!(
            record.client.is_none_or(|id| usize::from(id % 1_000 / 2) == index),
            "{client} did not send {record:?}"
        );
        record
    }

    fn stored(&self, node: u16, key: &str) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match self.keyspace {
            Keyspace::Eventual => {
                values(self.world, node, key).split_terminator(" + ").map(String::from).collect()
            }
            Keyspace::Causal => self
                .world
                .causal_value(node, key.as_bytes())
                .iter()
                .map(|value| text(value))
                .collect(),
            Keyspace::Strong => self
                .world
                .strong_value(node, key.as_bytes())
                .iter()
                .map(|(_, value)| text(value))
                .collect(),
        }
    }

    fn replica(&self, node: u16) -> Option<&Group> {
        self.world
            .node(node)?
            .inspect()
            .raft_group(self.world.layout()?.shard_of(self.key.as_bytes())?.group())
    }

    fn actions(&self) -> impl Iterator<Item = &Action> {
        self.world.actions()[self.earlier_actions..].iter().map(|timed| &timed.action)
    }

    fn nodes(&self, is_wanted: impl Fn(u16) -> bool) -> Vec<u16> {
        (0..self.world.nodes()).filter(|node| is_wanted(*node)).collect()
    }

    fn named(&self, ids: &[NodeId]) -> Vec<u16> {
        self.nodes(|node| ids.contains(&self.world.node_id(node)))
    }
}

fn is_event(world: &World, kind: &EventKind, event: Event) -> bool {
    use {EventKind as E, RaftEvent as R};
    let raft = if let E::Raft { event, .. } = kind { Some(*event) } else { None };
    let id = |node| world.node_id(node);
    match event {
        Event::Recovered { records: said } => {
            matches!(*kind, E::Opened { records, .. } if records == said)
        }
        Event::Repaired(copy) => {
            matches!(*kind, E::Repaired { replica, .. } if replica == id(copy))
        }
        Event::Pruned { pairs: said } => {
            matches!(*kind, E::ClockPruned { pairs, .. } if pairs == said)
        }
        Event::HandedOver { to, writes } => {
            *kind == E::HintsDelivered { to: id(to), objects: writes }
        }
        Event::Differs { from: other, buckets: said } => {
            matches!(*kind, E::Differs { from, buckets, .. } if (from, buckets) == (id(other), said))
        }
        Event::Suspected(other) => matches!(*kind, E::Suspected { node, .. } if node == id(other)),
        Event::Trusted(other) => *kind == E::Trusted(id(other)),
        Event::AskedForPreVotes => matches!(raft, Some(R::Asked { .. })),
        Event::Stood { term: said } => matches!(raft, Some(R::Stood { term }) if term.0 == said),
        Event::Elected { term: said } => {
            matches!(raft, Some(R::Elected { term }) if term.0 == said)
        }
        Event::SteppedDown => matches!(raft, Some(R::SteppedDown { .. })),
        Event::Installed { index } => {
            matches!(raft, Some(R::Installed { last }) if last.0 == index)
        }
        Event::Flushed => matches!(kind, E::Flushed { .. }),
        Event::Compacted => matches!(kind, E::Compacted { .. }),
        Event::DiskFull => *kind == E::DiskFull,
        Event::DiskFreed => *kind == E::DiskFreed,
        Event::Halted => matches!(kind, E::Halted { .. }),
        Event::FoundDamage => matches!(kind, E::Unreadable { .. } | E::FileDamaged { .. }),
        Event::ClockWrong { is_ahead } => {
            matches!(*kind, E::ClockWrong { ahead_ms } if (ahead_ms > 0) == is_ahead)
        }
    }
}

/// Whether an operation writes this value, or deletes if there is none.
fn writes(record: &OperationRecord, value: Option<&str>) -> bool {
    match (value, record.operation.value()) {
        (Some(said), Some(real)) => is_short_for(said, &String::from_utf8_lossy(real)),
        (said, _) => said.is_none() && record.operation.name().ends_with("delete"),
    }
}

fn is_short_for(said: &str, real: &str) -> bool {
    said == real || said.strip_suffix('…').is_some_and(|start| real.starts_with(start))
}
