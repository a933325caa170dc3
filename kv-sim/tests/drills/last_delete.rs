//! The drill of a single delete that removes all data of `strong`, and after which nobody writes.

use kv_core::model::Keyspace;
use kv_core::model::auth::KeyRange;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{
    Detail, Freshness, Scope, Step, StrongReply, StrongRequest, Transaction,
};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::Verdict;
use super::cleanup::used_bytes;
use super::cluster::Cluster;
use super::keyspace::{put, strong};

/// With this tag, all keys are in one shard.
const PREFIX: &str = "{all}";

const KEYS: u64 = 150;
const VALUE_BYTES: usize = 8_000;

/// The space must be free again after a compaction up to the delete, or once the history is too old or too large.
pub(super) fn frees_its_space(cluster: &mut Cluster) -> Verdict {
    let used_before = used_bytes(cluster);
    for number in 0..KEYS {
        let value = cluster.random_value(VALUE_BYTES);
        let key = format!("{PREFIX}{number}").into();
        cluster.call_with_retries(&put(Keyspace::Strong, key, value))?;
    }
    let written = used_bytes(cluster).saturating_sub(used_before);

    let keys = KeyRange::of_prefix(PREFIX.as_bytes());
    let delete = StrongRequest::Transact {
        transaction: Transaction(vec![Step::Delete { keys, previous: Detail::Count }]),
        scope: Scope::ALL,
        session: None,
        freshness: Freshness::Linearizable,
    };
    let Reply::Strong(StrongReply::Outcome(outcome)) =
        cluster.call_with_retries(&strong(delete))?
    else {
        return Err("the delete has no outcome".into());
    };

    match cluster.rng.below(3) {
        0 => cluster.change_setting(Setting::HistoryMs, 1_000)?,
        1 => cluster.change_setting(Setting::HistoryBytes, 1 << 10)?,
        _ => {
            let shard = cluster.layout()?.shard_of(PREFIX.as_bytes()).ok_or("there is no shard")?;
            let compact = StrongRequest::Compact { shard, revision: outcome.revision };
            cluster.call_with_retries(&strong(compact))?;
        }
    }

    cluster.wait_until(Micros::from_millis(90_000), "80 % of the space is free again", |cluster| {
        used_bytes(cluster) <= used_before + written / 5
    })
}
