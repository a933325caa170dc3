//! Tests the state machine by itself, without Raft: what is too rare or too large for the simulator.

mod deletions;
mod large_values;
mod last_revision;
mod sessions;

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::*;
use crate::format::strong::Portion;
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, Denied};
use crate::model::id::{LeaseId, Term};
use crate::model::message::raft::EntryId;
use crate::model::request::strong::{
    Detail, LeaseAction, Lifetime, Listing, REVISION_KEYS_MAX, Range, Step,
};
use crate::model::time::Micros;
use crate::primitives::rng::Rng;
use crate::storage::disk::memory::MemoryDisk;
use crate::storage::{Direction, StoreOptions, Waits};
use crate::strong::command::CommandLimits;

const SHARD: ShardId = ShardId(0);
const FOREVER: Retention = Retention { age: Micros(u64::MAX / 2), bytes: u64::MAX };
const BOUNDS: Bounds = Bounds { changes: 7, bytes: 300, events: 16, undivided_max: Portion::ALL };

struct Machine {
    state: State,
    store: Store,
    disk: MemoryDisk,
    now: LogTime,
    keeps_history: bool,
    portion: Option<Portion>,
    work_limit: WorkLimit,
    small_bytes_max: u32,
    /// How often entries have paused.
    pauses: u32,
}

impl Machine {
    fn new() -> Self {
        let mut disk = MemoryDisk::default();
        let (store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        Self {
            state: State::empty(SHARD, 1),
            store,
            disk,
            now: LogTime(0),
            keeps_history: true,
            portion: None,
            work_limit: WorkLimit::USUAL,
            small_bytes_max: 256,
            pauses: 0,
        }
    }

    fn apply(&mut self, change: Change) -> Applied {
        let command = Command { stamp: self.now, keeps_history: self.keeps_history, change }
            .encode_with(self.portion, self.work_limit);
        self.apply_encoded(command)
    }

    fn limits(&self) -> CommandLimits {
        CommandLimits {
            portion: self.portion.unwrap_or(Portion::ALL),
            work_limit: self.work_limit,
            small_bytes_max: self.small_bytes_max,
        }
    }

    fn apply_encoded(&mut self, command: Bytes) -> Applied {
        let entry = Entry {
            id: EntryId { term: Term(1), index: self.state.applied().next() },
            payload: Payload::Command(command),
        };
        let mut prefetch = EntryPrefetch::default();
        let applied = loop {
            match self.state.apply(
                &entry,
                Some(prefetch.pausing_after(50)),
                &mut self.store,
                &self.disk,
            ) {
                Err(NotApplied::Paused) => self.pauses += 1,
                result => break result.unwrap(),
            }
        };
        self.state.end_batch(&mut self.store, |_, _| {});
        self.run_jobs();
        applied
    }

    fn run_jobs(&mut self) {
        self.store.synced(self.store.end());
        while let Some((id, job)) = self.store.next_job() {
            let result = job.run(&mut self.disk);
            self.store.job_done(id, result, &mut self.disk);
        }
    }

    /// Repeats an attempt until it returns true, and carries out its reads in between. Returns how often it waited.
    fn count_waits(&mut self, mut attempt: impl FnMut(&mut Self) -> bool) -> u32 {
        let mut waits = 0;
        while !attempt(self) {
            waits += 1;
            while let Some((id, read)) = self.store.next_prefetch() {
                self.store.prefetched(id, read.run(&self.disk).as_ref());
            }
        }
        waits
    }

    fn transact(
        &mut self,
        steps: impl IntoIterator<Item = Step>,
    ) -> Result<StrongReply, RequestError> {
        self.transact_within(steps, Scope::ALL, ReplyLimit::ANY)
    }

    fn transact_within(
        &mut self,
        steps: impl IntoIterator<Item = Step>,
        scope: Scope,
        reply_limit: ReplyLimit,
    ) -> Result<StrongReply, RequestError> {
        let transaction = Transaction(steps.into_iter().collect());
        self.apply(Change::Transact { transaction, scope, reply_limit, id: None }).answer.unwrap()
    }

    fn lease(
        &mut self,
        id: u64,
        action: LeaseAction,
        scope: Scope,
    ) -> Result<StrongReply, RequestError> {
        self.apply(Change::Lease { id: LeaseId(id), action, scope }).answer.unwrap()
    }

    /// The revision and the key of each change of a tick at this time.
    fn tick(&mut self, micros: u64, retention: Retention) -> Vec<(u64, Bytes)> {
        self.now = LogTime(micros);
        let changes = self.apply(Change::Tick { retention, most: 100 }).changes;
        changes.into_iter().map(|change| (change.revision.0, change.key)).collect()
    }

    fn view(&mut self) -> View<'_> {
        self.state.view(self.now, &mut self.store, &self.disk)
    }

