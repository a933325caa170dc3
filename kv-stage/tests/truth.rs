//! Plays every lesson with random clicks and slider moves, and compares what the page claims with the run.
//!
//! The claims are checked against the simulated world itself, without the conditions that the lessons state.

mod sentences;

use kv_core::model::Keyspace;
use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::rng::Rng;
use kv_sim::checker::Property;
use kv_sim::{Action, History, OperationRecord, World};
use kv_stage::scene::{Phase, Scene, State, Subject, Tone};
use kv_stage::{Recording, Tape};

use crate::sliders::slider;
use crate::{Reader, assert_has, pick, scripts, step, test_or_soak};

#[test]
#[ignore = "slow"]
fn whatever_is_clicked_the_page_claims_only_what_has_happened() {
    let (mut held, mut refuted) = (0, 0);
    for (name, text) in scripts("lessons") {
        let mut tape = Tape::new(&text, 0).unwrap();
        for (step, seed) in (0..tape.look().text.steps)
            .flat_map(|step| (0..test_or_soak(4, 40)).map(move |it| (step, it)))
        {
            tape.open(step).unwrap();
            let scene = meddle(&mut tape, &mut Rng::new(seed * 100 + step as u64));
            let Recording { pins, inputs, .. } = tape.recording();
            let context = format!("{name}, step {}: {pins:?} {inputs:?}\n{scene:#?}", step + 1);
            check_picture(&tape, &scene, &context);
            check_reasons(&tape, &context);
            let has_held = scene.text.difference.is_empty();
            assert_ne!(scene.text.takeaway.is_empty(), has_held, "{context}");
            if has_held {
                assert!(is_conclusion_true(&name, step + 1, tape.world()), "{context}");
                held += 1;
            } else {
                assert!(scene.text.explanation.is_empty(), "{context}");
                refuted += 1;
            }
        }
    }
    assert!(held > 20 && refuted > 20, "{held} held, and {refuted} did not");
}

#[test]
fn the_phone_of_the_first_lesson_tries_another_server() {
    let mut tape = step("plug", 1);
    let entry = tape.look().picture.clients[0].node;
    tape.act(&format!("power n{}", entry + 1)).unwrap();
    let scene = tape.finish();
    assert_ne!(scene.picture.clients[0].node, entry);
    assert_has(&scene.text.takeaway, "nobody notices");
}

#[test]
fn a_stale_read_with_overlapping_quorums_is_traced_to_an_unfinished_write() {
    let mut tape = step("backwards", 1);
    let question = tape.finish().questions.pop().unwrap();
    let reason = tape.why(question.subject).unwrap();
    assert_has(&reason.sentence, "an unfinished write that … had shown to a reader");
}

#[test]
fn only_the_changes_that_made_the_difference_are_named() {
    let mut tape = step("overlap", 1);
    tape.pin("latency", 50).unwrap();
    tape.pin("read_quorum", 1).unwrap();
    let scene = tape.catch_up();
    assert_eq!((scene.text.happened, scene.text.takeaway.as_str()), (Some(1), ""));
    assert!(scene.text.difference.ends_with("because you set R = 1."), "{}", scene.text.difference);

    let mut tape = step("plug", 1);
    let servers = tape.look().picture.servers;
    let target = usize::from(tape.look().text.target.unwrap());
    let other = |has_copy: bool| {
        servers
            .iter()
            .enumerate()
            .rfind(|(node, it)| *node != target && it.chips.is_empty() != has_copy)
    };
    let (owner, bystander) = (&other(true).unwrap().1.name, &other(false).unwrap().1.name);
    tape.give(&format!("power {bystander}; power {owner}"), 0);
    assert!(tape.finish().text.difference.ends_with(&format!("because {owner} lost power.")));
}

/// Clicks on the stage before and after pressing the button, and may move a slider. Returns the end of the step.
fn meddle(tape: &mut Tape, rng: &mut Rng) -> Scene {
    let (scene, clicks) = (tape.look(), rng.between(1, 4));
    let nodes = scene.picture.servers.len() as u64;
    let pressed_after = rng.below(clicks + 1);
    for click in 0..clicks {
        if click == pressed_after {
            tape.act("go").unwrap();
        }
        (0..rng.below(120)).for_each(|_| _ = tape.phase() == Phase::Done || tape.play().unwrap());
        let (a, clients) = (rng.below(nodes), &scene.picture.clients);
        let command = match rng.below(5) {
            0 | 1 => format!("power n{}", a + 1),
            4 if !clients.is_empty() => {
                format!("{}: look", pick(rng, clients).name)
            }
            _ if nodes == 1 => "power n1".into(),
            _ => format!("toggle n{} n{}", a + 1, (a + 1 + rng.below(nodes - 1)) % nodes + 1),
        };
        if tape.phase() != Phase::Done {
            tape.act(&command).unwrap();
        }
    }
    let mut scene = tape.finish();
    if let Some(name) = scene.text.sliders.get(rng.below(6) as usize) {
        tape.pin(name, pick(rng, &slider(tape, name).values).0).unwrap();
        tape.catch_up();
        // The claims are about the moment at which the step ended.
        let recording = tape.recording();
        *tape = Tape::load(recording).unwrap();
        while tape.phase() != Phase::Done && tape.work().unwrap() {}
        scene = tape.look();
    }
    scene
}

