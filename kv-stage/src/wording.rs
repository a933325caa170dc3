//! Writes the sentences with which the web page tells what happens in a simulated cluster, such as "n2 crashed."
//!
//! Each sentence is made from a `Claim`, which has its content as data. `claim.rs` explains the fields. A *clause* is a
//! sentence without its capital letter and full stop, such as "all cables were repaired". A *predicate* is what follows
//! the name of a server or client, such as "crashed". The page prefers plain words: "server" for a node, "cable" for a
//! link, and "copy" for a replica.

use kv_core::model::error::{RequestError, Unavailable};

use crate::claim::{Change, Claim, Event, Tally, Told, Violation};
use crate::scene::{Tone, Word};
use crate::words::{called, count, listed, name, names, sentence};

impl Claim {
    /// The claim as a sentence, whose tone shows whether it tells of harm.
    pub fn sentence(&self) -> Word {
        // Harm has the same colour as an outdated value.
        let tone = if self.is_harm() { Tone::Old } else { Tone::Plain };
        tone.word(sentence(&self.clause()))
    }

    /// The few words with which a chart marks something that the reader or the script did.
    pub(crate) fn label(&self) -> String {
        match self {
            Self::Servers(nodes, Change::Added) => format!("{} added", names(nodes)),
            Self::Servers(nodes, Change::AskedToLeave) => format!("{} to leave", names(nodes)),
            Self::Servers(nodes, Change::Repaired) => format!("{} repaired", names(nodes)),
            Self::Cable { ends: (one, other), is_cut, .. } => {
                let state = if *is_cut { "cut" } else { "repaired" };
                format!("{}–{} {state}", name(*one), name(*other))
            }
            Self::Split(side) => format!("{} cut off", names(side)),
            Self::Healed => "cables repaired".into(),
            Self::Fault(node, label) => format!("{}: {label}", name(*node)),
            Self::Setting { label, value } => format!("{label} = {value}"),
            _ => self.clause(),
        }
    }

