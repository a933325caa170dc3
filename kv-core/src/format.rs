//! The formats of kv: everything that a node stores, sends to other nodes, or saves in a backup.
//!
//! Each stored value is a *record*: one byte, the *tag*, that names its type, followed by its encoded fields. This file
//! assigns the tags, encodes and decodes records, and says which cluster version each message needs. The *cluster
//! version* is the number that decides which formats the members may use. Finalizing an upgrade raises it.
//!
//! | what | where |
//! | --- | --- |
//! | the keys in a node's store | [`keys`] |
//! | their values, the commands in Raft logs, and the pages of backups | the table of [`Record`]s below |
//! | the frames of a link | a [`Hello`](crate::Hello), and then [`Envelope`](crate::Envelope)s |
//! | inquiries between servers, and the recorder | JSON with the types of [`crate::cluster::health`], which may gain optional fields |
//! | every type that occurs in these, and sample bytes | `kv-core/tests/formats/` |
//! | the files that contain a store | [`crate::storage`] |
//!
//! # Changing a format
//!
//! The encoding has no field names, so a released type never changes: no field is added, removed or moved. There are
//! two ways to extend a format, and both need a new [`ClusterVersion`]:
//!
//! - Append a variant to an enum.
//! - Add a record with a new tag, and convert the old one when it is read.
//!
//! A node must not write or send the addition until the cluster has that version. Teach [`version_of`] about the
//! addition, so that the simulator can check this rule. There is one exception: a message that concerns only the two
//! ends of a link may be sent earlier, if the peer's hello shows that the peer knows the message.
//!
//! Data that cannot be decoded is never skipped: the read fails, or the replica stops.
//!
//! The limits that decide replicated state, such as the lifetime of a session, are part of the format too. Replicas
//! with different limits would apply the same log, and end up with different data.
//!
//! Records and log entries outlive the cluster version that wrote them. They must keep their meaning in every later
//! release.

pub mod backup;
pub(crate) mod causal;
pub(crate) mod check;
pub(crate) mod key_record;
pub mod keys;
pub(crate) mod node;
pub(crate) mod raft;
pub(crate) mod strong;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};

use crate::model::causality::Version;
use crate::model::message::Message;
use crate::model::message::causal::CausalMessage;
use crate::model::message::gossip::GossipMessage;
use crate::model::message::raft::{Manifest, Payload, RaftBody, RaftMessage};
use crate::model::message::strong::StrongMessage;
use crate::model::release::ClusterVersion;
use crate::model::request::strong::StrongRequest;
use crate::model::ring::layout::Layout;
use crate::model::settings::SettingsDocument;
use crate::model::version::{Clock, Object};
use crate::primitives::codec::{self, DecodeError};

/// A value that is stored. Its encoding begins with a tag, so it is never mistaken for another record or version.
pub trait Record: Serialize {
    /// The first byte of the encoding. It is never used again for anything else.
    const TAG: u8;
}

/// Gives each record its tag. Also lists all records for the tests, which compare their formats with checked-in files.
macro_rules! records {
    ($($tag:literal => $record:ty,)*) => {
        $(impl Record for $record {
            const TAG: u8 = $tag;
        })*

        #[cfg(test)]
        fn list_records(listing: &mut tests::Listing) {
            $(listing.record::<$record>();)*
        }
    };
}

