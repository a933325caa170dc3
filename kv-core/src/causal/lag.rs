//! How far a replica is behind the others of its shard, from what they report when they ask for missing writes.

use super::{Causal, Env, IDLE_TICK};
use crate::catch_up::CatchUp;
use crate::collections::Map;
use crate::model::causality::Seen;
use crate::model::id::NodeId;
use crate::model::ring::layout::Layout;
use crate::model::time::Micros;

/// The reports of the other replicas in the current generation.
#[derive(Clone, Debug, Default)]
pub(super) struct Lag {
    reports: Map<NodeId, (Seen, CatchUp<Seen>)>,
    /// Whether the node was restarted in this generation. It may then have missed any number of writes.
    pub(super) was_restarted: bool,
}

impl Causal {
    /// The number of writes that another replica has reported and this one lacks.
    #[must_use]
    pub fn lag(&self) -> u64 {
        let partition = self.span().start;
        let mine = self.state.seen.at(partition);
        let lacking = |(theirs, _): &(Seen, _)| {
            let latest = theirs.at(partition).latest().filter(|dot| !mine.covers(*dot));
            latest
                .map(|dot| dot.counter.saturating_sub(mine.next(dot.actor).counter) + 1)
                .fold(0, u64::saturating_add)
        };
        self.lag.reports.values().map(lacking).max().unwrap_or_default()
    }

    /// Whether this replica does not keep up with another one that is up.
    ///
    /// The copying after a change of the shards does not count, because all nodes may do that at the same time.
    #[must_use]
    pub fn is_behind(&self, layout: &Layout, is_up: impl Fn(NodeId) -> bool) -> bool {
        let sharding = &layout.causal;
        let serves = |node: &NodeId| {
            *node != self.me && is_up(*node) && sharding.progress.contains_key(node)
        };
        let is_ahead = |node| match self.lag.reports.get(&node) {
            Some((_, catch_up)) => !catch_up.is_done(),
            None => self.lag.was_restarted && self.lag.reports.is_empty(),
        };
        self.has_copied() && sharding.replicas(self.span().start).filter(serves).any(is_ahead)
    }

    /// Records what another replica has.
    pub(super) fn note_report<D>(&mut self, env: &Env<'_, D>, from: NodeId, theirs: &Seen) {
        if !self.has_copied() {
            return;
        }
        let span = self.span();
        // A replica reports to the others in turn.
        let patience =
            Micros(IDLE_TICK.0 * (env.layout.causal.replicas(span.start).count() as u64 + 1));
        let has = |position: &Seen| self.state.seen.includes(position, span);
        let is_first = !self.lag.reports.contains_key(&from);
        let (latest, catch_up) = self.lag.reports.entry(from).or_default();
        *latest = theirs.clone();
        if is_first && !self.lag.was_restarted {
            catch_up.on_report(env.now.mono, &Seen::default(), patience, has);
        }
        catch_up.on_report(env.now.mono, theirs, patience, has);
    }

    fn has_copied(&self) -> bool {
        self.actor.is_some_and(|actor| self.state.seen.floor(actor.span) == actor.generation)
    }
}
