//! Carries out a plan on real nodes, compares each step with the model, and keeps a transcript.

use std::thread;
use std::time::{Duration, Instant};

use kv_tests::{Execute, Ran};

use super::folder::{Content, EXPORT, Folder};
use super::model::{Ending, Model};
use super::nodes::Nodes;
use super::report::{Report, UNAVAILABLE};
use super::steps::{
    Action, Address, Command, End, Fault, FaultKind, Flag, Founding, MEMBERS, Plan, Step,
};
use super::store::{Space, Store};

/// How often in a row a command may give up without an excuse. Any election can leave one outcome unknown.
const ATTEMPTS: usize = 3;

/// How long a command waits for a silent node. A slow machine cannot make it call a cluster unavailable any sooner.
const PATIENCE: Duration = Duration::from_secs(8);

pub(super) struct Failure {
    /// The plan up to the step that has failed.
    pub(super) plan: Plan,
    pub(super) transcript: String,
    pub(super) reason: String,
}

#[expect(clippy::print_stdout, reason = "this shows the commands of a run")]
pub(super) fn carry_out(plan: &Plan) -> Result<(), Failure> {
    let mut run = Run::begin(plan.founding);
    for (index, step) in plan.steps.iter().enumerate() {
        if let Err(reason) = run.step(step) {
            let plan = Plan { founding: plan.founding, steps: plan.steps[..=index].to_vec() };
            return Err(Failure { plan, transcript: run.transcript.clone(), reason });
        }
    }
    if std::env::var_os("TRACE").is_some() {
        println!("{}", run.transcript);
    }
    Ok(())
}

#[derive(PartialEq)]
enum Attempt {
    Final,
    /// The command has given up for a reason that may pass.
    MustBeRepeated,
}

struct Run {
    nodes: Nodes,
    folder: Folder,
    model: Model,
    /// The commands for a shell, with faults and results as comments.
    transcript: String,
}

impl Run {
    fn begin(founding: Founding) -> Self {
        let nodes = Nodes::start(founding);
        let (folder, files) = Folder::prepare(&nodes);
        let model = Model::new(Store::with(nodes.contents().unwrap()), files);

        let options = match founding {
            Founding::Listed => "n1, n2 and n3 have --cluster",
            Founding::Joined => "n2 and n3 have --join $n1",
        };
        let transcript = format!("# {options}; the first files are those of Folder::prepare\n");
        Self { nodes, folder, model, transcript }
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        let Step { command, mut fault } = self.within_promises(step.clone());
        self.recover_for(&command, fault);

        let mut attempts = 1;
        while self.attempt(&command, fault.take())? == Attempt::MustBeRepeated {
            if attempts == ATTEMPTS {
                return Err("it keeps giving up, although one of its nodes is ready".into());
            }
            attempts += 1;
        }

        // A context file is another client. Once the user has read its write, no node may hide that from the user.
        if let (Some(key), Some(_)) = (command.action.key(), command.causal_context()) {
            let command = Command {
                action: Action::Get { key },
                flags: Vec::new(),
                addresses: Address::members(),
                ..command
            };
            return self.step(&Step { command, fault: None });
        }
        Ok(())
    }

    /// Changes a step where the manual promises nothing for it, or only a long wait.
    fn within_promises(&self, mut step: Step) -> Step {
        let Some(fault) = &mut step.fault else { return step };
        let command = &mut step.command;

        // A node that returns may lack the writes that a context file has not seen.
        if let (Action::Get { .. } | Action::Scan { .. }, Some(file)) =
            (&command.action, command.causal_context())
        {
            command.flags.retain(|flag| *flag != Flag::Context(file));
        }

        match fault.kind {
            FaultKind::Down(end) if command.needs_all_members() => {
                fault.kind = FaultKind::Restart(end)
            }
            // If other disks are slow, `causal` confirms a write that only one has. That disk must return.
            FaultKind::Down(_) | FaultKind::Empty
                if command.space() == Space::Causal || command.is_bulk_write() =>
            {
                fault.delay_ms = None;
            }
            _ => {}
        }
        step
    }

    /// Ends the last fault if the next one, or the command, needs all members.
    fn recover_for(&mut self, command: &Command, fault: Option<Fault>) {
        match fault {
            Some(fault) if fault.kind == FaultKind::Alone && self.nodes.down == [fault.node] => {}
            Some(_) => {
                self.restart_all();
                self.nodes.wait_recovered();
            }
            None if command.needs_all_members() => self.restart_all(),
            None => {}
        }
    }

    /// Runs a command once, and compares all that it says and does with the model.
    fn attempt(&mut self, command: &Command, fault: Option<Fault>) -> Result<Attempt, String> {
        self.write_files(command);
        let revision = self.revision_for(command);
        if let Some(fault) = fault.filter(|fault| fault.delay_ms.is_none()) {
            self.inflict(fault);
        }

        let steady = self.steady_members(fault);
        let can_be_served = steady.iter().any(|member| command.addresses.contains(member));
        let mut command = command.clone();
        if !can_be_served {
            // A command that reaches only the other cluster cannot know that it is the wrong one.
            command.replace_address(Address::Other, Address::Dead);
        }

        let files_before = self.folder.snapshot();
        let begin = Instant::now();
        let ran = self.execute(&command, revision, fault);
        let was_hasty = begin.elapsed() < PATIENCE;
        if fault.is_some_and(|fault| fault.kind == FaultKind::Alone) {
            self.restart_all();
        }

        let report = Report::read(&ran)?;
        let ending = self.model.learn(&command, &report, fault.is_some())?;
        self.folder.check(&files_before, ending.written_file())?;
        if command.addresses.contains(&Address::Other) {
            self.nodes.check_other_cluster()?;
        }
        self.model.store.check(&self.nodes.contents()?, |_| true)?;
        if let Action::Export { .. } = command.action {
            self.folder.write(EXPORT, &ran.out);
            self.model.learn_export(command.space(), &report)?;
        }

        // The only copy of a causal write may be on the member that is missing.
        let needs_all =
            command.needs_all_members() || report.error["code"] == "dependencies_missing";
        let may_give_up =
            !can_be_served || command.is_hurried() || (needs_all && steady.len() < MEMBERS);
        if ending != Ending::GaveUp || may_give_up {
            Ok(Attempt::Final)
        } else if report.code == UNAVAILABLE && was_hasty {
            Err("it gives up, although one of its nodes is ready".into())
        } else {
            Ok(Attempt::MustBeRepeated)
        }
    }

