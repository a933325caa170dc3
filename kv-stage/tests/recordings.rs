//! A recording shows the same frames again: after going back, on another branch, and to somebody else.

use kv_core::model::Keyspace;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;
use kv_sim::{Action, SimConfig, World, nemesis, share_link};
use kv_stage::lesson::draft;
use kv_stage::scene::{Phase, Scene};
use kv_stage::{Input, Recording, SavedTape, Tape};

use crate::{Reader, assert_has, one_key, said, step, tab, test_or_soak};

const STALE_READ: &str =
    "slide read_quorum 1; slide write_quorum 1; partition n1; phone: save eggs; laptop: look";

/// A scene without what depends on how far its branch has been played.
fn moment(tape: &mut Tape) -> Scene {
    Scene { length: 0, moving: true, ..tape.scene() }
}

#[test]
#[ignore = "slow"]
fn going_back_shows_the_same_frames_including_what_the_reader_did() {
    let mut tape = one_key(5);
    let mut scenes = Vec::new();
    let commands = [
        "power n2",
        "slide requests 10",
        "phone: save eggs",
        "add",
        "fault n1 misread",
        "laptop: look",
    ];
    for frame in 0..1_500 {
        if frame % 200 == 50
            && let Some(command) = commands.get(frame / 200)
        {
            tape.act(command).unwrap();
        }
        scenes.push(moment(&mut tape));
        tape.play().unwrap();
    }
    for frames in scenes.windows(21).rev().step_by(37) {
        tape.seek(frames[0].frame);
        tape.catch_up();
        assert_eq!(moment(&mut tape), frames[0]);
        (0..20).for_each(|_| _ = tape.play().unwrap());
        assert_eq!(moment(&mut tape), frames[20]);
    }
}

#[test]
#[ignore = "slow"]
fn the_recipient_sees_what_the_sender_saw() {
    let mut causal = one_key(5);
    causal.give("show causal note; phone: save hello; power n4", 700);
    causal.set_twin(Some(("latency".into(), 500))).unwrap();
    causal.catch_up();
    let mut changed = step("overlap", 1);
    changed.give("toggle n1 n2", 100);
    changed.pin("write_quorum", 1).unwrap();
    changed.catch_up();
    let mut clicked = step("cut-off", 1);
    clicked.give("heal", 100);
    for mut sender in [causal, changed, clicked] {
        let mut recipient = Tape::load(sender.recording()).unwrap();
        recipient.catch_up();
        assert_eq!(moment(&mut recipient), moment(&mut sender));
        assert_eq!(recipient.overview(), sender.overview());
        assert_eq!(World::replay(&recipient.world().run()).unwrap().hash(), sender.world().hash());
    }
}

#[test]
#[ignore = "slow"]
fn a_slider_replays_a_demo_with_the_same_moves() {
    let mut sender = one_key(3);
    let scene = sender.give(STALE_READ, 500);
    let last = |scene: &Scene, client: usize| {
        let line = scene.picture.clients[client].receipt.last().unwrap();
        format!("{} {}", line.text, line.status)
    };
    assert_eq!(last(&scene, 1), "eggs missing");
    let mut demo = Tape::load(sender.recording()).unwrap();
    demo.pin("write_quorum", 2).unwrap();
    let scene = demo.catch_up();
    assert_eq!(last(&scene, 0), "eggs not sure");
    assert_eq!(last(&scene, 1), "milk read", "the read must still follow the answer to the write");
    demo.pin("write_quorum", 1).unwrap();
    assert_eq!(last(&demo.catch_up(), 1), "eggs missing");
}

#[test]
#[ignore = "slow"]
fn a_command_in_the_past_begins_a_branch_with_its_own_verdicts() {
    let is_broken = |tape: &mut Tape| tape.details().checks[0].result == "broken";
    let mut tape = one_key(3);
    let end = tape.give(STALE_READ, 500);
    assert!(is_broken(&mut tape));
    tape.seek(0);
    tape.catch_up();
    assert!(!is_broken(&mut tape));
    assert!(tape.story().contains("and missed"), "the timeline keeps what comes later");
    tape.give("slide read_quorum 2; power n3", 20_000);
    assert_eq!((tape.overview().branch, tape.story().contains("and missed")), (1, false));
    tape.switch(0);
    assert_eq!(tape.catch_up(), end);
}

