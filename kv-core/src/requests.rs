//! The life of a request, which is the same in all keyspaces.
//!
//! ```text
//!  in the shell             in Requests                        in its keyspace
//!  admission ─▶ folder checked? ─▶ rights? ─▶ keys in memory? ─▶ prepare ─▶ write or forward ─▶ answer
//!            ▲         │              │              │              │
//!            └─────────┴── waiting ───┴──────────────┘◀─ withdrawn ─┘
//! ```
//!
//! [`Requests`] owns a request until it passes three checks at one moment:
//!
//! 1. After a start, other members must have confirmed that this node's data folder has lost nothing.
//! 2. The caller must have the right. The node checks that by its own copy of the users, so the request waits while
//!    that copy may be out of date ([`known_users`], [`access`]).
//! 3. The request's keys must be in memory, so that its keyspace does not block on the disk.
//!
//! Meanwhile the request is [`waiting`], and after each wait it goes through all checks again. The messages of other
//! members wait for the disk in the same way, and the answer to a read may wait for the users before it leaves. Such
//! requests, messages and answers are all called *work*.
//!
//! The users are stored by the *metadata group*, a Raft group. The node *confirms* its copy by a read of that group,
//! which shows that the copy has missed no change. Some work needs a confirmation that began after the work arrived
//! ([`ConfirmedBy`]).
//!
//! A keyspace then keeps the request [`in_flight`], and follows the same [`rules`] as the others. It may pass the
//! request to another member ([`forwarding`]). Its algorithm may have to wait before it can write: for a read quorum,
//! for earlier writes, or for a leader. So far the write has had no effect, and [`Requests`] *withdraws* it if its
//! client leaves or the users change, even from another node ([`withdrawals`]). That node then *gives back* the write:
//! it drops the write, and answers `Busy`. If the client still waits, the write goes through the checks again.

mod access;
mod forwarding;
mod in_flight;
mod known_users;
mod replay_window;
pub mod rules;
#[cfg(test)]
mod tests;
mod waiting;
mod withdrawals;
mod work;

use smallvec::SmallVec;

use self::access::{Access, Rights};
use self::forwarding::ReceivedForwards;
pub(crate) use self::forwarding::{Answer, ForwardId};
pub(crate) use self::in_flight::{InFlight, OpenRequest, Origin, Whose};
use self::known_users::KnownUsers;
pub(crate) use self::replay_window::ReplayWindow;
pub(crate) use self::waiting::DISK_WAITS_MAX;
use self::waiting::{Reason, Waiting};
use self::withdrawals::Withdrawals;
pub(crate) use self::withdrawals::{Forward, UnappliedWrite, Withdraw};
use self::work::ConfirmedBy;
pub(crate) use self::work::{ClientCall, Lookups, Pending, Work};
use crate::io::Output;
use crate::io::outbox::Outbox;
use crate::model::auth::AccessRules;
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{NodeId, PrefetchId, Replica, RequestId};
use crate::model::request::Request;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{Mono, Now};
use crate::model::timers::earliest;
use crate::primitives::invariant;
use crate::storage::disk::Disk;
use crate::storage::{Store, Waits};

/// What the checks need from the node. `node/wiring.rs` supplies it.
pub(crate) struct Env<'a> {
    pub now: Mono,
    pub settings: &'a Settings,
    pub store: &'a mut Store,
    pub disk: &'a dyn Disk,
    pub out: &'a mut Outbox,

    /// Whether a request must wait until other members have checked a data folder.
    pub awaits_folders: &'a dyn Fn(&Request) -> bool,

    /// The error with which the node currently refuses this request, whoever the caller is. `None` if there is none.
    pub refusal: &'a dyn Fn(&Request) -> Option<RequestError>,

    /// The keys that the keyspace will read for some work.
    pub lookups: &'a dyn Fn(&Work) -> Lookups,
}

/// The requests of one node that have not begun, and the callers of those that have.
#[derive(Clone, Debug)]
pub(crate) struct Requests {
    waiting: Waiting,
    users: KnownUsers,
    access: Access,
    withdrawals: Withdrawals,
    /// The forwarded requests that have arrived lately, so that a second copy is dropped.
    received_forwards: ReceivedForwards,
}

/// How much [`Requests`] holds.
pub(crate) struct Lengths {
    /// The requests and messages that wait for the disk.
    pub for_disk: usize,

    /// The requests that wait for something else, or have begun.
    pub others: usize,
}

/// What the checks have decided about some work.
enum Verdict {
    Begin,
    Wait(Reason),
    Refuse(RequestError),
}

