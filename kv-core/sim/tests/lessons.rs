//! Plays the lessons of the page, and tests the format in which they are written.
//!
//! With `--nocapture`, the first test prints what a reader is told. `LESSON_SEEDS=50` tries more seeds.

use std::fs;
use std::path::Path;

use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_sim::lesson::{Lesson, LessonError, Player, Tape, draft};
use kv_sim::{Action, SimConfig, World};

use crate::test_or_soak;

const SMALL: &str = "title Test
cluster
show cart
put n1 cart milk
until agree and quiet
ask What does the phone show?
- An error | told phone error
= Milk | told phone milk
do Read
phone: get n1 cart
until quiet
take Done.";

#[test]
fn the_right_answers_of_all_lessons_are_what_the_core_does() {
    let mut failures = Vec::new();
    for (name, text) in lessons() {
        match play(&text) {
            Ok(transcript) => println!("{name}\n{transcript}"),
            Err(error) => failures.push(format!("{name}, {error}")),
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn lessons_do_not_depend_on_a_lucky_seed() {
    let seeds = std::env::var("LESSON_SEEDS")
        .map_or_else(|_| test_or_soak(2, 3), |seeds| seeds.parse().unwrap());
    let mut failures = Vec::new();
    // An attack chooses its own seeds.
    for (name, text) in lessons().iter().filter(|(_, text)| !text.contains("\nattack")) {
        for seed in 2..=seeds {
            let played = play(&text.replace("\ncluster", &format!("\ncluster seed={seed}")));
            failures.extend(played.err().map(|error| format!("{name}, seed {seed}, {error}")));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn old_refused_late_and_missing_answers_are_traced_to_their_causes() {
    assert_told(&[
        (
            "stale",
            "Why “milk”? The laptop got milk: n3 was cut off from n1 … without knowing about eggs",
        ),
        ("quorum", "Why “error”? The phone was told “error”: … lost power … lost power"),
        ("ticket", "Why “too late”? Bob was told “too late”: Ann had written first"),
        ("timeout", "Why “not sure”? … n1 was cut off from n2 and n3"),
        (
            "election",
            "Why no answer? The phone has been waiting … needs its leader, but … lost power",
        ),
        ("election", "Why so slow? The phone waited … lost power … became the leader in term"),
    ]);
    assert!(!play(SMALL).unwrap().contains("\n    Why"), "a good answer raises no question");
}

#[test]
fn marks_are_traced_to_their_causes() {
    assert_told(&[
        ("repair", "n1 repaired the copy on n3: n3 lost power … before eggs was written"),
        ("power", "n2 read … from its log: n2 lost power"),
        ("silence", "n3 froze at … no server reported a change"),
        ("silence", "suspected n3 after … n3 froze"),
        ("silence", "heard from n3 again: n3 woke up"),
        ("election", "asked for votes … lost power … timer ran out"),
        ("election", "became the leader … lost power … a majority"),
        ("tie", "asked for votes … the last election had no winner"),
        ("cut-off", "stopped being the leader: … was cut off"),
        ("hint", "n1 gave n3 the writes that it had missed: n3 lost power"),
        ("merkle", "differed from … n2 was cut off from n1 … before eggs was written"),
    ]);
}

#[test]
fn each_cable_that_the_reader_cuts_has_a_mark_that_shows_its_moment() {
    let mut player = Player::new(Lesson::parse(SMALL).unwrap()).unwrap();
    let mut expected = Vec::new();
    for (command, link) in
        [("toggle n1 n2", (0, 1)), ("toggle n3 n2", (1, 2)), ("toggle n1 n2", (0, 1))]
    {
        player.act(command).unwrap();
        expected.push((vec![link], player.scene().picture));
    }
    player.finish().unwrap();
    for (index, expected) in expected.into_iter().enumerate() {
        let reason = player.why_mark(index).unwrap();
        assert_eq!((reason.links, reason.picture), expected);
    }
}

#[test]
fn an_attack_uses_the_quorums_that_the_reader_has_chosen() {
    let text = "title Test\ncluster\nask Safe?\n= Yes | survived\n- No | stale\ndo Try\nattack runs=20\ntake Done.";
    let mut player = Player::new(Lesson::parse(text).unwrap()).unwrap();
    player.act("set all write_quorum=1").unwrap();
    player.finish().unwrap();
    assert_eq!(player.scene().text.happened, Some(1));
    assert_eq!(
        player.world().config().settings,
        [(Setting::ReadQuorum, 2), (Setting::WriteQuorum, 1)]
    );
}

#[test]
fn the_example_for_teachers_plays() {
    let guide = include_str!("../../../docs/lessons.md");
    let (_, example) = guide.split_once("```text\n").unwrap();
    play(example.split_once("```").unwrap().0).unwrap();
}

#[test]
fn mistakes_are_reported_with_their_line() {
    for (right, wrong, message) in [
        ("told phone milk", "told phone eggs", "line 8: this answer is marked as right, but"),
        ("told phone error", "agree", "line 7: this answer is marked as wrong, but"),
        (" | told phone milk", "", "line 8: the right answer needs a condition"),
        ("= Milk", "- Milk", "line 12: a question needs `ask`, and exactly one answer"),
        ("until quiet", "until holds n1 tea", "line 11: `until holds n1 tea` still waits"),
        ("until quiet", "until dawn", "line 11: `dawn` is not a condition"),
        ("until quiet", "run 99999s", "line 11: a lesson can last at most"),
        ("get n1", "get n7", "line 10: there is no node"),
        ("show cart", "shout cart", "line 3: shout is not a command"),
        ("cluster", "cluster nodes=50", "line 2: a lesson can show at most 9 nodes"),
        ("cluster", "", "the first command must create the cluster"),
        ("do Read", "", "line 12: this step has no button"),
        ("take Done.", "", "the last step has no end"),
        ("title Test", "", "the lesson has no title"),
    ] {
        let error = play(&SMALL.replace(right, wrong)).unwrap_err().to_string();
        assert!(error.starts_with(message), "{error}");
    }
}

#[test]
fn a_reader_who_changes_the_run_is_shown_what_really_happened() {
    let mut player = Player::new(Lesson::parse(SMALL).unwrap()).unwrap();
    player.act("crash n1").unwrap();
    player.finish().unwrap();
    let text = player.scene().text;
    assert_eq!((text.happened, text.changed), (Some(0), true));
}

#[test]
fn going_back_shows_the_same_frames_including_what_the_reader_did() {
    let mut tape = Tape::new(Lesson::parse(SMALL).unwrap()).unwrap();
    tape.go();
    let mut scenes = Vec::new();
    while tape.player().is_moving() {
        if scenes.len() == 50 {
            tape.act("toggle n1 n2").unwrap();
        }
        scenes.push(tape.player().scene());
        tape.play(1).unwrap();
    }
    for pair in scenes.windows(21).rev().step_by(13) {
        tape.seek(pair[0].frame).unwrap();
        assert_eq!(tape.player().scene(), pair[0]);
        (0..20).for_each(|_| tape.play(1).unwrap());
        assert_eq!(tape.player().scene(), pair[20]);
    }
}

#[test]
fn a_lesson_made_of_a_run_repeats_it_exactly() {
    let config = SimConfig::default().with_pairs(&[("per_second", "5")]).unwrap();
    let mut world = World::new(config).unwrap();
    for command in ["put n1 cart \"oat milk\"", "crash n2", "strong_put n3 a b as=7", "get n4 cart"]
    {
        world.run_until(world.now() + Micros(1_234_567), u64::MAX);
        world.act(Action::parse(&world, command).unwrap()).unwrap();
    }
    world.run_until(world.now() + Micros(500_000), u64::MAX);
    let mut player = Player::new(Lesson::parse(&draft(&world.run()).unwrap()).unwrap()).unwrap();
    player.finish().unwrap();
    assert_eq!(player.world().hash(), world.hash());
}

/// Checks that each lesson tells the reader a line with this pattern, in which ` … ` stands for any text.
fn assert_told(cases: &[(&str, &str)]) {
    let lessons = lessons();
    for (lesson, pattern) in cases {
        let (_, text) = lessons.iter().find(|(name, _)| name.contains(lesson)).unwrap();
        let transcript = play(text).unwrap();
        let matches = |line: &str| {
            pattern
                .split(" … ")
                .try_fold(line, |rest, part| Some(rest.split_once(part)?.1))
                .is_some()
        };
        assert!(transcript.lines().any(matches), "{pattern}\n{transcript}");
    }
}

/// The names and texts of the lessons of the page.
fn lessons() -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../web/lessons");
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    let mut lessons: Vec<_> = files
        .map(|file| {
            (file.file_name().into_string().unwrap(), fs::read_to_string(file.path()).unwrap())
        })
        .collect();
    assert!(!lessons.is_empty());
    lessons.sort();
    lessons
}

/// Plays all steps of a lesson, and returns what happened in them and why. Each mark must have a reason.
fn play(text: &str) -> Result<String, LessonError> {
    let lesson = Lesson::parse(text)?;
    let steps = lesson.steps();
    let mut player = Player::new(lesson)?;
    let mut transcript = String::new();
    for step in 1..=steps {
        player.finish()?;
        let scene = player.scene();
        transcript += &format!("  step {step}, {} s\n", scene.frame / 60);
        for (index, mark) in scene.marks.iter().enumerate() {
            let reason = player.why_mark(index).unwrap();
            assert!(reason.sentence != mark.sentence && !reason.nodes.is_empty(), "{reason:?}");
            transcript += &format!("    {}\n      Why? {}\n", mark.sentence, reason.sentence);
        }
        for (index, client) in scene.picture.clients.iter().enumerate() {
            let Some(question) = &client.question else { continue };
            transcript +=
                &format!("    {question} {}\n", player.why_client(index).unwrap().sentence);
        }
        if step < steps {
            player.next_step()?;
        }
    }
    Ok(transcript)
}
