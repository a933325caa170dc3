//! Switches rules of the core off: in the famous failures, and in the playground.

use kv_core::primitives::rng::Rng;
use kv_sim::World;
use kv_stage::scene::{Picture, Slider, Tone, Word};
use kv_stage::{Tape, lesson};

use crate::lessons::play;
use crate::sliders::slider;
use crate::{Reader, assert_has, one_key, pick, said, scripts, test_or_soak};

/// The first slider of each failure is its cure, which the twin has.
#[test]
#[ignore = "slow"]
fn each_famous_failure_happens_and_is_cured_with_any_seed() {
    let mut failures = Vec::new();
    for (name, text) in scripts("lessons/failures") {
        for part in ["\nsay What our model leaves out:", "\npaper ", "\nsource ", "\nterm "] {
            assert!(text.contains(part), "{name} lacks `{}`", part.trim());
        }
        // Figure 8 has no client, and goes wrong at its stop (d).
        let (step, has_client) = if name.ends_with("overwritten") { (3, false) } else { (0, true) };
        for seed in 1..=test_or_soak(2, 20) {
            let text = text.replace("\ncluster", &format!("\ncluster seed={seed}"));
            let mut tape = Tape::new(&text, step).unwrap();
            let broken = tape.finish();
            let twin = broken.twin.as_ref().unwrap();
            let cure = slider(&tape, &broken.text.sliders[usize::from(name.ends_with("lock"))]);
            tape.pin(&cure.name, cure.values[1].0).unwrap();
            let cured = tape.catch_up();
            let report = format!("{name}, seed {seed}: {} Cured: {}", said(&broken), said(&cured));
            println!("{report}");
            let is_right = harm(&broken.sentence, &broken.picture) == (true, has_client)
                && harm(&twin.sentence, &twin.picture) == (false, false)
                && harm(&cured.sentence, &cured.picture) == (false, false)
                && cured.twin.is_none()
                && cured.text.advice.is_empty();
            failures.extend((!is_right).then_some(report));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Whether the sentence tells of harm, and whether a client shows it.
fn harm(sentence: &[Word], picture: &Picture) -> (bool, bool) {
    let mut lines = picture.clients.iter().flat_map(|client| &client.receipt);
    (sentence.iter().any(|part| part.tone == Tone::Old), lines.any(|line| line.verdict.is_harm()))
}

fn switches(tape: &Tape) -> Vec<Slider> {
    tape.overview().sliders.into_iter().filter(|slider| slider.rule_hint.is_some()).collect()
}

#[test]
fn the_manual_lists_each_rule() {
    for Slider { name, .. } in switches(&one_key(1)) {
        assert!(include_str!("../../docs/page.md").contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn a_rule_that_is_off_stays_off_in_a_link() {
    let mut tape = one_key(3);
    let scene = tape.give(
        "slide siblings 0; twin siblings 1; phone: look; phone: save eggs; laptop: look",
        2_000,
    );
    assert_eq!(scene.twin.unwrap().settings, ("Without siblings".into(), "With siblings".into()));
    tape.give("laptop: save tea; phone: save jam", 2_000);
    tape.give("phone: look", 2_000);
    let scene = tape.look();
    let has_both = |picture: &Picture| picture.servers[0].chips.len() == 2;
    assert!(!has_both(&scene.picture) && has_both(&scene.twin.unwrap().picture));

    let mut shared = Tape::load(tape.recording()).unwrap();
    assert_eq!(shared.catch_up(), tape.look());
    assert_eq!(shared.look().without.as_deref(), Some("Without siblings"));

    let run = tape.world().run();
    assert_eq!(World::replay(&run).unwrap().hash(), run.hash);
    let draft = lesson::draft(&run);
    assert_has(&draft, "without siblings");
    assert_eq!(Tape::new(&draft, 0).unwrap().finish().hash, tape.look().hash);

    assert_eq!(tape.give("slide siblings 1", 0).without, None);
}

#[test]
#[ignore = "slow"]
fn a_lesson_made_of_a_run_keeps_its_clients_their_figure_and_the_twin() {
    let mut tape = one_key(3);
    tape.give("slide siblings 0; twin siblings 1; phone: shop 8; laptop: shop 8", 0);
    let seen = tape.wait(9_000);
    let draft = tape.script_with("Two shoppers", &[]);
    let mut demo = Tape::new(&draft, 0).unwrap();
    demo.seek(u32::MAX);
    let again = demo.catch_up();
    assert_eq!(seen.picture.figures[0].tone, Tone::Old);
    assert_eq!(again.picture.figures, seen.picture.figures, "{draft}");
    assert_eq!((again.picture.clients.len(), again.twin.is_some()), (2, true));
}

#[test]
#[ignore = "slow"]
fn a_broken_guarantee_is_shown_as_a_result() {
    let mut tape = one_key(3);
    tape.give("show strong cart; clients phone@n1 laptop@n2; phone: save milk", 2_000);
    tape.give("slide read_index 0; twin read_index 1; partition n1 n2-n3", 5_000);
    let twin = tape.give("laptop: save eggs; phone: look", 6_000).twin.unwrap();
    assert!(twin.sentence.iter().all(|part| part.tone == Tone::Plain));
    assert_has(&tape.story(), "The phone got “milk” from n1, and missed “eggs”.");
}

#[test]
#[ignore = "slow"]
fn any_rules_may_be_off_under_random_clicks() {
    let moves = [
        "power n1",
        "power n2",
        "power n3",
        "toggle n1 n2",
        "toggle n2 n3",
        "toggle n1 n3",
        "partition n1",
        "partition n2",
        "repair",
        "repair",
        "phone: save eggs",
        "laptop: save tea",
        "phone: look",
        "laptop: erase",
        "failsync n1",
        "fault n2 slow_disk",
        "add",
        "dismiss n3",
    ];
    for seed in 0..test_or_soak(6, 200) {
        let mut tape = one_key(3);
        let mut rng = Rng::new(seed);
        tape.give(["show strong cart", "show strong cart", "show cart"][seed as usize % 3], 0);
        tape.act("slide requests 10").unwrap();
        let mut rules = switches(&tape);
        rules.retain(|_| rng.below(3) == 0 || seed < 3);
        rules.iter().for_each(|rule| tape.act(&format!("slide {} 0", rule.name)).unwrap());
        for _ in 0..20 {
            // Not every move is possible at every moment.
            drop(tape.act(pick::<&str>(&mut rng, &moves)));
            let scene = tape.wait(rng.below(3_000));
            assert_eq!(scene.without.is_some(), !rules.is_empty(), "seed {seed}");
        }
    }
}

/// The famous failures show the other rules. Each case has its rule, its moves, and what holds only without the rule.
#[test]
#[ignore = "slow"]
fn each_rule_makes_a_difference() {
    let cases = [
        (
            "sync_before_ok",
            "slow {b} 9s; slow {c} 9s; phone: save eggs; run 8s",
            "told phone saved",
        ),
        (
            "whole_quorum",
            "set all write_quorum=3; run 1s; slow {c} 9s; phone: save eggs; run 8s",
            "told phone saved",
        ),
        ("majority", "partition {a}; phone: save eggs; run 8s", "told phone saved"),
        ("check_quorum", "partition {a}; run 8s", "leaders 2"),
        ("random_timers", "run 1s; pause {a}; run 5s", "not leads {b}-{c}"),
        (
            "sync_entries",
            "slow {b} 500ms; slow {c} 500ms; phone: save eggs; until answered phone; crash {a}; crash {b}; crash {c}; slow {b} 0s; slow {c} 0s; restart {b}; restart {c}; run 8s",
            "broken leader_completeness",
        ),
        (
            "stored_vote",
            "crash {a}; restart {a}; time_out {a}; toggle {b} {c}; run 300ms; slow {c} 500ms; time_out {b}; time_out {c}; until leads {b}; run 1ms; crash {a}; toggle {a} {b}; restart {a}; time_out {a}; run 1900ms",
            "broken election_safety",
        ),
        (
            "log_check",
            "partition {a}; strong_put {a} cart a; strong_put {a} cart b; strong_put {a} cart c; until leads {b}-{c}; name b c by timer among {b}-{c}; strong_put {b} cart tea; until holds {c} tea; crash {b}; heal; run 12s",
            "broken leader_completeness",
        ),
    ];
    let mut failures = Vec::new();
    for (index, (rule, moves, effect)) in cases.into_iter().enumerate() {
        let keyspace = if index < 2 { "eventual" } else { "strong" };
        let opposite = effect
            .strip_prefix("not ")
            .map_or_else(|| format!("not twin {effect}"), |positive| format!("twin {positive}"));
        let lesson = format!(
            "title Test; cluster; worst_crashes; show {keyspace} cart; name a b c by timer; clients phone@{{a}} laptop@{{b}}; \
            clients stay; phone: save milk; until agree and quiet; without {rule}; twin rules; do Go; {moves}; take Done. | {effect} and {opposite}"
        );
        failures.extend(
            play(&lesson.replace("; ", "\n")).err().map(|error| format!("{rule}, {error}")),
        );
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
