//! Checks each answer to a simulated [user](crate::clients::users) as it leaves its node: the user's rights must allow
//! it.
//!
//! Users and roles are part of the cluster's *layout*, and each layout has a number, its *epoch*. The checker remembers
//! the users and roles of every epoch as a *version*. A new version takes time to reach all nodes, so a node may go by
//! a replaced one for the *rights delay*. An answer is right if some version allows it, and meets both conditions:
//!
//! | answer | the node had the version | no node had a different, later version yet |
//! | --- | --- | --- |
//! | to a read | when it answered | one delay before the answer |
//! | to a write, even with an unknown outcome | at some time since the call | one delay before the call |
//! | to a change of the cluster | at some time since the call | at the call |
//!
//! Say that the delay is 5 s, and the first node learns at 10 s that the user may no longer read. Another node, which
//! has not learned that yet, may answer reads until 15 s.
//!
//! A refusal is right if some version that the node had since the call forbids the request.
//!
//! A node that has not heard that authentication is on may serve keys for an unlimited time. In return, the request
//! that switches authentication on may succeed only after all members have heard of it. That is checked too.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use kv_core::model::auth::{Auth, ROOT};
use kv_core::model::error::RequestError;
use kv_core::model::id::{ClusterId, Epoch, NodeId};
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::Node;

use crate::clients::requests::{Outcome, Purpose};
use crate::clients::users::{Attempt, ENABLING, NAME, Right, Token};
use crate::testbed::Testbed;
use crate::testbed::clock::Clocks;

#[derive(Clone, Debug, Default)]
pub struct AccessChecker {
    /// The users and roles in each layout.
    versions: BTreeMap<(ClusterId, Epoch), AuthVersion>,
    /// The latest epoch that each node has had.
    latest_epochs: BTreeMap<NodeId, Epoch>,
    /// See [`Self::counts`].
    counts: BTreeMap<&'static str, u64>,
    /// The description of the first wrong answer.
    problem: Option<String>,
}

/// The users and roles in the layout of one epoch.
#[derive(Clone, Debug)]
struct AuthVersion {
    epoch: Epoch,
    /// When the first node had this layout.
    first_seen: Mono,
    auth: Arc<Auth>,
}

impl AccessChecker {
    /// Describes the first wrong answer.
    pub fn verdict(&self) -> Result<(), String> {
        match &self.problem {
            Some(problem) => Err(problem.clone()),
            None => Ok(()),
        }
    }

    /// How many requests of each kind have succeeded while tokens were required, and how many were denied.
    pub fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    /// Remembers the users and roles that a node has now.
    pub(super) fn note_layout(&mut self, testbed: &Testbed, node: u16) {
        // A node that is down or not a member has none.
        let Some(layout) = testbed.node(node).and_then(Node::layout) else { return };
        self.versions.entry((layout.cluster, layout.epoch)).or_insert_with(|| AuthVersion {
            epoch: layout.epoch,
            first_seen: testbed.now(),
            auth: Arc::clone(&layout.auth),
        });

        let latest = self.latest_epochs.entry(testbed.node_id(node)).or_default();
        *latest = layout.epoch.max(*latest);
    }

    /// Checks and counts an answer, if it goes to a user and comes from a member.
    pub(super) fn replied(
        &mut self,
        testbed: &Testbed,
        node: u16,
        purpose: Purpose,
        outcome: &Outcome,
    ) {
        // `called` is when the request was sent. `epoch_at_call` is the epoch that the node had then.
        let Purpose::User { attempt, called, epoch: epoch_at_call, .. } = purpose else { return };
        let Some(layout) = testbed.node(node).and_then(Node::layout) else { return };
        self.note_layout(testbed, node);

        let now = testbed.now();
        let is_denied = matches!(outcome, Err(RequestError::Denied(_)));
        let is_right = match (outcome, attempt.needs) {
            (Ok(_), _) if attempt.kind == ENABLING => {
                self.all_know_of_enabling(layout, epoch_at_call)
            }
            // The administrator acts as the node itself, and must never be denied.
            _ if attempt.token == Token::NotNeeded => !is_denied,
            _ if is_denied => self
                .versions_since(layout, epoch_at_call)
                .any(|version| !allows(&version.auth, attempt)),
            // The next three cases are the rows of the table at the top.
            (Ok(_), Right::Read(_)) => {
                self.is_allowed(attempt, layout, layout.epoch, now, delay(testbed, node))
            }
            (Ok(_) | Err(RequestError::Unknown(_)), Right::Write(_)) => {
                self.is_allowed(attempt, layout, epoch_at_call, called, delay(testbed, node))
            }
            (Ok(_), Right::Administer) => {
                self.is_allowed(attempt, layout, epoch_at_call, called, Micros(0))
            }
            // Any other failure shows nothing about rights.
            (Err(_), _) => true,
        };

        if !is_right && self.problem.is_none() {
            let verb = if is_denied { "denies" } else { "carries out" };
            self.problem = Some(format!(
                "at {} µs, n{} {verb} {attempt:?} of {} µs, against its rights",
                now.0,
                node + 1,
                called.0
            ));
        }

        let has_passed_authentication = outcome.is_ok() && layout.auth.enabled;
        *self.counts.entry("user: denied").or_default() += u64::from(is_denied);
        *self.counts.entry(attempt.kind).or_default() += u64::from(has_passed_authentication);
    }

