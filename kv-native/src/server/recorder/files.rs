//! The two files of the recorder, with one record per line. When the current one is full, it replaces the earlier one.
//!
//! They are never synced: they survive the end of a process, but a power failure may cut them short.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use tracing::warn;

use super::{BYTES_MAX, RECORDS_MAX, Record};

pub(super) struct Files {
    earlier: PathBuf,
    current: PathBuf,
    /// The records and the bytes in the current file.
    size: (usize, usize),
    /// The last record of the current file, if this process has written all of it.
    last: Option<Record>,
    has_warned: bool,
}

impl Files {
    /// Passes the readable records to `visit`, oldest first.
    pub(super) fn open(folder: &Path, mut visit: impl FnMut(Record)) -> Self {
        let (earlier, current, mut size) =
            (folder.join("recorder.old.jsonl"), folder.join("recorder.jsonl"), (0, 0));
        for path in [&earlier, &current] {
            let mut lines = Vec::new();
            // A new folder has no files, and a damaged one gives what it can.
            let _ = File::open(path)
                .and_then(|file| file.take(2 * BYTES_MAX as u64).read_to_end(&mut lines));
            size = (0, lines.len());
            for record in Record::parse_all(&lines) {
                size.0 += 1;
                visit(record);
            }
        }
        Self { earlier, current, size, last: None, has_warned: false }
    }

    pub(super) fn append(&mut self, record: Record) {
        match self.write(&record) {
            Ok(()) => self.last = Some(record),
            Err(_) if std::mem::replace(&mut self.has_warned, true) => {}
            Err(error) => warn!(
                "{} cannot be written: {error}; a restart may lose the recording of the last hour",
                self.current.display()
            ),
        }
    }

    fn write(&mut self, record: &Record) -> io::Result<()> {
        let mut last = self.last.take().filter(|_| self.current.exists());
        if RECORDS_MAX <= self.size.0 || BYTES_MAX <= self.size.1 {
            (self.size, last) = ((0, 0), None);
            fs::rename(&self.current, &self.earlier)?;
        }
        let mut line = record.line_after(last.as_ref());
        if last.is_none() {
            // The file may end in half a line.
            line.insert(0, b'\n');
        }
        OpenOptions::new().create(true).append(true).open(&self.current)?.write_all(&line)?;
        self.size = (self.size.0 + 1, self.size.1 + line.len());
        Ok(())
    }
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
