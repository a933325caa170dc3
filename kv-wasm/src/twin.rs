//! The twin of a run ([`kv_sim::twin`]), with what the page needs to draw it beside the original.

use kv_core::model::settings::Setting;
use kv_sim::twin::{Difference, Twin};
use kv_sim::why;
use serde::Serialize;
use tsify::{Ts, Tsify};
use wasm_bindgen::prelude::*;

use crate::devices::{Device, client_name, devices};
use crate::key::{Key, KeyObject};
use crate::{Sim, from_js, refusal, status, to_js};

/// The same run as a [`Sim`], with one setting changed.
#[wasm_bindgen]
pub struct SimTwin {
    twin: Twin,
    change: (Setting, u64),
    /// The branch of the original that the twin follows.
    branch: usize,
    key_counts: status::KeyCounts,
}

/// What the panels show of a twin.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct TwinObject {
    /// The selected key.
    pub key: Option<KeyObject>,
    /// The user's clients.
    pub devices: Vec<Device>,
    /// The first difference for each key, earliest first.
    pub differences: Vec<DifferenceObject>,
    /// How many actions of the original were impossible in the twin.
    pub left_out: u64,
}

/// A request that got different answers in the two runs.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct DifferenceObject {
    /// When both runs had answered, in microseconds.
    pub at_us: u64,
    /// The key of the request.
    pub key: Key,
    /// The client and its request.
    pub request: String,
    /// What the client was told in the original run.
    pub original: String,
    /// What the client was told in the twin.
    pub twin: String,
}

#[wasm_bindgen]
impl SimTwin {
    /// Starts a twin in which a setting has this value.
    #[wasm_bindgen(constructor)]
    pub fn new(sim: &Sim, name: &str, value: f64) -> Result<Self, JsError> {
        let setting = Setting::of_name(name)
            .ok_or_else(|| JsError::new(&format!("there is no setting named \"{name}\"")))?;
        Self::of(sim, (setting, value as u64))
    }

    /// Goes to the branch and the moment of the original, and returns the frame of the twin.
    pub fn follow(&mut self, sim: &mut Sim) -> Result<Vec<u8>, JsError> {
        if self.branch != sim.timeline.branch() {
            *self = Self::of(sim, self.change)?;
        }
        self.twin.follow(sim.world()).map_err(refusal)?;
        Ok(status::frame(self.twin.world(), &sim.names, &mut sim.kinds, &mut self.key_counts)
            .pack())
    }

    /// What the panels show.
    pub fn details(&self, sim: &Sim, key: Option<Ts<Key>>) -> Result<Ts<TwinObject>, JsError> {
        let world = self.twin.world();
        to_js(&TwinObject {
            key: key.map(from_js).transpose()?.map(|key| KeyObject::of(world, &key, &sim.names)),
            devices: devices(world, &sim.names).collect(),
            differences: self.twin.differences().iter().map(DifferenceObject::of).collect(),
            left_out: self.twin.left_out(),
        })
    }

    fn of(sim: &Sim, change: (Setting, u64)) -> Result<Self, JsError> {
        let twin = Twin::new(sim.world().config(), change.0, change.1).map_err(refusal)?;
        let branch = sim.timeline.branch();
        Ok(Self { twin, change, branch, key_counts: status::KeyCounts::default() })
    }
}

impl DifferenceObject {
    fn of(Difference { at, original, answer }: &Difference) -> Self {
        Self {
            at_us: at.0,
            key: Key::of(&original.operation),
            request: format!("{}: {}", client_name(original.client), original.operation),
            original: why::answer(original).unwrap_or_default(),
            twin: answer.clone(),
        }
    }
}
