//! The memory that one request has reserved.
//!
//! A reservation only counts bytes; it allocates nothing. It grows before a body is read or a value is loaded, and ends
//! when the answer has left the process.
//!
//! Every admitted request has a *slot*, a place among the open requests. The first few kilobytes are *included* in the
//! slot, so small requests are served even while large ones use up all memory. Further bytes come from the *pool* that
//! all requests share. A `Permit` stands for bytes from the pool, and gives them back when it is dropped.
//!
//! A request may have two thirds of the pool. But whatever is stored must be readable, so a single reply may need more.
//! With a pool of 90 MB, a reply that needs 100 MB waits until it gets 60 MB. It then *overdraws* the other 40 MB: they
//! are counted although they are not free. All other large requests wait until the reply has left.
//!
//! A read that collects its answer in [steps] never waits for more memory while it holds some.

mod steps;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv_core::cluster::health::NearLimit;
use kv_core::shell::admission::Demand;

use self::steps::Steps;
use super::pool::{LongLivedPermit, first_demand};
use super::{Cause, Claim, Class, Client, Limits, Permit};
use crate::server::mutex::lock;

/// How long a request waits for memory.
const MEMORY_WAIT: Duration = Duration::from_secs(1);

/// The bytes that come with a slot.
const INCLUDED_BYTES: u64 = with_copies(8 << 10);

/// The bytes that come with a slot of [`Class::Control`], which is for probes, the status and changes of the cluster.
/// All bodies of that class fit into them.
const INCLUDED_BYTES_FOR_CONTROL: u64 = with_copies(64 << 10);

/// The memory that keys and values of this size take on their way through the process: as they arrive, decoded, and
/// encoded again for a client, a link or the log.
pub(crate) const fn with_copies(bytes: u64) -> u64 {
    bytes.saturating_mul(3)
}

/// The memory of one request. All clones share it, and the last one gives it back.
#[derive(Clone, Debug)]
pub(crate) struct Reservation(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limits: Arc<Limits>,
    client: Client,
    /// The bytes that need not be taken from the pool.
    included: u64,
    /// Whether the body of the request is still being read.
    is_receiving: AtomicBool,
    /// Whether that body is a stream of messages, between which its client may pause for any time.
    is_stream: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// How many of the included bytes are in use.
    included_in_use: u64,
    /// The bytes that were taken from the pool.
    permit: Option<Permit>,
    /// While [`Reservation::in_group`] runs, a lower limit on the bytes from the pool.
    group_max: Option<u64>,
    /// Set while [`Reservation::in_steps`] runs.
    steps: Option<Steps>,
    /// The part of `permit` that was taken in advance for later steps, and is not in use yet.
    spare: u64,
}

/// The memory that a watch keeps while it exists.
pub(crate) struct WatchMemory {
    /// Counts the same bytes towards the part of the memory that watches may have.
    _share: Permit,
    _memory: LongLivedPermit,
}

/// Where further bytes of a reservation come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The bytes were included in the slot or were spare, and now count as used.
    Included,
    /// The `missing` bytes must still be taken from the pool, from which the reservation already has `held` bytes. The
    /// pool needs that number, because a client's only request may exceed the client's share.
    Pool { held: u64, missing: u64 },
}

/// Why a reservation cannot grow. It is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Other requests use the memory.
    Busy,
    /// No request may take so much.
    TooLarge,
}

impl Reservation {
    // Making a reservation.

    /// An empty reservation for a request that has a slot. `claim` names the request's client and its class.
    pub(crate) fn new(limits: &Arc<Limits>, claim: &Claim) -> Self {
        let included =
            if claim.class == Class::Control { INCLUDED_BYTES_FOR_CONTROL } else { INCLUDED_BYTES };
        Self::including(included, limits, &claim.client)
    }

    /// An empty reservation for what the process does by itself.
    pub(crate) fn own(limits: &Arc<Limits>) -> Self {
        Self::including(INCLUDED_BYTES, limits, &Client::Own)
    }

    /// A separate, empty reservation of the same client, for data that is dropped before the request ends. All its
    /// bytes come from the pool.
    pub(crate) fn separate(&self) -> Self {
        self.separate_including(0)
    }

    /// Like [`Self::separate`], but the first `included` bytes are not taken from the pool, because the caller has
    /// accounted for them.
    pub(crate) fn separate_including(&self, included: u64) -> Self {
        Self::including(included, &self.0.limits, &self.0.client)
    }

    /// An empty reservation whose first bytes need not be taken from the pool.
    pub(crate) fn including(included: u64, limits: &Arc<Limits>, client: &Client) -> Self {
        Self(Arc::new(Shared {
            limits: Arc::clone(limits),
            client: client.clone(),
            included,
            is_receiving: AtomicBool::new(false),
            is_stream: AtomicBool::new(false),
            state: Mutex::default(),
        }))
    }

