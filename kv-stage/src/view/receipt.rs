//! Draws a client of a figure, such as the phone, with its *receipt*: the few lines on its screen that say what its
//! user was told, such as "eggs saved".
//!
//! A line shows *harm* if the store has let the user down: a saved value is lost, or a read has missed a write. Such
//! lines are the point of many figures, so they stay longer than others.
//!
//! A client either sends the requests of the reader and the script, or pursues a *purpose*: a small application such as
//! counting, which supplies its own lines.

use kv_sim::{ClientOperation, Verb};

use crate::claim::{Claim, Told, Violation};
use crate::run::answer::Answer;
use crate::run::answer_anomalies::is_read;
use crate::run::{Client, ClientFaults, Extra, RunState};
use crate::scene::{Device, Icon, Line, Verdict};
use crate::words::{alternatives, span, text};

/// The most lines of a receipt.
const LINES_MAX: usize = 3;
/// How many siblings a line names before it says "or 2 more".
const SIBLINGS_MAX: usize = 2;

/// The client with this index, as it is drawn: its receipt, a note below that, and its travelling request or answer.
pub(super) fn device(run: &RunState<'_>, index: usize, client: &Client) -> Device {
    // A client with a purpose begins with the lines and the note of that application. Any other begins with none.
    let (mut receipt, mut note) = run.purposes.receipt(run.cluster, index).unwrap_or_default();
    if run.checkers.is_some_and(|checkers| checkers.has_needless_election()) {
        mark_outages(&mut receipt);
    }

    // Unless a purpose is at work, the client's own requests replace the lines so far, except those that show harm.
    let has_request = client.answer.is_some() || client.is_busy();
    if has_request && !run.purposes.is_at_work(index) {
        receipt.retain(|line| line.verdict.is_harm());
        receipt.extend(request_lines(run, client));
        note = latency(client);
    }
    drop_excess_lines(&mut receipt);

    let ClientFaults { is_frozen: frozen, is_cut_off: cut_off } = run.purposes.faults(index);
    if frozen {
        note = "frozen".into();
    } else if cut_off {
        note = "cut off".into();
    }

    // The request or answer that is under way, with how far it has got. Siblings in it read "eggs or tea".
    let message = client
        .travelling_message()
        .map(|(word, progress)| (word.tone.word(alternatives(&word.text)), progress));
    Device {
        name: client.name.clone(),
        node: client.node(),
        receipt,
        // These are the client's buttons. The tape fills them in later (`play/tape/output.rs`).
        requests: Vec::new(),
        note,
        message,
        frozen,
        cut_off,
    }
}

/// Shows each failed request as an outage, which counts as harm. Called if an election has deposed a healthy leader,
/// because the failures were then avoidable.
fn mark_outages(receipt: &mut [Line]) {
    for line in receipt {
        if line.icon == Some(Icon::Failure) {
            line.status = format!("{} {}", line.text, line.status);
            line.text = "outage".into();
            line.verdict = Verdict::Wrong;
        }
    }
}

/// Drops lines until the receipt fits: the oldest harmless one, or else the oldest. The newest line always stays.
fn drop_excess_lines(receipt: &mut Vec<Line>) {
    while receipt.len() > LINES_MAX {
        let older = &receipt[..receipt.len() - 1];
        let harmless = older.iter().position(|line| !line.verdict.is_harm());
        receipt.remove(harmless.unwrap_or(0));
    }
}

/// How long the client waited for its latest answer; empty if it has none.
fn latency(client: &Client) -> String {
    match &client.answer {
        Some(answer) if answer.ended == answer.record.called => "at once".into(),
        Some(answer) => span(answer.ended - answer.record.called),
        None => String::new(),
    }
}

/// The lines for a client's latest write, and then for its latest read or the request that it waits for.
fn request_lines(run: &RunState<'_>, client: &Client) -> Vec<Line> {
    let answers: Vec<&Answer> = client.answers_on_screen().collect();
    let mut lines = Vec::new();
    for (index, answer) in answers.iter().enumerate() {
        let answer_lines = answer_to_lines(run, answer);
        // A write that was confirmed and then lost stays, even if later requests would replace it.
        let is_broken_promise =
            !is_read(&answer.record) && answer_lines.iter().any(|line| line.verdict.is_harm());
        if is_broken_promise || is_still_on_screen(run, client, answer, &answers[index + 1..]) {
            lines.extend(answer_lines);
        }
    }

    if let Some(request) = unanswered(client) {
        let what = match request.value() {
            Some(value) => text(value),
            None if request.name().ends_with("delete") => "delete".into(),
            None => "read".into(),
        };
        lines.push(Verdict::Waiting.line(what, "waiting"));
    }
    lines
}

