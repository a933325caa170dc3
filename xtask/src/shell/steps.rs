//! The steps of a command: each says why it is needed, and is timed.

use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// When the first step began.
static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);
/// The steps that have ended, in all threads.
static ENDED: Mutex<Vec<Timing>> = Mutex::new(Vec::new());

struct Timing {
    what: String,
    /// Counted from [`BEGAN`].
    began: Duration,
    took: Duration,
    failed: bool,
}

/// Announces a step with its reason, runs it, and prints how long it took.
pub(crate) fn step<T>(what: &str, why: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    println!("==> {what}: {why}");
    let began = BEGAN.elapsed();
    let result = work();
    let (took, failed) = (BEGAN.elapsed() - began, result.is_err());
    println!("    {what}: {} {}", if failed { "FAILED after" } else { "done in" }, minutes(took));
    let timing = Timing { what: what.to_owned(), began, took, failed };
    ENDED.lock().expect("no thread panics with this lock").push(timing);
    result.with_context(|| format!("step failed: {what}"))
}

/// Prints when each step began and how long it took.
pub(crate) fn print_times() {
    let mut ended = ENDED.lock().expect("no thread panics with this lock");
    print!("\n{}", table(&mut ended, BEGAN.elapsed()));
}

fn table(steps: &mut [Timing], total: Duration) -> String {
    steps.sort_by_key(|step| step.began);
    let mut text = String::from(" began    took  step\n");
    for Timing { what, began, took, failed } in steps {
        let mark = if *failed { " (FAILED)" } else { "" };
        text += &format!("{:>6}  {:>6}  {what}{mark}\n", minutes(*began), minutes(*took));
    }
    text + &format!("{:>14}  in total\n", minutes(total))
}

fn minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_lists_steps_as_they_began_and_marks_failures() {
        let seconds = Duration::from_secs;
        let mut steps = [
            Timing { what: "lint".into(), began: seconds(5), took: seconds(9), failed: true },
            Timing { what: "build".into(), began: seconds(0), took: seconds(601), failed: false },
        ];
        let expected = [
            " began    took  step",
            "  0:00   10:01  build",
            "  0:05    0:09  lint (FAILED)",
            "         10:02  in total",
        ];
        assert_eq!(table(&mut steps, seconds(602)).lines().collect::<Vec<_>>(), expected);
    }
}
