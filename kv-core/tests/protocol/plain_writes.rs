//! Writes without a context, many of which change one key at once.

use bytes::Bytes;
use kv_core::model::request::Request;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions};
use kv_core::model::settings::Setting;
use kv_core::model::version::Context;
use kv_core::primitives::rng::Rng;

use super::calls::{delete, get, is_fetched, is_written, put, put_with, set, values};
use super::net::Net;

const KEYS: [&str; 2] = ["{t}a", "{t}b"];

/// A batch that puts a value under both keys. The second write has this basis.
fn batch(value: &str, second_basis: Basis) -> Request {
    let value = Some(Bytes::from(value.to_owned()));
    let write = |key: &'static str, basis| KeyWrite {
        key: key.into(),
        value: value.clone(),
        basis,
        ttl: None,
    };
    let writes = vec![write(KEYS[0], Basis::ReadFirst), write(KEYS[1], second_basis)];
    EventualRequest::Batch { writes, options: QuorumOptions::default() }.into()
}

#[test]
fn none_is_refused_and_each_coordinator_leaves_at_most_one_sibling() {
    for seed in 0..4 {
        let mut rng = Rng::new(seed);
        let nodes = [3, 5][seed as usize % 2];
        let mut net = Net::cluster(nodes);
        net.change(0, set(&[(Setting::SiblingsMax, 2)]));
        net.run(1_000);

        // All writes read before any of them is stored.
        net.hold(is_fetched);
        let mut open = Vec::new();
        for number in 0..120 {
            let value = format!("v{number}");
            let request = match rng.below(4) {
                0 => batch(&value, Basis::ReadFirst),
                1 => delete(KEYS[0]),
                _ => put(KEYS[0], &value),
            };
            let node = rng.below(nodes as u64) as usize;
            open.push((node, net.request(node, request)));
        }
        net.release();

        for (node, id) in open {
            let answer = net.await_answer(node, id);
            assert!(is_written(Some(&answer)), "seed {seed}: {answer:?}");
        }
        for key in KEYS {
            for object in (0..nodes).filter_map(|node| net.object(node, key.as_bytes())) {
                assert!(object.siblings().count() <= 3, "seed {seed}: {object:?}");
            }
        }
    }
}

#[test]
fn large_values_do_not_add_up_to_the_limit_of_a_key() {
    let mut net = Net::cluster(2);
    net.hold(is_fetched);
    let open =
        [1, 2].map(|byte| net.request(0, put_with("k", vec![byte; 5 << 20], Basis::ReadFirst)));
    net.release();

    for id in open {
        assert!(is_written(Some(&net.await_answer(0, id))));
    }
    assert_eq!(net.object(1, b"k").unwrap().value_bytes(), 5 << 20);
}

#[test]
fn the_writes_with_a_context_in_the_same_batches_all_stay() {
    let mut net = Net::cluster(3);
    net.hold(is_fetched);
    let open = ["x", "y", "z"]
        .map(|value| net.request(0, batch(value, Basis::Context(Context::default()))));
    net.release();

    for id in open {
        assert!(is_written(Some(&net.await_answer(0, id))));
    }
    assert_eq!(values(&net.ask(1, get(KEYS[0]))), ["z"]);
    assert_eq!(values(&net.ask(1, get(KEYS[1]))), ["z", "y", "x"]);
}
