//! Scheduled backups, and the restore of a cluster.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use kv_tests::{Cluster, Events, Execute, NodeProcess, Ran, TIMEOUT, eventually};
use serde_json::json;

use super::{Section, fill, has_keys, start_empty};

#[test]
fn scheduled_backups_are_verified_and_rotated() {
    let mut cluster = Cluster::start(1);
    let mut section = Section::of("Scheduled backups");
    let node = &cluster.nodes[0];
    fill(&cluster);
    let printed = section.run(node);
    assert!(
        printed.contains("is intact")
            && printed.contains("10 keys in eventual, 10 in causal and 10"),
        "{printed}"
    );

    let folder = cluster.folder.path().join("backups");
    let manifest = fs::read(section.backup().join("manifest.json")).unwrap();
    let id = &serde_json::from_slice::<serde_json::Value>(&manifest).unwrap()["cluster"];
    let [first, second] =
        [2001, 2002].map(|year| format!("kv-{year}-01-01T000000Z-{}", id.as_str().unwrap()));
    let of_other_cluster = "kv-2000-01-01T000000Z-0123456789abcdef";
    for old in [of_other_cluster, &first, &second, "other", "unfinished/left"] {
        fs::create_dir_all(folder.join(old)).unwrap();
    }
    let script =
        format!("{}/../deploy/backup.sh {} 2", env!("CARGO_MANIFEST_DIR"), folder.display());
    let Ran { code, out: printed, .. } = section.shell(&script, node);
    let mut names: Vec<_> =
        fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.retain(|name| name != ".lock");
    names.sort();
    assert!(code == Some(0) && names.len() == 4, "{names:?}: {printed}");
    assert_eq!([&names[0], &names[1], &names[3]], [of_other_cluster, &second, "other"]);
    assert!(printed.contains(&format!("{of_other_cluster} stays")), "{printed}");
    // This would keep none.
    section.shell(&script.replace(" 2", " 0"), node).exits(2);
    node.command(&["backup", "--verify"]).arg(folder.join(&names[2])).run().ok();
    // A wrong clock has dated some backups ahead. They stay, and so does the new one.
    fs::remove_file(folder.join(&names[2])).unwrap();
    let ahead = ["kv-2998", "kv-2999"].map(|year| folder.join(first.replace("kv-2001", year)));
    ahead.iter().for_each(|folder| fs::create_dir(folder).unwrap());
    section.shell(&script, node).ok();
    assert_eq!(fs::read_dir(&folder).unwrap().count(), names.len() + ahead.len() + 1);
    section.end(&mut cluster.nodes, &[]);
}

