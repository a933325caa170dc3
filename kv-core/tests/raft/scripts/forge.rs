//! Forged messages: malformed, hostile or outdated ones that no replica sent.
//!
//! | kind | arguments |
//! | --- | --- |
//! | `pre_vote`, `vote` | `last=4@2`; `vote` also takes `transfer=yes` |
//! | `pre_vote_reply`, `vote_reply` | `granted=yes` |
//! | `append` | `prev=3@1 entries=4@2-5@2 commit=3`; with `members=`, each entry is a membership without members |
//! | `append_reply` | `upto=5`, or `missing=5 hint=3@1` |
//! | `heartbeat`, `heartbeat_reply`, `commit` | `commit=3`, `read=1` |
//! | `read`, `read_reply` | `attempt=1`, `index=3` |
//! | `snapshot_offer` | `last=5@2 chunks=3 members=n1-n2 membership_at=0` |
//! | `snapshot_chunk`, `snapshot_have` | `snapshot=1`, `number=0`, `next=2` |
//! | `timeout_now`, `stale`, `removed` | |
//!
//! Missing arguments are zero or no.

use std::collections::BTreeMap;
use std::error::Error;
use std::str::FromStr;

use bytes::Bytes;
use kv_core::model::id::{Index, Replica, Term};
use kv_core::model::message::raft::{
    Appended, Entry, EntryId, Manifest, Membership, Payload, RaftBody,
};

/// The named arguments of a command.
pub(super) type NamedArgs<'a> = BTreeMap<&'a str, &'a str>;

/// The number in a named argument, or zero if it is missing.
pub(super) fn number<T: FromStr + Default>(
    pairs: &NamedArgs<'_>,
    name: &str,
) -> Result<T, Box<dyn Error>> {
    let parse = |text: &&str| text.parse().map_err(|_| format!("{name}={text} is not a number"));
    Ok(pairs.get(name).map(parse).transpose()?.unwrap_or_default())
}

fn entry_id(text: &str) -> Result<EntryId, Box<dyn Error>> {
    let (index, term) = text.split_once('@').ok_or("an entry is written as INDEX@TERM")?;
    Ok(EntryId { term: Term(term.parse()?), index: Index(index.parse()?) })
}

fn id(pairs: &NamedArgs<'_>, name: &str) -> Result<EntryId, Box<dyn Error>> {
    pairs.get(name).map_or_else(|| Ok(EntryId::default()), |text| entry_id(text))
}

/// The entry with this id. Its command depends only on the id.
pub(super) fn entry(id: EntryId) -> Entry {
    let command = [id.term.0.to_be_bytes(), id.index.0.to_be_bytes()].concat();
    Entry { id, payload: Payload::Command(Bytes::from(command)) }
}

fn entries(pairs: &NamedArgs<'_>) -> Result<Vec<Entry>, Box<dyn Error>> {
    let Some(names) = pairs.get("entries") else { return Ok(Vec::new()) };
    let make = |name| {
        let mut entry = entry(entry_id(name)?);
        if pairs.contains_key("members") {
            entry.payload = Payload::Membership(Box::default());
        }
        Ok(entry)
    };
    names.split('-').map(make).collect()
}

/// Creates the body of a message of this kind.
pub(super) fn body(
    kind: &str,
    pairs: &NamedArgs<'_>,
    members: Vec<Replica>,
) -> Result<RaftBody, Box<dyn Error>> {
    let yes = |name: &str| pairs.get(name) == Some(&"yes");
    let index = |name: &str| number(pairs, name).map(Index);
    Ok(match kind {
        "pre_vote" => RaftBody::PreVote { last: id(pairs, "last")? },
        "pre_vote_reply" => RaftBody::PreVoteReply { granted: yes("granted") },
        "vote" => RaftBody::Vote { last: id(pairs, "last")?, transfer: yes("transfer") },
        "vote_reply" => RaftBody::VoteReply { granted: yes("granted") },
        "append" => RaftBody::Append {
            prev: id(pairs, "prev")?,
            entries: entries(pairs)?,
            commit: index("commit")?,
        },
        "append_reply" if pairs.contains_key("missing") => {
            RaftBody::AppendReply(Appended::Missing {
                prev: index("missing")?,
                hint: id(pairs, "hint")?,
            })
        }
        "append_reply" => RaftBody::AppendReply(Appended::UpTo(index("upto")?)),
        "heartbeat" => {
            let commit = index("commit")?;
            RaftBody::Heartbeat { commit, leader_commit: commit, read: number(pairs, "read")? }
        }
        "heartbeat_reply" => RaftBody::HeartbeatReply { read: number(pairs, "read")? },
        "commit" => RaftBody::Commit { commit: index("commit")? },
        "read" => RaftBody::Read { attempt: number(pairs, "attempt")? },
        "read_reply" => {
            RaftBody::ReadReply { attempt: number(pairs, "attempt")?, index: index("index")? }
        }
        "snapshot_offer" => RaftBody::Offer(Box::new(Manifest {
            last: id(pairs, "last")?,
            membership: Membership::of(members),
            membership_at: index("membership_at")?,
            chunks: vec![0; number(pairs, "chunks")?],
        })),
        "snapshot_chunk" => RaftBody::Chunk {
            snapshot: number(pairs, "snapshot")?,
            number: number(pairs, "number")?,
            bytes: Bytes::from_static(b"chunk"),
        },
        "snapshot_have" => {
            RaftBody::Have { snapshot: number(pairs, "snapshot")?, next: number(pairs, "next")? }
        }
        "timeout_now" => RaftBody::TimeoutNow,
        "stale" => RaftBody::Stale,
        "removed" => RaftBody::Removed,
        "state_lost" => RaftBody::StateLost { applied: index("applied")? },
        other => return Err(format!("there is no message kind {other}").into()),
    })
}
