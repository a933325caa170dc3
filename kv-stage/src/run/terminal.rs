//! The command line of the playground, which imitates the program `kv` on a simulated cluster.
//!
//! [`Terminal::enter`] queues a typed line, and the lines run one after the other. The caller gets the next command
//! from `take_next`, passes it to `start`, and then calls `follow` as simulated time passes, until the result is
//! printed.
//!
//! A wrong command is not refused. It is printed with its error, as in a real terminal, so that a replay shows it too.
//!
//! The real `kv` keeps what a client has seen in the file that `--context` names. Here, these *files* are in memory.
//! So are the *folders* of backups.

mod backup;
mod parse;
mod restore;
mod screen;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::model::version::Context;
use kv_sim::config::refuse;
use kv_sim::{
    Action, ActionRefused, Choices, OperationRecord, SCANNING_CLIENT, Scan, ScanRecord, Verb, World,
};

use self::backup::{Backup, BackupStep, Pages};
use self::parse::{BACKUP_HELP, KeyTask, ScanTask, Task, parse};
pub(crate) use self::parse::{COMMANDS, FLAGS, HELP, Invocation};
use self::restore::{Restore, RestoreStep, Writes};
use self::screen::Screen;
use super::answer_anomalies::is_read;
use super::cluster::Cluster;
use super::inventory::Inventory;
use super::members::Members;
use crate::scene::{Printed, State};
use crate::words::{count, name, shortened};

/// The most bytes of a line.
const LINE_MAX: usize = 4_096;
/// The most lines that wait to be carried out.
const WAITING_MAX: usize = 20;
/// The most files of `--context`.
const FILES_MAX: usize = 100;
/// The most folders with backups.
const FOLDERS_MAX: usize = 20;
/// The simulator's number for the client of the first file. All other kinds of clients have lower numbers.
const FIRST_FILE_CLIENT: u16 = 3_000;
/// For how many frames the page plays a request in slow motion, at most.
const SLOW_FRAMES_MAX: u32 = 300;
/// When a command gives up on a node that is silent, as the real one does.
const SILENCE_TIMEOUT: Micros = Micros::from_millis(8_000);

#[derive(Clone, Default)]
pub(crate) struct Terminal {
    screen: Screen,
    waiting: VecDeque<String>,
    running: Option<RunningCommand>,
    /// The files of `--context`, by their names.
    files: BTreeMap<String, ContextFile>,
    /// The complete backups, by the names of their folders.
    folders: BTreeMap<String, Pages>,
}

/// A command that waits for the cluster.
#[derive(Clone)]
struct RunningCommand {
    node: u16,
    /// When the command sent its latest request.
    sent: Mono,
    /// How many frames have passed since the command began.
    frames: u32,
    awaited: Awaited,
}

/// What a running command waits for.
#[derive(Clone)]
enum Awaited {
    /// The outcome of a put, get or delete with this number. `file` is the name given with `--context`.
    Operation { number: u64, file: Option<String> },
    /// The next page of a scan. `records` has the earlier pages.
    Page { task: ScanTask, scan: Scan, records: Vec<ScanRecord> },
    /// The end of a change of settings. The simulator keeps one growing list of the operator's errors, which had
    /// `errors_before` entries when the command began. An entry after those counts as this command's error.
    Settings { changed: Vec<Setting>, errors_before: usize },
    /// The next page of a backup, which goes into `folder` once it is complete.
    Backup { backup: Backup, folder: String },
    /// The answers to the latest writes of a restore.
    Restore(Restore),
}

/// What a file of `--context` holds.
#[derive(Clone)]
struct ContextFile {
    /// In `causal`, the simulator keeps the context for the client with this number.
    client: u16,
    /// In `eventual`, the context from the latest answer.
    eventual: Context,
}

impl Terminal {
    // The queue of typed lines.

