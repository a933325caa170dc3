//! Named clients that pursue a purpose by themselves, such as counting or holding a lock.
//!
//! They send ordinary requests, in simulated time. In a twin they get the same orders, but act on their own answers.
//! What they were promised is kept in a [`Ledger`], from which [`figures`] derives what must hold.

mod figures;
mod job;
mod ledger;
mod lock;
mod order;
mod receipts;
mod update;
mod watch;

use kv_core::model::Keyspace;
use kv_core::model::time::Mono;
use kv_sim::ActionRefused;
use kv_sim::config::refuse;

use self::job::Job;
use self::ledger::Ledger;
pub(crate) use self::order::Order;
use self::order::Purpose;
use super::clients::{CLIENTS_MAX, Clients};
use super::cluster::Cluster;
use crate::claim::{Claim, Tally};
use crate::scene::Line;

/// What the named clients pursue. Each has the same index here as in [`Clients`].
#[derive(Clone, Default)]
pub(crate) struct Purposes {
    workers: [Worker; CLIENTS_MAX],
    /// The books of the purpose that the clients share. Watchers keep their own.
    ledger: Option<Ledger>,
    /// Which turns were told since the latest order to start: a failure, two holders, a refusal and the end.
    told: [bool; 4],
}

#[derive(Clone, Default)]
struct Worker {
    job: Option<Job>,
    is_frozen: bool,
    is_cut_off: bool,
}

impl Worker {
    fn is_active(&self) -> bool {
        self.job.as_ref().is_some_and(Job::is_active)
    }
}

impl Purposes {
    /// Carries out an order for a client.
    pub(crate) fn order(
        &mut self,
        cluster: &Cluster,
        clients: &mut Clients,
        (client, order): (&str, Order),
    ) -> Result<Option<Claim>, ActionRefused> {
        let index = clients.index_of(client)?;
        let worker = &mut self.workers[index];
        match order {
            Order::Start(purpose, rounds) => {
                self.start(cluster, (index, client), purpose, rounds)?;
                clients.forget_request(index);
            }
            Order::Stop => worker.job.iter_mut().for_each(Job::stop),
            Order::Freeze(is_frozen) => worker.is_frozen = is_frozen,
            Order::Cut(is_cut_off) => worker.is_cut_off = is_cut_off,
        }
        Ok(match order {
            Order::Freeze(is_frozen) => Some(Claim::ClientFrozen(client.into(), is_frozen)),
            Order::Cut(is_cut) => Some(Claim::ClientCut(client.into(), is_cut)),
            Order::Start(..) | Order::Stop => None,
        })
    }

    fn start(
        &mut self,
        cluster: &Cluster,
        (index, client): (usize, &str),
        purpose: Purpose,
        rounds: u32,
    ) -> Result<(), ActionRefused> {
        let (keys, needs_strong) = purpose.needs();
        if cluster.setup.keys.len() < keys
            || (needs_strong && cluster.setup.keyspace != Keyspace::Strong)
        {
            return refuse(format!("this needs other keys; try `{}` first", purpose.example()));
        }
        let is_continued = self.ledger.as_ref().is_some_and(|it| it.is_for(purpose, cluster));
        if purpose != Purpose::Watch && !is_continued {
            self.ledger = Some(Ledger::open(purpose, cluster));
            for worker in &mut self.workers {
                worker.job.take_if(|job| job.watcher().is_none());
            }
        }
        let job = Job::new(cluster, (index, client), purpose, rounds);
        let earlier = self.workers[index].job.take().filter(|_| is_continued);
        self.workers[index].job = Some(job.after(earlier));
        self.told = [false; 4];
        Ok(())
    }

    /// Forgets the figures and the last answers, unless a client is still at work.
    pub(crate) fn forget_ended(&mut self) {
        if !self.workers.iter().any(Worker::is_active) {
            self.ledger = None;
            self.workers.iter_mut().for_each(|worker| worker.job = None);
        }
    }

