//! Limits a process to a share of one processor, so that many nodes on one machine behave as if each had its own.
//!
//! This uses the `cpu` controller of Linux's control groups, in version 1 or 2, and needs the rights of root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const VERSION_1_ROOT: &str = "/sys/fs/cgroup/cpu";
const VERSION_2_ROOT: &str = "/sys/fs/cgroup";

/// A process gets its share of each period, and then pauses until the next one.
const PERIOD_MICROS: u32 = 50_000;

/// The control group of one process. Dropping it removes the group, which works only once the process has ended.
pub(crate) struct Quota {
    folder: PathBuf,
}

impl Quota {
    /// Lets the process with this id use `percent` of one processor.
    pub(crate) fn impose(process: u32, percent: u32) -> Result<Self> {
        let is_version_1 = Path::new(VERSION_1_ROOT).is_dir();
        let root = if is_version_1 { VERSION_1_ROOT } else { VERSION_2_ROOT };
        let folder = Path::new(root).join(format!("kv-bench-{process}"));
        fs::create_dir(&folder).with_context(|| {
            format!("cannot create {}; run as root, or leave out --quota", folder.display())
        })?;
        let quota = Self { folder };

        let micros = PERIOD_MICROS / 100 * percent;
        if is_version_1 {
            quota.set("cpu.cfs_period_us", &PERIOD_MICROS.to_string())?;
            quota.set("cpu.cfs_quota_us", &micros.to_string())?;
        } else {
            quota.set("cpu.max", &format!("{micros} {PERIOD_MICROS}"))?;
        }
        quota.set("cgroup.procs", &process.to_string())?;
        Ok(quota)
    }

    fn set(&self, file: &str, text: &str) -> Result<()> {
        let path = self.folder.join(file);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.folder);
    }
}