// How work begins, and how answers leave.
impl Requests {
    pub(crate) fn new(rules: AccessRules) -> Self {
        Self {
            waiting: Waiting::default(),
            users: KnownUsers::new(rules.rights_delay),
            access: Access::new(rules.has_secret),
            withdrawals: Withdrawals::default(),
            received_forwards: ReceivedForwards::default(),
        }
    }

    /// Returns new work if it may begin now. Otherwise it is refused, or waits for [`Self::next_ready`].
    pub(crate) fn submit(&mut self, env: &mut Env<'_>, work: Work) -> Option<Pending> {
        // A forwarded request that arrives twice is dropped here, before a wait lets other requests overtake it.
        if let Some(id) = work.forward_id() {
            let is_new = self.received_forwards.note(id);
            if !is_new {
                return None;
            }
        }

        let confirmed_by = ConfirmedBy::ReadAfter(self.users.confirmations_begun());
        self.begin_or_wait(env, Pending::new(work, confirmed_by))
    }

    /// Returns work that passes all checks. Otherwise the work is refused, or waits.
    fn begin_or_wait(&mut self, env: &mut Env<'_>, mut pending: Pending) -> Option<Pending> {
        match self.check(env, &mut pending) {
            Verdict::Begin => return self.begin(env.now, pending),
            Verdict::Wait(reason) => self.wait(env, reason, pending),
            Verdict::Refuse(error) => pending.work.refuse(env.out, error),
        }
        None
    }

    /// Notes the caller, and returns the work for its keyspace. The answer to a read is instead kept for the next poll.
    fn begin(&mut self, now: Mono, mut pending: Pending) -> Option<Pending> {
        // The keyspace gets only the part of the request's timeout that the wait for the disk has left.
        pending.deduct_wait(now);
        let work = self.access.begin(pending.work)?;
        Some(Pending { work, ..pending })
    }

    /// Checks all that must hold before work begins.
    fn check(&self, env: &mut Env<'_>, pending: &mut Pending) -> Verdict {
        // Work gets its deadline when it first waits for the disk. It has had no effect yet, so `Busy` is safe.
        if pending.deadline.is_some_and(|deadline| deadline <= env.now) {
            return Verdict::Refuse(RequestError::Busy);
        }

        if let Work::Call(call) = &pending.work {
            if (env.awaits_folders)(&call.request) {
                return Verdict::Wait(Reason::Folders);
            }
            if let Some(error) = (env.refusal)(&call.request) {
                return Verdict::Refuse(error);
            }
        }

        match self.access.check(&pending.work, pending.confirmed_by) {
            Rights::Granted => {}
            Rights::Uncertain => return Verdict::Wait(Reason::Users),
            Rights::Denied(error) => return Verdict::Refuse(error),
        }

        match fetch_keys(env, pending) {
            Some(disk_read) => Verdict::Wait(Reason::Disk(disk_read)),
            None => Verdict::Begin,
        }
    }

    /// Puts work aside, or refuses it if it cannot wait.
    ///
    /// The wait for the disk counts towards the timeout of a request. The other waits have limits of their own, because
    /// a request that arrives while its node starts should succeed.
    fn wait(&mut self, env: &mut Env<'_>, reason: Reason, mut pending: Pending) {
        let deadline = match reason {
            // The checks of the folders end this wait, and have a time limit of their own.
            Reason::Folders => Ok(Mono::NEVER),
            Reason::Users => self.start_wait_for_users(env, &mut pending),
            Reason::Disk(_) => self.start_wait_for_disk(env, &mut pending),
        };

        match deadline {
            Ok(deadline) => {
                let bytes = (env.lookups)(&pending.work).bytes;
                self.waiting.insert(reason, deadline, bytes, pending);
            }
            Err(error) => pending.work.refuse(env.out, error),
        }
    }

    /// Returns the deadline of the wait. Fails if the work has waited for the users too long already.
    fn start_wait_for_users(
        &mut self,
        env: &Env<'_>,
        pending: &mut Pending,
    ) -> Result<Mono, RequestError> {
        // A confirmation ends this wait, so `hurry` asks for one. If other work waits already, its confirmation serves
        // this work too, unless this work needs one that begins after its own arrival.
        let is_new_wait = pending.awaits_users_since.is_none();
        if is_new_wait && (pending.work.needs_confirmation() || !self.waiting.has(Reason::Users)) {
            self.users.hurry();
        }

        let (limit, error) = self.access.wait_limit(env.settings);
        let since = *pending.awaits_users_since.get_or_insert(env.now);
        let deadline = since + limit;
        if deadline <= env.now { Err(error) } else { Ok(deadline) }
    }

