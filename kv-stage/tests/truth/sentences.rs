//! Compares each new sentence with the world in its frame: in the Lab, and in challenges, where a rule may be off.

use kv_core::model::event::EventKind;
use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::raft::Payload;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::raft::{Group, RaftEvent, RaftRole};
use kv_core::rng::Rng;
use kv_sim::World;
use kv_stage::Tape;
use kv_stage::challenge::{Core, Game};
use kv_stage::scene::Subject;

use super::check_reasons;
use crate::{Reader, assert_has, lab, pick, script, scripts, test_or_soak};

#[test]
#[ignore = "slow"]
fn the_sentences_of_the_lab_are_true_whatever_is_clicked() {
    let mut checked = Vec::new();
    for seed in 0..test_or_soak(4, 60) {
        let (mut tape, mut rng) = (lab(3), Rng::new(seed));
        tape.act(["show strong cart", "show cart"][seed as usize % 2]).unwrap();
        for round in 0..12 {
            let (a, client) = (rng.below(3), pick(&mut rng, &["phone", "laptop"]));
            let command = match rng.below(7) {
                0 => format!("power n{}", a + 1),
                1 => format!("toggle n{} n{}", a + 1, (a + 1) % 3 + 1),
                2 => format!("time_out n{}", a + 1),
                3 => format!("{client}: look"),
                _ => format!("{client}: save v{round}"),
            };
            // A client may be busy, and a leader has no timer.
            drop(tape.act(&command));
            watch(&mut tape, rng.between(100, 400), &mut checked);
        }
        check_reasons(&tape, &format!("seed {seed}"));
    }
    for claim in ["had it on disk", "committed", "pre-votes", "lost power"] {
        assert!(checked.contains(&claim), "no sentence said “{claim}”");
    }
}

#[test]
#[ignore = "slow"]
fn the_sentences_of_challenges_are_true_whatever_is_clicked() {
    let mut checked = Vec::new();
    for (_, text) in scripts("lessons/challenges") {
        for seed in 0..test_or_soak(3, 60) {
            let (mut game, mut rng) = (Game::new(&text, Core::AsWritten).unwrap(), Rng::new(seed));
            // The author's first moves lead to where the missing rule matters.
            let solution = game.solution();
            game.replay(&solution[..solution.len().min(seed as usize % 4)]).unwrap();
            for _ in 0..8 {
                let mut offered = game.board().offered;
                offered.retain(|it| it.obstacle.is_empty());
                if !offered.is_empty() {
                    game.make(&pick(&mut rng, &offered).command).unwrap();
                }
            }
            game.watch(|tape| {
                tape.seek(0);
                watch(tape, u64::MAX, &mut checked);
            });
        }
    }
    for claim in ["had it on disk", "did not have it on disk", "committed", "won a majority"] {
        assert!(checked.contains(&claim), "no sentence said “{claim}”");
    }
}

#[test]
fn a_write_that_is_confirmed_too_soon_is_not_said_to_be_on_disk() {
    let mut game = challenge("no-sync");
    game.replay(&["cut n1 n3".into(), "write phone".into()]).unwrap();
    let story = game.watch(|tape| tape.story());
    assert_has(&story, "once n1 and n2 had confirmed it, but … n2 did not have it on disk.");
}

#[test]
fn a_leader_that_too_few_have_elected_is_not_said_to_have_a_majority() {
    let text = script("lessons/challenges", "local-read").replace("read_index", "majority");
    let mut game = Game::new(&text, Core::AsWritten).unwrap();
    let moves = ["cut n1 n2", "cut n1 n3", "cut n2 n3", "wait", "write laptop"];
    game.replay(&moves.map(String::from)).unwrap();
    let (story, why) = game.watch(|tape| {
        tape.catch_up();
        (tape.story(), tape.why(Subject::Client(1)).unwrap().sentence)
    });
    assert_has(&story, "became the leader, although only … had voted for it.");
    assert_has(&why, "although only … had it");
    assert!(!story.contains("majority"), "{story}");
}

#[test]
fn the_commit_of_figure_8_is_told_and_ticks_half_of_the_goal() {
    let mut game = challenge("figure-8");
    let ticks = |game: &Game| game.board().parts.iter().map(|it| it.1).collect::<Vec<_>>();
    let solution = game.solution();
    assert_eq!(ticks(&game), [false, false]);
    game.replay(&solution[..2]).unwrap();
    assert_eq!(ticks(&game), [true, false]);
    assert_has(&game.watch(|tape| tape.story()), "committed “eggs” … No entry of its own term");
    game.replay(&solution[2..]).unwrap();
    assert_eq!(ticks(&game), [true, true]);
}

#[test]
fn the_first_part_of_a_goal_is_ticked_before_the_last_move() {
    for name in ["not-sure", "unsee", "lost-write"] {
        let mut game = challenge(name);
        assert!(game.board().parts.iter().all(|it| !it.1), "{name}");
        game.replay(game.solution().split_last().unwrap().1).unwrap();
        assert!(matches!(game.board().parts[..], [(_, true), (_, false)]), "{name}");
    }
}