    /// Reads all keys in small parts.
    fn list(&mut self, revision: Revision) -> Result<Listing, RequestError> {
        let mut all = Listing::default();
        let mut range = Range { revision: Some(revision), ..Range::of(KeyRange::ALL) };
        loop {
            let (part, next) = match self.view().read_part(&range, 200, 16) {
                Ok(part) => part,
                Err(Failure::Refused(error)) => return Err(error),
                Err(other) => panic!("{other:?}"),
            };
            all.append(&range, part);
            let Some(next) = next else { return Ok(all) };
            range.keys = range.keys.after(&next);
        }
    }

    /// The kinds of all store keys of the shard.
    fn kinds(&self) -> Vec<u8> {
        let mut scan = self.store.scan(
            &store_key::prefix(SHARD),
            Some(&store_key::end(SHARD)),
            Direction::Forward,
        );
        let mut kinds = Vec::new();
        while let Some(item) = scan.next(&self.disk).unwrap() {
            kinds.push(item.key[5]);
        }
        kinds
    }
}

fn put(key: &str, lifetime: Lifetime) -> Step {
    Step::Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Some("value".into()),
        lifetime,
        previous: Detail::Count,
    }
}

fn delete(prefix: &str) -> Step {
    Step::Delete { keys: KeyRange::of_prefix(prefix.as_bytes()), previous: Detail::Count }
}

#[test]
#[ignore = "slow"]
fn every_revision_reads_and_replays_as_it_was_until_it_is_compacted() {
    let mut machine = Machine::new();
    let mut rng = Rng::new(1);
    let mut listings = Vec::new();
    let mut changes = Vec::new();
    let mut oldest = Revision(0);
    for round in 1..=1_500 {
        // The first keys change so often that reads have to skip their old values.
        let digits = rng.between(1, 3);
        let key: alloc::string::String =
            (0..digits).map(|_| ['\0', 'a', 'b'][rng.below(3) as usize]).collect();
        let transaction = Transaction(
            [if rng.below(6) == 0 { delete(&key) } else { put(&key, Lifetime::Unlimited) }].into(),
        );
        changes.extend(
            machine
                .apply(Change::Transact {
                    transaction,
                    scope: Scope::ALL,
                    reply_limit: ReplyLimit::ANY,
                    id: None,
                })
                .changes,
        );
        let revision = machine.state.revision();
        listings.push((revision, machine.list(revision).unwrap()));
        if round % 400 == 0 {
            oldest = Revision(revision.0 - 100);
            machine.apply(Change::Compact(oldest));
            machine.state = State::open(SHARD, 1, &machine.store, &machine.disk).unwrap();
        }
        if round % 50 == 0 {
            machine.tick(0, FOREVER);
        }
    }
    for (revision, listing) in listings {
        let expected = if revision < oldest {
            Err(Conflict::Compacted { oldest }.into())
        } else {
            Ok(listing)
        };
        assert_eq!(machine.list(revision), expected);
    }
    let mut replayed = Vec::new();
    let mut after = oldest.previous();
    while after < machine.state.revision() {
        let reply = machine.view().changes(&KeyRange::ALL, after, BOUNDS).unwrap();
        let StrongReply::Changes { changes: part, upto } = reply else { panic!("{reply:?}") };
        replayed.extend(part);
        after = upto;
    }
    changes.retain(|change| oldest <= change.revision);
    assert_eq!(replayed, changes);
    assert!(machine.view().check_watch(oldest.previous().previous()).is_err());
}

#[test]
fn each_part_of_a_past_revision_gets_far_although_its_keys_were_deleted_since() {
    let mut machine = Machine::new();
    machine
        .transact((0..150).map(|number| put(&format!("k{number:03}"), Lifetime::Unlimited)))
        .unwrap();
    machine.transact([delete("k")]).unwrap();
    let range = Range { revision: Some(Revision(2)), ..Range::of(KeyRange::ALL) };
    let (listing, _) = machine.view().read_part(&range, u64::MAX, 100).unwrap();
    assert!(listing.count >= 15, "{}", listing.count);
}

