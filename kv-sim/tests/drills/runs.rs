//! Runs every drill with several seeds, and checks that the drills find the bugs that break a promise.
//!
//! `DRILL=NAME` selects the drills whose names contain this text, and `SEEDS=FIRST..END` other seeds. `TRACE=1`
//! prints the events of the runs that fail.

use std::env;
use std::ops::Range;

use kv_core::primitives::injected_bugs::{Bug, inject};
use kv_sim::TraceEntry;

use super::DRILLS;
use crate::test_or_soak;

/// The number of seeds within which a bug must be found.
const SEEDS_MAX: u64 = 30;

fn seeds() -> Range<u64> {
    let Ok(text) = env::var("SEEDS") else { return test_or_soak(0..6, 0..200) };
    let (first, end) = text.split_once("..").expect("SEEDS is FIRST..END");
    first.parse().expect("FIRST is a number")..end.parse().expect("END is a number")
}

#[expect(clippy::print_stdout, reason = "a test shows its output if it fails")]
fn trace(entry: &TraceEntry) {
    if env::var_os("TRACE").is_some() {
        println!("{} ms, n{}: {:?}", entry.at.0 / 1_000, entry.node + 1, entry.event.kind);
    }
}

fn check(promise: &str) {
    let wanted = env::var("DRILL").unwrap_or_default();
    let drills =
        DRILLS.iter().filter(|drill| drill.promise == promise && drill.name.contains(&wanted));
    let broken = drills.flat_map(|drill| {
        seeds().filter_map(|seed| {
            crate::naming_panics(drill.name, seed, || drill.run(seed, trace).err())
        })
    });
    let broken: Vec<String> = broken.map(|violation| violation.to_string()).collect();
    assert!(broken.is_empty(), "{} runs break the promise:\n{}", broken.len(), broken.join("\n"));
}

#[test]
#[ignore = "slow"]
fn answers_agree_with_a_model() {
    check("answers");
}

#[test]
#[ignore = "slow"]
fn watches_deliver_or_end() {
    check("watches");
}

#[test]
#[ignore = "slow"]
fn healthy_nodes_make_progress() {
    check("progress");
}

#[test]
#[ignore = "slow"]
fn ready_nodes_serve() {
    check("ready");
}

#[test]
#[ignore = "slow"]
fn what_is_admitted_finishes() {
    check("admission");
}

#[test]
#[ignore = "slow"]
fn one_bad_member_does_not_slow_the_rest() {
    check("one bad member");
}

#[test]
#[ignore = "slow"]
fn everything_keeps_its_copies() {
    check("copies");
}

#[test]
#[ignore = "slow"]
fn a_repair_never_loses_more_than_the_fault_did() {
    check("repair");
}

#[test]
#[ignore = "slow"]
fn replicas_that_differ_are_found() {
    check("agreement");
}

#[test]
#[ignore = "slow"]
fn deleted_data_is_cleaned_up() {
    check("clean-up");
}

#[test]
#[ignore = "slow"]
fn deleted_keys_stay_deleted_after_long_histories() {
    check("long histories");
}

#[test]
#[ignore = "slow"]
fn the_status_is_honest() {
    check("status");
}

#[test]
#[ignore = "slow"]
fn nobody_is_served_without_rights() {
    check("access");
}

#[test]
#[ignore = "slow"]
fn lifetimes_end_on_time() {
    check("time");
}

#[test]
#[ignore = "slow"]
fn clusters_survive_upgrades_restores_and_recoveries() {
    check("operations");
}

#[test]
fn the_first_run_of_each_repair_loses_nothing() {
    for drill in DRILLS.iter().filter(|drill| drill.promise == "repair") {
        assert_eq!(drill.run(2, trace), Ok(()));
    }
}

