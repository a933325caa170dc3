//! `kv compact`: frees the disk space of deleted and replaced data on one node.

use std::time::Duration;

use kv_client::http::{Method, Request};

use super::args::TargetArgs;
use crate::api::v1::bodies::cluster::Compacted;
use crate::cli::table::format_bytes;
use crate::cli::{Exit, report_done};

/// A compaction reads all tables, which can take long.
const COMPACTION_WAIT: Duration = Duration::from_secs(24 * 3_600);

/// Runs `kv compact`.
pub(crate) fn compact(target: &TargetArgs) -> Result<(), Exit> {
    if target.addr.len() > 1 {
        return Err(Exit::misuse("kv compact works on one node; give --addr only one address"));
    }

    target.run(|client| {
        let done: Compacted =
            client.fetch(&Request::new(Method::POST, "/v1/compact").wait(COMPACTION_WAIT))?;
        let before = format_bytes(done.bytes_before);
        let after = format_bytes(done.bytes_after);
        report_done(&done, &format!("compacted {} from {before} to {after}", done.node))
    })
}
