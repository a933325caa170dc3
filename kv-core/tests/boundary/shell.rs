//! A shell for one node that does nothing by itself: tests pass every input and end every sync.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::io::{Boot, Founding, Input, Output};
use kv_core::model::error::RequestError;
use kv_core::model::event::EventKind;
use kv_core::model::id::{LogPosition, RequestId};
use kv_core::model::limit::Scale;
use kv_core::model::release::Release;
use kv_core::model::request::Room;
use kv_core::model::request::eventual::{
    Basis, EventualReply, EventualRequest, QuorumOptions, Record, ScanRequest,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::ring::Placement;
use kv_core::model::ring::sharding::ContextKey;
use kv_core::model::time::{Micros, Mono, Now, Wall};
use kv_core::model::version::Dot;
use kv_core::node::Node;
use kv_core::rng::Rng;
use kv_core::storage::StoreOptions;
use kv_core::storage::disk::DiskError;
use kv_core::storage::disk::memory::MemoryDisk;

type Answer = Result<Reply, RequestError>;

/// A node with its disk and outputs.
pub(crate) struct Shell {
    pub(crate) node: Node,
    pub(crate) disk: MemoryDisk,
    pub(crate) now: Now,
    /// Up to where the sync in progress covers the log.
    pub(crate) syncing: Option<LogPosition>,
    pub(crate) events: Vec<EventKind>,
    /// All outputs except replies, events and syncs.
    pub(crate) outputs: Vec<Output>,
    answers: BTreeMap<RequestId, Answer>,
    requests: u64,
    boots: u64,
}

impl Shell {
    /// Starts a node that is a cluster of its own. Everything it has written is durable.
    pub(crate) fn single_node() -> Self {
        let mut disk = MemoryDisk::default();
        let now = Now { mono: Mono(0), wall: Wall(1_700_000_000_000_000) };
        let node = open(0, now, &mut disk);
        let mut shell = Self {
            node,
            disk,
            now,
            syncing: None,
            events: Vec::new(),
            outputs: Vec::new(),
            answers: BTreeMap::new(),
            requests: 0,
            boots: 0,
        };
        shell.drain();
        shell.settle();
        shell.outputs.clear();
        shell
    }

    pub(crate) fn handle(&mut self, input: Input) {
        self.node.handle(self.now, input, &mut self.disk);
        self.drain();
    }

    pub(crate) fn request(&mut self, request: Request) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.handle(Input::Request { id, request: Box::new(request), room: Room::ANY });
        id
    }

    /// Ends the sync in progress.
    pub(crate) fn sync(&mut self, result: Result<(), DiskError>) {
        let upto = self.syncing.take().expect("a sync is in progress");
        if result.is_ok() {
            self.disk.sync_log(upto).expect("the disk can sync");
        }
        self.handle(Input::Synced { upto, result });
    }

    /// Ends syncs until none is in progress.
    pub(crate) fn settle(&mut self) {
        while self.syncing.is_some() {
            self.sync(Ok(()));
        }
    }

    /// Advances time, handles all expired timers, and ends syncs at once.
    pub(crate) fn advance(&mut self, millis: u64) {
        let until = self.now.mono + Micros::from_millis(millis);
        while let Some(due) = self.node.next_deadline().filter(|due| *due <= until) {
            self.now.mono = due.max(self.now.mono);
            self.handle(Input::Timer);
            self.settle();
        }
        self.now.mono = until;
    }

    /// Restarts the node after a power failure, in which any part of the unsynced writes may survive.
    pub(crate) fn crash(&mut self, seed: u64) {
        self.disk.crash(&mut Rng::new(seed));
        self.boots += 1;
        self.syncing = None;
        self.node = open(self.boots, self.now, &mut self.disk);
        self.drain();
        self.settle();
    }

    /// The reply to a request, if there is one.
    pub(crate) fn replies(&self, id: RequestId) -> Vec<Answer> {
        self.answers.get(&id).into_iter().cloned().collect()
    }

    fn drain(&mut self) {
        while let Some(output) = self.node.poll() {
            match output {
                Output::Reply { id, result } => {
                    let before = self.answers.insert(id, result);
                    assert!(before.is_none(), "a request is answered once");
                }
                Output::Event(event) => self.events.push(event.kind),
                Output::Sync { upto } => {
                    assert!(
                        self.syncing.replace(upto).is_none(),
                        "only one sync is in progress at a time"
                    );
                }
                other => self.outputs.push(other),
            }
        }
    }
}

fn open(entropy: u64, now: Now, disk: &mut MemoryDisk) -> Node {
    let boot = Boot {
        name: "n1".into(),
        address: "127.0.0.1:1".into(),
        entropy,
        context_key: ContextKey::default(),
        partitions: 8,
        shards: 1,
        founding: Founding::Alone,
        placement: Placement::default(),
        // Each batch starts a segment, so the next write notices a full disk.
        scale: Scale::Full,
        storage: StoreOptions { segment_bytes: 1, ..StoreOptions::SIMULATED },
        release: Release::default(),
    };
    Node::open(boot, now, disk).expect("the disk is not damaged")
}

pub(crate) fn put(key: &str, value: &str) -> Request {
    Request::Eventual(EventualRequest::Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        basis: Basis::ReadFirst,
        options: QuorumOptions::default(),
    })
}

pub(crate) fn get(key: &str) -> Request {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Request::Eventual(EventualRequest::Get { key, options: QuorumOptions::default() })
}

pub(crate) fn delete(key: &str) -> Request {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Request::Eventual(EventualRequest::Delete {
        key,
        basis: Basis::ReadFirst,
        options: QuorumOptions::default(),
    })
}

pub(crate) fn with_write_quorum(mut request: Request, nodes: u32) -> Request {
    if let Request::Eventual(EventualRequest::Put { options, .. }) = &mut request {
        options.write_quorum = Some(nodes);
    }
    request
}

/// The single value that a read found.
pub(crate) fn value_of(answers: &[Answer]) -> String {
    match answers {
        [Ok(Reply::Eventual(EventualReply::Read { values, .. }))] if values.len() == 1 => {
            String::from_utf8(values[0].value.to_vec()).expect("tests only write text")
        }
        other => panic!("expected one value, got {other:?}"),
    }
}

pub(crate) fn dot_of(answers: &[Answer]) -> Option<Dot> {
    answers.iter().find_map(|answer| match answer {
        Ok(Reply::Eventual(EventualReply::Written { dot, .. })) => Some(*dot),
        _ => None,
    })
}

pub(crate) fn scan(prefix: &str, after: Option<String>, limit: u32) -> Request {
    let (prefix, after) = (Bytes::from(prefix.to_owned()), after.map(Bytes::from));
    Request::Eventual(EventualRequest::Scan(ScanRequest {
        prefix,
        after,
        limit,
        values: true,
        ..ScanRequest::default()
    }))
}

/// The keys in a page, and whether more follow.
pub(crate) fn page_of(answers: &[Answer]) -> (Vec<String>, bool) {
    let [Ok(Reply::Eventual(EventualReply::Page { records, next }))] = answers else {
        panic!("not a page: {answers:?}");
    };
    let name = |record: &Record| String::from_utf8_lossy(&record.key).into_owned();
    (records.iter().map(name).collect(), next.is_some())
}
