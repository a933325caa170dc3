//! Lets the clients on the web page run small applications, to show what a consistency model means for real programs.
//!
//! Such an application is a client's *purpose*: counting, filling a cart, moving money, using a lock, or watching a
//! key. A script or the reader starts it with an [`Order`] such as `Ann: count 20`. The client then works on a [`Job`],
//! in rounds, and sends ordinary requests in simulated time. It can also be frozen or cut off.
//!
//! All clients but watchers share one purpose, and record their acknowledged writes in one [`Ledger`]. [`figures`]
//! compares the ledger with what the nodes hold. The result is a [`Tally`], such as "28 of 40 saved items". A `Claim`
//! is a statement that the page prints, such as "Ann froze".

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
pub(crate) use self::lock::GuardedWrites;
pub(crate) use self::order::Order;
use self::order::Purpose;
use super::clients::{CLIENTS_MAX, Clients};
use super::cluster::Cluster;
use crate::claim::{Claim, Tally};
use crate::scene::Line;

/// The jobs of the named clients. Each client has the same index here as in [`Clients`].
#[derive(Clone, Default)]
pub(crate) struct Purposes {
    workers: [Worker; CLIENTS_MAX],
    /// The ledger of the purpose that the clients share. Watchers need none.
    ledger: Option<Ledger>,
    /// What has been reported since the latest order to start.
    reported: Milestones,
}

/// The developments for which the page shows a sentence, each only once.
#[derive(Clone, Copy, Default, PartialEq)]
struct Milestones {
    /// A tally has shown harm, such as a lost item.
    has_failed: bool,
    /// Two clients have believed at once that they hold the lock.
    has_two_holders: bool,
    /// The write of a former holder of the lock was refused.
    has_refusal: bool,
    has_finished: bool,
}

/// The faults that the reader can inject into a client.
#[derive(Clone, Copy)]
pub(crate) struct ClientFaults {
    pub(crate) is_frozen: bool,
    pub(crate) is_cut_off: bool,
}

