//! Workloads for the storage engine with an in-memory disk, and for simulated clusters. The same code is
//! built natively and as a WebAssembly module.
//!
//! The callers measure the time: `../src/memory.rs` and `main.rs` natively, `run.mjs` and `simulate.mjs` in
//! Node. There is only one thread, so storage jobs run immediately, as in the page.
//!
//! The module has no imports, and its functions take and return only numbers. The storage functions return
//! the number of entries that they have processed, or 0 after a failure.

pub mod history;
pub mod simulator;

#[path = "../../src/workload.rs"]
mod workload;

use std::cell::RefCell;

use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::{Batch, Direction, Store, StoreOptions};

/// Sizes that suit the memory of a browser.
const OPTIONS: StoreOptions = StoreOptions {
    segment_bytes: 4 << 20,
    memtable_bytes: 4 << 20,
    table_bytes: 4 << 20,
    level_bytes: 16 << 20,
    cache_bytes: 8 << 20,
    reserve_bytes: 0,
    ..StoreOptions::SERVER
};

struct Database {
    store: Store,
    disk: MemoryDisk,
    entries: u64,
}

thread_local! {
    static DATABASE: RefCell<Option<Database>> = const { RefCell::new(None) };
    static CLUSTER: RefCell<Option<simulator::Cluster>> = const { RefCell::new(None) };
}

/// Creates a simulated cluster whose clients begin `per_second` operations per second. Returns 1, or 0 after
/// a failure.
#[unsafe(no_mangle)]
pub extern "C" fn begin(nodes: u32, per_second: u32) -> u32 {
    let cluster =
        u16::try_from(nodes).ok().and_then(|nodes| simulator::Cluster::new(nodes, per_second));
    let created = cluster.is_some();
    CLUSTER.set(cluster);
    u32::from(created)
}

/// Continues the simulation for `millis` milliseconds of simulated time. Returns the number of events.
#[unsafe(no_mangle)]
pub extern "C" fn simulate(millis: u32) -> u32 {
    let events = |cluster: &mut simulator::Cluster| cluster.run(u64::from(millis));
    counted(CLUSTER.with_borrow_mut(|cluster| cluster.as_mut().map(events)))
}

/// Creates an empty store and inserts entries in random order.
#[unsafe(no_mangle)]
pub extern "C" fn insert(entries: u32) -> u32 {
    counted(DATABASE.with_borrow_mut(|database| {
        let mut disk = MemoryDisk::default();
        let (store, _) = Store::open(OPTIONS, &mut disk).ok()?;
        let database = database.insert(Database { store, disk, entries: 0 });
        (0..u64::from(entries)).try_for_each(|number| database.insert(number))?;
        Some(database.entries)
    }))
}

/// Reads random keys that exist, half as many as the store contains.
#[unsafe(no_mangle)]
pub extern "C" fn hit() -> u32 {
    counted(with(|database| database.read(0)))
}

/// Reads random keys that do not exist, half as many as the store contains.
#[unsafe(no_mangle)]
pub extern "C" fn miss() -> u32 {
    counted(with(|database| database.read(database.entries)))
}

/// Scans all entries.
#[unsafe(no_mangle)]
pub extern "C" fn scan() -> u32 {
    counted(with(|database| {
        let mut scan = database.store.scan(&[], None, Direction::Forward);
        let mut count = 0;
        while let Some(item) = scan.next(&database.disk).ok()? {
            count += u64::from(item.value.len() == workload::VALUE_BYTES);
        }
        (count == database.entries).then_some(count)
    }))
}

fn with(work: impl FnOnce(&mut Database) -> Option<u64>) -> Option<u64> {
    DATABASE.with_borrow_mut(|database| work(database.as_mut()?))
}

fn counted(count: Option<u64>) -> u32 {
    count.and_then(|count| u32::try_from(count).ok()).unwrap_or(0)
}

impl Database {
    fn insert(&mut self, number: u64) -> Option<()> {
        let mut batch = Batch::default();
        batch.put(workload::key(number), workload::value(number));
        self.store.apply(&batch, &mut self.disk).ok()?;
        self.entries += 1;
        while let Some((id, job)) = self.store.next_job() {
            let result = job.run(&mut self.disk);
            self.store.job_done(id, result, &mut self.disk);
            // The root may refer to a table only after that part of the log is durable.
            let end = self.store.end();
            self.disk.sync_log(end).ok()?;
            self.store.synced(end);
        }
        self.store.failure().is_none().then_some(())
    }

    /// Reads random keys whose numbers begin at `first`. Returns the number of reads, if every result was
    /// correct.
    fn read(&mut self, first: u64) -> Option<u64> {
        let numbers = workload::random_numbers(self.entries, self.entries);
        for number in numbers.take((self.entries / 2) as usize) {
            let found = self.store.get(&workload::key(first + number), &self.disk).ok()?;
            let expected = (first == 0).then(|| workload::value(number));
            if found.as_ref().map(|(value, _)| &value[..]) != expected.as_ref().map(|v| &v[..]) {
                return None;
            }
        }
        Some(self.entries / 2)
    }
}
