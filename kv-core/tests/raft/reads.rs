//! Reads while messages are late or lost.

use kv_core::model::id::GroupId;
use kv_core::model::message::raft::RaftBody;
use kv_core::model::time::Micros;

use super::harness::network::Envelope;
use super::harness::{Cluster, Config};

const GROUP: GroupId = GroupId(1);

/// Starts three replicas and elects the first.
fn three_replicas() -> Cluster {
    let mut cluster = Cluster::new(Config::default());
    cluster.campaign(1, GROUP);
    cluster.stabilize();
    assert_eq!(cluster.leader(GROUP), Some(1));
    cluster
}

#[test]
fn a_follower_that_has_applied_everything_serves_a_read() {
    let mut cluster = three_replicas();
    cluster.read(2, GROUP);
    cluster.stabilize();
    assert_eq!((cluster.clients.served, cluster.violation), (1, None));
}

#[test]
fn an_unanswered_read_fails_once() {
    let mut cluster = three_replicas();
    cluster.network.cut(2, 1);
    cluster.read(2, GROUP);
    cluster.run_for(Micros::from_millis(5_000));
    assert_eq!((cluster.clients.refused, cluster.violation), (1, None));
}

#[test]
fn a_read_is_served_after_the_replicas_it_waits_for_are_removed() {
    let mut cluster = three_replicas();
    cluster.read(1, GROUP);
    let me = [cluster.replica(1)].into_iter().collect();
    cluster.change(1, GROUP, me, Default::default()).unwrap();
    let confirms_leader =
        |envelope: &Envelope| matches!(envelope.message.body, RaftBody::HeartbeatReply { .. });
    assert_eq!(
        cluster.stabilize_except(confirms_leader).len(),
        2,
        "no replica has confirmed the leader yet"
    );
    cluster.network.cut(2, 1);
    cluster.network.cut(3, 1);
    cluster.run_for(Micros::from_millis(5_000));
    assert_eq!((cluster.clients.served, cluster.violation), (1, None));
}

#[test]
fn a_replica_that_has_missed_entries_catches_up_while_the_leader_serves_reads() {
    let mut cluster = three_replicas();
    cluster.crash(2);
    cluster.write(1, GROUP, 0).unwrap();
    cluster.stabilize();
    cluster.start(2);
    // Each read causes heartbeats, much more often than the timer would.
    for _ in 0..500 {
        cluster.read(1, GROUP);
        cluster.run_for(Micros::from_millis(2));
    }
    let [leader, follower] = [1, 2].map(|number| cluster.group(number, GROUP).unwrap().applied());
    assert_eq!((follower, cluster.violation), (leader, None));
}

fn is_read_reply(envelope: &Envelope) -> bool {
    matches!(envelope.message.body, RaftBody::ReadReply { .. })
}

#[test]
fn a_follower_awaits_its_read_for_longer_than_an_election_timeout() {
    let mut cluster = three_replicas();
    cluster.read(2, GROUP);
    let timeout = Config::default().limits.election_timeout.0;
    for reply in cluster.stabilize_except(is_read_reply) {
        cluster.network.arrive_at(cluster.now + timeout * 5 / 4, reply);
    }
    cluster.run_for(Micros(2 * timeout));
    assert_eq!((cluster.clients.served, cluster.clients.refused, cluster.violation), (1, 0, None));
}

/// Whether a message could bring replica 2 up to date. Heartbeats cannot.
fn updates_replica_2(envelope: &Envelope) -> bool {
    envelope.to.node.0 == 2 && !matches!(envelope.message.body, RaftBody::Heartbeat { .. })
}

/// Starts a read on replica 2, and holds the leader's reply back until replica 2 has forgotten the read. Then
/// replica 2 falls behind and reads again. The late reply must not count for the second read.
fn check_late_reply(forget: impl FnOnce(&mut Cluster)) {
    let mut cluster = three_replicas();
    cluster.read(2, GROUP);
    let late = cluster.stabilize_except(is_read_reply);
    assert_eq!(late.len(), 1);
    forget(&mut cluster);
    cluster.stabilize();
    assert_eq!(cluster.leader(GROUP), Some(1), "the leader has not changed");

    cluster.write(1, GROUP, 0).unwrap();
    cluster.read(2, GROUP);
    cluster.stabilize_except(updates_replica_2);
    assert_eq!(cluster.clients.acknowledged, 1);
    cluster.read(2, GROUP);
    for envelope in late {
        cluster.network.arrive_at(cluster.now, envelope);
    }
    cluster.stabilize_except(updates_replica_2);
    assert_eq!(cluster.violation, None);
}

#[test]
fn a_read_reply_from_before_a_restart_is_ignored() {
    check_late_reply(|cluster| {
        cluster.crash(2);
        cluster.start(2);
        cluster.run_for(Micros::from_millis(250));
    });
}

#[test]
fn a_read_reply_from_before_a_candidacy_is_ignored() {
    check_late_reply(|cluster| {
        cluster.network.cut(1, 2);
        cluster.network.take(|envelope| envelope.to.node.0 == 2);
        while cluster.group(2, GROUP).unwrap().leader().is_some() {
            cluster.run_for(Micros::from_millis(50));
        }
        cluster.network.heal();
        cluster.run_for(Micros::from_millis(250));
        assert!(cluster.group(2, GROUP).unwrap().leader().is_some());
    });
}
