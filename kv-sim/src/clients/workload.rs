//! Generated clients: what each of them asks for, from which node, and when.
//!
//! A client does one operation at a time. The next one begins a random time after the last one began, but not
//! before that was answered. Each client has its own random number generator and draws the same number of
//! values for every operation. So the operations of a client depend only on the seed and the workload, and
//! only their timing depends on the answers.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::{Ratio, Rng};

use crate::testbed::action::ClientOperation;
use crate::testbed::config::{RandomSource, Workload};

/// The share of writes that delete.
const DELETES: Ratio = Ratio { numerator: 1, denominator: 8 };

/// The times to live of values in the `strong` keyspace. Every fourth operation of a client uses the next one
/// if it is a put. They are not drawn at random, so they do not change the rest of the run.
const TTLS: [Micros; 3] =
    [Micros::from_millis(100), Micros::from_millis(400), Micros::from_millis(1_000)];

/// The generated clients of a run.
#[derive(Clone, Debug)]
pub(crate) struct Generators {
    seed: u64,
    workload: Workload,
    /// The share of operations that use the `causal` keyspace. The workload divides the others.
    pub(crate) causal: Ratio,
    /// All clients that ever existed. Those beyond the number in the workload are idle.
    clients: Vec<Generator>,
}

#[derive(Clone, Debug)]
struct Generator {
    rng: Rng,
    /// The number of operations that the client has begun.
    operations: u64,
    /// The earliest time for the next operation.
    next: Mono,
    /// Whether the client waits for an answer.
    waits: bool,
}

impl Generators {
    pub(crate) fn new(seed: u64, workload: Workload) -> Self {
        Self { seed, workload, causal: Ratio::ZERO, clients: Vec::new() }
    }

    pub(crate) fn workload(&self) -> Workload {
        self.workload
    }

    /// The quorum that clients ask for; `None` leaves it to the settings.
    pub(crate) fn quorum(&self) -> Option<u32> {
        Some(self.workload.quorum).filter(|nodes| *nodes > 0)
    }

    /// Changes the workload. Returns when each client that is not waiting for an answer begins its next
    /// operation. This replaces all earlier times.
    pub(crate) fn change(&mut self, now: Mono, workload: Workload) -> Vec<(u16, Mono)> {
        self.workload = workload;
        let seed = self.seed;
        for client in self.clients.len() as u16..workload.clients {
            let rng = RandomSource::Client(client).generator(seed);
            self.clients.push(Generator { rng, operations: 0, next: now, waits: false });
        }
        let Some(mean) = mean_pause(workload) else { return Vec::new() };
        let mut begins = Vec::new();
        for (client, generator) in (0..workload.clients).zip(&mut self.clients) {
            generator.next = now + generator.pause(mean);
            if !generator.waits {
                begins.push((client, generator.next));
            }
        }
        begins
    }

    /// Begins the next operation of a client. Returns it with a randomly chosen node, which may be down.
    pub(crate) fn begin(
        &mut self,
        now: Mono,
        client: u16,
        nodes: u16,
    ) -> Option<(u16, ClientOperation)> {
        let workload = self.workload;
        let mean = mean_pause(workload)?;
        let generator = self.clients.get_mut(usize::from(client))?;
        generator.waits = true;
        generator.operations += 1;
        generator.next = now + generator.pause(mean);
        Some(generator.draw(client, nodes, workload, self.causal))
    }

    /// Ends the operation of a client. Returns when its next one begins, if there is one.
    pub(crate) fn ended(&mut self, now: Mono, client: u16) -> Option<Mono> {
        let generator = self.clients.get_mut(usize::from(client))?;
        generator.waits = false;
        let continues = client < self.workload.clients && self.workload.per_second > 0;
        continues.then(|| generator.next.max(now + Micros(1)))
    }
}

impl Generator {
    fn pause(&mut self, mean: u64) -> Micros {
        Micros(self.rng.between(1, (2 * mean).saturating_sub(1).max(1)))
    }

    fn draw(
        &mut self,
        client: u16,
        nodes: u16,
        workload: Workload,
        causal: Ratio,
    ) -> (u16, ClientOperation) {
        let node = self.rng.below(u64::from(nodes)) as u16;
        let key = self.rng.between(1, u64::from(workload.keys));
        let writes = self.rng.chance(workload.writes);
        let deletes = self.rng.chance(DELETES);
        let strong = self.rng.chance(workload.strong);
        let key = Bytes::from(format!("k{key}"));
        let operation = match (writes, deletes) {
            (false, _) => ClientOperation::Get { key },
            (true, true) => ClientOperation::Delete { key },
            (true, false) => {
                let value = format!("v{}.{}", u32::from(client) + 1, self.operations);
                ClientOperation::Put { key, value: Bytes::from(value) }
            }
        };
        if causal.numerator > 0 && self.rng.chance(causal) {
            return (node, operation.in_causal());
        }
        let turn = (self.operations / 4) as usize % TTLS.len();
        let ttl = self.operations.is_multiple_of(4).then_some(TTLS[turn]);
        (node, if strong { operation.in_strong_for(ttl) } else { operation })
    }
}

/// The mean pause of one client in microseconds; `None` if the clients are switched off.
fn mean_pause(workload: Workload) -> Option<u64> {
    (u64::from(workload.clients) * 1_000_000).checked_div(u64::from(workload.per_second))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKLOAD: Workload = Workload {
        clients: 3,
        per_second: 100,
        keys: 3,
        writes: Ratio::per_mille(500),
        quorum: 0,
        strong: Ratio::ZERO,
    };

    #[test]
    fn generated_operations_match_the_workload() {
        let mut generators = Generators::new(1, WORKLOAD);
        let mut due = generators.change(Mono(0), WORKLOAD);
        assert_eq!(due.len(), 3);
        let (mut writes, mut now, mut values) = (0, Mono(0), Vec::new());
        for _ in 0..10_000 {
            due.sort_by_key(|(client, at)| core::cmp::Reverse((*at, *client)));
            let (client, at) = due.pop().unwrap();
            now = at;
            let (node, operation) = generators.begin(now, client, 5).unwrap();
            assert!(node < 5 && operation.key().len() == 2);
            writes += u64::from(!matches!(operation, ClientOperation::Get { .. }));
            if let ClientOperation::Put { value, .. } = operation {
                values.push(value);
            }
            due.push((client, generators.ended(now, client).unwrap()));
        }
        assert!((4_700..5_300).contains(&writes), "{writes}");
        assert!((97_000_000..103_000_000).contains(&now.0), "{now:?} for 10,000 operations");
        let count = values.len();
        values.sort();
        values.dedup();
        assert_eq!(values.len(), count, "a value is written twice");
    }

    #[test]
    fn a_client_waits_for_each_answer_before_its_next_operation() {
        let mut generators = Generators::new(1, WORKLOAD);
        let (client, at) = generators.change(Mono(0), WORKLOAD)[0];
        let first = generators.begin(at, client, 5);
        assert!(first.is_some());
        assert_eq!(
            generators.change(at, WORKLOAD).len(),
            2,
            "one of three clients waits for an answer"
        );
        let late = at + Micros(60_000_000);
        assert_eq!(generators.ended(late, client), Some(late + Micros(1)));
        let none = Workload { per_second: 0, ..WORKLOAD };
        assert_eq!(generators.change(late, none), []);
        assert_eq!(generators.ended(late, client), None);
        let fewer = Workload { clients: 1, ..WORKLOAD };
        assert_eq!(generators.change(late, fewer).len(), 1);
        assert_eq!(
            generators.ended(late, 2),
            None,
            "this client is no longer part of the workload"
        );
    }
}
