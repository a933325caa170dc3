//! Windows and retries, without a node.

mod pool;

use kv_core::model::auth::KeyRange;
use kv_core::model::error::{RequestError, Unavailable, Unknown};
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions, ScanRequest};
use kv_core::model::request::strong::{Freshness, Range, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::time::{Micros, Mono};
use kv_core::shell::admission::{
    Admission, Attempts, Client, Decision, Place, REPLY_LIMIT_MIN, Retry, RetryPolicy,
    WatchAttempts,
};

const TIMEOUT: Micros = Micros::from_millis(2_000);

fn put(bytes: usize, retry_policy: RetryPolicy) -> Attempts {
    let key = "k".into();
    let value = vec![0; bytes].into();
    let options = QuorumOptions::default();
    let request = EventualRequest::Put { key, value, basis: Basis::ReadFirst, options };
    Attempts::new(request.into(), retry_policy, TIMEOUT, Mono(0))
}

/// Takes places until a request would have to wait.
fn fill(admission: &mut Admission<()>, attempts: &Attempts, now: Mono) -> Vec<Place> {
    let ticket = attempts.ticket().expect("it is for keys");
    let mut places = Vec::new();
    while let Decision::Granted(place) = admission.enter(&Client::Own, ticket, now, || ()) {
        places.push(place);
    }
    assert!(admission.withdraw(ticket.gate, &Client::Own, now, |()| true).is_empty());
    places
}

/// How many writes a window takes in each round, which lasts this many milliseconds, and succeeds or not.
fn rounds<const N: usize>(bytes: usize, rounds: [(u64, bool); N]) -> [usize; N] {
    let mut admission = Admission::default();
    let mut now = Mono(0);
    rounds.map(|(millis, succeeds)| {
        let places = fill(&mut admission, &put(bytes, RetryPolicy::None), now);
        now = now + Micros::from_millis(millis);
        assert!(
            places
                .iter()
                .all(|place| admission.leave(place, succeeds.then_some(0), now).is_empty())
        );
        places.len()
    })
}

#[test]
fn the_window_grows_only_with_requests_that_succeed() {
    let taken = rounds(0, [false, false, true, true, true].map(|succeeds| (1, succeeds)));
    assert_eq!(taken, [1_024, 1_024, 1_024, 2_048, 4_096]);
}

#[test]
fn a_wide_link_gets_two_mebibytes_within_three_round_trips_even_if_they_are_long() {
    for (bytes, millis) in [(4 << 10, 1), (64 << 10, 100), (64 << 10, 400), (512 << 10, 400)] {
        let taken = rounds(bytes, [(millis, true); 4]);
        assert!(taken[3] * bytes >= 2 << 20, "{taken:?} of {bytes} bytes in {millis} ms");
    }
}

#[test]
fn a_window_shrinks_after_one_late_round_but_always_takes_a_value() {
    let fast = (100, true);
    let lost = (2_000, false);
    let [.., wide, narrowed, _, least] = rounds(64 << 10, [fast, fast, lost, lost, lost, lost]);
    assert!(wide >= 32 && narrowed <= 8 && least == 1, "{wide}, {narrowed}, {least}");
}

#[test]
fn a_small_read_is_admitted_while_large_ones_fill_the_window() {
    let get = EventualRequest::Get { key: "small".into(), options: QuorumOptions::default() };
    let mut read = Attempts::new(get.into(), RetryPolicy::None, TIMEOUT, Mono(0));
    let admission = &mut Admission::default();
    read.begin_with(ReplyLimit(4 << 20));
    assert_eq!(fill(admission, &read, Mono(0)).len(), 1);
    assert_eq!(read.next(&RequestError::Busy, Mono(0)), Some(Retry::Now));
    assert_eq!(read.limit(), REPLY_LIMIT_MIN);
    assert!(!fill(admission, &read, Mono(0)).is_empty());
    assert_eq!(read.next(&RequestError::Busy, Mono(0)), None);
}

fn scan() -> Attempts {
    let request = ScanRequest { limit: 100, values: true, ..ScanRequest::default() };
    Attempts::new(EventualRequest::Scan(request).into(), RetryPolicy::None, TIMEOUT, Mono(0))
}

/// Lets scans end with pages of these sizes. Returns how many of the pages have exceeded the guess.
fn pages_beyond_the_guess(admission: &mut Admission<()>, sizes: impl Iterator<Item = u32>) -> u32 {
    let ticket = scan().ticket().unwrap();
    let mut beyond = 0;
    for bytes in sizes {
        let limit = admission.guess(ticket.gate).unwrap_or(REPLY_LIMIT_MIN);
        beyond += u32::from(limit.0 < bytes);

        let Decision::Granted(place) = admission.enter(&Client::Own, ticket, Mono(0), || ()) else {
            panic!("the window is empty");
        };
        assert!(admission.leave(&place, Some(bytes.into()), Mono(0)).is_empty());
    }
    beyond
}

#[test]
fn few_pages_of_varying_sizes_are_read_twice_and_large_ones_are_forgotten() {
    let admission = &mut Admission::default();
    let varying = (0..1_000_u32).map(|number| (1 + number * number % 101) * 1_000);
    let read_twice = pages_beyond_the_guess(admission, varying);
    assert!(read_twice < 100, "{read_twice} of 1,000");

    assert_eq!(pages_beyond_the_guess(admission, [1_000; 200].into_iter()), 0);
    assert_eq!(admission.guess(scan().gate().unwrap()), None);
}

#[test]
fn a_scan_that_needs_a_larger_limit_may_wait_where_a_new_one_is_refused() {
    let admission = &mut Admission::default();
    let mut enter_at = |attempts: &Attempts, millis| {
        let now = Mono(0) + Micros::from_millis(millis);
        admission.enter(&Client::Own, attempts.ticket().unwrap(), now, || ()).map(drop)
    };
    while enter_at(&scan(), 0) != Decision::Queued {}

    let mut continued = scan();
    continued.on_admitted(Mono(0));
    let too_large = Unavailable::ReplyTooLarge { bytes: 50_000 }.into();
    assert_eq!(continued.next(&too_large, Mono(400_000)), Some(Retry::Now));

    assert_eq!(enter_at(&scan(), 400), Decision::Refused);
    assert_eq!(enter_at(&continued, 400), Decision::Queued);
}

#[test]
fn only_what_has_changed_nothing_is_repeated_and_only_in_time() {
    let errors = [Unavailable::NotMember.into(), RequestError::Busy, Unknown::Stopped.into()];
    let list = |is_long| RetryPolicy::List { until: Mono(1_000_000), is_long };
    let last_attempts = |retry_policy| {
        errors.each_ref().map(|error| {
            let mut write = put(1, retry_policy);
            let mut now = Mono(0);
            while let Some(Retry::After(pause)) = write.next(error, now) {
                now = now + pause;
            }
            now.0 / 1_000
        })
    };
    assert_eq!(
        [RetryPolicy::None, RetryPolicy::Timeout, list(false), list(true)].map(last_attempts),
        [[0, 0, 0], [1_800, 0, 0], [1_000, 0, 0], [1_000, 5_000, 0]]
    );
}

#[test]
fn a_part_of_a_range_waits_ten_seconds_for_a_busy_node_but_a_single_key_does_not() {
    let is_repeated = |keys, seconds: u64| {
        let range = Range::of(keys).into();
        let freshness = Freshness::Linearizable;
        let request = StrongRequest::Range { shard: ShardId(0), range, freshness };
        let request = Request::Strong { request, timeout: None };
        let mut attempts = Attempts::new(request, RetryPolicy::Timeout, TIMEOUT, Mono(0));
        attempts.next(&RequestError::Busy, Mono(seconds * 1_000_000)).is_some()
    };
    assert_eq!([9, 10].map(|at| is_repeated(KeyRange::of_prefix(b"k"), at)), [true, false]);
    assert!(!is_repeated(KeyRange::of_key(b"k"), 0));
}

#[test]
fn a_watch_waits_five_timeouts_for_memory_and_grows_its_limit() {
    let mut watch = WatchAttempts::new(TIMEOUT);
    assert!(!watch.next(&RequestError::Busy));
    assert!(watch.next(&Unavailable::ReplyTooLarge { bytes: 50_000 }.into()));
    assert!(
        [1, 6].iter().all(|timeouts| watch.pause_for_memory(Mono(timeouts * TIMEOUT.0)).is_ok())
    );
    let late = watch.pause_for_memory(Mono(7 * TIMEOUT.0));
    assert_eq!(late, Err(Unavailable::ReplyTooLarge { bytes: 50_000 }));
}

#[test]
fn a_leader_is_asked_to_hand_over_until_it_has_or_five_seconds_have_passed() {
    let request = StrongRequest::MoveLeader { shard: ShardId(0), to: NodeId(2) };
    let request = Request::Strong { request, timeout: None };
    let mut attempts = Attempts::new(request, RetryPolicy::Timeout, TIMEOUT, Mono(0));
    let mut goes_on = |leader, seconds: u64| {
        let reply = Reply::Strong(StrongReply::Leader(NodeId(leader)));
        attempts.next_after(&reply, Mono(seconds * 1_000_000)).is_some()
    };
    assert_eq!([goes_on(1, 0), goes_on(2, 1), goes_on(1, 5)], [true, false, false]);
}
