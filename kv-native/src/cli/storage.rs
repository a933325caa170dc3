//! `kv storage`: inspects the data folder of a stopped node, and changes nothing in it.
//!
//! `inspect` summarizes the files, `inspect --dump` prints every change in them, and `verify` checks all checksums. The
//! core reads the files; this module prints what it finds, in the terms of the storage engine:
//!
//! - Changes first go to the *log*, in numbered *batches*. Each file of the log is a *segment*.
//! - They wait in the *memtable*, in memory, until they are written to a sorted file, a *table*. Tables form *levels*.
//! - The *manifest* lists the tables. It has two copies, called *slots* in the code and "roots" in the output.

mod json;

use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::path::Path;

use kv_core::model::id::{FileId, FileKind};
use kv_core::node::describe_entries::{describe_key, describe_last_key, describe_value};
use kv_core::primitives::text::count;
use kv_core::storage::disk::Disk;
use kv_core::storage::inspect::{self, Checked, Entry, FileReport, Inspection, LogView, SlotView};
use kv_core::storage::{Change, TableView, Unreadable};
use serde_json::{Value, json};

use super::table::{Table, format_bytes};
use super::{Exit, is_json, report};
use crate::server::disk::FileDisk;

/// Runs `kv storage inspect`.
pub(crate) fn inspect(folder: &Path) -> Result<(), Exit> {
    let inspection = inspect_disk(&open(folder)?)?;
    let mut text = summary_text(&inspection);
    if let Ok(log) = &inspection.log {
        text.push_str(&segments_text(log));
    }
    text.push_str(&tables_text(&inspection));
    report(&json::inspection(&inspection), &text)
}

/// Runs `kv storage inspect --dump`.
pub(crate) fn dump(folder: &Path, table: Option<u64>) -> Result<(), Exit> {
    let disk = open(folder)?;
    // With a table's number, only that table is dumped. Without one, the log is dumped, and then all tables.
    let tables = match table {
        Some(number) if number >= FileId::NUMBERS || disk.len(FileId::table(number)).is_err() => {
            return Err(Exit::misuse(format!(
                "there is no table {number} in {}",
                folder.display()
            )));
        }
        Some(number) => vec![FileId::table(number)],
        None => inspect_disk(&disk)?.levels.iter().flatten().map(|table| table.file).collect(),
    };

    let mut dump = Dump { out: BufWriter::new(io::stdout().lock()), result: Ok(()) };
    if table.is_none() {
        dump.heading("log: changes that are not in a table yet");
        let dumped = inspect::dump_log(&disk, &mut |entry| dump.entry("log", "batch", entry));
        dumped.map(drop).map_err(|error| Exit::failed(error.to_string()))?;
    }
    for file in tables {
        let name = file.name();
        dump.heading(&name);
        let flow =
            inspect::dump_table(file, &disk, &mut |entry| dump.entry(&name, "serial", entry));
        if flow.is_break() {
            break;
        }
    }
    dump.end()
}

/// Runs `kv storage verify`.
pub(crate) fn verify(folder: &Path) -> Result<(), Exit> {
    let disk = open(folder)?;
    let mut reports = Vec::new();
    let first_flaw = inspect::verify(&disk, &mut |report| reports.push(report.clone()));
    let first_flaw = first_flaw.map_err(|error| Exit::failed(error.to_string()))?;

    let mut table = Table::new(&["FILE", "SIZE", "RESULT"]);
    for report in &reports {
        let name = report.file.name();
        table.row([name, format_bytes(report.bytes), describe_file_check(report)]);
    }
    let files: Value = reports.iter().map(json::file).collect();
    report(&json!({ "valid": first_flaw.is_none(), "files": files }), &table.to_string())?;

    match first_flaw {
        None => Ok(()),
        Some(flaw) => {
            let file = flaw.file();
            let offset = flaw.offset();
            let file = file.name();
            Err(Exit::violation(format!(
                "damage first occurs in {file} at offset {offset}: {flaw}"
            )))
        }
    }
}

fn open(folder: &Path) -> Result<impl Disk + use<>, Exit> {
    FileDisk::open_to_read(folder).map_err(|error| Exit::misuse(error.to_string()))
}

fn inspect_disk(disk: &dyn Disk) -> Result<Inspection, Exit> {
    inspect::inspect(disk).map_err(|error| Exit::failed(error.to_string()))
}

/// The lines about the store as a whole. Besides the manifest and the log, there may be:
///
/// - `stream`: a Raft log whose changes skip the store's own log.
/// - `reserve`: disk space that is kept for deletes on a full disk.
/// - `suspect`: a range of keys that may have lost changes to a damaged table.
/// - `orphan`: a file that no longer belongs to the store.
fn summary_text(inspection: &Inspection) -> String {
    let slot = |slot| match slot {
        SlotView::Missing => "not written yet".into(),
        SlotView::Broken => "damaged or incomplete".into(),
        SlotView::Valid(generation) => format!("generation {generation}"),
    };
    let [first, second] = inspection.slots.map(slot);
    let mut text = format!("roots     0: {first}, 1: {second}\n");

    match &inspection.log {
        Ok(log) => {
            text.push_str(&format!(
                "log       up to batch {}, in tables up to batch {}; ends in {} at offset {}\n",
                log.last_seq,
                inspection.flushed_seq,
                log.end.segment.name(),
                log.end.offset,
            ));
            if let Some(cut) = log.cut {
                let bytes = format_bytes(cut.bytes);
                text.push_str(&format!(
                    "          the last write is incomplete; {bytes} will be discarded on startup\n"
                ));
            }
            let versions = log.memtable_versions;
            let bytes = format_bytes(log.memtable_bytes);
            text.push_str(&format!(
                "memtable  {}, {bytes} after opening\n",
                count(versions, "version")
            ));
        }
        Err(error) => text.push_str(&format!("log       {error}\n")),
    }

    for (stream, position) in &inspection.stream_positions {
        text.push_str(&format!("stream    {stream} in tables up to {position}\n"));
    }
    if inspection.reserve > 0 {
        text.push_str(&format!("reserve   {} of disk space\n", format_bytes(inspection.reserve)));
    }
    for suspect in &inspection.suspects {
        text.push_str(&format!(
            "suspect   keys from {} to {}: {} was damaged at offset {}\n",
            describe_key(&suspect.start),
            describe_last_key(&suspect.end),
            suspect.file.name(),
            suspect.offset
        ));
    }
    for (file, bytes) in &inspection.orphans {
        let bytes = format_bytes(*bytes);
        let file = file.name();
        text.push_str(&format!("orphan    {file}, {bytes}; will be removed on startup\n"));
    }
    text
}

