//! The command `attack`: looks for a run with a stale read, one trial at a time, and shrinks it.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;

use kv_core::model::settings::Setting;

use super::command::pairs;
use super::stage::Stage;
use super::story::count;
use crate::action::command::{number, settings_of};
use crate::action::{Action, ClientOperation};
use crate::checker::Property;
use crate::config::{ActionRefused, refuse};
use crate::shrink::Shrinking;
use crate::trial::{self, Plan, Report, Requirements, Schedule};

/// How many times faults are injected or repaired in each run. The reader waits, so runs are short.
const ROUNDS: u32 = 12;

#[derive(Clone, Debug)]
pub(super) struct Attack {
    plan: Plan,
    runs: u16,
    survived: u16,
    shrinking: Option<Shrinking>,
}

pub(super) enum Verdict {
    Open,
    Survived,
    Broken(Box<Schedule>),
}

impl Attack {
    /// If the text names no settings, the quorums are those on the stage.
    pub(super) fn new(text: &str, stage: &Stage) -> Result<Self, ActionRefused> {
        let pairs = pairs(text)?;
        let [("runs", runs), settings @ ..] = pairs.as_slice() else {
            return refuse("an attack begins with its number of runs, as in `attack runs=20`");
        };
        let settings = match stage.sliders().filter(|_| settings.is_empty()) {
            Some(now) => {
                [(Setting::ReadQuorum, now.read_quorum), (Setting::WriteQuorum, now.write_quorum)]
                    .into()
            }
            None => settings_of(settings)?,
        };
        let plan = Plan {
            rounds: ROUNDS,
            nodes: Some(3),
            settings: Some(settings),
            requirements: Requirements { properties: [Property::Latest].into(), recovers: false },
            ..Plan::default()
        };
        Ok(Self { plan, runs: number(runs)?, survived: 0, shrinking: None })
    }

    /// Runs the next trial.
    pub(super) fn step(&mut self) -> Result<Verdict, ActionRefused> {
        match &mut self.shrinking {
            Some(shrinking) if shrinking.is_done() => {
                return Ok(Verdict::Broken(Box::new(plainer(shrinking.best()))));
            }
            Some(shrinking) => shrinking.step(),
            None if self.survived == self.runs => return Ok(Verdict::Survived),
            None => {
                let report = trial::of_seed(u64::from(self.survived) + 1, &self.plan)?;
                self.shrinking = Shrinking::new(report).map(Shrinking::keeping_settings);
                self.survived += u16::from(self.shrinking.is_none());
            }
        }
        Ok(Verdict::Open)
    }

    pub(super) fn why_survived(&self) -> String {
        let runs = count(self.survived.into(), "run");
        format!(
            "The database survived: in {runs} with random faults, no answer missed a saved write."
        )
    }

    pub(super) fn sentence(&self) -> String {
        match &self.shrinking {
            Some(shrinking) => format!(
                "Attack {} broke it. Leaving out what is not needed: {} left.",
                self.survived + 1,
                count(shrinking.best().schedule.actions.len() as u64, "action")
            ),
            None => {
                format!("The database has survived {} of {} attacks.", self.survived, self.runs)
            }
        }
    }
}

/// The failing run with a shopping cart in place of generated keys and values, and with a read as its last
/// request, if it still fails that way. A write can miss an earlier one too, but nobody sees that.
fn plainer(failed: &Report) -> Schedule {
    let mut schedule = failed.schedule.clone();
    let requests = schedule.actions.iter_mut().rev().filter_map(|timed| match &mut timed.action {
        Action::Client { operation, .. } => Some(operation),
        _ => None,
    });
    for (from_end, (request, value)) in requests.zip(["", "eggs", "milk", "tea", "jam"]).enumerate()
    {
        let key = "cart".into();
        *request = match from_end == 0 || matches!(request, ClientOperation::Get { .. }) {
            true => ClientOperation::Get { key },
            false => ClientOperation::Put { key, value: value.into() },
        };
    }
    match trial::of_schedule(&schedule, &failed.requirements) {
        Ok(Report { violation: Some(_), .. }) => schedule,
        _ => failed.schedule.clone(),
    }
}
