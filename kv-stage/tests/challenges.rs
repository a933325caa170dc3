//! Plays the challenges of the page, and grades honest and dishonest solutions.

use std::collections::BTreeSet;

use kv_core::primitives::rng::Rng;
use kv_stage::challenge::{Core, Game, Solution, Status, grade, verify, verify_variant};

use crate::{Reader, assert_has, example, script, scripts, test_or_soak};

#[test]
#[ignore = "slow"]
fn each_solution_wins_while_doing_nothing_and_the_correct_core_do_not() {
    let challenges = scripts("lessons/challenges");
    for (name, text) in &challenges {
        let verdict = verify_variant(text, "").unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_has(&verdict, "the solution wins");
    }
    assert!(
        ('1'..='6').all(|chapter| challenges.iter().any(|(name, _)| name.starts_with(chapter)))
    );
}

#[test]
#[ignore = "slow"]
fn each_variant_can_be_solved() {
    let mut failures = Vec::new();
    for (name, text) in scripts("lessons/challenges") {
        // A hundred attacks take a second. Such a challenge has few variants, each with its own solution.
        let has_attacks = text.contains("\nattacks ");
        let mut checked = BTreeSet::new();
        let students = test_or_soak(if has_attacks { 2 } else { 10 }, 100);
        for student in (0..students).map(|number| format!("student {number}")) {
            let game = Game::for_student(&text, &student, Core::AsWritten).unwrap();
            if !checked.insert(game.solution()) && has_attacks {
                continue;
            }
            let error = verify_variant(&text, &student).err();
            failures.extend(error.map(|error| format!("{name}, {student}, {error}")));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
#[ignore = "slow"]
fn the_moves_of_a_friend_seldom_solve_a_variant() {
    let mut copied = Vec::new();
    for (name, source) in scripts("lessons/challenges") {
        let moves = |student: u32| {
            Game::for_student(&source, &student.to_string(), Core::AsWritten).unwrap().solution()
        };
        // With three servers, a third of all guesses are right. Far fewer than 100 pairs can exceed a half by chance.
        let pairs = if source.contains("\nattacks ") { test_or_soak(6, 100) } else { 100 };
        let is_solved = |student: &u32| {
            let build = kv_stage::build();
            let source = source.clone();
            let moves = moves(student + 1);
            let solution = Solution { build, source, student: student.to_string(), moves };
            grade(&solution.source, &solution).unwrap().result == "solved"
        };
        copied.push((name, 100 * (0..pairs).filter(is_solved).count() as u32 / pairs));
    }
    println!("percent of copied solutions that count: {copied:#?}");
    assert!(copied.iter().all(|(_, percent)| *percent <= 50), "{copied:#?}");
}

#[test]
fn a_solution_is_graded_against_the_variant_of_its_student() {
    let name = "stale-read";
    let student = "student 1";
    let moves = Game::for_student(&text(name), student, Core::AsWritten).unwrap().solution();
    let anonymous = Solution { moves, ..solution(name, "") };
    let own = Solution { student: student.into(), ..anonymous.clone() };
    assert_has(&graded(name, &own), "[solved]");
    assert!(!graded(name, &anonymous).contains("[solved]"));
}

#[test]
fn the_example_for_teachers_is_sound() {
    let guide = include_str!("../../docs/challenges.md");
    assert_has(&verify(example(guide)).unwrap(), "wins in 3 moves");
}

#[test]
#[ignore = "slow"]
fn the_rules_that_no_built_in_challenge_removes_can_be_exploited_too() {
    let quorum = text("stale-read")
        .replace("read_quorum=1", "")
        .replace("par 3", "par 4\nwithout write_quorum")
        .replace("solution ", "solution cut n1 n2; ")
        .replace("put n1 cart milk", "phone: put n1 cart milk as=1");
    verify(&quorum).unwrap();
    let majority = text("local-read").replace("read_index", "majority").replace("par 3", "par 6");
    let moves = "solution cut {old} {a}; cut {old} {b}; wait; wait;";
    verify(&majority.replace("solution cut {old} {a};", moves)).unwrap();
}

#[test]
fn solutions_other_than_the_authors_count() {
    for (name, moves) in [
        ("stale-read", "cut n3 n1; write laptop; read phone"),
        ("lost-write", "crash n2; crash n3; write phone; wipe n1"),
        ("no-sync", "crash n3; write phone; crash n2; crash n1; start n2; start n3; read laptop"),
    ] {
        assert_has(&played(name, moves), "[solved]");
    }
}

#[test]
fn moves_that_miss_the_point_do_not_count() {
    for (name, moves) in [
        ("lost-write", "write phone; crash n2; crash n3; wipe n1; wait"),
        ("not-sure", "write phone; drop n1 n3; drop n1 n2; wait"),
    ] {
        assert_has(&played(name, moves), "[not solved]");
    }
}

#[test]
#[ignore = "slow"]
fn settings_that_are_nearly_right_get_a_counterexample() {
    for (name, moves, reason) in [
        ("two-crashes", "set replicas 5; set read_quorum 3", "The read was stale."),
        ("two-crashes", "set replicas 5; set write_quorum 3", "The read was stale."),
        ("two-crashes", "set replicas 4; set write_quorum 3", "failed."),
        ("always-writable", "set write_quorum 2", "A read was stale."),
        ("always-writable", "set read_quorum 5; set write_quorum 1", "only one server down."),
        ("always-writable", "set read_quorum 4; set write_quorum 1", "a lone server"),
        ("detector", "set gossip_interval_ms 100", "nobody suspected"),
    ] {
        assert_has(&played(name, moves), &format!("[not solved] Attack … {reason}"));
    }
}

#[test]
#[ignore = "slow"]
fn an_attack_begins_only_when_the_settings_are_confirmed() {
    let mut game = Game::new(&text("two-crashes"), Core::AsWritten).unwrap();
    game.replay(&["set replicas 5".into(), "set read_quorum 3".into()]).unwrap();
    while game.attack().unwrap() {}
    let story = game.watch(|tape| {
        while tape.play().unwrap() {}
        tape.story()
    });
    assert!(story.contains("crashed") && !story.contains("change failed"), "{story}");
}

#[test]
#[ignore = "slow"]
fn a_link_that_does_not_follow_the_rules_is_rejected_with_the_reason() {
    let honest = solution("stale-read", "cut n1 n3; write phone; read laptop");
    let edited = |from, to| Solution { source: honest.source.replace(from, to), ..honest.clone() };
    for (solution, verdict) in [
        (edited("hint R", "hint Well, R"), "[solved]"),
        (solution("stale-read", "write phone; read laptop"), "[not solved]"),
        (solution("lost-write", "wait"), "[rejected] … another challenge: “Lose a saved write”"),
        (Solution { build: "0".into(), ..honest.clone() }, "[rejected] … another release"),
        (edited("write_quorum=2", "write_quorum=1"), "[rejected] … changes the rules"),
        (edited("| stale and broken latest", "| down n1"), "[rejected] … changes the rules"),
        (solution("stale-read", "wait; wipe n1"), "[rejected] Move 2: … does not allow “wipe n1”"),
        (solution("stale-read", "take over"), "[rejected] … does not allow"),
        (solution("stale-read", "crash n9"), "[rejected] … not possible"),
        (solution("stale-read", &["wait"; 61].join("; ")), "[rejected] … at most 60 moves"),
    ] {
        assert_has(&graded("stale-read", &solution), verdict);
    }
    for (name, moves, reason) in [
        ("lost-write", "write phone; wipe n1; wipe n2", "only once"),
        ("detector", "set loss 0", "does not allow"),
        ("two-crashes", "set replicas 9", "does not allow"),
    ] {
        assert_has(&played(name, moves), &format!("[rejected] … {reason}"));
    }
}

/// The stage must show the game that was checked, and a link must repeat it, whatever was undone on the way.
#[test]
#[ignore = "slow"]
fn random_games_replay_exactly_and_never_beat_the_correct_core() {
    for (name, text) in scripts("lessons/challenges") {
        for seed in 0..test_or_soak(4, 200) {
            let core = [Core::AsWritten, Core::Correct][seed as usize % 2];
            let mut game = Game::new(&text, core).unwrap();
            let mut rng = Rng::new(seed);
            for _ in 0..20 {
                let mut offered = game.board().offered;
                offered.retain(|offer| offer.obstacle.is_empty());
                match offered.get(rng.below(offered.len() as u64 + 1) as usize) {
                    Some(chosen) => game.make(&chosen.command).unwrap(),
                    None if offered.is_empty() => break,
                    None => game.undo(1),
                }
            }
            let board = game.board();
            let moves: Vec<_> = board.made.iter().map(|made| made.command.clone()).collect();
            let mut again = Game::new(&text, core).unwrap();
            again.replay(&moves).unwrap();
            let watched = game.watch(|tape| {
                tape.seek(0);
                while tape.play().unwrap() {}
                tape.look()
            });
            assert_eq!(board, again.board(), "{name}: {moves:?}");
            assert_eq!(watched, again.watch(Reader::catch_up), "{name}: {moves:?}");
            let is_safe = core == Core::Correct && !board.rule.is_empty();
            assert!(!is_safe || board.status == Status::Open, "{name}: {moves:?}");
        }
    }
}

fn text(name: &str) -> String {
    script("lessons/challenges", name)
}

fn solution(name: &str, moves: &str) -> Solution {
    let moves = moves.split("; ").map(String::from).collect();
    Solution { build: kv_stage::build(), source: text(name), student: String::new(), moves }
}

fn graded(name: &str, solution: &Solution) -> String {
    let grade = grade(&text(name), solution).unwrap();
    format!("[{}] {}", grade.result, grade.reason)
}

fn played(name: &str, moves: &str) -> String {
    graded(name, &solution(name, moves))
}