fn segments_text(log: &LogView) -> String {
    let mut table = Table::new(&["SEGMENT", "USED", "OF", "BATCHES"]);
    for segment in &log.segments {
        let last = segment.first_seq + segment.batches.saturating_sub(1);
        table.row([
            segment.file.name(),
            format_bytes(segment.bytes),
            format_bytes(segment.file_bytes),
            match segment.batches {
                0 => "none".into(),
                _ => format!("{} to {last}", segment.first_seq),
            },
        ]);
    }
    format!("\n{table}")
}

fn tables_text(inspection: &Inspection) -> String {
    if inspection.levels.iter().all(Vec::is_empty) {
        return "\nno tables\n".into();
    }
    let mut table = Table::new(&[
        "LEVEL",
        "TABLE",
        "SIZE",
        "RAW",
        "VERSIONS",
        "REMOVED",
        "RANGES",
        "FILTER",
        "FIRST KEY",
        "LAST KEY",
    ]);
    for (level, views) in inspection.levels.iter().enumerate() {
        for view in views {
            table.row(table_row(level, view));
        }
    }
    format!("\n{table}")
}

/// The row for one table. Some columns need a word:
///
/// - RAW is the size of the keys and values before compression.
/// - REMOVED counts the versions that remove a key, and RANGES the removals of whole ranges.
/// - FILTER has the size of the Bloom filter, or says that the table is damaged.
fn table_row(level: usize, table: &TableView) -> [String; 10] {
    let bits_per_key = (table.filter_bytes * 8).checked_div(table.versions).unwrap_or(0);
    let filter = match &table.fault {
        None => format!("{bits_per_key} bits/key"),
        Some(fault) => format!("DAMAGED at {}", fault.offset),
    };
    [
        level.to_string(),
        table.file.name(),
        format_bytes(table.bytes),
        format_bytes(table.raw_bytes),
        table.versions.to_string(),
        table.removals.to_string(),
        table.ranges.to_string(),
        filter,
        describe_key(&table.first),
        describe_last_key(&table.end),
    ]
}

fn describe_file_check(report: &FileReport) -> String {
    match &report.found {
        Checked::Valid(_) if report.file.kind() == Some(FileKind::Manifest) => "valid".into(),
        Checked::Valid(parts) if report.file.kind() == Some(FileKind::Log) => {
            let noun = if *parts == 1 { "batch" } else { "batches" };
            format!("valid, {parts} {noun}")
        }
        Checked::Valid(parts) => format!("valid, {}", count(parts, "section")),
        Checked::Torn(cut) => format!(
            "incomplete after offset {} of {}; as after a crash, the rest will be discarded on startup",
            cut.at.offset,
            cut.at.segment.name()
        ),
        Checked::Unwritten => "not written yet".into(),
        Checked::Orphan => "not checked: orphan file; will be removed on startup".into(),
        Checked::Reserve => "not checked: reserved disk space".into(),
        Checked::Flawed(flaw) => format!("DAMAGED at offset {}: {flaw}", flaw.offset()),
    }
}

/// Writes a dump to standard output.
struct Dump<W> {
    out: W,
    /// The first error of writing.
    result: io::Result<()>,
}

impl<W: Write> Dump<W> {
    fn heading(&mut self, heading: &str) {
        if is_json() {
            return;
        }
        // If the heading cannot be written, the next entry cannot either.
        let _ = self.line(&format!("# {heading}"));
    }

    /// Writes one entry. `source` is `log` or the name of a table, and `number_name` says what its number counts.
    fn entry(
        &mut self,
        source: &str,
        number_name: &str,
        entry: Result<Entry<'_>, Unreadable>,
    ) -> ControlFlow<()> {
        if is_json() {
            return self.line(&json::entry(source, entry).to_string());
        }

        let line = match entry {
            Err(fault) => format!("# DAMAGED: {fault}; the entries there are missing"),
            Ok(Entry { number, change }) => {
                let change = match change {
                    Change::Put { key, value } => {
                        format!("put {} = {}", describe_key(key), describe_value(key, value))
                    }
                    Change::Remove { key } => format!("remove {}", describe_key(key)),
                    Change::RemoveRange { start, end } => {
                        format!("remove {} to {}", describe_key(start), describe_last_key(end))
                    }
                };
                format!("{number_name} {number}  {change}")
            }
        };
        self.line(&line)
    }

    fn line(&mut self, line: &str) -> ControlFlow<()> {
        if self.result.is_ok() {
            self.result = writeln!(self.out, "{line}");
        }
        if self.result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }

    fn end(mut self) -> Result<(), Exit> {
        let written = self.result.and_then(|()| self.out.flush());
        written.map_err(|error| Exit::output_failed(&error))
    }
}
