//! `kv check`: checks a recorded history of any store, with the checkers of the simulator.
//!
//! A *history* lists what clients asked, what answers they got, and when. Each checker decides whether a consistency
//! model allows that history: linearizability, causal consistency, or the session guarantees, such as that a client
//! reads its own writes. The command prints each verdict, and for a violation the operations that prove it.
//!
//! [`input`] reads the history. `docs/simulate.md` describes its format.

mod input;

use std::path::Path;

use kv_sim::checker::linearizability::{self, Bounds};
use kv_sim::checker::{Operation, Verdict, Violation, causal, overlapping, sessions};
use serde_json::{Value, json};

use super::table::Table;
use super::{CheckModel, Exit, report};
use kv_core::primitives::text::count;

/// What the checker of one consistency model has found.
struct Check {
    model: &'static str,
    verdict: Verdict,
}

/// Runs `kv check`.
pub(crate) fn run(file: &Path, model: CheckModel) -> Result<(), Exit> {
    let history = input::read(file)?;

    // `All` means the first two models only. The causal checker runs only if it is asked for by name.
    let checks_linearizability = matches!(model, CheckModel::Linearizable | CheckModel::All);
    let checks_sessions = matches!(model, CheckModel::Session | CheckModel::All);
    if checks_sessions && let Some((first, second)) = overlapping(&history) {
        return Err(Exit::misuse(format!(
            "line {}: client {} starts an operation at {} µs while its operation on line {} is still running; in a session, operations must not overlap, so give the two operations different clients or leave out --model",
            second.number, second.client, second.called.0, first.number
        )));
    }

    let mut checks = Vec::new();
    if checks_linearizability {
        let verdict = linearizability::check(&history, Bounds::default());
        checks.push(Check { model: "linearizable", verdict });
    }
    if checks_sessions {
        checks.push(Check { model: "session", verdict: sessions::check(&history) });
    }
    if let CheckModel::Causal = model {
        checks.push(Check { model: "causal", verdict: causal::check(&history) });
    }

    let results: Value = checks.iter().map(check_json).collect();
    report(&json!({ "operations": history.len(), "checks": results }), &text(&history, &checks))?;
    // All verdicts together decide the exit code.
    exit_for(checks.into_iter().map(|check| check.verdict).fold(Verdict::Holds, Verdict::and))
}

/// Turns the verdict into an exit code and a message.
fn exit_for(verdict: Verdict) -> Result<(), Exit> {
    match verdict {
        Verdict::Holds => Ok(()),
        Verdict::Wrong(violation) => Err(Exit::violation(violation.to_string())),
        Verdict::Undecided(reason) => Err(Exit::undecided(reason)),
    }
}

fn check_json(Check { model, verdict }: &Check) -> Value {
    match verdict {
        Verdict::Holds => json!({ "model": model, "verdict": "holds" }),
        Verdict::Undecided(reason) => {
            json!({ "model": model, "verdict": "undecided", "reason": reason })
        }
        Verdict::Wrong(violation) => json!({
            "model": model,
            "verdict": "violation",
            "reason": violation.description,
            "at_us": violation.at.0,
            "lines": violation.operations,
            "more_lines": violation.more,
        }),
    }
}

fn text(history: &[Operation], checks: &[Check]) -> String {
    let mut text = format!("{}\n", count(history.len(), "operation"));
    for Check { model, verdict } in checks {
        let result = match verdict {
            Verdict::Holds => "holds".into(),
            Verdict::Wrong(violation) => format!("WRONG at {} µs", violation.at.0),
            Verdict::Undecided(_) => "undecided".into(),
        };
        let model = if *model == "session" { "session guarantees" } else { model };
        text.push_str(&format!("{model}: {result}\n"));
        if let Some(violation) = verdict.violation() {
            text.push_str(&contradicting_operations(history, violation));
        }
    }
    text
}

/// The operations that contradict each other, with their lines in the history.
fn contradicting_operations(history: &[Operation], violation: &Violation) -> String {
    let mut table = Table::new(&["LINE", "CALL", "RETURN", "WHAT"]);
    let is_involved = |operation: &&Operation| violation.operations.contains(&operation.number);
    for operation in history.iter().filter(is_involved) {
        table.row([
            operation.number.to_string(),
            operation.called.0.to_string(),
            operation.end.as_ref().map_or_else(|| "never".into(), |end| end.at.0.to_string()),
            operation.to_string(),
        ]);
    }
    match violation.more {
        0 => table.to_string(),
        more => format!("{table}and {more} more\n"),
    }
}
