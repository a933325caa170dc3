//! The *cards* of the web playground: small panels, each about one mechanism, such as "Quorum" or "Elections".
//!
//! A card has the sliders of its mechanism, and an *effect*: a sentence with a current measurement, so that the reader
//! sees what the sliders do. It may also name a diagram, and *offer* an experiment: a button that causes the fault in
//! which the mechanism matters. A measurement over a period says how long that is.

use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use crate::run::meter::RECENT_SECONDS;
use crate::run::{Experiment, RunState};
use crate::scene::{Card, Sample, Tone, View, Word};
use crate::words::{count, name, span, text};

/// For how long a card tells of a suspicion.
const SUSPICION_SHOWN_FOR: Micros = Micros::from_millis(12_000);
/// Over how many seconds the work of anti-entropy is summed up. By default, each node has one round in that time.
const ANTI_ENTROPY_SECONDS: usize = 10;

/// The cards for the keyspace that is shown.
pub(crate) fn cards(run: &RunState<'_>) -> Vec<Card> {
    let last_seconds = run.meter.last_seconds(RECENT_SECONDS);
    let mut cards = match run.cluster.setup.keyspace {
        Keyspace::Eventual => {
            vec![
                quorum_card(&last_seconds),
                gossip_card(run, &last_seconds),
                anti_entropy_card(run),
                clocks_card(run),
            ]
        }
        Keyspace::Causal => {
            vec![
                shards_card(run),
                disks_card(&last_seconds),
                replication_card(&last_seconds),
                gossip_card(run, &last_seconds),
            ]
        }
        Keyspace::Strong => {
            vec![
                replicas_card(&last_seconds),
                elections_card(run),
                heartbeats_card(&last_seconds),
                pre_vote_card(&last_seconds),
            ]
        }
    };
    cards.extend([network_card(&last_seconds), load_card(&last_seconds)]);

    // Only the playground shows the whole cluster. A figure of the book has too little traffic to measure, so its
    // cards have neither effects nor offers.
    if !run.cluster.is_whole() {
        for card in &mut cards {
            card.effect.text.clear();
            card.offer = None;
        }
    }
    cards
}

fn card(title: &'static str, sliders: &[&'static str], effect: String) -> Card {
    Card {
        title,
        sliders: sliders.into(),
        effect: Tone::Plain.word(effect),
        view: None,
        offer: None,
    }
}

impl Card {
    fn showing(self, view: View) -> Self {
        Self { view: Some(view), ..self }
    }

    fn offering(self, experiment: Experiment) -> Self {
        Self { offer: Some(experiment.offer()), ..self }
    }
}

/// A sentence about a period, such as "Last 5 s: 30 messages per second."
fn during(period: &Sample, clause: &str) -> String {
    let seconds = (period.span_ms + 500) / 1_000;
    format!("Last {seconds} s: {clause}.")
}

/// A sentence with the rate of something, such as answers.
fn rate_during(period: &Sample, number: u64, noun: &str) -> String {
    during(period, &format!("{} per second", count(period.per_second(number), noun)))
}

fn latency_sentence(last_seconds: &Sample) -> String {
    if last_seconds.answered == 0 {
        return during(last_seconds, "no request succeeded");
    }

    let time = |answers: u64, millis: u64| {
        if answers == 0 { "–".into() } else { format!("{millis} ms") }
    };
    let reads = time(last_seconds.reads, last_seconds.read_ms);
    let writes = time(last_seconds.answered - last_seconds.reads, last_seconds.write_ms);
    during(last_seconds, &format!("reads {reads}, writes {writes}"))
}

fn quorum_card(last_seconds: &Sample) -> Card {
    let mut card = card(
        "Quorum",
        &["replicas", "write_quorum", "read_quorum"],
        latency_sentence(last_seconds),
    );
    if last_seconds.stale > 0 {
        card.effect = stale_reads(last_seconds);
    }
    card.showing(View::Ring)
}

fn stale_reads(last_seconds: &Sample) -> Word {
    let verb = if last_seconds.stale == 1 { "was" } else { "were" };
    let reads = count(last_seconds.reads, "read");
    Tone::Old.word(during(last_seconds, &format!("{} of {reads} {verb} stale", last_seconds.stale)))
}

fn gossip_card(run: &RunState<'_>, last_seconds: &Sample) -> Card {
    let effect = rate_during(last_seconds, last_seconds.heartbeats, "message");
    let mut card = card("Gossip", &["gossip_interval_ms", "gossip_allowed_ms"], effect);

    if let Some(suspicion) = run.meter.latest_suspicion()
        && run.world.now() - suspicion.at < SUSPICION_SHOWN_FOR
    {
        let suspect = run.cluster.name_of(suspicion.suspect);
        let text = format!("{suspect} was suspected after {}.", span(suspicion.silence));
        // A suspicion is false if the suspect was healthy. `Tone::Old` marks a problem, as for a stale read.
        card.effect = if suspicion.is_false {
            Tone::Old.word(format!("Healthy {text}"))
        } else {
            Tone::Plain.word(text)
        };
    }
    card.showing(View::Gossip).offering(Experiment::Freeze)
}

