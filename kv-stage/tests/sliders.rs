//! Every slider answers: it offers only what is accepted, says what it has done, and has a run in which it matters.

use kv_core::model::settings::TABLE;
use kv_core::primitives::rng::Rng;
use kv_stage::Tape;
use kv_stage::scene::Slider;

use crate::lessons::play;
use crate::{Reader, assert_has, one_key, pick, said, scripts, step, test_or_soak};

pub(crate) fn slider(tape: &Tape, name: &str) -> Slider {
    tape.overview().sliders.into_iter().find(|slider| slider.name == name).unwrap()
}

pub(crate) fn value(slider: &Slider) -> u64 {
    slider.values[slider.position].0
}

#[test]
#[ignore = "slow"]
fn every_setting_has_a_run_in_which_it_makes_the_difference() {
    let sliders = one_key(3).overview().sliders;
    let runs = scripts("lessons/settings");
    assert!(TABLE.iter().all(|spec| sliders.iter().any(|slider| slider.name == spec.name)));
    let mut failures = Vec::new();
    // `purposes.rs` tests the sliders of named clients and of regions. Each constant has a lesson, and so
    // have the shards.
    let elsewhere = ["Other clients", "Clients", "Regions", "Constants", "Rules", "Shards"];
    for name in sliders
        .iter()
        .filter(|slider| !elsewhere.contains(&slider.topic))
        .map(|slider| &*slider.name)
    {
        let text = &runs.iter().find(|(script, _)| script == name).expect(name).1;
        match play(text) {
            Ok((transcript, _)) => println!("{name}\n{transcript}"),
            Err(error) => failures.push(format!("{name}: {error}")),
        }
        // With the original's value in the twin, the conclusion must fail.
        let line = text.lines().find(|line| line.starts_with(&format!("twin {name} "))).unwrap();
        let usual = value(&slider(&Tape::new(text, 0).unwrap(), name));
        if play(&text.replace(line, &format!("twin {name} {usual}"))).is_ok() {
            failures.push(format!("{name}: something else makes the difference"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
#[ignore = "slow"]
fn every_slider_of_a_lesson_changes_what_the_reader_sees() {
    let mut idle = Vec::new();
    for (name, text) in scripts("lessons") {
        let mut tape = Tape::new(&text, 0).unwrap();
        for step in 0..tape.look().text.steps {
            tape.open(step).unwrap();
            let usual = tape.finish();
            for exposed in &usual.text.sliders {
                tape.open(step).unwrap();
                let matters = slider(&tape, exposed).values.iter().any(|(value, _)| {
                    tape.open(step).unwrap();
                    tape.pin(exposed, *value).unwrap();
                    let scene = tape.catch_up();
                    (&scene.picture.clients, &scene.picture.figures, &scene.sentence)
                        != (&usual.picture.clients, &usual.picture.figures, &usual.sentence)
                });
                idle.extend(
                    (!matters).then(|| format!("{exposed} in step {} of {name}", step + 1)),
                );
            }
        }
    }
    assert!(idle.is_empty(), "these do nothing: {idle:#?}");
}

#[test]
#[ignore = "slow"]
fn every_value_on_offer_is_accepted_whatever_has_happened_before() {
    for seed in 0..test_or_soak(3, 30) {
        let mut tape = one_key(5);
        let mut rng = Rng::new(seed);
        tape.act("slide requests 0").unwrap();
        for _ in 0..40 {
            if rng.below(5) == 0 {
                tape.act(&format!("power n{}", rng.between(1, 5))).unwrap();
            }
            let mut sliders = tape.overview().sliders;
            sliders.retain(|slider| !["Network", "Other clients"].contains(&slider.topic));
            sliders.retain(|slider| slider.obstacle.is_empty());
            if sliders.is_empty() {
                continue;
            }
            let Slider { name, values, .. } =
                if rng.below(3) == 0 { &sliders[0] } else { pick(&mut rng, &sliders) };
            let wanted = pick(&mut rng, values).0;
            tape.give(&format!("slide {name} {wanted}"), 300);
            let reached = value(&slider(&tape, name));
            assert_eq!(reached, wanted, "seed {seed}: {name}\n{}", tape.story());
        }
    }
}

#[test]
fn sliders_that_limit_each_other_can_be_held_in_any_order() {
    let mut tape = step("silence", 1);
    for (name, value) in [("allowed", 10_000), ("interval", 5_000), ("allowed", 20_000)] {
        tape.pin(&format!("gossip_{name}_ms"), value).unwrap();
        tape.catch_up();
        assert_eq!(self::value(&slider(&tape, &format!("gossip_{name}_ms"))), value);
    }
}

#[test]
#[ignore = "slow"]
fn a_variable_prepares_its_step_again_and_is_shared_with_the_run() {
    let mut tape = step("join", 1);
    assert!(tape.pin("servers", 7_000).is_err());
    for servers in slider(&tape, "servers").values.into_iter().map(|(value, _)| value) {
        tape.pin("servers", servers).unwrap();
        let scene = tape.catch_up();
        assert_eq!(scene.picture.servers.len() as u64, servers + 1);
        assert_eq!(value(&slider(&tape, "servers")), servers);
        assert_has(&scene.text.introduction[0], &format!("{servers} servers"));
        assert_has(&said(&scene), "of 200 keys moved");
    }
    assert_eq!(Tape::load(tape.recording()).unwrap().catch_up().hash, tape.look().hash);

    let mut tape = step("silence", 1);
    tape.pin("seconds", 5).unwrap();
    assert_has(&tape.catch_up().held.unwrap(), "Seconds frozen = 5");
}

#[test]
fn quorums_end_at_the_number_of_copies_and_follow_it_down() {
    let mut tape = one_key(5);
    assert_eq!(slider(&tape, "read_quorum").values.len(), 3);
    tape.give("slide replicas 1", 10_000);
    let quorum = slider(&tape, "write_quorum");
    assert_eq!((value(&quorum), quorum.values.len()), (1, 1));
    assert_eq!(slider(&tape, "replicas").values.len(), 5);
}

#[test]
fn a_slider_that_is_locked_keeps_its_place_and_says_for_whom_it_waits() {
    let mut tape = one_key(5);
    tape.give("power n4; slide replicas 5", 5_000);
    let copies = slider(&tape, "replicas");
    assert_eq!((copies.position, copies.values.len()), (4, 5));
    assert_has(&copies.obstacle, "Bring n4 back");
}

#[test]
fn copies_and_quorums_shrink_with_the_cluster_and_clients_leave_removed_nodes() {
    let mut tape = one_key(3);
    let scene = tape.give("dismiss n3; dismiss n2", 30_000);
    assert_eq!(["replicas", "read_quorum"].map(|name| value(&slider(&tape, name))), [1, 1]);
    assert!(scene.picture.clients.iter().all(|client| client.node == 0));
}

#[test]
fn a_change_in_the_playground_gets_an_answer() {
    assert_has(
        &said(&one_key(3).give("slide read_quorum 3", 2_000)),
        "R was set to 3. The laptop got … n1, n2 and n3.",
    );
}

#[test]
#[ignore = "slow"]
fn the_charts_show_failing_requests() {
    let mut tape = one_key(5);
    tape.give("slide requests 10", 3_000);
    assert!(
        tape.overview()
            .samples
            .iter()
            .all(|sample| sample.answered > 0 && sample.failed == 0 && sample.messages > 0)
    );
    tape.give("slide loss 60", 30_000);
    assert!(tape.overview().samples.last().unwrap().failed > 0);
}