    // What is known about the request.

    pub(crate) fn client(&self) -> &Client {
        &self.0.client
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.0.limits
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.0.is_receiving.load(Relaxed)
    }

    pub(crate) fn set_receiving(&self, is_receiving: bool) {
        self.0.is_receiving.store(is_receiving, Relaxed);
    }

    pub(crate) fn is_stream(&self) -> bool {
        self.0.is_stream.load(Relaxed)
    }

    /// Lets the client pause between the messages of its body. The handler must give back the memory of each message.
    pub(crate) fn set_stream(&self) {
        self.0.is_stream.store(true, Relaxed);
    }

    // Reserving memory, and giving it back.

    /// Reserves the memory of a watch of the same client. Returns `None`, and counts a refusal, if too little is free.
    pub(crate) async fn for_watch(&self, bytes: u64) -> Option<WatchMemory> {
        let Limits { watches, memory, .. } = self.limits();

        // A watch needs a share of the memory for watches, and the memory itself. Only the second is worth waiting for:
        // requests end soon, but other watches do not.
        let already_held = 0;
        if let Some(share) = watches.try_take(self.client(), bytes, already_held)
            && let Some(permit) = memory.take(first_demand(self.client(), bytes), MEMORY_WAIT).await
        {
            return Some(WatchMemory { _share: share, _memory: permit.into_long_lived() });
        }

        self.count_refusal();
        None
    }

    /// Runs `reads`, which fetch many replies at the same time into this reservation.
    ///
    /// Meanwhile, the reservation may grow by only a quarter of what a request may have. A reply beyond that fails at
    /// once as too large, instead of waiting for memory that the other replies of the group hold. The caller must read
    /// it again in a smaller group.
    pub(crate) async fn in_group<T>(&self, reads: impl Future<Output = T>) -> T {
        {
            let mut state = lock(&self.0.state);
            let group_max = state.pool_bytes() + self.request_max() / 4;
            state.group_max = Some(group_max.min(self.request_max()));
        }

        let replies = reads.await;
        lock(&self.0.state).group_max = None;
        replies
    }

    /// Like [`Self::grow`], but a reply may overdraw the pool if [`Self::may_overdraw`] allows it.
    pub(crate) async fn grow_for_reply(&self, bytes: u64) -> Result<(), Shortage> {
        match self.try_grow_for_reply(bytes) {
            Err(Shortage::Busy) => {
                // Wait for as much as a request may have, and overdraw the rest.
                let awaited = bytes.min(self.left());
                Box::pin(self.grow(awaited)).await?;
                self.force(bytes - awaited);
                Ok(())
            }
            grown => grown,
        }
    }

    /// Like [`Self::grow_for_reply`], but succeeds only if the bytes are free now.
    pub(crate) fn try_grow_for_reply(&self, bytes: u64) -> Result<(), Shortage> {
        match self.try_grow(bytes) {
            Err(Shortage::TooLarge) if self.may_overdraw() => {
                // Take as much as a request may have, and overdraw the rest.
                let left = self.left();
                self.try_grow(left)?;
                self.force(bytes.saturating_sub(left));
                Ok(())
            }
            grown => grown,
        }
    }

    /// Reserves more bytes. Waits briefly if other requests use them.
    pub(crate) async fn grow(&self, bytes: u64) -> Result<(), Shortage> {
        let grown = match self.use_included_or_check_limit(bytes) {
            Ok(Source::Included) => return Ok(()),
            Ok(Source::Pool { held, missing }) if self.holds_earlier_steps() => {
                return self.grow_or_start_over(held, missing);
            }
            Ok(Source::Pool { held, missing }) => {
                match self.limits().memory.take(self.demand(held, missing), MEMORY_WAIT).await {
                    Some(permit) => {
                        self.add_permit(permit);
                        Ok(())
                    }
                    None => Err(Shortage::Busy),
                }
            }
            Err(shortage) => Err(shortage),
        };

        if grown.is_err() {
            self.count_refusal();
        }
        grown
    }

    /// Reserves more bytes if they are free now. A failure is not counted, because the caller may do without them.
    pub(crate) fn try_grow(&self, bytes: u64) -> Result<(), Shortage> {
        let source = self.use_included_or_check_limit(bytes)?;
        if let Source::Pool { held, missing } = source {
            let permit = self.limits().memory.try_take(self.client(), missing, held);
            self.add_permit(permit.ok_or(Shortage::Busy)?);
        }
        Ok(())
    }

    /// Counts a request that is refused for lack of memory.
    pub(crate) fn count_refusal(&self) {
        self.0.limits.refusals.count(Cause::Memory, self.client());
    }