    fn clause(&self) -> String {
        match self {
            Self::Servers(nodes, change) => format!("{} {}", names(nodes), change.predicate()),
            Self::Cable { ends: (from, to), is_cut, is_one_way } => {
                let from = name(*from);
                let to = name(*to);
                let verb = if *is_cut { "cut" } else { "repaired" };
                if *is_one_way {
                    format!("the way from {from} to {to} was {verb}")
                } else {
                    format!("the cable between {from} and {to} was {verb}")
                }
            }
            Self::Split(side) => format!("{} cut off", with_verb(side, "was", "were")),
            Self::Healed => "all cables were repaired".into(),
            Self::Fault(node, label) => format!("{} got a fault: {label}", name(*node)),
            Self::Setting { label, value } if ["on", "off"].contains(&value.as_str()) => {
                format!("“{label}” was switched {value}")
            }
            Self::Setting { label, value } => format!("{label} was set to {value}"),
            Self::ChangeFailed(error) => format!("the change failed: {}", cause(error)),
            Self::Moved { moved: 0, .. } => "the change ended: no key needed a new copy".into(),
            Self::Shardless(nodes) => {
                let servers = with_verb(nodes, "is", "are");
                format!("{servers} in no shard, and will get keys only after joining one")
            }
            Self::Moved { moved, keys } => {
                format!("the move ended: {moved} of {} moved", count(*keys, "key"))
            }
            Self::News { origin, heartbeat, rounds: 0, .. } => {
                format!("{} has news: its heartbeat number {heartbeat}", name(*origin))
            }
            Self::News { origin, informed, rounds, .. } => {
                let rounds = count(*rounds, "round");
                format!("after {rounds}, {informed} servers knew the news of {}", name(*origin))
            }
            Self::ClientFrozen(client, true) => format!("{} froze", called(client)),
            Self::ClientFrozen(client, false) => format!("{} woke up", called(client)),
            Self::ClientCut(client, true) => format!("{} was cut off", called(client)),
            Self::ClientCut(client, false) => format!("{} was reconnected", called(client)),
            Self::Answered { client, told, .. } => {
                format!("{} {}", called(client), told.predicate())
            }
            Self::Waiting { client, .. } => format!("{} is still waiting", called(client)),
            Self::Reported(node, event) => format!("{} {}", name(*node), event.predicate(*node)),
            Self::Committed { node, value, index } => {
                format!("{} committed “{value}” at index {index}", name(*node))
            }
            Self::NeverCommitted(value) => format!("no server has committed “{value}”"),
            Self::Copies(groups) => describe_copies(groups),
            Self::Leaders(leaders) if leaders.is_empty() => "nobody leads".into(),
            Self::Leaders(leaders) => {
                let leads =
                    |(node, term): &(u16, u64)| format!("{} leads term {term}", name(*node));
                listed(&leaders.iter().map(leads).collect::<Vec<_>>())
            }
            Self::Refused { candidate, voters } => {
                format!("{} refused to vote for {}", names(voters), name(*candidate))
            }
            Self::Owners(key, nodes) => format!("“{key}” belongs on {}", names(nodes)),
            Self::Suspects(nodes) if nodes.is_empty() => "nobody is suspected".into(),
            Self::Suspects(nodes) => format!("{} suspected", with_verb(nodes, "is", "are")),
            Self::Withheld(node, writes) => {
                format!("{} holds {} back", name(*node), count(*writes, "write"))
            }
            // `in_vain` counts the tables that the lookup must read although they lack the key.
            Self::Lookup { node, key, in_memory: false, found: 0, in_vain, tables } => {
                let node = name(*node);
                let tables = count(*tables, "table");
                format!("to see that it has no {key}, {node} must read {in_vain} of its {tables}")
            }
            Self::Lookup { node, key, in_memory, found, .. } => {
                let mut places = Vec::new();
                if *in_memory {
                    places.push("in its memtable".into());
                }
                if *found > 0 {
                    places.push(format!("in {}", count(*found, "table")));
                }
                format!("{} has “{key}” {}", name(*node), listed(&places))
            }
            Self::Tally(tally) => tally.clause(),
            Self::Broken(violation) => violation.clause(),
        }
    }
}

impl Change {
    fn predicate(self) -> &'static str {
        match self {
            Self::Crashed => "crashed",
            Self::Started => "started",
            Self::FailedToStart => "could not start",
            Self::Froze => "froze",
            Self::Woke => "woke up",
            Self::Wiped => "lost all data",
            Self::Repaired => "got a working clock and disk",
            Self::Reconnected => "regained contact",
            Self::TimedOut => "timed out",
            Self::Added => "began to join",
            Self::AskedToLeave => "got the order to leave",
            Self::Left => "left the cluster",
        }
    }
}

impl Told {
    fn predicate(&self) -> String {
        match self {
            Self::Read { values, from, missed } => {
                let values = describe_read(values);
                let source = if from.len() > 1 { "after answers from" } else { "from" };
                let addition = match missed {
                    Some(write) => format!(", and missed {}", describe_write(write)),
                    None => String::new(),
                };
                format!("got {values} {source} {}{addition}", names(from))
            }
            Self::Saved { value, by, .. } if by.is_empty() => {
                format!("saved {}", describe_write(value))
            }
            Self::Saved { value, by, unsynced } if unsynced.is_empty() => {
                format!("saved {}, confirmed by {}", describe_write(value), names(by))
            }
            Self::Saved { value, unsynced, .. } => {
                format!(
                    "was told “saved”, but {} did not have {} on disk",
                    names(unsynced),
                    describe_write(value)
                )
            }
            Self::TooLate { value } => format!("was too late to save {}", describe_write(value)),
            Self::ReadFailed(RequestError::Unknown(_)) => "got no answer".into(),
            Self::ReadFailed(error) => format!("got an error: {}", cause(error)),
            Self::WriteFailed { value, error: RequestError::Unknown(_) } => {
                format!("got no confirmation for {}", describe_write(value))
            }
            Self::WriteFailed { value, error } => {
                format!("could not save {}: {}", describe_write(value), cause(error))
            }
        }
    }
}

