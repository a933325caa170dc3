//! Counts who really stood behind a strong answer or an election. With a rule off, that need not be a majority.

use kv_core::model::id::{GroupId, Index, Term};
use kv_core::model::message::raft::{Entry, Payload};
use kv_core::model::request::strong::Action;
use kv_core::strong;
use kv_sim::OperationRecord;

use super::delays::{end, replicas};
use crate::run::Sight;
use crate::run::answer_anomalies::is_read;
use crate::words::{name, names};

/// What the replicas show of their support for something.
pub(super) enum Support {
    Majority,
    /// These are too few, even with all of whom it is not known.
    Only(Vec<u16>),
    Unknown,
}

impl Support {
    /// `supports` returns `None` for a voter that no longer shows it.
    fn among(voters: &[u16], supports: &dyn Fn(u16) -> Option<bool>) -> Self {
        let with = |wanted| voters.iter().copied().filter(move |it| supports(*it) == wanted);
        let known: Vec<u16> = with(Some(true)).collect();
        if 2 * known.len() > voters.len() {
            Self::Majority
        } else if !known.is_empty() && 2 * (known.len() + with(None).count()) <= voters.len() {
            Self::Only(known)
        } else {
            Self::Unknown
        }
    }
}

/// Who has voted for a node that has just become the leader of a term.
pub(super) fn of_election(sight: &Sight<'_>, winner: u16, group: GroupId, term: Term) -> Support {
    let view = |node| Some(sight.world.node(node)?.raft_group(group)?.view());
    let Some(own) = view(winner) else { return Support::Unknown };
    let voters: Vec<_> = own.membership.voters.iter().map(|it| it.node).collect();
    Support::among(&sight.cluster.indices(&voters), &|node| {
        let view = view(node).filter(|it| it.term <= term)?;
        Some(view.term == term && view.vote == Some(own.me))
    })
}

/// On whose word a strong request was answered, as a clause.
pub(super) fn of_answer(sight: &Sight<'_>, record: &OperationRecord) -> String {
    if is_read(record) {
        return match end(sight, record) == record.called {
            true => format!("{} answered from its own copy, and asked nobody", name(record.node)),
            false => "the leader confirmed how new the copy had to be".into(),
        };
    }
    let is_write = |entry: &&Entry| {
        let Payload::Command(command) = &entry.payload else { return false };
        strong::writes_in(command).iter().any(|write| {
            let value =
                if let Action::Put { value, .. } = &write.action { Some(value) } else { None };
            write.key == record.operation.key() && value == record.operation.value()
        })
    };
    let group = sight.cluster.group_of(record.operation.key());
    // With a rule off, nodes may disagree on the voters. Those that the asked node knows have decided.
    let known = group.and_then(|it| Some(sight.world.node(record.node)?.raft_group(it)?.view()));
    let voters = known.map_or_else(
        || replicas(sight, record),
        |view| {
            let voters: Vec<_> = view.membership.voters.iter().map(|it| it.node).collect();
            sight.cluster.indices(&voters)
        },
    );
    let log = |node| Some(sight.world.node(node)?.raft_group(group?)?.log());
    let writes =
        voters.iter().filter_map(|node| log(*node)?.from(Index(0)).filter(is_write).last());
    let id = writes.map(|entry| entry.id).max();
    let has_it = |node| {
        let (log, id) = (log(node)?, id?);
        Some(id.index <= log.base().index || log.matches(id))
    };
    match Support::among(&voters, &has_it) {
        Support::Majority => format!("a majority of {} agreed", names(&voters)),
        Support::Only(few) => {
            format!("the leader committed it, although only {} had it", names(&few))
        }
        Support::Unknown => "the leader committed it".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_voters_are_no_majority() {
        let of_first = |count| Support::among(&[0, 1, 2, 3], &|voter| Some(voter < count));
        assert!(matches!(of_first(2), Support::Only(voters) if voters == [0, 1]));
        assert!(matches!(of_first(3), Support::Majority));
    }
}
