//! The options that limit what clients may use of a node or a proxy: connections, time, memory and threads.
//!
//! The *budget* is the most memory that the process plans to use. At the start, this file derives the defaults of the
//! other options from the budget and from the number of files that the process may open. It also refuses options that
//! do not fit into these two.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use super::Misuse;
use crate::server::limits::{Budget, Limits, Program};
use crate::units;

/// File descriptors reserved for data, links and listeners.
const RESERVED_FILES: u64 = 64;

/// The fewest connections with which a process starts.
const CONNECTIONS_MIN: u64 = 8;

/// The memory budget that each thread needs, in MiB. The allocator keeps freed memory for each thread. If clients use
/// the largest values, that can reach a quarter of this amount.
const MIB_PER_THREAD: u32 = 256;

const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(120);

const MIB: u64 = 1 << 20;

/// The largest budget, in MiB: 1024 GiB.
const BUDGET_MIB_MAX: u32 = 1_048_576;

/// Options for the limits of a node or a proxy.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitArgs {
    /// Maximum number of open connections; beyond it, a new one closes the one that has been idle longest
    /// [default: three quarters of the process's open-file limit, at most 3 per MiB of --memory]
    #[arg(long, env = "KV_MAX_CONNECTIONS", value_name = "N", value_parser = clap::value_parser!(u64).range(8..))]
    pub max_connections: Option<u64>,
    /// Time without traffic after which a connection is closed [default: 2m]
    #[arg(long, env = "KV_IDLE_TIMEOUT", value_name = "DURATION", value_parser = |text: &str| units::duration_between("1s", "1d", "s", text))]
    pub idle_timeout: Option<Duration>,
    /// Memory budget, such as 512MiB or 2GiB [default: a quarter of the machine's memory or three quarters of
    /// its cgroup's, at most 4GiB]
    #[arg(long, env = "KV_MEMORY", value_name = "SIZE", value_parser = mebibytes)]
    pub memory: Option<u32>,
    /// Number of threads that serve connections [default: one less than there are processors, at most 1 per
    /// 256 MiB of --memory]
    #[arg(long, env = "KV_THREADS", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,
}

impl LimitArgs {
    /// How many threads serve the sockets and the node. One of these `processors` is left for the disk and the system,
    /// because more threads than processors only wake each other.
    pub(crate) fn serving_threads(self, processors: usize) -> usize {
        let mib = self.memory.unwrap_or_else(Budget::default_mib).max(Budget::MIN_MIB);
        let threads_max = (mib / MIB_PER_THREAD) as usize;
        let Some(asked) = self.threads.map(usize::from) else {
            return (processors.max(2) - 1).min(threads_max);
        };

        if threads_max < asked {
            tracing::warn!(
                "with {asked} threads, large values may take this process beyond its memory budget of {mib} MiB; allow {MIB_PER_THREAD} MiB of --memory for each, or lower --threads"
            );
        }
        asked
    }

    /// The limits of a process that may open `files_max` files.
    pub(crate) fn of_process(
        self,
        program: Program,
        files_max: u64,
    ) -> Result<Arc<Limits>, Misuse> {
        let mib = self.memory.unwrap_or_else(Budget::default_mib);
        if mib < Budget::MIN_MIB {
            tracing::warn!(
                "only {mib} MiB of memory can be spared here, but this process may need {} MiB under load",
                Budget::MIN_MIB
            );
        }
        let budget = Budget { mib: mib.max(Budget::MIN_MIB), program };

        let spare_files = files_max.saturating_sub(RESERVED_FILES);
        let open_max = match self.max_connections {
            Some(asked) if spare_files < asked => {
                return Err(Misuse(format!(
                    "--max-connections {asked} needs {} open files, but this process may open only {files_max}; raise that limit (ulimit -n), or allow fewer connections",
                    asked.saturating_add(RESERVED_FILES)
                )));
            }
            Some(asked) if budget.connections() < asked => {
                return Err(Misuse(format!(
                    "a memory budget of {} MiB has room for {} connections, not {asked}; raise --memory, or lower --max-connections",
                    budget.mib,
                    budget.connections()
                )));
            }
            Some(asked) => asked,
            None => (files_max / 4 * 3).min(spare_files).min(budget.connections()),
        };

        if open_max < CONNECTIONS_MIN {
            return Err(Misuse(format!(
                "this process may open only {files_max} files, but a node needs at least {}; raise that limit (ulimit -n)",
                RESERVED_FILES + CONNECTIONS_MIN
            )));
        }

        // Further connections are accepted, but wait unread until an open one closes. They may take half of the
        // remaining file descriptors, and there may be four for each open connection.
        let waiting = ((spare_files - open_max) / 2).min(4 * open_max);
        let idle = self.idle_timeout.unwrap_or(DEFAULT_IDLE_TIMEOUT);
        Ok(Limits::new(budget, open_max, waiting, idle))
    }
}

/// Parses `--memory`, of which a bare number counts MiB.
fn mebibytes(text: &str) -> Result<u32, String> {
    match u32::try_from(units::size_in(MIB, text)? / MIB) {
        Ok(mib @ Budget::MIN_MIB..=BUDGET_MIB_MAX) => Ok(mib),
        _ => Err(format!("the budget must be from {}MiB to 1024GiB", Budget::MIN_MIB)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_descriptors_are_reserved_for_data() {
        let open_max = |max_connections, files_max| {
            let args = LimitArgs { max_connections, memory: Some(1_024), ..LimitArgs::default() };
            args.of_process(Program::Node, files_max).map(|limits| limits.connections)
        };
        assert_eq!(open_max(None, 1_048_576), Ok(3_072));
        assert!(open_max(Some(3_073), 1_048_576).unwrap_err().0.contains("raise --memory"));
        assert_eq!(open_max(None, 1_024), Ok(768));
        assert_eq!(open_max(None, 128), Ok(64));
        assert_eq!(open_max(Some(960), 1_024), Ok(960));
        assert!(open_max(Some(961), 1_024).unwrap_err().0.contains("1025 open files"));
        assert!(open_max(None, 64).unwrap_err().0.contains("ulimit -n"));
    }

    #[test]
    fn a_budget_is_given_in_mebibytes_or_gibibytes() {
        let sizes = ["256", "512MiB", "512Mi", "2GiB", "2g", "1.5G", "255", "", "G", "536870912"];
        let parsed: Vec<u32> = sizes.iter().map_while(|text| mebibytes(text).ok()).collect();
        assert_eq!(parsed, [256, 512, 512, 2_048, 2_048, 1_536]);
        assert!(sizes[parsed.len()..].iter().all(|text| mebibytes(text).is_err()));
    }

    #[test]
    fn a_small_budget_gets_few_threads_unless_more_are_asked_for() {
        let threads = |memory, threads| {
            LimitArgs { memory: Some(memory), threads, ..LimitArgs::default() }.serving_threads(8)
        };
        assert_eq!([256, 1_024, 4_096].map(|memory| threads(memory, None)), [1, 4, 7]);
        assert_eq!(threads(256, Some(3)), 3);
    }
}
