//! The simulator of kv-core, for the browser.
//!
//! [`Sim`] wraps a [`Timeline`] of a simulated cluster and the verdicts of the checkers in an interface for
//! JavaScript: plain objects in, plain objects and one packed buffer per [`frame`] out. [`search::Search`]
//! looks for runs that break a guarantee. Both only convert data and contain no logic of their own. An action
//! that the core refuses throws an `Error` with the core's message. A panic, which is a bug, throws a plain
//! string, and the page halts.

#![forbid(unsafe_code)]

use kv_core::model::time::Mono;
use kv_sim::timeline::Timeline;
use kv_sim::{Action, ActionRefused, Run, Verdicts, World, share_link};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tsify::{Ts, Tsify};
use wasm_bindgen::prelude::*;
use web_sys::WorkerGlobalScope;

pub mod comparisons;
pub mod config;
pub mod devices;
mod elections;
pub mod frame;
pub mod inspect;
pub mod key;
pub mod lesson;
pub mod lines;
pub mod owners;
pub mod search;
mod status;
pub mod travel;
pub mod twin;
pub mod why;

use config::{Clients, LinkSettings, Network, RunConfig, SettingValue};
use elections::Elections;
use inspect::{LinkObject, MachineObject, NodeObject, SettingRow, SettingState};
use key::{Key, KeyObject};
use lines::{ActionLine, Names, OperationLine, Trace};
use travel::{Mark, VerdictObject};

/// How many more events than the recorded run a link to a crash may have.
const STEPS_TO_CRASH: u64 = 1_000_000;

/// How many events are played between two updates of the history and checks of the clock. It is small enough
/// that no operation is missed.
const SLICE: u64 = 256;

/// A simulated cluster with all moments of its run.
#[wasm_bindgen]
pub struct Sim {
    timeline: Timeline,
    verdicts: Verdicts,
    elections: Elections,
    names: Names,
    kinds: status::Kinds,
    key_counts: status::KeyCounts,
}

#[wasm_bindgen]
impl Sim {
    /// Starts a new run.
    #[wasm_bindgen(constructor)]
    pub fn new(config: Ts<RunConfig>) -> Result<Self, JsError> {
        let config = from_js(config)?.to_core().map_err(refusal)?;
        Timeline::new(config).map(Self::of).map_err(refusal)
    }

    /// Opens a share link and replays its run to the end. Compare [`Sim::hash`] with the hash of the link.
    pub fn from_link(text: &str) -> Result<Self, JsError> {
        let mut sim = Self::of(Timeline::of_run(&share_link::decode(text)?.run).map_err(refusal)?);
        sim.go_on(f64::INFINITY)?;
        Ok(sim)
    }

    /// The configuration that the run began with.
    pub fn config(&self) -> Result<Ts<RunConfig>, JsError> {
        to_js(&RunConfig::of(self.world().config()))
    }

    /// The current settings of the network.
    pub fn network(&self) -> Result<Ts<Network>, JsError> {
        to_js(&Network::of(self.world().network()))
    }

    /// The settings of the link from one node to another; `undefined` if it uses those of the network.
    pub fn link_settings(&self, from: u16, to: u16) -> Result<Option<Ts<LinkSettings>>, JsError> {
        let own = self.world().link_config(from, to).map(LinkSettings::of);
        own.as_ref().map(to_js).transpose()
    }

    /// The current workload of the generated clients.
    pub fn clients(&self) -> Result<Ts<Clients>, JsError> {
        to_js(&Clients::of(self.world().workload()))
    }

    /// Carries out a command of scenario scripts, such as `crash n1`, at the current moment.
    pub fn act(&mut self, command: &str) -> Result<(), JsError> {
        let action = Action::parse(self.world(), command).map_err(refusal)?;
        self.timeline.act(action).map_err(refusal)?;
        self.follow();
        Ok(())
    }

    /// Plays on until a time in microseconds, for at most this much real time. Returns whether it was
    /// reached. If the branch was already played further, its recorded actions are repeated.
    pub fn advance(&mut self, until_us: f64, budget_ms: f64) -> Result<bool, JsError> {
        let until = Mono(until_us.max(0.0) as u64);
        self.play_for(budget_ms, |timeline, steps| timeline.run_until(until, steps))
    }

    /// Plays only the next event or action.
    pub fn step(&mut self) -> Result<(), JsError> {
        self.timeline.step().map_err(refusal)?;
        self.follow();
        Ok(())
    }

    /// Starts to go back to the moment before the latest event or action. Call [`Sim::go_on`] until it is
    /// reached.
    pub fn step_back(&mut self) -> Result<(), JsError> {
        self.timeline.step_back().map_err(refusal)
    }

