//! Tests the explanations of answers, actions and elections, and the comparison of a run with its twin.

use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::Ratio;
use kv_sim::checker::Property;
use kv_sim::twin::Twin;
use kv_sim::why::{self, Explanation, Finding, Why};
use kv_sim::{Action, History, SimConfig, Workload, World};

const STALE_READ: &str = "set n1 read_quorum=1 write_quorum=1; put n1 cart milk; partition n1 n2-n3; \
                          put n1 cart eggs; get n3 cart";

/// Three nodes that get a command every ten seconds, beginning at 10 s.
fn play(commands: &str) -> World {
    let mut world = World::new(SimConfig { nodes: 3, ..SimConfig::default() }).unwrap();
    world.run_until(Mono(10_000_000), u64::MAX);
    for command in commands.split("; ") {
        world.act(Action::parse(&world, command).unwrap()).unwrap();
        world.run_until(world.now() + Micros::from_millis(10_000), u64::MAX);
    }
    world
}

fn laptop(_: Option<u16>) -> String {
    "the laptop".into()
}

fn explain_last(commands: &str) -> Explanation {
    let world = play(commands);
    Why::new(&world, &laptop).action(world.actions().len() - 1).unwrap()
}

#[test]
fn an_old_answer_is_traced_to_the_cut_that_kept_the_write_away() {
    let explanation = explain_last(STALE_READ);
    assert_eq!(
        explanation.sentence,
        "The laptop got milk: n3 was cut off from n1 at 30.0 s, and n3 answered without knowing about eggs."
    );
    assert_eq!(
        explanation.steps.iter().map(|step| &step.text).collect::<Vec<_>>(),
        [
            "n3 was cut off from n1",
            "the laptop asked n1 to set cart to eggs",
            "n1 stored eggs",
            "the laptop was told “saved”: it was enough that n1 had it on disk",
            "the laptop asked n3 for cart",
            "the laptop got milk: hearing from n3 was enough",
        ]
    );
    assert!(explanation.nodes.iter().eq(&[0, 2]) && explanation.links.iter().eq(&[(0, 2)]));
}

#[test]
fn a_sentence_names_the_faults_that_lasted_and_not_those_that_were_repaired() {
    for (commands, expected) in [
        (
            "crash n1; restart n1; crash n2; crash n3; get n1 cart",
            "refused: cart needs a quorum among n1, n2 and n3, but n2 lost power at 30.0 s and n3 lost power at 40.0 s.",
        ),
        ("partition n1 n2-n3; strong_get n1 cart", "but n1 was cut off from n2 and n3 at 10.0 s."),
        ("pause n1; get n1 cart", "got no answer: it asked n1, but n1 was suspended at 10.0 s."),
        ("network latency=200ms..200ms; get n1 cart", "waited 400 ms for its answer: cart needs"),
        ("crash n3; put n1 cart tea", "told “saved”: it was enough that n1 and n2 had it on disk."),
        ("crash n3", "suspected n3 after"),
        ("crash n3; put n1 cart tea; restart n3", "n1 gave n3 the writes that it had missed"),
    ] {
        let sentence = explain_last(commands).sentence;
        assert!(sentence.contains(expected), "{commands}: {sentence}");
    }
}

#[test]
fn an_election_is_traced_to_the_crash_of_the_leader() {
    let sentence = Why::new(&play("crash n1"), &laptop).election(Some(0)).unwrap().sentence;
    assert!(sentence.contains(": n1 lost power at 10.0 s, and a majority"), "{sentence}");
}

#[test]
fn answers_are_called_old_only_if_the_checker_agrees() {
    for quorum in [1, 2] {
        let writes = Ratio::per_mille(500);
        let workload = Workload {
            clients: 20,
            per_second: 300,
            keys: 2,
            writes,
            quorum,
            ..Workload::default()
        };
        let mut world = play("network lose=0.05");
        world.act(Action::Workload(workload)).unwrap();
        world.run_until(world.now() + Micros::from_millis(2_000), u64::MAX);
        let mut history = History::default();
        history.follow(&world);
        let verdict = Property::Latest.check(&history.operations(Property::Latest));
        let has_old = world.operations().any(|one| why::finding(&world, one) == Finding::Old);
        assert_eq!((has_old, verdict.violation().is_some()), (quorum == 1, quorum == 1));
    }
}

#[test]
fn a_twin_finds_the_first_other_answer_and_follows_back_in_time() {
    let world = play(STALE_READ);
    let mut twin = Twin::new(world.config(), Setting::ReadQuorum, 3).unwrap();
    twin.follow(&world).unwrap();
    let [first] = twin.differences() else { panic!("{:?}", twin.differences()) };
    assert_eq!((first.original.called, first.answer.as_str()), (Mono(40_000_000), "refused"));
    let hash = twin.world().hash();
    twin.follow(&play("set n1 read_quorum=1 write_quorum=1")).unwrap();
    assert_eq!(twin.world().now(), Mono(20_000_000));
    twin.follow(&world).unwrap();
    assert_eq!((twin.world().hash(), twin.differences().len(), twin.left_out()), (hash, 1, 0));
}
