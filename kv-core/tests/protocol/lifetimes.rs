//! The lifetimes of values: their limit, and wall clocks that jump.

use kv_core::model::error::Invalid;
use kv_core::model::request::Request;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions};
use kv_core::model::request::strong::TTL_MAX;
use kv_core::model::time::Micros;

use super::calls::{get, put, values, with};
use super::net::Net;

fn put_for(key: &str, ttl: Micros) -> Request {
    with(put(key, "v"), |options| options.ttl = Some(ttl))
}

#[test]
fn a_put_or_a_batch_beyond_the_longest_lifetime_changes_nothing() {
    let mut net = Net::cluster(1);
    let batch = |ttl| {
        let write = |key: &'static str, ttl| KeyWrite {
            key: key.into(),
            value: Some("v".into()),
            basis: Basis::ReadFirst,
            ttl,
        };
        let writes = vec![write("{t}a", None), write("{t}b", Some(ttl))];
        Request::from(EventualRequest::Batch { writes, options: QuorumOptions::default() })
    };

    for ttl in [Micros(0), Micros(TTL_MAX.0 + 1), Micros(u64::MAX)] {
        assert_eq!(net.ask(0, put_for("{t}a", ttl)), Err(Invalid::Ttl.into()));
        assert_eq!(net.ask(0, batch(ttl)), Err(Invalid::Ttl.into()));
    }
    assert!(values(&net.ask(0, get("{t}a"))).is_empty());

    net.write(0, put_for("{t}a", TTL_MAX));
    net.write(0, batch(TTL_MAX));
}
