//! The second phase of a trial: all faults end, the cluster must recover, and every check is applied. The first phase,
//! which injects the faults, is the *attack*.
//!
//! [`Trial::recover`] lists the steps. The nodes must become healthy, empty their queues, and make their copies equal,
//! each within a time limit. Then come the *final reads*, which read every key twice. They let the checkers see lost
//! writes, and the second read must find nothing left to repair. Last, the *mixed clients*, which send batches, scans
//! and watches, use the healthy cluster once more.
//!
//! The functions of `end_state` look inside the nodes, and return what is still wrong. To *wait* means to let
//! simulated time pass.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::{Micros, Mono};

use super::{RECOVERY_LIMIT, Trial};
use crate::check::answer_deadlines::ANSWER_LIMIT;
use crate::check::consistency::{Guarantee, Violation};
use crate::check::{self, Evidence, causal, end_state, receipts, scans, watches};
use crate::clients::mixed::eventual_watch;
use crate::search::nemesis::{self, Ending};
use crate::testbed::Testbed;
use crate::testbed::action::{Action, ClientOperation};
use crate::testbed::config::Workload;

/// How long background work of a node may take.
const GRACE: Micros = Micros::from_millis(500);

/// How long the queues of an idle node may take to become empty.
const DRAIN_LIMIT: Micros = Micros(8 * GRACE.0);

/// The pause between two looks at the nodes. A prime number of microseconds keeps step with no timer of a node.
const ODD_INTERVAL: Micros = Micros(49_999);

/// How long a healthy replica may take for a request.
///
/// A write of `causal` takes much longer to become stable, so a read that wrongly waits for that misses this limit.
const PROMPTLY: Micros = Micros::from_millis(100);

/// For how long the load continues after all faults have ended, at most.
const LOAD_DURING_RECOVERY: Micros = Micros::from_millis(3_000);

/// For how long messages from the attack may still be in flight when the time for recovery begins.
const LATE_MESSAGES: Micros = Micros::from_millis(2_000);

/// How long the watches may take to catch up, unless the cluster is so large that their client's pauses take longer.
const WATCH_LIMIT: Micros = Micros(20 * GRACE.0);

/// How many times the replicas get another `GRACE` to compare their keys.
const CONVERGENCE_WAITS: u32 = 40;

impl Trial {
    /// Plays the second phase, and records what its checks find.
    pub(super) fn recover(&mut self) {
        // This check needs a disk that is still full, so it comes before the end of all faults.
        self.serve_with_full_disk();
        self.end_faults(Ending::All);

        match self.wait_for_recovery() {
            Err(problem) => self.report_violation(Guarantee::Recovery, problem),
            Ok(()) => {
                self.check_queues_drain();
                self.check_convergence();
                self.check_shards_are_independent();
            }
        }

        self.check_final_reads();
        self.check_mixed_clients();
    }

    /// Waits until all nodes are healthy members, and idle.
    fn wait_for_recovery(&mut self) -> Result<(), String> {
        let deadline = self.world.now() + RECOVERY_LIMIT;
        self.continue_mixed_load();
        let mut recovered = self.recovers_by(deadline);

        // Removed nodes are wiped and join again. The removal of another node may have been waiting for such a new
        // member. That removal then completes, and its node must be readmitted too; hence the loop.
        for _ in 0..self.world.nodes() {
            let has_readmitted = nemesis::readmit(&mut self.world);
            if !has_readmitted {
                break;
            }
            recovered = self.recovers_by(self.world.now() + RECOVERY_LIMIT);
        }
        recovered?;

        self.wait_until_ok(GRACE, end_state::idle)
    }

