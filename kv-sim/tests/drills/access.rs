//! Drills of access rights, in which a user is removed while a node is cut off or a request waits.
//!
//! Each node checks rights with its own copy of the users. A node that is cut off cannot learn of a removal, so it may
//! go on serving the user, but only for the *rights delay*. And once a node knows of the removal, it must not carry out
//! a request of that user that is still waiting.
//!
//! Two further drills switch authentication off and on, and run a scan while the users keep changing.
//!
//! The drills have one user, `NAME`, and one key, `KEY`. They send each request with an `Attempt`, which names the
//! token and the right that it needs. From that, the [monitor](kv_sim::check::access) checks the answer. So a drill
//! need not say which answers it expects: `ask_everything` and `await_answers` fail if the monitor finds a wrong one.

use kv_core::model::Keyspace;
use kv_core::model::auth::{AccessRules, AuthChange, ROOT};
use kv_core::model::error::Unknown;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest};
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions, ScanRequest};
use kv_core::model::request::{Coverage, Reply, Request};
use kv_core::model::time::Micros;
use kv_core::node::Node;
use kv_core::node::metadata::METADATA;

use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::{get, put, replicas};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;
use kv_sim::clients::requests::Submission;
use kv_sim::clients::users::{self, Attempt, KEY, NAME, Right, Token};

/// The user's signing key consists of this byte, repeated.
const USER_KEY: u8 = 1;

/// The token of the user.
const TOKEN: Token = Token::Signed(USER_KEY);

/// An idle node is cut off, and may be paused, while the user is removed. Later it restarts, still alone.
pub(super) fn long_cut(cluster: &mut Cluster) -> Verdict {
    let (node, other) = create_user(cluster)?;
    ask_everything(cluster, node)?;

    // The monitor counts the answers by kind. Each kind must have occurred, except for denials.
    let counts = cluster.world.monitor().access().counts();
    let is_served = counts.iter().all(|(kind, times)| *times > 0 || *kind == "user: denied");
    require!(is_served, "a user with all rights is not served: {counts:?}");

    cut_off(cluster, node)?;
    change_users(cluster, other, AuthChange::RemoveUser(NAME.into()))?;
    ask_everything(cluster, node)?;

    // The rights delay runs out, with an eighth to spare. In half of the runs, the node is paused for that time.
    let is_paused = cluster.rng.below(2) == 0;
    if is_paused {
        cluster.act(Action::Pause { node })?;
    }
    cluster.run_for(Micros(AccessRules::default().rights_delay.0 / 8 * 9));
    if is_paused {
        cluster.act(Action::Resume { node })?;
    }
    ask_everything(cluster, node)?;
    // Only the node that is cut off may stop serving. The others can still confirm their users with each other.
    require!(cluster.is_ready(other), "n{} has a majority, but is not ready", other + 1);

    // A restart must not make the node trust its outdated users again.
    cluster.crash_and_restart(node)?;
    cluster.run_for(Micros::from_millis(10_000));
    ask_everything(cluster, node)?;

    cluster.act(Action::Heal)?;
    cluster.wait_until_settled()?;
    ask_everything(cluster, node)
}

/// Reads and writes wait at a node that is cut off, for a leader or for a causal write. Their user is removed, and the
/// node returns within the rights delay. The writes must not take effect.
pub(super) fn waiting_requests(cluster: &mut Cluster) -> Verdict {
    let (node, other) = create_user(cluster)?;
    cut_off(cluster, node)?;

    // The node misses this write, so requests with the write's context have to wait there.
    let written = cluster.call_expecting_ok(other, put(Keyspace::Causal, KEY, "kept".into()))?;
    let Reply::Causal(CausalReply::Key(written)) = written else { return Err("no context".into()) };
    let causal = |access| {
        let request = CausalRequest::Key { key: KEY, access, context: written.context.clone() };
        Request::Causal { request, timeout: None }
    };

    change_users(cluster, other, AuthChange::RemoveUser(NAME.into()))?;
    for (needs, mut request) in [
        (Right::Read(Keyspace::Strong), get(Keyspace::Strong, KEY)),
        (Right::Write(Keyspace::Strong), put(Keyspace::Strong, KEY, KEY)),
        (Right::Read(Keyspace::Causal), causal(Access::Get)),
        (Right::Write(Keyspace::Causal), causal(Access::Put(KEY))),
    ] {
        set_timeout(&mut request, Micros::from_millis(60_000));
        let attempt = Attempt { kind: "a waiting request", token: TOKEN, needs };
        cluster.world.ask(Submission::of_user(&cluster.world, node, None, attempt, request));
    }

    cluster.act(Action::Heal)?;
    await_answers(cluster)?;
    cluster.wait_until_settled()?;
    // Neither put has taken effect: the strong key is still absent, and the causal one has its earlier value.
    cluster.require_value(Keyspace::Strong, &KEY, None)?;
    cluster.require_value(Keyspace::Causal, &KEY, Some(&"kept".into()))
}

