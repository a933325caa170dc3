//! Shares the cores of a machine among jobs, so that no more runs at once than it has cores for.

use std::panic::resume_unwind;
use std::sync::mpsc::{self, Sender};
use std::thread;

/// Gives back the cores of a job when it ends, even by a panic.
struct Taken(usize, Sender<usize>);

impl Drop for Taken {
    fn drop(&mut self) {
        self.1.send(self.0).expect("the receiver outlives the jobs");
    }
}

/// Starts the jobs in their order, each once a core is free. A job comes with the most cores that it can use. It
/// takes as many of them as are free, and keeps them until it ends. `work` is told how many those are.
///
/// Returns the results in the order of the jobs.
pub(super) fn run<J: Send, R: Send>(
    cores: usize,
    jobs: impl IntoIterator<Item = (J, usize)>,
    work: impl Fn(J, usize) -> R + Sync,
) -> Vec<R> {
    let ((give_back, given_back), work) = (mpsc::channel(), &work);
    let mut free = cores;
    thread::scope(|scope| {
        let start = |(job, most): (J, usize)| {
            if free == 0 {
                free = given_back.recv().expect("this thread has a sender");
            }
            free += given_back.try_iter().sum::<usize>();
            let taken = Taken(most.min(free), give_back.clone());
            free -= taken.0;
            scope.spawn(move || {
                let result = work(job, taken.0);
                drop(taken);
                result
            })
        };
        let threads: Vec<_> = jobs.into_iter().map(start).collect();
        let ends = threads.into_iter().map(|thread| thread.join());
        ends.map(|end| end.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use super::*;

    #[test]
    fn all_jobs_run_and_never_use_more_cores_than_there_are() {
        for cores in 1..=9 {
            let used = AtomicUsize::new(0);
            let jobs = [1, 3, 2, usize::MAX, 1].into_iter().cycle().take(50).enumerate();
            let ended = run(cores, jobs, |job, taken| {
                assert!(taken > 0 && used.fetch_add(taken, SeqCst) + taken <= cores);
                thread::yield_now();
                used.fetch_sub(taken, SeqCst);
                job
            });
            assert!(ended.into_iter().eq(0..50));
        }
    }

    #[test]
    fn jobs_take_turns_on_the_cores_that_a_long_one_leaves() {
        // The first job ends only once the last has begun.
        let both = Barrier::new(2);
        let jobs = [(true, 3), (false, 8), (false, 8), (true, 2)];
        let taken = run(8, jobs, |waits, taken| {
            if waits {
                both.wait();
            }
            taken
        });
        assert_eq!(taken, [3, 5, 5, 2]);
    }

    #[test]
    fn a_job_that_panics_gives_back_its_cores() {
        let began = AtomicUsize::new(0);
        let work = |(), _| assert!(began.fetch_add(1, SeqCst) > 0, "the first job fails");
        assert!(catch_unwind(|| run(2, [((), 2); 2], work)).is_err());
        assert_eq!(began.into_inner(), 2);
    }
}