fn check_picture(tape: &Tape, scene: &Scene, context: &str) {
    let world = tape.world();
    for (node, server) in (0..).zip(&scene.picture.servers) {
        assert_eq!(server.state == State::Removed, world.is_removed(node), "{context}");
        let is_down = !world.is_up(node) && !world.is_removed(node);
        assert_eq!(server.state == State::Down, is_down, "{context}");
    }
    for (index, client) in scene.picture.clients.iter().enumerate() {
        let Some(told) = client.told.as_ref().filter(|_| client.note != "asking again…") else {
            continue;
        };
        let own = |it: &&OperationRecord| {
            it.client == Some(1_000 + 2 * index as u16) || (index, it.client) == (0, Some(1))
        };
        let record = world.operations().filter(own).last().unwrap();
        assert_eq!(told.text, answer(record), "{context}");
        let is_newer = |it: &OperationRecord| {
            it.number < record.number && it.operation.key() == record.operation.key()
        };
        assert!(told.tone != Tone::Old || world.operations().any(is_newer), "{context}");
    }
}

/// Each fault that an explanation names must have happened at the time that it states.
fn check_reasons(tape: &Tape, context: &str) {
    for mark in tape.overview().marks {
        let sentence = tape.why(Subject::Mark(mark.number)).unwrap().sentence;
        for (end, _) in sentence.match_indices(" lost power at ") {
            let node = u16::from(sentence.as_bytes()[end - 1] - b'1');
            let crashes =
                tape.world().actions().iter().filter(|it| it.action == Action::Crash { node });
            let mut times = crashes.map(|it| it.at.0 / 1_000).flat_map(|ms| {
                [format!("{ms} ms"), format!("{}.{} s", ms / 1_000, ms % 1_000 / 100)]
            });
            assert!(times.any(|time| sentence[end..].contains(&time)), "{sentence}\n{context}");
        }
    }
}

/// What a step's conclusion says about its run, restated in terms of the world.
fn is_conclusion_true(lesson: &str, step: usize, world: &World) -> bool {
    let (last, holds) = (|client| last_answer(world, client), |node, key| values(world, node, key));
    let down = (0..world.nodes()).filter(|node| !world.is_up(*node)).count();
    let copies = || (0..world.nodes()).map(|node| holds(node, "cart"));
    let groups = || {
        (0..world.nodes())
            .filter_map(|node| world.view(node)?.groups.into_iter().find(|it| it.group.0 > 0))
    };
    let leaders = groups().filter(|it| it.role == kv_core::raft::RaftRole::Leader).count();
    let suspects = |node| {
        world.view(node).is_some_and(|view| {
            view.peers.iter().any(|it| !it.alive && it.node == world.node_id(2))
        })
    };
    let causal = |key: &str| world.causal_value(2, key.as_bytes()).is_some();
    match (&lesson[4..], step) {
        ("plug", _) => down > 0 && last(0) == "milk",
        ("quorum", 1) => down > 1 && last(0) == "error",
        ("quorum", _) => down > 1 && last(0) == "milk",
        ("stale", 1) => last(0) == "saved" && copies().any(|it| it == "milk"),
        ("stale", _) => last(1) == "milk",
        ("overlap", 1) | ("timeout", 2) => last(1) == "eggs",
        ("overlap", 2) => last(1) == "tea",
        ("coupon", 1) | ("ticket", 1) => {
            last(1) == "saved" && world.operations().filter(|it| answer(it) == "saved").count() > 1
        }
        ("coupon" | "ticket", _) => last(1) == "too late",
        ("repair", _) | ("hint", 2) => holds(2, "cart") == "eggs",
        ("siblings", 1) => holds(1, "cart") == "eggs + tea",
        ("siblings", _) => holds(2, "cart") == "cake",
        ("power", _) => last(0) == "eggs",
        ("timeout", _) => last(0) == "not sure",
        ("silence", _) => !suspects(0) && !suspects(1),
        ("election" | "tie", 1) => leaders == 0,
        ("election" | "tie", _) => leaders > 0,
        ("cut-off", 1) => last(0) != "saved" && last(1) == "saved",
        ("cut-off", _) => (0..3).all(|node| {
            world.strong_value(node, b"cart").is_none_or(|(_, value)| value != b"eggs")
        }),
        ("attack", 1) => {
            world.operations().any(|it| it.operation.value().is_some_and(|value| value != "milk"))
        }
        ("attack", _) => {
            let mut history = History::default();
            history.follow(world);
            Property::Latest.check(&history.operations(Property::Latest)).violation().is_none()
        }
        ("hint", _) => last(0) == "saved" && down > 0,
        ("merkle", _) => holds(1, "cart") == "eggs",
        ("causality", 1) => holds(2, "A") == "Yes!" && holds(2, "Q").is_empty(),
        ("causality", 2) => world.causal_held(2) > 0 && !causal("A"),
        ("causality", _) => causal("Q") && causal("A"),
        ("gossip", _) => world.is_cut(0, 2) && !suspects(0),
        ("outdated", _) => leaders > 0 && strong_copies(world, "eggs") > 0,
        (lesson, _) => is_mechanism_shown(lesson, step, world),
    }
}

