//! The files of a backup, which `kv backup` writes and `kv restore` reads.
//!
//! | file | content |
//! | --- | --- |
//! | `eventual.jsonl`, `strong.jsonl`, `causal.jsonl` | the keys of a keyspace with their values, one per line, as a scan returns them |
//! | `manifest.json` | the number of keys in each of these files, and their checksums |
//!
//! The manifest is written last, so a folder without one contains no complete backup.
//!
//! Left out: settings, members, users, roles, history and leases.

mod create;
mod restore;

pub(crate) use create::backup;
pub(crate) use restore::restore;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use indicatif::{HumanCount, ProgressBar, ProgressStyle};
use ring::digest::{self, SHA256};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::v1::bodies::Base64;
use crate::cli::Exit;

/// The version of the format.
const FORMAT: u32 = 1;
/// The name of the manifest.
const MANIFEST: &str = "manifest.json";

/// What a backup contains.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Manifest {
    /// The version of the format.
    format: u32,
    /// When the backup was started, in seconds since 1970.
    started_s: u64,
    /// Whether it was made with `--stale`, so that acknowledged writes may be missing.
    #[serde(default)]
    stale: bool,
    eventual: Summary,
    strong: Summary,
    /// Absent in backups from before this keyspace existed.
    causal: Option<Summary>,
}

impl Manifest {
    /// Writes the manifest to a folder, and makes it durable.
    fn write(&self, folder: &Path) -> io::Result<()> {
        let mut file = create_private(&folder.join(MANIFEST))?;
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        file.sync_all()
    }

    /// Reads the manifest in a folder.
    fn read(folder: &Path) -> Result<Self, Exit> {
        let path = folder.join(MANIFEST);
        let bytes = fs::read(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Exit::misuse(format!(
                "{} contains no complete backup: {MANIFEST} is missing; nothing was restored. Either this is the wrong folder, or kv backup was interrupted",
                folder.display()
            )),
            _ => unusable(&path, &error.to_string()),
        })?;
        let damaged = |_| unusable(&path, "it is damaged");
        let manifest: Value = serde_json::from_slice(&bytes).map_err(damaged)?;
        match manifest["format"].as_u64() {
            Some(format) if format != u64::from(FORMAT) => Err(Exit::misuse(format!(
                "{} cannot be used: another version of kv made it (format {format}); nothing was restored. Restore the backup with that version",
                path.display()
            ))),
            _ => serde_json::from_value(manifest).map_err(damaged),
        }
    }

    /// Checks that the files in a folder are complete and unchanged. `bar` counts the keys.
    fn check(&self, folder: &Path, bar: &ProgressBar) -> Result<(), Exit> {
        for (keyspace, expected) in self.keyspaces() {
            let path = file_of(folder, keyspace);
            let found = Summary::of(&path, bar);
            if found.map_err(|error| unusable(&path, &error.to_string()))? != *expected {
                return Err(unusable(&path, "it is incomplete or was changed"));
            }
        }
        Ok(())
    }

    /// The keyspaces and the summaries of their files.
    fn keyspaces(&self) -> impl Iterator<Item = (&'static str, &Summary)> {
        let causal = self.causal.iter().map(|summary| ("causal", summary));
        [("eventual", &self.eventual), ("strong", &self.strong)].into_iter().chain(causal)
    }

    /// The number of keys in each keyspace, for `--json`.
    fn counts(&self) -> Value {
        self.keyspaces().map(|(keyspace, file)| (keyspace, file.keys)).collect()
    }

    /// The number of keys, for people.
    fn totals(&self) -> String {
        let [eventual, strong] = [&self.eventual, &self.strong].map(|file| HumanCount(file.keys));
        let noun = if self.eventual.keys == 1 { "key" } else { "keys" };
        let causal = self.causal.as_ref().filter(|file| file.keys > 0);
        let causal =
            causal.map(|file| format!(", {} in causal", HumanCount(file.keys))).unwrap_or_default();
        format!("{eventual} {noun} in eventual{causal} and {strong} in strong")
    }

    /// What to add to a message about this backup.
    fn warning(&self) -> &'static str {
        if self.stale {
            "; the backup is marked as stale, because acknowledged writes may be missing"
        } else {
            ""
        }
    }
}

