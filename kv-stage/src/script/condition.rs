//! Evaluates the conditions in a figure's script, as in `until quiet`, against the simulated cluster.
//!
//! A condition consists of *facts* that are joined by `and`, as in `told phone milk and not holds n3 eggs`.
//! [`Conditions`] decides whether a condition holds; `docs/lessons.md` lists all facts. [`outcome`] instead reports
//! what is really the case, such as what the phone was told, as [`Claim`]s: statements for the reader.
//!
//! The facts use a few terms of the stage:
//!
//! - A client's answer has a [`Tone`]: `New` for a current value, `Old` for a stale one, or `Failed`.
//! - The *twin* is a second cluster that gets the same commands under other settings.
//! - A [`Tally`] compares what clients were promised, such as the total of a counter, with what the nodes hold.
//! - A script has *steps*, and the *story* records what has happened in the current one.

use kv_core::raft::RaftRole;
use kv_sim::ActionRefused;
use kv_sim::action::command::{node_of, number};
use kv_sim::config::refuse;

use crate::claim::{Claim, Event, Tally};
use crate::run::answer::Answer;
use crate::run::answer_anomalies::is_read;
use crate::run::checkers::is_broken;
use crate::run::{Client, RunState, SliderDefinition};
use crate::scene::{State, Tone};
use crate::view::diagram::ring::ring;
use crate::view::diagram::storage::{Lookup, storage_outline, whereabouts};
use crate::view::measure::measure;
use crate::view::twin::Twins;
use crate::words::{joined, text};

/// Decides conditions on a stage, and on its twin if it has one.
pub(crate) struct Conditions<'a> {
    run: RunState<'a>,
    twins: Option<Twins<'a>>,
}

impl<'a> Conditions<'a> {
    pub(crate) fn new(run: RunState<'a>, twins: Option<Twins<'a>>) -> Self {
        Self { run, twins }
    }

    /// Whether a condition such as `told phone milk and not holds n3 eggs` holds now.
    pub(crate) fn holds(&self, condition: &str) -> Result<bool, ActionRefused> {
        let words: Vec<&str> = condition.split_whitespace().collect();

        // Each fact is checked even after a false one, so that a mistake in it is reported.
        let mut all_hold = true;
        for fact in words.split(|word| *word == "and") {
            all_hold &= self.fact_holds(fact)?;
        }
        Ok(all_hold)
    }

