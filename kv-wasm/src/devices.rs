//! The user's own clients in the Lab: a phone and a laptop.

use kv_core::text;
use kv_sim::World;
use serde::Serialize;
use tsify::Tsify;

use crate::lines::{Names, OperationLine};

/// The names of the devices, and their numbers as clients. No generated client has such a high number, and
/// clients with even numbers read a key before they write it.
const DEVICES: [(&str, u16); 2] = [("phone", 1_000), ("laptop", 1_002)];

/// A client that the user controls.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct Device {
    /// The name of the device.
    pub name: String,
    /// Its number as a client, for `as=` in commands.
    pub client: u16,
    /// Its latest operation, if the world still has it.
    pub latest: Option<OperationLine>,
    /// Its context in the `causal` keyspace: the writes that it has seen last, in words, newest first.
    pub has_seen: Vec<String>,
}

/// All devices at the current moment.
pub(crate) fn devices(world: &World, names: &Names) -> impl Iterator<Item = Device> {
    DEVICES.into_iter().map(|(name, client)| {
        let latest = world.operations().filter(|record| record.client == Some(client)).last();
        let latest = latest.map(|record| OperationLine::of(world, record, names));
        let seen = world.has_seen(client).into_iter().rev().map(|(key, value)| match value {
            Some(value) => text::of_bytes(&value),
            None => format!("the delete of {}", text::of_bytes(&key)),
        });
        Device { name: name.into(), client, latest, has_seen: seen.collect() }
    })
}

/// Whether the simulator controls this client, rather than the user.
pub(crate) fn is_generated(client: Option<u16>) -> bool {
    client.is_some_and(|client| DEVICES.iter().all(|(_, device)| *device != client))
}

/// What a sentence calls a client.
pub(crate) fn client_name(client: Option<u16>) -> String {
    match (DEVICES.iter().find(|(_, device)| Some(*device) == client), client) {
        (Some((name, _)), _) => format!("the {name}"),
        (None, Some(client)) => format!("client {client}"),
        (None, None) => "a client".into(),
    }
}