    /// Queues a line that the reader has typed, without its first word `kv`.
    pub(crate) fn enter(&mut self, line: &str) -> Result<(), ActionRefused> {
        if line.len() > LINE_MAX {
            return refuse(format!("a command can have at most {LINE_MAX} bytes here"));
        }
        if self.waiting.len() == WAITING_MAX {
            return refuse("too many commands are waiting; let the cluster answer them first");
        }

        self.waiting.push_back(line.into());
        Ok(())
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &Printed> {
        self.screen.lines()
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.running.is_some() || !self.waiting.is_empty()
    }

    /// The read or write to show in slow motion. `None` once it has taken too long, or if another command waits.
    pub(crate) fn slow_operation<'a>(&self, world: &'a World) -> Option<&'a OperationRecord> {
        let running = self.running.as_ref()?;
        let Awaited::Operation { number, .. } = running.awaited else { return None };
        let deserves_slow_motion = self.waiting.is_empty() && running.frames < SLOW_FRAMES_MAX;
        if deserves_slow_motion { find_operation(world, number) } else { None }
    }

    pub(crate) fn count_frame(&mut self) {
        if let Some(running) = &mut self.running {
            running.frames += 1;
        }
    }

    /// Takes the next valid command from the queue, unless one is still running. Pass it to [`Self::start`]. Prints
    /// each line that it takes, and the error of each invalid one.
    pub(crate) fn take_next(&mut self, keyspace: Keyspace) -> Option<Invocation> {
        while self.running.is_none() {
            let line = self.waiting.pop_front()?;
            self.screen.echo(&line);
            match parse(&line, keyspace) {
                Ok(invocation) => return Some(invocation),
                Err(message) => self.screen.error(&message),
            }
        }
        None
    }

    // Running one command.

    /// Begins a command, or prints why that is impossible. Returns whether the command could begin.
    pub(crate) fn start(
        &mut self,
        invocation: Invocation,
        cluster: &mut Cluster,
        members: &mut Members,
    ) -> bool {
        match self.try_start(invocation, cluster, members) {
            Ok(()) => true,
            Err(ActionRefused(message)) => {
                self.screen.error(&message);
                false
            }
        }
    }

    /// Prints the result of the running command, if that has come, or lets it send its next request.
    pub(crate) fn follow(&mut self, cluster: &mut Cluster, inventory: &Inventory) {
        let Some(mut running) = self.running.take() else { return };
        let has_ended = match &mut running.awaited {
            Awaited::Operation { number, file } => {
                self.follow_operation(cluster, inventory, *number, file.as_deref())
            }
            Awaited::Page { .. } => self.follow_scan(&mut cluster.world, &mut running),
            Awaited::Settings { changed, errors_before } => {
                self.follow_settings(&cluster.world, running.node, changed, *errors_before)
            }
            Awaited::Backup { backup, folder } => {
                self.follow_backup(&mut cluster.world, backup, folder, &mut running.sent)
            }
            Awaited::Restore(restore) => {
                self.follow_restore(&mut cluster.world, restore, &mut running.sent)
            }
        };
        if has_ended {
            return;
        }

        // The simulator ends an operation by itself, after a time that depends on the settings. Other commands could
        // wait forever, so they give up after `SILENCE_TIMEOUT`.
        let ends_by_itself = matches!(running.awaited, Awaited::Operation { .. });
        if ends_by_itself || cluster.world.now() < running.sent + SILENCE_TIMEOUT {
            self.running = Some(running);
        } else if matches!(running.awaited, Awaited::Settings { .. }) {
            self.screen.remark("the change is not complete yet; kv status tells more".into());
        } else {
            let node_name = name(running.node);
            self.screen.error(&format!("{node_name} does not answer; choose another with --addr"));
        }
    }

    // Sending a command's first request.

    /// Sends the request of a command, and notes what to wait for. A command that needs no request prints its result.
    fn try_start(
        &mut self,
        invocation: Invocation,
        cluster: &mut Cluster,
        members: &mut Members,
    ) -> Result<(), ActionRefused> {
        let Invocation { node, task } = invocation;
        if matches!(task, Task::Help) {
            self.screen.output(HELP);
            self.screen.output(BACKUP_HELP);
            return Ok(());
        }

        // A request can wait for a frozen node to wake. The other commands need a node that is awake now.
        let can_wait = matches!(task, Task::Key(_) | Task::Scan(_));
        let node = choose_node(cluster, node, can_wait)?;

        let awaited = match task {
            Task::Key(task) => Some(self.send_operation(&mut cluster.world, node, task)?),
            Task::Scan(task) => {
                let prefix = task.prefix.clone().into();
                // A scan begins in the first part of the keyspace, before all keys.
                let scan = Scan { keyspace: task.keyspace, prefix, part: 0, key: "".into() };
                cluster.world.act(Action::Scan { node, scan: scan.clone() })?;
                Some(Awaited::Page { task, scan, records: Vec::new() })
            }
            Task::ChangeSettings(changes) => {
                let errors_before = cluster.world.operator_errors().len();
                let changed = changes.iter().map(|(setting, _)| *setting).collect();
                members.set(cluster, changes)?;
                Some(Awaited::Settings { changed, errors_before })
            }
            Task::Backup { folder } => {
                self.check_new_folder(&folder)?;
                let backup = Backup::begin(&mut cluster.world, node)?;
                Some(Awaited::Backup { backup, folder })
            }
            Task::Restore { folder } => {
                let writes = Writes::of(self.pages_in(&folder)?)?;
                Some(Awaited::Restore(Restore::new(node, writes)))
            }
            Task::ShowSettings(wanted) => {
                self.show_settings(&cluster.world, node, wanted);
                None
            }
            Task::Status => {
                self.screen.status(cluster, node);
                None
            }
            // Handled above, because it needs no node.
            Task::Help => None,
        };

        let sent = cluster.world.now();
        self.running = awaited.map(|awaited| RunningCommand { node, sent, frames: 0, awaited });
        Ok(())
    }

    /// Sends a read or a write, with the context of its file if it names one.
    fn send_operation(
        &mut self,
        world: &mut World,
        node: u16,
        task: KeyTask,
    ) -> Result<Awaited, ActionRefused> {
        let KeyTask { operation, quorum, file } = task;
        let mut choices = Choices { quorum, context: None };
        // Like the real commands, these carry a context of `causal` by themselves.
        let is_causal = operation.keyspace() == Keyspace::Causal;
        let mut client = is_causal.then_some(SCANNING_CLIENT);
        if let Some(name) = &file {
            let file = self.open_file(name)?;
            if is_causal {
                client = Some(file.client);
            } else if *operation.verb() != Verb::Get {
                // A write replaces only what the file has seen. With a new file, that is nothing.
                choices.context = Some(file.eventual.to_text());
            }
        }

        world.act(Action::ClientWith { client, node, operation, choices })?;
        // The action has just added its operation as the last one.
        let number = world.operations().last().map_or(0, |record| record.number);
        Ok(Awaited::Operation { number, file })
    }

    /// The context file with this name, which is created if necessary.
    fn open_file(&mut self, name: &str) -> Result<&ContextFile, ActionRefused> {
        let count = self.files.len();
        if count == FILES_MAX && !self.files.contains_key(name) {
            return refuse(format!(
                "there is room for {FILES_MAX} context files; use one of them again"
            ));
        }

        let file = self.files.entry(name.into()).or_insert_with(|| ContextFile {
            client: FIRST_FILE_CLIENT + count as u16,
            eventual: Context::default(),
        });
        Ok(file)
    }

    fn check_new_folder(&self, folder: &str) -> Result<(), ActionRefused> {
        if self.folders.contains_key(folder) {
            let folder = shortened(folder);
            return refuse(format!(
                "{folder} is not empty; nothing was changed. Choose a new folder"
            ));
        }
        if self.folders.len() == FOLDERS_MAX {
            return refuse(format!(
                "there is room for {FOLDERS_MAX} backups; start over to make more"
            ));
        }
        Ok(())
    }

    fn pages_in(&self, folder: &str) -> Result<&[Bytes], ActionRefused> {
        let Some(pages) = self.folders.get(folder) else {
            let folder = shortened(folder);
            return refuse(format!(
                "{folder} has no backup; nothing was restored. Make one with kv backup"
            ));
        };
        Ok(pages)
    }

    fn show_settings(&mut self, world: &World, node: u16, wanted: Option<Setting>) {
        let Some(running_node) = world.node(node) else { return };
        let is_wanted = |setting| wanted.is_none() || wanted == Some(setting);
        self.screen.settings(running_node.settings(), is_wanted);

        if let Some(setting) = wanted {
            self.screen.output(&format!("  {}", setting.spec().meaning));
        }
    }

    // Waiting for each kind of result.

    /// Prints the outcome of an operation if it has come, and updates its context file. Returns whether the command
    /// ended.
    fn follow_operation(
        &mut self,
        cluster: &Cluster,
        inventory: &Inventory,
        number: u64,
        file: Option<&str>,
    ) -> bool {
        let Some(record) = find_operation(&cluster.world, number) else {
            // The simulator keeps only its recent operations, and has forgotten this one.
            self.screen.error("no answer came; a write may have taken effect");
            return true;
        };
        let Some((_, outcome)) = &record.outcome else { return false };

        if let Ok(Reply::Eventual(reply)) = outcome
            && let EventualReply::Read { context, .. } | EventualReply::Written { context, .. } =
                reply
            && let Some(file) = file.and_then(|name| self.files.get_mut(name))
        {
            file.eventual = context.clone();
        }

        // Unlike the real `kv`, the playground knows the latest write of each key, and can point out a stale read.
        let is_stale = is_read(record) && inventory.is_missed_by(&cluster.world, record);
        self.screen.outcome(cluster, record, is_stale);
        true
    }

    /// Takes a page if it has come, and asks for the next or prints the result. Returns whether the command has ended.
    fn follow_scan(&mut self, world: &mut World, running: &mut RunningCommand) -> bool {
        let Awaited::Page { task, scan, records } = &mut running.awaited else { return true };
        let page = match world.scanned(scan) {
            None => return false,
            Some(Ok(page)) => page,
            Some(Err(error)) => {
                self.screen.error(&error.to_string());
                return true;
            }
        };

        let limit = task.limit.map_or(usize::MAX, |limit| limit as usize);
        records.extend(page.records);
        records.truncate(limit);

        if records.len() < limit
            && let Some(next) = page.next
        {
            *scan = next.clone();
            running.sent = world.now();
            return match world.act(Action::Scan { node: running.node, scan: next }) {
                Ok(()) => false,
                Err(ActionRefused(message)) => {
                    self.screen.error(&message);
                    true
                }
            };
        }

        self.screen.scanned(task, records);
        true
    }

    /// Prints the new settings once they are in force, or the error. Returns whether the command has ended.
    fn follow_settings(
        &mut self,
        world: &World,
        node: u16,
        changed: &[Setting],
        errors_before: usize,
    ) -> bool {
        if let Some(error) = world.operator_errors().get(errors_before) {
            self.screen.error(&error.to_string());
            return true;
        }
        if world.awaits_settings() {
            return false;
        }

        let Some(running_node) = world.node(node) else { return false };
        self.screen.settings(running_node.settings(), |setting| changed.contains(&setting));
        true
    }

    /// Lets a backup go on, and notes in `sent` when it sends a request. Returns whether the command has ended.
    fn follow_backup(
        &mut self,
        world: &mut World,
        backup: &mut Backup,
        folder: &str,
        sent: &mut Mono,
    ) -> bool {
        let saved = match backup.follow(world) {
            Ok(BackupStep::Waits) => return false,
            Ok(BackupStep::AskedForPage) => {
                *sent = world.now();
                return false;
            }
            Ok(BackupStep::Complete(pages)) => self.save(folder, pages),
            Err(refused) => Err(refused),
        };

        if let Err(ActionRefused(reason)) = saved {
            self.screen.error(&reason);
            self.screen.remark("no backup was made; it needs all members".into());
        }
        true
    }

    /// Checks a complete backup, and puts it into its folder.
    fn save(&mut self, folder: &str, pages: Pages) -> Result<(), ActionRefused> {
        let keys = count(Writes::of(&pages)?.keys(), "key");
        self.screen.remark(format!("saved {keys} in {}", shortened(folder)));
        self.folders.insert(folder.into(), pages);
        Ok(())
    }

    /// Like [`Self::follow_backup`], for a restore.
    fn follow_restore(
        &mut self,
        world: &mut World,
        restore: &mut Restore,
        sent: &mut Mono,
    ) -> bool {
        match restore.follow(world) {
            Ok(RestoreStep::Waits) => false,
            Ok(RestoreStep::SentRound) => {
                *sent = world.now();
                false
            }
            Ok(RestoreStep::Complete { keys }) => {
                self.screen.remark(format!("restored {}", count(keys, "key")));
                true
            }
            Err(ActionRefused(reason)) => {
                self.screen.error(&reason);
                self.screen
                    .remark("other keys may have been restored; run kv restore again".into());
                true
            }
        }
    }
}