    /// Call this when the reservation holds an answer whose size grows with the stored data. If the answer takes over
    /// three quarters of what a request may have, `kv status` warns before such answers begin to fail.
    pub(crate) fn warn_if_answer_is_near_limit(&self) {
        let is_near_limit = self.left() < self.request_max() / 4;
        if is_near_limit {
            self.0.limits.note_near(NearLimit::Answer);
        }
    }

    /// Counts bytes that exist already, whether or not they fit.
    pub(crate) fn force(&self, bytes: u64) {
        // An error means that the request is over its limit. The bytes exist anyway, so the pool must count them.
        let source = self.use_included_or_check_limit(bytes);
        if source != Ok(Source::Included) {
            let missing = bytes.saturating_sub(lock(&self.0.state).spare);
            self.add_permit(self.limits().memory.force(self.client(), missing));
        }
    }

    /// Gives back some bytes, first those from the pool.
    pub(crate) fn shrink(&self, bytes: u64) {
        let mut state = lock(&self.0.state);
        let of_pool = bytes.min(state.pool_bytes());
        state.included_in_use = state.included_in_use.saturating_sub(bytes - of_pool);
        state.spare += of_pool;
        state.give_back_spare();
    }

    /// Sets the reservation to the size of what exists now.
    pub(crate) fn resize(&self, bytes: u64) {
        let reserved = self.bytes();
        if reserved < bytes {
            self.force(bytes - reserved);
        } else {
            self.shrink(reserved - bytes);
        }
    }

    // Sizes and limits.

    /// All bytes that are reserved, whether included in the slot or taken from the pool.
    pub(crate) fn bytes(&self) -> u64 {
        let state = lock(&self.0.state);
        state.included_in_use + state.pool_bytes()
    }

    /// How many more bytes the request may take from the pool.
    pub(crate) fn left(&self) -> u64 {
        self.request_max().saturating_sub(lock(&self.0.state).pool_bytes())
    }

    /// The most bytes that one request may take from the pool.
    fn request_max(&self) -> u64 {
        self.0.limits.budget.requests() / 3 * 2
    }

    /// Whether a reply may exceed [`Self::request_max`]. It must be the only large content of the reservation: no
    /// group is being read, and the rest takes at most a quarter of that limit.
    fn may_overdraw(&self) -> bool {
        let state = lock(&self.0.state);
        state.group_max.is_none() && state.pool_bytes() <= self.request_max() / 4
    }

    /// Uses included bytes if enough are left. Otherwise, checks that the request may take the bytes from the pool.
    fn use_included_or_check_limit(&self, bytes: u64) -> Result<Source, Shortage> {
        let mut state = lock(&self.0.state);
        if bytes <= self.0.included - state.included_in_use {
            state.included_in_use += bytes;
            return Ok(Source::Included);
        }

        let limit = state.group_max.unwrap_or_else(|| self.request_max());
        if state.pool_bytes().saturating_add(bytes) > limit {
            return Err(Shortage::TooLarge);
        }
        if bytes <= state.spare {
            state.spare -= bytes;
            return Ok(Source::Included);
        }
        Ok(Source::Pool { held: state.permit_bytes(), missing: bytes - state.spare })
    }

    fn demand(&self, already_held: u64, amount: u64) -> Demand {
        // The reads of a group wait one by one, while the others go on.
        let stalls = lock(&self.0.state).group_max.is_none();
        Demand { client: self.client().clone(), amount, already_held, stalls }
    }

    /// Adds the bytes that were missing beyond the spare ones. Both are in use afterwards.
    fn add_permit(&self, more: Permit) {
        let mut state = lock(&self.0.state);
        state.spare = 0;
        match &mut state.permit {
            Some(permit) => permit.merge(more),
            None => state.permit = Some(more),
        }
    }
}

impl State {
    /// The bytes that were taken from the pool.
    fn permit_bytes(&self) -> u64 {
        self.permit.as_ref().map_or(0, Permit::amount)
    }

    /// The bytes from the pool that are in use.
    fn pool_bytes(&self) -> u64 {
        self.permit_bytes() - self.spare
    }

    /// Gives back the spare bytes, except those that were taken in advance for the current steps.
    fn give_back_spare(&mut self) {
        let kept = self.steps.as_ref().map_or(0, |steps| steps.taken_in_advance);
        let unneeded = self.spare.min(self.permit_bytes().saturating_sub(kept));
        if let Some(permit) = &mut self.permit {
            self.spare -= permit.give_back(unneeded);
        }
    }
}

impl Shortage {
    /// What to tell the client.
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::Busy => {
                "other requests are using the memory that this one needs (--memory); nothing was changed. Try again shortly or ask another node"
            }
            Self::TooLarge => {
                "the request needs more memory than one may have (--memory); nothing was changed. Split it, or raise that limit"
            }
        }
    }
}
