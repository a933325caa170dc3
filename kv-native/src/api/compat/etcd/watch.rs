//! etcd's service Watch: translates between etcd's messages and a [`WatchStream`], which has the rules.
//!
//! One gRPC stream carries any number of watches: the client sends requests that create and cancel them, and gets their
//! changes as responses. A *revision* is one atomic change of the store, and may touch more keys than the node can hold
//! in memory at once. The core then reports it in several *parts*, which reach the client in one of two ways:
//!
//! - If the client allows *fragments*, each part becomes responses that are marked "to be continued".
//! - Otherwise the client expects a single response, and gRPC needs its length in advance. So the core first announces
//!   the size of the revision, and the parts follow as the [*pieces*](super::pieces) of that one response.

use std::collections::BTreeMap;

use futures_util::stream::{self, Fuse};
use futures_util::{StreamExt, TryStreamExt};
use kv_core::model::error::{Code as KvCode, RequestError};
use kv_core::model::id::Revision;
use kv_core::model::request::strong::KeyChange;
use kv_core::shell::watch::{Creation, Refusal, StreamEvent, WatchStream};
use prost::Message;
use tonic::Status;

use super::client::{Client, key_range, key_value, requested_revision, revision_number};
use super::error::{NO_LEADER, grpc_status};
use super::pieces::Piece;
use super::proto::event::EventType;
use super::proto::watch_create_request::FilterType;
use super::proto::watch_request::RequestUnion;
use super::proto::{Event, KeyValue, WatchCreateRequest, WatchRequest, WatchResponse};
use super::transport::Messages;
use crate::server::limits::WatchMemory;
use crate::service::Error;
use crate::service::watch::{Polled, Runner, reserve};

/// The size at which a response is split, if the client allows that.
const FRAGMENT_BYTES: usize = 2 << 20;

/// The number of the protobuf field `events` in a response.
const EVENTS_FIELD: u32 = 11;

/// The id in a response that is about the whole stream, or about no watch: -1.
const NO_WATCH: u64 = u64::MAX;

/// The state of one stream.
struct Watches {
    client: Client,
    requests: Fuse<Messages<WatchRequest>>,
    /// The core's `WatchStream`, together with the requests that it has sent to the node.
    runner: Runner<WatchStream>,
    by_id: BTreeMap<u64, Watch>,
    /// The watch that is being created, and has no id yet.
    being_created: Option<Watch>,
    /// The revision that is being sent in pieces. While there is one, each event of the core must continue it.
    large_revision: Option<LargeRevision>,
}

/// A revision that is being sent as one response in pieces.
struct LargeRevision {
    /// The size of the events that have yet to come.
    bytes_left: u64,
    /// Whether the first piece has been sent.
    has_begun: bool,
}

type Responses = Vec<Piece<WatchResponse>>;

/// What this module keeps about one watch.
struct Watch {
    /// The size at which a response is split into fragments.
    response_bytes_max: usize,
    /// The memory of the watch, which is given back when this is dropped.
    _memory: WatchMemory,
}

/// Answers the requests on one stream, until an error occurs or the client is done.
pub(super) fn serve(
    client: Client,
    requests: Messages<WatchRequest>,
) -> Messages<Piece<WatchResponse>> {
    // `strong` fails unless the cluster has exactly one shard, and a leader if the client demands one.
    if let Err(status) = client.strong() {
        return stream::iter([Err(status)]).boxed();
    }

    let watches = Watches {
        runner: Runner::new(&client.service, WatchStream::default()),
        client,
        requests: requests.fuse(),
        by_id: BTreeMap::new(),
        being_created: None,
        large_revision: None,
    };
    let batches = stream::try_unfold(watches, |mut watches| async {
        let Some(responses) = watches.next().await? else { return Ok(None) };
        Ok::<_, Status>(Some((stream::iter(responses).map(Ok), watches)))
    });
    batches.try_flatten().boxed()
}

impl Watches {
    /// Takes one step: translates an event of the core, or else waits for the client or for the node. Returns the
    /// responses of that step, which may be none. `None` ends the stream: no watch is left, and no request can follow.
    async fn next(&mut self) -> Result<Option<Responses>, Status> {
        let deadline = match self.runner.advance().map_err(|error| self.closing_status(error))? {
            Polled::Event(event) => {
                let responses = match self.large_revision.take() {
                    Some(large) => self.continue_large_revision(large, event)?,
                    None => self.translate(event).await.into_iter().map(Piece::Whole).collect(),
                };
                return Ok(Some(responses));
            }
            Polled::Waits(deadline) => deadline,
        };

        // While the watcher is busy, for example with creating a watch, the client's next request stays unread. So at
        // most one watch is `being_created`.
        let has_watches = self.being_created.is_some() || !self.by_id.is_empty();
        tokio::select! {
            Some(request) = self.requests.next(), if self.runner.watcher.is_ready() => {
                let response = self.handle(request?).await?;
                Ok(Some(response.into_iter().map(Piece::Whole).collect()))
            }
            waited = self.runner.wait(deadline), if has_watches => {
                waited.map_err(|error| self.closing_status(error))?;
                Ok(Some(Vec::new()))
            }
            else => Ok(None),
        }
    }

