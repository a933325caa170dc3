//! Log lines wait here for a thread that writes them, so a reader that stops reading does not stop the process.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use crate::server::mutex::lock;

/// The most lines that wait. Further ones are dropped, and counted.
const LINES_MAX: usize = 4_096;

/// The queue of log lines. Each write to it is one line.
pub(super) struct LogQueue {
    lines: SyncSender<Vec<u8>>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    /// The number of lines that wait or are being written.
    unwritten: Mutex<u64>,
    /// Notified after each line that was written.
    written: Condvar,
    /// The number of dropped lines that have not been reported yet.
    dropped: AtomicU64,
}

impl Counts {
    fn on_line_written(&self) {
        // The report of dropped lines goes through the queue, too. So it waits until the queue is empty: the count is
        // then 1, because it still includes the line that was just written.
        let was_last = *lock(&self.unwritten) == 1;
        if was_last {
            self.report_dropped();
        }

        *lock(&self.unwritten) -= 1;
        self.written.notify_all();
    }

    fn report_dropped(&self) {
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            tracing::warn!("{dropped} log lines were dropped; the log was read too slowly");
        }
    }
}

impl LogQueue {
    /// Starts the thread that writes the lines to `output`.
    pub(super) fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, waiting) = mpsc::sync_channel::<Vec<u8>>(LINES_MAX);
        let queue = Self { lines, counts: Arc::default() };
        let counts = Arc::clone(&queue.counts);

        thread::Builder::new().name("kv-log".into()).spawn(move || {
            for line in waiting {
                // There is no other place to report a failure.
                let _ = output.write_all(&line);
                counts.on_line_written();
            }
        })?;
        Ok(queue)
    }

    /// Waits until all lines are written. Returns whether they were in time.
    pub(super) fn drain(&self, timeout: Duration) -> bool {
        let Counts { unwritten, written, .. } = &*self.counts;
        let waited = written.wait_timeout_while(lock(unwritten), timeout, |lines| *lines > 0);
        waited.is_ok_and(|(lines, _)| *lines == 0)
    }
}

impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut unwritten = lock(&self.counts.unwritten);
        let is_queued = self.lines.try_send(line.to_vec()).is_ok();
        if is_queued {
            *unwritten += 1;
        } else {
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_stops_blocks_nobody_and_each_line_is_written_or_counted() {
        let (mut reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer).unwrap();
        (0..10_000).for_each(|_| (&queue).write_all(&[b'x'; 1_000]).unwrap());
        assert!(!queue.drain(Duration::ZERO));
        let dropped = queue.counts.dropped.load(Ordering::Relaxed);
        assert!(dropped > 0);

        let read = thread::spawn(move || io::copy(&mut reader, &mut io::sink()).unwrap());
        assert!(queue.drain(Duration::from_secs(60)));
        drop(queue);
        assert_eq!(read.join().unwrap() / 1_000 + dropped, 10_000);
    }
}