/// The failure for a file that cannot be restored.
fn unusable(path: &Path, reason: &str) -> Exit {
    Exit::misuse(format!(
        "{} cannot be used: {reason}; nothing was restored. If you cannot repair the file, use another backup",
        path.display()
    ))
}

/// What identifies the content of a file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Summary {
    keys: u64,
    /// The SHA-256 digest in hexadecimal digits, as `sha256sum` prints it.
    sha256: String,
}

impl Summary {
    fn new(keys: u64, digest: digest::Context) -> Self {
        let digest = digest.finish();
        Self { keys, sha256: digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect() }
    }

    /// Reads a whole file. Fails if one of its lines is not a record.
    fn of(path: &Path, bar: &ProgressBar) -> io::Result<Self> {
        let mut file = BufReader::new(File::open(path)?);
        let (mut keys, mut digest) = (0, digest::Context::new(&SHA256));
        let mut line = Vec::new();
        while file.read_until(b'\n', &mut line)? > 0 {
            keys += 1;
            digest.update(&line);
            serde_json::from_slice::<Record>(&line)
                .map_err(|_| io::Error::other(format!("line {keys} is damaged")))?;
            line.clear();
            bar.inc(1);
        }
        Ok(Self::new(keys, digest))
    }
}

/// The file of a keyspace while it is written.
struct KeyFile {
    file: File,
    keys: u64,
    digest: digest::Context,
}

impl KeyFile {
    fn create(path: &Path) -> io::Result<Self> {
        let digest = digest::Context::new(&SHA256);
        Ok(Self { file: create_private(path)?, keys: 0, digest })
    }

    fn add(&mut self, records: &[Record]) -> io::Result<()> {
        let mut lines = Vec::new();
        for record in records {
            serde_json::to_writer(&mut lines, record)?;
            lines.push(b'\n');
        }
        self.keys += records.len() as u64;
        self.digest.update(&lines);
        self.file.write_all(&lines)
    }

    /// Makes the file durable.
    fn finish(self) -> io::Result<Summary> {
        self.file.sync_all()?;
        Ok(Summary::new(self.keys, self.digest))
    }
}

/// A key with its values, as a scan returns it. The key is percent-encoded, as in a path.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
enum Record {
    /// A key of `eventual`. It has several values if concurrent writes left siblings, newest first.
    Eventual {
        key: String,
        values_base64: Vec<Base64>,
        /// The remaining lifetime; unlimited if absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
    },
    /// A key of `strong`.
    Strong {
        key: String,
        value_base64: Base64,
        revision: u64,
        /// The remaining lifetime; unlimited if absent.
        #[serde(skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
        /// The id of its lease. A backup has the time that the lease had left instead.
        #[serde(default, skip_serializing)]
        lease: Option<String>,
    },
    /// A key of `causal`.
    Causal { key: String, value_base64: Base64 },
}

impl Record {
    fn keyspace(&self) -> &'static str {
        match self {
            Self::Eventual { .. } => "eventual",
            Self::Strong { .. } => "strong",
            Self::Causal { .. } => "causal",
        }
    }

    fn key(&self) -> &str {
        match self {
            Self::Eventual { key, .. } | Self::Strong { key, .. } | Self::Causal { key, .. } => key,
        }
    }
}

/// The file with the keys of a keyspace.
fn file_of(folder: &Path, keyspace: &str) -> PathBuf {
    folder.join(format!("{keyspace}.jsonl"))
}

