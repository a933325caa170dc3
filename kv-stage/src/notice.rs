//! What simulated nodes answer to an application, that is, to code that uses the JavaScript client on a simulation.
//!
//! The application numbers each request, or *call*, and passes it to [`Tape::call`](crate::Tape::call). It later
//! collects *notices*: one that ends each call and, for a watch, one for each event before that.
//!
//! Records and failures have the same fields as in the HTTP API, so that a client reads both in one way.

use serde::Serialize;
use tsify::Tsify;

/// All that an application has not been told yet.
#[derive(Serialize, Tsify)]
pub struct Notices {
    /// The simulated time, in microseconds.
    pub now_us: u64,
    /// The notices, oldest first.
    pub notices: Vec<Notice>,
}

/// One message about a call.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct Notice {
    /// The number that the application has given the call.
    pub call: u64,
    /// What has become of the call. Each kind but `event` ends the call.
    pub body: NoticeBody,
}

/// What has become of a call.
#[derive(Clone, Debug, Serialize, Tsify)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum NoticeBody {
    /// The call has succeeded.
    Reply {
        /// What the call has returned.
        reply: CallReply,
    },
    /// A watch reports changes, current values, or only a later position.
    Event {
        /// The keys with their values. A deleted key has none.
        records: Vec<CallRecord>,
        /// Where another watch can continue. Absent while more current values follow.
        position: Option<String>,
    },
    /// The node has refused the call, or does not know its outcome.
    Failure {
        /// What happened and what to do, for people.
        error: String,
        /// The stable name of the cause.
        code: String,
        /// What has become of the data: `unchanged` or `unknown`.
        outcome: &'static str,
    },
    /// The node does not run.
    Down {
        /// Whether the node got the call before it stopped.
        was_sent: bool,
    },
}

/// The result of a call. Each field is absent unless the call has such a result.
#[derive(Clone, Debug, Default, Serialize, Tsify)]
pub struct CallReply {
    /// The keys that were read. A get has one record, even if its key is absent, and a scan has any number.
    pub records: Vec<CallRecord>,
    /// What the client has seen, in `eventual` and `causal`.
    pub context: Option<String>,
    /// On how many disks a write of `causal` is known to be: 1 or 2.
    pub copies: Option<u8>,
    /// The revision of a write in `strong`.
    pub revision: Option<u64>,
    /// The `after` of a scan's next page, percent-encoded.
    pub next: Option<String>,
    /// The token of a new session.
    pub session: Option<String>,
    /// How long that session lives without a write.
    pub idle_ms: Option<u64>,
}

/// A key with its values.
#[derive(Clone, Debug, Default, Serialize, Tsify)]
pub struct CallRecord {
    /// The key, percent-encoded.
    pub key: String,
    /// The values, newest first. Only `eventual` can have several.
    pub siblings: Vec<CallValue>,
    /// In `eventual`: whether a client has deleted the key without having seen these values.
    pub concurrent_delete: bool,
    /// In `strong`: the revision of the last write.
    pub revision: Option<u64>,
    /// In `strong`: the revision that created the key.
    pub created: Option<u64>,
    /// In `strong`: how often the key was written since then.
    pub version: Option<u64>,
}

/// One value of a key.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct CallValue {
    /// The value, in standard base64.
    pub value_base64: String,
    /// The remaining lifetime; absent if it is unlimited.
    pub ttl_ms: Option<u64>,
}
