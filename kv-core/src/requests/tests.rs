//! When users are current, recent and confirmed, and what waits for that: one situation at a time.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::*;
use crate::model::auth::Caller;
use crate::model::id::{Epoch, Incarnation};
use crate::model::request::admin::{AdminRequest, Certainty};
use crate::model::request::{Reply, ReplyLimit};
use crate::model::time::{Micros, Wall};
use crate::storage::StoreOptions;
use crate::storage::disk::memory::MemoryDisk;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const ID: RequestId = RequestId(1);

fn at(millis: u64) -> Mono {
    Mono(millis * 1_000)
}

fn time(millis: u64) -> Now {
    Now { mono: at(millis), wall: Wall(at(millis).0) }
}

/// The checks of a shell, which wait for the users.
struct Checks {
    requests: Requests,
    out: Outbox,
}

struct NoWrites;

impl Withdraw for NoWrites {
    fn withdraw(&mut self, _: Whose) -> Vec<UnappliedWrite> {
        Vec::new()
    }

    fn find_write(&self, _: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        None
    }
}

impl Checks {
    fn new(users: KnownUsers) -> Self {
        let requests = Requests { users, ..Requests::new(AccessRules::default()) };
        Self { requests, out: Outbox::new(NodeId(0), Incarnation(1), time(0)) }
    }

    /// Answers the check that `next` returns, if any.
    fn answer(
        &mut self,
        now: Now,
        next: impl FnOnce(&mut Requests, &mut Env<'_>) -> Option<Pending>,
    ) -> bool {
        let disk = &mut MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, disk).unwrap();
        let env = &mut Env {
            now: now.mono,
            settings: &Settings::default(),
            store: &mut store,
            disk,
            out: &mut self.out,
            awaits_folders: &|_| false,
            refusal: &|_| None,
            lookups: &|_| Lookups::default(),
        };
        self.requests.follow_users_status(now, &mut NoWrites, env.out);
        let ready = next(&mut self.requests, env);
        let Some(id) = ready.and_then(|pending| pending.work.client()) else { return false };
        env.out.reply_at_once(id, Ok(Reply::Done));
        true
    }

    fn begin(&mut self, now: Now, id: RequestId, certainty: Certainty) {
        let request = Box::new(AdminRequest::CheckUsers(certainty).into());
        let call = ClientCall { id, caller: Caller::Node, request, reply_limit: ReplyLimit::ANY };
        self.requests.users.on_input(now);
        self.answer(now, |requests, env| requests.submit(env, Work::Call(call)));
    }

    fn answers(&mut self, now: Now) -> Vec<(RequestId, Result<(), RequestError>)> {
        self.requests.users.expire(now.mono);
        while self.answer(now, Requests::next_ready) {}
        let reply = |output| match output {
            Output::Reply { id, result } => Some((id, result.map(drop))),
            _ => None,
        };
        core::iter::from_fn(|| self.requests.poll(&mut self.out)).filter_map(reply).collect()
    }
}

/// A node that has just started in epoch 5, with two other members.
fn started() -> KnownUsers {
    let mut known = KnownUsers::new(Micros::from_millis(60_000));
    known.begin(at(0), Epoch(5), [A, B].into());
    known.expect_input(at(300));
    known
}

fn running() -> KnownUsers {
    let mut known = started();
    [A, B].into_iter().for_each(|node| known.on_epoch(at(1), node, Epoch(5)));
    assert!(known.status().is_current);
    known
}

#[test]
fn a_starting_node_awaits_every_member_that_it_can_reach() {
    let mut known = started();
    known.on_epoch(at(1), A, Epoch(5));
    assert_eq!(known.current_until(), None, "the other member may know more");
    known.on_epoch(at(2), B, Epoch(7));
    known.adopt(at(3), Epoch(6), [A, B].into());
    known.on_layout(B, Epoch(6));
    assert_eq!(known.current_until(), None, "it has announced a later layout");
    known.adopt(at(4), Epoch(7), [A, B].into());
    assert_eq!(known.current_until(), Some(at(1_300)));
}

