//! The health of a simulated cluster, as an operator at one of its members would see it.

use alloc::vec::Vec;

use kv_core::health::{Diagnosis, Topology, diagnose};

use crate::World;
use crate::action::command::name;

impl World {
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
