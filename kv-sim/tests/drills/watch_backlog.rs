//! The drill in which keys of `eventual` change faster than a slow node may read them for its watch.
//!
//! Each event of a watch has a *position*, from which a new watch can continue. Time passes in *steps*, and each step
//! writes the key with its number. A *flaw* slows the disk or the links of the node.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::time::Micros;
use kv_core::shell::watch::End;

use super::bad_member::Flaw;
use super::cluster::Cluster;
use super::keyspace::{key, put};
use super::open_watch::{OpenWatch, Position};
use super::{Verdict, require};
use kv_sim::clients::mixed::one_of;

/// The node that has the watch, and becomes slow.
const SLOW_NODE: u16 = 0;
const WRITER: u16 = 1;

const STEP_MS: u64 = 10;
const STEPS: u64 = 2_000;
const FIRST_STEP_WITH_WRITE: u64 = 100;
/// How far an open watch may be behind: five seconds.
const LAG_STEPS_MAX: u64 = 5_000 / STEP_MS;

/// The watch must end before it is too far behind, and later watches must deliver the rest.
pub(super) fn at_slow_node(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(5))?;
    let mut client = Client { position: Position::Eventual(None), seen: BTreeSet::new() };
    let mut watch = client.position.open(cluster, SLOW_NODE).map_err(|end| format!("{end:?}"))?;
    let flaw = one_of(&[Flaw::SlowDisk, Flaw::SlowLinks], &mut cluster.rng);
    let first_step_with_flaw = cluster.rng.between(300, 400);

    for step in 0..STEPS {
        let is_slow = first_step_with_flaw <= step;
        flaw.set_active(cluster, SLOW_NODE, is_slow)?;
        if FIRST_STEP_WITH_WRITE <= step {
            cluster.send(WRITER, put(Keyspace::Eventual, key(step), key(step)));
        }
        cluster.run_for(Micros::from_millis(STEP_MS));

        if let Err(end) = client.take_due_events(cluster, &mut *watch) {
            require!(is_slow, "the watch ends with {end:?}");
            return client.require_catching_up(cluster, FIRST_STEP_WITH_WRITE..step);
        }

        let overdue_step = step.saturating_sub(LAG_STEPS_MAX);
        if FIRST_STEP_WITH_WRITE <= overdue_step {
            require!(
                client.seen.contains(&key(overdue_step)),
                "{flaw:?} holds up key {overdue_step}"
            );
        }
    }
    Ok(())
}

/// What a client has got from its watches so far.
struct Client {
    position: Position,
    seen: BTreeSet<Bytes>,
}

impl Client {
    fn take_due_events(
        &mut self,
        cluster: &mut Cluster,
        watch: &mut dyn OpenWatch,
    ) -> Result<(), End> {
        while let Some(event) = watch.next(cluster)? {
            self.seen.extend(event.keys);
            self.position = event.position;
        }
        Ok(())
    }

    /// Requires that the client gets all `written` keys in the end, if it reopens its watch at the slow node each time
    /// that the watch ends.
    fn require_catching_up(mut self, cluster: &mut Cluster, mut written: Range<u64>) -> Verdict {
        let until = cluster.world.now() + Micros::from_millis(60_000);
        while cluster.world.now() < until {
            let mut watch =
                self.position.open(cluster, SLOW_NODE).map_err(|end| format!("{end:?}"))?;
            // An error ends this watch, and the outer loop opens the next one.
            while let Ok(next) = watch.next(cluster)
                && cluster.world.now() < until
            {
                if let Some(event) = next {
                    self.seen.extend(event.keys);
                    self.position = event.position;
                } else {
                    cluster.run_for(Micros::from_millis(10));
                }
            }
            cluster.run_for(Micros::from_millis(100));
        }
        let missed = written.find(|number| !self.seen.contains(&key(*number)));
        require!(missed.is_none(), "the watches at the slow node never get to key {missed:?}");
        Ok(())
    }
}