    fn twin(&self) -> Result<&RunState<'a>, ActionRefused> {
        match &self.twins {
            Some(twins) => Ok(&twins.twin),
            None => refuse("there is no twin"),
        }
    }

    /// Whether one fact holds, given as its words.
    fn fact_holds(&self, fact: &[&str]) -> Result<bool, ActionRefused> {
        let run = &self.run;
        let RunState { cluster, world, clients, .. } = *run;

        Ok(match fact {
            ["not", "not", ..] => return refuse("a condition can have only one `not`"),
            ["not", fact @ ..] => !self.fact_holds(fact)?,
            ["twin", "has", "more", what] => {
                measure(self.twin()?, what)?.number > measure(run, what)?.number
            }
            ["twin", "has", "fewer", what] => {
                measure(self.twin()?, what)?.number < measure(run, what)?.number
            }
            ["twin", fact @ ..] => Self::new(*self.twin()?, None).fact_holds(fact)?,

            // The cluster as a whole.
            ["ready"] => cluster.nodes().all(|node| cluster.is_ready(node)),
            ["settled"] => run.members.is_settled(cluster),
            // No change of settings still waits for its answer.
            ["applied"] => !world.awaits_settings(),
            ["loaded"] => {
                // Requests without a client, such as those of the command `load`, must all have ended.
                world.operations().all(|record| record.client.is_some() || record.outcome.is_some())
            }
            ["quiet"] => run.is_quiet(),

            // What the clients were told. `told` is about a client's latest answer, `heard` about any in this step.
            ["answered", name] => !clients.named(name)?.is_busy(),
            ["told", name, text @ ..] => {
                clients.named(name)?.answer_word().is_some_and(|word| word.text == text.join(" "))
            }
            ["replicated", name] => is_replicated(run, clients.named(name)?),
            // A read has returned a current value that differs from the text.
            ["heard", "other", "than", text @ ..] => has_heard(run, &|answer| {
                is_read(&answer.record)
                    && answer.word.tone == Tone::New
                    && answer.word.text != text.join(" ")
            }),
            ["heard", text @ ..] => has_heard(run, &|answer| answer.word.text == text.join(" ")),
            ["misses", name] => {
                clients.named(name)?.answer_word().is_some_and(|word| word.tone == Tone::Old)
            }
            ["stale"] => has_heard(run, &|answer| answer.word.tone == Tone::Old),
            ["failed"] => has_heard(run, &|answer| answer.word.tone == Tone::Failed),

            // The data and the network.
            ["committed", text @ ..] => run.commits.contains(&text.join(" ")),
            ["cut", from, to] => world.is_cut(node_of(from)?, node_of(to)?),
            ["agree"] => owners_agree(run),

            // Sliders, measurements and checkers.
            ["slider", name, value] => {
                run.sliders().value(SliderDefinition::named(name)?) == number::<u64>(value)?
            }
            [quantity, "under", limit] => measure(run, quantity)?.number < number(limit)?,
            ["broken", property] => is_broken(run.checkers, property)?,
            // At least this many nodes are leaders at the same time.
            ["leaders", least] => cluster.in_role(RaftRole::Leader).len() >= number(least)?,
            ["siblings", least] => {
                // `None`, for no answer at all, is less than any number.
                let answers = clients.iter().filter_map(|client| client.answer.as_ref());
                let most_siblings = answers.map(|answer| answer.siblings()).max();
                most_siblings >= Some(number(least)?)
            }

            // The small applications that clients run, such as counting or holding a lock.
            ["finished"] => run.purposes.have_finished(),
            ["intact"] => run.purposes.tallies(cluster).iter().all(Tally::is_intact),
            ["holder", name] => run.purposes.is_holder(clients.index_of(name)?),

            // An exact measurement, as in `lost is 0`, and whether the attack has found nothing in any of its runs.
            [quantity, "is", value] => measure(run, quantity)?.number == number::<u64>(value)?,
            ["survived"] => run.attacks.is_some_and(|attacks| attacks.survived == attacks.runs),

            // The remaining facts are about nodes, as in `leads n1`, `down n1-n2` or `holds any milk`.
            [what, nodes, rest @ ..] if *nodes == "any" || nodes.starts_with('n') => {
                is_true_of_any(run, nodes, what, rest)?
            }
            _ => return refuse(format!("`{}` is not a condition", fact.join(" "))),
        })
    }
}

/// Whether all owners have the value that a client has written with its latest answered request.
fn is_replicated(run: &RunState<'_>, client: &Client) -> bool {
    let Some(answer) = &client.answer else { return false };
    let Some(value) = answer.record.operation.value() else { return false };

    let has_value =
        |node| run.cluster.shown_values(node).iter().any(|word| word.text == text(value));
    run.cluster.shown_key_owners().into_iter().all(has_value)
}

/// Whether the running owners all have the same values, and at least one.
fn owners_agree(run: &RunState<'_>) -> bool {
    let owners = run.cluster.shown_key_owners().into_iter().filter(|node| run.world.is_up(*node));
    let mut copies = owners.map(|node| run.cluster.shown_values(node));
    let Some(first) = copies.next() else { return false };
    !first.is_empty() && copies.all(|copy| copy == first)
}

