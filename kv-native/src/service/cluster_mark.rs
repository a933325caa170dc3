//! The mark that ties a session token, an event id or a cursor to its cluster.
//!
//! All clusters count revisions and sessions from the same numbers. Without the mark, one cluster would take the ids of
//! another for its own. A text without a mark is accepted everywhere, because clients may have stored one.

use super::Service;

/// Separates a text from the id of its cluster. It occurs nowhere else in a marked text.
const SEPARATOR: &str = "-in.";

impl Service {
    /// What to append to a session token, an event id or a cursor.
    pub(super) fn cluster_mark(&self) -> String {
        format!("{SEPARATOR}{}", self.status().hello.cluster.unwrap_or_default())
    }

    /// The text before the mark; `None` if the mark is that of another cluster.
    pub(super) fn without_mark<'a>(&self, text: &'a str) -> Option<&'a str> {
        let Some(start) = text.find(SEPARATOR) else { return Some(text) };
        let (unmarked, mark) = text.split_at(start);

        // A node without a cluster cannot check the mark. It refuses the request anyway, and the client asks another.
        let is_member = self.status().layout.is_some();
        if is_member && mark != self.cluster_mark() {
            return None;
        }
        Some(unmarked)
    }
}
