//! Three nodes in memory. A write to the `strong` keyspace survives the loss of one of them.
//!
//! [`Cluster`] is a complete shell: its network is a queue, and its clock jumps to the next deadline. Run it
//! with `cargo run -p kv-core --example three_nodes`.

#![expect(clippy::print_stdout, reason = "an example shows its results")]

use std::collections::{BTreeMap, VecDeque};

use kv_core::error::RequestError;
use kv_core::id::{NodeId, RequestId};
use kv_core::request::strong::{
    Action, Condition, Freshness, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::request::{Reply, ReplyLimit, Request};
use kv_core::storage::StoreOptions;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::time::{Micros, Mono, Now, Wall};
use kv_core::{
    AccessRules, Boot, Bytes, Caller, ContextKey, Founding, Input, Node, Output, Placement,
    Release, Scale,
};

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

fn main() -> Result<()> {
    let mut cluster = Cluster::default();
    let a = cluster.start("a", Founding::Alone)?;
    let b = cluster.start("b", Founding::Join)?;
    let c = cluster.start("c", Founding::Join)?;
    // The new members need a moment to be admitted, and to get their votes.
    cluster.run_for(Micros::from_millis(5_000));

    let revision = put(&mut cluster, a, "city", "Lisbon")?;
    println!("a wrote the key at revision {revision}");

    // The other two are a majority, and elect a new leader.
    cluster.stop(a);
    let value = get(&mut cluster, c, "city")?;
    println!("without a, c reads {value:?}");
    assert_eq!(value, Some("Lisbon".into()));

    // One node cannot know whether its value is the latest, so it refuses to answer.
    cluster.stop(b);
    let error = get(&mut cluster, c, "city").expect_err("there is no majority");
    println!("alone, c says: {error}");
    assert!(error.is::<RequestError>());
    Ok(())
}

/// Writes a key through a node, and returns the revision.
fn put(cluster: &mut Cluster, node: NodeId, key: &'static str, value: &'static str) -> Result<u64> {
    let action = Action::Put { value: value.into(), ttl: None };
    let operations = vec![WriteOperation { key: key.into(), condition: Condition::Any, action }];
    match cluster.call(node, StrongRequest::Write { operations, session: None })? {
        Reply::Strong(StrongReply::Written { revision, .. }) => Ok(revision.0),
        other => Err(format!("unexpected reply: {other:?}").into()),
    }
}

/// Reads the latest value of a key through a node.
fn get(cluster: &mut Cluster, node: NodeId, key: &'static str) -> Result<Option<Bytes>> {
    let request = StrongRequest::Get { key: key.into(), freshness: Freshness::Linearizable };
    match cluster.call(node, request)? {
        Reply::Strong(StrongReply::Value { record, .. }) => Ok(record.map(|record| record.value)),
        other => Err(format!("unexpected reply: {other:?}").into()),
    }
}

/// A node with its disk.
struct Machine {
    node: Node,
    disk: MemoryDisk,
}

/// Nodes with their disks, the network between them, and one client.
#[derive(Default)]
struct Cluster {
    machines: BTreeMap<NodeId, Machine>,
    /// The inputs that wait to be delivered, each with the node that gets it.
    inputs: VecDeque<(NodeId, Input)>,
    time: Mono,
    /// The reply to the client's open request, once it has arrived.
    reply: Option<Result<Reply, RequestError>>,
}

impl Cluster {
    /// Starts a node with an empty disk, and links it to all others.
    fn start(&mut self, name: &str, founding: Founding) -> Result<NodeId> {
        let id = NodeId::of_name(name);
        let boot = Boot {
            name: name.into(),
            address: format!("{name}:7101"),
            // A real shell must draw these two at random, at every start.
            entropy: id.0,
            context_key: ContextKey::default(),
            partitions: 8,
            shards: 1,
            founding,
            placement: Placement::default(),
            access: AccessRules::default(),
            scale: Scale::Full,
            storage: StoreOptions::SIMULATED,
            release: Release::default(),
        };
        let mut disk = MemoryDisk::default();
        let node = Node::open(boot, self.now(), &mut disk)?;

        for (&other_id, other) in &self.machines {
            self.inputs.push_back((id, Input::Link { peer: other.node.hello(), up: true }));
            self.inputs.push_back((other_id, Input::Link { peer: node.hello(), up: true }));
        }

        self.machines.insert(id, Machine { node, disk });
        self.carry_out(id);
        Ok(id)
    }

    /// Stops a node. The others lose their links to it.
    fn stop(&mut self, id: NodeId) {
        let Some(Machine { node, .. }) = self.machines.remove(&id) else { return };
        for &other in self.machines.keys() {
            self.inputs.push_back((other, Input::Link { peer: node.hello(), up: false }));
        }
    }

    /// Sends a request to a running node, which answers when the timeout ends at the latest.
    fn call(&mut self, node: NodeId, request: StrongRequest) -> Result<Reply, RequestError> {
        let timeout = Some(Micros::from_millis(10_000));
        let request = Box::new(Request::Strong { request, timeout });
        // Only one request is open at a time, so all can have the same id.
        let input = Input::Request {
            id: RequestId(1),
            caller: Caller::Anonymous,
            request,
            reply_limit: ReplyLimit::ANY,
        };
        self.inputs.push_back((node, input));

        loop {
            self.step();
            if let Some(reply) = self.reply.take() {
                return reply;
            }
        }
    }

    fn run_for(&mut self, span: Micros) {
        let end = self.time + span;
        while self.time < end {
            self.step();
        }
    }

    /// Delivers the next input. If none is waiting, time passes until a timer expires.
    fn step(&mut self) {
        let (id, input) = match self.inputs.pop_front() {
            Some(waiting) => waiting,
            None => (self.advance_to_next_deadline(), Input::Timer),
        };

        let now = self.now();
        if let Some(Machine { node, disk }) = self.machines.get_mut(&id) {
            node.handle(now, input, disk);
            self.carry_out(id);
        }
    }

    /// Moves the clock to the earliest deadline, and returns the node that has set it.
    fn advance_to_next_deadline(&mut self) -> NodeId {
        let deadlines = self.machines.iter().filter_map(|(&id, machine)| {
            let deadline = machine.node.next_deadline()?;
            Some((deadline, id))
        });
        let (deadline, id) = deadlines.min().expect("a running node has a timer");
        self.time = self.time.max(deadline);
        id
    }

    /// Carries out all outputs of a node. Most of them lead to another input.
    fn carry_out(&mut self, me: NodeId) {
        let Some(Machine { node, disk }) = self.machines.get_mut(&me) else { return };
        while let Some(output) = node.poll() {
            match output {
                Output::Send { envelope, .. } => {
                    self.inputs.push_back((envelope.to, Input::Message(envelope)));
                }
                Output::Sync { upto } => {
                    let result = disk.sync_log(upto);
                    self.inputs.push_back((me, Input::Synced { upto, result }));
                }
                Output::Job { id, job } => {
                    self.inputs.push_back((me, Input::JobDone { id, result: job.run(disk) }));
                }
                Output::Prefetch { id, read } => {
                    self.inputs.push_back((me, Input::Prefetched { id, bytes: read.run(disk) }));
                }
                Output::Reply { result, .. } => self.reply = Some(result),
                Output::Event(_) => {}
            }
        }
    }

    fn now(&self) -> Now {
        Now { mono: self.time, wall: Wall(self.time.0) }
    }
}

#[test]
fn the_example_runs() -> Result<()> {
    main()
}
