//! Switches rules of the core off: in the famous failures, and in the Lab.

use kv_core::rng::Rng;
use kv_sim::World;
use kv_stage::details::{Details, Panel, RuleSwitch};
use kv_stage::scene::Tone;
use kv_stage::{Tape, lesson};

use crate::lessons::play;
use crate::{Reader, assert_has, lab, pick, script, scripts, test_or_soak};

/// The conclusions of a story say that it fails without its cure, and holds with it.
#[test]
#[ignore = "slow"]
fn each_famous_failure_happens_and_is_cured_with_any_seed() {
    let mut failures = Vec::new();
    for (name, text) in scripts("lessons/failures") {
        for part in ["\nsay What our model leaves out:", "\npaper ", "\nsource ", "\nterm "] {
            assert!(text.contains(part), "{name} lacks `{}`", part.trim());
        }
        for seed in 1..=test_or_soak(2, 20) {
            match play(&text.replace("\ncluster", &format!("\ncluster seed={seed}"))) {
                Ok((transcript, seconds)) if seed == 1 => {
                    println!("{name}, {seconds} s\n{transcript}")
                }
                Ok(_) => {}
                Err(error) => failures.push(format!("{name}, seed {seed}, {error}")),
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

fn switches(tape: &mut Tape) -> Vec<RuleSwitch> {
    let Details::Rules(rules) = tape.details(Panel::Rules) else { panic!("another panel") };
    rules
}

#[test]
fn each_keyspace_offers_its_rules_with_their_lines_of_source() {
    let mut tape = lab(3);
    let mut rules = switches(&mut tape);
    assert!(rules.iter().all(|rule| rule.is_on && rule.name != "pre_vote"));
    tape.give("switch siblings; show strong cart", 0);
    let strong = switches(&mut tape);
    assert!(strong.iter().any(|rule| rule.name == "siblings" && !rule.is_on));
    rules.extend(strong);
    for RuleSwitch { name, place, code, .. } in rules {
        let (path, line) = place.split_once(':').unwrap();
        let file = std::fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")));
        let lines = file.as_ref().unwrap().lines().skip(line.parse::<usize>().unwrap() - 1);
        assert!(code.lines().zip(lines).all(|(ours, theirs)| ours.trim() == theirs.trim()));
        assert_eq!(code.matches('{').count(), code.matches('}').count(), "{name} is cut off");
        assert!(include_str!("../../docs/page.md").contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn the_runs_part_only_when_the_rule_matters() {
    let mut tape = lab(3);
    let scene = tape.give("switch siblings; phone: look; phone: save eggs; laptop: look", 2_000);
    assert_eq!(scene.twin.unwrap().settings, ("Without siblings".into(), "With all rules".into()));
    assert!(!tape.story().contains("the runs part"), "{}", tape.story());

    tape.give("phone: save jam; laptop: save tea", 0);
    tape.wait(2_000);
    tape.give("phone: look", 2_000);
    assert_eq!(
        tape.story().matches("Here the runs part. Without siblings: ").count(),
        1,
        "{}",
        tape.story()
    );
    assert_has(
        &tape.look().sentence,
        "Without siblings: the phone got … With all rules: the phone got … +",
    );

    let mut shared = Tape::load(tape.recording()).unwrap();
    assert_eq!(shared.catch_up(), tape.look());
    assert_eq!(shared.look().without.as_deref(), Some("Without siblings"));

    let run = tape.world().run();
    assert_eq!(World::replay(&run).unwrap().hash(), run.hash);
    let draft = lesson::draft(&run).unwrap();
    assert_has(&draft, "without siblings");
    assert_eq!(Tape::new(&draft, 0).unwrap().finish().hash, tape.look().hash);

    let scene = tape.give("switch siblings", 0);
    assert_eq!((scene.twin, scene.without), (None, None));
}

#[test]
#[ignore = "slow"]
fn a_lesson_made_of_a_run_keeps_its_clients_their_figure_and_the_twin() {
    let mut story = Tape::new(&script("lessons/failures", "last-write"), 0).unwrap();
    story.finish();
    story.give("take over", 500);
    for mut tape in [lab(3), story] {
        tape.give("without; switch siblings; phone: shop 8; laptop: shop 8", 0);
        let seen = tape.wait(9_000);
        let draft = tape.draft().unwrap();
        let steps = Tape::new(&draft, 0).unwrap().look().text.steps;
        let again = Tape::new(&draft, steps - 1).unwrap().finish();
        assert_eq!(seen.picture.figures[0].tone, Tone::Old);
        assert_eq!(again.picture.figures, seen.picture.figures, "{draft}");
        assert_eq!((again.picture.clients.len(), again.twin.is_some()), (2, true));
        assert_has(&seen.sentence, "Without siblings: saved … With all rules: saved");
    }
}

#[test]
#[ignore = "slow"]
fn a_broken_guarantee_is_shown_as_a_result() {
    let mut tape = lab(3);
    tape.give("show strong cart; clients phone@n1 laptop@n2; phone: save milk", 2_000);
    tape.give("switch read_index; partition n1 n2-n3", 5_000);
    let twin = tape.give("laptop: save eggs; phone: look", 6_000).twin.unwrap();
    assert_has(&twin.results.0, "The answers violate");
    assert_eq!(twin.results.1, "");
    assert_has(&tape.story(), "The answers violate");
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
        let (mut tape, mut rng) = (lab(3), Rng::new(seed));
        tape.give(["show strong cart", "show strong cart", "show cart"][seed as usize % 3], 0);
        let mut rules = switches(&mut tape);
        rules.retain(|_| rng.below(3) == 0 || seed < 3);
        rules.iter().for_each(|rule| tape.act(&format!("switch {}", rule.name)).unwrap());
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
            "write_quorum",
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
            .map_or_else(|| format!("not twin {effect}"), |it| format!("twin {it}"));
        let lesson = format!(
            "title Test; cluster; worst_crashes; show {keyspace} cart; name a b c by timer; clients phone@{{a}} laptop@{{b}}; \
            clients stay; phone: save milk; until agree and quiet; without {rule}; twin rules; do Go; {moves}; take Done. | {effect} and {opposite}"
        );
        failures.extend(play(&lesson.replace("; ", "\n")).err().map(|it| format!("{rule}, {it}")));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