    /// The revision that the user would look up for `--if-match`.
    fn revision_for(&self, command: &Command) -> Option<u64> {
        let key =
            command.action.key().filter(|_| command.has(Flag::IfMatch { is_current: true }))?;
        self.nodes.revision(key)
    }

    /// The members that are ready now, and that this fault leaves alone and with a majority.
    fn steady_members(&self, fault: Option<Fault>) -> Vec<Address> {
        let mut ready = self.nodes.ready();
        match fault {
            Some(Fault { kind: FaultKind::Alone, .. }) => ready.clear(),
            Some(Fault { node, .. }) => ready.retain(|member| *member != node),
            None => {}
        }
        ready.into_iter().map(Address::Member).collect()
    }

    fn inflict(&mut self, fault: Fault) {
        match fault.kind {
            FaultKind::Down(end) => self.end(fault.node, end),
            FaultKind::Restart(end) => {
                self.end(fault.node, end);
                self.restart_all();
            }
            FaultKind::Empty => {
                self.end(fault.node, End::Kill);
                self.note(&format!("# remove the folder of n{}", fault.node + 1));
                self.nodes.remove_folder(fault.node);
                self.restart_all();
            }
            FaultKind::Alone => {
                for node in (0..MEMBERS).filter(|node| *node != fault.node) {
                    self.end(node, End::Kill);
                }
                if self.nodes.down.contains(&fault.node) {
                    self.restart(fault.node);
                }
            }
        }
    }

    fn end(&mut self, node: usize, end: End) {
        let verb = if end == End::Stop { "stop" } else { "kill" };
        self.note(&format!("# {verb} n{}", node + 1));
        self.nodes.end(node, end);
    }

    /// Returns as soon as the node listens, so that the next command meets it while it recovers.
    fn restart(&mut self, node: usize) {
        self.note(&format!("# start n{}", node + 1));
        self.nodes.restart(node);
        self.nodes.wait_listening(node);
    }

    fn restart_all(&mut self) {
        for node in self.nodes.down.clone() {
            self.restart(node);
        }
    }

    /// Writes what the user or the shell would write before the command starts.
    fn write_files(&mut self, command: &Command) {
        if let Action::Export { .. } = command.action {
            self.folder.write(EXPORT, "");
            self.model.files.insert(EXPORT, Content::Empty);
        }
        if let Some(input) = command.input()
            && let Some(draft) = &input.draft
        {
            let text = draft.to_text();
            let mark =
                if draft.has_byte_order_mark { "  # begins with a byte order mark" } else { "" };
            self.note(&format!("cat > {} <<'END'{mark}\n{text}END", input.file));
            self.folder.write(input.file, text);
            self.model.files.insert(input.file, draft.content());
        }
    }

    /// Runs a command, and meanwhile inflicts the fault if it has a delay.
    fn execute(&mut self, command: &Command, revision: Option<u64>, fault: Option<Fault>) -> Ran {
        let arguments = command.arguments(&self.model.lease, revision);
        self.note(&typed(command, &arguments));

        let addresses: Vec<_> =
            command.addresses.iter().map(|address| self.nodes.address(*address)).collect();
        let mut process = kv_tests::command(&arguments);
        self.folder.enter(&mut process).args(["--addr", &addresses.join(",")]);
        let pipe = command.input().filter(|input| input.is_piped);
        let input = pipe.map(|input| self.folder.read(input.file)).unwrap_or_default();

        let running = thread::spawn(move || process.run_with(&input));
        if let Some(fault) = fault
            && let Some(delay_ms) = fault.delay_ms
        {
            thread::sleep(Duration::from_millis(delay_ms));
            self.note(&format!("# {delay_ms} ms after its start:"));
            self.inflict(fault);
        }
        let ran = running.join().unwrap();

        for line in ran.out.lines().chain(ran.err.lines()) {
            self.note(&format!("#   {line:.400}"));
        }
        ran
    }

    fn note(&mut self, line: &str) {
        self.transcript += line;
        self.transcript.push('\n');
    }
}

impl Drop for Run {
    #[expect(clippy::print_stdout, reason = "this shows the commands of a run")]
    fn drop(&mut self) {
        // A wait has run out, which leaves no `Failure`.
        if thread::panicking() {
            println!("{}", self.transcript);
        }
    }
}

/// A command as a person would type it.
fn typed(command: &Command, arguments: &[String]) -> String {
    let arguments = shlex::try_join(arguments.iter().map(String::as_str)).unwrap();
    let addresses: Vec<_> = command.addresses.iter().map(|address| address.variable()).collect();
    let line = format!("kv {arguments} --addr {}", addresses.join(","));

    match &command.action {
        Action::Export { .. } => format!("{line} > {EXPORT}"),
        Action::Import(input) | Action::Txn(input) if input.is_piped => {
            format!("cat {} | {line}", input.file)
        }
        _ => line,
    }
}
