//! Drops forwarded requests that arrive twice, so that a write is carried out once.
//!
//! A repeated write would be a second write, and a sibling of the first. So an owner remembers the latest
//! tokens of each member that forwards requests to it, and drops a request whose token it knows or whose
//! token is older than all it remembers. This is the sliding window that IPsec uses against replays
//! (RFC 4303, section 3.4.3). The tokens of a data folder only grow, across restarts too.
//!
//! The window is not stored: a connection ends with its process, so a message that was sent to an earlier
//! process never reaches a later one.

use crate::collections::{Map, Set};
use crate::model::id::{Incarnation, NodeId};
use crate::model::message::Token;

/// How many tokens are remembered for each member. A message that more than this many others have overtaken
/// is dropped, and its client is told that the outcome is unknown.
const WINDOW: usize = 1_024;

/// The tokens of the latest requests, by the member that forwarded them.
#[derive(Clone, Debug, Default)]
pub struct ReplayWindow(Map<NodeId, (Incarnation, Set<Token>)>);

impl ReplayWindow {
    /// Records a request from a member with this data folder. Returns whether it is new.
    #[must_use]
    pub fn note(&mut self, from: NodeId, folder: Incarnation, token: Token) -> bool {
        let (known, tokens) = self.0.entry(from).or_insert_with(|| (folder, Set::new()));
        if *known != folder {
            (*known, *tokens) = (folder, Set::new());
        }
        let is_full = tokens.len() >= WINDOW;
        if is_full && tokens.first().is_some_and(|oldest| token < *oldest) {
            return false;
        }
        let is_new = tokens.insert(token);
        if is_new && is_full {
            tokens.pop_first();
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: NodeId = NodeId(1);
    const FOLDER: Incarnation = Incarnation(7);

    #[test]
    fn each_request_is_accepted_once_in_any_order() {
        let mut window = ReplayWindow::default();
        for token in [5, 3, 9, 4] {
            assert!(window.note(FROM, FOLDER, token));
            assert!(!window.note(FROM, FOLDER, token));
        }
        assert!(window.note(NodeId(2), FOLDER, 5), "each member has its own window");
        assert!(window.note(FROM, Incarnation(8), 5), "a new data folder starts a new window");
        assert!(!window.note(FROM, Incarnation(8), 5));
    }

    #[test]
    fn a_request_older_than_the_window_is_dropped() {
        let mut window = ReplayWindow::default();
        for token in 0..WINDOW as u64 {
            assert!(window.note(FROM, FOLDER, 10 + 2 * token));
        }
        assert!(!window.note(FROM, FOLDER, 9));
        assert!(window.note(FROM, FOLDER, 11));
        assert!(!window.note(FROM, FOLDER, 10), "the oldest token was dropped");
        assert_eq!(window.0[&FROM].1.len(), WINDOW);
    }
}