/// Whether a fact is true of at least one of the `nodes`, which are `any` or names such as `n1-n2`.
fn is_true_of_any(
    run: &RunState<'_>,
    nodes: &str,
    what: &str,
    rest: &[&str],
) -> Result<bool, ActionRefused> {
    // All nodes are checked even after a match, so that a mistake in a name is reported.
    let mut is_true = false;
    if nodes == "any" {
        for node in run.cluster.nodes() {
            is_true |= is_true_of(run, node, what, rest)?;
        }
    } else {
        for name in nodes.split('-') {
            is_true |= is_true_of(run, node_of(name)?, what, rest)?;
        }
    }
    Ok(is_true)
}

/// Whether a fact is true of one node. `what` is the word before the name of the node, and `rest` follows that name.
fn is_true_of(
    run: &RunState<'_>,
    node: u16,
    what: &str,
    rest: &[&str],
) -> Result<bool, ActionRefused> {
    let RunState { cluster, world, .. } = *run;
    Ok(match (what, rest) {
        ("holds", text) => {
            world.is_up(node) && joined(cluster.shown_values(node)).text == text.join(" ")
        }
        ("up", []) => cluster.is_awake(node),
        ("down", []) => cluster.state(node) == State::Down,
        ("owns", []) => cluster.shown_key_owners().contains(&node),
        ("tombstone", []) => cluster.has_tombstone(node),
        ("uncommitted", []) => {
            cluster.group_view(node).is_some_and(|group| group.commit < group.last.index)
        }
        ("voter", []) => cluster
            .group_view(node)
            .is_some_and(|group| group.membership.voters.contains(&group.me)),
        ("memtable", []) => storage_outline(run, node).memory.is_some_and(|memory| memory.has_key),
        ("lookup", [result]) => {
            let wanted = Lookup::parse(result)?;
            storage_outline(run, node).tables.iter().any(|table| table.lookup == wanted)
        }
        // The node holds causal writes back, because it lacks what they depend on.
        ("withholds", []) => world.causal_held(node) > 0,
        ("leads", []) => cluster.in_role(RaftRole::Leader).contains(&node),
        ("stands", []) => cluster.in_role(RaftRole::Candidate).contains(&node),
        ("refused", []) => !run.refusals(node).is_empty(),
        ("suspected", []) => cluster.suspects().contains(&node),
        ("tables", []) => {
            world.node(node).is_some_and(|running| running.store().view().table_bytes() > 0)
        }
        ("reported", [event]) => run.meter.events_of(node, event) > 0,
        _ => return refuse(format!("`{what}` is not a condition, or its arguments are wrong")),
    })
}

/// Whether a client got an answer in this step that `is_wanted` accepts.
fn has_heard(run: &RunState<'_>, is_wanted: &dyn Fn(&Answer) -> bool) -> bool {
    // A client also remembers its answers from earlier steps, but the story has only those of this step.
    let mut answers = run.clients.iter().flat_map(|client| &client.answers);
    answers.any(|answer| is_wanted(answer) && run.story.has_answer(answer))
}

/// Reports what has really happened to the subject of a condition's first fact, whether the condition holds or not.
///
/// For `told phone milk`, the result may be "the phone read eggs". The page shows these claims as the answer to its
/// question.
pub(crate) fn outcome(run: &RunState<'_>, condition: &str) -> Vec<Claim> {
    // Neither `not` nor `twin` changes what a fact is about.
    let words: Vec<&str> =
        condition.split_whitespace().filter(|word| !["not", "twin"].contains(word)).collect();
    let facts: Vec<&[&str]> = words.split(|word| *word == "and").collect();
    let mut claims = match facts[0] {
        // A question about answers may concern several clients, so here the later facts count too.
        ["told" | "answered", ..] => {
            facts.iter().filter_map(|fact| answer_claim(run, fact)).collect()
        }
        fact => Vec::from_iter(subject_claim(run, fact)),
    };
    claims.dedup();

    // A violated guarantee is always reported. It takes the place of a tally that shows nothing wrong.
    let evidence = run.checkers.and_then(|checkers| checkers.first_evidence());
    if let Some(evidence) = evidence.or_else(|| run.promises.first_evidence()) {
        claims.retain(|claim| !matches!(claim, Claim::Tally(tally) if tally.is_intact()));
        claims.push(Claim::Broken(evidence.clone()));
    }
    if claims.is_empty() {
        // Fall back on the latest events.
        return run.headline();
    }

    // Sort the claims by when they happened. Each event has a numbered *mark* on the timeline. A claim about the
    // present has no mark, and comes last.
    claims.sort_by_key(|claim| {
        let mark = run.story.marks().rfind(|mark| match claim {
            // Who leads dates from the latest election.
            Claim::Leaders(_) => matches!(mark.claim, Claim::Reported(_, Event::Elected { .. })),
            _ => mark.claim == *claim,
        });
        mark.map_or(u32::MAX, |mark| mark.number)
    });
    claims
}

