//! The script commands `flush n1` and `compact n1`, with which a figure shows how a node's store works. The core
//! decides by itself when to flush and compact, so these functions create the conditions under which it does.

use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};

use super::Stage;
use crate::words::name;

/// Writes new keys until the memtable of a node is full, so that the node flushes it.
pub(super) fn fill_memtable(stage: &mut Stage, node: u16) -> Result<(), ActionRefused> {
    const WRITES_MAX: u32 = 40;
    /// A memtable above this size is filled with large values, because small ones would take hundreds of writes.
    const SMALL_MEMTABLE_BYTES: u64 = 2_000;
    const LARGE_VALUE_BYTES: usize = 2_000;
    /// As a size, this leaves the generated value as short as it is.
    const UNPADDED: usize = 0;

    check_awake(stage, node)?;
    let memtable = |stage: &Stage| Some(stage.world().node(node)?.store().view().memtable);

    for _ in 0..WRITES_MAX {
        // A node that has stopped has no memtable to fill.
        let Some(before) = memtable(stage) else { break };
        let value_bytes =
            if before.limit_bytes > SMALL_MEMTABLE_BYTES { LARGE_VALUE_BYTES } else { UNPADDED };
        let keys = 1;
        stage.load(Some(node), keys, value_bytes)?;
        stage.run_until(stage.world().now() + Micros::from_millis(10));

        // The memtable shrinks when an empty one has replaced it.
        if memtable(stage).is_none_or(|after| after.bytes < before.bytes) {
            break;
        }
    }
    Ok(())
}

/// Lets a node merge its tables now, and drop what is replaced or deleted.
pub(super) fn compact(stage: &mut Stage, node: u16) -> Result<(), ActionRefused> {
    const MERGE_WAIT: Micros = Micros::from_millis(300);

    check_awake(stage, node)?;
    let running = stage.world().node(node).expect("the node is awake");
    let usual_threshold = running.settings().get(Setting::CompactionTables);
    let set_merge_threshold =
        |tables| Action::Set { node, changes: vec![(Setting::CompactionTables, tables)] };

    // A node merges tables only if it has enough of them, so the threshold is lowered for a moment. The request of
    // `kv compact` would not do, because it rewrites each table by itself.
    let two_tables = 2;
    stage.cluster.world.act(set_merge_threshold(two_tables))?;
    stage.run_until(stage.world().now() + MERGE_WAIT);

    // A single new table is still waiting for a second one. `kv compact` begins with a flush, which provides it.
    let view = stage.world().node(node).map(|running| running.store().view());
    let has_unmerged_table = view.is_some_and(|view| !view.levels[0].tables.is_empty());
    if has_unmerged_table {
        let request = Box::new(Request::Admin(AdminRequest::Compact));
        stage.cluster.world.act(Action::Ask { node, request })?;
        stage.run_until(stage.world().now() + MERGE_WAIT);
    }

    stage.cluster.world.act(set_merge_threshold(usual_threshold))
}

fn check_awake(stage: &Stage, node: u16) -> Result<(), ActionRefused> {
    if stage.cluster.is_awake(node) {
        Ok(())
    } else {
        refuse(format!("{} is not running; start it first", name(node)))
    }
}