/// The seeds of these runs are beyond the few that every test run tries.
#[test]
#[ignore = "slow"]
fn runs_that_once_failed_keep_their_promises() {
    for (name, seed, situation) in [
        ("watch across restarts", 8, "a forwarded request is repeated before its refusal arrives"),
        ("watch across restarts", 20, "a forwarded watch is answered late"),
        ("watch across restarts", 95, "a member crashes while it is asked for its feed"),
        ("watch across elections", 13, "split votes keep a shard without a leader for long"),
        ("watch that is cut off", 14, "answers still arrive after the way out was cut"),
        ("watch with a bad disk", 16, "each read waits for two slow syncs"),
        ("no majority agrees", 59, "a voter restarts during the dispute"),
        ("links too slow for a request", 69, "the node is not yet sure that it is impaired"),
        ("links too slow for a request", 84, "a write arrives while the votes are split"),
        ("flood of strong", 25, "the first replica of the only shard does not lead"),
        ("flood of strong", 71, "the leader hands over during the flood"),
        ("flood of strong", 149, "one link is full while the others are fast"),
        ("flood of strong", 134, "a replica catches up on a link that also carries requests"),
        ("flood of strong", 151, "fast links finish their writes before a full one"),
        ("flood of strong", 176, "the allowance could grow again right after a late write"),
        ("cut of dormant links", 186, "the links to all owners of a key are cut"),
        ("stopped folder", 157, "the damage hits the settings"),
        ("burst", 42, "each write takes three long round trips"),
        ("all alike", 18, "one idle member has the first three slow syncs"),
        ("all alike", 46, "the others' ceilings rise only after one member's grace period"),
        ("member with lossy links", 12, "the successor of a leader that resigns is not elected"),
        ("member with lossy links", 82, "one of the links loses hardly any heartbeats"),
        ("watch with a bad disk", 96, "a round takes too long for a sign of life"),
        ("flood of eventual", 19, "large copies crowd a link that other requests need"),
        ("flood of causal", 12, "the first values need seconds on the link"),
        ("flood of causal", 106, "small writes follow the reply to a large one"),
        ("flood of reads", 15, "large answers are asked for twice"),
        ("flood of reads", 67, "a follower passes all its large reads on at once"),
        ("member with a slow disk", 16, "an impaired member falls behind again and again"),
        ("member with a slow disk", 38, "it is one of only two replicas of a causal shard"),
        ("member with slow links", 26, "a transfer takes longer than an election timeout"),
        ("member with a crash loop", 47, "the timer of the impaired member is the shortest"),
        ("member with lossy links", 172, "the old leader refuses a successor that is elected"),
        ("member with flapping links", 194, "the other two split their votes twice"),
        (
            "member with flapping links",
            150,
            "the impaired leader loses its quorum, and could stand first",
        ),
        (
            "member with flapping links",
            154,
            "the impaired member could win after three split votes",
        ),
        ("member with narrow links", 181, "the last messages of a leader that resigns arrive late"),
        ("removal under load", 107, "a former replica takes the removed member for the leader"),
        ("watch at a removed node", 130, "layouts follow each other faster than a read ends"),
        ("reads during a move", 19, "partitions begin new phases faster than a scan ends"),
        ("flood of causal", 40, "reports cross the first broadcast"),
        ("flood of reads", 81, "a forwarded write must overtake large answers twice"),
        ("many joins", 121, "the new node replaces a running owner"),
        ("safe to stop", 37, "only a member that is no owner reaches two owners"),
        ("catching up", 47, "committed entries wait for a busy store"),
        ("full disks", 151, "a follower takes values until it cannot flush them"),
        ("full disks", 172, "causal deletes wait behind puts that do not fit"),
        ("full disks", 28, "a flush has no room until the tables are swept"),
        ("full disks", 66, "a follower has no room for the puts before the deletes"),
    ] {
        let drill = DRILLS.iter().find(|drill| drill.name == name).expect("the drill exists");
        assert_eq!(drill.run(seed, trace), Ok(()), "{situation}");
    }
}

#[test]
#[ignore = "slow"]
fn every_bug_that_breaks_a_promise_is_found() {
    let escapes = |bug: &Bug| {
        let drill =
            DRILLS.iter().find(|drill| drill.name == drill_for(*bug)).expect("the drill exists");
        inject(Some(*bug));
        let found = (0..SEEDS_MAX).find_map(|seed| Some((seed, drill.run(seed, |_| ()).err()?)));
        inject(None);
        println!("{bug:?}: {found:?}");
        found.is_none_or(|(seed, _)| drill.run(seed, |_| ()).is_err())
    };
    let wanted = env::var("DRILL").unwrap_or_default();
    let bugs = Bug::FOUND_BY_DRILLS.iter().copied().filter(|bug| drill_for(*bug).contains(&wanted));
    let escaped: Vec<Bug> = bugs.filter(escapes).collect();
    assert_eq!(escaped, [], "no seed fails with these bugs and passes without them");
}

/// The drill that must find a bug. Each family of drills has one bug.
fn drill_for(bug: Bug) -> &'static str {
    match bug {
        Bug::ExpiryUnreported => "strong model",
        Bug::SilentFeedsIgnored => "watch that is cut off",
        Bug::StopWithoutHandOver => "rolling restart",
        Bug::SlowLeaderStays => "member with a slow disk",
        Bug::WindowIgnoresLink => "flood of strong",
        Bug::NoDetours => "partial partition",
        Bug::UnconfirmedCopyForgotten => "unconfirmed copies",
        Bug::StrayBelieved => "stray copy",
        Bug::DigestsNotCompared => "wrong replica",
        Bug::DeadDataKept => "mass delete",
        Bug::ActorForEachStart => "many restarts",
        Bug::CutLinksIgnored => "safe to stop",
        Bug::ConfirmationNeverEnds => "long cut",
        Bug::OwnClockTrusted => "wrong clock",
        Bug::NamesakeAdmitted => "namesake",
        other => panic!("no drill is meant to find {other:?}"),
    }
}
