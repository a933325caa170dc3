//! The health of a simulated cluster, as an operator at one of its members would see it, and its false alarms.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kv_core::health::{Diagnosis, Topology, diagnose};
use kv_core::model::event::EventKind;
use kv_core::model::event::check::CheckEvent;
use kv_core::raft::RaftEvent;

use crate::action::command::name;
use crate::{Action, TimedAction, World};

impl World {
    /// Remembers the first event that says that replicas differ.
    pub(crate) fn note_alarm(&mut self, node: u16, kind: &EventKind) {
        if let EventKind::Check {
            event: CheckEvent::Differs { .. } | CheckEvent::Disputed { .. },
            ..
        }
        | EventKind::Raft { event: RaftEvent::Conflict { .. }, .. } = kind
        {
            self.alarm.get_or_insert_with(|| (node, kind.clone()));
        }
    }

    /// Checks that no node has found replicas to differ, unless the simulator has falsified data or taken some away.
    pub(crate) fn check_alarms(&self) -> Result<(), String> {
        let loses_data = |timed: &TimedAction| {
            matches!(timed.action, Action::Revert { .. } | Action::Shorten { .. })
        };
        let may_differ = self.has_false_data || self.actions().iter().any(loses_data);
        match self.alarm.as_ref().filter(|_| !may_differ) {
            Some((node, kind)) => {
                Err(format!("{} says: {}", name(*node), kind.describe(|node| node.to_string())))
            }
            None => Ok(()),
        }
    }

    /// The diagnosis of the member with this index; `None` unless it is awake. As on a server, reports reach it
    /// directly or through one other member.
    #[must_use]
    pub fn diagnosis(&self, observer: u16) -> Option<Diagnosis> {
        let is_awake = |node: u16| self.is_up(node) && !self.is_paused(node);
        let talk =
            |one, other| is_awake(other) && !self.is_cut(one, other) && !self.is_cut(other, one);
        let is_reached =
            |node: &u16| (0..self.nodes()).any(|via| talk(observer, via) && talk(via, *node));
        let report = |node| {
            let mut report = self.node(node)?.report(self.clocks(node)?.at(self.now()).mono)?;
            // A simulated cut only loses messages. A server closes such a link when its pings stay unanswered.
            let cut_off = (0..self.nodes())
                .filter(|other| self.is_cut(node, *other) || self.is_cut(*other, node));
            report.unlinked.extend(cut_off.map(name));
            Some(report)
        };
        let reports: Vec<_> = (0..self.nodes()).filter(is_reached).filter_map(report).collect();
        let node = self.node(observer).filter(|_| is_awake(observer))?;
        Some(diagnose(&Topology::of(node.layout()?, node.settings()), &reports))
    }
}
