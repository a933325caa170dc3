//! Reads that collect a large answer in *steps*, and learn only on the way how much memory it takes.
//!
//! If such reads waited for memory between two steps, each would hold what the others wait for. So a read that finds
//! too little drops what it has, and *starts over*: it waits for twice as much as it has needed so far, takes that in
//! advance, and reads again. The amount doubles each time, so all the dropped steps take less time than two whole reads.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Reservation, Shortage};
use crate::server::mutex::lock;

/// The pause after the pool has refused to queue a read, because other requests of its client are waiting.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);

/// The state of a read in steps. All sizes are those of the whole reservation's permit.
#[derive(Debug)]
pub(super) struct Steps {
    /// What the reservation held before the first step.
    held_before: u64,
    /// The reservation keeps this much, even while it uses less.
    pub(super) taken_in_advance: u64,
    /// What the reservation has needed in vain, if the read must start over.
    needed: Option<u64>,
}

/// Ends the steps of a reservation when it is dropped, also if the request is cancelled.
struct StepsGuard<'a>(&'a Reservation);

impl Reservation {
    /// Runs `read`, which grows this reservation step by step. Runs it again if it fails for lack of memory, so it must
    /// change nothing. Nothing else may use the reservation meanwhile. It waits for memory only within `wait` from
    /// now.
    pub(crate) async fn in_steps<T, E, Read>(
        &self,
        wait: Duration,
        read: impl Fn() -> Read,
    ) -> Result<T, E>
    where
        Read: Future<Output = Result<T, E>>,
    {
        let Some(_guard) = self.begin_steps() else {
            // This read is a step of another, which starts over as a whole.
            return read().await;
        };
        let bytes_before = self.bytes();
        let deadline = Instant::now() + wait;

        loop {
            let result = read().await;
            let (Err(_), Some(needed)) = (&result, self.forget_steps()) else { return result };
            self.resize(bytes_before);

            // Twice as much may never be free, although the answer would fit. So that gets only half of the time.
            let generous = needed.saturating_mul(2).min(self.request_max());
            let halfway = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
            let has_memory = self.take_in_advance(generous, halfway).await
                || self.take_in_advance(needed, deadline).await;
            if !has_memory {
                self.count_refusal();
                return result;
            }
        }
    }

    /// Whether a read in steps has found too little memory. It must then fail at once, instead of trying again.
    pub(crate) fn must_start_over(&self) -> bool {
        lock(&self.0.state).steps.as_ref().is_some_and(|steps| steps.needed.is_some())
    }

    /// Whether a read in steps has taken memory from the pool.
    pub(super) fn holds_earlier_steps(&self) -> bool {
        let state = lock(&self.0.state);
        state.steps.as_ref().is_some_and(|steps| steps.held_before < state.permit_bytes())
    }

    /// Takes the `missing` bytes if they are free now, and otherwise notes that the read must start over.
    pub(super) fn grow_or_start_over(&self, held: u64, missing: u64) -> Result<(), Shortage> {
        if let Some(permit) = self.limits().memory.try_take(self.client(), missing, held) {
            self.add_permit(permit);
            return Ok(());
        }

        if let Some(steps) = &mut lock(&self.0.state).steps {
            steps.needed = Some(held + missing);
        }
        Err(Shortage::Busy)
    }

    /// Returns `None` if steps have begun already.
    fn begin_steps(&self) -> Option<StepsGuard<'_>> {
        let mut state = lock(&self.0.state);
        if state.steps.is_some() {
            return None;
        }

        let held_before = state.permit_bytes();
        state.steps = Some(Steps { held_before, taken_in_advance: 0, needed: None });
        Some(StepsGuard(self))
    }

    /// Lets go of what was taken in advance, and returns what the read has needed in vain.
    fn forget_steps(&self) -> Option<u64> {
        let mut state = lock(&self.0.state);
        let steps = state.steps.as_mut()?;
        steps.taken_in_advance = 0;
        steps.needed.take()
    }

    /// Waits until the permit has `total` bytes, of which the new ones are spare. Returns false at the `deadline`.
    async fn take_in_advance(&self, total: u64, deadline: Instant) -> bool {
        let held = lock(&self.0.state).permit_bytes();
        let missing = total.saturating_sub(held);

        while let Some(wait) = deadline.checked_duration_since(Instant::now()) {
            let Some(permit) = self.limits().memory.take(self.demand(held, missing), wait).await
            else {
                sleep(REFUSAL_PAUSE).await;
                continue;
            };

            self.add_permit(permit);
            let mut state = lock(&self.0.state);
            state.spare = missing;
            if let Some(steps) = &mut state.steps {
                steps.taken_in_advance = total;
            }
            return true;
        }
        false
    }
}

impl Drop for StepsGuard<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.0.state);
        state.steps = None;
        state.give_back_spare();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::future::join_all;
    use kv_core::primitives::rng::Rng;
    use tokio::task::yield_now;

    use super::*;
    use crate::server::limits::{Budget, Client, Limits, Program};

    const MIB: u64 = 1 << 20;

    /// Limits with a pool of 56 MiB, of which one request may have 37.
    fn limits() -> Arc<Limits> {
        Limits::new(Budget { mib: 256, program: Program::Node }, 100, 0, Duration::ZERO)
    }

    /// Collects this many parts of 1 MiB. Like a reply, each first reserves more than it needs.
    async fn read(limits: &Arc<Limits>, client: u64, parts: u64) -> Result<(), Shortage> {
        let client = Client::User(client.to_string().into());
        let reservation = Reservation::including(0, limits, &client);
        let collect = || async {
            for _ in 0..parts {
                reservation.grow(2 * MIB).await?;
                yield_now().await;
                reservation.shrink(MIB);
            }
            Ok(())
        };

        reservation.in_steps(Duration::from_secs(600), collect).await?;
        assert_eq!(lock(&reservation.0.state).permit_bytes(), parts * MIB);
        Ok(())
    }

    #[tokio::test]
    async fn reads_that_fit_one_at_a_time_all_end_and_give_everything_back() {
        for seed in 0..100 {
            let mut rng = Rng::new(seed);
            let limits = limits();
            let clients = rng.between(1, 5);
            let reads = (0..12).map(|_| read(&limits, rng.below(clients), rng.between(1, 35)));

            let results = join_all(reads).await;
            assert!(results.iter().all(Result::is_ok), "seed {seed}: {results:?}");
            assert_eq!(limits.reserved_bytes(), 0, "seed {seed}");
        }
    }

    #[tokio::test]
    async fn a_read_that_can_never_fit_is_told_so_also_beside_others() {
        let limits = limits();
        let results = join_all([40, 30, 40].map(|parts| read(&limits, 0, parts))).await;
        assert_eq!(results, [Err(Shortage::TooLarge), Ok(()), Err(Shortage::TooLarge)]);
    }
}
