//! Checks whether an action is possible, and carries it out.
//!
//! An action is anything that can be done to a simulation: by a person, a script or the *nemesis*, which injects random
//! faults. `World::act` first calls `check_action`, and then `perform`.
//!
//! Most actions are faults, which go to the *testbed*: the simulated machines and their network. The testbed reports
//! what the nodes do to the *listeners*, which are the simulated clients and the checks. The other actions mostly
//! become a `Submission`: a request to a node, together with its purpose.

use kv_core::io::Input;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::ring::sharding::ShardingChange;
use kv_core::model::time::Micros;
use kv_core::shell::admission::Client;
use kv_core::storage::StoreOptions;

use crate::clients::history::Exchange;
use crate::clients::requests::{Purpose, Submission};
use crate::clients::{application, scan_pages};
use crate::testbed::action::{Action, Choices, ClientOperation, Scan};
use crate::testbed::config::{ActionRefused, refuse};
use crate::world::{World, refusals};

/// The smallest memtable, in bytes. A smaller one would be full after every write.
const MEMTABLE_BYTES_MIN: u64 = 256;

impl World {
    /// Checks whether an action is possible now.
    ///
    /// # Errors
    ///
    /// If its values are invalid, or the state of the cluster rules it out.
    pub fn check_action(&self, action: &Action) -> Result<(), ActionRefused> {
        refusals::check(self, action)?;

        // An arrangement gives a new cluster the layout of a real one. Only this action needs further checks.
        let Action::Arrange(arrangement) = action else { return Ok(()) };
        let has_run_begun = !self.actions().is_empty() || self.operations().next().is_some();
        if has_run_begun {
            return refuse("arrange must come before all other actions and requests");
        }
        // Only an attempt shows whether an arrangement works, so it is tried on a copy.
        self.testbed.clone().arrange(arrangement, &mut self.listeners.clone())
    }