// Before there were tags, the record of a node's identity began with the length of its name. Every tag is greater than
// such a length, so an old data folder is never misread.
records! {
    100 => node::Identity,
    101 => Layout,
    102 => SettingsDocument,
    103 => node::Promise,
    104 => node::Proposal,
    105 => node::Restore,
    106 => node::Pasts,
    107 => node::StoredJumps,
    110 => raft::Base,
    111 => raft::Ballot,
    112 => raft::LogEntry<'_>,
    113 => Manifest,
    114 => raft::Promises,
    120 => Object,
    121 => Clock,
    122 => node::Reservation,
    130 => causal::State,
    131 => Version,
    140 => strong::Command,
    141 => strong::Info,
    142 => strong::Stored<'_>,
    143 => strong::Session,
    144 => strong::StoredLease,
    145 => strong::Event,
    146 => strong::Stream,
    147 => strong::NotedCommit,
    148 => strong::Chunk<'_>,
    149 => check::StoppedReplica,
    150 => backup::Page<'_>,
    151 => strong::Stepwise,
    152 => strong::Deletions,
    153 => strong::SessionCommand,
    154 => strong::CheckedSession,
    155 => strong::ReplyPart<'_>,
    156 => strong::SessionStepwise,
    157 => strong::LargeValueCommand,
    158 => strong::StoredWithoutValue,
    159 => strong::LargeValue<'_>,
    160 => strong::EventWithOldValue,
    161 => strong::Version6Command,
    162 => strong::SessionWithOwner<'_>,
    163 => strong::Discarded,
}

/// A key of the store with its value, which is itself a record or empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry<'a> {
    /// The key, in one of the forms that [`keys`] lists.
    #[serde(borrow, serialize_with = "as_bytes")]
    pub key: &'a [u8],
    /// The value, as it is stored.
    #[serde(borrow, serialize_with = "as_bytes")]
    pub value: &'a [u8],
}

/// Encodes a record with its tag.
#[must_use]
pub fn encode<T: Record>(record: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    encode_onto(record, &mut bytes);
    bytes
}

/// Like [`encode`], for a record that may be large or kept for long: it takes one allocation of the exact size.
pub(crate) fn encode_exactly<T: Record>(record: &T) -> Bytes {
    // One more byte is for the tag.
    let mut bytes = Vec::with_capacity(1 + codec::length_of(record));
    encode_onto(record, &mut bytes);
    bytes.into()
}

/// Appends the encoding of a record to `bytes`.
pub fn encode_onto<T: Record>(record: &T, bytes: &mut Vec<u8>) {
    bytes.push(T::TAG);
    codec::encode_onto(record, bytes);
}

/// Decodes a record that takes up all of the bytes.
///
/// # Errors
///
/// If the tag is that of another record, or the bytes are too few, too many or malformed.
pub fn decode<T: Record + DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    decode_borrowed(bytes)
}

/// Like [`decode`], for a record that may borrow from the bytes.
///
/// # Errors
///
/// As for [`decode`].
pub fn decode_borrowed<'a, T: Record + Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        None => Err(DecodeError::Short),
        Some((tag, rest)) if *tag == T::TAG => codec::decode_borrowed(rest),
        Some(_) => Err(DecodeError::Malformed),
    }
}

/// The cluster version that a release must know to understand a message. The simulator checks that no node with an
/// earlier release gets the message.
#[must_use]
pub fn version_of(message: &Message) -> ClusterVersion {
    match message {
        Message::Causal(CausalMessage::Stored(_) | CausalMessage::WrittenTwice { .. }) => {
            ClusterVersion::SECOND_DISK
        }
        Message::Gossip(GossipMessage::SettingsAre { document, .. }) => document.version(),
        Message::Strong(messages) if messages.iter().any(names_session_owner) => {
            ClusterVersion::FAIR_SESSIONS
        }
        Message::Raft(messages) if appends(messages, strong::Version6Command::TAG) => {
            ClusterVersion::FAIR_SESSIONS
        }
        _ => ClusterVersion::BASELINE,
    }
}

fn names_session_owner(message: &StrongMessage) -> bool {
    let StrongMessage::Forward { request, .. } = message else { return false };
    matches!(**request, StrongRequest::OpenSessionFor { .. })
}

/// Whether any of the messages carries a log entry whose command has this tag.
fn appends(messages: &[RaftMessage], tag: u8) -> bool {
    messages.iter().any(|message| {
        let RaftBody::Append { entries, .. } = &message.body else { return false };
        entries.iter().any(|entry| match &entry.payload {
            Payload::Command(command) => command.first() == Some(&tag),
            Payload::Empty | Payload::Membership(_) => false,
        })
    })
}

/// Serializes a slice as one byte string, not byte by byte.
fn as_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}
