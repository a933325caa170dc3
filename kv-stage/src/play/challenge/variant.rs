//! Gives each student their own *variant* of a challenge (a puzzle in a text file), by rewriting that text.
//!
//! The student's name seeds three random choices:
//!
//! - One of the lines like `variant copies=5, quorum=3`. Its values replace `{copies}` and `{quorum}` in the text.
//! - A permutation for each line like `shuffle n1 n2 n3`. These words trade places throughout the text.
//! - The seed of the simulated cluster.

use kv_core::primitives::hash;
use kv_core::primitives::rng::Rng;
use kv_sim::ActionRefused;

use crate::script::lesson::{LessonError, Line, lines};
use crate::words::{after_first_word, first_word};

/// A piece of text, and what takes its place.
struct Replacement {
    old: String,
    new: String,
}

/// The text of a student's variant, with the same line numbers. Without a name, it is the challenge as written.
pub(super) fn variant(source: &str, student: &str) -> Result<String, LessonError> {
    let name = normalized(student);
    let mut rng = if name.is_empty() { None } else { Some(Rng::new(hash::of(name.as_bytes()))) };

    let variant_lines = arguments_of(source, "variant");
    // Without a name, the first line is chosen. `max(1)` keeps the range from being empty if there is no such line.
    let chosen =
        rng.as_mut().map_or(0, |rng| rng.below(variant_lines.len().max(1) as u64) as usize);
    let values = match variant_lines.get(chosen) {
        Some(line) => parse_values(line)?,
        None => Vec::new(),
    };

    let mut renamed = Vec::new();
    let mut seed = None;
    if let Some(rng) = &mut rng {
        for line in arguments_of(source, "shuffle") {
            renamed.extend(shuffled(&line.text, rng));
        }
        // A challenge with a line like `attacks 100` is played with that many seeds, so it needs none of its own.
        if arguments_of(source, "attacks").is_empty() {
            seed = Some(rng.below(u32::MAX.into()));
        }
    }

    let mut rewritten = Vec::new();
    for line in source.lines() {
        let text = rename(&fill_in(line, &values), &renamed);
        let (keyword, _) = first_word(line.trim());
        rewritten.push(match (keyword, seed) {
            // These lines are emptied and not removed, so that errors name the line numbers of the source.
            ("variant" | "shuffle", _) => String::new(),
            ("cluster", Some(seed)) => format!("{text} seed={seed}"),
            _ => text,
        });
    }
    Ok(rewritten.join("\n"))
}

/// The lines that begin with a keyword, without that word.
fn arguments_of(source: &str, keyword: &str) -> Vec<Line> {
    lines(source)
        .filter(|line| line.keyword() == keyword)
        .map(|line| Line { text: after_first_word(&line.text).into(), ..line })
        .collect()
}

/// A name without the differences in case and spacing that a student may make from one day to the next.
fn normalized(student: &str) -> String {
    student.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}

/// The placeholders of a line such as `variant copies=5, quorum=3`, each with its text.
fn parse_values(line: &Line) -> Result<Vec<Replacement>, LessonError> {
    let pair = |text: &str| match text.split_once('=') {
        Some((name, value)) => {
            Ok(Replacement { old: format!("{{{}}}", name.trim()), new: value.trim().into() })
        }
        None => Err(line.blame(&ActionRefused(
            "a variant is a list of pairs, as in `variant copies=5, quorum=3`".into(),
        ))),
    };
    line.text.split(',').map(pair).collect()
}

/// Permutes the words of a text at random.
fn shuffled(text: &str, rng: &mut Rng) -> Vec<Replacement> {
    let mut undrawn: Vec<&str> = text.split_whitespace().collect();
    let mut replacements = Vec::new();
    for word in text.split_whitespace() {
        let drawn = undrawn.remove(rng.below(undrawn.len() as u64) as usize);
        replacements.push(Replacement { old: word.into(), new: drawn.into() });
    }
    replacements
}

/// Replaces placeholders, wherever they are.
fn fill_in(line: &str, values: &[Replacement]) -> String {
    let mut filled = String::from(line);
    for value in values {
        filled = filled.replace(&value.old, &value.new);
    }
    filled
}

/// Replaces whole words.
fn rename(line: &str, renamed: &[Replacement]) -> String {
    let is_separator = |char: char| !char.is_alphanumeric() && char != '_';

    let mut result = String::new();
    for piece in line.split_inclusive(is_separator) {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        let replacement = renamed.iter().find(|replacement| replacement.old == word);
        result.push_str(replacement.map_or(word, |replacement| &replacement.new));
        result.push_str(separator);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str =
        "cluster\nshuffle n1 n2\nvariant r=1\nvariant r=2\nsay n1’s {r}, n1-n2, n12";

    #[test]
    fn without_a_name_the_first_variant_is_played_as_written() {
        assert_eq!(variant(SOURCE, " ").unwrap(), "cluster\n\n\n\nsay n1’s 1, n1-n2, n12");
    }

    #[test]
    fn a_name_decides_whatever_its_case_and_spacing() {
        assert_eq!(variant(SOURCE, " Ann  Lee"), variant(SOURCE, "ann lee"));
        let texts: Vec<_> =
            (0..40).map(|student| variant(SOURCE, &student.to_string()).unwrap()).collect();
        assert!(texts.iter().any(|text| text.ends_with("n2’s 2, n2-n1, n12")));
        assert!(texts.iter().all(|text| text.starts_with("cluster seed=")));
    }

    #[test]
    fn a_variant_that_is_no_list_of_pairs_is_reported_with_its_line() {
        assert_eq!(variant("cluster\nvariant 5", "").unwrap_err().line, Some(2));
    }
}