    /// Returns the deadline of the wait. Fails if too much work waits for the disk.
    fn start_wait_for_disk(
        &self,
        env: &Env<'_>,
        pending: &mut Pending,
    ) -> Result<Mono, RequestError> {
        // A backup may always wait: it reads one page at a time, and would fail if that were refused.
        if self.waiting.has_too_many_for_disk(env.settings) && !pending.work.is_export() {
            return Err(RequestError::Busy);
        }
        Ok(pending.start_timeout(env.now, env.settings))
    }

    /// Takes back work that the node has run. Some work, such as a scan, finds out only while it runs that it needs a
    /// disk read, and then waits here for that read. Any other work is done, and is dropped.
    pub(crate) fn put_back(&mut self, env: &mut Env<'_>, pending: Pending) {
        if let Some(disk_read) = pending.waits.awaited() {
            self.wait(env, Reason::Disk(disk_read), pending);
        }
    }

    /// The next work that has waited and may now begin.
    pub(crate) fn next_ready(&mut self, env: &mut Env<'_>) -> Option<Pending> {
        // No event announces that the folders are checked. So each call looks for requests that no longer wait for it.
        let may_go_on =
            |work: &Work| matches!(work, Work::Call(call) if !(env.awaits_folders)(&call.request));
        self.waiting.wake(Reason::Folders, may_go_on);

        while let Some(pending) = self.waiting.pop_due(env.now) {
            if let Some(ready) = self.begin_or_wait(env, pending) {
                return Some(ready);
            }
        }
        None
    }

    /// Returns the next output of the node. The rights for a read are checked again as its answer leaves.
    pub(crate) fn poll(&mut self, out: &mut Outbox) -> Option<Output> {
        loop {
            // An answer whose rights cannot be checked yet waits like other work.
            let hold_answer = |now, answer| {
                self.waiting.insert_for_users(now, Pending::new(answer, ConfirmedBy::AnyRead))
            };
            let output = self.access.poll(out, hold_answer)?;

            // A write that another member has given back is not answered. It goes through the checks again.
            if let Output::Reply { id, result } = &output
                && let Some(write) = self.withdrawals.on_reply(*id, result)
            {
                self.waiting.insert_for_users(Mono::AT_ONCE, write);
            } else {
                return Some(output);
            }
        }
    }
}

/// Begins to bring the keys of some work into memory. Returns the disk read that the work must wait for, if any.
fn fetch_keys(env: &mut Env<'_>, pending: &mut Pending) -> Option<PrefetchId> {
    // Without tables, all keys are in memory, and need not be looked up.
    if !env.store.has_tables() && pending.waits.is_first_try() {
        return None;
    }

    let keys = (env.lookups)(&pending.work).keys;
    let awaited_keys = if pending.work.is_causal_updates() {
        // A message with the writes of a causal replica only starts its disk reads, and does not wait for them here.
        // Its writes wait in the backlog of `causal` instead, where they stay in order and are not asked for again.
        env.store.prefetch(keys, &mut Waits::default(), env.disk);
        SmallVec::new()
    } else {
        keys
    };
    env.store.prefetch(awaited_keys, &mut pending.waits, env.disk)
}

// What ends a wait.
impl Requests {
    /// Forgets a client that has left. Its write goes on only if it may have had an effect already.
    pub(crate) fn cancel(&mut self, id: RequestId, keyspaces: &mut dyn Withdraw, out: &mut Outbox) {
        self.waiting.cancel(id);
        self.access.forget(id);
        self.withdrawals.cancel(id, keyspaces, out);
    }

    /// Gives a write back to the member that has forwarded it, unless it may have had an effect.
    pub(crate) fn on_withdraw(
        &mut self,
        id: ForwardId,
        keyspaces: &mut dyn Withdraw,
        out: &mut Outbox,
    ) {
        for pending in self.waiting.take(|work| work.forward_id() == Some(id)) {
            pending.work.refuse(out, RequestError::Busy);
        }
        for write in keyspaces.withdraw(Whose::Forward(id.keyspace, id.from.node, id.correlation)) {
            write.give_back(out);
        }
    }

