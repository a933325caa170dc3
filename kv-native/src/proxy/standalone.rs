//! Keeps the proxy in step with the list that standalone servers remember.
//!
//! In each round of the background task, the proxy reads the list on each server, and carries out what
//! [`next_step`] decides. A list is replaced only if it is still the one that was read, so of several proxies that try
//! at once, one succeeds, and the others read again.

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode};
use futures_util::future::join_all;
use kv_core::model::error::Code;
use tracing::{debug, info, warn};

use super::Proxy;
use super::key_migration::{Holder, Migration};
use super::own_calls::{OwnCalls, Stored, Value};
use super::placement::{Placement, RingAnswer, Separate};
use super::server::Server;
use super::server_list::{Entry, ServerList, Sighting, Step, Survey, next_step};
use crate::api::compat::pairs::json;
use crate::api::http::Failure;
use crate::api::http::server_list::{KEY, tag_of};
use crate::server::config::normalized;

/// How many steps one round may take. A change without rivals has three.
const STEPS_MAX: usize = 8;

/// The state of the background task between its rounds.
pub(super) struct Standalone<'a> {
    proxy: &'a Proxy,
    /// See [`Survey::is_starting`].
    is_starting: bool,
    /// The last warning, which is not logged again.
    warning: Option<String>,
}

/// The proxy must end, for this reason.
pub(super) struct Refusal(pub(super) String);

/// A server that has answered.
struct Reading {
    holder: Holder,
    list: Option<ServerList>,
    /// What a write must name to replace that list.
    context: Option<HeaderValue>,
}

impl<'a> Standalone<'a> {
    pub(super) fn new(proxy: &'a Proxy) -> Self {
        Self { proxy, is_starting: true, warning: None }
    }

    /// Publishes the placement for the servers that have sent these rings, after moving their keys if necessary.
    pub(super) async fn follow(&mut self, rings: &[RingAnswer]) -> Result<(), Refusal> {
        let to_abandon = join_all(self.proxy.abandoned.iter().map(|one| self.look_for(one))).await;
        for _ in 0..STEPS_MAX {
            let Some(readings) = self.read_lists(rings).await else { return Ok(()) };
            let survey = Survey {
                sightings: &self.sightings(&readings),
                to_abandon: &to_abandon,
                is_starting: self.is_starting,
            };

            match next_step(&survey) {
                Step::Serve { list, obstacle } => {
                    self.is_starting = false;
                    self.warn_once(obstacle);
                    self.proxy.publish(self.placement_for(list.as_ref()));
                    return Ok(());
                }
                Step::Store(list) => {
                    self.pause("the list of servers is changing");
                    self.store(&list, &readings).await;
                }
                Step::Move(list) => {
                    self.is_starting = false;
                    self.pause("keys are moving to their servers");
                    match self.move_keys(&list, &readings).await {
                        Ok(()) => self.store(&list.settled(), &readings).await,
                        // Another proxy has finished this change, or begun the next.
                        Err(failure) if failure.code() == Code::Moving => {}
                        Err(failure) => {
                            self.wait(format!(
                                "moving keys was interrupted: {}",
                                failure.message()
                            ));
                            return Ok(());
                        }
                    }
                }
                Step::Wait(reason) => {
                    self.wait(reason);
                    return Ok(());
                }
                Step::Refuse(reason) => return Err(Refusal(reason)),
            }
        }
        Ok(())
    }

    /// Finds out whether a server of `--abandon` runs. Only a proxy that is starting can still refuse the option.
    async fn look_for(&self, server: &Arc<Server>) -> Entry {
        let mut entry = Entry { address: normalized(&server.address), cluster: None };
        if self.is_starting
            && let Ok(answer) = self.proxy.ring_of(Arc::clone(server)).await
        {
            entry.cluster = answer.ring.cluster;
        }
        entry
    }

    /// Reads the list on each server that forms a cluster alone. `None` if none of them answers.
    async fn read_lists(&mut self, rings: &[RingAnswer]) -> Option<Vec<Reading>> {
        let ready = rings.iter().filter(|answer| answer.ring.members.len() == 1);
        let results = join_all(ready.map(|answer| self.read_list(answer))).await;

        let failure = results.iter().find_map(|result| result.as_ref().err().cloned());
        let readings: Vec<Reading> = results.into_iter().flatten().collect();
        if !readings.is_empty() {
            return Some(readings);
        }

        // A placement that is in force stays, because the servers check each request against their lists.
        let is_known = self.proxy.placement.borrow().is_known();
        if !is_known && let Some(failure) = failure {
            self.wait(format!("the list of servers cannot be read: {}", failure.message()));
        }
        None
    }