#[test]
fn a_cut_off_follower_is_said_to_ask_for_pre_votes() {
    let mut tape = lab(3);
    let servers = tape.give("show strong cart", 100).picture.servers;
    let leader = servers.iter().position(|it| it.leads).unwrap();
    tape.give(&format!("toggle n{} n{}", leader + 1, (leader + 1) % 3 + 1), 4_000);
    assert_has(&tape.story(), "asked for pre-votes, without leaving term");
    let cut = tape.overview().marks.into_iter().find(|it| it.label.text == "cable cut").unwrap();
    assert_has(
        &tape.why(Subject::Mark(cut.number)).unwrap().sentence,
        "then … asked for pre-votes",
    );
}

fn challenge(name: &str) -> Game {
    Game::new(&script("lessons/challenges", name), Core::AsWritten).unwrap()
}

/// Plays frames, and checks each sentence when it appears. Notes which claims were checked.
fn watch(tape: &mut Tape, frames: u64, checked: &mut Vec<&'static str>) {
    let mut shown = String::new();
    for _ in 0..frames {
        let scene = tape.look();
        if scene.sentence != shown {
            // An older sentence was checked in its own frame.
            let is_new = |it: &kv_stage::scene::Mark| it.frame == scene.frame;
            for mark in tape.overview().marks.into_iter().filter(is_new) {
                let client =
                    scene.picture.clients.iter().position(|it| mark.sentence.contains(&*it.name));
                checked.extend(check(
                    tape.world(),
                    &mark.sentence,
                    client.map(|it| 1_000 + 2 * it as u16),
                ));
            }
            shown = scene.sentence;
        }
        if !tape.play().unwrap() {
            return;
        }
    }
}

/// Checks a sentence, and returns its claim if it makes one that is known here.
fn check(world: &World, sentence: &str, client: Option<u16>) -> Option<&'static str> {
    let claims = [
        "did not have it on disk",
        "had it on disk",
        "committed",
        "pre-votes",
        "won a majority",
        "lost power",
    ];
    let claim = claims.into_iter().find(|claim| sentence.contains(claim))?;
    let (named, last_number) = (nodes_in(sentence), numbers_in(sentence).last());
    let is_true = match claim {
        "did not have it on disk" => {
            let hasty = nodes_in(sentence.split_once("but").unwrap().1);
            is_on_disks(world, client, &|node, has| {
                !named.contains(&node) || has != hasty.contains(&node)
            })
        }
        "had it on disk" => is_on_disks(world, client, &|node, has| has || !named.contains(&node)),
        "committed" => {
            let index =
                Index(numbers_in(sentence.split_once("at index").unwrap().1).next().unwrap());
            let value = sentence.split(['“', '”']).nth(1).unwrap().as_bytes();
            let has = |node: &u16| {
                replica(world, *node).is_none_or(|it| {
                    match it.log().get(index).map(|it| &it.payload) {
                        Some(Payload::Command(bytes)) => {
                            bytes.windows(value.len()).any(|it| it == value)
                        }
                        _ => false,
                    }
                })
            };
            replica(world, named[0]).is_none_or(|it| it.view().commit >= index)
                && named.iter().all(has)
        }
        "pre-votes" => world.trace_since(0).any(|it| {
            matches!(it.event.kind, EventKind::Raft { event: RaftEvent::Asked { term }, .. }
                if it.node == named[0] && Some(term.0 - 1) == last_number)
        }),
        "won a majority" => replica(world, named[0]).map(Group::view).is_none_or(|own| {
            let views = (0..world.nodes()).map(|node| replica(world, node).map(Group::view));
            let votes = views.filter(|it| it.as_ref().is_none_or(|it| it.vote == Some(own.me)));
            own.role == RaftRole::Leader && 2 * votes.count() > own.membership.voters.len()
        }),
        _ => world.actions().iter().any(|it| it.action == kv_sim::Action::Crash { node: named[0] }),
    };
    assert!(is_true, "“{sentence}” is false after {:?}", world.actions());
    Some(claim)
}

/// Whether the disks agree with a claim about the write that this client has had confirmed last.
fn is_on_disks(world: &World, client: Option<u16>, claim: &dyn Fn(u16, bool) -> bool) -> bool {
    let writes = world.operations().filter(|it| client.is_some() && it.client == client);
    let writes = writes.filter_map(|record| match &record.outcome {
        Some((at, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))) => {
            Some((*at, record, *dot))
        }
        _ => None,
    });
    let (_, record, dot) = writes.max_by_key(|it| it.0).unwrap();
    (0..world.nodes()).all(|node| claim(node, world.is_on_disk(node, record.operation.key(), dot)))
}

fn replica(world: &World, node: u16) -> Option<&Group> {
    let group: GroupId = world.layout()?.shard_of(b"cart")?.group();
    world.node(node)?.raft_group(group)
}

fn nodes_in(text: &str) -> Vec<u16> {
    let words = text.split(|it: char| !it.is_alphanumeric());
    words.filter_map(|word| Some(word.strip_prefix('n')?.parse::<u16>().ok()? - 1)).collect()
}

fn numbers_in(text: &str) -> impl Iterator<Item = u64> {
    text.split(|it: char| !it.is_alphanumeric()).filter_map(|word| word.parse().ok())
}