    /// Reads all keys, and then checks the history and the state of the replicas.
    fn check_final_reads(&mut self) {
        let healthy_since = self.world.now();
        let first_final_read = self.history.end();
        self.read_with_contexts();
        self.read_all_twice();
        let keys = self.history.keys(Keyspace::Eventual);

        let evidence = Evidence {
            testbed: &self.world,
            history: &self.history,
            healthy_since,
            first_final_read,
        };
        let violation = evidence
            .first_violation(check::OF_OPERATIONS)
            .or_else(|| self.check_repairs_end(first_final_read, &keys));
        self.findings.add(violation);
        self.check_history();
        self.findings.add(causal::check(&self.world, &self.history));

        // A compaction may have met old damage only a moment ago, so the shards get time to repair it. The check after
        // the wait reports what is still wrong.
        let _ = self.wait_until_ok(RECOVERY_LIMIT, end_state::intact_shards);
        self.check(check::OF_SHARDS);

        // An alarm is a node's report that replicas differ. It is an error unless the attack has taken data away.
        let alarms = self.world.monitor().check_alarms(self.world.actions());
        if let Err(problem) = end_state::equal(&self.world, &keys).and(alarms) {
            self.report_violation(Guarantee::Convergence, problem);
        }
    }

    /// Ends the faults, and waits until the last message in flight is at most [`LATE_MESSAGES`] from its arrival.
    ///
    /// A link with little bandwidth may have a backlog that takes longer to deliver than the whole recovery may take.
    /// Ending the fault does not speed the backlog up, because a message gets its time of arrival when it is sent.
    pub(super) fn end_faults(&mut self, ending: Ending) {
        nemesis::end_faults(&mut self.world, ending);
        if let Some(last_arrival) = self.world.in_flight().map(|message| message.arrives).max() {
            self.wait_until(Mono(last_arrival.0.saturating_sub(LATE_MESSAGES.0)));
        }
    }

    /// Lets the mixed clients, if the run has any, keep the cluster busy while it recovers. Then stops them.
    fn continue_mixed_load(&mut self) {
        if self.world.clients().has_mixed() {
            self.wait_at_most(LOAD_DURING_RECOVERY, Self::is_healthy);
            self.act(Action::MixedClients(false));
        }
    }

    /// Waits until the cluster is at rest (see `is_at_rest`). Failing that, it must be healthy at the deadline.
    fn recovers_by(&mut self, deadline: Mono) -> Result<(), String> {
        // This wait ends one `GRACE` before the deadline, which leaves time for the first look below.
        let time_left = deadline - (self.world.now() + GRACE);
        let has_come_to_rest = self.wait_at_most(time_left, Self::is_at_rest);
        if has_come_to_rest {
            return Ok(());
        }

        // Just at the deadline, a healthy cluster may be handing a shard over to its preferred leader. So a cluster
        // that was healthy a moment before gets a second look a moment later.
        let was_healthy = end_state::healthy(&self.world).is_ok();
        self.wait_until(deadline);
        if was_healthy && end_state::healthy(&self.world).is_err() {
            self.wait(GRACE);
        }
        end_state::healthy(&self.world)
    }

    /// Whether all nodes run, are ready for requests, and pass the check `end_state::healthy`.
    pub(super) fn is_healthy(&self) -> bool {
        let is_ready = |node| self.world.node(node).is_some_and(|node| node.readiness().is_ok());
        (0..self.world.nodes()).all(is_ready) && end_state::healthy(&self.world).is_ok()
    }

    pub(super) fn has_all_answers(&self) -> bool {
        self.history.records().all(|record| record.outcome.is_some())
    }

    /// Whether the cluster is healthy and has converged, and nothing from the attack is left that could change that.
    fn is_at_rest(&self) -> bool {
        let world = &self.world;
        // A table may have damage that no read has met yet, so after any damage, the wait must not end early.
        if end_state::is_damaged(world) || !self.is_healthy() {
            return false;
        }

        let has_open_requests = world.clients().open_requests().next().is_some();
        let is_final = |layout: &Layout| {
            let is_nobody_leaving = layout.staying().count() == layout.members.len();
            layout.is_settled() && is_nobody_leaving
        };
        let has_final_layout = world.layout().is_some_and(is_final);
        let has_delayed_messages =
            world.in_flight().any(|message| message.arrives > message.sent + PROMPTLY);
        if has_open_requests || has_delayed_messages || !has_final_layout {
            return false;
        }

        // Equal values are not enough. A replica may still lack writes that another node keeps for it as hints, or it
        // may lag behind in `causal`.
        let mut nodes = (0..world.nodes()).filter_map(|node| world.node(node));
        let mut views = (0..world.nodes()).filter_map(|node| world.view(node));
        let has_all_writes = nodes.all(|node| node.inspect().hints().is_empty())
            && views.all(|view| view.causal_lag == 0);

        has_all_writes
            && end_state::equal(world, &self.eventual_keys()).is_ok()
            && causal::check(world, &self.history).is_none()
    }

