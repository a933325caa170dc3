//! The `causal` keyspace: reads and writes that come after everything in the client's context.
//!
//! A *context* names the writes that a client has seen. These are the *dependencies* of the client's next request: a
//! replica must have them all before it answers.

mod context;
mod shards;

use std::time::Instant;

use bytes::Bytes;
use kv_core::model::causality::{Actor, CausalContext, CausalDot};
use kv_core::model::error::Unavailable;
use kv_core::model::request::admin::Certainty;
use kv_core::model::request::causal::{
    Access, CausalPage, CausalReply, CausalRequest, CausalScan, KeyReply,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::shell::admission::RetryPolicy;

use super::{Error, Service};
pub(crate) use context::{CONTEXT_BYTES_MAX, InvalidContext};
pub(crate) use shards::Shards;

/// The calls of this keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Causal<'a> {
    pub(super) service: &'a Service,
}

/// What has become of a delete that needs its key to have a value.
pub(crate) enum Deletion {
    Done(KeyReply),
    /// This read has found no value.
    Absent(KeyReply),
}

/// What the successful writes of an import amount to.
pub(crate) struct CausalImport {
    /// What the client had seen, together with these writes.
    pub(crate) context: CausalContext,
    /// The fewest disks that any of the writes is on, and the fewest that any should be on. `None` without a write.
    pub(crate) copies: Option<u8>,
    pub(crate) copies_wanted: Option<u8>,
}

impl CausalImport {
    pub(crate) fn after(context: CausalContext) -> Self {
        Self { context, copies: None, copies_wanted: None }
    }

    pub(crate) fn add(&mut self, write: &KeyReply, copies_wanted: u8) {
        self.context.merge(&write.context);
        self.copies = self.copies.into_iter().chain([write.copies()]).min();
        self.copies_wanted = self.copies_wanted.into_iter().chain([copies_wanted]).min();
    }
}

impl Causal<'_> {
    /// Reads, writes or deletes a key on a replica that has everything in the context.
    pub(crate) async fn access(
        self,
        key: Bytes,
        access: Access,
        context: CausalContext,
        timeout: Option<Micros>,
    ) -> Result<KeyReply, Error> {
        let request = CausalRequest::Key { key, access, context };
        key_reply(self.service.handle.request(Request::Causal { request, timeout }).await?)
    }

    /// Like [`Self::access`], but first makes sure that the keyspace has shards, and can wait longer.
    ///
    /// The first attempt has the usual timeout and retries, so it waits no longer for a shard that is down than other
    /// calls do. Only if dependencies are missing does a second attempt follow, with what is left of `wait`.
    pub(crate) async fn access_waiting(
        self,
        key: Bytes,
        access: Access,
        context: CausalContext,
        wait: Micros,
    ) -> Result<KeyReply, Error> {
        let start = Instant::now();
        let handle = &self.service.handle;
        self.ensure_shards().await?;

        let request = CausalRequest::Key { key, access, context };
        let mut result =
            handle.request(Request::Causal { request: request.clone(), timeout: None }).await;

        let lacks_dependencies =
            result.as_ref().is_err_and(|error| *error == Unavailable::DependenciesMissing.into());
        if lacks_dependencies {
            let elapsed = start.elapsed().as_micros() as u64;
            let timeout = Some(Micros(wait.0.saturating_sub(elapsed)));
            result =
                handle.request_with(Request::Causal { request, timeout }, RetryPolicy::None).await;
        }
        key_reply(result?)
    }

    /// Deletes a key if it has a value, and otherwise writes nothing. Waits like [`Self::access_waiting`].
    pub(crate) async fn delete_existing(
        self,
        key: Bytes,
        context: CausalContext,
        wait: Micros,
    ) -> Result<Deletion, Error> {
        // Whoever may delete a key may learn whether it exists. So the right to delete is checked here, and the key is
        // then read with the rights of the node.
        let request = CausalRequest::Key {
            key: key.clone(),
            access: Access::Delete,
            context: context.clone(),
        };
        self.service.handle.await_users(Certainty::Recent).await?;
        self.service.handle.permissions().check(&Request::Causal { request, timeout: None })?;

        let with_all_rights = self.service.as_node();
        let found = with_all_rights
            .causal()
            .access_waiting(key.clone(), Access::Get, context, wait)
            .await?;
        if found.value().is_none() {
            return Ok(Deletion::Absent(found));
        }

        // With the context of the read, the delete comes after the value that was found.
        self.access_waiting(key, Access::Delete, found.context, wait).await.map(Deletion::Done)
    }

    /// On how many disks a write in this shard is when it is acknowledged, while all replicas work.
    pub(crate) fn copies_wanted(self, shard: u32) -> u8 {
        let status = self.service.status();
        let Some(layout) = &status.layout else { return 1 };
        let replicas =
            layout.causal.shards.get(shard as usize).map_or(1, |replicas| replicas.len());
        if replicas > 1 && status.settings.wants_second_disk(layout.version) { 2 } else { 1 }
    }

    /// Reads one page on a replica that has everything in the context, and returns the context that follows.
    pub(crate) async fn scan_after(
        self,
        scan: CausalScan,
        context: CausalContext,
        timeout: Option<Micros>,
    ) -> Result<(CausalPage, CausalContext), Error> {
        let request = CausalRequest::ScanAfter(scan, context);
        match self.service.handle.request(Request::Causal { request, timeout }).await? {
            Reply::Causal(CausalReply::PageAfter(page, context)) => Ok((page, context)),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Reads one page, as one replica has it.
    pub(crate) async fn scan(
        self,
        scan: CausalScan,
        timeout: Option<Micros>,
    ) -> Result<CausalPage, Error> {
        let request = CausalRequest::Scan(scan);
        match self.service.handle.request(Request::Causal { request, timeout }).await? {
            Reply::Causal(CausalReply::Page(page)) => Ok(page),
            other => Err(Error::unexpected(&other)),
        }
    }
}

/// The text by which clients know a write: `generation.partition.replica:counter`. The write's *actor* is
/// one replica of a shard in one generation of the shards. The text names that shard by its first partition.
pub(crate) fn dot_text(CausalDot { actor, counter }: CausalDot) -> String {
    let Actor { generation, span, replica } = actor;
    format!("{}.{}.{replica}:{counter}", generation.0, span.start)
}

fn key_reply(reply: Reply) -> Result<KeyReply, Error> {
    match reply {
        Reply::Causal(CausalReply::Key(reply)) => Ok(*reply),
        other => Err(Error::unexpected(&other)),
    }
}
