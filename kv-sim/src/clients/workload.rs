//! The *generated* clients of a simulation, which send random reads and writes of single keys.
//!
//! A [`Workload`] sets their number, their speed, their keys and the share of writes. Each value that they write names
//! the client and its operation, as in `v3.17`, so a checker can tell which write a read has seen.
//!
//! Each client has its own random number generator. What it draws for an operation depends on the settings of the run,
//! but never on an answer. So a seed always gives the same operations, and the answers affect only their timing.

use alloc::boxed::Box;
use alloc::format;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::{Ratio, Rng};

use crate::clients::client::{ChosenRequest, Client, PacedClient, Situation};
use crate::testbed::Testbed;
use crate::testbed::action::{ClientOperation, Verb};
use crate::testbed::config::{RandomSource, Workload};

/// The share of writes that delete.
const DELETES: Ratio = Ratio { numerator: 1, denominator: 8 };

/// One in this many operations of a client gets a time to live, if it is a put in `strong`.
const EXPIRY_PERIOD: u64 = 4;

/// The times to live, which a client uses in rotation. A random choice would shift all later draws of the client, and
/// so change its other operations too.
const TTLS: [Micros; 3] =
    [Micros::from_millis(100), Micros::from_millis(400), Micros::from_millis(1_000)];

/// Creates the generated client with this number. It is switched off until its pace is set.
pub(super) fn client(seed: u64, number: u16) -> PacedClient {
    let rng = RandomSource::Client(number).generator(seed);
    PacedClient::new(Box::new(Generated { number, operations_begun: 0 }), rng)
}

/// The longest pause between two operations of a client; `None` if the workload does not use this client.
pub(super) fn longest_pause(workload: Workload, client: u16) -> Option<Micros> {
    if client >= workload.clients || workload.per_second == 0 {
        return None;
    }

    // All clients together send `per_second` operations. With 3 clients and 100 per second, the mean pause is 30 ms.
    let mean = u64::from(workload.clients) * 1_000_000 / u64::from(workload.per_second);

    // Pauses are spread evenly from 1 µs to the longest, so `mean = (1 + longest) / 2`.
    let longest = (2 * mean).saturating_sub(1);
    Some(Micros(longest.max(1)))
}

#[derive(Clone, Debug)]
struct Generated {
    number: u16,
    operations_begun: u64,
}

impl Client for Generated {
    /// An *exchange* is any request other than a read or write of one key. A generated client sends none.
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[]
    }

    /// Chooses a random node. If that node gets no requests, the client takes the next one that does, and wraps around
    /// after the last. If no node does, it keeps its first choice.
    fn choose_node(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        let nodes = situation.testbed.nodes();
        let chosen = rng.below(nodes.into()) as u16;
        let first_serving =
            (chosen..nodes).chain(0..chosen).find(|node| gets_requests(situation.testbed, *node));
        Some(first_serving.unwrap_or(chosen))
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        self.operations_begun += 1;
        let Situation { workload, mix, .. } = *situation;

        let key = random_key(situation, rng);

        // `deletes` is drawn even for a read, because skipping a draw would change all later operations.
        // `mix.removes` says whether keys may vanish, by a delete or an expiry.
        let writes = rng.chance(workload.writes);
        let deletes = rng.chance(DELETES) && mix.removes;
        let expires = self.operations_begun.is_multiple_of(EXPIRY_PERIOD) && mix.removes;
        let keyspace = random_keyspace(situation, rng);

        // The names in values count clients from 1.
        let value = || format!("v{}.{}", u32::from(self.number) + 1, self.operations_begun).into();
        let operation = if !writes {
            ClientOperation::get(keyspace, key)
        } else if deletes {
            ClientOperation::delete(keyspace, key)
        } else if keyspace == Keyspace::Strong && expires {
            let period = (self.operations_begun / EXPIRY_PERIOD) as usize;
            let ttl = TTLS[period % TTLS.len()];
            ClientOperation::strong(key, Verb::PutFor(value(), ttl))
        } else {
            ClientOperation::put(keyspace, key, value())
        };
        ChosenRequest::Operation(operation)
    }
}

fn random_key(situation: &Situation<'_>, rng: &mut Rng) -> Bytes {
    let Situation { workload, mix, .. } = *situation;
    // A *hot* operation chooses only among the first few keys, so that those see more conflicts. A run without hot keys
    // skips this draw.
    let is_hot = mix.hot_keys > 0 && rng.chance(mix.hot_share);
    let keys = if is_hot { mix.hot_keys.min(workload.keys) } else { workload.keys };
    format!("k{}", rng.between(1, keys.into())).into()
}

