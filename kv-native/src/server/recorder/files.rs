//! Keeps the records of the recorder, which describe a node's last hour, in two files so that they survive a restart.
//!
//! Each line has one record. When the current file is full, it replaces the earlier one, and a new file begins.
//!
//! The files are never synced: they survive the end of a process, but a power failure may cut them short.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use tracing::warn;

use super::{BYTES_MAX, RECORDS_MAX, Record};

/// The files of one data folder.
pub(super) struct Files {
    earlier: PathBuf,
    current: PathBuf,
    /// The number of records in the current file.
    records: usize,
    /// The size of the current file.
    bytes: usize,
    /// The last record of the current file, if this process has written all of it.
    last_written: Option<Record>,
    has_warned: bool,
}

impl Files {
    /// Opens the files, and passes their readable records to `visit`, oldest first.
    pub(super) fn open(folder: &Path, mut visit: impl FnMut(Record)) -> Self {
        let earlier = folder.join("recorder.old.jsonl");
        let current = folder.join("recorder.jsonl");

        Record::parse_all(&read_lines(&earlier)).for_each(&mut visit);

        let lines = read_lines(&current);
        let mut records = 0;
        for record in Record::parse_all(&lines) {
            records += 1;
            visit(record);
        }
        Self {
            earlier,
            current,
            records,
            bytes: lines.len(),
            last_written: None,
            has_warned: false,
        }
    }

    /// Appends a record. Only the first failure is logged.
    pub(super) fn append(&mut self, record: Record) {
        match self.write(&record) {
            Ok(()) => self.last_written = Some(record),
            Err(_) if self.has_warned => {}
            Err(error) => {
                self.has_warned = true;
                warn!(
                    "{} cannot be written: {error}; a restart may lose the recording of the last hour",
                    self.current.display()
                );
            }
        }
    }

    fn write(&mut self, record: &Record) -> io::Result<()> {
        // A line leaves out what has not changed since the line before. If that line may be missing from this file,
        // `previous` is `None` and the new line is written in full. This happens after a failed write (hence `take`),
        // after somebody has deleted the file, and at the start of a new file.
        let mut previous = self.last_written.take();
        if previous.is_some() && !self.current.exists() {
            previous = None;
        }

        let is_full = RECORDS_MAX <= self.records || BYTES_MAX <= self.bytes;
        if is_full {
            self.records = 0;
            self.bytes = 0;
            previous = None;
            fs::rename(&self.current, &self.earlier)?;
        }

        let mut line = record.line_after(previous.as_ref());
        if previous.is_none() {
            // A crash or a failed write may have left half a line, which must not run into this one.
            line.insert(0, b'\n');
        }
        OpenOptions::new().create(true).append(true).open(&self.current)?.write_all(&line)?;
        self.records += 1;
        self.bytes += line.len();
        Ok(())
    }
}

/// The content of a file, as far as it can be read. A missing file counts as empty.
fn read_lines(path: &Path) -> Vec<u8> {
    let mut lines = Vec::new();
    if let Ok(file) = File::open(path) {
        // A file is rotated only after it has reached `BYTES_MAX`, so its last line may end beyond that.
        let _ = file.take(2 * BYTES_MAX as u64).read_to_end(&mut lines);
    }
    lines
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn record(at_ms: u64) -> Record {
        Record {
            at_ms,
            topology: Some(Arc::default()),
            report: Some(Arc::default()),
            ..Record::default()
        }
    }

    #[test]
    fn the_files_keep_at_least_an_hour_and_survive_a_torn_line() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = Files::open(folder.path(), |_| panic!("the folder is empty"));
        (0..1_500).for_each(|at_ms| files.append(record(at_ms)));
        let current = OpenOptions::new().write(true).open(&files.current).unwrap();
        current.set_len(current.metadata().unwrap().len() - 10).unwrap();
        Files::open(folder.path(), drop).append(record(2_000));

        let mut read = Vec::new();
        Files::open(folder.path(), |record| read.push(record));
        assert_eq!(read, (720..1_499).chain([2_000]).map(record).collect::<Vec<_>>());
    }
}