    /// The keys of `eventual` that any client has used, including the mixed clients.
    fn eventual_keys(&self) -> Vec<Bytes> {
        let mut keys = self.history.keys(Keyspace::Eventual);
        let mixed = scans::writes(&self.history, Keyspace::Eventual);
        keys.extend(mixed.into_iter().flat_map(|write| write.keys).cloned());
        keys
    }

    /// Waits until the queues of all nodes are empty. No client is active, so anything that stays is a leak.
    fn check_queues_drain(&mut self) {
        if let Err(problem) = self.wait_until_ok(DRAIN_LIMIT, end_state::drained) {
            let problem = format!("{problem}, although no client is active");
            self.report_violation(Guarantee::BoundedQueues, problem);
        }
    }

    /// Waits up to `limit` for a moment at which a check passes, and returns its last result. Nodes work in the
    /// background at regular times, so checks at a round interval might find them busy every time.
    fn wait_until_ok(
        &mut self,
        limit: Micros,
        check: fn(&Testbed) -> Result<(), String>,
    ) -> Result<(), String> {
        let until = self.world.now() + limit;
        while check(&self.world).is_err() && self.world.now() < until {
            self.wait(ODD_INTERVAL);
        }
        check(&self.world)
    }

    /// Waits until all replicas of each key hold the same values, although nobody reads the keys.
    fn check_convergence(&mut self) {
        let keys = self.eventual_keys();
        if end_state::is_damaged(&self.world) {
            return; // Partitions with unreadable keys are compared when these have been restored.
        }

        for _ in 0..CONVERGENCE_WAITS {
            if end_state::equal(&self.world, &keys).is_ok() {
                return;
            }
            self.wait(GRACE);
        }

        if let Err(problem) = end_state::equal(&self.world, &keys) {
            let problem = format!("{problem}, although they had time to compare them");
            self.report_violation(Guarantee::Convergence, problem);
        }
    }

    /// Checks that a client can write in one shard of `causal`, and then read in another without a wait.
    ///
    /// The client's context names its write. A wrong replica of the second shard might wait until that write is stable,
    /// that is, on all replicas of the first shard. Such a read would never be answered while one of them is down.
    fn check_shards_are_independent(&mut self) {
        // Two keys with different first replicas are in different shards.
        let mut key_by_node = BTreeMap::new();
        for key in self.history.keys(Keyspace::Causal) {
            if let Some(&node) = self.world.replicas(Keyspace::Causal, &key).first() {
                key_by_node.insert(node, key);
            }
        }
        let Some((writer, written_key)) = key_by_node.pop_first() else { return };
        let Some((reader, read_key)) = key_by_node.pop_first() else { return };

        // If an earlier write was lost, the write below could overwrite the evidence before the final reads see it. So
        // this check is skipped whenever such a loss is possible.
        let may_have_lost_write = end_state::is_damaged(&self.world)
            || causal::check(&self.world, &self.history).is_some();
        if may_have_lost_write {
            return;
        }

        let put = ClientOperation::put(Keyspace::Causal, written_key, Bytes::from_static(b"final"));
        let get = ClientOperation::get(Keyspace::Causal, read_key);
        // Both requests come from client 0, so the read carries the context of the write.
        for (node, operation) in [(writer, put), (reader, get)] {
            self.act(Action::Client { client: Some(0), node, operation });
            self.wait(PROMPTLY);
        }

        // The last record is that of the read.
        if let Some(record) = self.history.records().last()
            && record.outcome.is_none()
        {
            let problem =
                format!("#{} ({}) waits for another shard", record.number, record.operation);
            self.report_violation(Guarantee::AnswersInTime, problem);
        }
    }