/// `causal` takes its share of the operations first, and `strong` a share of the rest.
fn random_keyspace(situation: &Situation<'_>, rng: &mut Rng) -> Keyspace {
    let is_strong = rng.chance(situation.workload.strong);
    // A run without `causal` skips that draw.
    let uses_causal = situation.causal_share.numerator > 0;
    let is_causal = uses_causal && rng.chance(situation.causal_share);
    if is_causal {
        Keyspace::Causal
    } else if is_strong {
        Keyspace::Strong
    } else {
        Keyspace::Eventual
    }
}

/// Whether generated clients send requests to a node.
///
/// Like a load balancer, they use a running member unless it is leaving. After `Action::Vary`, which makes a run
/// harder, they use any running node with a layout, like a load balancer whose list is out of date.
fn gets_requests(testbed: &Testbed, index: u16) -> bool {
    let Some(node) = testbed.node(index) else { return false };
    // A node without a layout is not in a cluster yet. The initial nodes are used anyway, but added nodes are not.
    let Some(layout) = node.layout() else { return index < testbed.config().nodes };

    let member = layout.members.get(&testbed.node_id(index));
    testbed.is_varied() || member.is_some_and(|member| !member.leaving)
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use kv_core::model::request::Reply;
    use kv_core::model::time::Mono;

    use super::*;
    use crate::SimConfig;
    use crate::testbed::config::Mix;

    const WORKLOAD: Workload = Workload {
        clients: 3,
        per_second: 100,
        keys: 3,
        writes: Ratio::per_mille(500),
        quorum: 0,
        strong: Ratio::ZERO,
    };

    fn situation(testbed: &Testbed) -> Situation<'_> {
        let mix = Mix::default();
        Situation { testbed, workload: WORKLOAD, causal_share: Ratio::ZERO, mix, exchanges: &[] }
    }

    #[test]
    fn hot_keys_get_their_share_and_no_key_is_removed() {
        let testbed = Testbed::new(SimConfig::default(), 1).unwrap();
        let mix = Mix { hot_keys: 1, hot_share: Ratio::per_mille(400), removes: false };
        let situation = Situation { mix, ..situation(&testbed) };
        let mut client = client(1, 0);

        let mut hot = 0;
        for _ in 0..1_000 {
            let Some((_, ChosenRequest::Operation(operation))) = client.begin(&situation) else {
                panic!("a generated client sends operations");
            };
            assert_ne!(*operation.verb(), Verb::Delete);
            hot += u32::from(operation.key() == "k1");
        }

        // The hot key gets 400 hot operations, and a third of the other 600. That makes 600, give or take 50.
        assert!((550..650).contains(&hot), "{hot}");
    }

    #[test]
    fn generated_operations_match_the_workload() {
        let testbed = Testbed::new(SimConfig::default(), 1).unwrap();
        let mut writes = 0;
        let mut values = BTreeSet::new();
        for number in 0..3 {
            let mut client = client(1, number);
            let mut pauses = 0;
            client.set_pace(Mono(0), longest_pause(WORKLOAD, number));

            // At a mean pause of 30 ms, this many operations take 100 s, give or take 3 s.
            for _ in 0..3_333 {
                let begun = client.begin(&situation(&testbed));
                let Some((node, ChosenRequest::Operation(operation))) = begun else { panic!() };
                assert!(node < testbed.nodes() && operation.key().len() == 2);
                writes += u64::from(*operation.verb() != Verb::Get);
                assert!(operation.value().is_none_or(|value| values.insert(value.clone())));
                client.end(&Ok(Reply::Done));
                pauses += client.due(Mono(0)).unwrap().0;
            }
            assert!((97_000_000..103_000_000).contains(&pauses), "{pauses} µs");
        }

        // Half of the 9,999 operations are writes, give or take 300.
        assert!((4_700..5_300).contains(&writes), "{writes}");
    }

    #[test]
    fn a_client_waits_for_each_answer_before_its_next_operation() {
        let testbed = Testbed::new(SimConfig::default(), 1).unwrap();
        let mut client = client(1, 2);
        let late = Mono(60_000_000);
        assert!(client.begin(&situation(&testbed)).is_some());
        client.set_pace(Mono(0), longest_pause(WORKLOAD, 2));
        assert_eq!(client.due(late), None);

        // The pause has long been over, so the next operation follows at once after the answer.
        client.end(&Ok(Reply::Done));
        assert_eq!(client.due(late), Some(late + Micros(1)));

        for other in [Workload { per_second: 0, ..WORKLOAD }, Workload { clients: 1, ..WORKLOAD }] {
            client.set_pace(late, longest_pause(other, 2));
            assert_eq!(client.due(late), None, "this client is no longer part of the workload");
        }
    }
}
