//! Notices when a client on the web page was told "saved", and that *promise* later proves false.
//!
//! A promise is broken if the write is lost. In a lesson whose key is *exclusive*, like a coupon that only one client
//! may use, it is also broken if a second client is told "saved". [`Promises::follow`] checks after each frame, and
//! keeps the evidence, so that the page can mark the false answer.

use kv_core::model::Keyspace;
use kv_sim::OperationRecord;

use super::answer::Answer;
use super::answer_anomalies::is_read;
use super::clients::{Client, Clients};
use super::cluster::Cluster;
use super::disks::Disks;
use super::setup::Extra;
use crate::claim::{Claim, Told, Violation};
use crate::scene::State;
use crate::words::text;

/// How many broken promises are remembered.
const BROKEN_MAX: usize = 20;

#[derive(Clone, Default)]
pub(crate) struct Promises {
    /// The latest broken promises, oldest first.
    broken: Vec<BrokenPromise>,
}

#[derive(Clone)]
struct BrokenPromise {
    /// The number of the operation whose answer has proved false.
    operation: u64,
    evidence: Violation,
}

/// A write for which a client was told "saved".
struct Promise<'a> {
    client: &'a str,
    write: &'a OperationRecord,
    value: &'a str,
}

impl Promises {
    /// The evidence against the answer to an operation, if that has proved false.
    pub(crate) fn evidence(&self, operation: u64) -> Option<&Violation> {
        let broken = self.broken.iter().find(|broken| broken.operation == operation)?;
        Some(&broken.evidence)
    }

    pub(crate) fn first_evidence(&self) -> Option<&Violation> {
        self.broken.first().map(|broken| &broken.evidence)
    }

    /// Checks the latest saved write of each client. Returns the new evidence, if there is any.
    pub(crate) fn follow(
        &mut self,
        cluster: &Cluster,
        clients: &Clients,
        disks: &Disks,
    ) -> Option<Violation> {
        let unbroken: Vec<Promise<'_>> = clients
            .iter()
            .filter_map(latest_promise)
            .filter(|promise| self.evidence(promise.write.number).is_none())
            .collect();

        if cluster.has(Extra::Exclusive)
            && let [first, second, ..] = &unbroken[..]
        {
            let clients = [first.client.into(), second.client.into()];
            let evidence = Violation::UsedTwice { clients, key: text(cluster.key()) };
            self.note_broken(first, &evidence);
            self.note_broken(second, &evidence);
            return Some(evidence);
        }

        let lost = unbroken
            .iter()
            .find(|promise| is_lost(cluster, disks, promise.write, promise.value))?;
        let evidence = Violation::LostWrite(lost.value.into());
        self.note_broken(lost, &evidence);
        Some(evidence)
    }

    fn note_broken(&mut self, promise: &Promise<'_>, evidence: &Violation) {
        self.broken
            .push(BrokenPromise { operation: promise.write.number, evidence: evidence.clone() });
        self.broken.drain(..self.broken.len().saturating_sub(BROKEN_MAX));
    }
}

/// The latest put for which a client was told "saved".
fn latest_promise(client: &Client) -> Option<Promise<'_>> {
    client.answers_on_screen().rev().find_map(|answer| {
        let value = saved_value(answer)?;
        Some(Promise { client: &client.name, write: &answer.record, value })
    })
}

fn saved_value(answer: &Answer) -> Option<&str> {
    match &answer.claim {
        Claim::Answered { told: Told::Saved { value, .. }, .. } => value.as_deref(),
        _ => None,
    }
}

/// Whether a write is certainly lost: no node has it, no message carries it, and no other write can have replaced it.
fn is_lost(cluster: &Cluster, disks: &Disks, write: &OperationRecord, value: &str) -> bool {
    let world = &cluster.world;
    let key = write.operation.key();

    // Only figures with a single key are checked. A strong write may be in any Raft log, so Raft's checkers handle it.
    if cluster.setup.keys.len() > 1 || cluster.setup.keyspace == Keyspace::Strong {
        return false;
    }
    // Only the copies of the shown key are followed.
    if !cluster.shows_key(key) {
        return false;
    }

    // `holdings` also covers a node without power: it shows what that node would have after a restart.
    let may_have_value = |node: u16| {
        // A node that has halted, or whose copy of the key is damaged, cannot be read. So it may have the value.
        cluster.state(node) == State::Halted
            || disks.holdings(cluster, node).applied.iter().any(|word| word.text == value)
            || world.is_lost(node, key)
    };
    // Any other write of the key may have replaced this one, unless it had succeeded before this one was called.
    let may_replace = |other: &OperationRecord| {
        let is_other_write =
            other.number != write.number && other.operation.key() == key && !is_read(other);
        let succeeded_earlier =
            matches!(&other.outcome, Some((ended, Ok(_))) if *ended < write.called);
        is_other_write && !succeeded_earlier
    };
    // The simulator forgets the oldest operations first. If it still has this write, it also has all later ones, so
    // `may_replace` has seen them.
    let is_remembered = || world.operations().any(|record| record.number == write.number);

    let is_write_under_way =
        || world.in_flight().any(|message| !message.lost && message.kind == "store");

    !cluster.nodes().any(|node| cluster.stores(node, value))
        && !world.operations().any(may_replace)
        && is_remembered()
        && !cluster.nodes().any(may_have_value)
        && !is_write_under_way()
}