/// The claim for one fact of a condition that begins with `told` or `answered`: a client's answer, or who leads.
fn answer_claim(run: &RunState<'_>, fact: &[&str]) -> Option<Claim> {
    if let ["leads", _] = fact {
        return Some(run.cluster.claim_about_leaders());
    }

    if let ["heard", words @ ..] = fact {
        let answers = run.clients.iter().flat_map(|client| &client.answers);
        let latest = answers
            .filter(|answer| answer.word.text == words.join(" ") && run.story.has_answer(answer))
            .max_by_key(|answer| answer.record.number)?;
        return Some(latest.claim.clone());
    }

    let ["told" | "answered", name, ..] = fact else { return None };
    let client = run.clients.named(name).ok()?;
    match client.awaited(run.world) {
        Some(record) => {
            Some(Claim::Waiting { client: client.name.clone(), operation: record.number })
        }
        None => Some(client.answer.as_ref()?.claim.clone()),
    }
}

/// What is true of the thing that a fact is about, such as who leads for the fact `leads n1`.
fn subject_claim(run: &RunState<'_>, fact: &[&str]) -> Option<Claim> {
    let RunState { cluster, world, .. } = *run;
    let running = |node| node_of(node).ok().filter(|node| world.is_up(*node));

    Some(match *fact {
        // `listed` is a measured quantity: the number of keys that anti-entropy has listed for comparison.
        ["holds" | "agree" | "tombstone" | "listed", ..] => cluster.claim_about_copies(),
        ["withholds", node] => {
            let node = running(node)?;
            Claim::Withheld(node, world.causal_held(node) as u64)
        }
        ["leads" | "stands" | "leaders", ..] => cluster.claim_about_leaders(),
        ["refused", node] => {
            let candidate = running(node)?;
            let voters = run.refusals(candidate);
            if voters.is_empty() {
                return Some(cluster.claim_about_leaders());
            }
            Claim::Refused { candidate, voters }
        }
        ["committed", value] if !run.commits.contains(value) => Claim::NeverCommitted(value.into()),
        ["committed", value] => {
            let commits_value = |claim: &Claim| match claim {
                Claim::Committed { value: committed, .. } => committed == value,
                _ => false,
            };
            let commit = run.story.marks().rfind(|mark| commits_value(&mark.claim))?;
            commit.claim.clone()
        }
        ["owns", ..] => {
            Claim::Owners(cluster.setup.keys.first()?.clone(), cluster.shown_key_owners())
        }
        // These two are measured quantities, as in `moved under 30`. Both describe the latest change of the ring.
        ["moved" | "givers", ..] => {
            let ring = ring(run);
            Claim::Moved { moved: ring.moved_keys, keys: ring.keys }
        }
        ["lookup" | "memtable", node, ..] => whereabouts(run, running(node)?)?,
        // How far a heartbeat has spread through the gossip.
        ["informed" | "rounds", ..] => run.news?.claim()?,
        ["suspected", ..] => Claim::Suspects(cluster.suspects()),
        _ => run.tally()?,
    })
}
