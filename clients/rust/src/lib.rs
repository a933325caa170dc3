//! The client of kv, a distributed key-value store. Its calls block, and many threads can share one [`Client`].
//!
//! ```no_run
//! # fn main() -> kv_client::Result<()> {
//! use kv_client::{Client, Update};
//!
//! let kv = Client::new("127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103")?;
//!
//! // The function gets all values that concurrent writes have left.
//! kv.eventual().update("cart", |carts| Update::Put([&carts.concat()[..], b"milk\n"].concat()))?;
//!
//! // Whoever reads the answer through such a handle also finds the question.
//! let thread = kv.causal();
//! thread.put("thread/1", "Is anybody here?")?;
//! thread.put("thread/2", "Yes.")?;
//!
//! for event in kv.strong().watch_with_current("flags/")? {
//!     println!("{:?}", event?.records);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A forked child opens its own connections, and leaves the locks, leases and watches of its parent alone. Proxy
//! variables such as `http_proxy` are ignored.
//!
//! # Errors
//!
//! A call tries one node after the other until its [timeout](Builder::timeout), but repeats only what cannot take
//! effect twice. Every [`Error`] means that nothing has changed, except one of the kind [`ErrorKind::Unknown`].

#![expect(
    clippy::missing_errors_doc,
    reason = "all calls fail in the ways that are described above"
)]

mod causal;
mod client;
mod error;
mod eventual;
pub mod http;
mod process;
mod record;
mod scan;
mod strong;
mod watch;

pub use bytes::Bytes;

pub use self::causal::Causal;
pub use self::client::{Builder, Client};
pub use self::error::{Error, ErrorKind, Result, repeat_if_unknown};
pub use self::eventual::Eventual;
pub use self::http::KnownCluster;
pub use self::record::{Record, Update};
pub use self::scan::Scan;
pub use self::strong::{Compare, Lease, Lock, Outcome, Step, StepResult, Strong, Transaction};
pub use self::watch::{Event, Watch};
