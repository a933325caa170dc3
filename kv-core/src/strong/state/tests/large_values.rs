//! Large values are stored apart from their keys. Clients must not notice, and the disk must do much less.

use super::*;
use crate::format::strong::EventPlace;
use crate::model::request::strong::{Compare, Operand, Order, Relation};
use crate::storage::disk::Disk;
use crate::strong::{ValueMismatch, check_large_values};

const VALUE_BYTES: u64 = 1_000;

impl Machine {
    /// A machine that keeps every value with its key, for comparison.
    fn without_large_values() -> Self {
        Self { small_bytes_max: u32::MAX, ..Self::new() }
    }

    /// A machine whose first ten keys each have their value in another table.
    fn on_slow_disk_with_scattered_values() -> Self {
        let mut machine = Self::new();
        let mut rng = Rng::new(1);
        for key in 0..10 {
            machine.put_value(key, random_bytes(VALUE_BYTES, &mut rng));
            machine.put_value(999, random_bytes(32_000, &mut rng));
        }
        machine.disk.set_slow_reads(true);
        machine
    }

    /// Applies a change as the leader of an upgraded cluster encodes it.
    fn apply_as_upgraded(&mut self, change: Change) -> Applied {
        let command = Command { stamp: self.now, keeps_history: self.keeps_history, change };
        self.apply_encoded(command.encode_for_client(self.limits()))
    }

    fn put_value(&mut self, key: u64, value: Bytes) {
        self.apply_as_upgraded(transaction_of([put_step(key_of(key), value)]));
    }

    fn mismatch(&self) -> Option<ValueMismatch> {
        check_large_values(SHARD, &self.store, &self.disk).unwrap()
    }

    fn table_count(&self) -> usize {
        self.store.view().levels.iter().map(|level| level.tables.len()).sum()
    }

    /// Removes the history beyond the retention, and lets the store reclaim space as a node does.
    fn clean_up(&mut self, retention: Retention) {
        while self.state.has_excess_history(retention, self.now) {
            self.apply(Change::Tick { retention, most: 1_000 });
        }
        self.store.reclaim_if_due();
        self.run_jobs();
    }

    /// Overwrites random keys out of 1,000, one in each microsecond, and keeps the last 3,000 in the history.
    fn overwrite(&mut self, puts: u64, rng: &mut Rng) {
        for number in 1..=puts {
            self.now = self.now + Micros(1);
            self.put_value(rng.below(1_000), random_bytes(VALUE_BYTES, rng));
            if number % 50 == 0 {
                self.clean_up(Retention { age: Micros(3_000), ..FOREVER });
            }
        }
    }

    /// The bytes written to tables for each 100 bytes of values, during this many further overwrites.
    fn written_percent(&mut self, puts: u64, rng: &mut Rng) -> u64 {
        let before = self.store.view().written.table_bytes;
        self.overwrite(puts, rng);
        100 * (self.store.view().written.table_bytes - before) / (puts * VALUE_BYTES)
    }
}

fn key_of(number: u64) -> Bytes {
    format!("k{number:03}").into()
}

fn random_bytes(length: u64, rng: &mut Rng) -> Bytes {
    (0..length).map(|_| rng.any() as u8).collect()
}

fn put_step(key: Bytes, value: Bytes) -> Step {
    Step::Put { key, value: Some(value), lifetime: Lifetime::Unlimited, previous: Detail::Count }
}

fn transaction_of(steps: impl IntoIterator<Item = Step>) -> Change {
    let transaction = Transaction(steps.into_iter().collect());
    Change::Transact { transaction, scope: Scope::ALL, reply_limit: ReplyLimit::ANY, id: None }
}

/// Makes changes and reads of 30 keys. The values repeat, so that comparisons of them sometimes hold.
struct Generator(Rng);