/// The request that a client waits for, unless it still shows an answer.
fn unanswered(client: &Client) -> Option<&ClientOperation> {
    if client.answer.is_none() { client.pending() } else { None }
}

/// Whether an answer is still on the screen, given the `later` answers. A write replaces the previous write of its key,
/// because a list of both would look like two items in a cart.
fn is_still_on_screen(
    run: &RunState<'_>,
    client: &Client,
    answer: &Answer,
    later: &[&Answer],
) -> bool {
    let was_read = is_read(&answer.record);
    // A read stays only until the next request, except in a chat, which shows the latest read of each key.
    if was_read && !run.cluster.has(Extra::Chat) {
        return later.is_empty() && client.answer.is_some();
    }

    let is_replaced_by = |request: &ClientOperation| {
        let reads = *request.verb() == Verb::Get;
        request.key() == answer.record.operation.key() && reads == was_read
    };
    let mut later_requests =
        later.iter().map(|answer| &answer.record.operation).chain(unanswered(client));
    !later_requests.any(is_replaced_by)
}

/// The line for an answer, and a second one if a read has missed a value.
fn answer_to_lines(run: &RunState<'_>, answer: &Answer) -> Vec<Line> {
    let Claim::Answered { told, .. } = &answer.claim else { unreachable!("it is an answer") };
    let written = |value: &Option<String>| value.clone().unwrap_or_else(|| "delete".into());
    let is_lost = |value| run.checkers.is_some_and(|checkers| checkers.lost().contains(value));
    // Among several keys, a value alone would not say what was read.
    let values_read = |values| match run.cluster.setup.keys.len() {
        0 | 1 => siblings(values),
        _ => format!("{}: {}", text(answer.record.operation.key()), siblings(values)),
    };

    // `missed` is the latest write that a read should have seen: `Some(None)` for a delete, or else its value.
    let line = match told {
        Told::Read { values, missed: None, .. } => Verdict::Plain.line(values_read(values), "read"),
        // The read has missed a delete, so the deleted value is back.
        Told::Read { values, missed: Some(None), .. } => {
            Verdict::Wrong.line(values_read(values), "is back")
        }
        Told::Read { values, missed: Some(Some(missed)), .. } => {
            let read = Verdict::Plain.line(values_read(values), "read");
            return vec![read, Verdict::Missing.line(missed, "missing")];
        }
        Told::Saved { value: None, .. } => {
            Verdict::Done.line(text(answer.record.operation.key()), "deleted")
        }
        Told::Saved { value: Some(value), .. } => {
            // `evidence` says how the confirmation of this write has turned out to be false, if it has.
            match run.promises.evidence(answer.record.number) {
                Some(Violation::UsedTwice { key, .. }) => Verdict::Wrong.line(key, "used twice"),
                None if !is_lost(value) => Verdict::Done.line(value, "saved"),
                // There is other evidence, or the checkers have found the value lost.
                _ => Verdict::Missing.line(value, "lost"),
            }
        }
        Told::ReadFailed(_) => Verdict::Refused.line("read", "error"),
        Told::TooLate { value } | Told::WriteFailed { value, .. } => {
            Verdict::Refused.line(written(value), &answer.word.text)
        }
    };
    vec![line]
}

/// Turns siblings such as "eggs + tea" into "eggs or tea". Of many, only the first are named.
fn siblings(values: &str) -> String {
    let all: Vec<&str> = values.split(" + ").collect();
    // "or 1 more" would be no shorter than the value itself, so one extra value is still named.
    if all.len() > SIBLINGS_MAX + 1 {
        format!("{} or {} more", all[..SIBLINGS_MAX].join(" or "), all.len() - SIBLINGS_MAX)
    } else {
        alternatives(values)
    }
}
