//! Works out how far this replica of the causal keyspace is behind the others of its shard.
//!
//! Each replica regularly sends another one a *report* of the writes that it has, in order to get those that it lacks.
//! [`Lag`] keeps the latest report of each, and compares it with this node's own record, in its `Claims`. That gives
//! the number of missing writes, and whether this replica *keeps up*. Under load, a replica never has everything, so it
//! keeps up if it gets the writes of a report soon after that report.
//!
//! A new *generation* begins whenever the shards or the members change. Each replica then first *copies* the writes of
//! the earlier generations from the others.

use alloc::collections::BTreeMap;

use super::Env;
use super::state::Claims;
use super::timers::IDLE_TICK;
use crate::model::causality::{CausalDot, Seen};
use crate::model::id::NodeId;
use crate::model::replication_lag::CatchUp;
use crate::model::ring::layout::Layout;
use crate::model::time::Micros;

/// The reports of the other replicas in the current generation.
#[derive(Clone, Debug, Default)]
pub(super) struct Lag {
    reports: BTreeMap<NodeId, Report>,

    /// Whether the node was restarted in this generation. It may then have missed any number of writes.
    was_restarted: bool,
}

/// What is known about another replica.
#[derive(Clone, Debug, Default)]
struct Report {
    /// The writes that the other replica has last reported.
    latest: Seen,

    /// Whether this replica gets the reported writes in time.
    catch_up: CatchUp<Seen>,
}

impl Lag {
    pub(super) fn new(was_restarted: bool) -> Self {
        Self { reports: BTreeMap::new(), was_restarted }
    }

    /// The number of writes that this replica lacks, compared with the report that is furthest ahead.
    pub(super) fn lacked_writes(&self, claims: &Claims) -> u64 {
        // The first partition stands for the whole shard.
        let partition = claims.span().start;
        let own_writes = claims.shard_writes();

        // An *actor* is a replica that numbers its writes, and a *dot* names one write by its actor and counter. If a
        // report's last dot of an actor is 9, and this replica has that actor's writes up to 6, it lacks 7, 8 and 9.
        let lacked_up_to = |last: CausalDot| {
            let first_lacked = own_writes.next(last.actor).counter;
            last.counter.saturating_sub(first_lacked) + 1
        };
        let lacked_of_report = |report: &Report| {
            let last_of_each_actor = report.latest.at(partition).latest();
            last_of_each_actor
                .filter(|last| !own_writes.covers(*last))
                .map(lacked_up_to)
                .fold(0, u64::saturating_add)
        };
        self.reports.values().map(lacked_of_report).max().unwrap_or_default()
    }

    /// Whether this replica does not keep up with another one that is up.
    ///
    /// The copying after a change of the shards does not count, because all nodes may do that at the same time.
    pub(super) fn is_behind(
        &self,
        claims: &Claims,
        layout: &Layout,
        is_up: impl Fn(NodeId) -> bool,
    ) -> bool {
        let sharding = &layout.causal;
        // A replica has an entry in `progress` once it has copied enough to serve its shard.
        let serves = |node: &NodeId| {
            *node != claims.me() && is_up(*node) && sharding.progress.contains_key(node)
        };
        let is_ahead = |node| match self.reports.get(&node) {
            // The other replica is ahead if this one has been too slow for its reports, and still lacks writes.
            // `catch_up` changes only when a report arrives, which may be seconds away. So also test whether this
            // replica has everything in the latest report by now. Without that test, all replicas would count as behind
            // after a network partition, until their next reports.
            Some(report) => {
                !report.catch_up.is_done()
                    && !claims.state().seen.includes(&report.latest, claims.span())
            }
            // Without a report, the other replica is not taken to be ahead. The exception is after a restart: this
            // replica then counts as behind until it has a first report from anybody.
            None => self.was_restarted && self.reports.is_empty(),
        };

        claims.has_earlier_generations()
            && sharding.replicas(claims.span().start).filter(serves).any(is_ahead)
    }

    /// Records the report of another replica. Reports are ignored while this one is still copying its partitions.
    pub(super) fn note_report(
        &mut self,
        env: &Env<'_>,
        claims: &Claims,
        from: NodeId,
        theirs: &Seen,
    ) {
        if !claims.has_earlier_generations() {
            return;
        }

        let span = claims.span();
        let has_reached = |reported: &Seen| claims.state().seen.includes(reported, span);

        // How long this replica may take to get the writes of a report. A replica reports to the others in turn, so the
        // time between two reports grows with their number.
        let replicas = env.layout.causal.replicas(span.start).count() as u64;
        let timeout = Micros(IDLE_TICK.0 * (replicas + 1));

        let is_first = !self.reports.contains_key(&from);
        let report = self.reports.entry(from).or_default();
        report.latest = theirs.clone();

        // A replica that was not restarted begins as caught up, but a new `CatchUp` begins as behind. An empty report
        // corrects that, because every replica has reached it.
        if is_first && !self.was_restarted {
            report.catch_up.on_report(env.now.mono, &Seen::default(), timeout, has_reached);
        }
        report.catch_up.on_report(env.now.mono, theirs, timeout, has_reached);
    }
}
