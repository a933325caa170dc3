//! "Why?" names the faults that contributed to an answer, and no others.

use kv_stage::scene::{Reason, Subject};
use kv_stage::{Tape, details};

use crate::{Reader, assert_has};

/// Gives a cluster a command every five seconds, and explains the phone's last answer.
fn explain(nodes: u16, commands: &str) -> Reason {
    let script =
        format!("title Test\ncluster nodes={nodes}\nshow cart\nclients phone@n1 laptop@n3\nlab");
    let mut tape = Tape::new(&script, 0).unwrap();
    tape.give(commands, 5_000);
    tape.why(Subject::Client(0)).unwrap()
}

#[test]
fn an_old_answer_is_traced_to_the_cut_that_kept_the_write_away() {
    let commands = "set all read_quorum=1 write_quorum=1; laptop: save milk; partition n1; laptop: save eggs; phone: look";
    let reason = explain(3, commands);
    assert_has(
        &reason.sentence,
        "The phone got milk: n1 was cut off from n3 at … and n1 answered without knowing about eggs.",
    );
    assert_eq!(
        reason.steps.iter().map(|(_, text)| text).collect::<Vec<_>>(),
        [
            "n1 was cut off from n3",
            "the laptop asked n3 to set cart to eggs",
            "n3 first read what the write replaces",
            "n3 stored eggs",
            "the laptop was told “saved”: it was enough that n3 had confirmed it",
            "n2 stored eggs",
            "the phone asked n1 for cart",
            "the phone got milk: hearing from n1 was enough",
        ]
    );
}

#[test]
#[ignore = "slow"]
fn only_faults_that_contributed_are_named() {
    for (nodes, commands, named, innocent) in [
        (
            3,
            "crash n1; restart n1; crash n2; crash n3; phone: look",
            "n2 lost power … n3 lost power",
            "n1 lost",
        ),
        // One of the two would have been enough, so neither made the difference alone.
        (
            3,
            "set all read_quorum=3; crash n2; crash n3; phone: look",
            "n2 lost power … n3 lost power",
            "n1 lost",
        ),
        (
            3,
            "partition n1; phone: strong_get n1 cart",
            "but n1 was cut off from n2 and n3",
            "lost power",
        ),
        (3, "crash n3; pause n1; phone: look", "it asked n1, but n1 froze", "n3 lost"),
        (
            3,
            "crash n3; network latency=200ms; phone: look",
            "waited 400 ms … began to take up to 200 ms",
            "n3 lost",
        ),
        (
            3,
            "crash n2; run 5s; network latency=900ms; phone: strong_put n1 cart tea",
            "began to take up to 900 ms",
            "n2 lost",
        ),
        (
            3,
            "fill n2 free=0; crash n3; set all write_quorum=3; phone: save tea",
            "n3 lost power",
            "disk",
        ),
        (5, "crash n1; restart n1; network latency=200ms; phone: look", "began to take", "n1 lost"),
        (
            3,
            "crash n3; phone: save tea",
            "told “saved”: it was enough that n1 and n2 had confirmed it.",
            "n3 lost",
        ),
        (
            3,
            "show causal cart; laptop: save milk; partition n1; phone: save tea; crash n2; phone: causal_put n3 cart jam",
            "n3 lacked a write … cut off from n1",
            "n2 lost",
        ),
    ] {
        let sentence = explain(nodes, commands).sentence;
        assert_has(&sentence, named);
        assert!(!sentence.contains(innocent), "{commands}: {sentence}");
    }
}

#[test]
fn a_request_that_was_passed_to_a_frozen_owner_says_so() {
    let script = "title Test\ncluster nodes=5\nshow cart\nname a b c entry by owner\nclients phone@{entry}\nlab";
    let sentences = (1..=5).filter_map(|node| {
        let mut tape = Tape::new(script, 0).unwrap();
        tape.act(&format!("pause n{node}")).unwrap();
        tape.give("phone: save tea", 5_000);
        tape.why(Subject::Client(0)).map(|reason| reason.sentence + "\n")
    });
    assert_has(&sentences.collect::<String>(), "passed the request on to … froze");
}

#[test]
#[ignore = "slow"]
fn reads_are_called_stale_only_if_the_checker_agrees() {
    for quorum in [1, 2] {
        let script = format!(
            "title Test\ncluster latency=1ms..40ms clients=20 keys=2 quorum={quorum}\nworkload per_second=100\nlab"
        );
        let mut tape = Tape::new(&script, 0).unwrap();
        tape.wait(4_000);
        let details::Details::Checks(checks) = tape.details(details::Panel::Checks) else {
            panic!("these are no checks")
        };
        let stale: u64 = tape.overview().samples.iter().map(|sample| sample.stale).sum();
        assert_eq!((stale > 0, checks[0].result == "broken"), (quorum == 1, quorum == 1));
    }
}
