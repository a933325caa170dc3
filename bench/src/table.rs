//! The table of results, with the medians over all rounds and the ratios between kv and fjall.
//!
//! A ratio above 1 always means that kv is better, even if a smaller value is better.

use std::fmt::Write as _;

use crate::engine::Kind;
use crate::rounds::Results;

struct Row {
    name: &'static str,
    what: &'static str,
    better: Better,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Better {
    More,
    Less,
    /// Shown without a ratio.
    Neither,
}

const fn row(name: &'static str, what: &'static str, better: Better) -> Row {
    Row { name, what, better }
}

use Better::{Less, More, Neither};

const ROWS: [Row; 43] = [
    row("insert per s", "random inserts /s", More),
    row("insert p50 us", "  p50 µs", Less),
    row("insert p99 us", "  p99 µs", Less),
    row("insert p99.99 us", "  p99.99 µs", Less),
    row("insert max us", "  longest µs", Less),
    row("insert settle s", "  time until settled s", Less),
    row("insert written", "  bytes written per user byte", Less),
    row("insert cpu us", "  processor time per operation µs", Less),
    row("insert peak MiB", "  peak memory MiB", Less),
    row("insert busy s", "  writes delayed by the store s", Neither),
    row("insert job s", "  writer's thread busy with jobs s", Neither),
    row("insert longest job us", "  longest time for one job µs", Neither),
    row("hit open s", "time to reopen s", Less),
    row("hit per s", "reads of existing keys /s", More),
    row("hit p50 us", "  p50 µs", Less),
    row("hit p99 us", "  p99 µs", Less),
    row("hit p99.99 us", "  p99.99 µs", Less),
    row("hit max us", "  longest µs", Less),
    row("hit cache hits", "  share of cache hits", Neither),
    row("hit cpu us", "  processor time per operation µs", Less),
    row("hit peak MiB", "  peak memory MiB", Less),
    row("miss per s", "reads of absent keys /s", More),
    row("miss p50 us", "  p50 µs", Less),
    row("miss p99 us", "  p99 µs", Less),
    row("miss p99.99 us", "  p99.99 µs", Less),
    row("miss max us", "  longest µs", Less),
    row("miss false positives", "  filter's share of false positives", Neither),
    row("miss cpu us", "  processor time per operation µs", Less),
    row("miss peak MiB", "  peak memory MiB", Less),
    row("scan per s", "scanned entries /s", More),
    row("scan cpu us", "  processor time per operation µs", Less),
    row("scan peak MiB", "  peak memory MiB", Less),
    row("compact s", "full compaction s", Less),
    row("compact disk", "  on disk / logical size", Less),
    row("compact tables", "    tables", Less),
    row("compact log", "    log", Neither),
    row("compact reserve", "    reserve for a full disk", Neither),
    row("compact cpu us", "  processor time per operation µs", Less),
    row("compact peak MiB", "  peak memory MiB", Less),
    row("sync100 per s", "synced batches of 100 /s", More),
    row("sync1 per s", "synced single writes /s", More),
    row("sync16 per s", "synced single writes, 16 clients /s", More),
    row("sync16 syncs", "  syncs of the log", Neither),
];

pub(crate) fn text(results: &Results) -> String {
    let median = |engine: Kind, name: &str| {
        let rounds = results.engines.get(engine.name())?;
        median(rounds.iter().filter_map(|numbers| numbers.get(name).copied()).collect())
    };
    let mut text = format!("{:<40}{:>12}{:>12}{:>10}\n", "", "kv", "fjall", "kv/fjall");
    for row in &ROWS {
        let [kv, fjall] = [Kind::Kv, Kind::Fjall].map(|kind| median(kind, row.name));
        if kv.or(fjall).is_none() {
            continue;
        }
        let _ = write!(text, "{:<40}{:>12}{:>12}", row.what, number(kv), number(fjall));
        if let (Some(kv), true) = (kv, row.better != Neither) {
            let ratio = |other: f64| if row.better == More { kv / other } else { other / kv };
            let _ = write!(text, "{:>10}", marked(fjall.map(ratio)));
        }
        text.push('\n');
    }
    if let (Some(in_place), Some(growing)) =
        (median_of(results, |raw| raw.0), median_of(results, |raw| raw.1))
    {
        let _ = writeln!(
            text,
            "\nThe disk itself: {in_place:.0} syncs/s in place, {growing:.0} syncs/s in a growing file."
        );
    }
    text
}

fn median_of(results: &Results, which: impl Fn(&(f64, f64)) -> f64) -> Option<f64> {
    median(results.raw_syncs.iter().map(which).collect())
}

/// The median; `None` if there are no numbers.
pub(crate) fn median(mut numbers: Vec<f64>) -> Option<f64> {
    numbers.sort_by(f64::total_cmp);
    let upper = *numbers.get(numbers.len() / 2)?;
    let lower = numbers[(numbers.len() - 1) / 2];
    Some(f64::midpoint(lower, upper))
}

fn number(number: Option<f64>) -> String {
    match number {
        None => "-".to_owned(),
        Some(number) if number >= 100.0 => format!("{number:.0}"),
        Some(number) if number >= 1.0 => format!("{number:.2}"),
        Some(number) => format!("{number:.4}"),
    }
}

/// Formats a ratio, and marks it if it is below 1.
fn marked(ratio: Option<f64>) -> String {
    match ratio {
        None => "-".to_owned(),
        Some(ratio) if ratio < 1.0 => format!("! {ratio:.2}"),
        Some(ratio) => format!("{ratio:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_count_is_the_mean_of_the_middle_two() {
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), Some(2.5));
        assert_eq!(median(vec![3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![]), None);
    }

    #[test]
    fn ratios_are_inverted_for_times_and_marked_below_one() {
        let mut results = Results::default();
        for (engine, rate, time) in [("kv", 50.0, 2.0), ("fjall", 100.0, 4.0)] {
            let numbers = [("insert per s", rate), ("insert max us", time)];
            let numbers = numbers.map(|(name, number)| (name.to_owned(), number));
            results.engines.insert(engine, vec![numbers.into()]);
        }
        let text = text(&results);
        let of = |what| text.lines().find(|row| row.contains(what)).unwrap().to_owned();
        assert!(of("random inserts").contains("! 0.50"), "{text}");
        assert!(of("longest").contains("2.00") && !of("longest").contains('!'), "{text}");
    }
}
