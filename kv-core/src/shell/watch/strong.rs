//! Watches of the `strong` keyspace, across all shards.
//!
//! A [`StrongWatch`] has one [`ShardWatch`] for each shard, and merges their changes into one stream. An event contains
//! everything that one revision has changed, so a client never sees part of a batch. A *position* has one revision per
//! shard. A client that continues from its last position misses nothing and sees nothing twice.
//!
//! Now and then, the watch begins a *round*, in which every shard confirms that no change was missed. After that, the
//! client gets a *sign of life*: an `Event::Progress`, which shows that a quiet watch still works.
//!
//! The watch does no I/O. A `ShardWatch` only schedules its requests. Its method `steps` moves them into this watch's
//! queue of `Step`s, which the shell takes with `poll` and carries out.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::signs_of_life::SignsOfLife;
use super::{Answer, End, Env, Event, News, ShardWatch, Slot, Step, Subject, Watcher};
use crate::model::auth::KeyRange;
use crate::model::id::{Revision, ShardId};
use crate::model::request::strong::KeyChange;
use crate::model::time::Micros;

/// How long a shard waits for a change before it is asked again.
const WAIT_MIN: Micros = Micros::from_millis(10_000);

/// With many shards, the wait is this long for each shard instead. So an idle watch makes at most four requests per
/// second.
const WAIT_PER_SHARD: Micros = Micros::from_millis(250);

/// What one revision has changed.
#[derive(Clone, Debug)]
pub struct Changes {
    /// The shard that counts the revision.
    pub shard: ShardId,
    /// The revision of all these changes.
    pub revision: Revision,
    /// A change for each watched key that the revision has changed.
    pub changes: Vec<KeyChange>,
    /// Whether the revision is so large that further events of this shard continue it.
    pub more: bool,
}

/// The state of one client's watch.
#[derive(Clone, Debug)]
pub struct StrongWatch {
    shards: Vec<ShardWatch>,
    /// The shards that have not begun, or have not finished the current round.
    unconfirmed_shards: BTreeSet<u64>,
    /// The schedule of the rounds. `None` until all shards have begun.
    signs_of_life: Option<SignsOfLife>,
    /// What `poll` hands out next: requests to send to shards, and events to report to the client.
    steps: VecDeque<Step<Event<Changes>>>,
}

impl StrongWatch {
    /// Watches the keys with a prefix, from now on or after a [`Self::position`]. `timeout` limits how long each shard
    /// may take to confirm the start.
    ///
    /// # Errors
    ///
    /// [`End::InvalidPosition`] unless `after` has one revision for each shard.
    pub fn open(
        shards: u32,
        prefix: &[u8],
        after: Option<&[Revision]>,
        timeout: Option<Micros>,
    ) -> Result<Self, End> {
        if after.is_some_and(|after| after.len() != shards as usize) {
            return Err(End::InvalidPosition);
        }

        let keys = KeyRange::of_prefix(prefix);
        let count = u64::from(shards);
        let open = |shard: u32| {
            // The first waits differ in length, so that later the shards are not all asked at once. With four shards,
            // they are 2.5, 5, 7.5 and 10 seconds.
            let first_wait = Micros(wait_per_request(count).0 / count * (u64::from(shard) + 1));
            let after = after.and_then(|after| after.get(shard as usize)).copied();
            ShardWatch::open(Subject::new(ShardId(shard), keys.clone(), first_wait), after, timeout)
        };

        let mut watch = Self {
            shards: (0..shards).map(open).collect(),
            unconfirmed_shards: (0..count).collect(),
            signs_of_life: None,
            steps: VecDeque::new(),
        };
        watch.queue_scheduled_requests();
        Ok(watch)
    }

    /// For each shard, the revision up to which everything was reported.
    pub fn position(&self) -> impl Iterator<Item = Revision> {
        (0..).zip(&self.shards).map(|(number, shard)| match self.steps.front() {
            // The shard's own position is already past the changes that still wait to be reported.
            Some(Step::Report(Event::Changed(next))) if next.shard == ShardId(number) => {
                next.revision.previous()
            }
            _ => shard.position(),
        })
    }

