//! Measures the processor time and memory of processes, their traffic, and the sync rate of the disk.
//!
//! The benchmarks call these functions before and after a load, and take the difference where a value is a running
//! total. Most values come from the files in Linux's `/proc` and `/sys`. A process is given by its id.

use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The processor time that these processes have used so far, in microseconds. It includes their child
/// processes that have ended, because Redis compacts its log in one.
pub(crate) fn processor_micros(processes: &[u32]) -> Result<f64> {
    let ticks = processes.iter().map(|process| ticks(*process)).sum::<Result<u64>>()?;
    // The kernel counts in hundredths of a second.
    Ok(ticks as f64 * 10_000.0)
}

/// The processor time of a process and its ended children, in ticks of the kernel's clock.
fn ticks(process: u32) -> Result<u64> {
    let path = format!("/proc/{process}/stat");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;

    // The program's name is in parentheses and can contain any character. The user and system times are the
    // 12th and 13th field after it, and those of ended children follow.
    let fields = text.rsplit(')').next().unwrap_or_default();
    let times: Vec<u64> = fields.split_whitespace().skip(11).take(4).flat_map(str::parse).collect();
    anyhow::ensure!(times.len() == 4, "{path} contains no processor times");
    Ok(times.iter().sum())
}

/// The memory of these processes in MiB. Pages that they share count once, because `Pss` divides each page among the
/// processes that use it.
pub(crate) fn memory_mib(processes: &[u32]) -> Result<f64> {
    let kib = |process| number_after(&format!("/proc/{process}/smaps_rollup"), "Pss:");
    Ok(processes.iter().map(kib).sum::<Result<f64>>()? / 1_024.0)
}

/// The most resident memory that a process has had, in MiB.
pub(crate) fn peak_mib(process: u32) -> Result<f64> {
    Ok(number_after(&format!("/proc/{process}/status"), "VmHWM:")? / 1_024.0)
}

/// The most resident memory that any of these processes has had, in MiB.
pub(crate) fn highest_peak_mib(processes: &[u32]) -> Result<f64> {
    let mut highest = 0.0;
    for &process in processes {
        highest = peak_mib(process)?.max(highest);
    }
    Ok(highest)
}

/// The bytes that all programs have sent over the loopback interface so far, with the headers of TCP and IP.
pub(crate) fn loopback_bytes() -> Result<f64> {
    number_after("/proc/net/dev", "lo:")
}

/// The bytes that the device of a folder has written so far, for all programs. The counters of processes would be too
/// high, because they count a page again each time that it is changed.
pub(crate) fn device_bytes(folder: &Path) -> Result<f64> {
    const SECTOR_BYTES: f64 = 512.0;
    const WRITTEN_SECTORS_FIELD: usize = 6;

    // Linux names a device by a major and a minor number, and packs both into `dev`. Bits 8 to 19 are the major number.
    // The minor number has its low 8 bits below those, and the rest above.
    let device = fs::metadata(folder)?.dev();
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xf_ff00);

    let path = format!("/sys/dev/block/{major}:{minor}/stat");
    let text = fs::read_to_string(&path)
        .with_context(|| format!("cannot read {path}; choose a --folder on a block device"))?;
    let sectors = text
        .split_whitespace()
        .nth(WRITTEN_SECTORS_FIELD)
        .and_then(|field| field.parse::<f64>().ok())
        .with_context(|| format!("{path} has no written sectors"))?;
    Ok(SECTOR_BYTES * sectors)
}

/// What a folder holds, with all folders in it.
#[derive(Default)]
pub(crate) struct FolderSize {
    /// The disk space of the files.
    pub(crate) bytes: u64,
    pub(crate) files: u64,
}

/// Measures the folder of a running node. It skips whatever the node removes meanwhile.
pub(crate) fn folder_size(folder: &Path) -> FolderSize {
    const BLOCK_BYTES: u64 = 512;

    let mut size = FolderSize::default();
    let Ok(entries) = fs::read_dir(folder) else { return size };
    for entry in entries.flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.is_dir() {
            let inner = folder_size(&entry.path());
            size.bytes += inner.bytes;
            size.files += inner.files;
        } else {
            size.bytes += metadata.blocks() * BLOCK_BYTES;
            size.files += 1;
        }
    }
    size
}

/// The number of established TCP connections to these ports.
pub(crate) fn connections(ports: &Range<u16>) -> Result<usize> {
    let table = fs::read_to_string("/proc/net/tcp")?;
    Ok(table.lines().filter_map(established_port).filter(|port| ports.contains(port)).count())
}

/// The local port in a line of `/proc/net/tcp`, if that connection is established.
fn established_port(line: &str) -> Option<u16> {
    const ESTABLISHED: &str = "01";

    // A line begins like `0: 0100007F:1F90 0100007F:D431 01`, with addresses and ports in hexadecimal.
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_index, local, _remote, ESTABLISHED, ..] = fields[..] else { return None };
    u16::from_str_radix(local.rsplit(':').next()?, 16).ok()
}

/// The first number on the line of a file that begins with this label.
fn number_after(path: &str, label: &str) -> Result<f64> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let rest = text.lines().find_map(|line| line.trim_start().strip_prefix(label));
    let number = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("{path} has no number after {label}"))
}

/// Measures how many small writes per second the disk can sync at the end of a file.
pub(crate) fn syncs_per_second(folder: &Path, time: Duration) -> Result<f64> {
    let path = folder.join("syncs");
    let mut file = File::create(&path)?;

    let start = Instant::now();
    let mut count = 0_u32;
    while start.elapsed() < time {
        file.write_all(&[1; 256])?;
        file.sync_data()?;
        count += 1;
    }
    let rate = f64::from(count) / start.elapsed().as_secs_f64();

    fs::remove_file(&path)?;
    Ok(rate)
}

/// The middle number, or the upper of the two middle ones. NaN if there is none.
pub(crate) fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers.get(numbers.len() / 2).copied().unwrap_or(f64::NAN)
}