    /// Starts to go to a moment of a branch. Call [`Sim::go_on`] until it is reached.
    pub fn seek(&mut self, branch: u32, at_us: f64) -> Result<(), JsError> {
        self.timeline.seek(branch as usize, Mono(at_us.max(0.0) as u64)).map_err(refusal)
    }

    /// Plays towards the requested moment, for at most this much real time. Returns whether it is reached.
    pub fn go_on(&mut self, budget_ms: f64) -> Result<bool, JsError> {
        self.play_for(budget_ms, Timeline::go_on)
    }

    /// The index of the branch being viewed, then four numbers for each branch: its parent or -1, its
    /// beginning and end in microseconds, and its number of actions.
    pub fn tracks(&self) -> Vec<f64> {
        travel::tracks(&self.timeline)
    }

    /// The actions of a branch since it left its parent.
    pub fn marks(&self, branch: u32) -> Result<Vec<Ts<Mark>>, JsError> {
        all(travel::marks(&self.timeline, branch as usize).into_iter())
    }

    /// The elections of the metadata group on the branch being viewed, including those after the current
    /// moment. Each takes three numbers: its time in microseconds, the node, and the term.
    pub fn elections(&self) -> Vec<f64> {
        self.elections.of(self.timeline.branch())
    }

    /// The verdicts of the checkers on this branch, up to the current moment.
    pub fn verdicts(&mut self) -> Result<Vec<Ts<VerdictObject>>, JsError> {
        self.names.learn(self.timeline.world());
        all(travel::verdicts(&mut self.verdicts, &self.timeline, &self.names).into_iter())
    }

    /// The simulated time, in microseconds.
    pub fn now(&self) -> f64 {
        self.world().now().0 as f64
    }

    /// The rolling hash over all inputs and outputs of all nodes.
    pub fn hash(&self) -> String {
        format!("{:016x}", self.world().hash())
    }

    /// What the page draws, in the format of [`frame`].
    pub fn frame(&mut self) -> Vec<u8> {
        self.names.learn(self.timeline.world());
        status::frame(self.timeline.world(), &self.names, &mut self.kinds, &mut self.key_counts)
            .pack()
    }

    /// The names of the kinds of messages, indexed by their numbers in the frame.
    pub fn kinds(&self) -> Vec<String> {
        self.kinds.names().iter().map(|name| (*name).to_owned()).collect()
    }

    /// The latest events from this index on: at most `most` changes of state, and at most as many single
    /// requests and messages.
    pub fn trace_since(&mut self, index: f64, max: u32) -> Result<Ts<Trace>, JsError> {
        self.names.learn(self.timeline.world());
        let trace = Trace::since(self.world(), index.max(0.0) as u64, max as usize, &self.names);
        to_js(&trace)
    }

    /// The actions from this index on.
    pub fn actions_since(&self, index: u32) -> Result<Vec<Ts<ActionLine>>, JsError> {
        let lines = self.world().actions().iter().skip(index as usize).map(ActionLine::of);
        all(lines)
    }

    /// The latest operations of clients, oldest first: the last `most`, and all earlier ones that are still
    /// open.
    pub fn operations(&mut self, max: u32) -> Result<Vec<Ts<OperationLine>>, JsError> {
        self.names.learn(self.timeline.world());
        let surplus = self.world().operations().count().saturating_sub(max as usize);
        let wanted = self
            .world()
            .operations()
            .enumerate()
            .filter(|(place, record)| *place >= surplus || record.outcome.is_none());
        all(wanted.map(|(_, record)| OperationLine::of(self.world(), record, &self.names)))
    }

    /// The user's own clients.
    pub fn devices(&self) -> Result<Vec<Ts<devices::Device>>, JsError> {
        all(devices::devices(self.world(), &self.names))
    }

    /// A node at the current moment; `undefined` while it is down.
    pub fn inspect(&mut self, node: u16) -> Result<Option<Ts<NodeObject>>, JsError> {
        self.names.learn(self.timeline.world());
        let object = inspect::node(self.world(), node, &self.names);
        object.as_ref().map(to_js).transpose()
    }

    /// The machine of a node, whether the node is running or not; `undefined` if there is no such node.
    pub fn machine(&self, node: u16) -> Result<Option<Ts<MachineObject>>, JsError> {
        inspect::machine(self.world(), node).as_ref().map(to_js).transpose()
    }

    /// A key on all nodes.
    pub fn key(&mut self, key: Ts<Key>) -> Result<Ts<KeyObject>, JsError> {
        self.names.learn(self.timeline.world());
        to_js(&KeyObject::of(self.world(), &from_js(key)?, &self.names))
    }

    /// The messages under way that name a key, each as its number and a word.
    #[wasm_bindgen(unchecked_return_type = "[number, string][]")]
    pub fn words(&self, key: &str) -> Result<JsValue, JsError> {
        let words: Vec<_> = self.world().messages_about(key.as_bytes()).collect();
        Ok(serde_wasm_bindgen::to_value(&words)?)
    }

