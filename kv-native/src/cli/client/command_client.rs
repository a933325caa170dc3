//! The client with which a command calls the cluster.
//!
//! A command that fails after one of its writes has succeeded is partly done, and its exit code must say so. No command
//! has to remember that, because its client does. The client also holds the user's past in `causal`.

use std::sync::atomic::{AtomicBool, Ordering};

use kv_client::Client;
use kv_client::http::{Request, Response};
use serde::de::DeserializeOwned;

use super::past::Past;
use crate::api::v1::bodies::auth::KeyspaceName;
use crate::cli::{Exit, Kind};

/// A [`Client`] that notes whether a write has succeeded.
pub(crate) struct CommandClient {
    client: Client,
    has_written: AtomicBool,
    past: Past,
}

impl CommandClient {
    /// Runs a command. Whatever fails after a successful write, the command is partly done.
    pub(crate) fn run(
        client: Client,
        command: impl FnOnce(&Self) -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        let past = Past::new(client.cluster().map(|cluster| cluster.id));
        let client = Self { client, has_written: AtomicBool::new(false), past };
        let Err(exit) = command(&client) else { return Ok(()) };
        let exit = client.past.explain(exit);

        // The message of a partial failure already says how much has changed.
        if client.has_written.into_inner() && exit.kind() != Kind::Partial {
            return Err(exit
                .into_kind(Kind::Partial)
                .also("the cluster had already accepted the change"));
        }
        Err(exit)
    }

    /// See [`Client::call`].
    pub(crate) fn call(&self, request: &Request) -> kv_client::Result<Response> {
        self.client.call(request).inspect(|_| self.note_success(request))
    }

    /// See [`Client::fetch`].
    pub(crate) fn fetch<T: DeserializeOwned>(&self, request: &Request) -> kv_client::Result<T> {
        self.call(request)?.parse()
    }

    /// See [`Client::call_with_retries`].
    pub(crate) fn call_with_retries(&self, request: &Request) -> kv_client::Result<Response> {
        self.client.call_with_retries(request).inspect(|_| self.note_success(request))
    }

    /// Reads a keyspace, with retries. In `causal`, the read sees no less than the user's earlier commands.
    pub(crate) fn read(&self, keyspace: KeyspaceName, request: &Request) -> Result<Response, Exit> {
        Ok(self.past.carry(keyspace, request, |request| self.call_with_retries(request))?)
    }

    /// What the user's commands have seen in `causal`.
    pub(crate) fn past(&self) -> &Past {
        &self.past
    }

    /// The underlying client, for requests that change nothing.
    pub(crate) fn for_reads(&self) -> &Client {
        &self.client
    }

    /// The underlying client, for a caller whose own errors say how much it has written.
    pub(crate) fn without_write_tracking(&self) -> &Client {
        &self.client
    }

    fn note_success(&self, request: &Request) {
        if request.is_write() {
            self.has_written.store(true, Ordering::Relaxed);
        }
    }
}
