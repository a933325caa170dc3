//! Small helpers for the texts of the web page. Most of them format names, lists, counts, times and values for
//! sentences. A few split the commands of scripts into words.

use kv_core::model::message::raft::Membership;
use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;

use crate::claim::Claim;
use crate::scene::{Tone, Word};

pub(crate) use kv_sim::action::command::name;

/// The most characters of a key or value that are shown.
const TEXT_MAX: usize = 12;

/// The label for an entry of a Raft log that changes the members. The label names the step of the change: adding
/// learners, the joint phase in which old and new voters decide together, or the final voters.
pub(crate) fn membership(members: &Membership) -> String {
    if members.is_joint() {
        "joint".into()
    } else if members.learners.is_empty() {
        "voters".into()
    } else {
        "learner".into()
    }
}

/// Joins texts as in a sentence, such as "n1, n2 and n3".
pub(crate) fn listed(texts: &[String]) -> String {
    match texts {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => texts.concat(),
    }
}

/// Rewrites siblings, the concurrent values of one key, for a reader: "eggs + tea" becomes "eggs or tea". With the plus
/// sign that scripts use, they would look like the items of one value.
pub(crate) fn alternatives(siblings: &str) -> String {
    siblings.replace(" + ", " or ")
}

/// Lists nodes. A long list is cut short, as in "n1, n2, n3, n4 and 5 others".
pub(crate) fn names(nodes: &[u16]) -> String {
    const FULL_LIST_MAX: usize = 6;
    const SHORT_LIST: usize = 4;

    let shown = if nodes.len() > FULL_LIST_MAX { SHORT_LIST } else { nodes.len() };
    let mut texts: Vec<String> = nodes[..shown].iter().copied().map(name).collect();
    if shown < nodes.len() {
        texts.push(format!("{} others", nodes.len() - shown));
    }
    listed(&texts)
}

/// A number with its noun, such as "1 key" or "2 copies". The only irregular plural is that of a noun like "copy".
pub(crate) fn count(number: u64, noun: &str) -> String {
    match (number, noun.strip_suffix("py")) {
        (1, _) => format!("1 {noun}"),
        (_, Some(stem)) => format!("{number} {stem}pies"),
        (_, None) => format!("{number} {noun}s"),
    }
}

/// A duration in a suitable unit, such as "40 ms" or "1.5 s".
pub(crate) fn span(time: Micros) -> String {
    match time.as_millis() {
        0 => format!("{} µs", time.0),
        millis @ ..1_000 => format!("{millis} ms"),
        millis => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
    }
}

/// A point in time, written as the duration since the run began.
pub(crate) fn moment(at: Mono) -> String {
    span(Micros(at.0))
}

/// Makes a sentence of a clause. Names of nodes keep their small letter.
pub(crate) fn sentence(clause: &str) -> String {
    let mut sentence = format!("{}.", clause.trim_end_matches('.'));
    let begins_with_node = matches!(clause.as_bytes(), [b'n', b'0'..=b'9', ..]);
    if !begins_with_node && let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    sentence
}

/// A key or a value, shortened to fit on the stage.
pub(crate) fn text(bytes: &[u8]) -> String {
    // A value may be huge, so convert only as many bytes as can matter.
    let beginning = &bytes[..bytes.len().min(8 * TEXT_MAX)];
    let text = kv_core::primitives::text::of_bytes(beginning);
    truncated(&text, TEXT_MAX)
}

/// A text from outside, such as a shared link, shortened to fit in an error message.
pub(crate) fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 80;
    truncated(text, CHARS_MAX)
}

/// The first characters of a text, followed by an ellipsis if there are more.
fn truncated(text: &str, chars_max: usize) -> String {
    let mut rest = text.chars();
    let mut beginning: String = rest.by_ref().take(chars_max).collect();
    if rest.next().is_some() {
        beginning.push('…');
    }
    beginning
}

/// Joins siblings into one label, such as "eggs + tea", which is marked as old if any of them is. No values give
/// "nothing".
pub(crate) fn joined(values: Vec<Word>) -> Word {
    let join = |all: Word, next: Word| {
        let tone = if next.tone == Tone::Old { Tone::Old } else { all.tone };
        tone.word(format!("{} + {}", all.text, next.text))
    };
    values.into_iter().reduce(join).unwrap_or_else(|| Tone::Plain.word("nothing"))
}

/// Splits a text into its first word and the rest.
pub(crate) fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

/// A text without its first word.
pub(crate) fn after_first_word(text: &str) -> &str {
    let (_, rest) = first_word(text);
    rest
}

/// Splits a text of `name=value` pairs.
pub(crate) fn pairs(text: &str) -> Result<Vec<(&str, &str)>, ActionRefused> {
    let not_a_pair = |word| ActionRefused(format!("{word} is not a pair such as nodes=3"));
    text.split_whitespace()
        .map(|word| word.split_once('=').ok_or_else(|| not_a_pair(word)))
        .collect()
}

/// What a sentence calls a client: "the phone", but "Ann".
pub(crate) fn called(client: &str) -> String {
    let is_proper_name = client.starts_with(|first: char| first.is_ascii_uppercase());
    if is_proper_name { client.into() } else { format!("the {client}") }
}

/// The sentences of claims as one text.
pub(crate) fn prose(claims: &[Claim]) -> String {
    claims.iter().map(|claim| claim.sentence().text).collect::<Vec<_>>().join(" ")
}
