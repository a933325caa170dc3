//! `kv lease` and `kv history`, which only the `strong` keyspace has.
//!
//! A *lease* is a lifetime that several keys share. Each change to a shard has a number, its *revision*, and the
//! *history* consists of the earlier revisions that can still be read. Each command sends one request, and prints the
//! response.

use std::ffi::OsString;
use std::time::Duration;

use clap::Subcommand;
use kv_client::http::{Method, Request};

use super::args::{TargetArgs, lease_id};
use super::record::printed;
use crate::api::v1::bodies::EncodedKey;
use crate::api::v1::bodies::leases::{LeaseList, LeaseState, NewLease};
use crate::api::v1::bodies::strong::{HistoryChange, ShardRevision};
use crate::cli::{Exit, report, report_done};
use crate::units;

const LEASES_PATH: &str = "/v1/strong/leases";
const HISTORY_PATH: &str = "/v1/strong/history";

/// The subcommands of `kv lease`.
#[derive(Subcommand, Debug)]
pub(crate) enum LeaseCommand {
    /// Create a lease, and print its id for kv put --lease
    Grant {
        /// Lifetime of the lease unless it is renewed, such as 30s
        #[arg(value_name = "DURATION", value_parser = units::lifetime)]
        ttl: Duration,
        /// Shard whose keys can have the lease; needed if there are several
        #[arg(long, value_name = "NUMBER")]
        shard: Option<u32>,
        /// Any key of that shard, instead of its number
        #[arg(long, conflicts_with = "shard")]
        key: Option<OsString>,
    },
    /// Print the ids of all leases
    List,
    /// Print the remaining lifetime of a lease
    #[command(alias = "timetolive")]
    Show {
        /// Id of the lease
        #[arg(value_parser = lease_id)]
        id: u64,
        /// Also print its keys, one per line
        #[arg(long)]
        keys: bool,
    },
    /// Give a lease its whole lifetime again
    #[command(alias = "keep-alive")]
    Renew {
        /// Id of the lease
        #[arg(value_parser = lease_id)]
        id: u64,
    },
    /// End a lease, and delete its keys
    Revoke {
        /// Id of the lease
        #[arg(value_parser = lease_id)]
        id: u64,
    },
}

/// The subcommands of `kv history`. Without one it prints the current revision.
#[derive(Subcommand, Debug)]
pub(crate) enum HistoryCommand {
    /// Discard the history before a revision
    Compact {
        /// Oldest revision that can still be read
        revision: u64,
    },
    /// Raise the revision, for clients that remember the revisions of another store
    Advance {
        /// Least revision that the shard has afterwards; it can never be lowered again
        revision: u64,
    },
}

/// Runs `kv lease`.
pub(crate) fn lease(target: &TargetArgs, command: &LeaseCommand) -> Result<(), Exit> {
    target.run(|client| match command {
        LeaseCommand::Grant { ttl, shard, key } => {
            let key = key.as_ref().map(|key| EncodedKey(key.as_encoded_bytes().to_vec().into()));
            let new = NewLease { ttl_ms: ttl.as_millis() as u64, shard: *shard, key };
            let lease: LeaseState =
                client.fetch(&Request::new(Method::POST, LEASES_PATH).json(&new))?;
            report(&lease, &format!("{}\n", lease.id))
        }
        LeaseCommand::List => {
            let list: LeaseList = client.fetch(&Request::get(LEASES_PATH))?;
            let lines: String = list.leases.iter().map(|id| format!("{id}\n")).collect();
            report(&list, &lines)
        }
        LeaseCommand::Show { id, keys } => {
            let request =
                Request::get(format!("{LEASES_PATH}/{id}")).option("keys", keys.then_some(1));
            let lease: LeaseState = client.fetch(&request)?;
            let keys: String =
                lease.keys.iter().flatten().map(|key| printed(&key.0) + "\n").collect();
            report(&lease, &format!("{} of {} ms left\n{keys}", lease.ttl_ms, lease.granted_ms))
        }
        LeaseCommand::Renew { id } => {
            let request = Request::new(Method::POST, format!("{LEASES_PATH}/{id}/renew"));
            let lease: LeaseState = client.fetch(&request)?;
            report_done(&lease, &format!("renewed lease {id} for {} ms", lease.ttl_ms))
        }
        LeaseCommand::Revoke { id } => {
            let request = Request::new(Method::DELETE, format!("{LEASES_PATH}/{id}"));
            let lease: LeaseState = client.fetch(&request)?;
            report_done(&lease, &format!("revoked lease {id}, and deleted its keys"))
        }
    })
}

/// Runs `kv history`.
pub(crate) fn history(
    target: &TargetArgs,
    shard: Option<u32>,
    command: Option<&HistoryCommand>,
) -> Result<(), Exit> {
    let change = |name: &str, revision: u64| {
        Request::new(Method::POST, format!("{HISTORY_PATH}/{name}"))
            .json(&HistoryChange { revision, shard })
    };

    target.run(|client| match command {
        None => {
            let current: ShardRevision =
                client.fetch(&Request::get(HISTORY_PATH).option("shard", shard))?;
            report(&current, &format!("{}\n", current.revision))
        }
        Some(HistoryCommand::Compact { revision }) => {
            let current: ShardRevision = client.fetch(&change("compact", *revision))?;
            report_done(&current, &format!("discarded the history before revision {revision}"))
        }
        Some(HistoryCommand::Advance { revision }) => {
            let current: ShardRevision = client.fetch(&change("advance", *revision))?;
            report_done(
                &current,
                &format!("shard {} has revision {}", current.shard, current.revision),
            )
        }
    })
}
