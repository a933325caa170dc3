//! Follows one key of any keyspace through a world: the nodes that store it, and the messages about it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality;
use kv_core::model::id::{GroupId, NodeId};
use kv_core::model::message::Message;
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::request::eventual::EventualRequest;
use kv_core::model::version::Object;
use kv_core::text;

use crate::World;

impl World {
    /// The nodes that should store a key, in the latest layout that a running node knows.
    #[must_use]
    pub fn replicas(&self, keyspace: Keyspace, key: &[u8]) -> Vec<u16> {
        let layouts = (0..self.nodes()).filter_map(|node| self.view(node)?.layout);
        let Some(layout) = layouts.max_by_key(|layout| layout.epoch) else { return Vec::new() };
        let ids: Vec<NodeId> = match (keyspace, layout.shard_of(key)) {
            (Keyspace::Eventual, _) => layout.owners(layout.ring.partition_of(key)),
            (Keyspace::Strong, Some(shard)) => layout.holders(shard).collect(),
            (Keyspace::Strong, None) => Vec::new(),
            (Keyspace::Causal, _) => layout.causal.replicas(causality::partition_of(key)).collect(),
        };
        (0..self.nodes()).filter(|node| ids.contains(&self.node_id(*node))).collect()
    }

    /// The Raft group that stores a strong key, if a running node knows it.
    pub(crate) fn group_of(&self, key: &[u8]) -> Option<GroupId> {
        (0..self.nodes()).find_map(|node| Some(self.view(node)?.layout?.shard_of(key)?.group()))
    }

    /// The numbers of the messages under way that name a key, each with a word such as "save eggs". Replies
    /// name no key.
    pub fn messages_about(&self, key: &[u8]) -> impl Iterator<Item = (u64, String)> {
        let all = self.network.contents();
        all.filter_map(move |(info, envelope)| Some((info.number, word(&envelope.message, key)?)))
    }
}

fn word(message: &Message, wanted: &[u8]) -> Option<String> {
    let question = || format!("{}?", text::of_bytes(wanted));
    let stored =
        |object: &Object| save(object.siblings().filter_map(|(_, one)| one.value.as_ref()));
    Some(match message {
        Message::Eventual(message) => match message {
            EventualMessage::Fetch { key, .. } if key == wanted => question(),
            EventualMessage::Store { key, object, .. } if key == wanted => stored(object),
            EventualMessage::Forward { request, .. } => match &**request {
                EventualRequest::Get { key, .. } if key == wanted => question(),
                EventualRequest::Put { key, value, .. } if key == wanted => save([value]),
                _ => return None,
            },
            EventualMessage::AntiEntropy(AntiEntropy::Objects(objects)) => {
                stored(&objects.iter().find(|(key, _)| key == wanted)?.1)
            }
            _ => return None,
        },
        Message::Causal(CausalMessage::Updates(updates)) => {
            save(&updates.iter().rfind(|update| update.key == wanted)?.version.value)
        }
        _ => return None,
    })
}

fn save<'a>(values: impl IntoIterator<Item = &'a Bytes>) -> String {
    let texts: Vec<String> = values.into_iter().map(|value| text::of_bytes(value)).collect();
    if texts.is_empty() { "delete".into() } else { format!("save {}", texts.join(" | ")) }
}
