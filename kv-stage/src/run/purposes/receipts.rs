//! Writes the *receipt* of a client that runs a small application on the web page: the few lines on the client's
//! screen.
//!
//! A line has a text, a status and a `Verdict` that colours it, as in "eggs, tea: saved" or "jam: lost". A job's
//! `JobResults` has what this one client was told. The shared `Ledger` compares the acknowledged writes of all clients
//! with what the nodes hold. The sentence below the figure uses the same ledger, so both show harm at the same time.

use std::cmp::Ordering;

use super::job::{Job, JobResults};
use super::ledger::{Balance, Ledger};
use super::lock::{Holding, LastWrite, Locker};
use super::order::Purpose;
use super::watch::WatchCounts;
use crate::claim::Tally;
use crate::run::cluster::Cluster;
use crate::scene::{Icon, Line, Verdict};
use crate::words::count;

/// The most items that a line names.
const ITEMS_MAX: usize = 3;

/// The lines of a client's receipt. `is_shared` is whether several clients work on the same keys. Nobody can then say
/// whose additions a counter lacks, so the receipt says "lost in all".
pub(super) fn lines(
    job: &Job,
    ledger: Option<&Ledger>,
    cluster: &Cluster,
    is_shared: bool,
) -> Vec<Line> {
    let results = job.results();
    if let Some(watcher) = job.watcher() {
        let mut lines = watch_lines(results, watcher.counts());
        lines.extend(unconfirmed_line(results));
        return lines;
    }

    let Some(ledger) = ledger else { return Vec::new() };
    let mut lines = match job.locker() {
        Some(locker) => lock_lines(results, locker, ledger),
        None if ledger.purpose == Purpose::Shop => cart_lines(results, ledger, cluster),
        // `count_lines` places the line of unconfirmed requests itself, above the sum.
        None => return count_lines(results, ledger, cluster, is_shared),
    };
    lines.extend(unconfirmed_line(results));
    lines
}

/// A line that counts the requests which have failed or have an unknown outcome, if there are any.
fn unconfirmed_line(results: &JobResults) -> Option<Line> {
    if results.unconfirmed == 0 {
        return None;
    }

    let line = Verdict::Refused.line(results.unconfirmed.to_string(), "unconfirmed");
    Some(Line { icon: Some(Icon::Failure), count: Some((0, results.unconfirmed)), ..line })
}

fn watch_lines(results: &JobResults, counts: WatchCounts) -> Vec<Line> {
    let latest = results.told.as_ref().map_or("", |word| &word.text);
    let mut lines = vec![Verdict::Plain.line(latest, format!("{} seen", counts.seen))];
    if counts.skipped > 0 {
        lines.push(Verdict::Missing.line(count(counts.skipped, "change"), "skipped"));
    }
    lines
}

/// A line about the lock and, once the client has tried to write under the lock, a line about that write ("work").
fn lock_lines(results: &JobResults, locker: &Locker, ledger: &Ledger) -> Vec<Line> {
    let with_icon = |icon, line| Line { icon: Some(icon), ..line };
    let Some(Holding { token, last_write }) = locker.latest() else {
        // The client has not held the lock yet. Once it has got any answer, it is shown as waiting.
        let status = if results.told.is_some() { "waiting" } else { "" };
        return vec![with_icon(Icon::Lock, Verdict::Waiting.line("lock", status))];
    };

    let lock = if last_write == LastWrite::Refused {
        Verdict::Refused.line(format!("token {token}"), "expired")
    } else {
        Verdict::Done.line(format!("token {token}"), "held")
    };
    let work = match last_write {
        LastWrite::NotYet => return vec![with_icon(Icon::Lock, lock)],
        LastWrite::Accepted if ledger.is_overwritten(token) => {
            Verdict::Missing.line("work", "overwritten")
        }
        LastWrite::Accepted => Verdict::Done.line("work", "saved"),
        LastWrite::Refused => Verdict::Refused.line("work", "refused"),
    };
    vec![with_icon(Icon::Lock, lock), with_icon(Icon::File, work)]
}

/// The items that this client was told are saved: one line for those that the nodes still have, and one for the rest.
fn cart_lines(results: &JobResults, ledger: &Ledger, cluster: &Cluster) -> Vec<Line> {
    let missing = ledger.missing_items(cluster);
    let (gone, kept): (Vec<_>, Vec<_>) =
        results.items.iter().partition(|item| missing.contains(item));

    let mut lines = Vec::new();
    lines.extend(items_line(Verdict::Done, kept, "saved"));
    lines.extend(items_line(Verdict::Missing, gone, loss_word(cluster)));
    lines
}

/// A line that names a few items, or counts many.
fn items_line(verdict: Verdict, items: Vec<&String>, status: &str) -> Option<Line> {
    let text = match items.len() {
        0 => return None,
        1..=ITEMS_MAX => items.into_iter().cloned().collect::<Vec<_>>().join(", "),
        many => count(many as u64, "item"),
    };
    Some(Line { icon: Some(Icon::Cart), ..verdict.line(text, status) })
}

/// The receipt of a counter or a transfer.
fn count_lines(
    results: &JobResults,
    ledger: &Ledger,
    cluster: &Cluster,
    is_shared: bool,
) -> Vec<Line> {
    let mut lines = Vec::new();
    if results.saved > 0 {
        lines.push(Verdict::Done.line(count(results.saved, "write"), "saved"));
    }
    lines.extend(unconfirmed_line(results));

    // A sum that is right matters least, so it is left out if there are two lines already.
    let sum = sum_line(ledger, cluster, is_shared);
    let has_room = lines.len() < 2;
    if has_room || sum.verdict.is_harm() {
        lines.push(sum);
    }
    lines
}

/// A line with the sum that the nodes hold, and with how far that is from the right sum.
fn sum_line(ledger: &Ledger, cluster: &Cluster, is_shared: bool) -> Line {
    let Balance { found, expected } = ledger.balance(cluster);
    let keys = ledger.key_names();
    // A script about payments names its counter `charges`, and gets a fitting icon.
    let icon = if keys == ["charges"] { Icon::Charge } else { Icon::Item };

    // The line's status shows the difference, so its text should name only the sum that was found. Passing `found` as
    // `expected` keeps `summary` from mentioning a difference too.
    let text = Tally::Sum { keys, found, expected: found }.summary();
    let difference = found.abs_diff(expected);
    let whose = if is_shared { " in all" } else { "" };
    let line = match found.cmp(&expected) {
        Ordering::Equal => Verdict::Plain.line(text, ""),
        Ordering::Less => {
            Verdict::Missing.line(text, format!("{difference} {}{whose}", loss_word(cluster)))
        }
        Ordering::Greater => Verdict::Wrong.line(text, format!("{difference} too many")),
    };

    let correct = found.min(expected).max(0).cast_unsigned();
    Line { icon: Some(icon), count: Some((correct, difference)), ..line }
}

/// The word for data that no running node has. While a node is down, the data may still be on its disk, so it is only
/// "missing".
fn loss_word(cluster: &Cluster) -> &'static str {
    if cluster.nodes().all(|node| cluster.world.is_up(node)) { "lost" } else { "missing" }
}