    async fn read_list(&self, answer: &RingAnswer) -> Result<Reading, Failure> {
        let server = Arc::clone(&answer.server);
        let entry =
            Entry { address: normalized(&server.address), cluster: answer.ring.cluster.clone() };
        let holder = Holder { server, entry };

        let is_only_server = self.proxy.servers.len() + self.proxy.drained.len() == 1;
        let Stored { values, context } = match self.calls().read(&holder.server, KEY).await {
            Ok(stored) => stored,
            // The role `view` is enough for a single server. If it has a list nevertheless, it refuses all requests.
            Err(failure) if is_only_server && failure.status() == StatusCode::FORBIDDEN => {
                return Ok(Reading { holder, list: None, context: None });
            }
            Err(failure) => return Err(failure),
        };

        let list = values.first().map(|newest| serde_json::from_slice(&newest.bytes)).transpose();
        let list = list.map_err(|error| {
            let address = &holder.server.address;
            Failure::new(Code::BadPeer, format!("{address} has a damaged list ({error})"))
        })?;
        Ok(Reading { holder, list, context: Some(context) })
    }

    fn sightings(&self, readings: &[Reading]) -> Vec<Sighting> {
        let sighting = |server: &Arc<Server>, is_drained| {
            let reading = readings.iter().find(|one| Arc::ptr_eq(&one.holder.server, server));
            let cluster = reading.and_then(|reading| reading.holder.entry.cluster.clone());
            Sighting {
                entry: Entry { address: normalized(&server.address), cluster },
                is_drained,
                list: reading.and_then(|reading| reading.list.clone()),
            }
        };
        let listed = self.proxy.servers.iter().map(|server| sighting(server, false));
        listed.chain(self.proxy.drained.iter().map(|server| sighting(server, true))).collect()
    }

    /// Stores a list on the servers, in their order. Stops at the first failure, which the next survey will show.
    async fn store(&mut self, list: &ServerList, readings: &[Reading]) {
        let value = Value { bytes: json(list).into(), ttl_ms: None };
        for reading in readings.iter().filter(|reading| reading.list.as_ref() != Some(list)) {
            let server = &reading.holder.server;
            // A list that has arrived since the read would remain as a second value, which this limit prevents.
            let values_max = 1;
            let written =
                self.calls().put(server, KEY, &value, reading.context.as_ref(), values_max).await;
            match written {
                Ok(()) => continue,
                Err(failure) if failure.code() == Code::TooManySiblings => {
                    debug!("another proxy has changed the list on {}", server.address);
                }
                Err(failure) => self.wait(format!(
                    "the list of servers cannot be stored on {}: {}",
                    server.address,
                    failure.message()
                )),
            }
            return;
        }
    }

    async fn move_keys(&self, list: &ServerList, readings: &[Reading]) -> Result<(), Failure> {
        let holders: Vec<&Holder> = readings.iter().map(|reading| &reading.holder).collect();
        let migration = Migration { proxy: self.proxy, list, holders: &holders };

        info!("the list of servers is new, so the proxy checks where their keys are");
        let moved = migration.run().await?;
        info!("the keys are in place; {moved} have moved");
        Ok(())
    }

    fn placement_for(&self, list: Option<&ServerList>) -> Placement {
        let missing = list.and_then(|list| list.missing().next()).map(|entry| {
            let message = format!(
                "{} has never answered a proxy, and may have this key. Check that a node is running there",
                entry.address
            );
            Failure::new(Code::NodeUnreachable, message)
        });
        let tag = tag_of(&list.map(json).unwrap_or_default());
        Placement::Separate(Separate { servers: self.proxy.servers.clone(), tag, missing })
    }

    fn calls(&self) -> OwnCalls {
        OwnCalls::new(self.proxy, None)
    }

    /// Serves no clients for now.
    fn pause(&self, reason: &str) {
        let message = format!("the proxy cannot serve keys now, and nothing was changed: {reason}");
        self.proxy.publish(Placement::Unknown(Failure::new(Code::Moving, message)));
    }

    /// Like [`Self::pause`], for a reason that the operator should know.
    fn wait(&mut self, reason: String) {
        self.pause(&reason);
        self.warn_once(Some(reason));
    }

    fn warn_once(&mut self, warning: Option<String>) {
        if let Some(text) = &warning
            && warning != self.warning
        {
            warn!("{text}");
        }
        self.warning = warning;
    }
}