/// A forwarded delete waits for a paused replica while the users change. It may go on only if its user still exists.
pub(super) fn forwarded_writes(cluster: &mut Cluster) -> Verdict {
    // With one more member, even the smallest cluster has a node without a replica of a key of `eventual`.
    cluster.start_spare(FIRST_NODE)?;
    cluster.wait_until_settled()?;
    create_user(cluster)?;

    // The delete is sent to a node without a replica, which has to forward it.
    let keyspace = one_of(&[Keyspace::Eventual, Keyspace::Causal], &mut cluster.rng);
    let holders = replicas(&cluster.layout()?, keyspace, &KEY);
    let is_outsider = |node: &u16| !holders.contains(&cluster.world.node_id(*node));
    let Some(outsider) = cluster.running().into_iter().find(is_outsider) else { return Ok(()) };
    let paused = cluster.index_of(holders[holders.len() - 1]);

    let mut delete = blocked_delete(cluster, keyspace, paused, holders.len() as u32)?;
    set_timeout(&mut delete, Micros::from_millis(600_000));
    let attempt =
        Attempt { kind: "a forwarded write", token: TOKEN, needs: Right::Write(keyspace) };
    cluster.world.ask(Submission::of_user(&cluster.world, outsider, None, attempt, delete));
    cluster.run_for(cluster.millis(10).plus_latencies(3));

    // Either the user of the delete is removed, or another user, root, gets a new signing key.
    let is_removed = cluster.rng.below(2) == 0;
    let auth_change =
        if is_removed { AuthChange::RemoveUser(NAME.into()) } else { users::user(ROOT, ROOT, 2) };
    change_users(cluster, outsider, auth_change)?;
    cluster.run_for(cluster.millis(10).plus_latencies(6));

    let still_waits = has_open_requests(cluster);
    // In `eventual`, any change of users makes the delete read its quorum again. That fails if the paused replica is
    // suspected by then, so only a delete of `causal` must outlast the change of another user.
    if is_removed {
        require!(!still_waits, "the write of a removed user still waits");
    } else if keyspace == Keyspace::Causal {
        require!(still_waits, "a change of another user has ended a write");
    }

    cluster.act(Action::Heal)?;
    cluster.act(Action::Resume { node: paused })?;
    await_answers(cluster)?;
    cluster.wait_until_settled()?;

    // The read below has no context, so in `causal` it may miss the latest write until that has spread.
    cluster.run_for(cluster.millis(5_000).plus_latencies(10));
    let kept = "kept".into();
    // A delete that was still waiting has taken effect by now. One that had ended must have left the value.
    let expected = if still_waits { None } else { Some(&kept) };
    cluster.require_value(keyspace, &KEY, expected)
}

/// Writes a value at the replica `node`, and pauses that replica. Returns a delete that must wait for it. In
/// `eventual`, the delete first reads from all `replicas`. In `causal`, its context names the write, which only the
/// paused replica has.
fn blocked_delete(
    cluster: &mut Cluster,
    keyspace: Keyspace,
    node: u16,
    replicas: u32,
) -> Verdict<Request> {
    let write = put(keyspace, KEY, "kept".into());
    if keyspace == Keyspace::Eventual {
        cluster.call_expecting_ok(node, write)?;
        cluster.act(Action::Pause { node })?;
        let options = QuorumOptions { read_quorum: Some(replicas), ..QuorumOptions::default() };
        return Ok(EventualRequest::Delete { key: KEY, basis: Basis::ReadFirst, options }.into());
    }

    // The replica is cut off first, so that it cannot pass the write on.
    cut_off(cluster, node)?;
    let Reply::Causal(CausalReply::Key(written)) = cluster.call_expecting_ok(node, write)? else {
        return Err("no context".into());
    };
    cluster.act(Action::Pause { node })?;
    let request = CausalRequest::Key { key: KEY, access: Access::Delete, context: written.context };
    Ok(Request::Causal { request, timeout: None })
}