    /// Passes a request on to the core. Returns a response only if there is one at once.
    async fn handle(&mut self, request: WatchRequest) -> Result<Option<WatchResponse>, Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => {
                // As at the start, the stream ends if the keyspace cannot serve this client.
                self.client.strong()?;

                let shards = 1;
                let extra_bytes = 0;
                let memory = match reserve(&self.client.service, shards, extra_bytes).await {
                    Ok(memory) => memory,
                    Err(error) => {
                        return Ok(Some(self.refuse_creation(cancel_reason_of(error)).await));
                    }
                };
                let response_bytes_max = if request.fragment { FRAGMENT_BYTES } else { usize::MAX };
                self.being_created = Some(Watch { response_bytes_max, _memory: memory });

                let status = self.client.service.status();
                self.runner.watcher.create(creation_of(request), &status.settings);
            }
            Some(RequestUnion::CancelRequest(request)) => {
                let id = request.watch_id.cast_unsigned();
                self.by_id.remove(&id);
                if let Some(position) = self.runner.watcher.cancel(id) {
                    // The response carries the current revision. If that cannot be read, the watch's position serves.
                    let current = self.client.revision().await.unwrap_or(position);
                    return Ok(Some(WatchResponse {
                        canceled: true,
                        ..self.response(id, current)
                    }));
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.runner.watcher.request_progress(),
            None => {}
        }
        Ok(None)
    }

    /// The responses for an event of the core.
    async fn translate(&mut self, reported: StreamEvent) -> Vec<WatchResponse> {
        match reported {
            StreamEvent::Changed { id, changes, upto } => self.change_responses(id, changes, upto),
            // The core announces the size of a large revision. `continue_large_revision` handles the parts that follow.
            StreamEvent::Measured { bytes, .. } => {
                self.large_revision = Some(LargeRevision { bytes_left: bytes, has_begun: false });
                Vec::new()
            }
            // A part gets here only if the client allows fragments.
            StreamEvent::Part { id, changes, upto } => {
                // `upto` is the last complete revision, so these changes belong to the next one.
                let mut responses = self.change_responses(id, changes, upto.next());
                for response in &mut responses {
                    response.fragment = true;
                }
                responses
            }
            StreamEvent::Created { id, head } => {
                if let Some(watch) = self.being_created.take() {
                    self.by_id.insert(id, watch);
                }
                vec![WatchResponse { created: true, ..self.response(id, head) }]
            }
            StreamEvent::Refused(refusal) => {
                // The texts that begin with "mvcc:" are those of etcd.
                let reason = match refusal {
                    Refusal::Denied(cause) => cancel_reason_of(RequestError::Denied(cause).into()),
                    Refusal::EmptyRange => "mvcc: watcher range is empty".into(),
                    Refusal::DuplicateId => {
                        "mvcc: duplicate watch ID provided on the WatchStream".into()
                    }
                };
                vec![self.refuse_creation(reason).await]
            }
            StreamEvent::Compacted { id, oldest } => {
                self.by_id.remove(&id);
                let response = self.response(id, Revision(0));
                vec![WatchResponse {
                    canceled: true,
                    compact_revision: revision_number(oldest),
                    ..response
                }]
            }
            StreamEvent::Progress(upto) => vec![self.response(NO_WATCH, upto)],
        }
    }

    /// Turns the next part of a large revision into pieces of its response.
    ///
    /// An error ends the stream in the middle of that response. The client then has seen none of its events, and asks
    /// for them again.
    fn continue_large_revision(
        &mut self,
        large: LargeRevision,
        next: StreamEvent,
    ) -> Result<Responses, Status> {
        let compacted = || Status::unavailable("a revision was compacted while it was sent");
        // The last part comes as `Changed`. In the others, `upto` is still the revision before the large one.
        let (id, changes, revision, is_last) = match next {
            StreamEvent::Part { id, changes, upto } => (id, changes, upto.next(), false),
            StreamEvent::Changed { id, changes, upto } => (id, changes, upto, true),
            _ => return Err(compacted()),
        };

        // The events must add up to the size that was announced.
        let events: Vec<Event> = changes.into_iter().map(etcd_event).collect();
        let bytes = events.iter().map(encoded_bytes).sum();
        let bytes_left = large.bytes_left.checked_sub(bytes).ok_or_else(compacted)?;
        if is_last && bytes_left > 0 {
            return Err(compacted());
        }

        let mut pieces = Vec::new();
        if !events.is_empty() {
            pieces.push(if large.has_begun {
                Piece::More(WatchResponse { events, ..WatchResponse::default() })
            } else {
                Piece::First(WatchResponse { events, ..self.response(id, revision) }, bytes_left)
            });
        }
        if is_last {
            pieces.push(Piece::End);
        } else {
            self.large_revision = Some(LargeRevision { bytes_left, has_begun: true });
        }
        Ok(pieces)
    }