#[test]
fn a_saved_tape_comes_back_with_its_branches_and_its_frame() {
    let mut tape = one_key(3);
    let first_end = tape.give("power n2; phone: look", 300);
    tape.seek(5);
    tape.catch_up();
    tape.give("power n3; phone: save eggs", 300);
    tape.seek(8);
    let left = tape.catch_up();

    let mut resumed = Tape::resume(tape.saved()).unwrap();
    assert_eq!(resumed.catch_up(), left);
    assert_eq!(resumed.story(), tape.story(), "the timeline knows what comes later");
    assert_eq!(
        (resumed.overview().branches, resumed.overview().branch),
        (tape.overview().branches, 1)
    );

    resumed.switch(0);
    resumed.seek(first_end.frame);
    assert_eq!(resumed.catch_up(), first_end);

    assert!(Tape::resume(SavedTape { branch: 2, ..tape.saved() }).is_err());
    let mut shortened = tape.saved();
    shortened.branches[1].length = 0;
    assert!(Tape::resume(shortened).is_err());
}

#[test]
fn a_twin_gets_the_same_commands_and_leaves_the_original_as_it_was() {
    let mut tape = one_key(3);
    let alone = tape.give("power n2; power n3; phone: look", 1_000);
    tape.set_twin(Some(("read_quorum".into(), 1))).unwrap();
    let scene = tape.catch_up();
    assert_eq!((&scene.picture, &scene.hash), (&alone.picture, &alone.hash));
    assert_has(&said(&scene), "got an error");
    assert_has(&scene.twin.unwrap().sentence.last().unwrap().text, "got “milk”");
    assert_eq!(tape.overview().twin_samples.len(), tape.overview().samples.len());
}

#[test]
#[ignore = "slow"]
fn a_lesson_made_of_a_run_repeats_it_exactly_and_follows_its_keys() {
    let mut world =
        World::new(SimConfig::default().with_pairs(&[("per_second", "5")]).unwrap()).unwrap();
    for command in [
        "put n1 cart \"oat milk\" as=1000",
        "crash n2",
        "strong_put n3 a b as=1002",
        "get n2 cart as=1000",
    ] {
        world.run_until(world.now() + Micros(1_234_567), u64::MAX);
        world.act(Action::parse(&world, command).unwrap()).unwrap();
    }
    world.run_until(world.now() + Micros(500_000), u64::MAX);
    let text = draft(&world.run());
    assert_eq!(text.lines().filter(|line| line.starts_with("show")).count(), 3);
    for world in [world, nemesis::run(1, 20).unwrap(), nemesis::run(2, 20).unwrap()] {
        let mut tape = Tape::new(&draft(&world.run()), 0).unwrap();
        tape.finish();
        assert_eq!(tape.world().hash(), world.hash());
    }
}

#[test]
#[ignore = "slow"]
fn the_page_repeats_the_run_in_its_own_link_for_kv_replay() {
    let typed = "kv put tea black --context me; kv get tea; kv scan k10; kv backup monday; load n1 2 bytes=500";
    for keyspace in [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong] {
        let mut sender = tab(keyspace, 1);
        sender.give(typed, 400);
        let link = share_link::share(&sender.world().run()).unwrap();

        let script = draft(&share_link::decode(&link).unwrap().run);
        let mut recipient = Tape::new(&script, 0).unwrap();
        assert_eq!(recipient.finish().hash, sender.look().hash, "{keyspace:?}");
        assert_eq!(recipient.overview().key, "tea", "{keyspace:?}");
    }
}

#[test]
#[ignore = "slow"]
fn hostile_commands_are_refused_or_harmless() {
    let list = |text: &'static str| text.split(',').collect::<Vec<_>>();
    let words = list(
        "power,toggle,slide,load,fault,provoke,inject,repair,dismiss,reshard,show,twin,compare,view,reread,\
         phone:,until,add,set all,clients,begin,hurry until,name,check,temporarily pause,temporarily partition,\
         temporarily cut,temporarily slide,undo,inherit,replace_disk,wipe,encoded",
    );
    let arguments = list(
        "n1,n2,n0,n9,n65536,0,3,99999999999999999999,18446744073709551615,latency,replicas,flip,misread,\
         full,\",é,,save,look,holds,leads,any,storage,strong,a@n2,stay,waiting,twin",
    );
    for seed in 0..test_or_soak(6, 200) {
        let mut rng = Rng::new(seed);
        let mut pick = |from: &[&'static str]| from[rng.below(from.len() as u64) as usize];
        let command = |frame| {
            let parts = [pick(&words), pick(&arguments), pick(&arguments), pick(&["", "", "n1"])];
            Input { frame, command: parts.join(" ").trim().into(), waited: false }
        };
        let inputs = (0..150).map(command).collect();
        let recording = Recording { inputs, length: 150, ..one_key(3).recording() };
        let mut tape = Tape::load(recording).unwrap();
        assert_eq!(tape.catch_up().text.phase, Phase::Free);
        assert!(!tape.overview().sliders.is_empty());
    }
    let backwards = Recording {
        inputs: vec![Input { frame: 9, command: "go".into(), waited: false }],
        ..one_key(1).recording()
    };
    assert_has(&Tape::load(backwards).err().unwrap().to_string(), "not in order");
}