impl Generator {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize]
    }

    fn value(&mut self) -> Bytes {
        let length = self.pick(&[0, 255, 256, 257, 700, 5_000]);
        alloc::vec![self.pick(b"ab"); length].into()
    }

    fn detail(&mut self) -> Detail {
        self.pick(&[Detail::Count, Detail::Keys, Detail::Values])
    }

    fn keys(&mut self) -> KeyRange {
        let key = key_of(self.0.below(30));
        match self.0.below(3) {
            0 => KeyRange::of_prefix(&key[..3]),
            _ => KeyRange::of_key(&key),
        }
    }

    fn range(&mut self, current: Revision) -> Range {
        let earlier = Revision(current.0.saturating_sub(self.0.below(20)).max(1));
        Range {
            revision: self.pick(&[None, Some(earlier)]),
            limit: self.pick(&[None, Some(1), Some(3)]),
            detail: self.detail(),
            order: self.pick(&[Order::Key, Order::Revision, Order::Value]),
            ..Range::of(self.keys())
        }
    }

    fn write(&mut self) -> Step {
        if self.0.below(6) == 0 {
            return Step::Delete { keys: self.keys(), previous: self.detail() };
        }

        let keeps_value = self.0.below(8) == 0;
        let lifetimes = [
            Lifetime::Unlimited,
            Lifetime::Unchanged,
            Lifetime::Ttl(Micros(40)),
            Lifetime::Lease(LeaseId(1)),
        ];
        Step::Put {
            key: key_of(self.0.below(30)),
            value: if keeps_value { None } else { Some(self.value()) },
            lifetime: self.pick(&lifetimes),
            previous: self.detail(),
        }
    }

    fn change(&mut self, current: Revision) -> Change {
        let lease = |action| Change::Lease { id: LeaseId(1), action, scope: Scope::ALL };
        match self.0.below(20) {
            0 | 1 => {
                let retention = Retention { age: Micros(60), bytes: 20_000 };
                Change::Tick { retention, most: 20 }
            }
            2 | 3 => Change::ContinueDeletion(Portion { keys: 3, bytes: 1_000 }),
            4 => lease(LeaseAction::Grant(Micros(100))),
            5 if self.0.below(4) == 0 => lease(LeaseAction::Revoke),
            6 if self.0.below(4) == 0 => Change::Compact(current),
            7..11 => {
                let compare = Compare {
                    keys: self.keys(),
                    relation: self.pick(&[Relation::Equal, Relation::NotEqual, Relation::Less]),
                    operand: Operand::Value(self.value()),
                };
                let condition = Step::If { compares: [compare].into(), then: 1, otherwise: 0 };
                transaction_of([condition, self.write()])
            }
            _ => transaction_of([self.write(), Step::Read(self.range(current))]),
        }
    }
}

/// What clients can see of one change and the state after it, and what the limits count.
#[derive(Debug, PartialEq)]
struct Observed {
    answer: Option<Result<StrongReply, RequestError>>,
    changes: Vec<KeyChange>,
    part: Result<(Listing, Option<Bytes>), RequestError>,
    watched: Result<StrongReply, RequestError>,
    freed: u64,
    history_bytes: u64,
    lease_bytes: Option<u64>,
}

fn observe(machine: &mut Machine, change: Change, range: &Range) -> Observed {
    let Applied { answer, changes, freed, .. } = machine.apply_as_upgraded(change);
    let history_bytes = machine.state.info.history.bytes;
    let after = Revision(machine.state.revision().0.saturating_sub(3));

    let mut view = machine.view();
    let part = Failure::split(view.read_part(range, 2_000, usize::MAX)).unwrap();
    let part = part.map(|(listing, next)| (listing.finished(range), next));
    let mut watched = Failure::split(view.changes(&KeyRange::ALL, after, BOUNDS)).unwrap();
    if let Ok(StrongReply::Changes { changes, .. }) = &mut watched {
        view.add_previous(changes, BOUNDS.bytes).unwrap();
    }
    let lease_bytes = view.lease(LeaseId(1)).unwrap().map(|lease| lease.bytes);
    Observed { answer, changes, part, watched, freed, history_bytes, lease_bytes }
}

