//! Following a watch: what to ask a node, what to tell the client, and when to end.
//!
//! A client's watch is a stream of changes, but a node only answers single requests for changes. A [`Watcher`] makes a
//! stream out of such requests. It is a state machine beside the node: a shell polls it, carries out its [`Step`]s, and
//! gives it the answers. A watcher can have several requests open, each in a [`Slot`].
//!
//! | watcher | follows |
//! | --- | --- |
//! | [`EventualWatch`] | the changed keys of `eventual`, on all members |
//! | [`StrongWatch`] | all shards of `strong`, each through a [`ShardWatch`] |
//! | [`WatchStream`] | many watches of one shard, as etcd's clients create them |
//!
//! A client takes silence to mean that nothing has changed. So a watch must keep confirming that it misses no change.
//! If it cannot for [some seconds](Settings::watch_grace_period), it is *out of touch*, and ends. An idle watch sends
//! its client a *sign of life* now and then, each after a new confirmation.
//!
//! A *position* says how far a client has followed the changes, so that a later watch can continue from there.

mod eventual;
mod feeds;
mod shard;
mod signs_of_life;
mod stream;
mod strong;

use alloc::boxed::Box;

pub use self::eventual::{EventualWatch, REMEMBERED_BYTES};
pub use self::shard::{News, ShardWatch, Subject};
pub use self::stream::{Creation, Refusal, StreamEvent, WatchStream};
pub use self::strong::{Changes, StrongWatch};
use crate::model::error::{RequestError, Unavailable};
use crate::model::request::{Reply, Request};
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};

/// The pause before a request that has failed is repeated.
const RETRY_PAUSE: Micros = Micros::from_millis(100);

/// For a request that is sent, or answered, without a pause.
const NO_DELAY: Micros = Micros(0);

/// How a request has ended.
pub type Answer = Result<Reply, RequestError>;

/// The rules of one kind of watch. It asks for more changes only after it has reported the last ones, so a slow client
/// takes a limited amount of memory.
pub trait Watcher {
    /// What the client is told.
    type Event;

    /// Whether the watcher must also be polled when the layout changes.
    const FOLLOWS_LAYOUT: bool = false;

    /// What to do next.
    ///
    /// # Errors
    ///
    /// Why the watch cannot go on. An error before the first event refuses the watch, and a later one ends it.
    fn poll(&mut self, env: &Env<'_>) -> Result<Step<Self::Event>, End>;

    /// Takes one answer. Call this only after [`Step::Wait`].
    ///
    /// # Errors
    ///
    /// If the answer is a failure that the watch cannot get past, or does not fit its request. The watch then ends.
    fn on_answer(&mut self, env: &Env<'_>, slot: Slot, answer: Answer) -> Result<(), End>;
}

/// What a watcher knows of its node.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the other fields are described by their types")]
pub struct Env<'a> {
    /// The time on the watch's own clock. The clock stands still while the shell waits for the client to read, because
    /// the watcher sends no requests then.
    pub now: Mono,
    pub layout: &'a Layout,
    pub settings: &'a Settings,
    /// Whether this node has lately worked much worse than the others, so that the client would be better off
    /// elsewhere.
    pub is_slower_than_others: bool,
}

/// What a watcher wants from its shell.
#[derive(Clone, Debug)]
pub enum Step<E> {
    /// Send a request to the node, after the given pause. If another request is open in this slot, cancel it.
    Ask(Slot, Box<Request>, Micros),
    /// Cancel the open request in this slot, if there is one.
    Cancel(Slot),
    /// Tell the client, and poll again once it has read that.
    Report(E),
    /// Wait for an answer, but not beyond this time, if one is given.
    Wait(Option<Mono>),
}

/// Identifies an open request of a watcher. The watcher chooses the number, such as that of a shard or a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// Asks for changes.
    Changes(u64),
    /// Finds out whether changes are missing.
    Check(u64),
    /// An ordinary read of a changed key. The shell reserves memory for the replies of all such reads together, and
    /// releases it only when none is open any more.
    Read(u64),
}

impl Slot {
    /// The number that the watcher has chosen, whatever the kind of the slot.
    fn number(self) -> u64 {
        match self {
            Self::Changes(number) | Self::Check(number) | Self::Read(number) => number,
        }
    }
}

/// What the watch of a whole keyspace reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Change> {
    /// Keys have changed.
    Changed(Change),
    /// The first event, which says that the watch has begun, or a sign of life. The position may have advanced.
    Progress,
}

/// Why a watch ends, or does not begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// A request has failed.
    Failed(RequestError),
    /// No owner of some keys still knows the changes after the position.
    Missed,
    /// The position is not from this cluster.
    InvalidPosition,
    /// The node has been too busy, or too short of memory, to get the next change for too long.
    Busy,
    /// The node has no room for another watch.
    TooMany,
    /// A reply does not fit its request, which is a bug.
    UnexpectedReply,
}

impl End {
    /// The watch cannot confirm that it hears of all changes.
    const OUT_OF_TOUCH: Self = Self::Failed(RequestError::Unavailable(Unavailable::OutOfTouch));
}

impl From<RequestError> for End {
    fn from(error: RequestError) -> Self {
        match error {
            // The shell has found no memory for the reply.
            RequestError::Unavailable(Unavailable::ReplyTooLarge { .. }) => Self::Busy,
            RequestError::Busy => Self::TooMany,
            error => Self::Failed(error),
        }
    }
}
