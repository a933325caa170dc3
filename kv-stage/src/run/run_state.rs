//! A read-only view of everything that the web page knows about a simulated run at one moment.
//!
//! [`RunState`] borrows the cluster and all the observers that follow it. Pictures, diagrams and the conditions of
//! scripts are computed from it. Its methods answer what needs several observers: which sentence stands below the
//! figure, and whether anything still moves. A `Claim` is the content of such a sentence, as in "n2 crashed".

use kv_core::raft::RaftRole;
use kv_sim::World;

use super::checkers::Checkers;
use super::clients::{Client, Clients};
use super::cluster::Cluster;
use super::commits::Commits;
use super::disks::Disks;
use super::faults::Faults;
use super::inventory::Inventory;
use super::labels::{VOTE_REFUSAL, VOTE_REQUEST};
use super::loader::Loader;
use super::members::Members;
use super::messages::Messages;
use super::meter::Meter;
use super::news::News;
use super::pace::Pace;
use super::pinned_sliders::Pins;
use super::promises::Promises;
use super::purposes::Purposes;
use super::setup::Extra;
use super::sliders::Sliders;
use super::story::Story;
use super::terminal::Terminal;
use crate::claim::Claim;
use crate::lists::distinct;
use crate::scene::View;

#[derive(Clone, Copy)]
pub(crate) struct RunState<'a> {
    pub(crate) cluster: &'a Cluster,
    /// Short for `cluster.world`.
    pub(crate) world: &'a World,
    /// The clients that are drawn, with their requests and answers.
    pub(crate) clients: &'a Clients,
    /// The small applications that these clients run, such as a counter.
    pub(crate) purposes: &'a Purposes,
    pub(crate) messages: &'a Messages,
    /// What has happened in the current step of the lesson.
    pub(crate) story: &'a Story,
    /// The latest writes that Raft has committed.
    pub(crate) commits: &'a Commits,
    /// The values on the disks of nodes without power.
    pub(crate) disks: &'a Disks,
    /// The answers "saved" that have proved false.
    pub(crate) promises: &'a Promises,
    /// The measurements for the charts.
    pub(crate) meter: &'a Meter,
    /// Which node has which key, and which one is behind.
    pub(crate) inventory: &'a Inventory,
    pub(crate) terminal: &'a Terminal,
    /// The changes of members and settings that were requested.
    pub(crate) members: &'a Members,
    /// The heartbeat whose spread by gossip is being followed.
    pub(crate) news: Option<&'a News>,
    /// How much simulated time passes in a frame.
    pub(crate) pace: &'a Pace,
    /// The sliders that the reader has pinned to a value.
    pub(crate) pins: &'a Pins,
    pub(crate) faults: &'a Faults,
    /// How far the latest attack has come, unless it has succeeded.
    pub(crate) attacks: Option<AttackProgress>,
    /// The keys with which the command `load` has filled the nodes.
    pub(crate) loader: &'a Loader,
    pub(crate) checkers: Option<&'a Checkers>,
}

/// An attack tries a number of runs with random faults. This counts them, and those that the cluster has survived.
#[derive(Clone, Copy)]
pub(crate) struct AttackProgress {
    pub(crate) survived: u16,
    pub(crate) runs: u16,
}

impl<'a> RunState<'a> {
    pub(crate) fn sliders(&self) -> Sliders<'a> {
        Sliders { cluster: self.cluster, members: self.members }
    }

    /// What the text below the figure says: the latest act of the reader or the script, and what has come of it. If
    /// nothing has happened, the text says who holds the shown keys or, without such keys, who is suspected.
    pub(crate) fn headline(&self) -> Vec<Claim> {
        // A tally goes on changing after it was reported, so the current one takes its place.
        let current = |claim: &Claim| {
            if matches!(claim, Claim::Tally(_)) { self.tally() } else { Some(claim.clone()) }
        };
        let told: Vec<Claim> = self.story.headline().filter_map(current).collect();
        if !told.is_empty() {
            return told;
        }
        if !self.cluster.key().is_empty() {
            return vec![self.claim_about_keys()];
        }

        // If the nodes are drawn only in outline, the figure is about something else. It is then no news that nobody is
        // suspected.
        let suspects = self.cluster.suspects();
        if suspects.is_empty() && self.cluster.has(Extra::Outline) {
            return Vec::new();
        }
        vec![Claim::Suspects(suspects)]
    }

    /// Says who holds the keys that are shown or, while nobody does, who owns them or leads their group.
    fn claim_about_keys(&self) -> Claim {
        let copies = self.cluster.claim_about_copies();
        let has_no_copies = matches!(&copies, Claim::Copies(holders) if holders.is_empty());

        if has_no_copies && self.shows_ring() {
            // On the ring, a key has owners before it has a value.
            Claim::Owners(self.cluster.setup.keys[0].clone(), self.cluster.shown_key_owners())
        } else if has_no_copies && self.cluster.shown_group_id().is_some() {
            // No node has applied a value, but a Raft log may have one. So "nobody has a value" could mislead.
            self.cluster.claim_about_leaders()
        } else {
            copies
        }
    }

    /// Whether the figure shows the ring for a few keys, and not for the whole cluster.
    fn shows_ring(&self) -> bool {
        matches!(self.cluster.setup.view, Some((View::Ring, _))) && !self.cluster.is_whole()
    }

    /// The result of the clients' applications, such as "28 of 40 saved items". Of several, one that shows harm wins.
    pub(crate) fn tally(&self) -> Option<Claim> {
        self.purposes.worst_tally(self.cluster).map(Claim::Tally)
    }

    /// The nodes whose refusals have reached a candidate since it last asked for votes.
    pub(crate) fn refusals(&self, candidate: u16) -> Vec<u16> {
        if !self.cluster.in_role(RaftRole::Candidate).contains(&candidate) {
            return Vec::new();
        }

        let past = self.messages.past();
        // The time of the candidate's latest request. Refusals that were sent before it belong to earlier elections.
        let asked = past
            .iter()
            .chain(self.messages.under_way())
            .filter(|message| message.info.from == candidate && message.word.text == VOTE_REQUEST)
            .map(|message| message.info.sent)
            .max();
        // The figure may not show elections.
        let Some(asked) = asked else { return Vec::new() };

        let voters = past
            .iter()
            .filter(|message| message.info.to == candidate && message.word.text == VOTE_REFUSAL)
            .filter(|message| message.info.sent > asked && !message.info.lost)
            .map(|message| message.info.from);
        distinct(voters.collect())
    }

    /// Whether all clients have their answers, and all messages that matter have arrived.
    pub(crate) fn is_quiet(&self) -> bool {
        self.is_still() && !self.clients.iter().any(Client::is_busy) && !self.terminal.is_busy()
    }

    /// Whether no message is moving, and slow motion has ended. A client may still be waiting for an answer.
    pub(crate) fn is_still(&self) -> bool {
        !self.pace.lingers()
            && self.messages.pace(self.cluster).is_none()
            && !self.clients.have_travelling_message()
            && !self.news.is_some_and(News::is_spreading)
    }
}