    /// Takes in the users of a new layout. If they differ, no earlier check of rights holds any more. `is_first` says
    /// that the layout is the first since this node has started, or has entered its cluster.
    pub(crate) fn on_layout(
        &mut self,
        now: Now,
        layout: &Layout,
        me: Replica,
        is_first: bool,
        keyspaces: &mut dyn Withdraw,
        out: &mut Outbox,
    ) {
        self.users.follow_layout(now, layout, me, is_first);
        self.follow_users_status(now, keyspaces, out);

        let have_users_changed = self.access.set_users(&layout.auth);
        if have_users_changed {
            self.waiting.wake(Reason::Users, |_| true);
            self.check_writes_again(now.mono, keyspaces, out);
        }
    }

    /// Acts on changes in whether this node's users are up to date: wakes the work that waits for them, or withdraws
    /// the open writes. The node makes such changes through [`Self::users_mut`], and must call this before a keyspace
    /// can go on with a waiting write.
    pub(crate) fn follow_users_status(
        &mut self,
        now: Now,
        keyspaces: &mut dyn Withdraw,
        out: &mut Outbox,
    ) {
        let users_status = self.users.status();
        let before = self.access.update(now, users_status);
        if before != users_status {
            self.waiting.wake(Reason::Users, |_| true);
        }

        if before.serves_keys() && !users_status.serves_keys() {
            self.check_writes_again(now.mono, keyspaces, out);
        }
    }

    /// Marks all writes that have begun as *wanted* back. Their rights are then checked again, and a write is withdrawn
    /// unless its rights certainly hold.
    fn check_writes_again(&mut self, now: Mono, keyspaces: &mut dyn Withdraw, out: &mut Outbox) {
        for (id, caller) in self.access.open_writes() {
            self.withdrawals.mark_as_wanted(id, caller);
        }
        self.withdraw_writes(now, keyspaces, out);
    }

    /// Withdraws the wanted writes whose rights do not certainly hold, and queues them for the checks. Call it with
    /// each timer too, because a write that was under way may have come back without an effect.
    pub(crate) fn withdraw_writes(
        &mut self,
        now: Mono,
        keyspaces: &mut dyn Withdraw,
        out: &mut Outbox,
    ) {
        let is_allowed =
            |work: &Work| self.access.check(work, ConfirmedBy::AnyRead) == Rights::Granted;
        for (id, write) in self.withdrawals.take_back_wanted(now, is_allowed, keyspaces, out) {
            self.access.forget(id);
            self.waiting.insert_for_users(now, write);
        }
    }

    pub(crate) fn on_prefetched(&mut self, disk_read: PrefetchId) {
        self.waiting.wake(Reason::Disk(disk_read), |_| true);
    }

    /// Drops the waiting messages of a peer, as if they had been lost with the link. Also drops the writes that the
    /// peer has forwarded and that have had no effect yet, because it can no longer withdraw them.
    pub(crate) fn on_link_down(
        &mut self,
        peer: NodeId,
        keyspaces: &mut dyn Withdraw,
        out: &mut Outbox,
    ) {
        // Taking the messages out of the queue drops them.
        self.waiting
            .take(|work| matches!(work, Work::Message { sender, .. } if sender.node == peer));
        for write in keyspaces.withdraw(Whose::Peer(peer)) {
            write.give_back(out);
        }
    }

    /// Ends all waits, because the node halts or is no longer a member.
    pub(crate) fn refuse_all(&mut self, cause: &Unavailable, out: &mut Outbox) {
        for pending in self.waiting.take(|_| true) {
            if let Some(id) = pending.work.client() {
                out.refuse(id, cause.clone());
            }
        }
    }
}

// The users, the timer, and what is held.
impl Requests {
    pub(crate) fn users(&self) -> &KnownUsers {
        &self.users
    }

    pub(crate) fn users_mut(&mut self) -> &mut KnownUsers {
        &mut self.users
    }

    /// The number of a read of the metadata group that should begin now, to confirm the users.
    pub(crate) fn begin_due_confirmation(&mut self) -> Option<u64> {
        self.users.begin_confirmation_if_due(self.waiting.has(Reason::Users))
    }

    /// When [`Self::next_ready`] or [`Self::begin_due_confirmation`] is due.
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        let confirmation = self.users.next_deadline(self.waiting.has(Reason::Users));
        earliest(self.waiting.next_deadline(), confirmation)
    }

    /// Whether no work waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.len() == 0
    }

    pub(crate) fn lengths(&self) -> Lengths {
        let for_disk = self.waiting.for_disk();
        Lengths { for_disk, others: self.waiting.len() - for_disk + self.access.len() }
    }

    pub(crate) fn check_invariants(&self) {
        self.waiting.check_invariants();
        invariant!(self.withdrawals.len() <= self.access.len(), "only open writes are wanted back");
    }
}
