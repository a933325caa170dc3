//! Runs a watch at one node for a drill, as a server would.
//!
//! In the core, a [`Watcher`] decides which requests a watch needs, and turns their answers into events. [`Shell`]
//! sends those requests, several at a time, and translates the events of all three kinds of watches into one form.
//!
//! A drill calls [`Position::open`] to begin a watch, and then [`OpenWatch::next`] to get its events. A watch that is
//! over returns an `End` with the reason. The watcher gives each of its concurrent requests a *slot*, by which it
//! recognizes the answer.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::Unavailable;
use kv_core::model::id::Revision;
use kv_core::model::request::Request;
use kv_core::model::request::strong::KeyChange;
use kv_core::model::time::Mono;
use kv_core::shell::watch::{
    Creation, End, Env, Event, EventualWatch, Slot, Step, StreamEvent, StrongWatch, WatchStream,
    Watcher,
};

use super::cluster::Cluster;

/// A kind of watch of all keys, with the last position that its client has got. With `None`, the watch begins now.
#[derive(Clone, Debug)]
pub(super) enum Position {
    /// A watch of `eventual`, whose position is an opaque text.
    Eventual(Option<String>),
    /// A watch of `strong`, with a revision for each shard.
    Strong(Option<Vec<Revision>>),
    /// A watch of the first shard, as the API of etcd offers it.
    Etcd(Option<Revision>),
}

/// The keys in an event, and the position after it. The first event has no keys, and neither have the *signs of life*
/// that an idle watch sends.
pub(super) struct Seen {
    pub(super) keys: Vec<Bytes>,
    pub(super) position: Position,
}

/// A running watch of any kind.
pub(super) trait OpenWatch {
    /// Does what is due, up to the next event. Returns `None` if simulated time must pass first.
    fn next(&mut self, cluster: &mut Cluster) -> Result<Option<Seen>, End>;
}

impl Position {
    /// Opens a watch at a node, which continues from this position.
    pub(super) fn open(&self, cluster: &Cluster, node: u16) -> Result<Box<dyn OpenWatch>, End> {
        let env = env(cluster, node)?;
        match self {
            Self::Eventual(after) => open_eventual(&env, node, after.as_deref()),
            Self::Strong(after) => open_strong(cluster.setup.shards, node, after.as_deref()),
            Self::Etcd(after) => Ok(open_etcd(&env, node, *after)),
        }
    }
}

fn open_eventual(env: &Env<'_>, node: u16, after: Option<&str>) -> Result<Box<dyn OpenWatch>, End> {
    let prefix = Bytes::new();
    let watch = EventualWatch::open(env.layout, prefix, after)?;
    Ok(Shell::boxed(node, watch, |watch, event| {
        let keys =
            if let Event::Changed(change) = event { Vec::from([change.key]) } else { Vec::new() };
        Ok(Seen { keys, position: Position::Eventual(Some(watch.position())) })
    }))
}

fn open_strong(
    shards: u32,
    node: u16,
    after: Option<&[Revision]>,
) -> Result<Box<dyn OpenWatch>, End> {
    let prefix = b"";
    let watch = StrongWatch::open(shards, prefix, after, None)?;
    Ok(Shell::boxed(node, watch, |watch, event| {
        let keys = if let Event::Changed(batch) = event { keys(batch.changes) } else { Vec::new() };
        Ok(Seen { keys, position: Position::Strong(Some(watch.position().collect())) })
    }))
}

fn open_etcd(env: &Env<'_>, node: u16, after: Option<Revision>) -> Box<dyn OpenWatch> {
    let creation = Creation {
        id: None,
        keys: KeyRange::ALL,
        after,
        previous: false,
        // The filter lets every change pass.
        wants: |_| true,
        notifies: true,
        // Each change counts as one byte, so the announced size of a message is its number of changes.
        measure: Some(|_| 1),
    };
    let mut stream = WatchStream::default();
    stream.create(creation, env.settings);

    let mut client = EtcdClient { after, position: after, announced: None, received: Vec::new() };
    Shell::boxed(node, stream, move |_, event| client.on_event(event))
}