    /// Lets every client of `causal` read its last key once more, with its context. All writes have spread by now, so
    /// no replica may keep such a read waiting.
    fn read_with_contexts(&mut self) {
        // A later operation of a client replaces its earlier one in the map.
        let mut last_keys = BTreeMap::new();
        // `covered_in` leaves out operations that have made or read a write which was lost with its only disk.
        for record in self.history.covered_in(Keyspace::Causal) {
            if let Some(client) = record.client {
                last_keys.insert(client, record.operation.key().clone());
            }
        }

        for (client, key) in last_keys {
            let node = client % self.world.nodes();
            let operation = ClientOperation::get(Keyspace::Causal, key);
            self.act(Action::Client { client: Some(client), node, operation });
        }
    }

    /// Reads every key twice, each time on another node.
    fn read_all_twice(&mut self) {
        let mut reads = Vec::new();
        for keyspace in [Keyspace::Eventual, Keyspace::Strong, Keyspace::Causal] {
            let keys = self.history.keys(keyspace).into_iter();
            reads.extend(keys.map(|key| ClientOperation::get(keyspace, key)));
        }

        for round in 0..2 {
            for (index, operation) in (0..).zip(&reads) {
                // The reads are spread over the nodes. In the second round, each goes to the next node.
                let node = (index + round) % self.world.nodes();
                let operation = operation.clone();
                // The world refuses this only if the run has reached its limit of actions.
                self.act(Action::Client { client: None, node, operation });
            }
            self.wait(ANSWER_LIMIT);
        }
    }

    /// Checks that read repair ends: after one read of a key has repaired its copies, a second finds nothing to repair.
    ///
    /// The final reads can mislead in two ways. Background work may change a copy between the two reads of a key. And a
    /// busy node does not ask all replicas, so it cannot repair them all. In case of doubt, all keys are therefore read
    /// twice more, with a quorum of all replicas, and only these reads count.
    fn check_repairs_end(&mut self, first_final_read: u64, keys: &[Bytes]) -> Option<Violation> {
        // A small cluster has fewer replicas than its setting asks for.
        let replicas = self
            .world
            .layout()
            .map_or(0, |layout| layout.replicas.min(layout.members.len() as u64));

        let has_skipped_replicas =
            receipts::has_asked_fewer(&self.history, first_final_read, replicas);
        let has_left_differences =
            has_skipped_replicas && end_state::equal(&self.world, keys).is_err();
        let is_in_doubt = has_left_differences
            || receipts::check_repairs_end(&self.history, first_final_read).is_some();
        if !is_in_doubt {
            return None;
        }

        // The quorum in the workload overrides the cluster's setting. It is restored after the reads.
        let workload = self.world.workload();
        self.act(Action::Workload(Workload { quorum: replicas as u32, ..workload }));

        let first_extra_read = self.history.end();
        self.read_all_twice();
        self.act(Action::Workload(workload));
        receipts::check_repairs_end(&self.history, first_extra_read)
    }

    /// Lets the mixed clients use the healthy cluster until their watches have caught up, and checks all their answers.
    fn check_mixed_clients(&mut self) {
        let healthy_since = self.world.now();
        if !self.world.clients().has_mixed() {
            return;
        }

        self.act(Action::MixedClients(true));
        self.wait(ANSWER_LIMIT);
        let limit = WATCH_LIMIT.max(eventual_watch::pauses_to_catch_up(self.world.nodes()));
        for _ in 0..limit.0.div_ceil(GRACE.0) {
            // The check reports a watch that is merely behind as a late answer. Waiting cures no other violation.
            let evidence = Evidence::new(&self.world, &self.history, healthy_since);
            let is_behind = watches::check(&evidence)
                .is_some_and(|violation| violation.guarantee == Guarantee::AnswersInTime);
            if !is_behind {
                break;
            }
            self.wait(GRACE);
        }

        let evidence = Evidence::new(&self.world, &self.history, healthy_since);
        self.findings.add(evidence.first_violation(check::OF_EXCHANGES));
    }
}
