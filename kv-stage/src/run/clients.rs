//! The clients that the web page draws, such as "phone" or "Ann", with their requests and answers.
//!
//! The simulator hands a request to its node at once. So that eyes can follow it, a request first travels across the
//! *stage*, the drawing of the cluster, for some frames, and so does its answer. [`Activity`] has these phases. The
//! stage moves a client through them with `request`, `count_frame`, `send`, `activity_after_outcome` and `receive`.
//!
//! A client may also *repeat* a read by itself, which is not animated unless the answer differs. A *twin* is a copy of
//! the run with other settings, whose clients imitate the requests of the original ones.

use std::rc::Rc;

use kv_core::model::Keyspace;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, ClientOperation, OperationRecord, World};

use super::answer::{Answer, request_word};
use super::answer_anomalies::is_read;
use super::cluster::Cluster;
use super::setup::Extra;
use crate::scene::{State, Word};
use crate::words::{called, first_word, name};

/// The most clients that fit on the stage.
pub(crate) const CLIENTS_MAX: usize = 4;
/// The simulator's number for the first client, above those of the background traffic.
///
/// Only even numbers are used. In `eventual`, a simulated client with an odd number keeps its context between requests.
/// One with an even number keeps none, so each of its writes reads first.
const FIRST_ID: u16 = 1_000;
/// How many frames a message takes between a client and its node.
const TRAVEL_FRAMES: u32 = 36;
/// How many answers of a client are remembered.
const ANSWERS_MAX: usize = 20;

#[derive(Clone, Default)]
pub(crate) struct Client {
    pub(crate) name: String,
    /// The client's number in the simulator. With `None`, each request comes from a new client.
    pub(crate) id: Option<u16>,
    node: u16,
    request: Option<ClientOperation>,
    /// The answer to the latest request. While the client repeats a read, the earlier answer stays.
    pub(crate) answer: Option<Rc<Answer>>,
    /// The latest answers, oldest first.
    pub(crate) answers: Vec<Rc<Answer>>,
    /// How many of the oldest `answers` were cleared from the client's screen by `forget_request`.
    cleared_answers: usize,
    activity: Activity,
    frames_in_activity: u32,
    /// Whether the latest request only repeats a read, and so is not animated. This stays set after the answer.
    is_request_a_repeat: bool,
}

#[derive(Clone, Default)]
pub(crate) enum Activity {
    #[default]
    Idle,
    /// The request travels to the node.
    Sending,
    /// The client waits for the outcome of the operation with this number.
    Waiting(u64),
    /// The answer travels to the client.
    Receiving(Rc<Answer>),
}

impl Client {
    /// The client's latest answer as a short coloured text, such as "eggs".
    pub(crate) fn answer_word(&self) -> Option<&Word> {
        self.answer.as_ref().map(|answer| &answer.word)
    }

    /// The client's name as it appears in a sentence.
    pub(crate) fn name_in_sentence(&self) -> String {
        called(&self.name)
    }

    /// The value that the latest request writes.
    pub(crate) fn value(&self) -> Option<&bytes::Bytes> {
        self.request.as_ref()?.value()
    }

    pub(crate) fn is_busy(&self) -> bool {
        !matches!(self.activity, Activity::Idle)
    }

    pub(crate) fn is_sending(&self) -> bool {
        matches!(self.activity, Activity::Sending)
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.is_busy() && self.request.as_ref().is_some_and(|request| request.name() == "get")
    }

    /// Whether the client has repeated a read, and still waits for the answer.
    pub(crate) fn is_repeating(&self) -> bool {
        self.is_busy() && self.is_request_a_repeat
    }

    /// Whether this answer belongs to a repeated read, and says the same as the previous answer.
    pub(crate) fn is_unchanged_repeat(&self, answer: &Answer) -> bool {
        self.is_request_a_repeat && self.answer_word() == Some(&answer.word)
    }

