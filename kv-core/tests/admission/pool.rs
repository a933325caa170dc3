//! How clients share a pool.

use kv_core::model::time::{Micros, Mono};
use kv_core::shell::admission::{Client, Decision, Demand, Pool};

const WAIT: Micros = Micros(400);

fn user(name: &str) -> Client {
    Client::User(name.into())
}

fn demand(name: &str, amount: u64) -> Demand {
    Demand { client: user(name), amount, already_held: 0, stalls: true }
}

/// Sends a request at a time, which is also its name.
fn take(pool: &mut Pool<u64>, name: &str, amount: u64, at: u64) -> Decision<()> {
    pool.take(&demand(name, amount), WAIT, Mono(at), || at)
}

/// A pool that has served the first of these requests, while the others wait.
fn with_queue(capacity: u64, requests: &[(&str, u64)]) -> Pool<u64> {
    let mut pool = Pool::new(capacity);
    for (at, (name, amount)) in (0..).zip(requests) {
        let expected = if at == 0 { Decision::Granted(()) } else { Decision::Queued };
        assert_eq!(take(&mut pool, name, *amount, at), expected);
    }
    pool
}

fn give_back(pool: &mut Pool<u64>, name: &str, amount: u64) -> Vec<u64> {
    pool.give_back(&user(name), amount);
    pool.serve().into_iter().map(|(_, request)| request).collect()
}

#[test]
fn each_client_leaves_as_much_as_it_holds() {
    let mut pool = Pool::<()>::new(64);
    let take_all = |name| (0..64).filter(|_| pool.try_take(&demand(name, 1))).count();
    assert_eq!(["a", "b", "c"].map(take_all), [32, 16, 8]);
    assert!(pool.try_take(&demand("d", 8)), "a single request may take the rest");
    for (name, amount) in [("a", 32), ("b", 16), ("c", 8), ("d", 8)] {
        pool.give_back(&user(name), amount);
    }
    assert_eq!((pool.used(), pool.clients()), (0, 1));
}

#[test]
fn waiting_clients_take_turns() {
    let mut pool = with_queue(1, &["a", "a", "a", "a", "b"].map(|name| (name, 1)));
    assert_eq!(
        ["a", "a", "b", "a"].map(|name| give_back(&mut pool, name, 1)),
        [[1], [4], [2], [3]]
    );
}

#[test]
fn a_standing_queue_refuses_only_its_own_client() {
    let pool = &mut with_queue(1, &[("a", 1); 2]);
    assert_eq!(
        ["a", "b"].map(|name| take(pool, name, 1, 200)),
        [Decision::Refused, Decision::Queued]
    );
    pool.withdraw(&user("a"), |request| *request == 1);
    assert_eq!(give_back(pool, "a", 1), [200], "a request that has ended takes no turn");
}

#[test]
fn a_small_request_passes_a_standing_queue_of_large_ones() {
    let pool = &mut with_queue(16, &[("proxy", 16); 2]);
    assert_eq!(take(pool, "proxy", 1, 200), Decision::Queued);
    assert_eq!([16, 1].map(|amount| give_back(pool, "proxy", amount)), [[200], [1]]);
}

/// Lets a request for 24 of 56 wait while each of `senders` has one for 4 open, and replaces it as soon as it has
/// ended. Returns how many of them end before the large one is served.
fn ended_before_a_large_request(senders: &[&str]) -> Option<usize> {
    let pool = &mut Pool::new(56);
    let mut open = senders.to_vec();
    assert!(senders.iter().all(|name| pool.try_take(&demand(name, 4))));
    assert_eq!(take(pool, "large", 24, 1), Decision::Queued);
    (1..1_000).find(|_| {
        let name = open.remove(0);
        let is_served = give_back(pool, name, 4).contains(&1);
        open.extend((take(pool, name, 4, 2) == Decision::Granted(())).then_some(name));
        is_served
    })
}

#[test]
fn a_stream_of_smaller_requests_does_not_starve_a_large_one() {
    let machines = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    assert_eq!(ended_before_a_large_request(&machines), Some(4));
    assert_eq!(ended_before_a_large_request(&["large"; 4]), Some(5), "of the same client");
}

#[test]
fn a_request_that_waits_for_the_share_of_its_client_holds_up_nobody_else() {
    let pool = &mut with_queue(56, &[("greedy", 24); 2]);
    for _ in 0..100 {
        assert!(pool.try_take(&demand("other", 4)) && give_back(pool, "other", 4).is_empty());
    }
}

#[test]
fn a_waiting_request_holds_up_none_that_has_begun_and_none_after_it_has_ended() {
    let mut pool = with_queue(56, &[("slow", 40), ("large", 24)]);
    assert!(pool.try_take(&demand("other", 6)), "the first one may pass");
    assert!(!pool.try_take(&demand("third", 1)));
    assert!(pool.try_take(&Demand { already_held: 6, ..demand("other", 1) }));
    pool.withdraw(&user("large"), |_| true);
    assert!(pool.try_take(&demand("third", 1)));
}

#[test]
fn the_addresses_of_one_ipv6_network_are_one_client() {
    let at = |text: &str| Client::at(text.parse().unwrap());
    assert_eq!(at("2001:db8::1"), at("2001:db8::ffff:2"));
    assert_ne!(at("2001:db8::1"), at("2001:db8:0:1::1"));
    assert_eq!(at("::ffff:10.0.0.1"), at("10.0.0.1"));
}

#[test]
fn requests_that_fill_their_share_and_all_need_more_do_not_wait_for_each_other() {
    for stalls in [true, false] {
        let mut pool = Pool::new(100);
        assert!((0..3).all(|_| pool.try_take(&demand("a", 16))));
        let more = Demand { already_held: 16, stalls, ..demand("a", 10) };

        assert_eq!(pool.take(&more, WAIT, Mono(0), || 0), Decision::Queued);
        assert_eq!(pool.take(&more, WAIT, Mono(1), || 1), Decision::Queued);
        assert_eq!(pool.try_take(&more), stalls);
        if stalls {
            assert!(pool.serve().is_empty(), "only one request at a time exceeds the share");
            assert_eq!(give_back(&mut pool, "a", 26), [1]);
            assert_eq!(give_back(&mut pool, "a", 26), [0]);
        }
    }
}