/// What a sentence calls a write: its value in quotes, or "the delete".
fn describe_write(value: &Option<String>) -> String {
    match value {
        Some(value) => format!("“{value}”"),
        None => "the delete".into(),
    }
}

/// Words the result of a read. `values` is "nothing", one value, or siblings as in "milk + tea".
fn describe_read(values: &str) -> String {
    let quoted: Vec<_> = values.split(" + ").map(|value| format!("“{value}”")).collect();
    if values == "nothing" {
        values.into()
    } else if quoted.len() == 1 {
        listed(&quoted)
    } else {
        format!("the siblings {}", listed(&quoted))
    }
}

impl Event {
    /// `reporter` is the server that the sentence is about.
    fn predicate(self, reporter: u16) -> String {
        match self {
            Self::Recovered { records } => {
                format!("read {} back from its log", count(records, "record"))
            }
            Self::Repaired(copy) if copy == reporter => "repaired its own copy".into(),
            Self::Repaired(copy) => format!("sent {} a repair", name(copy)),
            Self::Pruned { pairs } => {
                format!("dropped {} from the version vector", count(pairs, "counter"))
            }
            Self::HandedOver { to, writes } => {
                format!("handed {} to {}", count(writes, "missed write"), name(to))
            }
            Self::Differs { from, buckets } => {
                format!("differed from {} in {}", name(from), count(buckets, "bucket"))
            }
            Self::Suspected(other) => format!("took {} for dead", name(other)),
            Self::Trusted(other) => format!("heard of {} again", name(other)),
            Self::AskedForPreVotes => "asked for pre-votes".into(),
            Self::Stood { term } => format!("asked for votes in term {term}"),
            Self::Elected { term } => format!("became the leader of term {term}"),
            Self::SteppedDown => "stopped being the leader".into(),
            Self::Installed { index } => format!("installed a snapshot up to index {index}"),
            Self::Flushed => "wrote its memtable to disk as a table".into(),
            Self::Compacted => "merged some of its tables".into(),
            Self::DiskFull => "ran out of room, and began to refuse writes".into(),
            Self::DiskFreed => "had room again".into(),
            Self::Halted => "halted".into(),
            Self::FoundDamage => "found damaged data on its disk".into(),
            Self::ClockWrong { is_ahead: true } => "saw that its clock was ahead".into(),
            Self::ClockWrong { is_ahead: false } => "saw that its clock was behind".into(),
        }
    }
}

impl Tally {
    /// The result of the clients' application in a few words, such as "28 of 40 saved items".
    pub(crate) fn summary(&self) -> String {
        match self {
            Self::Sum { keys, found, expected } => {
                let sum = match keys.as_slice() {
                    // A counter's key names what it counts, in the plural: "3 charges", but "1 charge".
                    [key] if *found == 1 => format!("1 {}", key.trim_end_matches('s')),
                    [key] => format!("{found} {key}"),
                    _ => format!("{found} in total"),
                };
                if self.is_intact() { sum } else { format!("{sum} instead of {expected}") }
            }
            Self::Cart { saved, found, .. } => {
                format!("{found} of {}", count(saved.len() as u64, "saved item"))
            }
            Self::Lock { holders, accepted: 0, refused: 0 } => count(*holders, "holder"),
            Self::Lock { accepted: 0, refused, .. } => {
                format!("{} refused", count(*refused, "stale write"))
            }
            Self::Lock { accepted, .. } => format!("{} accepted", count(*accepted, "stale write")),
            Self::Watch { seen, skipped } => {
                format!("{} seen, {skipped} skipped", count(*seen, "change"))
            }
        }
    }

