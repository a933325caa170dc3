//! A cluster with the oldest version reaches the baseline by itself, and goes further only for an operator.

use kv_core::model::request::admin::AdminRequest;
use kv_core::model::ring::moves::Stage;
use kv_core::model::settings::Setting;
use kv_core::{ClusterVersion, Release};

use super::calls::{get, set, values, write_keys};
use super::net::{Net, id};

fn oldest_cluster() -> Net {
    Net::cluster_with_version(3, ClusterVersion::OLDEST)
}

fn upgrade(net: &mut Net, node: usize) {
    net.boot(node).release = Release::default();
    net.restart(node);
}

fn all_have(net: &Net, version: ClusterVersion) -> bool {
    net.running().all(|node| net.layout(node).is_some_and(|layout| layout.version == version))
}

#[test]
fn the_leader_finalizes_the_baseline_once_all_members_support_it() {
    let mut net = oldest_cluster();
    net.crash(2);
    upgrade(&mut net, 0);
    upgrade(&mut net, 1);
    net.run(20_000);
    assert!(all_have(&net, ClusterVersion::OLDEST), "the third member may lack the baseline");

    net.boot(2).release = Release::default();
    net.start_linked(2);
    net.run_until(10_000, |net| all_have(net, ClusterVersion::BASELINE));
    net.run(60_000);
    assert!(all_have(&net, ClusterVersion::BASELINE), "a rollback is still possible");

    net.change(0, AdminRequest::FinalizeUpgrade.into());
    net.run_until(1_000, |net| all_have(net, ClusterVersion::NEWEST));
}

#[test]
fn a_move_in_stages_ends_after_the_cluster_has_reached_the_baseline() {
    let mut net = oldest_cluster();
    let value = "v".repeat(10_000);
    let keys = write_keys(&mut net, 0, 40, &value);
    net.change(0, set(&[(Setting::MoveBytesPerSecond, 1_024)]));
    let newcomer = net.join(1_000);

    for node in 0..net.len() {
        upgrade(&mut net, node);
    }
    net.run_until(10_000, |net| all_have(net, ClusterVersion::BASELINE));
    let moving = net.layout(0).and_then(|layout| layout.moving);
    assert_eq!(moving.map(|moving| moving.stage), Some(Stage::Copy));

    net.change(0, set(&[(Setting::MoveBytesPerSecond, 1 << 30)]));
    net.run_until(60_000, |net| net.layout(newcomer).is_some_and(|layout| layout.is_settled()));
    for key in &keys {
        let is_owner = net.node(newcomer).inspect().owns(key.as_bytes());
        assert!(!is_owner || net.object(newcomer, key.as_bytes()).is_some(), "{key}");
        assert_eq!(values(&net.ask(newcomer, get(key))), [value.as_str()]);
    }
}

/// The shell refuses a link to such a release, so the core must not reach it through a member that accepts both.
#[test]
fn no_detour_leads_to_a_release_below_the_baseline() {
    let mut net = oldest_cluster();
    upgrade(&mut net, 0);
    net.run(5_000);
    net.unlink(0, 2);
    net.run(10_000);

    let peers = net.view(0).peers;
    assert!(peers.iter().all(|peer| peer.node != id(2) || peer.detour.is_empty()));
}
