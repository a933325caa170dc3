//! Repeats requests that failed for a temporary reason: a node restarts or is busy, or a quorum cannot be
//! reached. This is for commands that send many requests, and should not fail because of a single one.

use std::thread;
use std::time::Duration;

use ureq::http::StatusCode;

use super::node::{Answer, Node};
use crate::cli::Exit;
use crate::server::secure::tls_error;

/// The most attempts.
const ATTEMPTS: u32 = 10;
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Why a request did not succeed.
pub(super) struct Failure {
    exit: Exit,
    /// Whether the same request may succeed later.
    may_pass: bool,
}

/// Repeats an attempt while its failure may pass, but not forever.
pub(super) fn retry<T>(attempt: impl Fn() -> Result<T, Failure>) -> Result<T, Exit> {
    for _ in 1..ATTEMPTS {
        match attempt() {
            Err(failure) if failure.may_pass => thread::sleep(PAUSE),
            result => return result.map_err(|failure| failure.exit),
        }
    }
    attempt().map_err(|failure| failure.exit)
}

/// Sends a request once. Any status except 200 is a failure.
pub(super) fn call(
    node: &Node,
    method: &str,
    url: &str,
    body: Option<&[u8]>,
    headers: &[(&str, String)],
) -> Result<Answer, Failure> {
    match node.send(method, url, body, headers) {
        Ok(answer) if answer.status == StatusCode::OK => Ok(answer),
        Ok(answer) => {
            let passing = [StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];
            Err(Failure { exit: answer.failure(), may_pass: passing.contains(&answer.status) })
        }
        Err(error) => {
            let may_pass = matches!(&error, ureq::Error::Io(error) if tls_error(error).is_none());
            Err(Failure { exit: node.no_answer(&error), may_pass })
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_failures_that_may_pass_are_repeated() {
        fn fail<T>(may_pass: bool) -> Result<T, Failure> {
            Err(Failure { exit: Exit::failed("no"), may_pass })
        }
        let attempts = Cell::new(0);
        let result = retry(|| {
            attempts.set(attempts.get() + 1);
            if attempts.get() == 1 { fail(true) } else { Ok(attempts.get()) }
        });
        assert_eq!(result.unwrap(), 2);
        let result = retry(|| {
            attempts.set(attempts.get() + 1);
            fail::<()>(false)
        });
        assert!(result.is_err() && attempts.get() == 3);
    }
}
