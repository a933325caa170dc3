//! Writes that take effect at most once, however often they are sent (Ongaro, "Consensus: Bridging Theory and
//! Practice", 2014, section 6.3).
//!
//! A shard remembers the outcome of each numbered write of a session, and returns it again for a repetition. A session
//! has one write at a time here, so there are as many as there were concurrent writes.

use std::sync::Mutex;

use serde::Deserialize;

use crate::client::lock;
use crate::http::{HeaderName, Method, Request, Response};
use crate::{Client, Error, ErrorKind, Result};

/// The sessions that are not in use.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<Vec<Session>>);

#[derive(Deserialize)]
struct Session {
    session: String,
    /// The number of its last write.
    #[serde(skip)]
    last: u64,
}

impl Sessions {
    /// Sends a write until its outcome is known, or the client's timeout has passed.
    pub(super) fn write(&self, client: &Client, request: &Request) -> Result<Response> {
        loop {
            let idle = lock(&self.0).pop();
            let is_new = idle.is_none();
            let mut session = idle.map_or_else(|| Session::open(client), Ok)?;
            match session.write(client, request) {
                Err(error) if error.code() == "session_expired" && !is_new => {}
                // The write may still arrive, so no later one may say that it has ended.
                Err(error) if error.kind() == ErrorKind::Unknown => return Err(error),
                result => {
                    lock(&self.0).push(session);
                    return result;
                }
            }
        }
    }
}

impl Session {
    fn open(client: &Client) -> Result<Self> {
        // One that nobody uses does no harm.
        let request = client.request(Method::POST, "/v1/strong/sessions".into()).read_only();
        client.call_with_retries(&request)?.parse()
    }

    fn write(&mut self, client: &Client, request: &Request) -> Result<Response> {
        self.last += 1;
        let request = request
            .clone()
            .header(HeaderName::from_static("kv-session"), Some(&self.session))
            .header(HeaderName::from_static("kv-seq"), Some(self.last))
            .header(HeaderName::from_static("kv-ack"), Some(self.last - 1));
        let mut doubt: Option<Error> = None;
        let attempt = || match client.call(&request) {
            Err(error) if error.kind() == ErrorKind::Unknown => {
                let again = Error::new(ErrorKind::Unavailable, error.code(), error.to_string());
                doubt = Some(error);
                Err(again)
            }
            result => result,
        };
        // Only a failed condition comes from the shard's record of the write. Other errors say nothing about earlier attempts.
        client.retrying(client.timeout(), attempt).map_err(|error| match error.code() {
            "condition_failed" => error,
            _ => error.after(doubt),
        })
    }
}
