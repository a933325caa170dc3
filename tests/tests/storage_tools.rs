//! Tests `kv storage` with the data folder of a real node: it shows the contents, finds damage and its
//! position, and changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, command};

/// Runs `kv storage`, and returns its exit code, output and errors.
fn storage(arguments: &[&str], folder: &Path) -> (Option<i32>, String, String) {
    let mut all = vec!["storage", arguments[0], folder.to_str().unwrap()];
    all.extend(&arguments[1..]);
    let output = command(&all).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// The contents of all files in a folder.
fn contents(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
    entries
        .map(|entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            (name, fs::read(entry.path()).unwrap())
        })
        .collect()
}

/// Flips one bit of a file, runs `kv storage verify`, and repairs the file. Returns the result of the command.
fn verify_with_flipped_bit(
    folder: &Path,
    name: &str,
    offset: usize,
) -> (Option<i32>, String, String) {
    let path = folder.join(name);
    let original = fs::read(&path).unwrap();
    let mut bytes = original.clone();
    bytes[offset] ^= 16;
    fs::write(&path, bytes).unwrap();
    let result = storage(&["verify"], folder);
    fs::write(&path, original).unwrap();
    result
}

/// Stores about this number of bytes, and the key `greeting`.
fn fill(node: &NodeProcess, bytes: usize) {
    let value = "x".repeat(200_000);
    for number in 0..bytes / value.len() {
        let answer = node.put(&format!("/v1/eventual/keys/large{number}"), value.as_bytes());
        answer.is(200).unwrap();
    }
    node.put("/v1/eventual/keys/greeting", b"hello").is(200).unwrap();
}

#[test]
fn inspect_and_verify_change_nothing() {
    let mut cluster = Cluster::start_separately(1);
    let folder = cluster.nodes[0].data.clone();
    fill(&cluster.nodes[0], 0);
    for arguments in [&["verify"][..], &["inspect"], &["inspect", "--dump"]] {
        let (code, output, error) = storage(arguments, &folder);
        assert_eq!((code, output.as_str()), (Some(2), ""), "{error}");
        assert!(error.contains("in use by another kv process"), "{error}");
    }
    assert!(cluster.nodes[0].stop("TERM").success());
    let before = contents(&folder);

    let (code, output, error) = storage(&["inspect"], &folder);
    assert_eq!(code, Some(0), "{error}");
    assert!(output.contains("0000000000000001.log"), "{output}");
    let (code, output, error) = storage(&["inspect", "--dump"], &folder);
    assert_eq!(code, Some(0), "{error}");
    let line = output.lines().find(|line| line.contains("put greeting (partition ")).unwrap();
    assert!(line.contains(" = hello ["), "{line}");
    let (code, output, error) = storage(&["verify"], &folder);
    assert_eq!((code, error.as_str()), (Some(0), ""));
    let line = output.lines().find(|line| line.starts_with("0000000000000001.log")).unwrap();
    assert!(line.contains("valid") && line.contains("batches"), "{line}");

    let (code, output, error) = verify_with_flipped_bit(&folder, "0000000000000001.log", 100);
    assert_eq!(code, Some(11), "{output}{error}");
    assert!(error.contains("damage first occurs in 0000000000000001.log at offset "), "{error}");
    assert!(error.contains("with these numbers are lost"), "{error}");
    assert!(contents(&folder) == before, "the command has changed the folder");

    // A named pipe must be skipped: opening it would block until another process writes to it.
    let pipe = folder.join("0000000000009999.log");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    for arguments in ["inspect", "verify"] {
        assert_eq!(storage(&[arguments], &folder).0, Some(0), "{arguments} must skip the pipe");
    }
    fs::remove_file(&pipe).unwrap();

    let nowhere = folder.join("nowhere");
    for none in [folder.parent().unwrap(), &nowhere] {
        let (code, _, error) = storage(&["verify"], none);
        assert_eq!(code, Some(2));
        assert!(error.contains("is not a data folder"), "{error}");
    }
    assert!(!nowhere.exists());
    cluster.nodes[0].start().wait_healthy();
    assert_eq!(cluster.nodes[0].get("/v1/eventual/keys/greeting").text(), "hello");
}

#[test]
fn damage_in_a_table_or_a_root_is_located() {
    let mut cluster = Cluster::start_separately(1);
    let folder = cluster.nodes[0].data.clone();
    // More data than fits into a memtable, so that the node writes a table.
    fill(&cluster.nodes[0], 70 << 20);
    let table = kv_tests::process::eventually("a table is written", || {
        let status = cluster.nodes[0].get("/v1/status").is(200)?.json();
        let table = &status["storage"]["levels"][0]["tables"][0];
        table["file"].as_str().map(str::to_owned).ok_or_else(|| status["storage"].to_string())
    });
    let metrics = cluster.nodes[0].get("/metrics").text();
    assert!(metrics.contains("kv_storage_tables{level=\"0\"} 1\n"), "{metrics}");
    assert!(cluster.nodes[0].stop("TERM").success());

    let (code, output, error) = storage(&["verify"], &folder);
    assert_eq!((code, error.as_str()), (Some(0), ""), "{output}");
    let (code, output, _) = storage(&["inspect"], &folder);
    assert_eq!(code, Some(0));
    let row = output.lines().find(|line| line.contains(&table)).unwrap();
    assert!(row.contains("bits/key") && row.contains("counters (partition 0)"), "{row}");
    let number = table.trim_end_matches(".sst").trim_start_matches('0');
    let (code, output, error) = storage(&["inspect", "--dump", number], &folder);
    assert_eq!(code, Some(0), "{error}");
    assert!(output.contains("put large0 (partition "), "{}", &output[..output.len().min(500)]);
    assert_eq!(storage(&["inspect", "--dump", "999"], &folder).0, Some(2));

    let length = fs::metadata(folder.join(&table)).unwrap().len();
    let offset = usize::try_from(length / 2).unwrap();
    for (file, offset, place) in
        [(table.as_str(), offset, None), ("0.root", 30, Some(0)), ("1.root", 30, Some(0))]
    {
        let (code, output, error) = verify_with_flipped_bit(&folder, file, offset);
        assert_eq!(code, Some(11), "{output}");
        let start = format!("kv: damage first occurs in {file} at offset ");
        let rest = error.strip_prefix(&start).unwrap_or_else(|| panic!("{error}"));
        let named: usize = rest.split(':').next().unwrap().parse().unwrap();
        assert!(place.map_or(named <= offset && offset < named + 300_000, |place| named == place));
        let line = output.lines().find(|line| line.starts_with(file)).unwrap();
        assert!(line.contains("DAMAGED"), "{line}");
    }
}
