//! Compacting up to a revision whose own changes take much space.

use alloc::collections::BTreeMap;

use super::*;

const KEPT_BYTES_MAX: u32 = 600;

impl Machine {
    fn compact_whole(&mut self, revision: Revision) -> Result<StrongReply, RequestError> {
        let change = Change::CompactWhole { revision, kept_bytes_max: KEPT_BYTES_MAX };
        self.apply(change).answer.unwrap()
    }

    /// A write may have to wait for a large delete of the same keys.
    fn write_unless_busy(&mut self, steps: impl IntoIterator<Item = Step>) {
        let result = self.transact(steps);
        assert!(matches!(result, Ok(_) | Err(RequestError::Busy)), "{result:?}");
    }

    /// Puts 50 keys at revision 2, and deletes them at revision 3.
    fn after_large_delete(keeps_history: bool) -> Self {
        let mut machine = Self::new();
        let keys = (0..50).map(|number| format!("k{number}"));
        machine.transact(keys.map(|key| put(&key, Lifetime::Unlimited))).unwrap();
        machine.keeps_history = keeps_history;
        machine.transact([delete("k")]).unwrap();
        machine
    }
}

#[test]
fn a_large_last_delete_leaves_nothing_behind_and_its_watch_is_refused() {
    for keeps_history in [true, false] {
        let mut machine = Machine::after_large_delete(keeps_history);
        assert_eq!(machine.compact_whole(Revision(3)), Ok(StrongReply::Revision(Revision(4))));
        machine.state = State::open(SHARD, 1, &machine.store, &machine.disk).unwrap();
        machine.tick(0, FOREVER);
        assert_eq!(machine.kinds(), [store_key::DISCARDED, store_key::INFO]);

        assert_eq!(machine.list(Revision(3)), Ok(Listing::default()));
        assert!(machine.list(Revision(2)).is_err());
        let refusal = Conflict::Compacted { oldest: Revision(4) };
        assert_eq!(machine.view().check_watch(Revision(2)), Err(refusal));
        assert_eq!(machine.view().check_watch(Revision(3)), Ok(()));
        assert!(machine.compact_whole(Revision(3)).is_err());
    }
}

#[test]
fn a_small_last_revision_stays_and_no_revision_is_added() {
    let mut machine = Machine::after_large_delete(true);
    machine.transact([put("key", Lifetime::Unlimited)]).unwrap();
    assert_eq!(machine.compact_whole(Revision(4)), Ok(StrongReply::Revision(Revision(4))));
    machine.tick(0, FOREVER);
    assert_eq!(machine.view().check_watch(Revision(3)), Ok(()));

    let none = Retention { age: Micros(0), bytes: 0 };
    let late = LogTime(u64::MAX / 4);
    assert!(!machine.state.has_excess_in_latest_revision(none, KEPT_BYTES_MAX.into(), late));
}

#[test]
fn a_large_last_revision_is_excess_once_it_has_expired_and_watches_have_had_some_seconds() {
    let mut machine = Machine::after_large_delete(true);
    let none = Retention { age: Micros(0), bytes: 0 };
    machine.tick(0, none);

    let is_excess = |retention, millis: u64| {
        let now = LogTime(millis * 1_000);
        machine.state.has_excess_in_latest_revision(retention, KEPT_BYTES_MAX.into(), now)
    };
    assert!(!is_excess(none, 4_999) && is_excess(none, 5_000));
    let minute = Retention { age: Micros::from_millis(60_000), ..FOREVER };
    assert!(!is_excess(minute, 59_999) && is_excess(minute, 60_000));
}

/// The keys that each revision has changed, and the records afterwards.
#[derive(Default)]
struct Past {
    changed: BTreeMap<Revision, Vec<Bytes>>,
    listings: BTreeMap<Revision, Listing>,
}

impl Past {
    fn note(&mut self, machine: &mut Machine) {
        let revision = machine.state.revision();
        let listing = machine.list(revision).unwrap();
        let empty = Listing::default();
        let before = self.listings.range(..revision).next_back().map_or(&empty, |(_, old)| old);

        let differs = |one: &Listing, other: &Listing| -> Vec<Bytes> {
            let records = one.records.iter().filter(|record| !other.records.contains(record));
            records.map(|(key, _)| key.clone()).collect()
        };
        let mut keys = [differs(before, &listing), differs(&listing, before)].concat();
        keys.sort();
        keys.dedup();
        self.changed.insert(revision, keys);
        self.listings.insert(revision, listing);
    }
}

/// The keys that a watch gets for a revision, unless it is refused or must wait.
fn watched_keys(machine: &mut Machine, revision: Revision) -> Option<Vec<Bytes>> {
    let bounds = Bounds { changes: 1_000, bytes: u64::MAX, events: 1_000, ..BOUNDS };
    let part = machine.view().changes_of(&KeyRange::ALL, revision, 0, true, bounds);
    let (mut changes, None) = part.ok()? else { return None };

    machine.view().add_previous(&mut changes, u64::MAX).unwrap();
    for change in &changes {
        let is_new = change.record.as_ref().is_some_and(|record| record.version == 1);
        assert_eq!(change.previous.is_none(), is_new, "{change:?}");
    }
    let mut keys: Vec<Bytes> = changes.into_iter().map(|change| change.key).collect();
    keys.sort();
    Some(keys)
}

#[test]
fn whatever_is_compacted_a_read_or_a_watch_is_complete_or_refused() {
    for seed in 0..12 {
        let mut rng = Rng::new(seed);
        let mut machine = Machine::new();
        let portion = Portion { keys: 8, bytes: u32::MAX };
        machine.portion = Some(portion);
        let mut past = Past::default();
        let mut compacted = Revision::FIRST;

        for _ in 0..60 {
            let prefix = ["a", "b"][rng.below(2) as usize];
            match rng.below(7) {
                0 | 1 => {
                    let keys = (0..rng.between(1, 20)).map(|number| format!("{prefix}{number}"));
                    machine.write_unless_busy(keys.map(|key| put(&key, Lifetime::Unlimited)));
                }
                2 => machine.write_unless_busy([delete(prefix)]),
                3 => drop(machine.apply(Change::ContinueDeletion(portion))),
                4 => drop(machine.apply(Change::Tick { retention: FOREVER, most: 15 })),
                5 => machine.state = State::open(SHARD, 1, &machine.store, &machine.disk).unwrap(),
                _ => {
                    let revision = Revision(machine.state.revision().0 - rng.below(2));
                    if machine.compact_whole(revision).is_ok() {
                        compacted = revision;
                    }
                }
            }
            past.note(&mut machine);

            for (&revision, listing) in past.listings.range(compacted.previous()..) {
                let expected = (compacted <= revision).then_some(listing);
                assert_eq!(machine.list(revision).ok().as_ref(), expected, "seed {seed}");
                match watched_keys(&mut machine, revision) {
                    Some(keys) => assert_eq!(keys, past.changed[&revision], "seed {seed}"),
                    None => assert!(revision <= compacted || machine.state.is_deleting()),
                }
            }
        }
    }
}