    /// The operation whose answer has not reached the client yet.
    pub(crate) fn awaited<'a>(&self, world: &'a World) -> Option<&'a OperationRecord> {
        let number = match &self.activity {
            Activity::Waiting(number) => *number,
            Activity::Receiving(answer) => answer.record.number,
            Activity::Idle | Activity::Sending => return None,
        };
        // The simulator forgets old operations, so the first one that it finds may be a later one.
        world.operations_since(number).next().filter(|record| record.number == number)
    }

    pub(crate) fn node(&self) -> u16 {
        self.node
    }

    /// The request that has no answer yet.
    pub(crate) fn pending(&self) -> Option<&ClientOperation> {
        if self.is_busy() { self.request.as_ref() } else { None }
    }

    /// The answers that the client's screen lists: those since it was last cleared, oldest first.
    pub(crate) fn answers_on_screen(&self) -> impl DoubleEndedIterator<Item = &Answer> {
        self.answers[self.cleared_answers..].iter().map(Rc::as_ref)
    }

    /// The request or answer that travels, and its distance from the client, in thousandths of the way to the node.
    pub(crate) fn travelling_message(&self) -> Option<(Word, u32)> {
        let progress = self.frames_in_activity.min(TRAVEL_FRAMES) * 1_000 / TRAVEL_FRAMES;
        match &self.activity {
            Activity::Sending => {
                self.request.as_ref().map(|request| (request_word(request), progress))
            }
            Activity::Receiving(answer) => Some((answer.word.clone(), 1_000 - progress)),
            Activity::Idle | Activity::Waiting(_) => None,
        }
    }

    /// Connects the client to the next node that listens, if its own does not. A real client does the same when its
    /// connection is refused. A frozen node still accepts connections, so its clients stay.
    fn leave_dead_node(&mut self, cluster: &Cluster) {
        if cluster.setup.clients_never_fail_over {
            return;
        }

        let listens = |node: &u16| matches!(cluster.state(*node), State::Up | State::Frozen);
        let mut candidates = (self.node..cluster.world.nodes()).chain(0..self.node);
        if let Some(node) = candidates.find(listens) {
            self.node = node;
        }
    }

    fn begin(&mut self, activity: Activity) {
        self.activity = activity;
        self.frames_in_activity = 0;
    }

    /// What a waiting client does now that its operation has ended. `None` if the client is not waiting, or must wait
    /// longer.
    ///
    /// With `may_retry`, a read whose node has crashed is sent again. A twin passes false, because its clients only
    /// imitate.
    pub(crate) fn activity_after_outcome(
        &self,
        cluster: &Cluster,
        may_retry: bool,
    ) -> Option<Activity> {
        let Activity::Waiting(_) = self.activity else { return None };
        let Some(record) = self.awaited(&cluster.world) else {
            // The simulator has forgotten the operation among too many others, so no answer will come.
            return Some(Activity::Idle);
        };
        if may_retry && can_retry_elsewhere(cluster, record) {
            return Some(Activity::Sending);
        }

        // There is no answer while the operation is still running.
        let answer = Answer::new(cluster, &self.name, record)?;
        Some(Activity::Receiving(answer.into()))
    }
}

/// All named clients. They can be read as a slice, but only these methods change them.
#[derive(Clone, Default)]
pub(crate) struct Clients(Vec<Client>);

impl std::ops::Deref for Clients {
    type Target = [Client];

    fn deref(&self) -> &[Client] {
        &self.0
    }
}

impl Clients {
    // Finding clients, and connecting them to nodes.

    /// Whether a request or an answer is travelling. Simulated time then stands still.
    pub(crate) fn have_travelling_message(&self) -> bool {
        self.iter()
            .any(|client| matches!(client.activity, Activity::Sending | Activity::Receiving(_)))
    }

    pub(crate) fn index_of(&self, name: &str) -> Result<usize, ActionRefused> {
        let index = self.0.iter().position(|client| client.name == name);
        index.ok_or_else(|| ActionRefused(format!("there is no client named {name}")))
    }

    pub(crate) fn named(&self, name: &str) -> Result<&Client, ActionRefused> {
        Ok(&self.0[self.index_of(name)?])
    }

    /// Connects the clients of one node to another.
    pub(crate) fn reconnect(&mut self, from: u16, to: u16) {
        for client in &mut self.0 {
            if client.node == from {
                client.node = to;
            }
        }
    }

