//! Runs the small application of one client on the web page, such as a counter or a lock, for a number of rounds.
//!
//! The *routine* is the application's logic: it chooses each request, and reacts to each answer. The [`Job`] around it
//! sends the requests to the simulated cluster, waits, and counts the rounds. Its caller uses `send` when the job is
//! `due`, and `receive` after each simulated event.
//!
//! All clients but watchers record their acknowledged writes in a shared `Ledger`, by which the page finds lost ones.
//! `Habits` are the options that the reader has chosen for the routines, such as the number of retries.

use kv_core::model::Keyspace;
use kv_core::model::error::Unknown;
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::hash;
use kv_sim::{ACTIONS_MAX, ClientOperation, Outcome, World};

use super::ledger::Ledger;
use super::lock::Locker;
use super::order::Purpose;
use super::update::Updater;
use super::watch::Watcher;
use crate::run::clients::start_operation;
use crate::run::cluster::Cluster;
use crate::scene::Word;
use crate::words::span;

/// How long a client waits after a request has failed.
pub(super) const BACKOFF: Micros = Micros::from_millis(500);

/// The pause before a request that follows at once. It is not zero, so that no job stays due at the current time.
const SHORTEST_PAUSE: Micros = Micros(1);

/// The pause after a round is the time that the routine asks for, plus this gap, plus a random part of `ROUND_JITTER`.
/// Without the random part, clients that began together would stay in step.
const ROUND_GAP: Micros = Micros::from_millis(50);
const ROUND_JITTER: Micros = Micros::from_millis(200);

#[derive(Clone)]
pub(super) struct Job {
    /// The client's number in the simulator.
    id: u16,
    routine: Routine,
    rounds_ended: u32,
    rounds_wanted: u32,
    wait: Wait,
    results: JobResults,
}

/// What a client has been told so far.
#[derive(Clone, Default)]
pub(super) struct JobResults {
    /// The latest answer, in a word.
    pub(super) told: Option<Word>,
    /// How long that answer took, unless it was a failure.
    took: Option<Micros>,
    /// How many changes were confirmed.
    pub(super) saved: u64,
    /// How many requests have failed, or have an unknown outcome.
    pub(super) unconfirmed: u64,
    /// The items that the client has saved in a cart.
    pub(super) items: Vec<String>,
}

#[derive(Clone)]
enum Routine {
    /// A counter, a cart or a transfer: reads a value, changes it, and writes it back.
    Update(Updater),
    Lock(Locker),
    Watch(Watcher),
}

/// What a job waits for.
#[derive(Clone, Copy, PartialEq)]
enum Wait {
    /// The time of the next request.
    Until(Mono),
    /// The outcome of the operation with this number.
    Answer(u64),
    /// The job has ended, or was stopped.
    Forever,
}

/// How a routine reacts to an answer.
pub(super) struct Reaction {
    /// What the client shows from now on. With `None`, the earlier word stays.
    told: Option<Word>,
    next: Next,
}

/// What a routine does after an answer.
pub(super) enum Next {
    /// The next request follows at once.
    Request,
    /// The next request follows after this time.
    Pause(Micros),
    /// The round is over. The next one begins after this time, and a little more.
    Round(Micros),
}

impl Reaction {
    pub(super) fn tell(word: Word, next: Next) -> Self {
        Self { told: Some(word), next }
    }

    pub(super) fn silent(next: Next) -> Self {
        Self { told: None, next }
    }
}

impl Job {
    /// A job whose first request is due now. `index` is the client's position among the clients on the page.
    pub(super) fn new(
        cluster: &Cluster,
        index: usize,
        name: &str,
        purpose: Purpose,
        rounds: u32,
    ) -> Self {
        let routine = match purpose {
            Purpose::Lock => Routine::Lock(Locker::new(name)),
            Purpose::Watch => Routine::Watch(Watcher::new(cluster)),
            Purpose::Count | Purpose::Shop | Purpose::Transfer => {
                // In a transfer, every second client begins with the second account.
                let first_account = index % 2;
                Routine::Update(Updater::new(first_account))
            }
        };

        // A client's number tells the simulator how it behaves. In `eventual`, an odd number makes it send the context
        // of its last read or write, which the routines need. In `strong`, an odd number would give it a session, which
        // the routines must not have.
        let even_id = ClientOperation::FIRST_CAREFUL_CLIENT + 2 * index as u16;
        let id = if cluster.setup.keyspace == Keyspace::Eventual { even_id + 1 } else { even_id };

        Self {
            id,
            routine,
            rounds_ended: 0,
            rounds_wanted: rounds,
            wait: Wait::Until(cluster.world.now()),
            results: JobResults::default(),
        }
    }

    /// Keeps what the client has saved in an earlier job with the same ledger.
    pub(super) fn keep_results_of(&mut self, earlier: Self) {
        self.results.saved = earlier.results.saved;
        self.results.items = earlier.results.items;
    }

    pub(super) fn is_active(&self) -> bool {
        self.wait != Wait::Forever
    }

    pub(super) fn stop(&mut self) {
        self.wait = Wait::Forever;
    }

    pub(super) fn due(&self) -> Option<Mono> {
        if let Wait::Until(due) = self.wait { Some(due) } else { None }
    }

