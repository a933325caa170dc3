//! The messages with which a member reads a state that another one has pinned for a backup.
//!
//! ```text
//! any member ── Read ──▶ replica ── Page ──▶ any member
//! ```

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use super::CorrelationId;
use crate::model::error::RequestError;
use crate::model::request::Room;
use crate::model::request::export::{ExportCursor, ExportPage};

/// A request for a page, or its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportMessage {
    /// Return a page for my client.
    Read {
        /// Returned in the answer.
        correlation: CorrelationId,
        /// Where the page begins.
        cursor: ExportCursor,
        /// How large it may be.
        room: Room,
    },
    /// The answer for the client.
    Page {
        /// The correlation id of the request.
        correlation: CorrelationId,
        /// The page, or why there is none.
        result: Box<Result<ExportPage, RequestError>>,
    },
}