/// Checks the words after `kv` without running them. They pass if they are a command in at least one keyspace.
pub(crate) fn check_spelling(line: &str) -> Result<(), ActionRefused> {
    let Err(mistake) = parse(line, Keyspace::Eventual) else { return Ok(()) };

    // `causal` has no option that `eventual` lacks.
    if parse(line, Keyspace::Strong).is_ok() { Ok(()) } else { refuse(mistake) }
}

fn find_operation(world: &World, number: u64) -> Option<&OperationRecord> {
    // The world forgets old operations, so the first one that it finds may be a later one.
    let record = world.operations_since(number).next()?;
    if record.number == number { Some(record) } else { None }
}

/// The first node that is awake and has joined the cluster. Only a member has a layout.
fn first_member(cluster: &Cluster) -> Result<u16, ActionRefused> {
    for node in cluster.awake() {
        if let Some(running_node) = cluster.world.node(node)
            && running_node.layout().is_some()
        {
            return Ok(node);
        }
    }
    refuse("no server is running; click one to start it")
}

/// The node of `--addr`, or else the first member that runs. Only a command that `can_wait` may ask a frozen one.
fn choose_node(
    cluster: &Cluster,
    named: Option<u16>,
    can_wait: bool,
) -> Result<u16, ActionRefused> {
    let Some(node) = named else { return first_member(cluster) };

    if node >= cluster.world.nodes() {
        return refuse(format!("there is no server {}", name(node)));
    }
    match cluster.state(node) {
        State::Up => Ok(node),
        State::Frozen if can_wait => Ok(node),
        _ => refuse(format!(
            "{} is not running; nothing was sent. Choose another with --addr",
            name(node)
        )),
    }
}
