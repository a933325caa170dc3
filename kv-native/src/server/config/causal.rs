//! The options of a node for the `causal` keyspace: its first shards, and the format of the causal API.

use clap::{Args, ValueEnum};
use kv_core::model::id::NodeId;
use kv_core::model::ring::sharding::{SHARD_NODES_MIN, Sharding, ShardingChange};

use super::{Address, Misuse, alias};

/// Options for the `causal` keyspace.
#[derive(Args, Clone, Debug, Default)]
pub struct CausalArgs {
    /// Initial number of causal shards to divide the nodes in --cluster into [default: one shard of
    /// all members]
    #[arg(long, env = "KV_CAUSAL_SHARDS", value_name = "N")]
    pub causal_shards: Option<usize>,
    /// How /key-value-store-shard and /key-value-store-view write lists [default: text]
    #[arg(long, env = "KV_SHARD_FORMAT", value_name = "FORMAT", value_enum)]
    pub shard_format: Option<ShardFormat>,
}

/// How the causal API writes lists and the numbers of shards.
#[derive(ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShardFormat {
    /// As comma-separated strings
    #[default]
    Text,
    /// As arrays and numbers
    Json,
}

/// The configuration of the `causal` keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CausalConfig {
    /// What the node proposes if nobody has chosen shards yet.
    pub first_shards: Option<ShardingChange>,
    /// Whether the user chose the number of these shards.
    pub is_count_given: bool,
    /// The format of the causal API.
    pub format: ShardFormat,
}

impl CausalArgs {
    /// Derives the configuration for a cluster with these first members.
    pub(super) fn resolved(
        &self,
        listed: &[(String, Address)],
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<CausalConfig, Misuse> {
        let format =
            alias("shard format", &variable)?.and_then(|it| ShardFormat::from_str(&it, true).ok());
        let count = alias("causal shards", &variable)?.and_then(|count| count.parse().ok());
        let of_view = alias("view", &variable)?.map(|_| 1);
        let is_count_given = self.causal_shards.or(count).is_some();
        let count = self.causal_shards.or(count).or(of_view);
        let most = (listed.len() / SHARD_NODES_MIN).max(1);
        if let Some(count) = count.filter(|count| !(1..=most).contains(count)) {
            return Err(Misuse(format!(
                "the number of causal shards must be from 1 to {most}, not {count}; list {SHARD_NODES_MIN} nodes for each shard"
            )));
        }
        let nodes: Vec<NodeId> = listed.iter().map(|(name, _)| NodeId::of_name(name)).collect();
        let first_shards = count.filter(|_| !nodes.is_empty()).map(|count| ShardingChange::Begin {
            shards: Sharding::default().divide(&nodes, count, |_, _| false),
            view: listed.iter().map(|(_, address)| address.to_string()).collect(),
        });
        Ok(CausalConfig {
            first_shards,
            is_count_given,
            format: self.shard_format.or(format).unwrap_or_default(),
        })
    }
}

/// Checks the address of a node.
pub(super) fn address(text: &str) -> Result<String, &'static str> {
    Address::parse(text).map(|address| address.to_string()).map_err(|_| "HOST:PORT")
}

/// Converts a list of addresses to the entries of `--cluster`. Each node is named after its address.
pub(super) fn view(list: &str) -> Result<String, &'static str> {
    let entry = |text| {
        let address = address(text).map_err(|_| "a list of addresses, HOST:PORT,…")?;
        let name = address.replace(':', "-").replace('[', "ip").replace(']', "");
        Ok(format!("{name}@{address}"))
    };
    list.split(',').map(entry).collect::<Result<Vec<_>, _>>().map(|entries| entries.join(","))
}

pub(super) fn shard_count(text: &str) -> Result<String, &'static str> {
    text.parse::<usize>().map(|_| text.to_owned()).map_err(|_| "a positive integer")
}

pub(super) fn shard_format(text: &str) -> Result<String, &'static str> {
    ShardFormat::from_str(text, true).map(|_| text.to_owned()).map_err(|_| "text or json")
}
