//! Checks each answer to a [user](crate::clients::users) as it leaves: the rights allowed it, within the delay.
//!
//! | answer | must be allowed by users that the node had | which no node had replaced |
//! | --- | --- | --- |
//! | to a read | when it answered | one delay before the answer |
//! | to a write, even with an unknown outcome | at some time since the call | one delay before the call |
//! | to a change of the cluster | at some time since the call | at the call |
//!
//! A refusal needs a reason, too. As promised, the delay is unlimited for a node that has not heard that authentication is on.
//! So no member may be such a node once the request to switch it on has succeeded.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use kv_core::model::auth::{Auth, ROOT};
use kv_core::model::error::RequestError;
use kv_core::model::id::{ClusterId, Epoch, NodeId};
use kv_core::model::time::{Micros, Mono};
use kv_core::node::Node;

use crate::clients::requests::{Outcome, Purpose};
use crate::clients::users::{Attempt, ENABLING, NAME, Right, Token};
use crate::testbed::Testbed;
use crate::testbed::clock::Clocks;

#[derive(Clone, Debug, Default)]
pub(crate) struct AccessChecker {
    /// The users in each layout, and when the first node had them.
    versions: BTreeMap<(ClusterId, Epoch), (Mono, Arc<Auth>)>,
    /// The latest epoch that each node has had.
    reached: BTreeMap<NodeId, Epoch>,
    counts: BTreeMap<&'static str, u64>,
    problem: Option<String>,
}

impl AccessChecker {
    /// Describes the first wrong answer.
    pub(crate) fn verdict(&self) -> Result<(), String> {
        self.problem.clone().map_or(Ok(()), Err)
    }

    /// How many requests of each kind have succeeded while tokens were required, and how many were denied.
    pub(crate) fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    pub(super) fn note_layout(&mut self, testbed: &Testbed, node: u16) {
        if let Some(layout) = testbed.node(node).and_then(Node::layout) {
            let first = || (testbed.now(), Arc::clone(&layout.auth));
            self.versions.entry((layout.cluster, layout.epoch)).or_insert_with(first);
            let reached = self.reached.entry(testbed.node_id(node)).or_default();
            *reached = layout.epoch.max(*reached);
        }
    }

    pub(super) fn replied(
        &mut self,
        testbed: &Testbed,
        node: u16,
        purpose: Purpose,
        outcome: &Outcome,
    ) {
        let Purpose::User { attempt, called, epoch, .. } = purpose else { return };
        let Some(layout) = testbed.node(node).and_then(Node::layout) else { return };
        self.note_layout(testbed, node);
        let (cluster, last, now) = (layout.cluster, layout.epoch, testbed.now());
        let since =
            |first: Epoch| self.versions.range((cluster, first.min(last))..=(cluster, last));
        let is_allowed = |first, at: Mono, delay: Micros| {
            since(first).any(|(&(_, epoch), (_, auth))| {
                let mut later = self.versions.range((cluster, epoch)..=(cluster, Epoch(u64::MAX)));
                let is_old = later.any(|(_, (from, new))| *from + delay < at && new != auth);
                let is_exempt = !auth.enabled && attempt.needs != Right::Administer;
                allows(auth, attempt) && (is_exempt || !is_old)
            })
        };
        let is_denied = matches!(outcome, Err(RequestError::Denied(_)));
        let is_right = match (outcome, attempt.needs) {
            (Ok(_), _) if attempt.kind == ENABLING => {
                let first =
                    since(epoch).find(|(_, (_, auth))| auth.enabled).map(|((_, epoch), _)| epoch);
                let mut earlier =
                    layout.members.iter().filter(|(_, member)| Some(&member.since) < first);
                earlier.all(|(member, _)| first <= self.reached.get(member))
            }
            _ if attempt.token == Token::NotNeeded => !is_denied,
            _ if is_denied => since(epoch).any(|(_, (_, auth))| !allows(auth, attempt)),
            (Ok(_), Right::Read(_)) => is_allowed(last, now, delay(testbed, node)),
            (Ok(_) | Err(RequestError::Unknown(_)), Right::Write(_)) => {
                is_allowed(epoch, called, delay(testbed, node))
            }
            (Ok(_), Right::Administer) => is_allowed(epoch, called, Micros(0)),
            (Err(_), _) => true,
        };
        if !is_right {
            let (node, verb) = (node + 1, if is_denied { "denies" } else { "carries out" });
            self.problem.get_or_insert_with(|| {
                format!(
                    "at {} µs, n{node} {verb} {attempt:?} of {} µs, against its rights",
                    now.0, called.0
                )
            });
        }
        *self.counts.entry("user: denied").or_default() += u64::from(is_denied);
        *self.counts.entry(attempt.kind).or_default() +=
            u64::from(outcome.is_ok() && layout.auth.enabled);
    }
}

/// The rights delay of a node, on the slowest clock.
fn delay(testbed: &Testbed, node: u16) -> Micros {
    let Micros(delay) = testbed.machines()[usize::from(node)].access.rights_delay;
    Micros(delay * 1_000_000 / (1_000_000 - Clocks::DRIFT_MAX as u64))
}

fn allows(auth: &Auth, Attempt { token, needs, .. }: Attempt) -> bool {
    let user = auth.users.get(NAME).filter(|user| token == Token::Signed(user.key.0[0]));
    let has_role = |role| user.is_some_and(|user| user.roles.contains(role));
    let is_granted = auth.roles.get(NAME).into_iter().flatten().any(|it| {
        it.read && needs == Right::Read(it.keyspace)
            || it.write && needs == Right::Write(it.keyspace)
    });
    !auth.enabled || has_role(ROOT) || has_role(NAME) && is_granted
}
