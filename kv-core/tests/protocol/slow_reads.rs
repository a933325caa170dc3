//! Disks that are slow to read: a node asks for the blocks of a key, and serves other keys meanwhile.
//!
//! In all protocol tests, [`Net`] fails as soon as a node reads a slow disk itself.

use std::ops::Range;

use kv_core::model::auth::KeyRange;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::error::RequestError;
use kv_core::model::id::{RequestId, Revision, ShardId};
use kv_core::model::limit::Scale;
use kv_core::model::message::Message;
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{EventualRequest, ScanRequest};
use kv_core::model::request::strong::{Freshness, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;

use super::damaged_tables::tables;
use super::net::{Answer, Net, id};
use super::{calls, strong};

/// How a keyspace is written and read.
type Keyspace = (fn(&str, &str) -> Request, fn(&str) -> Request);

const EVENTUAL: Keyspace = (calls::put, calls::get);
const STRONG: Keyspace = (strong::put, strong::get);
const CAUSAL: Keyspace =
    (|key, value| causal(key, Access::Put(strong::bytes(value))), |key| causal(key, Access::Get));
const ALL: [Keyspace; 3] = [EVENTUAL, STRONG, CAUSAL];

fn causal(key: &str, access: Access) -> Request {
    calls::causal(key, access, CausalContext::default())
}

/// Three nodes with slow disks. The keys k0 to k19 are in tables and in no cache, and each has a block of its own.
fn filled((put, _): Keyspace) -> Net {
    let mut net = Net::cluster(3);
    for number in 0..20 {
        let value = format!("old value {number}{}", ".".repeat(2_000));
        net.ask(0, put(&format!("k{number}"), &value)).unwrap();
    }
    net.run(1_000);
    (0..3).for_each(|node| net.change(node, Request::Admin(AdminRequest::Compact)));
    net.run(1_000);
    (0..3).for_each(|node| net.disk(node).set_slow_reads(true));
    net
}

/// Like [`filled`], but with caches that hold a page, and without the latest changes in memory for watches.
fn restarted(keyspace: Keyspace) -> Net {
    let mut net = filled(keyspace);
    (0..3).for_each(|node| net.disk(node).set_slow_reads(false));
    for node in 0..3 {
        net.boot(node).storage.cache_bytes = 1 << 20;
        net.restart(node);
        net.run(3_000);
    }
    (0..3).for_each(|node| net.disk(node).set_slow_reads(true));
    net
}

/// Ends all reads until the nodes ask for no more. Returns how many there were in each round.
fn end_reads(net: &mut Net) -> Vec<u64> {
    let round = |_| {
        net.run(0);
        (0..3).map(|node| net.end_prefetches(node)).sum::<u64>()
    };
    (0..).map(round).take_while(|reads| *reads > 0).collect()
}

fn reads(net: &mut Net) -> u64 {
    (0..3).map(|node| net.disk(node).reads()).sum()
}

#[track_caller]
fn assert_shows(answer: Option<&Answer>, value: &str) {
    let answer = format!("{answer:?}");
    assert!(answer.contains(value), "no {value} in {answer:.300}");
}

#[test]
fn cold_keys_are_read_side_by_side_and_never_by_the_node_itself() {
    for keyspace @ (put, get) in ALL {
        let mut net = filled(keyspace);
        let before = reads(&mut net);
        let request = |number| match number % 2 {
            0 => get(&format!("k{number}")),
            _ => put(&format!("k{number}"), "new"),
        };
        let ids: Vec<RequestId> = (0..8).map(|number| net.request(0, request(number))).collect();
        let rounds = end_reads(&mut net);
        // In `strong`, the first round fetches the records, and the second their large values.
        let is_strong = matches!(get("k0"), Request::Strong { .. });
        let round_of_values = usize::from(is_strong);
        assert!(rounds.len() <= 4 && 4 <= rounds[round_of_values], "{rounds:?}");
        assert_eq!(reads(&mut net) - before, rounds.iter().sum::<u64>());
        for (number, id) in ids.into_iter().enumerate() {
            assert!(net.answer(0, id).is_some_and(Result::is_ok));
            match number % 2 {
                0 => assert_shows(net.answer(0, id), &format!("old value {number}.")),
                _ => assert_shows(Some(&net.ask(0, get(&format!("k{number}")))), "new"),
            }
        }
    }
}

#[test]
fn other_keys_are_served_while_a_read_waits() {
    for keyspace @ (put, get) in ALL {
        let mut net = filled(keyspace);
        let cold = net.request(0, get("k3"));
        net.ask(0, put("hot", "fresh")).unwrap();
        assert_shows(Some(&net.ask(0, get("hot"))), "fresh");
        assert_eq!(net.answer(0, cold), None);
        end_reads(&mut net);
        assert_shows(net.answer(0, cold), "old value 3.");
    }
}

#[test]
fn a_read_whose_table_is_compacted_meanwhile_finds_the_new_one() {
    for keyspace @ (put, get) in ALL {
        let mut net = filled(keyspace);
        let cold = net.request(0, get("k3"));
        let before = tables(net.disk(0));
        net.run(0);
        (0..3).for_each(|node| net.disk(node).set_slow_reads(false));
        // These keys lie among the others, in every partition.
        (0..40).for_each(|number| _ = net.ask(0, put(&format!("k{number}+"), "more")).unwrap());
        net.change(0, Request::Admin(AdminRequest::Compact));
        assert_ne!(tables(net.disk(0)), before);
        assert_eq!(net.answer(0, cold), None);
        net.disk(0).set_slow_reads(true);
        end_reads(&mut net);
        assert_shows(net.answer(0, cold), "old value 3.");
    }
}

#[test]
fn a_prefetch_that_fails_changes_no_answer() {
    for keyspace @ (_, get) in ALL {
        let mut net = filled(keyspace);
        let cold = net.request(0, get("k3"));
        net.run(0);
        net.disk(0).fail_next_read();
        net.allow_blocking_reads(0);
        end_reads(&mut net);
        assert_shows(net.answer(0, cold), "old value 3.");
    }
}

#[test]
fn a_request_whose_read_hangs_is_refused_in_time_and_changes_nothing() {
    for keyspace @ (put, get) in [EVENTUAL, CAUSAL] {
        let mut net = filled(keyspace);
        assert_eq!(net.ask(0, put("k3", "new")), Err(RequestError::Busy));
        end_reads(&mut net);
        let read = net.request(0, get("k3"));
        end_reads(&mut net);
        assert_shows(net.answer(0, read), "old value 3.");
    }
}

#[test]
fn a_leader_whose_read_hangs_leaves_the_shard_to_the_others() {
    let mut net = filled(STRONG);
    let hung = strong::leader(&net);
    let others = [(hung + 1) % 3, (hung + 2) % 3];
    others.into_iter().for_each(|node| net.disk(node).set_slow_reads(false));
    net.request(hung, strong::put("k3", "new"));
    net.run(3_000);
    assert_ne!(strong::leader(&net), hung);
    assert!(net.view(hung).not_ready.is_some());
    assert_eq!(strong::value(&mut net, others[0], strong::get("k3")).unwrap(), "new");
    end_reads(&mut net);
    net.run_until(5_000, |net| net.view(hung).not_ready.is_none());
    assert_eq!(strong::value(&mut net, hung, strong::get("k3")).unwrap(), "new");
}

#[test]
fn scans_are_never_read_by_the_node_itself() {
    let eventual = ScanRequest { limit: 100, values: true, ..ScanRequest::default() };
    let causal =
        CausalRequest::Scan(CausalScan { limit: 100, values: true, ..CausalScan::default() });
    let prefix = strong::bytes("k");
    let freshness = Freshness::Linearizable;
    let strong =
        StrongRequest::Scan { shard: ShardId(0), prefix, after: None, limit: 100, freshness };
    for (keyspace, scan) in [
        (EVENTUAL, Request::Eventual(EventualRequest::Scan(eventual))),
        (CAUSAL, Request::Causal { request: causal, timeout: None }),
        (STRONG, strong::strong(strong)),
        (STRONG, watch_from_the_start()),
    ] {
        let mut net = restarted(keyspace);
        let before = reads(&mut net);
        let scan = net.request(0, scan);
        let prefetches: u64 = end_reads(&mut net).iter().sum();
        assert_shows(net.answer(0, scan), "old value");
        assert!(0 < prefetches);
        assert_eq!(reads(&mut net) - before, prefetches);
    }
}

fn watch_from_the_start() -> Request {
    strong::strong(StrongRequest::Watch {
        shard: ShardId(0),
        keys: KeyRange::ALL,
        previous: true,
        waits: true,
        after: Some(Revision::FIRST),
        limit: 100,
    })
}

#[test]
fn a_watch_whose_read_hangs_skips_no_change() {
    let mut net = restarted(STRONG);
    let Request::Strong { request, .. } = watch_from_the_start() else { unreachable!() };
    let watch = Request::Strong { request, timeout: Some(Micros::from_millis(100)) };
    let nothing = StrongReply::Changes { changes: Vec::new(), upto: Revision::FIRST };
    assert_eq!(net.ask(0, watch), Ok(Reply::Strong(nothing)));
}

#[test]
#[ignore = "slow"]
fn a_write_to_more_blocks_than_the_cache_holds_is_never_read_by_the_node_itself() {
    let mut net = Net::cluster(3);
    let keys: Vec<String> = (0..400).map(|number| format!("k{number}")).collect();
    for (number, key) in keys.iter().enumerate() {
        // No two of the keys share a block, and no block can be compressed.
        let neighbour: String = (0..100_u64)
            .map(|part| {
                let seed = [part.to_le_bytes(), (number as u64).to_le_bytes()].concat();
                format!("{:x}", kv_core::primitives::hash::of(&seed))
            })
            .collect();
        net.ask(0, strong::put(key, "small")).unwrap();
        // A large value would not be stored between the keys, so most of the bytes are in the neighbour's key.
        let neighbour_key = format!("{key}+{}", &neighbour[..1_000]);
        net.ask(0, strong::put(&neighbour_key, &neighbour[1_000..1_250])).unwrap();
    }
    net.run(1_000);
    (0..3).for_each(|node| net.change(node, Request::Admin(AdminRequest::Compact)));
    net.run(1_000);
    (0..3).for_each(|node| net.disk(node).set_slow_reads(true));
    let request = strong::write(keys.iter().map(|key| strong::put_operation(key, "new")).collect());
    // The write fills a memtable, so jobs read the disk too.
    let before = reads(&mut net) - net.reads_of_jobs();
    let write = net.request(0, request);
    let prefetches: u64 = end_reads(&mut net).iter().sum();
    assert!(net.answer(0, write).is_some_and(Result::is_ok), "{:?}", net.answer(0, write));
    assert!(1_000 < prefetches, "{prefetches}");
    assert_eq!(reads(&mut net) - net.reads_of_jobs() - before, prefetches);
}

/// Node 1 has 16 KiB for held writes, and an empty cache. No disk is slow yet.
fn with_small_backlogs() -> Net {
    let mut net = filled(CAUSAL);
    (0..3).for_each(|node| net.disk(node).set_slow_reads(false));
    net.boot(1).scale = Scale::Budget(1);
    // The reads of a flush or a compaction would be counted, too.
    net.boot(1).storage.memtable_bytes = 1 << 20;
    net.restart(1);
    net.run(3_000);
    net
}

/// Node 1 holds new values of k1 to k19, because that of k0 is late. Only its disk is slow.
fn with_held_writes() -> Net {
    let (put, _) = CAUSAL;
    let mut net = with_small_backlogs();
    net.hold(|envelope| match &envelope.message {
        Message::Causal(CausalMessage::Updates(updates)) => {
            envelope.to == id(1) && updates.iter().any(|update| update.key == "k0")
        }
        _ => false,
    });
    for number in 0..20 {
        net.ask(0, put(&format!("k{number}"), "new")).unwrap();
        net.run(0);
    }
    net.disk(1).set_slow_reads(true);
    net
}

#[track_caller]
fn assert_only_prefetches(net: &mut Net, action: impl FnOnce(&mut Net)) {
    let before = net.disk(1).reads();
    action(net);
    let prefetches: u64 = end_reads(net).iter().sum();
    assert_eq!(net.disk(1).reads() - before, prefetches);
}

#[track_caller]
fn assert_has_new_values(net: &mut Net, numbers: Range<u32>) {
    for number in numbers {
        assert_shows(Some(&net.ask(1, causal(&format!("k{number}"), Access::Get))), "new");
    }
}

#[test]
fn held_writes_are_applied_without_a_read_by_the_node_itself() {
    let mut net = with_held_writes();
    assert_only_prefetches(&mut net, Net::release);
    assert_has_new_values(&mut net, 0..20);
}

#[test]
fn held_writes_that_do_not_fit_are_stored_without_a_read_by_the_node_itself() {
    let (put, _) = CAUSAL;
    let mut net = with_held_writes();
    assert_only_prefetches(&mut net, |net| {
        for (key, bytes) in [("large", 16 << 10), ("next", 1)] {
            net.ask(0, put(key, &".".repeat(bytes))).unwrap();
            net.run(0);
        }
        assert_eq!(net.node(1).inspect().causal_held(), 20, "the second message waits");
    });
    assert_has_new_values(&mut net, 1..20);
}

/// Overwrites keys through a node, and returns how many of these puts were refused.
fn refused_puts(net: &mut Net, node: usize, count: u32, value: &str) -> usize {
    let (put, _) = CAUSAL;
    let errors = (0..count).filter_map(|number| {
        let result = net.ask(node, put(&format!("k{}", 1 + number % 19), value));
        net.run(0);
        result.err()
    });
    errors.inspect(|error| assert_eq!(*error, RequestError::Busy)).count()
}

fn with_reads_behind() -> Net {
    let mut net = with_small_backlogs();
    net.disk(1).set_slow_reads(true);
    assert_eq!(refused_puts(&mut net, 0, 60, "new"), 0);
    assert_ne!(refused_puts(&mut net, 0, 20, "new"), 0);
    net
}

#[test]
fn writers_pause_until_a_replica_has_read_what_their_writes_replace() {
    let (put, _) = CAUSAL;
    let mut net = with_reads_behind();
    for node in 0..3 {
        assert_eq!(net.ask(node, put("absent", "new")), Err(RequestError::Busy));
    }
    assert_only_prefetches(&mut net, |_| {});
    assert_has_new_values(&mut net, 1..20);
    assert_eq!(refused_puts(&mut net, 0, 80, "newer"), 0);
}

#[test]
fn writers_go_on_without_a_replica_whose_read_hangs() {
    let mut net = with_reads_behind();
    net.run(3_000);
    assert_eq!(refused_puts(&mut net, 0, 80, "newer"), 0);
    end_reads(&mut net);
    net.disk(1).set_slow_reads(false);
    net.run(3_000);
    assert_shows(Some(&net.ask(1, causal("k1", Access::Get))), "newer");
}

#[test]
fn writers_pause_neither_for_a_few_large_writes_nor_for_a_late_message() {
    let mut net = with_small_backlogs();
    net.disk(1).set_slow_reads(true);
    assert_eq!(refused_puts(&mut net, 0, 4, &".".repeat(2_000)), 0);

    let mut net = with_held_writes();
    assert_eq!(refused_puts(&mut net, 0, 80, "new"), 0);
    assert_eq!(refused_puts(&mut net, 2, 4, "new"), 0);
}

#[test]
fn a_stream_of_cold_writes_does_not_hold_up_those_of_another_replica() {
    for (busy, other) in [(0, 2), (2, 0)] {
        let (put, get) = CAUSAL;
        let mut net = with_small_backlogs();
        net.disk(1).set_slow_reads(true);
        for (node, key) in [(busy, "k0"), (busy, "k1"), (busy, "k2"), (other, "absent")] {
            net.ask(node, put(key, "new")).unwrap();
            net.run(0);
        }
        for number in 3..12 {
            net.ask(busy, put(&format!("k{number}"), "new")).unwrap();
            net.run(0);
            net.end_oldest_prefetches(1, 1);
        }
        assert_shows(Some(&net.ask(1, get("absent"))), "new");
    }
}

/// The keys take ten times the memory that a node has for prefetches, and scans of clients compete for it.
#[test]
#[ignore = "slow"]
fn a_copy_of_more_than_the_cache_holds_is_never_read_by_the_node_itself() {
    let (put, _) = CAUSAL;
    let mut net = Net::cluster(3);
    net.ask(0, put("first", "v")).unwrap();
    net.run(1_000);

    net.crash(1);
    let mut rng = Rng::new(1);
    for number in 0..500 {
        // No block of these values can be compressed.
        let noise: String = (0..250).map(|_| format!("{:016x}", rng.any())).collect();
        net.ask(0, put(&format!("k{number}"), &format!("new {noise}"))).unwrap();
    }
    net.run(1_000);
    // After a restart, the others no longer have the writes in memory.
    for node in [0, 2] {
        net.change(node, Request::Admin(AdminRequest::Compact));
        net.run(1_000);
        net.restart(node);
        net.run(3_000);
    }

    net.disk(0).set_slow_reads(true);
    net.disk(2).set_slow_reads(true);
    net.start_linked(1);
    for _ in 0..300 {
        for node in [0, 2] {
            let start = Cursor::at(rng.below(PARTITIONS.into()) as u16);
            let scan = CausalScan { start, limit: 100, values: true, ..CausalScan::default() };
            net.request(
                node,
                Request::Causal { request: CausalRequest::Scan(scan), timeout: None },
            );
        }
        for _ in 0..4 {
            net.run(5);
            net.end_prefetches(0);
            net.end_prefetches(2);
        }
    }
    // The scans ask for more than the disks can read, but the copy gets its turns.
    let is_copied = |number: &u32| {
        let answer = net.ask(1, causal(&format!("k{number}"), Access::Get));
        format!("{answer:?}").contains("new")
    };
    assert!(20 <= (0..500).filter(is_copied).count());

    for _ in 0..20 {
        end_reads(&mut net);
        net.run(100);
    }
    assert_has_new_values(&mut net, 0..500);
}

/// Moves all keys of node 0 to a new table, of which no block is cached.
fn move_keys(net: &mut Net) {
    net.change(0, Request::Admin(AdminRequest::Compact));
    net.run(0);
}

#[test]
fn a_put_whose_key_moves_while_it_reads_is_never_read_by_the_node_itself() {
    let (put, get) = EVENTUAL;
    let mut net = filled(EVENTUAL);
    net.disk(1).set_slow_reads(false);
    net.disk(2).set_slow_reads(false);
    net.ask(0, put("hot", &"old".repeat(1_000))).unwrap();

    net.hold(|envelope| envelope.to == id(0) && matches!(envelope.message, Message::Eventual(_)));
    let write = net.request(0, put("hot", "new"));
    move_keys(&mut net);
    assert_eq!(net.answer(0, write), None);
    net.release();
    end_reads(&mut net);

    assert!(net.answer(0, write).is_some_and(Result::is_ok));
    assert_shows(Some(&net.ask(1, get("hot"))), "new");
}

#[test]
fn a_get_whose_key_moves_while_it_awaits_a_write_is_never_read_by_the_node_itself() {
    let (put, _) = CAUSAL;
    let mut net = filled(CAUSAL);
    net.disk(1).set_slow_reads(false);
    net.ask(0, put("hot", &"old".repeat(1_000))).unwrap();

    net.hold(|envelope| envelope.to == id(0) && matches!(envelope.message, Message::Causal(_)));
    let Ok(Reply::Causal(CausalReply::Key(written))) = net.ask(1, put("absent", "v")) else {
        panic!("the put fails");
    };
    let read = net.request(0, calls::causal("hot", Access::Get, written.context));
    move_keys(&mut net);
    assert_eq!(net.answer(0, read), None);
    net.release();
    end_reads(&mut net);

    assert_shows(net.answer(0, read), "oldold");
}