    /// Carries out an action that has passed [`Self::check_action`].
    pub(super) fn perform(&mut self, action: Action) {
        let Self { testbed, listeners, .. } = self;
        let now = testbed.now();
        match action {
            // Machines and their processes.
            Action::Add => testbed.add_machine(listeners),
            Action::Stop { node } => testbed.deliver(node, Input::Stopping, listeners),
            Action::Crash { node } => testbed.crash(node, listeners),
            Action::Kill { node } => testbed.kill(node, listeners),
            Action::Restart { node } => testbed.start(node, listeners),
            Action::Pause { node } => testbed.pause(node),
            Action::Resume { node } => testbed.resume(node, listeners),

            // The network.
            Action::Bandwidth { per_second, queue } => {
                testbed.links_mut().limit_bandwidth(per_second, queue)
            }
            Action::Cut { from, to } => testbed.links_mut().cut(now, from, to),
            Action::RefuseDial { node, other } => testbed.refuse_dial(node, other, listeners),
            Action::Silence { from, to } => testbed.silence(from, to),
            Action::Reconnect { from, to } => testbed.reconnect(from, to),
            Action::Partition { groups } => testbed.partition(groups),
            Action::Heal => testbed.heal(),
            Action::Network(network) => testbed.links_mut().config = network,
            Action::Link { from, to, own } => testbed.links_mut().set_link_config(from, to, own),
            Action::Lose { message } => testbed.links_mut().lose(message),
            Action::Delay { message, by } => testbed.reschedule(message, |arrives| arrives + by),
            Action::Reschedule { message, after } => {
                // Like every effect, the arrival takes at least a microsecond.
                testbed.reschedule(message, |_| now + after.max(Micros(1)));
            }

            // Disks.
            Action::Wipe { node } => self.wipe(node),
            Action::Fill { .. }
            | Action::Exhaust { .. }
            | Action::Free { .. }
            | Action::Slow { .. }
            | Action::Flip { .. }
            | Action::TakeImage { .. }
            | Action::Revert { .. }
            | Action::Shorten { .. }
            | Action::Spoil { .. }
            | Action::FailSync { .. }
            | Action::Memtable { .. }
            | Action::FailWrite { .. }
            | Action::Misread { .. } => self.change_disk(&action),

            // Clocks and timers.
            Action::Drift { node, ppm } => testbed.drift(node, ppm),
            Action::TimeOut { node, group } => {
                testbed.deliver(node, Input::ElectionTimeout(group), listeners)
            }
            Action::Jump { node, by } => testbed.machine_mut(node).clocks.jump(by),

            // Requests of an operator. `by` is the node that is asked.
            Action::Set { node, changes } => {
                self.ask(Submission::set(node, Purpose::Settings, changes))
            }
            Action::Reshard { node, shards } => {
                self.ask_causal(node, CausalRequest::Reshard(shards))
            }
            Action::AddReplica { node, by, shard } => self.add_replica(node, by, shard),
            Action::Remove { node, by, force } => self.remove(node, by, force),

            // Single requests of clients.
            Action::Client { client, node, operation } => {
                self.send_operation(client, node, operation, &Choices::default())
            }
            Action::ClientWith { client, node, operation, choices } => {
                self.send_operation(client, node, operation, &choices)
            }
            Action::Scan { node, scan } => self.ask_for_page(node, scan),
            Action::Ask { node, request } => self.ask_for_application(node, *request),

            // The load that simulated clients create by themselves.
            Action::Workload(workload) => listeners.clients.set_workload(testbed, workload),
            Action::CausalShare(share) => listeners.clients.set_causal_share(share),
            Action::MixedClients(on) => listeners.clients.switch_mixed(testbed, on),
            Action::Mix(mix) => listeners.clients.set_mix(mix),

            // The conditions of the whole run.
            Action::Vary => testbed.vary(listeners),
            Action::Arrange(ref arrangement) => {
                testbed.arrange(arrangement, listeners).expect("it has worked on a copy")
            }
            Action::LowerLimits(divisor) => testbed.lower_limits(divisor, listeners),
            Action::Memory { mib } => testbed.limit_memory(mib, listeners),
            Action::Bugs(bugs) => self.bugs = bugs,
            Action::WorstCrashes => testbed.worsen_crashes(),
        }
    }

    /// Carries out an action that affects a node's disk.
    fn change_disk(&mut self, action: &Action) {
        let Self { testbed, listeners, .. } = self;
        match *action {
            Action::Fill { node, free } => {
                let disk = &mut testbed.machine_mut(node).disk;
                disk.limit(Some(disk.used().saturating_add(free)));
            }
            Action::Exhaust { node } => testbed.machine_mut(node).disk.exhaust(),
            Action::Free { node } => testbed.machine_mut(node).disk.clear_faults(),
            Action::Slow { node, wait } => testbed.machine_mut(node).disk_delay = wait,
            Action::Flip { node, file, offset, bit } => {
                // `check_action` has verified that the file is long enough.
                drop(testbed.machine_mut(node).disk.flip(file, offset, bit));
            }
            Action::TakeImage { node } => testbed.machine_mut(node).take_image(),
            Action::Revert { node, file } => testbed.revert(node, file, listeners),
            Action::Shorten { node, file, offset, zeros } => {
                testbed.lose_file_end(node, file, offset, zeros, listeners)
            }
            Action::FailSync { node } => testbed.machine_mut(node).disk.fail_next_sync(),
            Action::Memtable { node, bytes } => {
                // A larger memtable than the default would outgrow the disk's reserve.
                let bytes = bytes.clamp(MEMTABLE_BYTES_MIN, StoreOptions::SIMULATED.memtable_bytes);
                testbed.machine_mut(node).storage.memtable_bytes = bytes;
            }
            Action::Misread { node } => testbed.machine_mut(node).disk.misread_next_table(),
            Action::FailWrite { node } => testbed.machine_mut(node).disk.fail_next_write(),
            // A bad sector in the log or the manifest takes back synced writes, so the node also loses power.
            Action::Spoil { node, file, offset, how } if action.rolls_back() => {
                testbed.lose_data(node, listeners, |machine| machine.disk.spoil(file, offset, how));
            }
            // With a bad sector in a table, the node keeps running.
            Action::Spoil { node, file, offset, how } => {
                testbed.machine_mut(node).disk.spoil(file, offset, how)
            }
            // `perform` passes no other action to this function.
            _ => {}
        }
    }

