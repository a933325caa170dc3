//! Groups *findings*, the problems that `kv status` lists, so that one outage reads as one finding with its effects.
//!
//! For example, a silent member explains a lost quorum, which explains failing requests. Both effects are then listed
//! behind the silent member. Only the silent member's finding keeps its *advice*, which tells the operator what to do.

use alloc::vec::Vec;

use super::{Finding, Problem};

/// Moves each effect behind its cause, and leaves the advice to the cause. `findings` has the most urgent first.
pub(super) fn group(findings: Vec<Finding>) -> Vec<Finding> {
    // For each finding, the index of the cause at the end of its chain of causes. That may be the finding itself.
    let root_cause_of = |mut index: usize| {
        while let Some(cause) = findings.iter().position(|other| explains(other, &findings[index]))
        {
            index = cause;
        }
        index
    };
    let root_causes: Vec<usize> = (0..findings.len()).map(root_cause_of).collect();

    // A cause is as urgent as its worst effect, and comes before all its effects.
    let mut ordered: Vec<(usize, Finding)> = findings.into_iter().enumerate().collect();
    ordered.sort_by_key(|&(index, _)| {
        // `findings` was sorted by urgency, so this is the index of the most urgent finding with the same cause.
        let urgency = root_causes.iter().position(|cause| *cause == root_causes[index]);
        let is_effect = root_causes[index] != index;
        (urgency, is_effect, index)
    });

    // Point each effect to the new position of its cause, which is the last cause before it.
    let mut cause_position = 0;
    for (position, (index, finding)) in (0..).zip(&mut ordered) {
        if root_causes[*index] == *index {
            cause_position = position;
        } else {
            finding.cause = Some(cause_position);
            finding.advice.clear();
        }
    }
    ordered.into_iter().map(|(_, finding)| finding).collect()
}

/// Whether one finding is reason enough for another. These rules have no cycle, so the loop in `group` ends.
fn explains(cause: &Finding, effect: &Finding) -> bool {
    use Problem as P;
    let kind = cause.problem;
    let shares_member = || cause.members.iter().any(|member| effect.members.contains(member));
    let is_outage = matches!(kind, P::Silent | P::Stopping | P::ReplicasDisagree | P::LogsConflict);
    let is_blockage = matches!(kind, P::DiskHangs | P::DiskFull | P::LinkDown);
    let is_slow = matches!(kind, P::SlowDisk | P::SlowLink | P::Saturated);
    let is_delay = is_slow || kind == P::Impaired;

    match effect.problem {
        P::Silent => kind == P::TwoClusters && shares_member(),
        P::NoQuorum => (is_outage || is_blockage || kind == P::TwoClusters) && shares_member(),
        P::Impaired => is_outage || ((is_blockage || is_slow) && shares_member()),
        P::NoLeader => is_outage || is_blockage || is_delay,
        P::MissedWrites => is_outage || is_blockage || is_delay || kind == P::Lagging,
        P::RequestsFail => {
            is_outage
                || is_blockage
                || is_delay
                || matches!(kind, P::NoQuorum | P::NoLeader)
                || (kind == P::Lagging && shares_member())
        }
        P::Lagging => (is_blockage || is_delay || kind == P::Damaged) && shares_member(),
        P::SettingsDiffer | P::Unconfirmed => (is_blockage || is_delay) && shares_member(),
        P::TooFewReplicas => kind == P::TwoClusters,
        P::CannotBeDialled => is_delay && shares_member(),
        P::SlowDisk => kind == P::DiskHangs && shares_member(),
        _ => false,
    }
}
