//! What the watches of all keyspaces have in common.

use super::Error;

/// A resumable stream of changes. It asks for more only when the last ones were taken, so a slow client takes a
/// limited amount of memory. Dropping it cancels its requests.
pub(crate) trait Watch: Send + 'static {
    /// What one event reports.
    type Change: Send;

    /// Waits for the next event. The first comes at once. An error ends the watch.
    /// If the future is dropped, the watch must be dropped, too.
    fn next(&mut self) -> impl Future<Output = Result<Event<Self::Change>, Error>> + Send;

    /// The position after the last event. A watch that starts from it, on any node, misses nothing.
    fn position(&self) -> String;
}

/// What a watch reports.
pub(crate) enum Event<C> {
    /// Keys have changed.
    Changed(C),
    /// The watch is alive, and its position may have advanced.
    Progress,
}
