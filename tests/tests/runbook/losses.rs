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

#[test]
fn the_last_copy_of_a_causal_shard_is_not_removed_silently() {
    let mut cluster = Cluster::start_with(&[0, 1, 2, 3, 4], &["--causal-shards", "2"]);
    fill(&cluster);
    cluster.nodes[3..].iter_mut().for_each(NodeProcess::kill);
    let (node, shell) = (&cluster.nodes[0], Section::empty());
    eventually("the metadata group has a leader", || {
        node.put("/v1/auth/roles/r", br#"{"grants": []}"#).is(200)
    });
    refuses(node, &["members", "remove", "n4", "--force"], 5, "the keys of 1 shard of causal");
    // The replica that replaces n4 has nobody to copy from.
    let lost = eventually("the lost shards are listed", || node.get("/v1/recovery").is(200));
    node.post("/v1/recovery", &lost.body).is(200).unwrap();
    eventually("n4 is removed", || node.delete("/v1/members/n4?force=1").is(404));
    refuses(node, &["members", "remove", "n5", "--force"], 5, "--accept-data-loss");
    let (code, printed) =
        shell.shell("kv members remove n5 --force --accept-data-loss --yes", node);
    assert!(code == Some(0) && printed.contains("1 shard of causal; ALL THESE KEYS"), "{printed}");
}

#[test]
fn a_stale_backup_names_what_it_lacks() {
    let options = ["--shards", "8", "--causal-shards", "2"];
    let mut cluster = Cluster::start_with(&[0, 1, 2, 3], &options);
    fill(&cluster);
    cluster.nodes[1..].iter_mut().for_each(NodeProcess::kill);
    let shell = Section::empty();
    for option in ["--stale", "--verify"] {
        let (code, printed) =
            shell.shell(&format!("kv backup {option} $BACKUP"), &cluster.nodes[0]);
        let gaps = ["NO KEYS of shard", "of strong", "shard 1 of causal", "of 64 partitions"];
        assert!(code == Some(0) && gaps.iter().all(|gap| printed.contains(gap)), "{printed}");
    }
    let mut restored = NodeProcess::new(cluster.folder.path(), "new", &options[..2]);
    restored.add_arguments(&["--restore", shell.backup().to_str().unwrap()]).start().wait_healthy();
    eventually("all shards serve", || restored.get("/v1/strong/keys").is(200));
}

#[test]
fn a_recovery_is_refused_if_it_could_lose_more_than_it_says() {
    let mut cluster = Cluster::start(&[0, 1, 2, 3, 4]);
    let data = cluster.nodes[0].data.display().to_string();
    cluster.nodes[0].kill();
    eventually("n1 misses a change", || {
        cluster.nodes[1].put("/v1/auth/roles/r", br#"{"grants": []}"#).is(200)
    });
    cluster.nodes[1..].iter_mut().for_each(NodeProcess::kill);
    let (other, recover) = (&mut cluster.nodes[1], ["recover", &data, "--keep", "n2", "--yes"]);
    refuses(other, &recover, 5, "unknown what they still have");
    refuses(other.start().wait_healthy(), &recover, 5, "recover n2 instead");
    other.kill();
    let empty = tempfile::tempdir().unwrap();
    let mut foreign =
        NodeProcess::at(empty.path(), "n2", &other.address, &["--listen", &other.address]);
    refuses(foreign.start().wait_healthy(), &recover, 5, "belongs to another cluster");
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