/// Puts together the messages of an etcd watch. A large message arrives as several events: `Measured` announces its
/// size, each `Part` has some changes, and `Changed` has the last ones. Like a client of etcd, this sees a revision
/// only once all announced changes have arrived.
struct EtcdClient {
    /// Where the watch was asked to begin.
    after: Option<Revision>,
    position: Option<Revision>,
    /// How many changes the current message will have, if that was announced.
    announced: Option<u64>,
    /// The changes of the current message so far.
    received: Vec<KeyChange>,
}

impl EtcdClient {
    fn on_event(&mut self, event: StreamEvent) -> Result<Seen, End> {
        let mut complete = Vec::new();
        match event {
            // A watch that was given no position begins at the shard's current revision, the head.
            StreamEvent::Created { head, .. } => self.position = self.after.or(Some(head)),
            StreamEvent::Measured { bytes, .. } => {
                // `open_etcd` counts each change as one byte, so this is a number of changes.
                self.announced = Some(bytes);
                self.received.clear();
            }
            StreamEvent::Part { changes, .. } => self.received.extend(changes),
            StreamEvent::Changed { changes, upto, .. } => {
                // A message that was not announced consists of this one event.
                let expected = self.announced.take().unwrap_or(changes.len() as u64);
                complete = mem::take(&mut self.received);
                complete.extend(changes);
                if expected != complete.len() as u64 {
                    return Err(End::UnexpectedReply);
                }
                self.position = Some(upto);
            }
            // No other event is expected of a watch that goes on.
            _ => return Err(End::Missed),
        }
        Ok(Seen { keys: keys(complete), position: Position::Etcd(self.position) })
    }
}

/// Sends the requests of a watcher to a node, and gives it the answers.
struct Shell<W, T> {
    node: u16,
    watcher: W,
    /// Turns an event of the watcher into what the drill sees.
    translate: T,
    /// The requests that wait for the end of their pause.
    unsent: BTreeMap<Slot, Unsent>,
    /// The numbers of the requests that were sent, and whose answers the watcher has not got yet.
    sent: BTreeMap<Slot, u64>,
}

struct Unsent {
    due: Mono,
    request: Box<Request>,
}

impl<W, T> Shell<W, T>
where
    W: Watcher + 'static,
    T: FnMut(&W, W::Event) -> Result<Seen, End> + 'static,
{
    fn boxed(node: u16, watcher: W, translate: T) -> Box<dyn OpenWatch> {
        Box::new(Self { node, watcher, translate, unsent: BTreeMap::new(), sent: BTreeMap::new() })
    }
}

impl<W: Watcher, T: FnMut(&W, W::Event) -> Result<Seen, End>> OpenWatch for Shell<W, T> {
    fn next(&mut self, cluster: &mut Cluster) -> Result<Option<Seen>, End> {
        loop {
            let now = cluster.world.now();
            // The requests whose pause is over are sent.
            for (slot, unsent) in self.unsent.extract_if(.., |_, unsent| unsent.due <= now) {
                self.sent.insert(slot, cluster.send(self.node, *unsent.request));
            }

            let env = env(cluster, self.node)?;
            match self.watcher.poll(&env)? {
                // A new request replaces the earlier one in its slot.
                Step::Ask(slot, request, pause) => {
                    self.sent.remove(&slot);
                    self.unsent.insert(slot, Unsent { due: now + pause, request });
                }
                Step::Cancel(slot) => {
                    self.sent.remove(&slot);
                    self.unsent.remove(&slot);
                }
                Step::Report(event) => return (self.translate)(&self.watcher, event).map(Some),
                // The watcher has nothing more to do. Give it one answer, if any has arrived, and poll it again.
                Step::Wait(_) => {
                    let answered = self
                        .sent
                        .extract_if(.., |_, number| !cluster.is_unanswered(*number))
                        .next();
                    let Some((slot, number)) = answered else { return Ok(None) };
                    self.watcher.on_answer(&env, slot, cluster.exchange(number).outcome.clone())?;
                }
            }
        }
    }
}

/// What a watcher needs to know of its node. Fails if the node is not running.
fn env(cluster: &Cluster, node: u16) -> Result<Env<'_>, End> {
    let now = cluster.world.now();
    let env = cluster.world.node(node).and_then(|node| node.watch_env(now));
    env.ok_or_else(|| End::Failed(Unavailable::Stopped.into()))
}

fn keys(changes: Vec<KeyChange>) -> Vec<Bytes> {
    changes.into_iter().map(|change| change.key).collect()
}
