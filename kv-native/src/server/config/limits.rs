//! Limits on what clients may use of the process: connections, time and memory.

use std::time::Duration;

use clap::Args;

use super::Misuse;
use crate::server::connections::Limits;

/// The default limit on connections, if the process may open enough files.
const DEFAULT_CONNECTIONS: u64 = 32_768;
/// File descriptors reserved for data, links and listeners.
const RESERVED_FILES: u64 = 64;

/// Options for the limits of a node.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitArgs {
    /// Maximum number of open connections; beyond it, a new one closes the one that has been idle longest
    /// [default: three quarters of the process's open-file limit, at most 32768]
    #[arg(long, env = "KV_MAX_CONNECTIONS", value_name = "N", value_parser = clap::value_parser!(u64).range(8..))]
    pub max_connections: Option<u64>,
    /// Time without traffic after which a connection is closed [default: 120]
    #[arg(long, env = "KV_IDLE_TIMEOUT", value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub idle_timeout: Option<u64>,
    /// Memory for the bodies of all requests and answers together [default: 256]
    #[arg(long, env = "KV_BODY_MEMORY", value_name = "MIB", value_parser = clap::value_parser!(u64).range(96..=1 << 20))]
    pub body_memory: Option<u64>,
}

impl LimitArgs {
    /// The limits of a process that may open `files` files.
    pub(crate) fn of_process(self, files: u64) -> Result<Limits, Misuse> {
        let most = files.saturating_sub(RESERVED_FILES);
        let open = match self.max_connections {
            Some(asked) if most < asked => {
                return Err(Misuse(format!(
                    "--max-connections {asked} needs {} open files, but this process may open only {files}; raise that limit (ulimit -n), or allow fewer connections",
                    asked.saturating_add(RESERVED_FILES)
                )));
            }
            Some(asked) => asked,
            None => (files / 4 * 3).min(most).min(DEFAULT_CONNECTIONS),
        };
        if open < 8 {
            return Err(Misuse(format!(
                "this process may open only {files} files, but a node needs at least {}; raise that limit (ulimit -n)",
                RESERVED_FILES + 8
            )));
        }
        Ok(Limits {
            open,
            idle: Duration::from_secs(self.idle_timeout.unwrap_or(120)),
            body_bytes: self.body_memory.unwrap_or(256) << 20,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_descriptors_are_reserved_for_data() {
        let open = |max_connections, files| {
            let args = LimitArgs { max_connections, ..LimitArgs::default() };
            args.of_process(files).map(|limits| limits.open)
        };
        assert_eq!(open(None, 1_048_576), Ok(32_768));
        assert_eq!(open(None, 1_024), Ok(768));
        assert_eq!(open(None, 128), Ok(64));
        assert_eq!(open(Some(960), 1_024), Ok(960));
        assert!(open(Some(961), 1_024).unwrap_err().0.contains("1025 open files"));
        assert!(open(None, 64).unwrap_err().0.contains("ulimit -n"));
    }
}
