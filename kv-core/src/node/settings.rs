//! The settings in force on a node, and how a change reaches the log, the store, gossip and the Raft groups.
//!
//! The settings have two sources. The *settings document* records each choice of an operator with a time stamp. Gossip
//! spreads the document, and the later choice wins. Only N, the number of replicas, is in the layout instead, because
//! changing it moves data.

use core::ops::Deref;

use super::metadata;
use crate::cluster::{Cluster, PendingChange};
use crate::format::keys::SETTINGS;
use crate::io::outbox::Outbox;
use crate::model::error::{Invalid, RequestError};
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, RequestId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::release::ClusterVersion;
use crate::model::request::Reply;
use crate::model::settings::{Setting, SettingError, Settings, SettingsDocument};
use crate::model::time::{Now, Stamp};
use crate::peers::Peers;
use crate::raft::groups::Groups;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, StoreError};
use crate::strong;

/// The settings of a node. Anyone may read them as [`Settings`], but they change only together with the limits that
/// depend on them.
#[derive(Clone, Debug)]
pub(super) struct SettingsInForce {
    values: Settings,
}

/// What a change of settings borrows from the node.
pub(super) struct Env<'a> {
    pub now: Now,
    pub cluster: &'a mut Cluster,
    pub peers: &'a mut Peers,
    pub groups: &'a mut Groups,
    pub store: &'a mut Store,
    pub out: &'a mut Outbox,
}

impl Deref for SettingsInForce {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.values
    }
}

impl SettingsInForce {
    pub(super) fn new(settings: Settings) -> Self {
        Self { values: settings }
    }

    /// Changes settings for a client, all or none. A change of N is proposed to the metadata group. If this returns an
    /// error, the caller must send it to the client.
    pub(super) fn set(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        changes: &[(Setting, u64)],
        disk: &mut dyn Disk,
    ) -> Result<(), RequestError> {
        // This only validates the changes.
        self.values.with(changes).map_err(Invalid::Setting)?;
        // A member of an earlier release could not read a document with a setting that it does not know.
        let version = env.cluster.layout().map_or(ClusterVersion::OLDEST, |layout| layout.version);
        if let Some(&(setting, _)) = changes.iter().find(|(setting, _)| version < setting.since()) {
            return Err(Invalid::Setting(SettingError::TooNew { setting }).into());
        }

        let current = self.values.get(Setting::Replicas);
        // If N is given several times, the last value counts.
        let asked = changes.iter().rev().find(|(setting, _)| *setting == Setting::Replicas);
        // Asking for the current N is no change, unless data is still moving. The request is then passed on, so that a
        // client that repeats it waits until there are that many copies.
        let is_moving = env.cluster.layout().is_some_and(|layout| !layout.is_settled());
        let new_replicas = asked.map(|&(_, n)| n).filter(|n| *n != current || is_moving);
        // Nothing is written if the cluster would refuse the new N.
        if let Some(replicas) = new_replicas {
            env.cluster.check_proposal(&ClusterCommand::SetReplicas(replicas))?;
        }

        let at = self.record_choices(env, changes, disk)?;
        // After a change of N, `cluster` answers the client. Otherwise, the answer leaves once the document is durable.
        match new_replicas {
            Some(replicas) => {
                env.cluster.request_change(env.now, id, PendingChange::Replicas(replicas), env.out)
            }
            None => env.out.reply(id, at, Ok(Reply::Done)),
        }
        Ok(())
    }

    /// Writes the settings document to the log and puts it in force, after gossip has changed it.
    pub(super) fn write(&mut self, env: &mut Env<'_>, disk: &mut dyn Disk) {
        // If the disk is full, the change stays in memory until a later document can be written.
        let document = env.peers.settings().document().clone();
        if let Ok(at) = append_to_log(env.store, &document, disk) {
            // Gossip about the document waits until the log is durable up to `at`.
            env.peers.settings_mut().written(at);
        }
        self.refresh(env);
    }

    /// Computes the settings anew from the document and the layout, and passes them to the parts that keep copies.
    pub(super) fn refresh(&mut self, env: &mut Env<'_>) {
        let current = self.values.get(Setting::Replicas);
        // A node without a layout keeps the N that it has.
        let replicas = env.cluster.layout().map_or(current, |layout| layout.replicas);
        // The *scale* says how far this node lowers its built-in limits. It is not in the document, so it is kept.
        self.values = env.peers.settings().document().values(replicas).scaled(self.values.scale());

        env.store.set_level_0_tables(self.values.get(Setting::CompactionTables));
        env.peers.settings_changed(env.now, &self.values);
        let settings = &self.values;
        let layout = env.cluster.layout();
        env.groups.set_limits(|group| match group {
            metadata::METADATA => metadata::limits(settings, layout),
            _ => strong::limits(settings, layout),
        });
    }

    /// Enters changes in the settings document, writes it and spreads it. Returns the position at which it is durable.
    fn record_choices(
        &mut self,
        env: &mut Env<'_>,
        changes: &[(Setting, u64)],
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, RequestError> {
        let me = env.cluster.hello().node;
        let mut document = env.peers.settings().document().clone();
        // The stamp is the time by the clocks of most members. But it is always later than every stamp in the document,
        // so that the new choice wins even if a clock was set back.
        let stamp =
            Stamp::at(env.peers.agreed_time(env.now).earliest).max(document.latest().next());
        document.choose(changes, stamp, me);
        if document == *env.peers.settings().document() {
            // Nothing is written, so the answer need not wait for the disk.
            return Ok(LogPosition::START);
        }

        let at = append_to_log(env.store, &document, disk)?;
        env.peers.settings_mut().replace(document);
        env.peers.settings_mut().written(at);
        self.refresh(env);

        for &(setting, value) in changes.iter().filter(|(setting, _)| *setting != Setting::Replicas)
        {
            env.out.event(EventKind::SettingChanged { setting, value, author: me });
        }
        env.peers.spread_settings(env.out);
        Ok(at)
    }
}

fn append_to_log(
    store: &mut Store,
    document: &SettingsDocument,
    disk: &mut dyn Disk,
) -> Result<LogPosition, RequestError> {
    let mut batch = Batch::default();
    batch.put_record(SETTINGS, document);
    store.apply(&batch, disk).map_err(|error| match error {
        StoreError::Busy => RequestError::Busy,
        // After a failed write the node halts, so this answer never leaves.
        StoreError::Full | StoreError::Failed(_) => RequestError::Full,
    })
}
