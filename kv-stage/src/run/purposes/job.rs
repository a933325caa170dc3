//! One client's work on its purpose: when it sends a request, and how the answer reaches its routine.

use kv_core::model::Keyspace;
use kv_core::model::error::Unknown;
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::hash;
use kv_sim::{ACTIONS_MAX, Action, ClientOperation, Outcome, World};

use super::ledger::Ledger;
use super::lock::Locker;
use super::order::Purpose;
use super::update::Updater;
use super::watch::Watcher;
use crate::run::cluster::Cluster;
use crate::scene::Word;
use crate::words::span;

/// How long a client waits after a request has failed.
pub(super) const BACKOFF: Micros = Micros::from_millis(500);

#[derive(Clone)]
pub(super) struct Job {
    /// Its number among the clients of the simulator.
    id: u16,
    routine: Routine,
    /// The rounds that it has ended, and those that it should play.
    rounds: (u32, u32),
    wait: Wait,
    record: Record,
}

/// What a client has been told so far.
#[derive(Clone, Default)]
pub(super) struct Record {
    /// What its latest answer meant, and how long that took unless it was a failure.
    pub(super) told: Option<Word>,
    took: Option<Micros>,
    /// How many of its changes were confirmed, and how many of its requests were not.
    pub(super) saved: u64,
    pub(super) unconfirmed: u64,
    /// The items that it has saved in a cart.
    pub(super) items: Vec<String>,
}

#[derive(Clone)]
enum Routine {
    Update(Updater),
    Lock(Locker),
    Watch(Watcher),
}

#[derive(Clone, Copy, PartialEq)]
enum Wait {
    Until(Mono),
    /// For the operation with this number.
    Answer(u64),
    Forever,
}

/// What a routine does after an answer.
pub(super) enum Next {
    /// It sends its next request at once.
    Request,
    Pause(Micros),
    /// Its round is over. The next begins after this time, and a little more.
    Round(Micros),
}

impl Job {
    pub(super) fn new(
        cluster: &Cluster,
        (index, name): (usize, &str),
        purpose: Purpose,
        rounds: u32,
    ) -> Self {
        let routine = match purpose {
            Purpose::Lock => Routine::Lock(Locker::new(name)),
            Purpose::Watch => Routine::Watch(Watcher::new(cluster)),
            _ => Routine::Update(Updater::new(index % 2)),
        };
        // An odd number sends its context in `eventual`. In `strong`, it would open a session.
        let is_odd = cluster.setup.keyspace == Keyspace::Eventual;
        let id = ClientOperation::FIRST_CAREFUL_CLIENT + 2 * index as u16 + u16::from(is_odd);
        Self {
            id,
            routine,
            rounds: (0, rounds),
            wait: Wait::Until(cluster.world.now()),
            record: Record::default(),
        }
    }

    /// Keeps what the client has saved in an earlier job on the same books.
    pub(super) fn after(mut self, earlier: Option<Self>) -> Self {
        if let Some(Record { saved, items, .. }) = earlier.map(|it| it.record) {
            (self.record.saved, self.record.items) = (saved, items);
        }
        self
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

    pub(super) fn watcher(&self) -> Option<&Watcher> {
        if let Routine::Watch(watcher) = &self.routine { Some(watcher) } else { None }
    }

    pub(super) fn locker(&self) -> Option<&Locker> {
        if let Routine::Lock(locker) = &self.routine { Some(locker) } else { None }
    }

    pub(super) fn record(&self) -> &Record {
        &self.record
    }

    pub(super) fn holds_lock(&self) -> bool {
        self.is_active() && self.locker().is_some_and(Locker::holds)
    }

    /// A word or two on what it is doing, or how long its last write took.
    pub(super) fn note(&self) -> String {
        let (ended, all) = self.rounds;
        match (&self.routine, self.record.took) {
            (Routine::Update(_), Some(took)) if ended == all => span(took),
            (Routine::Update(_), _) if self.is_active() => format!("{} of {all}", ended + 1),
            (Routine::Watch(_), _) if self.is_active() => "watching".into(),
            _ if !self.is_active() && ended < all => "stopped".into(),
            _ => String::new(),
        }
    }

    /// Sends its next request. It stops instead if the reader would soon have no actions left.
    pub(super) fn send(&mut self, cluster: &mut Cluster, node: u16, ledger: Option<&mut Ledger>) {
        let habits = cluster.setup.habits;
        let operation = match (&mut self.routine, ledger) {
            _ if cluster.world.actions().len() as u64 >= ACTIONS_MAX / 2 => return self.stop(),
            (Routine::Update(updater), Some(ledger)) => updater.request(ledger),
            (Routine::Lock(locker), Some(ledger)) => locker.request(ledger, habits),
            (Routine::Watch(watcher), _) => watcher.request(),
            (_, None) => return self.stop(),
        };
        let world = &mut cluster.world;
        let sent = world.act(Action::Client { client: Some(self.id), node, operation });
        let record = sent.ok().and_then(|()| world.operations().last());
        self.wait = record.map_or(Wait::Forever, |record| Wait::Answer(record.number));
    }

    /// Takes the answer that it waits for, if that has come. The answer to a client that is cut off is lost.
    pub(super) fn receive(
        &mut self,
        cluster: &Cluster,
        ledger: Option<&mut Ledger>,
        is_cut_off: bool,
    ) {
        let (Wait::Answer(number), world) = (self.wait, &cluster.world) else { return };
        let lost: Outcome = Err(Unknown::NoAnswer.into());
        // The world may have forgotten the operation among too many others.
        let record = world.operations_since(number).next().filter(|it| it.number == number);
        let (took, outcome) = match record.map(|it| (it.called, &it.outcome)) {
            Some((_, None)) => return,
            Some((called, Some((ended, outcome)))) if !is_cut_off => (*ended - called, outcome),
            _ => (Micros(0), &lost),
        };
        let habits = cluster.setup.habits;
        let (told, next) = match (&mut self.routine, ledger) {
            (Routine::Update(updater), Some(ledger)) => {
                let (saved, items) = (ledger.saved, ledger.items.len());
                let answered = updater.answer(outcome, took, ledger, habits);
                self.record.saved += ledger.saved - saved;
                self.record.items.extend_from_slice(&ledger.items[items..]);
                answered
            }
            (Routine::Lock(locker), Some(ledger)) => locker.answer(outcome, ledger, habits),
            (Routine::Watch(watcher), _) => watcher.answer(outcome, habits),
            (_, None) => return self.stop(),
        };
        self.record.unconfirmed += u64::from(outcome.is_err());
        if let Some(told) = told {
            (self.record.told, self.record.took) = (Some(told), outcome.is_ok().then_some(took));
        }
        let pause = match next {
            Next::Request => Micros(1),
            Next::Pause(pause) => pause,
            Next::Round(pause) => {
                self.rounds.0 += 1;
                // Without this, clients that began together would stay in step.
                let chance = hash::of_value(&(world.config().seed, self.id, self.rounds.0));
                Micros(pause.0 + 50_000 + chance % 200_000)
            }
        };
        let has_ended = self.rounds.0 == self.rounds.1;
        self.wait = if has_ended { Wait::Forever } else { Wait::Until(world.now() + pause) };
    }

    /// Lets a watcher's books follow what other clients have written.
    pub(super) fn follow(&mut self, world: &World) {
        if let (true, Routine::Watch(watcher)) = (self.is_active(), &mut self.routine) {
            watcher.follow(world);
        }
    }
}
