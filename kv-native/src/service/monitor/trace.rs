//! The way of one request, hop by hop. This node and the replicas of the key each [tap](Tap) their own part.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use kv_core::model::error::Unavailable;
use kv_core::model::id::NodeId;
use kv_core::model::{Keyspace, causality};
use serde::Serialize;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};
use utoipa::ToSchema;

use super::{QUESTION_TIMEOUT, Question};
use crate::server::driver::{Control, HopKind, Tap, Target, Timings};
use crate::service::{Error, Service};

/// How long a trace waits for a replica: before the request, and for late answers after it.
const WAIT: Duration = Duration::from_millis(500);
/// The most taps that a node keeps for others.
const TAPS_MAX: usize = 64;

/// Where the time of a request went.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Trace {
    /// The node that got the request.
    node: String,
    /// The time until it had the answer, in microseconds.
    total_us: u64,
    /// The members that should store the key.
    replicas: Vec<String>,
    /// In the order in which they began.
    hops: Vec<Hop>,
}

/// A message with its answer, or a sync.
#[derive(Debug, Serialize, ToSchema)]
struct Hop {
    kind: HopKind,
    from: String,
    /// The same as `from` for a sync.
    to: String,
    /// When it began. On another node, this assumes that the link is equally fast in both directions.
    start_us: u64,
    /// How long it took, by the clock of `from`; null if it had not ended half a second after the request.
    duration_us: Option<u64>,
    /// Why `to` refused, if it did.
    refusal: Option<String>,
}

/// The calls that trace requests.
#[derive(Clone, Copy)]
pub(crate) struct Tracer<'a>(pub(in crate::service) &'a Service);

/// The taps that other members have asked for.
#[derive(Default)]
pub(super) struct Taps(Mutex<BTreeMap<(NodeId, u64), watch::Receiver<Timings>>>);

impl Tracer<'_> {
    /// Runs a call that reads or writes one key, and times its hops. If this fails, the call has not run.
    pub(crate) async fn trace<T>(
        self,
        (keyspace, key): (Keyspace, Bytes),
        writes: bool,
        call: impl Future<Output = T>,
    ) -> Result<(T, Trace), Error> {
        self.0.check_view()?;
        let status = self.0.status();
        let (layout, node) =
            (status.layout.as_ref().ok_or(Unavailable::NotMember)?, &status.hello.name);
        let shard = layout.shard_of(&key).filter(|_| keyspace == Keyspace::Strong);
        let replicas: Vec<NodeId> = match keyspace {
            Keyspace::Eventual => layout.writers(layout.ring.partition_of(&key)),
            Keyspace::Causal => layout.causal.replicas(causality::partition_of(&key)).collect(),
            Keyspace::Strong => shard.into_iter().flat_map(|shard| layout.holders(shard)).collect(),
        };
        let replicas: Vec<String> =
            replicas.into_iter().map(|replica| layout.name_of(replica)).collect();
        let target = Target { keyspace, key, writes, group: shard.map(|shard| shard.group()) };
        let id = getrandom::u64().map_err(|error| Error::System(error.to_string()))?;
        let monitor = self.0.monitor();
        let tap = Question::Tap { id, target: target.clone() };
        join_all(replicas.iter().map(|name| timeout(WAIT, monitor.ask::<bool>(name, tap.clone()))))
            .await;

        let (own, start) = (self.tap(target, None), Instant::now());
        let result = call.await;
        let total_us = start.elapsed().as_micros() as u64;

        let others = replicas
            .iter()
            .map(|name| timeout(2 * WAIT, monitor.ask::<Timings>(name, Question::Timings { id })));
        let (own, others) = tokio::join!(complete(own), join_all(others));
        let mut hops = self.hops(node, own, 0);
        for (name, timings) in replicas.iter().zip(others) {
            let forward = hops.iter().find(|hop| hop.kind == HopKind::Forward && hop.to == *name);
            if let (Some(forward), Ok(Some(timings))) = (forward, timings) {
                let on_link = forward
                    .duration_us
                    .zip(timings.answered_us)
                    .map_or(0, |(all, there)| all.saturating_sub(there));
                hops.extend(self.hops(name, timings, forward.start_us + on_link / 2));
            }
        }
        hops.sort_by_key(|hop| hop.start_us);
        Ok((result, Trace { node: node.clone(), total_us, replicas, hops }))
    }

    /// Starts a tap for another member. Returns whether there was room for it.
    pub(super) async fn keep_tap(self, id: (NodeId, u64), target: Target) -> bool {
        let (mut taps, service) = (self.0.shared.monitor.taps.0.lock().await, self.0.clone());
        if TAPS_MAX <= taps.len() {
            return false;
        }
        taps.insert(id, self.tap(target, Some(id.0)));
        tokio::spawn(async move {
            sleep(QUESTION_TIMEOUT).await;
            service.tracer().end_tap(id).await
        });
        true
    }

    pub(super) async fn end_tap(self, id: (NodeId, u64)) -> Option<Timings> {
        let timings = self.0.shared.monitor.taps.0.lock().await.remove(&id)?;
        Some(complete(timings).await)
    }

    fn tap(self, target: Target, sender: Option<NodeId>) -> watch::Receiver<Timings> {
        let (tap, timings) = Tap::new(target, sender);
        self.0.handle.control(Control::Tap(Box::new(tap)));
        timings
    }

    /// The hops of a node that got the request at `arrival_us`.
    fn hops(self, node: &str, timings: Timings, arrival_us: u64) -> Vec<Hop> {
        let status = self.0.status();
        let hops = timings.steps.into_iter().map(|step| Hop {
            kind: step.kind,
            from: node.into(),
            to: step.to.map_or_else(|| node.into(), |to| status.name_of(to)),
            start_us: arrival_us.saturating_add(step.start_us),
            duration_us: step.duration_us,
            refusal: step.refusal,
        });
        hops.collect()
    }
}

/// Waits a little for the replicas that the quorum did not need.
async fn complete(mut timings: watch::Receiver<Timings>) -> Timings {
    let _ = timeout(WAIT, timings.wait_for(Timings::is_complete)).await;
    timings.borrow().clone()
}
