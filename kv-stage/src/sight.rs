//! A stage at one moment, to read only. Pictures, diagrams, explanations and conditions are functions of it.

use kv_sim::World;

use crate::parts::checkers::Checkers;
use crate::parts::clients::{Client, Clients};
use crate::parts::cluster::Cluster;
use crate::parts::members::Members;
use crate::parts::messages::Messages;
use crate::parts::meter::Meter;
use crate::parts::pace::Pace;
use crate::parts::sliders::Sliders;
use crate::parts::story::Story;

#[derive(Clone, Copy)]
pub(crate) struct Sight<'a> {
    pub(crate) cluster: &'a Cluster,
    /// Short for `cluster.world`.
    pub(crate) world: &'a World,
    pub(crate) clients: &'a Clients,
    pub(crate) messages: &'a Messages,
    pub(crate) story: &'a Story,
    pub(crate) meter: &'a Meter,
    pub(crate) members: &'a Members,
    pub(crate) pace: &'a Pace,
    pub(crate) checkers: Option<&'a Checkers>,
}

impl<'a> Sight<'a> {
    pub(crate) fn sliders(&self) -> Sliders<'a> {
        Sliders::new(self.cluster, self.members)
    }

    /// Whether all clients have their answers, and all messages that matter have arrived.
    pub(crate) fn is_quiet(&self) -> bool {
        self.is_still() && !self.clients.iter().any(Client::is_busy)
    }

    /// Whether no message is moving.
    pub(crate) fn is_still(&self) -> bool {
        !self.pace.lingers()
            && self.messages.pace(self.cluster).is_none()
            && !self.clients.have_message()
    }
}
