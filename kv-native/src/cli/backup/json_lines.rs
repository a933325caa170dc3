//! The backups of releases before 0.2.0, which can only be imported. Each keyspace has a file `KEYSPACE.jsonl` with
//! one key per line, as a scan returns it.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use kv_core::model::id::Revision;
use ring::digest::{self, SHA256};
use serde::Deserialize;

use super::import::{Summary, Write};
use super::{hexadecimal, manifest, unusable};
use crate::api::http::query::{decoded, encoded};
use crate::api::v1::bodies::Base64;
use crate::cli::Exit;

pub(super) const FORMAT: u64 = 1;

#[derive(Deserialize)]
struct Manifest {
    #[serde(default)]
    stale: bool,
    eventual: KeyFile,
    strong: KeyFile,
    /// Absent in backups from before this keyspace existed.
    causal: Option<KeyFile>,
}

#[derive(Deserialize)]
struct KeyFile {
    keys: u64,
    sha256: String,
}

#[derive(Deserialize)]
struct Line {
    key: String,
    /// In `eventual`: the siblings, newest first.
    #[serde(default)]
    values_base64: Vec<Base64>,
    /// In the other keyspaces.
    value_base64: Option<Base64>,
    ttl_ms: Option<u64>,
    revision: Option<u64>,
}

/// Checks all files.
pub(super) fn summarize(folder: &Path) -> Result<Summary, Exit> {
    let manifest: Manifest = manifest::read_as(folder)?;
    let mut summary = Summary::default();
    summary.stale = manifest.stale;
    summary.counts.eventual = manifest.eventual.keys;
    summary.counts.strong = manifest.strong.keys;
    summary.counts.causal = manifest.causal.as_ref().map_or(0, |file| file.keys);
    each_line(folder, |write, revision| {
        summary.revision = summary.revision.max(revision);
        summary.note(&write);
        Ok(())
    })?;
    Ok(summary)
}

/// Passes on all keys.
pub(super) fn read(folder: &Path, send: impl Fn(Write) -> Result<(), Exit>) -> Result<(), Exit> {
    each_line(folder, |write, _| send(write))
}

fn each_line(
    folder: &Path,
    mut visit: impl FnMut(Write, Revision) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let Manifest { eventual, strong, causal, .. } = manifest::read_as(folder)?;
    for (keyspace, expected) in [("eventual", eventual), ("strong", strong)]
        .into_iter()
        .chain(causal.map(|file| ("causal", file)))
    {
        let path = folder.join(format!("{keyspace}.jsonl"));
        let failed = |error: std::io::Error| unusable(&path, &error.to_string());
        let damaged = || unusable(&path, "it is incomplete or was changed");
        let mut file = BufReader::new(File::open(&path).map_err(failed)?);
        let (mut digest, mut text) = (digest::Context::new(&SHA256), Vec::new());
        while file.read_until(b'\n', &mut text).map_err(failed)? > 0 {
            digest.update(&text);
            let line: Line = serde_json::from_slice(&text).map_err(|_| damaged())?;
            let values = line.values_base64.into_iter().chain(line.value_base64);
            let values = values.map(|value| (value.0, line.ttl_ms)).collect();
            let key = encoded(&decoded(&line.key).ok_or_else(damaged)?);
            visit(Write { keyspace, key, values }, Revision(line.revision.unwrap_or_default()))?;
            text.clear();
        }
        if hexadecimal(digest) != expected.sha256 {
            return Err(damaged());
        }
    }
    Ok(())
}