/// Creates a file that other users of the machine cannot read.
fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// Gives a progress bar its style. It is visible only if standard error is a terminal.
fn styled(bar: ProgressBar, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template);
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const EVENTUAL: &str = r#"{"key":"a%FF","values_base64":["AP8=",""]}"#;
    const STRONG: [&str; 2] = [
        r#"{"key":"k","value_base64":"djE=","revision":7}"#,
        r#"{"key":"lock","value_base64":"","revision":12,"ttl_ms":900}"#,
    ];

    fn record(line: &str) -> Record {
        serde_json::from_str(line).unwrap()
    }

    /// A complete backup.
    fn saved() -> (TempDir, Manifest) {
        let folder = tempfile::tempdir().unwrap();
        let save = |keyspace, lines: &[&str]| {
            let mut file = KeyFile::create(&file_of(folder.path(), keyspace)).unwrap();
            for line in lines {
                file.add(&[record(line)]).unwrap();
            }
            file.finish().unwrap()
        };
        let (eventual, strong) = (save("eventual", &[EVENTUAL]), save("strong", &STRONG));
        let manifest =
            Manifest { format: FORMAT, started_s: 1, stale: false, eventual, strong, causal: None };
        manifest.write(folder.path()).unwrap();
        (folder, manifest)
    }

    /// Reads and checks a backup as a restore does. Returns the message if it is refused.
    fn refusal(folder: &TempDir) -> Option<String> {
        let hidden = ProgressBar::hidden();
        let checked = Manifest::read(folder.path())
            .and_then(|manifest| manifest.check(folder.path(), &hidden));
        checked.err().map(|exit| format!("{exit:?}"))
    }

    #[test]
    fn a_record_is_written_as_a_scan_returns_it() {
        let values_base64 = vec![Base64(vec![0, 0xff].into()), Base64(Vec::new().into())];
        assert_eq!(
            record(EVENTUAL),
            Record::Eventual { key: "a%FF".into(), values_base64, ttl_ms: None }
        );
        let (folder, manifest) = saved();
        assert_eq!(manifest.totals(), "1 key in eventual and 2 in strong");
        let strong = fs::read_to_string(file_of(folder.path(), "strong")).unwrap();
        assert_eq!(strong.lines().collect::<Vec<_>>(), STRONG);
        assert_eq!(Manifest::read(folder.path()).unwrap(), manifest);
        assert_eq!(refusal(&folder), None);
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let (folder, _) = saved();
        let path = file_of(folder.path(), "strong");
        let complete = fs::read(&path).unwrap();
        let first = STRONG[0].len() + 1;
        let changed = String::from_utf8_lossy(&complete).replace("djE=", "djI=").into_bytes();
        for (content, reason) in [
            (&complete[..complete.len() - 9], "strong.jsonl cannot be used: line 2 is damaged"),
            (&complete[..first], "incomplete or was changed"),
            (&complete[..0], "incomplete or was changed"),
            (&changed[..], "incomplete or was changed"),
        ] {
            fs::write(&path, content).unwrap();
            let message = refusal(&folder).unwrap();
            assert!(message.contains(reason), "{message}");
            assert!(message.contains("nothing was restored"), "{message}");
        }
        fs::remove_file(&path).unwrap();
        assert!(refusal(&folder).is_some());
        fs::write(&path, complete).unwrap();
        assert_eq!(refusal(&folder), None);
    }

    #[test]
    fn a_backup_without_a_valid_manifest_is_refused() {
        let (folder, _) = saved();
        let path = folder.path().join(MANIFEST);
        let complete = fs::read_to_string(&path).unwrap();
        let newer = complete.replace("\"format\": 1", "\"format\": 2");
        for (content, reason) in [
            (&complete[..complete.len() - 1], "it is damaged"),
            ("{}", "it is damaged"),
            (newer.as_str(), "another version of kv made it (format 2)"),
        ] {
            fs::write(&path, content).unwrap();
            let message = refusal(&folder).unwrap();
            assert!(message.contains(reason), "{message}");
        }
        fs::remove_file(&path).unwrap();
        let message = refusal(&folder).unwrap();
        assert!(message.contains("manifest.json is missing"), "{message}");
    }
}