/// The same for the lessons on placement, versions, the log and storage.
fn is_mechanism_shown(lesson: &str, step: usize, world: &World) -> bool {
    let (last, holds) = (|client| last_answer(world, client), |node, key| values(world, node, key));
    let owners = |keyspace| world.replicas(keyspace, b"cart");
    let others = || (0..world.nodes()).filter(|node| !owners(Keyspace::Eventual).contains(node));
    let reported =
        |name| world.trace_since(0).any(|it| it.node == 0 && it.event.kind.name() == name);
    match (lesson, step) {
        ("ring", 1) => last(0) == "saved" && others().all(|node| holds(node, "cart").is_empty()),
        ("ring" | "sloppy", 2) => last(1) == "milk",
        ("join", _) => world.layout().is_some_and(|it| it.members.len() > world.config().nodes.into() && it.is_settled()),
        ("retry", _) => holds(1, "eggs") == ["3", "2"][step - 1],
        ("sloppy", _) => last(0) == "saved" && others().any(|node| holds(node, "cart") == "eggs"),
        ("tombstone", _) => last(1) == "nothing" && holds(2, "cart").is_empty(),
        ("vectors", _) => holds(2, "cart") == ["tea", "cake + rice"][step - 1],
        ("clocks", _) => holds(0, "cart") == ["eggs", "tea"][step - 1],
        ("threshold", _) => reported("clock_pruned"),
        ("reshard", 1) => owners(Keyspace::Causal).len() == 2,
        ("reshard", _) => last(0) == "milk",
        ("backwards", _) => last(1) == "1:0" && last(2) == "0:0",
        ("log", 1) => last(0) != "saved" && strong_copies(world, "eggs") == 0,
        ("log", _) => last(0) == "saved" && strong_copies(world, "eggs") < 3,
        ("members", _) => world.actions().iter().any(|it| {
            matches!(it.action, Action::Remove { node, .. } if !owners(Keyspace::Strong).contains(&node))
        }),
        ("tables", 1) => reported("flushed"),
        ("tables", 2) => holds(0, "cart") == "eggs",
        ("tables", _) => reported("compacted"),
        ("bloom", _) => world.is_up(0) && holds(0, "coupon").is_empty() && reported("flushed"),
        ("checksum", _) => world.is_up(0) && (reported("unreadable") || reported("file_damaged")),
        ("cap", 1) => [0, 1, 2].map(last) == ["saved", "saved", "error"],
        ("cap", _) => [0, 1, 2].map(last) == ["milk", "error", "milk"],
        _ => panic!("say here what step {step} of {lesson} claims"),
    }
}

fn last_answer(world: &World, client: u16) -> String {
    let own = world.operations().filter(|it| it.client == Some(1_000 + 2 * client));
    own.last().map(answer).unwrap_or_default()
}

/// The values of an eventual key on a node.
fn values(world: &World, node: u16, key: &str) -> String {
    let object = world.object(node, key.as_bytes());
    let siblings = object.iter().flat_map(|it| it.siblings());
    let mut values: Vec<_> = siblings.filter_map(|(_, it)| it.value.clone()).collect();
    values.sort();
    String::from_utf8(values.join(&b" + "[..])).unwrap()
}

/// How many running nodes have this value in the strong cart.
fn strong_copies(world: &World, value: &str) -> usize {
    let copies = (0..world.nodes()).filter_map(|node| world.strong_value(node, b"cart"));
    copies.filter(|(_, copy)| copy == value.as_bytes()).count()
}

/// The word for an outcome; empty while there is none.
fn answer(record: &OperationRecord) -> String {
    let is_read = record.operation.name().ends_with("get");
    let mut values: Vec<&[u8]> = match record.outcome.as_ref().map(|(_, outcome)| outcome) {
        None => return String::new(),
        Some(Err(RequestError::Unknown(_))) if !is_read => return "not sure".into(),
        Some(Err(_)) => return "error".into(),
        Some(Ok(Reply::Strong(StrongReply::Unmet { .. }))) => return "too late".into(),
        Some(Ok(Reply::Eventual(EventualReply::Read { values, .. }))) => {
            values.iter().map(|it| &it.value[..]).collect()
        }
        Some(Ok(Reply::Strong(StrongReply::Value { record, .. }))) => {
            record.iter().map(|it| &it.value[..]).collect()
        }
        Some(Ok(Reply::Causal(CausalReply::Key(reply)))) if is_read => {
            reply.value().iter().map(|it| &it[..]).collect()
        }
        Some(Ok(_)) if record.operation.value().is_none() => return "deleted".into(),
        Some(Ok(_)) => return "saved".into(),
    };
    values.sort_unstable();
    if values.is_empty() {
        "nothing".into()
    } else {
        String::from_utf8(values.join(&b" + "[..])).unwrap()
    }
}
