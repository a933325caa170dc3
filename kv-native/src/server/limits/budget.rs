//! The memory budget: the most memory that a node or a proxy plans to use (`--memory`).
//!
//! This file finds the default budget, and divides a budget among its uses. The shares are in 64ths:
//!
//! | share | node | proxy |
//! | --- | --- | --- |
//! | connections | 12 | 16 for clients, and 16 for those to its servers |
//! | bodies and answers | 14 | 24 |
//! | messages between nodes, outgoing and incoming | 8 + 2 | |
//! | the core ([`kv_core::model::memory`], [`StoreOptions::within`](kv_core::storage::StoreOptions::within)) | 24 | |
//! | the program itself | 4 | 8 |
//!
//! The default depends on the machine's memory, and on the limit of the process's *control group*, by which Linux
//! confines a container. Both are read from `/proc` and `/sys` here, because libraries miss the limits of nested
//! groups.

use std::fs;
use std::path::Path;

/// The most that the default may be, in MiB. Beyond it, only the cache and the shares of clients grow.
const DEFAULT_MIB_MAX: u32 = 4_096;

/// The default if the machine's memory is unknown, as it is outside Linux. 1 GiB suits most machines.
const FALLBACK_BYTES: u64 = 1 << 30;

/// What a connection may take, with one request whose body and answer are small.
const CONNECTION_BYTES: u64 = 64 << 10;

/// How much memory a process may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    pub(crate) mib: u32,
    pub(crate) program: Program,
}

/// What a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Node,
    Proxy,
}

/// The 64ths of the budget that one use gets in each program.
#[derive(Clone, Copy)]
struct Share {
    node: u64,
    proxy: u64,
}

impl Budget {
    /// The least budget, in MiB. A value of the default maximum size still fits.
    pub(crate) const MIN_MIB: u32 = 256;

    /// The default: a quarter of the machine's memory, three quarters of the limit of the control group, or 4 GiB,
    /// whichever is least. It may be below [`Self::MIN_MIB`].
    pub(crate) fn default_mib() -> u32 {
        default_mib(|path| fs::read_to_string(path).ok())
    }

    pub(crate) fn bytes(self) -> u64 {
        u64::from(self.mib) << 20
    }

    /// How many connections fit.
    pub(crate) fn connections(self) -> u64 {
        self.share(Share { node: 12, proxy: 16 }) / CONNECTION_BYTES
    }

    /// The bytes for bodies and answers.
    pub(crate) fn requests(self) -> u64 {
        self.share(Share { node: 14, proxy: 24 })
    }

    /// The bytes of messages that wait to be sent, on all links together.
    pub(crate) fn outgoing(self) -> u64 {
        self.share(Share { node: 8, proxy: 0 })
    }

    /// The bytes of messages that have arrived and wait for the node.
    pub(crate) fn incoming(self) -> u64 {
        self.share(Share { node: 2, proxy: 0 })
    }

    /// The bytes of a share.
    fn share(self, share: Share) -> u64 {
        let sixty_fourths = match self.program {
            Program::Node => share.node,
            Program::Proxy => share.proxy,
        };
        self.bytes() / 64 * sixty_fourths
    }
}

/// The default budget in MiB. `read` returns the content of a file, if it exists.
fn default_mib(read: impl Fn(&Path) -> Option<String>) -> u32 {
    let of_machine = machine_kib(&read).map_or(FALLBACK_BYTES, |kib| kib.saturating_mul(1_024) / 4);
    let of_group = group_limit(&read).map_or(u64::MAX, |bytes| bytes / 4 * 3);

    let mib = of_machine.min(of_group) >> 20;
    mib.min(DEFAULT_MIB_MAX.into()) as u32
}

/// The memory of the machine, in KiB.
fn machine_kib(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.trim().strip_suffix(" kB")?.parse().ok()
}

/// The lowest memory limit of this process's control group and of those around it, in bytes.
fn group_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let limit_of = |line: &str| {
        // A line has the form `ID:CONTROLLERS:/GROUP`. Version 2 of control groups lists no controllers.
        let (_id, rest) = line.split_once(':')?;
        let (controllers, group) = rest.split_once(":/")?;
        let (root, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..]),
            _ => return None,
        };

        // The limit of each enclosing group applies too: for `a/b`, look in `a/b`, in `a` and in the root. A file that
        // says `max` sets no limit, and is skipped because that is not a number.
        let folders = Path::new(group).ancestors().map(|group| Path::new(root).join(group));
        let paths = folders.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
        paths.filter_map(|path| read(&path)?.trim().parse().ok()).min()
    };

    groups.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn default_with(files: &[(&str, &str)]) -> u32 {
        default_mib(|path| {
            files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| (*text).into())
        })
    }

    #[test]
    fn the_default_respects_the_machine_and_all_control_groups_around_the_process() {
        let machine = ("/proc/meminfo", "MemTotal:        8388608 kB\nMemFree: 1 kB\n");
        assert_eq!(default_with(&[]), 1_024);
        assert_eq!(default_with(&[machine]), 2_048);
        assert_eq!(default_with(&[("/proc/meminfo", "MemTotal: 999999999 kB")]), 4_096);
        let container = [
            machine,
            ("/proc/self/cgroup", "0::/\n"),
            ("/sys/fs/cgroup/memory.max", "536870912\n"),
        ];
        assert_eq!(default_with(&container), 384);
        let service = [
            machine,
            ("/proc/self/cgroup", "0::/db.slice/kv.service\n"),
            ("/sys/fs/cgroup/db.slice/kv.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/db.slice/memory.max", "1073741824\n"),
        ];
        assert_eq!(default_with(&service), 768);
        let version_1 = [
            machine,
            ("/proc/self/cgroup", "5:cpu:/\n4:memory:/docker/abc\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n"),
        ];
        assert_eq!(default_with(&version_1), 384);
    }
}
