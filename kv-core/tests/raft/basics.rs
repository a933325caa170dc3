//! Simple cases whose steps are easy to follow.

use kv_core::model::id::{GroupId, Index};
use kv_core::model::time::Micros;

use super::harness::{Cluster, Config};

const GROUP: GroupId = GroupId(1);

/// Starts a cluster and elects replica 1. Returns the cluster and its leader.
fn with_leader(config: Config) -> (Cluster, u64) {
    let mut cluster = Cluster::new(config);
    cluster.campaign(1, GROUP);
    cluster.stabilize();
    let leader = cluster.leader(GROUP).expect("there is a leader");
    (cluster, leader)
}

fn assert_acknowledged(mut cluster: Cluster, writes: u64) {
    cluster.run_for(Micros::from_millis(3_000));
    assert_eq!(cluster.violation, None);
    assert_eq!(cluster.clients.acknowledged, writes);
}

#[test]
fn a_write_is_acknowledged_and_read_everywhere() {
    let (mut cluster, leader) = with_leader(Config::default());
    assert_eq!(leader, 1);
    cluster.write(1, GROUP, 0).unwrap();
    cluster.stabilize();
    assert_eq!(cluster.clients.acknowledged, 1);
    for number in cluster.numbers() {
        cluster.read(number, GROUP);
    }
    cluster.stabilize();
    assert_eq!(cluster.clients.served, 3);
    assert_eq!(cluster.observer.committed(GROUP), Index(2));
    assert_acknowledged(cluster, 1);
}

#[test]
fn a_single_replica_is_a_working_group() {
    let (mut cluster, _) = with_leader(Config { hosts: 1, founders: 1, ..Config::default() });
    cluster.write(1, GROUP, 0).unwrap();
    cluster.read(1, GROUP);
    cluster.stabilize();
    assert_eq!((cluster.clients.acknowledged, cluster.clients.served), (1, 1));
    cluster.crash(1);
    cluster.start(1);
    cluster.run_for(Micros::from_millis(3_000));
    cluster.write(1, GROUP, 0).unwrap();
    assert_acknowledged(cluster, 2);
}

#[test]
fn another_replica_takes_over_when_the_leader_crashes() {
    let (mut cluster, _) = with_leader(Config::default());
    cluster.write(1, GROUP, 0).unwrap();
    cluster.stabilize();
    cluster.crash(1);
    cluster.run_for(Micros::from_millis(4_000));
    let leader = cluster.leader(GROUP).unwrap();
    assert_ne!(leader, 1);
    cluster.write(leader, GROUP, 0).unwrap();
    cluster.start(1);
    cluster.run_for(Micros::from_millis(1_000));
    assert_eq!(cluster.view(1, GROUP).unwrap().applied, cluster.observer.committed(GROUP));
    assert_acknowledged(cluster, 2);
}
