//! The time of a search in the simulator, compared with another build of kv.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::measure::median;
use crate::measure::processor_micros;
use crate::table::Limit;
use crate::{Options, Plan};

/// Each round has its own. Two builds may do different things with one seed, so only many seeds say anything.
const SEEDS_PER_ROUND: usize = 50;

pub(crate) fn run(plan: &Plan, options: &Options) -> Result<()> {
    let baseline = options.baseline.as_ref().context("name another build with --baseline")?;
    let mut ratios = Vec::new();
    for round in 0..plan.rounds {
        let seeds = format!("{}..={}", round * SEEDS_PER_ROUND + 1, (round + 1) * SEEDS_PER_ROUND);
        let mut seconds = [0.0; 2];
        for side in [round % 2, 1 - round % 2] {
            seconds[side] = processor_seconds([&options.kv, baseline][side], &seeds)?;
        }
        println!("seeds {seeds}: kv {:.1} s, baseline {:.1} s", seconds[0], seconds[1]);
        ratios.push(seconds[0] / seconds[1]);
    }
    println!("processor time of a search, kv/base {}", Limit::AtMost(1.1).verdict(median(ratios)));
    Ok(())
}

fn processor_seconds(kv: &Path, seeds: &str) -> Result<f64> {
    let own = [std::process::id()];
    let before = processor_micros(&own)?;
    let search = Command::new(kv).args(["sim", "--seeds", seeds]).output();
    let search = search.with_context(|| format!("cannot start {}", kv.display()))?;
    ensure!(search.status.success(), "`{} sim --seeds {seeds}` fails", kv.display());
    Ok((processor_micros(&own)? - before) / 1e6)
}
