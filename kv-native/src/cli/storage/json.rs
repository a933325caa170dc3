//! The output of `kv storage --json`, which examines the files of a node. Keys and values are the raw bytes of the
//! storage engine, in base64.
//!
//! A store appends batches of changes to its log, and later flushes them into sorted files, its tables. Some fields of
//! the output need a word:
//!
//! - `roots`: the two copies of the manifest, which lists the tables.
//! - `flushed_batch`: the last batch of the log that is in tables.
//! - `streams`: for each Raft log whose changes skip the store's own log, how far they are in tables.
//! - `suspects`: the ranges of keys that may have lost changes to a damaged table.
//! - `orphans`: files that no longer belong to the store.
//! - `reserve_bytes`: the size of the file that reserves space for deletes on a full disk.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_core::storage::inspect::{Checked, Entry, FileReport, Inspection, LogView, SlotView};
use kv_core::storage::{Change, TableView, Unreadable};
use serde_json::{Value, json};

/// The result of `kv storage inspect`.
pub(super) fn inspection(inspection: &Inspection) -> Value {
    let roots = inspection.slots.map(|slot| match slot {
        SlotView::Missing => json!({ "state": "unwritten" }),
        SlotView::Broken => json!({ "state": "damaged" }),
        SlotView::Valid(generation) => json!({ "state": "valid", "generation": generation }),
    });

    let mut tables = Vec::new();
    for (level, views) in inspection.levels.iter().enumerate() {
        tables.extend(views.iter().map(|view| table(level, view)));
    }

    let streams = inspection
        .stream_positions
        .iter()
        .map(|(stream, position)| json!({ "stream": stream, "flushed": position }));
    let suspects = inspection.suspects.iter().map(|suspect| {
        json!({
            "start_base64": STANDARD.encode(&suspect.start),
            "end_base64": STANDARD.encode(&suspect.end),
            "file": suspect.file.name(),
            "offset": suspect.offset,
        })
    });
    let orphans = inspection
        .orphans
        .iter()
        .map(|(file, bytes)| json!({ "file": file.name(), "bytes": bytes }));
    let log = match &inspection.log {
        Ok(view) => log(view),
        Err(error) => json!({ "damage": error.to_string() }),
    };

    json!({
        "roots": roots,
        "log": log,
        "flushed_batch": inspection.flushed_seq,
        "tables": tables,
        "streams": streams.collect::<Value>(),
        "suspects": suspects.collect::<Value>(),
        "orphans": orphans.collect::<Value>(),
        "reserve_bytes": inspection.reserve,
    })
}

/// What `kv storage verify` found in a file.
pub(super) fn file(report: &FileReport) -> Value {
    let (state, offset) = match &report.found {
        Checked::Valid(_) => ("valid", None),
        Checked::Torn(cut) => ("incomplete", Some(cut.at.offset)),
        Checked::Unwritten => ("unwritten", None),
        Checked::Orphan => ("orphan", None),
        Checked::Reserve => ("reserve", None),
        Checked::Flawed(flaw) => ("damaged", Some(flaw.offset())),
    };
    json!({
        "file": report.file.name(),
        "bytes": report.bytes,
        "state": state,
        "offset": offset,
        "description": super::describe_file_check(report),
    })
}

/// A line of a dump: one change of a key. `source` is `log` or the name of a table. Of two changes of the same key, the
/// one with the greater `number` counts.
pub(super) fn entry(source: &str, entry: Result<Entry<'_>, Unreadable>) -> Value {
    let Entry { number, change } = match entry {
        Ok(entry) => entry,
        Err(fault) => return json!({ "source": source, "damage": fault.to_string() }),
    };
    let (action, key, value, end) = match change {
        Change::Put { key, value } => ("put", key, Some(value), None),
        Change::Remove { key } => ("remove", key, None, None),
        Change::RemoveRange { start, end } => ("remove_range", start, None, Some(end)),
    };
    json!({
        "source": source,
        "number": number,
        "action": action,
        "key_base64": STANDARD.encode(key),
        "value_base64": value.map(|value| STANDARD.encode(value)),
        "end_base64": end.map(|end| STANDARD.encode(end)),
    })
}

fn log(log: &LogView) -> Value {
    let segments = log.segments.iter().map(|segment| {
        json!({
            "file": segment.file.name(),
            "used_bytes": segment.bytes,
            "bytes": segment.file_bytes,
            "first_batch": segment.first_seq,
            "batches": segment.batches,
        })
    });
    let versions = log.memtable_versions;
    let bytes = log.memtable_bytes;
    json!({
        "last_batch": log.last_seq,
        "end": { "file": log.end.segment.name(), "offset": log.end.offset },
        "incomplete_bytes": log.cut.map_or(0, |cut| cut.bytes),
        "memtable": { "versions": versions, "bytes": bytes },
        "segments": segments.collect::<Value>(),
    })
}

/// `versions` counts the changes of single keys in the table, of which `removals` are deletes. `ranges` counts the
/// removed ranges, and `raw_bytes` is the size of the keys and values before compression.
fn table(level: usize, table: &TableView) -> Value {
    json!({
        "level": level,
        "file": table.file.name(),
        "bytes": table.bytes,
        "raw_bytes": table.raw_bytes,
        "versions": table.versions,
        "removals": table.removals,
        "ranges": table.ranges,
        "filter_bytes": table.filter_bytes,
        "start_base64": STANDARD.encode(&table.first),
        "end_base64": STANDARD.encode(&table.end),
        "damage": table.fault.as_ref().map(Unreadable::to_string),
    })
}