    /// Goes on after all shards have begun, or have finished a round: tells the client so, and sends the requests that
    /// the shards have scheduled. `interval` is the time between two signs of life.
    fn on_all_confirmed(&mut self, env: &Env<'_>, interval: Micros) {
        // A round that took too long says nothing about the present, so it gives no sign of life. Without a schedule,
        // the shards have only just begun, which is always reported.
        let may_report = if let Some(signs_of_life) = &mut self.signs_of_life {
            signs_of_life.end_round(env)
        } else {
            self.signs_of_life = Some(SignsOfLife::every(env.now, interval));
            true
        };
        if may_report {
            self.steps.push_back(Step::Report(Event::Progress));
        }
        self.queue_scheduled_requests();
    }

    /// Queues the requests that the shards have scheduled.
    fn queue_scheduled_requests(&mut self) {
        for (number, shard) in (0..).zip(&mut self.shards) {
            shard.steps(number, &mut self.steps);
        }
    }
}

impl Watcher for StrongWatch {
    type Event = Event<Changes>;

    fn poll(&mut self, env: &Env<'_>) -> Result<Step<Self::Event>, End> {
        if let Some(signs_of_life) = &mut self.signs_of_life
            && signs_of_life.is_round_due(env.now)
        {
            signs_of_life.begin_round(env.now);
            self.unconfirmed_shards = (0..self.shards.len() as u64).collect();
            self.shards.iter_mut().for_each(ShardWatch::confirm);
            self.queue_scheduled_requests();
        }

        let deadline = self.signs_of_life.as_ref().and_then(SignsOfLife::next_deadline);
        Ok(self.steps.pop_front().unwrap_or(Step::Wait(deadline)))
    }

    fn on_answer(&mut self, env: &Env<'_>, slot: Slot, answer: Answer) -> Result<(), End> {
        let number = slot.number();
        let shard = ShardId(number as u32);
        let wait = wait_per_request(self.shards.len() as u64);
        let watch = self.shards.get_mut(number as usize).ok_or(End::UnexpectedReply)?;

        match watch.on_answer(env.now, env.settings, slot, answer)? {
            // The position is in the future. The watch would report nothing until the shard gets there.
            News::Begun if watch.is_ahead_of_shard() => return Err(End::InvalidPosition),
            // The shards are asked for changes once all have begun.
            News::Begun => {}
            // Neither brings an event for the client. A preview, which measures a large revision before it is read,
            // comes only if the `Subject` asks for it, and this watch does not.
            News::Nothing | News::Preview { .. } => watch.steps(number, &mut self.steps),
            News::Part { revision, changes, is_last } => {
                let part = Changes { shard, revision, changes, more: !is_last };
                self.steps.push_back(Step::Report(Event::Changed(part)));
                watch.steps(number, &mut self.steps);
            }
            News::Changes(all_changes) => {
                for changes in all_changes.chunk_by(|one, next| one.revision == next.revision) {
                    let revision = changes[0].revision;
                    let event = Changes { shard, revision, changes: changes.to_vec(), more: false };
                    self.steps.push_back(Step::Report(Event::Changed(event)));
                }
                // The first wait was shortened to spread the requests. From now on, all shards wait equally long.
                watch.set_wait(wait);
                watch.steps(number, &mut self.steps);
            }
        }

        if watch.is_confirmed() {
            let was_awaited = self.unconfirmed_shards.remove(&number);
            if was_awaited && self.unconfirmed_shards.is_empty() {
                self.on_all_confirmed(env, wait);
            }
        }
        Ok(())
    }
}

/// How long each of this many shards waits for a change.
fn wait_per_request(shards: u64) -> Micros {
    WAIT_MIN.max(Micros(WAIT_PER_SHARD.0 * shards))
}