    /// The keys whose owners store different values.
    pub fn different_keys(&self) -> Vec<String> {
        inspect::different_keys(self.world())
    }

    /// The share of the copies on running nodes that are current, from 0 to 1.
    pub fn convergence(&self) -> f64 {
        owners::convergence(self.world(), &self.names)
    }

    /// The values of all settings on all nodes.
    pub fn settings(&self) -> Result<Vec<Ts<SettingState>>, JsError> {
        all(inspect::settings(self.world()).into_iter())
    }

    /// Why a node would refuse these changes of settings; `undefined` if it would accept them.
    pub fn settings_refused(
        &self,
        node: u16,
        changes: Vec<Ts<SettingValue>>,
    ) -> Result<Option<String>, JsError> {
        let changes = changes.into_iter().map(from_js).collect::<Result<Vec<_>, _>>()?;
        let changes = config::settings_to_core(&changes).map_err(refusal)?;
        Ok(match self.world().view(node) {
            Some(view) => view.settings.with(&changes).err().map(|error| error.to_string()),
            None => Some(format!("{} is down; choose another node", lines::name(node.into()))),
        })
    }

    /// The run up to the current moment as text for a share link. Fails if it has become too long.
    pub fn link(&self) -> Result<String, JsError> {
        share_link::share(&self.world().run()).map_err(refusal)
    }

    /// Like [`Sim::link`], but the run continues to a later time with an unknown hash. This makes links to
    /// runs that crash the simulator.
    pub fn link_to(&self, until_us: f64) -> String {
        let run = self.world().run();
        let steps = run.steps + STEPS_TO_CRASH;
        share_link::encode(&Run { until: Mono(until_us.max(0.0) as u64), steps, hash: 0, ..run })
    }
}

impl Sim {
    fn of(timeline: Timeline) -> Self {
        let names = Names::of(timeline.world());
        let mut sim = Self {
            timeline,
            verdicts: Verdicts::default(),
            elections: Elections::default(),
            names,
            kinds: status::Kinds::default(),
            key_counts: status::KeyCounts::default(),
        };
        sim.follow();
        sim
    }

    /// Records what is new on the branch being viewed.
    fn follow(&mut self) {
        self.verdicts.follow(&self.timeline);
        self.elections.follow(&self.timeline);
    }

    fn world(&self) -> &World {
        self.timeline.world()
    }

    /// Plays slice by slice until `play` returns true or this much real time has passed.
    fn play_for(
        &mut self,
        budget_ms: f64,
        mut play: impl FnMut(&mut Timeline, u64) -> Result<bool, ActionRefused>,
    ) -> Result<bool, JsError> {
        let stop_at = real_time_ms() + budget_ms;
        loop {
            let reached = play(&mut self.timeline, SLICE).map_err(refusal)?;
            self.follow();
            if reached || real_time_ms() >= stop_at {
                return Ok(reached);
            }
        }
    }
}

/// Reads the contents of a share link. Throws an error if the text is not one.
#[wasm_bindgen]
pub fn parse_link(text: &str) -> Result<Ts<LinkObject>, JsError> {
    to_js(&inspect::link(&share_link::decode(text)?))
}

/// The settings table, from which the page builds its controls.
#[wasm_bindgen]
pub fn settings_table() -> Result<Vec<Ts<SettingRow>>, JsError> {
    all(inspect::settings_rows().into_iter())
}

/// Identifies the sources that the core was built from.
#[wasm_bindgen]
pub fn build() -> String {
    kv_sim::BUILD.into()
}

/// Lets a panic throw its message. Without this, JavaScript would only see "unreachable".
#[wasm_bindgen(start)]
pub fn start() {
    std::panic::set_hook(Box::new(|panic| {
        // The page distinguishes bugs from refusals by this type: a string, not an `Error`.
        wasm_bindgen::throw_val(JsValue::from_str(&panic.to_string()))
    }));
}

/// The real time. It decides only how long a call may take, and never what happens in a run.
fn real_time_ms() -> f64 {
    let worker: WorkerGlobalScope = js_sys::global().unchecked_into();
    worker.performance().expect("every worker has a clock").now()
}

fn to_js<T: Tsify + Serialize>(value: &T) -> Result<Ts<T>, JsError> {
    Ok(Ts::new_unchecked(serde_wasm_bindgen::to_value(value)?))
}

fn from_js<T: Tsify + DeserializeOwned>(object: Ts<T>) -> Result<T, JsError> {
    Ok(serde_wasm_bindgen::from_value(object.into())?)
}

fn all<T: Tsify + Serialize>(values: impl Iterator<Item = T>) -> Result<Vec<Ts<T>>, JsError> {
    values.map(|value| to_js(&value)).collect()
}

fn refusal(refused: ActionRefused) -> JsError {
    JsError::new(&refused.0)
}