    fn clause(&self) -> String {
        // The first arm that fits wins, so the arms for a lock go from the worst outcome to the milder ones.
        match self {
            Self::Sum { .. } if self.is_intact() => {
                format!("the newest copies have {}, as they should", self.summary())
            }
            Self::Sum { .. } | Self::Cart { .. } => {
                format!("the newest copies have {}", self.summary())
            }
            Self::Lock { accepted: 1.., .. } => {
                "a former holder of the lock overwrote the work of a later one".into()
            }
            Self::Lock { refused: 1.., .. } => "the write of a former holder was refused".into(),
            Self::Lock { holders: 0 | 1, .. } => {
                "nobody has overwritten the work of a later holder".into()
            }
            Self::Lock { holders, .. } => {
                format!("{holders} clients believe that they hold the lock")
            }
            Self::Watch { seen, skipped } => {
                format!("the watcher has seen {}, and skipped {skipped}", count(*seen, "change"))
            }
        }
    }
}

impl Violation {
    fn clause(&self) -> String {
        match self {
            Self::LostWrite(value) => format!("“{value}” was saved, and then no server had it"),
            Self::TwoLeaders { nodes, term } => {
                format!("{} were both elected in term {term}", names(nodes))
            }
            Self::UsedTwice { clients: [first, second], key } => {
                format!("{} and {} both got the one {key}", called(first), called(second))
            }
            Self::LostCommit { leader, value: Some(value), .. } => {
                format!("“{value}” was committed, but {} was elected without it", name(*leader))
            }
            Self::LostCommit { leader, index, .. } => {
                format!(
                    "{} led without the entry that was committed at index {index}",
                    name(*leader)
                )
            }
            Self::Deposed { rival, leader } => {
                format!(
                    "{} forced an election while {} still reached a majority",
                    name(*rival),
                    name(*leader)
                )
            }
        }
    }
}

/// The names of nodes, followed by the form of a verb that fits their number.
fn with_verb(nodes: &[u16], singular: &str, plural: &str) -> String {
    let verb = if nodes.len() == 1 { singular } else { plural };
    format!("{} {verb}", names(nodes))
}

/// Says which servers have which values, as in "n1 and n2 have “tea”; n3 has “milk”".
fn describe_copies(groups: &[(Vec<u16>, Vec<String>)]) -> String {
    if groups.is_empty() {
        return "no running server has a value for this key".into();
    }

    let mut clauses = Vec::new();
    for (nodes, values) in groups {
        let values: Vec<_> = values.iter().map(|value| format!("“{value}”")).collect();
        clauses.push(format!("{} {}", with_verb(nodes, "has", "have"), listed(&values)));
    }
    clauses.join("; ")
}

/// Why a request failed, without the advice for operators.
fn cause(error: &RequestError) -> String {
    let too_few = |what: &str, reachable: u32, copies: u32, needed: u32| match reachable {
        0 => "no copy could be reached".into(),
        _ => format!(
            "only {reachable} of {copies} copies could be reached, but the {what} needed {needed}"
        ),
    };

    match *error {
        RequestError::Unavailable(Unavailable::ReadQuorum { reachable, replicas, needed }) => {
            too_few("read", reachable, replicas, needed)
        }
        RequestError::Unavailable(Unavailable::WriteQuorum { reachable, replicas, needed }) => {
            too_few("write", reachable, replicas, needed)
        }
        RequestError::Unavailable(Unavailable::ReadTimeout { answered, needed }) => {
            format!("only {answered} of {needed} required copies answered in time")
        }
        RequestError::Unavailable(
            Unavailable::TooFewAnswers | Unavailable::RepairTimeout { .. },
        ) => "too few copies answered in time".into(),
        RequestError::Unavailable(Unavailable::NoOwner | Unavailable::ShardDown) => {
            "no copy could be reached".into()
        }
        RequestError::Unavailable(Unavailable::NoMajority { .. }) => {
            "no majority of the copies could be reached in time".into()
        }
        RequestError::Unavailable(Unavailable::DependenciesMissing) => {
            "writes that the request depends on had not reached this copy".into()
        }
        _ => {
            // The advice follows the first semicolon or full stop.
            let text = error.to_string();
            let end = ["; ", ". "].iter().filter_map(|mark| text.find(mark)).min();
            text[..end.unwrap_or(text.len())].into()
        }
    }
}
