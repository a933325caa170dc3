//! Runs that once failed, because of a bug at that time or an injected one. None of them may fail again.
//!
//! `kv sim --save` creates the files in `links/`, usually with `--shrink`. Each begins with comments that
//! describe the violation and the actions, followed by the share link. If the format of share links changes,
//! create the files for injected bugs again with `KV_LINKS=tests/links cargo xtask soak sim bugs::`.

use std::fs;
use std::path::Path;

use kv_sim::share_link;
use kv_sim::trial::{self, Plan, Schedule};

#[test]
fn runs_that_once_failed_have_no_violation() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/links");
    let mut count = 0;
    for entry in fs::read_dir(&folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).unwrap();
        let line = text.lines().find(|line| !line.starts_with("# ")).unwrap();
        let run = share_link::decode(line).unwrap_or_else(|error| panic!("{name}: {error}")).run;
        let report = trial::with_full_waits(&Schedule::of(&run)).unwrap();
        assert_eq!(report.violation, None, "{name}");
        assert!(report.operations > 0 && !report.schedule.actions.is_empty(), "{name}");
        count += 1;
    }
    assert!(count >= 14, "there are only {count} files");
}

/// These runs fill disks or feeds, which takes more actions than a link can hold.
#[test]
fn long_runs_that_once_failed_have_no_violation() {
    for (seed, moves, fault) in [
        (404, false, "a watch relied on a member that had joined after a delete"),
        (701, false, "a write reached an owner when it recovered a partition, and no feed had it"),
        (901, false, "a leader stepped down because its store was busy for a moment"),
        (1_444, false, "a read that was repeated with more room got its whole timeout again"),
        (1_923, false, "the checker objected to a revision that a restarted watch saw again"),
        (6_830, false, "a damaged owner failed a write that another could have coordinated"),
        (7_464, false, "the checker took the reply to a batch for that to an older write"),
        (7_696, false, "the checker objected to a vote request that a slow sync had delayed"),
        (8_211, false, "a node with a new disk used the correlation ids of its predecessor"),
        (
            8_978,
            false,
            "a full leader made no second transfer after its successor had left the shard",
        ),
        (12_066, false, "a recovery waited for owners that had refused its epoch"),
        (15_762, true, "repairs that a full disk refused flooded the feeds of watches"),
        (19_088, true, "a leader with a full disk did not repeat a failed transfer"),
        (40_831, false, "a check hashed the old state while a busy store held up its snapshot"),
        (41_515, false, "the attack took an image with a longer log for one that lacks nothing"),
        (42_627, true, "the attack destroyed the only copy of what an earlier start had answered"),
    ] {
        let plan = Plan { moves, varied: true, ..Plan::default() };
        assert_eq!(trial::of_seed(seed, &plan).unwrap().violation, None, "{fault}");
    }
}
