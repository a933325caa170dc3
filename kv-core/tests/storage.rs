//! Tests of the store against crashes, damage, full disks and a model, through its public interface only.
//!
//! A [`history`] runs a store step by step on the simulated disk. The tests choose the steps, and when power
//! fails, bits flip or the disk fills up.

mod backpressure;
mod crash;
mod damage;
mod format;
mod full;
mod history;
mod image;
mod log_damage;
mod manifests;
mod model;
mod removals;
mod slow_reads;
mod sweeps;
mod write_path;
