//! Scenarios in which the sessions that a client opens by itself must not get in its user's way.

use std::thread;

use kv_tests::NodeProcess;
use serde_json::json;

use super::driver::Language;
use crate::cli::lost_responses::Relay;

pub(super) fn a_transaction_returns_large_values_although_its_response_is_lost(language: Language) {
    let node = NodeProcess::single(&[]);
    for bytes in [9_000, 1 << 20] {
        let relay = Relay::start(&node.address, "POST /v1/strong/transaction");
        let client = language.client(&format!("{},{}", relay.address, node.address));
        let value = "x".repeat(bytes);
        let target = format!("to{bytes}");
        client.ok(&["put", "strong", "from", &value]);

        // Carried out a second time, the transaction would take its other branch.
        let moved = client.ok(&["move", "from", &value, &target]);
        assert!(moved == json!([true, [[target, [value]]]]), "{bytes} bytes: {}", moved[0]);
        assert_eq!(relay.lost(), 1);
    }
}

pub(super) fn short_lived_clients_do_not_use_up_the_sessions(language: Language) {
    let node = NodeProcess::single(&[]);
    let earlier = language.client(&node.address);
    earlier.ok(&["put", "strong", "earlier", "1"]);

    // A shard keeps 10,000 sessions.
    let open_many = || {
        for _ in 0..320 {
            node.post("/v1/strong/sessions", b"").expect(200);
        }
    };
    thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(open_many);
        }
    });

    language.client(&node.address).ok(&["put", "strong", "later", "1"]);
    earlier.ok(&["put", "strong", "earlier", "2"]);
    let stored = earlier.ok(&["scan", "strong", ""]);
    assert_eq!(stored, json!([["earlier", ["2"]], ["later", ["1"]]]));
}