#[test]
fn a_watch_reads_no_records_of_changes_that_cannot_fit_into_its_answer() {
    let reads_of_watch = |bounds: Bounds| {
        // The keys are written in no order, so the records of neighbouring changes are in different blocks.
        let mut machine = Machine::new();
        for number in 0..500 {
            let key = format!("k{:03}", number * 137 % 500);
            machine.transact([put(&key, Lifetime::Unlimited)]).unwrap();
        }
        machine.disk.set_slow_reads(true);

        let reads_before = machine.disk.reads();
        let mut waits = Waits::default();
        machine.count_waits(|Machine { state, store, disk, .. }| {
            let answer = store.attempt(&mut waits, disk, |store, disk| {
                state.view(LogTime(0), store, disk).changes(&KeyRange::ALL, Revision::FIRST, bounds)
            });
            answer.map(Result::unwrap).is_ready()
        });
        machine.disk.reads() - reads_before
    };

    let room_for_one_change = Bounds { changes: 1, ..BOUNDS };
    let bytes_for_one_change = Bounds { bytes: 1, ..BOUNDS };
    assert_ne!(reads_of_watch(room_for_one_change), 0);
    assert_eq!(reads_of_watch(bytes_for_one_change), reads_of_watch(room_for_one_change));
}

#[test]
fn a_transaction_that_is_refused_changes_nothing() {
    let mut machine = Machine::new();
    machine.transact([put("old", Lifetime::Unlimited)]).unwrap();
    let kinds = machine.kinds();
    let first = put("new", Lifetime::Ttl(Micros(5)));
    let future = Step::Read(Range { revision: Some(Revision(3)), ..Range::of(KeyRange::ALL) });
    for (step, reply_limit) in [
        (future, ReplyLimit::ANY),
        (put("other", Lifetime::Lease(LeaseId(7))), ReplyLimit::ANY),
        (put("other", Lifetime::Unchanged), ReplyLimit::ANY),
        (Step::Read(Range::of(KeyRange::ALL)), ReplyLimit(100)),
    ] {
        assert!(machine.transact_within([first.clone(), step], Scope::ALL, reply_limit).is_err());
        assert_eq!(
            (machine.state.revision(), machine.state.next_expiry(), &machine.kinds()),
            (Revision(2), None, &kinds)
        );
    }
}

#[test]
#[ignore = "slow"]
fn without_portions_neither_a_range_nor_a_lease_can_outgrow_a_step() {
    let mut machine = Machine::new();
    machine.lease(1, LeaseAction::Grant(Micros(9)), Scope::ALL).unwrap();
    let leased = |number: u64| put(&format!("k{number}"), Lifetime::Lease(LeaseId(1)));
    for first in (0..REVISION_KEYS_MAX).step_by(1_000) {
        machine.transact((first..first + 1_000).map(leased)).unwrap();
    }
    assert_eq!(machine.transact([leased(REVISION_KEYS_MAX)]), Err(Conflict::LeaseFull.into()));
    machine.transact([leased(0), put("last", Lifetime::Unlimited)]).unwrap();
    assert_eq!(machine.transact([delete("")]), Err(Conflict::TooMuchData.into()));

    let deleted = machine.tick(9, FOREVER);
    assert_eq!(deleted.len() as u64, REVISION_KEYS_MAX);
    assert!(deleted.iter().all(|(revision, _)| *revision == machine.state.revision().0));
}

#[test]
#[ignore = "slow"]
fn keys_that_a_range_passes_without_finding_them_count_as_work() {
    let mut machine = Machine::new();
    for first in (0..4_000).step_by(1_000) {
        let keys = (first..first + 1_000).map(|number| format!("k{number}"));
        machine.transact(keys.map(|key| put(&key, Lifetime::Unlimited))).unwrap();
    }
    let empty = Range { revision: Some(Revision::FIRST), ..Range::of(KeyRange::ALL) };
    let reads = |count| Transaction(alloc::vec![Step::Read(empty.clone()); count]);
    assert!(machine.view().transact(&reads(10)).is_ok());
    assert_eq!(
        machine.view().check_work_limit(&reads(128), Deferral::Allowed),
        Err(Conflict::TooMuchData)
    );
}

