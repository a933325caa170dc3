//! `kv trust`: chooses the replica with which a Raft group goes on, if no majority has the same data.

use kv_client::http::{Method, Request};
use kv_core::model::id::ShardId;
use kv_core::node::metadata::METADATA;

use super::args::TargetArgs;
use crate::api::v1::bodies::cluster::TrustedReplica;
use crate::cli::{Exit, report_done};

/// Runs `kv trust` for a shard, or else for the metadata group.
pub(crate) fn trust(target: &TargetArgs, shard: Option<u32>) -> Result<(), Exit> {
    if target.addr.len() > 1 {
        return Err(Exit::misuse("kv trust chooses one node; give --addr only its address"));
    }

    let group = shard.map_or(METADATA, |shard| ShardId(shard).group()).0;
    target.run(|client| {
        let request = Request::new(Method::POST, "/v1/trust").json(&TrustedReplica { group });
        let done: TrustedReplica = client.fetch(&request)?;
        report_done(
            &done,
            "chose the data of this node; kv status shows when the others are rebuilt",
        )
    })
}