    fn wipe(&mut self, node: u16) {
        self.testbed.wipe(node, &mut self.listeners);
        self.listeners.clients.note_wipe(&self.testbed, node);
    }

    fn send_operation(
        &mut self,
        client: Option<u16>,
        node: u16,
        operation: ClientOperation,
        choices: &Choices,
    ) {
        if client == Some(scan_pages::SCANNING_CLIENT) {
            self.direct_commands_to(node);
        }

        let waiting_client = None;
        if let Some(submission) =
            self.prepare_operation(client, waiting_client, node, operation, choices)
        {
            self.ask(submission);
        }
    }

    /// Lets the commands of the playground follow the cluster of the node that they are about to ask.
    fn direct_commands_to(&mut self, node: u16) {
        let layout = self.node(node).and_then(|running| running.layout());
        if let Some(cluster) = layout.map(|layout| layout.cluster) {
            self.listeners.clients.operations_mut().direct_commands_to(cluster);
        }
    }

    /// Asks a node for the next page of a scan.
    fn ask_for_page(&mut self, node: u16, scan: Scan) {
        self.direct_commands_to(node);
        let context = self.causal_context(scan_pages::SCANNING_CLIENT).cloned().unwrap_or_default();
        let request = scan_pages::request(scan, context);
        let exchange = Exchange::new(scan_pages::KIND, node, request, self.now());
        let waiting_client = None;
        let submission = self.listeners.clients.exchange(waiting_client, exchange);
        let retry_as = None;
        self.ask_or_fail(retry_as, submission);
    }

    /// Sends the request of an application that runs on the simulated cluster.
    fn ask_for_application(&mut self, node: u16, request: Request) {
        // A watcher decides by itself when to ask again.
        let retry_as = if application::is_of_watcher(&request) { None } else { Some(Client::Own) };
        let submission =
            self.listeners.clients.begin_for_application(self.testbed.now(), node, request);
        self.ask_or_fail(retry_as, submission);
    }

    /// Sends a request if its node is up. Otherwise, the request fails at once. With `retry_as`, the request is sent as
    /// a server sends it for that client, and so is repeated while the cluster is unavailable.
    fn ask_or_fail(&mut self, retry_as: Option<Client>, submission: Submission) {
        let clients = &mut self.listeners.clients;
        if let Some(submission) = clients.unless_down(&mut self.testbed, submission) {
            self.ask_as(retry_as, submission);
        }
    }

    fn add_replica(&mut self, node: u16, by: u16, shard: u32) {
        let change = ShardingChange::AddReplica { shard, node: self.node_id(node) };
        self.ask_causal(by, CausalRequest::Change(change));
    }

    fn remove(&mut self, node: u16, by: u16, force: bool) {
        // A forced removal gives up the node's data, so the checks must treat it like a lost disk.
        if force {
            self.listeners.clients.note_disk_loss(&self.testbed, node);
        }
        let request =
            Request::Admin(AdminRequest::RemoveMember { node: self.node_id(node), force });
        self.ask(Submission { node: by, purpose: Purpose::Removal { node, force }, request });
    }

    /// Asks for a change of the causal shards. Its answer is recorded like that of a change of settings.
    fn ask_causal(&mut self, node: u16, request: CausalRequest) {
        let request = Request::Causal { request, timeout: None };
        self.ask(Submission { node, purpose: Purpose::Settings, request });
    }
}
