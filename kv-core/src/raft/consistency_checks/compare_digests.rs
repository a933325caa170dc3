//! Compares the digests of the replicas of a group, and decides which of them are right.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::model::id::Replica;
use crate::model::message::check::{Digests, Verdict};
use crate::model::message::raft::Membership;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::raft::is_quorum;

/// The verdict for each replica that has sent digests. There is none if these agree, but are too few to be a majority.
pub(super) fn verdicts(
    membership: &Membership,
    answers: &BTreeMap<Replica, Digests>,
) -> Vec<(Replica, Verdict)> {
    let votes = || answers.iter().filter(|(replica, _)| membership.is_voter(**replica));
    let majority = |of: fn(&Digests) -> Option<u64>| {
        votes().find(|(_, own)| {
            of(own).is_some()
                && is_quorum(membership, |voter| answers.get(&voter).and_then(of) == of(own))
        })
    };
    let trusted = || votes().filter(|(_, digests)| digests.is_trusted);
    let chosen = trusted().find(|(_, own)| trusted().all(|(_, other)| other.state == own.state));
    let by_majority = majority(|digests| Some(digests.state));
    let log = by_majority.and_then(|_| majority(|digests| digests.log)?.1.log);
    let is_split = votes().zip(votes().skip(1)).any(|(one, next)| one.1.state != next.1.state);
    let verdict = |own: &Digests| match by_majority.or(chosen) {
        _ if ignores_digests() => Some(Verdict::Agrees),
        None => is_split.then_some(Verdict::NoMajority),
        Some(_) if log.zip(own.log).is_some_and(|(log, own)| log != own) => {
            Some(Verdict::LogDiffers)
        }
        Some((_, right)) if right.state == own.state => Some(Verdict::Agrees),
        Some((source, _)) => Some(Verdict::StateDiffers { source: source.node }),
    };
    answers.iter().filter_map(|(replica, own)| Some((*replica, verdict(own)?))).collect()
}

fn ignores_digests() -> bool {
    is_injected(Bug::DigestsNotCompared)
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Agrees, LogDiffers, NoMajority};
    use super::*;
    use crate::model::id::{Incarnation, NodeId};

    fn state(state: u64) -> Digests {
        Digests { state, log: None, is_trusted: false }
    }

    fn like(node: u64) -> Verdict {
        Verdict::StateDiffers { source: NodeId(node) }
    }

    /// Replicas 0 to 2 vote, and the others learn. `None` does not answer.
    fn verdicts_for(answers: &[Option<Digests>]) -> Vec<Verdict> {
        let replica = |number| Replica { node: NodeId(number), incarnation: Incarnation(0) };
        let answers = (0..).map(replica).zip(answers).filter_map(|(by, it)| Some((by, (*it)?)));
        let verdicts = verdicts(&Membership::of([0, 1, 2].map(replica)), &answers.collect());
        verdicts.into_iter().map(|(_, verdict)| verdict).collect()
    }

    #[test]
    fn only_a_majority_of_the_voters_decides() {
        let [a, b, c] = [1, 2, 3].map(|digest| Some(state(digest)));
        assert_eq!(verdicts_for(&[a, b, b]), [like(1), Agrees, Agrees]);
        assert_eq!(verdicts_for(&[a, a, None, b, b]), [Agrees, Agrees, like(0), like(0)]);
        assert_eq!(verdicts_for(&[a, b, c]), [NoMajority; 3]);
        assert_eq!(verdicts_for(&[a, b, None, a]), [NoMajority; 3]);
        assert_eq!(verdicts_for(&[a, None, None, b]), []);
    }

    #[test]
    fn an_operator_decides_only_if_no_majority_does() {
        let [a, b] = [1, 2].map(|digest| Some(state(digest)));
        let trusted = |digest| Some(Digests { is_trusted: true, ..state(digest) });
        assert_eq!(verdicts_for(&[a, b, trusted(3)]), [like(2), like(2), Agrees]);
        assert_eq!(verdicts_for(&[a, a, trusted(3)]), [Agrees, Agrees, like(0)]);
        assert_eq!(verdicts_for(&[a, trusted(2), trusted(3)]), [NoMajority; 3]);
    }

    #[test]
    fn a_compacted_log_neither_differs_nor_counts() {
        let with = |log| Some(Digests { log, ..state(1) });
        let [x, y, compacted] = [Some(1), Some(2), None].map(with);
        assert_eq!(verdicts_for(&[x, y, y, compacted]), [LogDiffers, Agrees, Agrees, Agrees]);
        assert_eq!(verdicts_for(&[x, y, compacted]), [Agrees; 3]);
    }
}