#[test]
fn each_lease_ends_in_a_revision_of_its_own_and_leaves_nothing_behind() {
    let mut machine = Machine::new();
    for id in 1..=3 {
        machine.lease(id, LeaseAction::Grant(Micros(10 * id)), Scope::ALL).unwrap();
    }
    let of = |id| Lifetime::Lease(LeaseId(id));
    machine
        .transact([
            put("b", of(1)),
            put("a", of(1)),
            put("c", of(2)),
            put("d", Lifetime::Ttl(Micros(15))),
        ])
        .unwrap();
    assert_eq!(machine.tick(9, FOREVER), []);
    machine.lease(1, LeaseAction::Renew, Scope::ALL).unwrap();
    assert_eq!(machine.tick(14, FOREVER), []);
    assert_eq!(
        machine.tick(30, FOREVER),
        [(3, "d".into()), (4, "a".into()), (4, "b".into()), (5, "c".into())]
    );
    assert_eq!(machine.state.next_expiry(), None);

    machine.apply(Change::Advance(Revision(50)));
    machine.tick(31, Retention { age: Micros(1), ..FOREVER });
    assert_eq!(machine.kinds(), [store_key::INFO]);
}

#[test]
fn a_lease_with_a_key_of_somebody_else_cannot_be_used() {
    let mut machine = Machine::new();
    let own = Scope(Some([KeyRange::of_prefix(b"own")].into()));
    let lifetime = Lifetime::Lease(LeaseId(1));
    let denied = Err(Denied::KeyOfLease.into());
    machine.lease(1, LeaseAction::Grant(Micros(9)), own.clone()).unwrap();
    machine.transact_within([put("own1", lifetime)], own.clone(), ReplyLimit::ANY).unwrap();
    machine.lease(1, LeaseAction::Renew, own.clone()).unwrap();
    machine.transact([put("other", lifetime)]).unwrap();

    assert_eq!(
        machine.transact_within([put("own2", lifetime)], own.clone(), ReplyLimit::ANY),
        denied
    );
    assert_eq!(machine.lease(1, LeaseAction::Renew, own.clone()), denied);
    assert_eq!(machine.lease(1, LeaseAction::Revoke, own.clone()), denied);
    assert!(machine.view().inspect(LeaseId(1), true, &own).is_err());
}

#[test]
fn history_goes_by_age_and_by_size_but_the_last_revision_stays() {
    let mut machine = Machine::new();
    for micros in 0..50 {
        machine.now = LogTime(micros);
        machine.transact([put("key", Lifetime::Unlimited)]).unwrap();
    }
    let recent = Retention { age: Micros(40), ..FOREVER };
    assert!(!machine.state.has_excess_history(recent, LogTime(44)));
    assert!(machine.state.has_excess_history(recent, LogTime(49)));
    machine.tick(49, recent);
    assert_eq!(
        machine.list(Revision(11)),
        Err(Conflict::Compacted { oldest: Revision(12) }.into())
    );

    let none = Retention { bytes: 0, ..FOREVER };
    machine.tick(49, none);
    assert_eq!(machine.kinds(), *b"dhio");
    assert!(!machine.state.has_excess_history(none, LogTime(1_000)));
    assert!(machine.view().check_watch(Revision(50)).is_ok());
}

#[test]
fn on_a_full_disk_a_delete_keeps_no_old_value() {
    let mut machine = Machine::new();
    machine.transact([put("key", Lifetime::Unlimited)]).unwrap();
    machine.keeps_history = false;
    machine.transact([delete("key")]).unwrap();
    assert_eq!(machine.kinds(), *b"hhi");
    assert_eq!(machine.list(Revision(2)), Err(Conflict::Compacted { oldest: Revision(3) }.into()));
}

#[test]
fn a_large_value_is_in_memory_once_for_the_store_the_history_and_the_watches() {
    let mut machine = Machine::new();
    let put = |machine: &mut Machine, value: Vec<u8>| {
        let key = Bytes::from("k");
        let value = Some(value.into());
        let step = Step::Put { key, value, lifetime: Lifetime::Unlimited, previous: Detail::Count };
        let transaction = Transaction([step].into());
        let reply_limit = ReplyLimit::ANY;
        let change = Change::Transact { transaction, scope: Scope::ALL, reply_limit, id: None };
        machine.apply(change).changes.pop().unwrap()
    };
    let end_of = |machine: &mut Machine, key: &[u8]| {
        machine.store.get(key, &machine.disk).unwrap().unwrap().0.as_ptr_range().end
    };
    let watched = put(&mut machine, [7; 5_000].into()).record.unwrap().value;
    assert_eq!(watched, [7; 5_000][..]);
    assert_eq!(end_of(&mut machine, &store_key::data(SHARD, b"k")), watched.as_ptr_range().end);
    let old = store_key::old(SHARD, b"k", put(&mut machine, [8].into()).revision);
    assert_eq!(end_of(&mut machine, &old), watched.as_ptr_range().end);
}