    /// Whether the job records its writes in the shared ledger. Only a watcher does not, because it writes nothing.
    pub(super) fn uses_ledger(&self) -> bool {
        !matches!(self.routine, Routine::Watch(_))
    }

    pub(super) fn watcher(&self) -> Option<&Watcher> {
        if let Routine::Watch(watcher) = &self.routine { Some(watcher) } else { None }
    }

    pub(super) fn locker(&self) -> Option<&Locker> {
        if let Routine::Lock(locker) = &self.routine { Some(locker) } else { None }
    }

    pub(super) fn results(&self) -> &JobResults {
        &self.results
    }

    pub(super) fn holds_lock(&self) -> bool {
        self.is_active() && self.locker().is_some_and(Locker::has_token)
    }

    /// A word or two on what the client is doing, or how long its last write took.
    pub(super) fn status_text(&self) -> String {
        let ended = self.rounds_ended;
        let all = self.rounds_wanted;

        match (&self.routine, self.results.took) {
            (Routine::Update(_), Some(took)) if ended == all => span(took),
            (Routine::Update(_), _) if self.is_active() => format!("{} of {all}", ended + 1),
            (Routine::Watch(_), _) if self.is_active() => "watching".into(),
            _ if !self.is_active() && ended < all => "stopped".into(),
            _ => String::new(),
        }
    }

    /// Sends the next request. A run has a limited number of actions, so the job stops once half of them are used up,
    /// and leaves the rest to the reader.
    pub(super) fn send(&mut self, cluster: &mut Cluster, node: u16, ledger: Option<&mut Ledger>) {
        if cluster.world.actions().len() as u64 >= ACTIONS_MAX / 2 {
            return self.stop();
        }

        let habits = cluster.setup.habits;
        let operation = match (&mut self.routine, ledger) {
            (Routine::Update(updater), Some(ledger)) => updater.request(ledger),
            (Routine::Lock(locker), Some(ledger)) => locker.request(ledger, habits),
            (Routine::Watch(watcher), _) => watcher.request(),
            // A routine that writes cannot go on without a ledger.
            (_, None) => return self.stop(),
        };

        match start_operation(&mut cluster.world, Some(self.id), node, operation) {
            Some(number) => self.wait = Wait::Answer(number),
            None => self.stop(),
        }
    }

    /// Takes the awaited answer, if that has come. The answer to a client that is cut off is lost.
    pub(super) fn receive(
        &mut self,
        cluster: &Cluster,
        ledger: Option<&mut Ledger>,
        is_cut_off: bool,
    ) {
        let Wait::Answer(number) = self.wait else { return };
        let world = &cluster.world;

        // The outcome stays "no answer" if the client is cut off, or if the simulator has forgotten the operation.
        let mut outcome: &Outcome = &Err(Unknown::NoAnswer.into());
        let mut took = Micros(0);
        if let Some(record) = world.operations_since(number).next()
            && record.number == number
        {
            // Without an outcome, the operation is still running, and the job keeps waiting.
            let Some((ended, actual)) = &record.outcome else { return };
            if !is_cut_off {
                outcome = actual;
                took = *ended - record.called;
            }
        }

        let habits = cluster.setup.habits;
        let reaction = match (&mut self.routine, ledger) {
            (Routine::Update(updater), Some(ledger)) => {
                // Whatever the shared ledger gains by this answer was saved by this client.
                let saved_before = ledger.saved;
                let items_before = ledger.items.len();
                let reaction = updater.answer(outcome, took, ledger, habits);
                self.results.saved += ledger.saved - saved_before;
                self.results.items.extend_from_slice(&ledger.items[items_before..]);
                reaction
            }
            (Routine::Lock(locker), Some(ledger)) => locker.answer(outcome, ledger, habits),
            (Routine::Watch(watcher), _) => watcher.answer(outcome, habits),
            (_, None) => return self.stop(),
        };

        if outcome.is_err() {
            self.results.unconfirmed += 1;
        }
        if let Some(told) = reaction.told {
            self.results.told = Some(told);
            self.results.took = if outcome.is_ok() { Some(took) } else { None };
        }
        self.schedule(reaction.next, world);
    }

    /// Sets the time of the next request, or ends the job after its last round.
    fn schedule(&mut self, next: Next, world: &World) {
        let pause = match next {
            Next::Request => SHORTEST_PAUSE,
            Next::Pause(pause) => pause,
            Next::Round(pause) => {
                self.rounds_ended += 1;
                // A hash serves as the random number, so the same seed always gives the same pauses.
                let chance = hash::of_value(&(world.config().seed, self.id, self.rounds_ended));
                Micros(pause.0 + ROUND_GAP.0 + chance % ROUND_JITTER.0)
            }
        };

        let has_ended = self.rounds_ended == self.rounds_wanted;
        self.wait = if has_ended { Wait::Forever } else { Wait::Until(world.now() + pause) };
    }

    /// Lets a watcher note what other clients have written to its key. Other jobs do nothing.
    pub(super) fn note_watched_writes(&mut self, world: &World) {
        if self.is_active()
            && let Routine::Watch(watcher) = &mut self.routine
        {
            watcher.follow(world);
        }
    }
}