    /// Refuses a request by hand from a client that cannot send one.
    pub(crate) fn check_free(&self, clients: &Clients, client: &str) -> Result<(), ActionRefused> {
        let Ok(index) = clients.index_of(client) else { return Ok(()) };
        match self.workers[index] {
            Worker { is_frozen: true, .. } => {
                refuse(format!("{} is frozen", clients[index].called()))
            }
            Worker { is_cut_off: true, .. } => {
                refuse(format!("{} is cut off", clients[index].called()))
            }
            _ => Ok(()),
        }
    }

    /// When a client next acts without having got an answer.
    pub(crate) fn next_due(&self) -> Option<Mono> {
        let free = self.workers.iter().filter(|it| !it.is_frozen && !it.is_cut_off);
        free.filter_map(|worker| worker.job.as_ref()?.due()).min()
    }

    /// Lets the clients send what is due, and take their answers. Afterwards, nothing is due at the current time.
    pub(crate) fn pursue(&mut self, cluster: &mut Cluster, clients: &mut Clients) {
        for (index, worker) in self.workers.iter_mut().enumerate().filter(|it| !it.1.is_frozen) {
            let Some(job) = &mut worker.job else { continue };
            if !worker.is_cut_off && job.due().is_some_and(|due| due <= cluster.world.now()) {
                let node = clients.reach(index, cluster);
                job.send(cluster, node, self.ledger.as_mut());
            }
            job.receive(cluster, self.ledger.as_mut(), worker.is_cut_off);
        }
        cluster.setup.has_busy_keys = self.workers.iter().any(Worker::is_active);
    }

    /// Looks at the figures. Returns what is new about them.
    pub(crate) fn follow(&mut self, cluster: &Cluster) -> Option<Claim> {
        let jobs = self.workers.iter_mut().filter_map(|worker| worker.job.as_mut());
        jobs.for_each(|job| job.follow(&cluster.world));
        let tally = self.tallies(cluster).into_iter().min_by_key(Tally::holds)?;
        let turns = [
            !tally.holds(),
            matches!(tally, Tally::Lock { holders: 2.., .. }),
            matches!(tally, Tally::Lock { refused: 1.., .. }),
            self.have_finished(),
        ];
        let is_new = turns.iter().zip(self.told).any(|(now, before)| *now && !before);
        self.told.iter_mut().zip(turns).for_each(|(before, now)| *before |= now);
        is_new.then_some(Claim::Tally(tally))
    }

    /// Whether the client with this index pursues nothing, and can send a request.
    pub(crate) fn is_idle(&self, index: usize) -> bool {
        let worker = &self.workers[index];
        !(worker.is_active() || worker.is_frozen || worker.is_cut_off)
    }

    /// Whether no client has rounds left. Watchers never end, so they count only while they are alone.
    pub(crate) fn have_finished(&self) -> bool {
        let active = self.jobs().filter(|job| job.is_active());
        active.filter(|job| job.watcher().is_none() || self.ledger.is_none()).count() == 0
    }

    /// Whether the client with this index believes that it holds the lock.
    pub(crate) fn is_holder(&self, index: usize) -> bool {
        self.workers[index].job.as_ref().is_some_and(Job::holds_lock)
    }

    /// Whether the client with this index is frozen, and whether it is cut off.
    pub(crate) fn faults(&self, index: usize) -> (bool, bool) {
        (self.workers[index].is_frozen, self.workers[index].is_cut_off)
    }

    /// How many writes the client with this index has made under a lock, and how many were refused.
    pub(crate) fn guarded_writes(&self, index: usize) -> Option<(u32, u32)> {
        Some(self.workers[index].job.as_ref()?.locker()?.writes())
    }

    pub(crate) fn is_at_work(&self, index: usize) -> bool {
        self.workers[index].is_active()
    }

    /// What a client shows of its purpose, and a few words on what it is doing.
    pub(crate) fn receipt(&self, cluster: &Cluster, index: usize) -> Option<(Vec<Line>, String)> {
        let job = self.workers[index].job.as_ref()?;
        let is_shared = self.jobs().filter(|it| it.watcher().is_none()).count() > 1;
        Some((receipts::lines(job, self.ledger.as_ref(), cluster, is_shared), job.note()))
    }

    fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.workers.iter().filter_map(|worker| worker.job.as_ref())
    }
}