    /// The responses for some changes of a watch: one, or several fragments if the client allows them.
    fn change_responses(
        &self,
        id: u64,
        changes: Vec<KeyChange>,
        upto: Revision,
    ) -> Vec<WatchResponse> {
        let bytes_max = self.by_id.get(&id).map_or(usize::MAX, |watch| watch.response_bytes_max);
        let events = changes.into_iter().map(etcd_event).collect();
        split_into_fragments(&self.response(id, upto), events, bytes_max)
    }

    /// Gives up the watch that is being created. etcd reports that as a watch that is both created and canceled.
    async fn refuse_creation(&mut self, cancel_reason: String) -> WatchResponse {
        self.being_created = None;
        let current = self.client.revision().await.unwrap_or_default();
        let response = self.response(NO_WATCH, current);
        WatchResponse { created: true, canceled: true, cancel_reason, ..response }
    }

    /// The status with which the stream ends after an error.
    ///
    /// etcd's Go client resumes its watches only after the code `Unavailable`, and not if the text is "no leader". A
    /// client with `needs_leader` has asked to fail, instead of waiting, while the cluster has no leader.
    fn closing_status(&self, error: Error) -> Status {
        if self.client.needs_leader && error.code() == KvCode::NoQuorum {
            return NO_LEADER.into();
        }

        let should_resume = match &error {
            Error::Request(RequestError::Unavailable(_)) => {
                !self.client.needs_leader && error.code() != KvCode::NodeStopped
            }
            _ => matches!(error, Error::TooManyWatches | Error::WatchBusy),
        };
        if should_resume { Status::unavailable(error.to_string()) } else { grpc_status(error) }
    }

    fn response(&self, id: u64, revision: Revision) -> WatchResponse {
        WatchResponse {
            header: self.client.header(revision),
            watch_id: id.cast_signed(),
            ..WatchResponse::default()
        }
    }
}

/// The watch that a request asks for, in the terms of the core.
fn creation_of(request: WatchCreateRequest) -> Creation {
    let skips_puts = request.filters().any(|filter| filter == FilterType::Noput);
    let skips_deletes = request.filters().any(|filter| filter == FilterType::Nodelete);
    // No key is empty, so the smallest possible key is a single zero byte.
    let first_key = if request.key.is_empty() { vec![0].into() } else { request.key };

    Creation {
        // With the id 0, the client lets the server choose one.
        id: if request.watch_id == 0 { None } else { Some(request.watch_id.cast_unsigned()) },
        // etcd names the first revision that is wanted, and the core the one before it.
        after: requested_revision(request.start_revision).map(Revision::previous),
        previous: request.prev_kv,
        // A change without a record is a delete.
        wants: match (skips_puts, skips_deletes) {
            (false, false) => |_| true,
            (false, true) => |change| change.record.is_some(),
            (true, false) => |change| change.record.is_none(),
            (true, true) => |_| false,
        },
        notifies: request.progress_notify,
        // Without fragments, the core must announce the size of a large revision, and measures each change with this.
        measure: if request.fragment {
            None
        } else {
            Some(|change| encoded_bytes(&etcd_event(change)))
        },
        keys: key_range(first_key, request.range_end),
    }
}

/// Why a watch was not created. The Go client compares this with the whole text of its own error.
fn cancel_reason_of(error: Error) -> String {
    let status = grpc_status(error);
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

fn etcd_event(KeyChange { revision, key, record, previous }: KeyChange) -> Event {
    let prev_kv = previous.map(|previous| key_value((key.clone(), *previous)));
    let (kind, kv) = match record {
        Some(record) => (EventType::Put, key_value((key, record))),
        None => (
            EventType::Delete,
            KeyValue { key, mod_revision: revision_number(revision), ..KeyValue::default() },
        ),
    };
    Event { r#type: kind.into(), kv: Some(kv), prev_kv }
}

/// The bytes that an event adds to an encoded response, including the tag and the length of its field.
fn encoded_bytes(event: &Event) -> u64 {
    prost::encoding::message::encoded_len(EVENTS_FIELD, event) as u64
}

/// Puts events into copies of the response `empty`, with at most about `bytes_max` in each. All but the last are marked
/// as fragments.
fn split_into_fragments(
    empty: &WatchResponse,
    events: Vec<Event>,
    bytes_max: usize,
) -> Vec<WatchResponse> {
    let mut all = Vec::new();
    let mut last = empty.clone();
    let mut bytes = 0;
    for event in events {
        bytes += event.encoded_len();
        if bytes_max < bytes && !last.events.is_empty() {
            let full = std::mem::replace(&mut last, empty.clone());
            all.push(WatchResponse { fragment: true, ..full });
            bytes = event.encoded_len();
        }
        last.events.push(event);
    }
    all.push(last);
    all
}