fn anti_entropy_card(run: &RunState<'_>) -> Card {
    let period = run.meter.last_seconds(ANTI_ENTROPY_SECONDS);
    let rounds = count(period.comparisons, "round");
    let keys = count(period.keys_compared, "key");
    let effect = during(&period, &format!("{rounds} compared {keys}"));

    card("Anti-entropy", &["anti_entropy_interval_ms", "merkle_buckets"], effect)
        .showing(View::Merkle)
        .offering(Experiment::LoseWrites)
}

fn clocks_card(run: &RunState<'_>) -> Card {
    card("Vector clocks", &["clock_threshold"], pruning_sentence(run))
        .showing(View::Versions)
        .offering(Experiment::ReplaceDisks)
}

/// Says what the threshold does to the longest vector of the keys that were written last.
fn pruning_sentence(run: &RunState<'_>) -> String {
    let Some(vector) = run.cluster.longest_recent_vector() else {
        return "None of the latest requests has written.".into();
    };
    let key = text(&vector.key);
    let kept = vector.kept();
    let all = vector.pairs.len() as u64;
    let threshold = run.sliders().setting_value(Setting::ClockThreshold);

    if kept > threshold {
        format!("{key} has {kept} pairs, {} yet to be pruned.", kept - threshold)
    } else if kept < all {
        // The owners of a vector at the threshold ask all members again and again what they hold.
        format!("{key}: {all} → {kept} pairs. Costs extra messages.")
    } else {
        let keys = count(run.inventory.summary(run.world).keys_with_siblings, "key");
        format!("{key} has {}. Siblings in {keys}.", count(kept, "pair"))
    }
}

fn shards_card(run: &RunState<'_>) -> Card {
    let effect = if run.members.is_busy(run.cluster) {
        "Keys are moving to their shards.".into()
    } else {
        let stored = run.cluster.awake().map(|node| run.inventory.key_counts(node).keys);
        let most = stored.max().unwrap_or(0);
        format!("A server stores up to {}.", count(most, "key"))
    };
    card("Shards", &["shards"], effect).showing(View::Ring)
}

fn disks_card(last_seconds: &Sample) -> Card {
    card("Disks", &["causal_second_disk"], latency_sentence(last_seconds))
}

fn replication_card(last_seconds: &Sample) -> Card {
    let clause = match last_seconds.held {
        0 => "no write was held back".into(),
        held => format!("up to {} held back", count(held, "write")),
    };
    card("Replication", &["reordering"], during(last_seconds, &clause))
        .showing(View::Versions)
        .offering(Experiment::CutReplica)
}

fn replicas_card(last_seconds: &Sample) -> Card {
    card("Replicas", &["replicas"], latency_sentence(last_seconds)).showing(View::Log)
}

fn elections_card(run: &RunState<'_>) -> Card {
    let effect = if let Some(leader) = run.cluster.leader()
        && run.cluster.has_working_leader()
    {
        match run.meter.last_outage() {
            // An outage is a time without a working leader. "Without a gap" is said only if none can have been missed.
            None if run.meter.may_have_missed_outage() => format!("{} leads.", name(leader)),
            None => format!("{} has led without a gap.", name(leader)),
            Some(outage) => format!("{} leads, after a gap of {}.", name(leader), span(outage)),
        }
    } else {
        "Nobody leads a majority.".into()
    };

    card("Elections", &["election_timeout_ms"], effect)
        .showing(View::Log)
        .offering(Experiment::CrashLeader)
}

fn heartbeats_card(last_seconds: &Sample) -> Card {
    let effect = rate_during(last_seconds, last_seconds.heartbeats, "heartbeat");
    card("Heartbeats", &["raft_heartbeat_ms"], effect).showing(View::Log)
}

fn pre_vote_card(last_seconds: &Sample) -> Card {
    let effect = match last_seconds.term {
        0 => "No term is known.".into(),
        term => format!("The highest term is {term}."),
    };
    card("Rules", &["pre_vote"], effect).showing(View::Log).offering(Experiment::CutFollower)
}

fn network_card(last_seconds: &Sample) -> Card {
    let sent = count(last_seconds.messages, "message");
    let effect = during(last_seconds, &format!("{sent}, {} lost", last_seconds.lost));
    card("Network", &["latency", "loss"], effect)
}

fn load_card(last_seconds: &Sample) -> Card {
    let effect = rate_during(last_seconds, last_seconds.answered, "answer");
    card("Load", &["requests"], effect)
}
