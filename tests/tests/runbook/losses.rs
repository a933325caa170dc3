//! Lost nodes, a lost zone, and lost majorities.

use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, eventually};

use super::{Section, fill, has_keys, refuses, start_empty};

#[test]
fn a_lost_node_is_replaced() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    fill(&cluster);
    cluster.nodes[2].kill();
    start_empty(&mut cluster, "n4", 0);
    Section::of("Lost node").run(&cluster.nodes[0]);
    cluster.wait_settled(3);
    has_keys(&cluster.nodes[3]);
}

#[test]
fn a_lost_zone_is_removed() {
    let mut cluster =
        Cluster::start_each(6, |index| vec!["--zone".into(), format!("z{}", index % 3)]);
    fill(&cluster);
    cluster.nodes.iter_mut().skip(2).step_by(3).for_each(NodeProcess::kill);
    eventually("the metadata group has a leader", || {
        cluster.nodes[0].put("/v1/auth/roles/r", br#"{"grants": []}"#).is(200)
    });
    Section::of("Lost zone").run(&cluster.nodes[0]);
    cluster.wait_settled(4);
    has_keys(&cluster.nodes[1]);
}

#[test]
fn shards_go_on_without_their_majority() {
    let mut cluster = Cluster::start_with(&[0, 1, 2, 3, 4], &["--shards", "8"]);
    fill(&cluster);
    // Whatever the placement is, two of the replicas of some shard take the names in the runbook.
    let replicas = cluster.nodes[0].get("/v1/shards").json()["shards"][0]["replicas"].clone();
    let names = [0, 1].map(|index| replicas[index].as_str().unwrap().to_owned());
    let (mut lost, mut rest): (Vec<_>, Vec<_>) =
        cluster.nodes.iter_mut().partition(|node| names.contains(&node.name));
    let mut section = Section::of("Of a shard");
    let script = section.blocks.pop_front().unwrap().replace("n4 n5", &names.join(" "));
    let (code, printed) = section.shell(&script, rest[0]);
    assert!(code == Some(5) && printed.contains("is running"), "{printed}");

    lost.iter_mut().for_each(|node| node.kill());
    eventually("the metadata group has a leader", || {
        rest[0].put("/v1/auth/roles/r", br#"{"grants": []}"#).is(200)
    });
    refuses(rest[0], &["members", "remove", &names[0], "--force"], 5, "--accept-data-loss");
    refuses(
        rest[0],
        &["members", "remove", &names[0], &names[1], "--force", "--accept-data-loss"],
        2,
        "--yes",
    );
    let misspelled = section.shell(&script.replace(&names[1], "n9"), rest[0]);
    assert!(misspelled.0 == Some(5) && misspelled.1.contains("is down, too"), "{misspelled:?}");
    let (code, printed) = section.shell(&script, rest[0]);
    assert!(code == Some(0) && printed.contains("shard 0 of strong has no majority"), "{printed}");
    rest.iter_mut().for_each(|node| node.wait_settled(3));
    has_keys(rest[1]);
    let (code, printed) = section.shell(&script, rest[0]);
    assert!(code == Some(0) && printed.contains("nothing was changed"), "{printed}");
    return_of(&mut lost);
    has_keys(rest[2]);
}

#[test]
fn a_lone_survivor_goes_on() {
    let (mut cluster, mut section) =
        (Cluster::start(&[0, 1, 2]), Section::of("Of the metadata group"));
    fill(&cluster);
    let data = cluster.nodes[0].data.display().to_string();
    refuses(&cluster.nodes[0], &["recover", &data, "--yes"], 2, "Stop it first");
    cluster.nodes[0].stop("TERM");
    refuses(&cluster.nodes[0], &["recover", &data, "--yes"], 5, "has its majority");
    let path = "/v1/strong/keys/k1";
    let lost = eventually("the others go on", || cluster.nodes[1].put(path, b"lost").is(200));
    cluster.nodes[1..].iter_mut().for_each(NodeProcess::kill);

    let survivor = &mut cluster.nodes[0];
    survivor.start().wait_healthy();
    refuses(survivor, &["members", "remove", "n2", "--force"], 8, "kv recover");
    assert!(section.run(survivor).contains("marked as stale"));
    survivor.stop("TERM");
    refuses(survivor, &["recover", &data], 2, "--yes");
    refuses(survivor, &["recover", &data, "--keep", "n9"], 4, "The members are n1, n2, n3");
    let printed = section.run(survivor);
    assert!(printed.contains("n2, n3 will be removed"), "{printed}");
    assert!(section.shell("kv recover \"$DATA\"", survivor).1.contains("was recovered before"));
    has_keys(survivor.start());
    let next = survivor.put(path, path.as_bytes()).is(200).unwrap();
    assert!(next.header("etag").len() > lost.header("etag").len() + 10);

    let second = cluster.nodes[1].data.display().to_string();
    refuses(
        &cluster.nodes[0],
        &["recover", &second, "--keep", "n1", "--yes"],
        5,
        "nothing was changed",
    );
    return_of(&mut cluster.nodes[1..].iter_mut().collect::<Vec<_>>());
    start_empty(&mut cluster, "n2", 0);
    cluster.nodes[3].wait_settled(2);
    has_keys(&cluster.nodes[3]);
}

/// Starts lost nodes, waits until they refuse requests, and kills them again.
fn return_of(lost: &mut [&mut NodeProcess]) {
    lost.iter_mut().for_each(|node| _ = node.start());
    for node in lost {
        eventually("a lost node is refused", || {
            let answer = node.get("/v1/strong/keys/k1");
            answer.text().contains("was removed").then_some(()).ok_or_else(|| answer.text())
        });
        node.kill();
    }
}
