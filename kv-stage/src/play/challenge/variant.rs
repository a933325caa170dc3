//! Gives each student a variant of a challenge, which follows from their name.

use kv_core::primitives::hash;
use kv_core::primitives::rng::Rng;
use kv_sim::ActionRefused;

use crate::script::lesson::{LessonError, Line, lines};
use crate::words::first_word;

/// The text of a student's variant, with the same line numbers. Without a name, it is the challenge as written.
pub(super) fn variant(source: &str, student: &str) -> Result<String, LessonError> {
    let name = normalized(student);
    let mut rng = (!name.is_empty()).then(|| Rng::new(hash::of(name.as_bytes())));
    let all = |keyword| -> Vec<Line> {
        let wanted = lines(source).filter(|line| first_word(&line.text).0 == keyword);
        wanted.map(|line| Line { text: first_word(&line.text).1.into(), ..line }).collect()
    };
    let rows = all("variant");
    let chosen = rng.as_mut().map_or(0, |rng| rng.below(rows.len().max(1) as u64) as usize);
    let values = rows.get(chosen).map(values).transpose()?.unwrap_or_default();
    let (mut renamed, mut seed) = (Vec::new(), None);
    if let Some(rng) = &mut rng {
        all("shuffle").iter().for_each(|line| renamed.extend(shuffled(&line.text, rng)));
        // Each attack has a seed of its own.
        seed = all("attacks").is_empty().then(|| rng.below(u32::MAX.into()));
    }
    let lines = source.lines().map(|line| {
        let filled =
            values.iter().fold(line.into(), |it: String, (name, value)| it.replace(name, value));
        match (first_word(line.trim()).0, seed) {
            ("variant" | "shuffle", _) => String::new(),
            ("cluster", Some(seed)) => format!("{} seed={seed}", rename(&filled, &renamed)),
            _ => rename(&filled, &renamed),
        }
    });
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// A name without the differences in case and spacing that a student may make from one day to the next.
fn normalized(student: &str) -> String {
    student.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}

/// The placeholders of a line such as `variant copies=5, quorum=3`, each with its text.
fn values(row: &Line) -> Result<Vec<(String, String)>, LessonError> {
    let pair = |text: &str| match text.split_once('=') {
        Some((name, value)) => Ok((format!("{{{}}}", name.trim()), value.trim().into())),
        None => Err(row.blame(&ActionRefused(
            "a variant is a list of pairs, as in `variant copies=5, quorum=3`".into(),
        ))),
    };
    row.text.split(',').map(pair).collect()
}

/// Each of these words with the one that takes its place.
fn shuffled(text: &str, rng: &mut Rng) -> Vec<(String, String)> {
    let mut left: Vec<&str> = text.split_whitespace().collect();
    let draw =
        |word: &str| (word.into(), left.remove(rng.below(left.len() as u64) as usize).into());
    text.split_whitespace().map(draw).collect()
}

/// Replaces whole words.
fn rename(line: &str, renamed: &[(String, String)]) -> String {
    let is_gap = |char: char| !char.is_alphanumeric() && char != '_';
    let pieces = line.split_inclusive(is_gap).flat_map(|piece| {
        let (word, gap) = piece.split_at(piece.trim_end_matches(is_gap).len());
        [renamed.iter().find(|(old, _)| old == word).map_or(word, |(_, new)| new), gap]
    });
    pieces.collect()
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
        let texts: Vec<_> = (0..40).map(|it| variant(SOURCE, &it.to_string()).unwrap()).collect();
        assert!(texts.iter().any(|it| it.ends_with("n2’s 2, n2-n1, n12")));
        assert!(texts.iter().all(|it| it.starts_with("cluster seed=")));
    }

    #[test]
    fn a_row_that_is_no_list_of_pairs_is_reported_with_its_line() {
        assert_eq!(variant("cluster\nvariant 5", "").unwrap_err().line, Some(2));
    }
}