#[test]
#[ignore = "slow"]
fn clients_cannot_tell_where_values_are_stored() {
    let mut apart = Machine::new();
    let mut inline = Machine::without_large_values();
    let mut generator = Generator(Rng::new(1));

    let mut rounds_with_large_values = 0;
    for round in 0..2_000 {
        let is_disk_full = round % 200 >= 180;
        for machine in [&mut apart, &mut inline] {
            machine.now = LogTime(round);
            machine.keeps_history = !is_disk_full;
            machine.portion = Some(Portion { keys: 2, bytes: 1_000 });
        }
        let change = generator.change(apart.state.revision());
        let range = generator.range(apart.state.revision());

        let observed = observe(&mut apart, change.clone(), &range);
        assert_eq!(observed, observe(&mut inline, change, &range), "round {round}");
        assert_eq!(apart.mismatch(), None, "round {round}");
        rounds_with_large_values += u32::from(apart.kinds().contains(&store_key::VALUES));
    }
    assert!(rounds_with_large_values > 1_500 && !inline.kinds().contains(&store_key::VALUES));
}

#[test]
fn the_entries_of_version_4_keep_values_with_their_keys() {
    let mut machine = Machine::new();
    let change = transaction_of([put_step(key_of(1), [7; 300][..].into())]);
    let command = Command { stamp: machine.now, keeps_history: true, change };
    machine.apply_encoded(command.encode());
    assert_eq!(machine.kinds(), *b"dhi");

    // The old record goes into the history as it is.
    machine.put_value(1, [8; 300][..].into());
    assert_eq!(machine.kinds(), *b"dhhioy");
    assert_eq!(machine.list(Revision(2)).unwrap().records[0].1.value, [7; 300][..]);
}

#[test]
fn only_reads_of_a_missing_value_fail_and_they_report_damage() {
    let mut machine = Machine::new();
    for key in 0..3 {
        machine.put_value(key, [7; 300][..].into());
    }
    let mut batch = Batch::default();
    for revision in (2..=4).map(Revision) {
        batch.remove(store_key::large_value(SHARD, EventPlace { revision, position: 0 }));
    }
    machine.store.apply(&batch, &mut machine.disk).unwrap();

    assert_eq!(machine.mismatch(), Some(ValueMismatch::Missing(Revision(2))));
    assert!(machine.view().get(&key_of(0)).unwrap_err().is_damage());

    // Counts, lists of keys, overwrites and deletes never look at a large value.
    for detail in [Detail::Count, Detail::Keys] {
        let range = Range { detail, ..Range::of(KeyRange::ALL) };
        assert_eq!(machine.view().read_part(&range, 1_000, 100).unwrap().0.count, 3);
    }
    machine.put_value(0, [8; 300][..].into());
    machine.transact([delete("k001")]).unwrap();
}

#[test]
fn a_page_from_a_slow_disk_waits_for_all_its_values_at_once() {
    let mut machine = Machine::on_slow_disk_with_scattered_values();
    let range = Range::of(KeyRange::of_prefix(b"k00"));

    let mut page_waits = Waits::default();
    let waits = machine.count_waits(|Machine { state, store, disk, .. }| {
        let page = store.attempt(&mut page_waits, disk, |store, disk| {
            state.view(LogTime(0), store, disk).read_part(&range, u64::MAX, 1_000)
        });
        page.map(|page| assert_eq!(page.unwrap().0.records.len(), 10)).is_ready()
    });
    assert!((1..=4).contains(&waits), "{waits}");
}

#[test]
fn an_entry_on_a_slow_disk_waits_for_the_values_of_all_its_steps_at_once() {
    let mut machine = Machine::on_slow_disk_with_scattered_values();
    let read = |key| Step::Read(Range::of(KeyRange::of_key(&key_of(key))));
    let steps = (0..10).map(read).chain([put_step(key_of(20), "new".into())]);
    let command =
        Command { stamp: machine.now, keeps_history: true, change: transaction_of(steps) };
    let id = EntryId { term: Term(1), index: machine.state.applied().next() };
    let entry = Entry { id, payload: Payload::Command(command.encode()) };

    let mut prefetch = EntryPrefetch::default();
    let waits = machine.count_waits(|Machine { state, store, disk, .. }| {
        let result = state.apply(&entry, Some(prefetch.pausing_after(50)), store, disk);
        result.map_or_else(|error| error != NotApplied::Waiting, |_| true)
    });
    assert_eq!(machine.state.applied(), id.index);
    assert!((1..=4).contains(&waits), "{waits}");
}