    /// Connects a client to a node, and creates the client if it is new. Returns its index.
    pub(crate) fn place(
        &mut self,
        cluster: &Cluster,
        client_name: &str,
        node: u16,
    ) -> Result<usize, ActionRefused> {
        if node >= cluster.world.nodes() {
            return refuse(format!("there is no node {}", name(node)));
        }

        let index = self.index_of(client_name).unwrap_or(self.0.len());
        // A new client gets the next free index, so only a new one can exceed the limit.
        if index == CLIENTS_MAX {
            return refuse(format!("the stage can show at most {CLIENTS_MAX} clients"));
        }

        let is_new = index == self.0.len();
        if is_new {
            // Where clients never fail over, as in a puzzle, each request counts as that of a new client.
            let has_fixed_id = !cluster.setup.clients_never_fail_over;
            let id = if has_fixed_id { Some(FIRST_ID + 2 * index as u16) } else { None };
            self.0.push(Client { name: client_name.into(), id, ..Client::default() });
        }
        self.0[index].node = node;
        Ok(index)
    }

    // Beginning, redirecting and giving up requests.

    /// Lets a client begin a request. `command` is a command of the simulator, such as `get n1 cart`, or a short form
    /// for the first key that is shown: `look`, `save VALUE` or `erase`.
    pub(crate) fn request(
        &mut self,
        cluster: &Cluster,
        client_name: &str,
        command: &str,
    ) -> Result<(), ActionRefused> {
        let on_shown_key = |verb| {
            self.named(client_name)
                .map(|sender| cluster.request_command(verb, sender.node, cluster.key()))
        };
        let command = match first_word(command) {
            ("look", "") => on_shown_key("get")?,
            ("erase", "") => on_shown_key("delete")?,
            ("save", value) if saves_only_if_absent(cluster) => {
                format!("{} {value} if=absent", on_shown_key("put")?)
            }
            ("save", value) => format!("{} {value}", on_shown_key("put")?),
            _ => command.into(),
        };

        let action = Action::parse(&cluster.world, &command)?;
        cluster.world.check_action(&action)?;
        let Action::Client { client: id, node, operation } = action else {
            return refuse("a client can only put, get and delete");
        };

        let index = self.place(cluster, client_name, node)?;
        let client = &mut self.0[index];
        // The command may name the client's number in the simulator. Otherwise, the client keeps its number.
        client.id = id.or(client.id);
        client.request = Some(operation);
        client.answer = None;
        client.is_request_a_repeat = false;
        client.begin(Activity::Sending);
        self.leave_dead_nodes(cluster);
        Ok(())
    }

    /// Lets a client read the shown key although nobody has told it to. Returns whether the read has begun. The last
    /// answer stays on the client's screen until the new one comes. A read that `is_repeat` is not animated.
    pub(crate) fn read_unprompted(
        &mut self,
        cluster: &Cluster,
        index: usize,
        is_repeat: bool,
    ) -> bool {
        // `request` clears the last answer, so keep it here, and put it back afterwards.
        let Client { name, answer, .. } = self.0[index].clone();
        if self.request(cluster, &name, "look").is_err() {
            return false;
        }

        self.0[index].answer = answer;
        self.0[index].is_request_a_repeat = is_repeat;
        true
    }

    /// Redirects the requests that travel to a node which does not listen.
    pub(crate) fn leave_dead_nodes(&mut self, cluster: &Cluster) {
        for client in self.0.iter_mut().filter(|client| client.is_sending()) {
            client.leave_dead_node(cluster);
        }
    }

    /// Moves a client on from a dead node, and returns the node for its next request. This serves the clients that run
    /// an application of their own, whose requests are not animated.
    pub(crate) fn choose_node(&mut self, index: usize, cluster: &Cluster) -> u16 {
        self.0[index].leave_dead_node(cluster);
        self.0[index].node
    }

    pub(crate) fn forget_requests(&mut self) {
        for index in 0..self.0.len() {
            self.forget_request(index);
        }
    }

    /// Gives up a client's request, and clears its screen.
    pub(crate) fn forget_request(&mut self, index: usize) {
        let client = &mut self.0[index];
        client.request = None;
        client.answer = None;
        client.activity = Activity::Idle;
        client.cleared_answers = client.answers.len();
    }