/// A client with its faults, and its job if it has one.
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
    // Orders from the script or the reader.

    /// Carries out an order for a client.
    pub(crate) fn order(
        &mut self,
        cluster: &Cluster,
        clients: &mut Clients,
        client: &str,
        order: Order,
    ) -> Result<Option<Claim>, ActionRefused> {
        let index = clients.index_of(client)?;
        let worker = &mut self.workers[index];

        match order {
            Order::Start { purpose, rounds } => {
                self.start(cluster, index, client, purpose, rounds)?;
                // The client gives up any request that it was waiting for, and its screen is cleared.
                clients.forget_request(index);
                Ok(None)
            }
            Order::Stop => {
                if let Some(job) = &mut worker.job {
                    job.stop();
                }
                Ok(None)
            }
            Order::Freeze | Order::Wake => {
                worker.is_frozen = matches!(order, Order::Freeze);
                Ok(Some(Claim::ClientFrozen(client.into(), worker.is_frozen)))
            }
            Order::Cut | Order::Reconnect => {
                worker.is_cut_off = matches!(order, Order::Cut);
                Ok(Some(Claim::ClientCut(client.into(), worker.is_cut_off)))
            }
        }
    }

    /// Gives a client a new job. If the purpose and the keys stay the same, the results so far are kept.
    fn start(
        &mut self,
        cluster: &Cluster,
        index: usize,
        client: &str,
        purpose: Purpose,
        rounds: u32,
    ) -> Result<(), ActionRefused> {
        // A purpose works on the keys that the page shows. A lock, for example, needs two, and they must be strong.
        let shows_enough_keys = cluster.setup.keys.len() >= purpose.key_count();
        let shows_suitable_keyspace =
            cluster.setup.keyspace == Keyspace::Strong || !purpose.needs_strong_keys();
        if !shows_enough_keys || !shows_suitable_keyspace {
            let command = purpose.command_to_show_keys();
            return refuse(format!("this needs other keys; try `{command}` first"));
        }

        // Another purpose, or other keys, need a new ledger. That ends all jobs that used the old one.
        let is_continued =
            self.ledger.as_ref().is_some_and(|ledger| ledger.is_for(purpose, cluster));
        if purpose != Purpose::Watch && !is_continued {
            self.ledger = Some(Ledger::open(purpose, cluster));
            for worker in &mut self.workers {
                if worker.job.as_ref().is_some_and(Job::uses_ledger) {
                    worker.job = None;
                }
            }
        }

        let mut job = Job::new(cluster, index, client, purpose, rounds);
        if is_continued && let Some(earlier) = self.workers[index].job.take() {
            job.keep_results_of(earlier);
        }
        self.workers[index].job = Some(job);
        self.reported = Milestones::default();
        Ok(())
    }

    /// Forgets the ledger and all jobs, unless a client is still at work.
    pub(crate) fn forget_ended(&mut self) {
        if !self.workers.iter().any(Worker::is_active) {
            self.ledger = None;
            for worker in &mut self.workers {
                worker.job = None;
            }
        }
    }

    /// Fails if a client is frozen or cut off, and so cannot send a request that the reader or the script gives it.
    pub(crate) fn check_can_send(
        &self,
        clients: &Clients,
        client: &str,
    ) -> Result<(), ActionRefused> {
        let Ok(index) = clients.index_of(client) else { return Ok(()) };
        let worker = &self.workers[index];

        if worker.is_frozen {
            refuse(format!("{} is frozen", clients[index].name_in_sentence()))
        } else if worker.is_cut_off {
            refuse(format!("{} is cut off", clients[index].name_in_sentence()))
        } else {
            Ok(())
        }
    }

    // Running the jobs as simulated time passes.

    /// The earliest time at which a client ends a pause, and sends a request.
    pub(crate) fn next_due(&self) -> Option<Mono> {
        let able_to_send =
            self.workers.iter().filter(|worker| !worker.is_frozen && !worker.is_cut_off);
        able_to_send.filter_map(|worker| worker.job.as_ref()?.due()).min()
    }

    /// Lets the clients send what is due, and take their answers. Afterwards, nothing is due at the current time.
    pub(crate) fn run_jobs(&mut self, cluster: &mut Cluster, clients: &mut Clients) {
        for (index, worker) in self.workers.iter_mut().enumerate() {
            if worker.is_frozen {
                continue;
            }
            let Some(job) = &mut worker.job else { continue };

            if !worker.is_cut_off && job.due().is_some_and(|due| due <= cluster.world.now()) {
                let node = clients.choose_node(index, cluster);
                job.send(cluster, node, self.ledger.as_mut());
            }
            job.receive(cluster, self.ledger.as_mut(), worker.is_cut_off);
        }

        // The page normally plays each message about a shown key in slow motion, so that eyes can follow it. A job
        // sends such messages all the time, so this flag switches slow motion off while any job runs.
        cluster.setup.has_running_jobs = self.workers.iter().any(Worker::is_active);
    }

    /// Checks whether the jobs have reached a new milestone. If so, returns the tally for the page to report. Called
    /// after each frame.
    pub(crate) fn report_milestone(&mut self, cluster: &Cluster) -> Option<Claim> {
        // A watcher's tally compares what it has seen with what was written, so bring the latter up to date.
        for job in self.workers.iter_mut().filter_map(|worker| worker.job.as_mut()) {
            job.note_watched_writes(&cluster.world);
        }

        let tally = self.worst_tally(cluster)?;

        let before = self.reported;
        self.reported.has_failed |= !tally.is_intact();
        self.reported.has_two_holders |= matches!(tally, Tally::Lock { holders: 2.., .. });
        self.reported.has_refusal |= matches!(tally, Tally::Lock { refused: 1.., .. });
        self.reported.has_finished |= self.have_finished();

        if self.reported == before { None } else { Some(Claim::Tally(tally)) }
    }

    // Queries for scripts and for drawing.

    /// Whether the client with this index can send a request: it has no active job, and is neither frozen nor cut off.
    pub(crate) fn is_idle(&self, index: usize) -> bool {
        let worker = &self.workers[index];
        !(worker.is_active() || worker.is_frozen || worker.is_cut_off)
    }

    /// Whether the clients that share a purpose have no rounds left. Watchers only look on, so nobody waits for them,
    /// unless there is no shared purpose.
    pub(crate) fn have_finished(&self) -> bool {
        let mut active_jobs = self.jobs().filter(|job| job.is_active());
        let has_shared_purpose = self.ledger.is_some();
        if has_shared_purpose {
            !active_jobs.any(Job::uses_ledger)
        } else {
            active_jobs.next().is_none()
        }
    }

    /// Whether the client with this index believes that it holds the lock.
    pub(crate) fn is_holder(&self, index: usize) -> bool {
        self.workers[index].job.as_ref().is_some_and(Job::holds_lock)
    }

    pub(crate) fn faults(&self, index: usize) -> ClientFaults {
        let Worker { is_frozen, is_cut_off, .. } = self.workers[index];
        ClientFaults { is_frozen, is_cut_off }
    }

    /// The writes that the client with this index has made under a lock. `None` if it has another purpose.
    pub(crate) fn guarded_writes(&self, index: usize) -> Option<GuardedWrites> {
        let job = self.workers[index].job.as_ref()?;
        Some(job.locker()?.writes())
    }

    /// Whether the client with this index has an active job, even if it is frozen or cut off.
    pub(crate) fn is_at_work(&self, index: usize) -> bool {
        self.workers[index].is_active()
    }

    /// The lines on a client's screen, and a few words on what the client is doing. `None` if it has no job.
    pub(crate) fn receipt(&self, cluster: &Cluster, index: usize) -> Option<(Vec<Line>, String)> {
        let job = self.workers[index].job.as_ref()?;
        let is_ledger_shared = self.jobs().filter(|job| job.uses_ledger()).count() > 1;
        let lines = receipts::lines(job, self.ledger.as_ref(), cluster, is_ledger_shared);
        Some((lines, job.status_text()))
    }

    fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.workers.iter().filter_map(|worker| worker.job.as_ref())
    }
}