#[test]
#[ignore = "slow"]
fn a_restored_cluster_has_the_keys_and_refuses_what_clients_remember() {
    let mut cluster = Cluster::start_with(3, &["--shards", "2"]);
    let mut section = Section::of("Restore");
    fill(&cluster);
    let old = &cluster.nodes[0];
    let lease = old.post("/v1/strong/leases", br#"{"ttl_ms":600000,"shard":1}"#).expect(200).json();
    let lease = format!("/v1/strong/leases/{}", lease["id"].as_str().unwrap());
    old.put("/config", br#"{"siblings_max": 7}"#).expect(200);
    let saved = old.get("/v1/strong/keys/k1");
    section.shell("kv backup \"$BACKUP\"", old).ok();
    let lost = old.put("/v1/strong/keys/k1", b"lost").expect(200);
    let contexts = ["eventual", "causal"].map(|keyspace| {
        let path = format!("/v1/{keyspace}/keys/k1");
        (old.get(&path).header("kv-context").to_owned(), path)
    });
    let position = Events::open(old, "/v1/eventual/watch", &[]).next().unwrap().id;
    let session = old.post("/v1/strong/sessions", b"").expect(200).json();
    cluster.kill_all();

    restore_all(&mut cluster, &mut section);
    start_empty(&mut cluster, "n4", 0);
    assert!(!cluster.nodes[0].log().contains("no effect on the members"));
    let new = &cluster.nodes[3];
    has_keys(new);
    let restored = new.get("/v1/strong/keys/k1");
    for header in ["etag", "kv-created", "kv-version"] {
        assert_eq!(restored.header(header), saved.header(header));
    }
    new.get(&lease).expect(200);
    assert_eq!(new.get("/config").json()["siblings_max"], 7);

    let revision = |etag: &str| etag.trim_matches('"').parse::<u64>().unwrap();
    let next = new.put("/v1/strong/keys/k1", b"next").expect(200);
    assert!(revision(next.header("etag")) > revision(lost.header("etag")) + (1 << 40));
    new.get("/v1/strong/watch?after=3.3").expect(410);
    new.get(&format!("/v1/eventual/watch?after={position}")).expect(410);
    for (context, path) in contexts {
        new.call("PUT", &path, &[("KV-Context", &context)], b"v").expect(400);
    }
    let headers = [("KV-Session", session["session"].as_str().unwrap()), ("KV-Seq", "1")];
    let refused = new.call("PUT", "/v1/strong/keys/k1", &headers, b"v");
    assert_eq!(refused.json()["code"], "session_expired", "{}", refused.text());

    section.run(new);
    has_keys(new);
    new.get("/v1/strong/watch?after=3.3").expect(410);

    // The option may stay.
    for node in &mut cluster.nodes[..2] {
        node.kill();
        node.start();
    }
    cluster.wait_settled(4);
    has_keys(&cluster.nodes[0]);
    section.end(&mut cluster.nodes, &[]);

    // The first node loses its disk, and still has the option.
    cluster.nodes[0].kill();
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].fails_to_start().says(2, "a restore would split");
}

#[test]
#[ignore = "slow"]
fn a_restore_waits_for_listed_nodes_that_may_still_have_their_data() {
    let mut cluster = Cluster::start(3);
    let shell = Section::empty();
    fill(&cluster);
    shell.shell("kv backup - > $BACKUP", &cluster.nodes[0]).ok();
    cluster.kill_all();
    let [first, second, _] = &mut cluster.nodes[..] else { unreachable!() };
    fs::remove_dir_all(&first.data).unwrap();
    first.add_arguments(&["--restore", &shell.backup().display().to_string()]).start();
    first.wait_for_log("the restore waits for 1 more");
    assert!(first.get("/ready").expect(503).text().contains("restoring a backup"));
    second.start();
    assert_eq!(first.wait_exit().code(), Some(2));
    first.wait_for_log("a restore would split");
}

#[test]
#[ignore = "slow"]
fn a_node_whose_restore_is_done_does_not_say_that_it_restores() {
    let source = NodeProcess::single(&[]);
    let backup = source.folder().join("backup").display().to_string();
    source.kv(&["backup", &backup]).ok();
    let mut node = NodeProcess::new(source.folder(), "restored", &["--restore", &backup]);
    node.start().wait_ready();

    // The request leaves as soon as the port is open, which is before the folder is.
    for _ in 0..3 {
        node.kill();
        node.start();
        let deadline = Instant::now() + TIMEOUT;
        while TcpStream::connect(&node.address).is_err() {
            assert!(Instant::now() < deadline, "{}", node.log_tail());
        }
        let answer = node.get("/ready").text();
        assert!(!answer.contains("restoring"), "{answer}");
    }
    node.wait_for_log("--restore has no effect");
}

/// Starts the stopped nodes of a list with `--restore`, which they refuse until their folders are empty.
fn restore_all(cluster: &mut Cluster, section: &mut Section) {
    let backup = section.backup().display().to_string();
    for node in &mut cluster.nodes[..2] {
        node.add_arguments(&["--restore", &backup])
            .fails_to_start()
            .says(2, "already contains the data");
    }
    assert_eq!(
        section.blocks.pop_front(),
        Some("kv node --name n1 --data \"$DATA\" --restore \"$BACKUP\"\n")
    );
    // The others start first, and are a majority of the list.
    for node in cluster.nodes.iter_mut().rev() {
        fs::remove_dir_all(&node.data).unwrap();
        node.drop_argument("--shards");
        node.drop_argument("--restore");
        node.add_arguments(&["--restore", &backup]).start();
    }
    cluster.wait_settled(3);
}

#[test]
#[ignore = "slow"]
fn no_backup_tears_a_batch() {
    let cluster = Cluster::start(3);
    let section = Section::empty();
    let node = &cluster.nodes[0];
    let put =
        |key: &str, value: u64| json!({ "action": "put", "key": key, "value": value.to_string() });
    let transfer = |amount: u64| {
        let body = json!({ "operations": [put("a", amount), put("z", 1_000_000 - amount)] });
        node.post("/v1/strong/batch", body.to_string().as_bytes()).is(200)
    };
    eventually("the shard has a leader", || transfer(0));
    // Several pages lie between the two keys.
    for number in 0..5 {
        node.put(&format!("/v1/strong/keys/m{number}"), &vec![b'x'; 900 << 10]).expect(200);
    }
    let is_done = AtomicBool::new(false);
    let backups = crate::test_or_soak(3, 10);
    let saved = thread::scope(|scope| {
        scope.spawn(|| {
            (1..1_000_000)
                .take_while(|_| !is_done.load(Relaxed))
                .for_each(|amount| drop(transfer(amount)))
        });
        let script = format!("for n in $(seq {backups}); do kv backup \"$BACKUP/$n\"; done");
        let saved = section.shell(&script, &cluster.nodes[1]);
        is_done.store(true, Relaxed);
        saved
    });
    saved.ok();
    for number in 1..=backups {
        let backup = section.backup().join(number.to_string());
        let mut restored = restoring(cluster.folder.path(), &format!("restored{number}"), &backup);
        restored.start().wait_healthy();
        let amount = |key| restored.fetch(key).text().parse::<u64>().unwrap();
        assert_eq!(amount("/v1/strong/keys/a") + amount("/v1/strong/keys/z"), 1_000_000);
    }
}

#[test]
#[ignore = "slow"]
fn a_bad_backup_is_refused() {
    let cluster = Cluster::start(1);
    let section = Section::empty();
    fill(&cluster);
    let node = &cluster.nodes[0];
    let backup = section.backup();
    section.shell("kv backup \"$BACKUP\"", node).ok();
    let pages = backup.join("pages.bin");
    let manifest = backup.join("manifest.json");
    let intact = fs::read(&pages).unwrap();
    let described = fs::read_to_string(&manifest).unwrap();
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    let newer = described.replace("\"format\": 2", "\"format\": 3");
    let is_refused = |bytes: &[u8], description: &str, code, text| {
        fs::write(&pages, bytes).unwrap();
        fs::write(&manifest, description).unwrap();
        node.kv(&["backup", "--verify", backup.to_str().unwrap()]).says(code, text);
        node.kv(&["restore", backup.to_str().unwrap()]).says(2, text);
        restoring(cluster.folder.path(), "restored", &backup).fails_to_start().says(2, text);
    };
    is_refused(&intact[..intact.len() - 1], &described, 11, "incomplete or damaged");
    is_refused(&flipped, &described, 11, "incomplete or damaged");
    for damaged in [&described.replace("gaps", "gapr"), &newer] {
        is_refused(&intact, damaged, 11, "it or manifest.sha256 is damaged");
    }
    fs::remove_file(backup.join("manifest.sha256")).unwrap();
    is_refused(&intact, &newer, 2, "another release");
    is_refused(&intact, "{\"name\": \"an app\"}", 2, "not the manifest of a backup");
}

fn restoring(folder: &Path, name: &str, backup: &Path) -> NodeProcess {
    NodeProcess::new(folder, name, &["--restore", backup.to_str().unwrap()])
}

#[test]
#[ignore = "slow"]
fn a_stream_restores_a_cluster_only_if_it_is_whole() {
    let mut cluster = Cluster::start(1);
    let shell = Section::empty();
    fill(&cluster);
    let node = &mut cluster.nodes[0];
    let save =
        "kv backup - | gzip > $BACKUP.gz; gunzip < $BACKUP.gz | tee $BACKUP | kv backup --verify -";
    assert!(shell.shell(save, node).ok().contains("is intact"));
    node.delete("/v1/strong/keys/k1").expect(200);
    let cut = "head -c $(($(wc -c < $BACKUP) - 1)) $BACKUP";
    shell.shell(&format!("{cut} | kv restore -"), node).prints(11, "ends early");
    node.get("/v1/strong/keys/k1").expect(404);
    shell.shell("kv restore --yes - < $BACKUP", node).ok();
    has_keys(node);
    shell.shell("kv backup s3://bucket/kv", node).prints(2, "kv backup - | aws s3 cp");
    shell.shell("kv backup - > /dev/full", node).prints(2, "the stream is incomplete");

    node.kill();
    fs::remove_dir_all(&node.data).unwrap();
    let start = format!("{cut} | kv node --listen 127.0.0.1:0 --data $DATA --restore -");
    shell.shell(&start, node).prints(11, "ends early");
    assert_eq!(fs::read_dir(&node.data).unwrap().count(), 1, "there is only the lock");
    node.add_arguments(&["--restore", &shell.backup().display().to_string()]).start();
    cluster.wait_settled(1);
    has_keys(&cluster.nodes[0]);

    // Another backup in the same place is not what the folder has.
    let node = &mut cluster.nodes[0];
    shell.shell("kv backup - > $BACKUP", node).ok();
    node.kill();
    node.fails_to_start().says(2, "already contains the data");
}