    // Carrying a request to its node, and the answer back.

    pub(crate) fn begin(&mut self, index: usize, activity: Activity) {
        self.0[index].begin(activity);
    }

    /// Moves a client's request or answer on by one frame. Returns `None` until an activity has lasted `TRAVEL_FRAMES`
    /// frames, and then the activity: `Sending` means that the request has arrived, and `Receiving` the answer.
    pub(crate) fn count_frame(&mut self, index: usize) -> Option<Activity> {
        let client = &mut self.0[index];
        client.frames_in_activity += 1;
        let has_arrived = client.frames_in_activity >= TRAVEL_FRAMES;
        if has_arrived { Some(client.activity.clone()) } else { None }
    }

    /// Gives a twin's client the request of the original one. Returns whether that was possible.
    pub(crate) fn imitate(&mut self, cluster: &Cluster, original: &Client) -> bool {
        let Ok(index) = self.place(cluster, &original.name, original.node) else { return false };
        let client = &mut self.0[index];
        client.id = original.id;
        client.request.clone_from(&original.request);
        client.is_request_a_repeat = original.is_request_a_repeat;
        if !original.is_request_a_repeat {
            client.answer = None;
        }
        true
    }

    /// Hands a request to its node. If the simulator refuses the request, the client gives it up.
    pub(crate) fn send(&mut self, index: usize, world: &mut World) {
        let Some(client) = self.0.get_mut(index) else { return };

        let number = client
            .request
            .clone()
            .and_then(|operation| start_operation(world, client.id, client.node, operation));
        client.begin(number.map_or(Activity::Idle, Activity::Waiting));
    }

    /// Hands an answer to its client.
    pub(crate) fn receive(&mut self, index: usize, answer: &Rc<Answer>) {
        let client = &mut self.0[index];
        client.answer = Some(answer.clone());
        client.answers.push(answer.clone());

        if client.answers.len() > ANSWERS_MAX {
            // Drop an old read if there is one, so that repeated reads do not push the writes off the client's screen.
            let older_half = &client.answers[..ANSWERS_MAX / 2];
            let oldest_read = older_half.iter().position(|answer| is_read(&answer.record));
            let oldest_answer = 0;
            let dropped = oldest_read.unwrap_or(oldest_answer);
            client.answers.remove(dropped);
            if dropped < client.cleared_answers {
                client.cleared_answers -= 1;
            }
        }
        client.begin(Activity::Idle);
    }
}

/// Starts a client's operation at a node. Returns the operation's number, or `None` if the simulator refuses it.
pub(super) fn start_operation(
    world: &mut World,
    client: Option<u16>,
    node: u16,
    operation: ClientOperation,
) -> Option<u64> {
    world.act(Action::Client { client, node, operation }).ok()?;
    // The simulator records the operation as it accepts it, so the last record has its number.
    world.operations().last().map(|record| record.number)
}

/// Whether the key stands for something that only one client may have, and clients use conditional writes to claim it.
fn saves_only_if_absent(cluster: &Cluster) -> bool {
    cluster.has(Extra::Exclusive)
        && cluster.setup.habits.conditional
        && cluster.setup.keyspace == Keyspace::Strong
}

/// Whether this is a read whose node has crashed, and which another node could answer.
fn can_retry_elsewhere(cluster: &Cluster, record: &OperationRecord) -> bool {
    let is_lost = matches!(record.outcome, Some((_, Err(_)))) && !cluster.world.is_up(record.node);
    let may_fail_over = is_read(record) && !cluster.setup.clients_never_fail_over;
    let is_some_node_awake = || cluster.awake().next().is_some();
    is_lost && may_fail_over && is_some_node_awake()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_goes_to_the_next_node_if_its_own_is_down() {
        let mut cluster = Cluster::new("").unwrap();
        let mut clients = Clients::default();
        let n1 = 0;
        let n2 = 1;
        cluster.world.act(Action::Crash { node: n1 }).unwrap();
        clients.request(&cluster, "phone", "get n1 cart").unwrap();
        assert!(clients.have_travelling_message());
        assert_eq!(clients[0].node, n2);
    }
}
