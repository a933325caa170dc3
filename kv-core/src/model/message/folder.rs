//! The message with which two nodes find out whether either has an outdated data folder.
//!
//! ```text
//! node ─── FolderCheck ─▶ node      first on each lane of a new link, in both directions
//! ```

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Lane;
use crate::model::id::{BootCount, Epoch};

/// What a node has in its own folder, and what it remembers of the receiver's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderCheck {
    /// The lane of this copy. Each lane gets one, so that no message overtakes the check.
    pub lane: Lane,
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The past of the sender's folder.
    pub past: Past,
    /// How far the sender has seen the receiver's folder get.
    pub mark: Option<Mark>,
    /// Whether the sender still waits for the checks of other members. It sends another check when it has them.
    pub is_starting: bool,
    /// Whether the sender has waited in vain for the receiver's check.
    pub answer: bool,
}

/// The latest starts of a node on one data folder, and how far its log reaches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// In the order in which they happened. The last one is that of the running process. Some may be missing.
    pub starts: Vec<Start>,
    /// The sequence number of the newest batch in the log.
    pub seq: u64,
}

/// One start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// How often the folder had been opened.
    pub boot: BootCount,
    /// A random number. A folder that has gone back in time repeats boot counts, but not these.
    pub id: u64,
    /// The sequence number of the newest batch that the node found in its log.
    pub found: u64,
}

/// A point that another node's log is known to have reached durably.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The [`Start::boot`] of the process that said so.
    pub boot: BootCount,
    /// Its [`Start::id`].
    pub start: u64,
    /// The sequence number of a batch.
    pub seq: u64,
}

impl Past {
    /// Whether the folder has everything that it had at a mark, as far as the listed starts can tell.
    #[must_use]
    pub fn includes(&self, mark: Mark) -> bool {
        let next = self.starts.iter().find(|start| mark.boot < start.boot);
        let is_on_this_path = match self.starts.iter().find(|start| start.boot == mark.boot) {
            Some(start) => start.id == mark.start,
            None => next.is_some(),
        };
        is_on_this_path && mark.seq <= next.map_or(self.seq, |start| start.found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_includes_exactly_the_marks_of_its_own_past() {
        let start = |boot, found| Start { boot: BootCount(boot), id: 10 * boot, found };
        let past = Past { starts: [start(3, 50), start(4, 80), start(6, 90)].into(), seq: 200 };
        for (boot, start, seq, expected, case) in [
            (6, 60, 200, true, "the running process"),
            (6, 60, 201, false, "its memory has gone back in time, too"),
            (3, 30, 80, true, "all of an earlier run"),
            (3, 30, 81, false, "a batch is lost, although the log has grown past its number"),
            (4, 41, 10, false, "a start is lost, and its boot count was used again"),
            (7, 70, 10, false, "a start is lost"),
            (5, 99, 90, true, "a start that was not recorded"),
            (1, 99, 50, true, "a start before the listed ones"),
            (1, 99, 51, false, "a loss before the listed starts"),
        ] {
            assert_eq!(
                past.includes(Mark { boot: BootCount(boot), start, seq }),
                expected,
                "{case}"
            );
        }
    }
}
