//! Looks up the host names of other nodes and of a proxy's servers, and remembers the last answer for each.
//!
//! If the machine's first name server is down, every lookup takes seconds before the next server is tried. That is
//! longer than the time limit for connecting. So callers look a name up before that limit begins, and a lookup runs to
//! its end even if its caller gives up. While a lookup is slow, callers get the previous answer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::time::timeout;
use tracing::warn;

use super::mutex::lock;

/// How long a lookup is awaited if there is an earlier answer.
const REFRESH_WAIT: Duration = Duration::from_millis(100);

/// A lookup that takes longer than this is logged, unless the one before was slow too.
const SLOW_LOOKUP: Duration = Duration::from_secs(2);

/// If more names than this are remembered, all are forgotten. Clients can make a node look up any number of names.
const NAMES_MAX: usize = 1_024;

static NAMES: Mutex<BTreeMap<String, KnownName>> = Mutex::new(BTreeMap::new());

type Answer = Result<Vec<SocketAddr>, String>;

/// What is known about one host name.
#[derive(Default)]
struct KnownName {
    /// The result of the last lookup, if it has succeeded.
    last_answer: Option<Vec<SocketAddr>>,
    was_slow: bool,
    /// The lookup in progress, which all callers share.
    running: Option<Shared<BoxFuture<'static, Answer>>>,
}

/// The socket addresses of `HOST:PORT`. The error is a message for the operator.
pub(crate) async fn look_up(address: &str) -> Answer {
    if let Ok(numeric) = address.parse() {
        return Ok(vec![numeric]);
    }

    let name = address.to_owned();
    let lookup = async move {
        let found = tokio::net::lookup_host(&name).await.map(Vec::from_iter);
        found.map_err(|error| format!("the lookup of {name} has failed ({error}); check the name, its machine and the name servers"))
    };
    with_last_answer(address, lookup).await
}

/// Starts `lookup` unless one is running, and waits for the answer. If the last lookup has succeeded, waits only for
/// `REFRESH_WAIT`, and then returns the answer of that one.
async fn with_last_answer(
    address: &str,
    lookup: impl Future<Output = Answer> + Send + 'static,
) -> Answer {
    let (last, running) = {
        let mut names = lock(&NAMES);
        if NAMES_MAX < names.len() {
            names.clear();
        }

        let name = names.entry(address.into()).or_default();
        let begin_lookup = || {
            let running = run_and_remember(address.into(), lookup).boxed().shared();
            // A task of its own finishes the lookup even if all callers stop waiting.
            tokio::spawn(running.clone());
            running
        };
        (name.last_answer.clone(), name.running.get_or_insert_with(begin_lookup).clone())
    };

    match last {
        Some(last) => timeout(REFRESH_WAIT, running).await.unwrap_or(Ok(last)),
        None => running.await,
    }
}

/// Runs a lookup, and stores its answer for later callers.
async fn run_and_remember(
    address: String,
    lookup: impl Future<Output = Answer> + Send + 'static,
) -> Answer {
    let began = Instant::now();
    // A lookup needs a thread, and panics if the system refuses to start one. In a task, the panic becomes an error.
    let answer = tokio::spawn(lookup)
        .await
        .unwrap_or_else(|error| Err(format!("the lookup of {address} has failed: {error}")));
    let took = began.elapsed();
    let is_slow = SLOW_LOOKUP < took;

    let name = KnownName { last_answer: answer.clone().ok(), was_slow: is_slow, running: None };
    let before = lock(&NAMES).insert(address.clone(), name);
    let was_slow = before.is_some_and(|before| before.was_slow);
    if is_slow && !was_slow {
        warn!("the lookup of {address} took {} s; check the name servers", took.as_secs());
    }
    answer
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn a_lookup_outlasts_its_caller_and_serves_while_the_next_one_hangs() {
        let found = Ok(vec![([10, 0, 0, 1], 1).into()]);
        let (answer, slow) = tokio::sync::oneshot::channel();
        assert_eq!(with_last_answer("slow:1", slow.map(Result::unwrap)).now_or_never(), None);
        answer.send(found.clone()).unwrap();
        for _ in 0..2 {
            assert_eq!(with_last_answer("slow:1", pending()).await, found);
        }
    }
}