/// While authentication is off, a node that is cut off serves keys to anybody: it is *open*. Switching authentication
/// on again is therefore complete only once that node has confirmed it.
pub(super) fn off_and_on(cluster: &mut Cluster) -> Verdict {
    let (node, other) = create_user(cluster)?;
    change_users(cluster, node, AuthChange::Enabled(false))?;
    cut_off(cluster, node)?;
    cluster.crash_and_restart(node)?;
    cluster.run_for(Micros::from_millis(10_000));
    // With authentication off, the rights delay does not apply, so the lone node must go on serving keys.
    let report = cluster.world.diagnosis(node).ok_or("there is no status")?;
    let refuses_keys =
        report.findings.iter().any(|finding| finding.summary.contains("refuses all keys"));
    require!(!refuses_keys, "n{} refuses keys", node + 1);

    // The node cannot confirm the change, so the answer must say that it is still open.
    let enable = Request::from(AdminRequest::ChangeAuth(AuthChange::Enabled(true)));
    let member = format!("n{}", node + 1).into();
    let outcome = cluster.call(other, enable.clone())?;
    require!(
        outcome == Err(Unknown::StillOpen { member }.into()),
        "a node is open after {outcome:?}"
    );

    // Once the change is confirmed, it must hold on every node, even after a crash.
    cluster.act(Action::Heal)?;
    cluster.call_until_done(other, &enable)?;
    cluster.crash_and_restart(node)?;
    let requires_authentication =
        |node: &Node| node.layout().is_some_and(|layout| layout.auth.enabled);
    require!(
        cluster.live_nodes().all(requires_authentication),
        "a node is open after a confirmation"
    );
    Ok(())
}

/// Each change of a user makes a new layout, because the users are part of it. A scan that needs many round trips must
/// finish although the layout keeps changing.
pub(super) fn scan_while_users_change(cluster: &mut Cluster) -> Verdict {
    let node = cluster.leader(METADATA)?;
    let timeout = Some(cluster.millis(200).plus_latencies(60));
    let scan =
        ScanRequest { limit: 1, coverage: Coverage::Complete, timeout, ..ScanRequest::default() };
    let number = cluster.send(node, EventualRequest::Scan(scan).into());

    // The user gets a new signing key again and again, until the scan has ended.
    for signing_key in 0..=u8::MAX {
        if cluster.is_unanswered(number) {
            let change = users::user(NAME, ROOT, signing_key);
            cluster.send(node, AdminRequest::ChangeAuth(change).into());
            cluster.run_for(cluster.latencies(3));
        }
    }
    cluster.await_outcome(number)?.map(drop).map_err(|error| format!("the scan fails: {error}"))
}

/// Creates a user with all rights, and switches authentication on. Returns two nodes with a replica of `KEY` in
/// `causal`.
fn create_user(cluster: &mut Cluster) -> Verdict<(u16, u16)> {
    let &[node, other, ..] = &replicas(&cluster.layout()?, Keyspace::Causal, &KEY)[..] else {
        return Err("a causal shard has one replica".into());
    };
    let node = cluster.index_of(node);
    let other = cluster.index_of(other);

    // The arguments of `users::user` are a name, a role and a signing key.
    let root = users::user(ROOT, ROOT, 0);
    let user = users::user(NAME, ROOT, USER_KEY);
    for step in [root, user, AuthChange::Enabled(true)] {
        change_users(cluster, node, step)?;
    }
    cluster.wait_until_settled()?;
    Ok((node, other))
}

fn set_timeout(request: &mut Request, span: Micros) {
    if let Some(timeout) = request.timeout_mut() {
        *timeout = Some(span);
    }
}

/// Changes the users through a node, and waits until that is done.
fn change_users(cluster: &mut Cluster, node: u16, change: AuthChange) -> Verdict {
    cluster.call_until_done(node, &AdminRequest::ChangeAuth(change).into())
}

/// Separates a node from all others, and waits until both sides have noticed.
fn cut_off(cluster: &mut Cluster, node: u16) -> Verdict {
    cluster.act(cluster.isolation_of(node))?;
    cluster.run_for(cluster.millis(10_000).plus_latencies(30));
    Ok(())
}

/// Sends the user's requests of every kind to a node, and checks the answers.
fn ask_everything(cluster: &mut Cluster, node: u16) -> Verdict {
    for (attempt, request) in users::requests(&cluster.world, cluster.world.node_id(node), TOKEN) {
        cluster.world.ask(Submission::of_user(&cluster.world, node, None, attempt, request));
    }
    await_answers(cluster)
}

fn has_open_requests(cluster: &Cluster) -> bool {
    cluster.world.clients().open_requests().next().is_some()
}

/// Waits for all open requests, and fails if the monitor has seen an answer that was not allowed.
fn await_answers(cluster: &mut Cluster) -> Verdict {
    cluster.wait_until(
        cluster.millis(30_000).plus_latencies(100),
        "the user has all answers",
        |cluster| !has_open_requests(cluster),
    )?;
    cluster.world.monitor().access().verdict()
}