#[test]
fn a_node_that_reaches_nobody_serves_but_changes_nothing() {
    for known in [started(), running()] {
        let mut checks = Checks::new(known);
        checks.begin(time(0), ID, Certainty::Current);
        checks.begin(time(0), RequestId(2), Certainty::Confirmed);
        [A, B].into_iter().for_each(|node| checks.requests.users.stop_awaiting(node));
        assert_eq!(checks.answers(time(20)), [(ID, Ok(()))]);
        let refused = (RequestId(2), Err(Unavailable::UsersUnconfirmed.into()));
        assert_eq!(checks.answers(time(4_000)), [refused]);
        assert_eq!(checks.requests.next_deadline(), None);
    }
}

#[test]
fn a_later_layout_that_does_not_arrive_keeps_clients_out() {
    let known = started();
    let mut checks = Checks::new(known);
    checks.begin(time(0), ID, Certainty::Current);
    checks.requests.users.on_epoch(at(5_000), A, Epoch(6));
    assert_eq!(checks.answers(time(8_000)), [(ID, Err(Unavailable::UsersOutdated.into()))]);
}

#[test]
fn only_a_read_that_began_after_the_check_confirms_users() {
    let known = running();
    let mut checks = Checks::new(known);
    assert_eq!(checks.requests.begin_due_confirmation(), None, "nobody waits");
    checks.begin(time(10), RequestId(2), Certainty::Confirmed);
    let early = checks.requests.begin_due_confirmation().unwrap();
    checks.begin(time(11), ID, Certainty::Confirmed);
    let late = checks.requests.begin_due_confirmation().unwrap();
    checks.requests.users.on_read(early);
    assert_eq!(checks.answers(time(12)), [(RequestId(2), Ok(()))]);
    checks.requests.users.on_read(late);
    assert_eq!(checks.answers(time(13)), [(ID, Ok(()))]);
}

#[test]
fn nothing_from_before_a_pause_ends_the_doubt() {
    let known = running();
    let mut checks = Checks::new(known);
    checks.begin(time(10), ID, Certainty::Confirmed);
    let before = checks.requests.begin_due_confirmation().unwrap();
    checks.requests.users.on_input(time(2_000));
    checks.requests.users.on_read(before);
    [A, B].into_iter().for_each(|node| checks.requests.users.on_epoch(at(2_000), node, Epoch(5)));
    assert_eq!(checks.answers(time(2_000)), []);
    let after = checks.requests.begin_due_confirmation().unwrap();
    checks.requests.users.on_read(after);
    assert_eq!(checks.answers(time(2_001)), [(ID, Ok(()))]);
}

#[test]
fn a_slow_start_is_no_pause() {
    let mut known = started();
    known.on_input(time(60_000));
    known.expire(at(60_000));
    assert!(!known.status().is_current, "the members are awaited from now on");
    [A, B].into_iter().for_each(|node| known.on_epoch(at(60_001), node, Epoch(5)));
    assert!(known.status().is_current);
}

#[test]
fn a_new_link_raises_doubt_only_in_a_node_that_was_cut_off() {
    let mut known = running();
    known.on_link_up(at(10), A, true);
    known.on_epoch(at(11), A, Epoch(6));
    assert!(known.status().is_current);
    known.on_link_up(at(20), B, false);
    assert!(!known.status().is_current);
    known.expire(at(1_020));
    assert!(known.status().is_current, "a member that says nothing holds nobody up for long");
}

#[test]
fn a_confirmation_counts_from_its_beginning_and_by_the_faster_clock() {
    for end in [Now { mono: at(60_100), ..time(0) }, Now { mono: at(59_000), ..time(60_100) }] {
        let mut known = running();
        assert!(known.status().is_recent, "there are no users");
        known.set_checks_rights(time(100), true);
        assert!(!known.status().is_recent);
        let read = known.begin_confirmation_if_due(false).unwrap();
        known.on_input(time(59_000));
        known.on_read(read);
        assert!(known.status().is_recent);
        assert_eq!(known.next_deadline(false), Some(at(60_000)), "all members renew then");
        known.on_input(end);
        assert!(!known.status().is_recent);
    }
}
