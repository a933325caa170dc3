//! Selects the hosts and messages that a command names.

use std::error::Error;

use kv_core::model::id::Replica;

use super::forge::NamedArgs;
use crate::raft::harness::Cluster;
use crate::raft::harness::network::{Arrival, Envelope};

/// Selects messages. Parts that are not given match everything.
#[derive(Default)]
pub(super) struct Filter {
    from: Option<Vec<u64>>,
    to: Option<Vec<u64>>,
    kinds: Option<Vec<String>>,
    count: Option<usize>,
}

impl Filter {
    pub(super) fn of(pairs: &NamedArgs<'_>) -> Result<Self, Box<dyn Error>> {
        let get = |name: &str| pairs.get(name);
        Ok(Self {
            from: get("from").map(|list| hosts(list)).transpose()?,
            to: get("to").map(|list| hosts(list)).transpose()?,
            kinds: get("kind").map(|list| list.split('-').map(String::from).collect()),
            count: get("count").map(|count| count.parse()).transpose()?,
        })
    }

    pub(super) fn matches(&self, envelope: &Envelope) -> bool {
        let is = |list: &Option<Vec<u64>>, replica: Replica| {
            list.as_ref().is_none_or(|list| list.contains(&replica.node.0))
        };
        let kind = envelope.message.body.name();
        let kinds = self.kinds.as_ref();
        is(&self.from, envelope.from)
            && is(&self.to, envelope.to)
            && kinds.is_none_or(|kinds| kinds.iter().any(|name| name == kind))
    }

    /// The matching messages in flight, oldest first.
    pub(super) fn pick(&self, cluster: &Cluster) -> Vec<Arrival> {
        let all = cluster.network.in_flight.iter().filter(|(_, envelope)| self.matches(envelope));
        all.map(|(arrival, _)| *arrival).take(self.count.unwrap_or(usize::MAX)).collect()
    }
}

/// Parses the name of a host, such as `n1`, into its number.
pub(super) fn host(word: &str) -> Result<u64, Box<dyn Error>> {
    let number = word.strip_prefix('n').and_then(|number| number.parse().ok());
    number.ok_or_else(|| format!("{word} is not a host").into())
}

/// Parses several names, such as `n1-n2`.
pub(super) fn hosts(list: &str) -> Result<Vec<u64>, Box<dyn Error>> {
    list.split('-').map(host).collect()
}
