//! Lists of one revision per shard as text. Clients see them as sessions and as event ids of a watch.
//!
//! The text has the revisions in the order of the shards, separated by dots. Each list has exactly one
//! text.

use kv_core::model::id::Index;

use crate::service::decimal;

/// Formats a list.
pub(super) fn text(revisions: &[Index]) -> String {
    revisions.iter().map(|revision| revision.0.to_string()).collect::<Vec<_>>().join(".")
}

/// Parses a list; `None` if [`text`] cannot have written it.
pub(super) fn parse(text: &str) -> Option<Vec<Index>> {
    text.split('.').map(|number| decimal::parse(number).map(Index)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_list_has_exactly_one_text() {
        for list in [vec![Index(0)], vec![Index(17), Index(0), Index(u64::MAX)]] {
            assert_eq!(parse(&text(&list)), Some(list));
        }
        for wrong in [
            "",
            ".",
            "1.",
            ".1",
            "1..2",
            "01",
            "+1",
            "-1",
            " 1",
            "1,2",
            "x",
            "18446744073709551616",
        ] {
            assert_eq!(parse(wrong), None, "{wrong:?}");
        }
    }
}