#[test]
fn values_are_freed_while_an_older_snapshot_is_held() {
    let mut machine = Machine::new();
    let mut rng = Rng::new(1);
    let _backup = machine.store.snapshot();
    for _ in 0..500 {
        machine.put_value(0, random_bytes(VALUE_BYTES, &mut rng));
    }

    machine.clean_up(Retention { bytes: 0, ..FOREVER });
    let bytes = machine.store.view().table_bytes();
    assert!(bytes < 100 * VALUE_BYTES, "{bytes}");
}

#[test]
fn a_damaged_table_of_records_hides_no_value_from_the_backup_of_a_stopped_node() {
    let mut machine = Machine::new();
    let mut rng = Rng::new(1);
    for key in 0..10 {
        machine.put_value(key, random_bytes(VALUE_BYTES, &mut rng));
    }
    machine.store.flush();

    // The second table of level 0 spans the values, because it also has a key of another keyspace.
    let mut batch = Batch::default();
    batch.put(b"a", b"");
    batch.put(b"z", b"");
    machine.store.apply(&batch, &mut machine.disk).unwrap();
    machine.store.flush();
    machine.run_jobs();
    let newest = machine.store.view().levels[0].tables[0].clone();
    machine.disk.flip(newest.file, newest.bytes - 1, 0).unwrap();
    let (store, _) = Store::open(StoreOptions::SIMULATED, &mut machine.disk).unwrap();

    let key = store_key::large_value(SHARD, EventPlace { revision: Revision(2), position: 0 });
    assert!(store.peek(&key, &machine.disk).is_err());
    assert!(store.peek_despite_damage(&key, &machine.disk).is_some());
}

#[test]
#[ignore = "slow"]
fn lasting_overwrites_write_each_value_about_once_and_level_off() {
    let mut machine = Machine::new();
    let mut rng = Rng::new(1);

    let while_growing = machine.written_percent(3_000, &mut rng);
    machine.overwrite(6_000, &mut rng);
    let while_expiring = machine.written_percent(6_000, &mut rng);
    assert!(while_growing < 160, "{while_growing}");
    assert!(while_expiring < 300, "{while_expiring}");

    // The keys and their history hold about 4,400 values. Dead ones may take two thirds as much again.
    for _ in 0..10 {
        machine.overwrite(1_500, &mut rng);
        let bytes = machine.store.view().table_bytes();
        assert!(bytes < 7_500 * VALUE_BYTES, "{bytes}");
        assert!(machine.table_count() < 400, "{}", machine.table_count());
    }
    assert_eq!(machine.mismatch(), None);
}

#[test]
fn the_space_of_deleted_keys_returns_once_they_are_compacted() {
    let mut machine = Machine::new();
    machine.overwrite(1_000, &mut Rng::new(1));
    let before = machine.store.view().table_bytes();

    machine.transact([delete("k")]).unwrap();
    machine.put_value(0, "a later revision".into());
    machine.apply(Change::Compact(machine.state.revision()));
    machine.clean_up(FOREVER);

    let after = machine.store.view().table_bytes();
    assert!(after * 10 < before, "{after} of {before} bytes are left");
    assert_eq!(machine.mismatch(), None);
}

#[test]
fn value_tables_that_sweeps_have_shrunk_are_joined() {
    let mut machine = Machine::new();
    let mut rng = Rng::new(1);
    // In each memtable, one value stays for ever, and the others are soon dead.
    for key in 1..=100 {
        machine.put_value(key, random_bytes(VALUE_BYTES, &mut rng));
        machine.put_value(0, random_bytes(32_000, &mut rng));
        machine.clean_up(Retention { bytes: 0, ..FOREVER });
    }

    assert!(machine.table_count() < 50, "{}", machine.table_count());
    assert!(machine.disk.list().unwrap().len() < 60);
    assert_eq!(machine.mismatch(), None);
}
