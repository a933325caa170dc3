//! A demo is a script with a recorded run: it plays what its author saw, and no reader can change it.

use kv_core::model::Keyspace;
use kv_stage::Tape;
use kv_stage::scene::{Caption, CaptionView, Focus, View};

use crate::{Reader, assert_has, one_key, said, script, step, tab};

fn caption(frame: u32, text: &str) -> Caption {
    Caption { frame, text: text.into(), view: CaptionView::Unchanged }
}

/// Opens the script that a tape writes of its run, and checks that it ends in the same way.
fn assert_repeats(author: &mut Tape) -> String {
    let seen = author.catch_up();
    let text = author.script_with("A demo", &[caption(0, "Watch.")]);
    let mut demo = Tape::new(&text, seen.text.step).unwrap();
    assert_eq!(demo.look().text.title, "A demo");
    demo.rehearse().unwrap();

    demo.seek(u32::MAX);
    let again = demo.catch_up();
    assert_eq!((again.frame, &again.hash), (seen.frame, &seen.hash), "{text}");
    assert_eq!((&again.picture, &again.twin), (&seen.picture, &seen.twin));
    assert_eq!(demo.overview().printed, author.overview().printed);
    assert_eq!(demo.script_with("A demo", &demo.overview().captions), text);
    said(&again)
}

#[test]
fn a_demo_of_the_home_figure_has_the_same_stale_read() {
    let mut author = Tape::new(&script("lessons/figures", "home"), 0).unwrap();
    author.give("toggle n1 n3; Ann: save eggs", 3_000);
    assert_has(&assert_repeats(&mut author), "missed “eggs”");

    author.pin("read_quorum", 2).unwrap();
    assert_has(&assert_repeats(&mut author), "got “eggs”");
}

#[test]
#[ignore = "slow"]
fn a_demo_has_the_traffic_the_typed_commands_the_button_and_the_twin() {
    let mut playground = tab(Keyspace::Eventual, 1);
    playground.give("slide write_quorum 1; kv put tea \"black  tea\"; power n2", 700);
    assert_repeats(&mut playground);

    let mut lesson = step("stale", 1);
    lesson.set_twin(Some(("latency".into(), 500))).unwrap();
    lesson.finish();
    assert_repeats(&mut lesson);
}

#[test]
fn a_reader_leaves_the_captions_behind_and_returns_to_them() {
    let mut tape = one_key(3);
    let first = tape.wait(200).frame;
    let end = tape.give("power n2; phone: save eggs", 500);
    tape.keep_run("A demo", &[caption(first, "Before."), caption(end.frame, "After.")]).unwrap();
    assert_eq!(tape.overview().true_captions, 2);

    tape.open(0).unwrap();
    assert_eq!(tape.catch_up().frame, first, "the author only waited before the first caption");
    tape.give("power n3", 100);
    assert_eq!((tape.overview().true_captions, tape.overview().captions.len()), (1, 2));

    tape.open(0).unwrap();
    tape.seek(end.frame);
    assert_eq!((tape.catch_up().hash, tape.overview().true_captions), (end.hash, 2));
}

#[test]
fn a_caption_does_not_show_the_move_that_follows_it() {
    let mut tape = one_key(3);
    let seen = tape.wait(100);
    let captions = [caption(seen.frame, "All servers run.")];
    tape.keep_run("A demo", &captions).unwrap();
    tape.give("power n2", 100);

    let mut demo = Tape::new(&tape.script_with("A demo", &captions), 0).unwrap();
    assert_eq!(demo.catch_up().picture, seen.picture);
}

#[test]
fn a_readers_move_at_a_caption_does_not_bring_the_authors_next_one() {
    let mut tape = one_key(3);
    let captions = [caption(tape.wait(100).frame, "All servers run.")];
    tape.keep_run("A demo", &captions).unwrap();
    tape.give("power n2", 100);

    let mut demo = Tape::new(&tape.script_with("A demo", &captions), 0).unwrap();
    demo.catch_up();
    demo.give("power n3", 100);
    assert!(demo.world().is_up(1) && !demo.world().is_up(2));
}

#[test]
fn each_frame_survives_the_script_and_no_caption_adds_a_line() {
    let captions: Vec<_> = (0..100).map(|frame| caption(frame, "x")).collect();
    let mut tape = one_key(1);
    tape.keep_run("A demo", &captions).unwrap();
    assert_eq!(tape.overview().captions, captions);

    tape.keep_run("A\nlab", &[caption(0, "x\ncrash n1")]).unwrap();
    assert_eq!(tape.overview().captions, [caption(0, "x crash n1")]);
}

#[test]
fn each_caption_keeps_its_own_view() {
    let ring = Focus { view: View::Ring, node: 0, peer: None, partition: None, bucket: None };
    let merkle =
        Focus { view: View::Merkle, node: 1, peer: Some(2), partition: Some(4), bucket: Some(0) };
    let views = [
        CaptionView::Open(ring),
        CaptionView::Open(merkle),
        CaptionView::Closed,
        CaptionView::Unchanged,
    ];
    let captions: Vec<Caption> =
        (0..).zip(views).map(|(frame, view)| Caption { view, ..caption(frame, "Look.") }).collect();

    let mut author = one_key(3);
    author.wait(100);
    let text = author.script_with("A demo", &captions);
    assert_has(&text, "at 0.01s open merkle n2 peer=n3 partition=4 bucket=0");

    let demo = Tape::new(&text, 0).unwrap();
    assert_eq!(demo.overview().captions, captions);
    assert_eq!(demo.script_with("A demo", &captions), text);
}

#[test]
fn a_mistyped_command_line_still_plays_but_fails_the_check() {
    for lines in
        ["kv ptu cart milk\nlab", "at 1s kv ptu cart milk\nlab", "do Go\nkv ptu cart milk\ntake"]
    {
        let tape = Tape::new(&format!("title x\ncluster nodes=1\n{lines}"), 0).unwrap();
        let error = tape.rehearse().unwrap_err();
        assert_eq!(error.line, Some(if lines.starts_with("do") { 4 } else { 3 }));
        assert_has(&error.reason, "Did you mean put?");
    }

    let right = "title x\ncluster\nshow strong a\ndo Go\nname b by timer\nkv put a 1 --if-absent --addr {b}\ntake";
    Tape::new(right, 0).unwrap().rehearse().unwrap();
}

#[test]
fn a_mistake_in_a_recorded_run_names_its_line() {
    for (line, reason) in [
        ("at soon crash n1", "needs a time"),
        ("at 99999999s end", "at most a day"),
        ("at 1s", "needs a command"),
        ("pin read_quorum", "needs a slider and a value"),
        ("at 0.5s shout", "not a command"),
        ("at 1s open ring", "must follow a caption at 1s"),
        ("at 1s crash n4", "there is no node n4; the last one is n1"),
    ] {
        let tape = Tape::new(&format!("title x\ncluster nodes=1\n{line}\nlab"), 0);
        let error = tape.and_then(|tape| tape.rehearse()).unwrap_err();
        assert_eq!(error.line, Some(3));
        assert_has(&error.reason, reason);
    }
}