    /// The versions from an epoch up to that of a node's current `layout`.
    fn versions_since(&self, layout: &Layout, first: Epoch) -> impl Iterator<Item = &AuthVersion> {
        // `range` panics if its start is after its end, so `first` is capped.
        let start = (layout.cluster, first.min(layout.epoch));
        let end = (layout.cluster, layout.epoch);
        self.versions.range(start..=end).map(|(_, version)| version)
    }

    /// Whether some version allows an attempt, and is recent enough for that.
    ///
    /// The candidates are the versions from the epoch `first` up to the node's current `layout`. A candidate is too old
    /// if any node had a later version with other users or roles more than `delay` before the time `at`.
    fn is_allowed(
        &self,
        attempt: Attempt,
        layout: &Layout,
        first: Epoch,
        at: Mono,
        delay: Micros,
    ) -> bool {
        self.versions_since(layout, first).any(|version| {
            let start = (layout.cluster, version.epoch);
            let end = (layout.cluster, Epoch(u64::MAX));
            let is_outdated = self
                .versions
                .range(start..=end)
                .any(|(_, later)| later.first_seen + delay < at && later.auth != version.auth);

            // A node that has not heard that authentication is on may serve keys for an unlimited time.
            let has_unlimited_delay = !version.auth.enabled && attempt.needs != Right::Administer;
            allows(&version.auth, attempt) && (has_unlimited_delay || !is_outdated)
        })
    }

    /// Whether the layout that switched authentication on has reached all nodes that were members before it.
    fn all_know_of_enabling(&self, layout: &Layout, epoch_at_call: Epoch) -> bool {
        let enabling =
            self.versions_since(layout, epoch_at_call).find(|version| version.auth.enabled);
        // Without such a layout, there is nothing to know.
        let Some(enabling) = enabling else { return true };

        let has_heard =
            |id| self.latest_epochs.get(id).is_some_and(|latest| enabling.epoch <= *latest);
        layout
            .members
            .iter()
            .filter(|(_, member)| member.since < enabling.epoch)
            .all(|(id, _)| has_heard(id))
    }
}

/// The rights delay of a node in simulated time. The node measures it by its own clock, so assume the slowest clock.
fn delay(testbed: &Testbed, node: u16) -> Micros {
    // Drift is measured in parts per million. A clock that is 10% slow needs 1 / 0.9 times as long for the delay.
    const MILLION: u64 = 1_000_000;
    let Micros(delay) = testbed.machines()[usize::from(node)].access.rights_delay;
    Micros(delay * MILLION / (MILLION - Clocks::DRIFT_MAX as u64))
}

/// Whether these users and roles allow an attempt.
fn allows(auth: &Auth, attempt: Attempt) -> bool {
    // A token has only its rights, even while none is required.
    if !auth.enabled && !matches!(attempt.token, Token::Signed(_)) {
        return true;
    }

    // A token is valid only while the user exists, and has the key that signed it. A simulated key repeats one byte.
    let Some(user) = auth.users.get(NAME) else { return false };
    let key_byte = user.key.0[0];
    if attempt.token != Token::Signed(key_byte) {
        return false;
    }

    // There are two roles: `ROOT` allows everything, and the other one has the same name as the user.
    let has_role = |role| user.roles.contains(role);
    let is_granted = auth.roles.get(NAME).into_iter().flatten().any(|grant| match attempt.needs {
        Right::Read(keyspace) => grant.read && grant.keyspace == keyspace,
        Right::Write(keyspace) => grant.write && grant.keyspace == keyspace,
        Right::Administer => false,
    });
    has_role(ROOT) || (has_role(NAME) && is_granted)
}
