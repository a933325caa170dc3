//! The tests of the core that use only its public items.
//!
//! They are one program, so that they are linked once and run side by side.

mod admission;
mod gossip;
mod links;
mod placement;
mod protocol;
mod raft;
mod storage;

/// How many threads a test may keep busy: as many as run the tests.
fn threads() -> usize {
    let given = std::env::var("RUST_TEST_THREADS").ok().and_then(|count| count.parse().ok());
    given.or_else(|| std::thread::available_parallelism().ok()).map_or(1, usize::from)
}

/// Chooses the size of a test: a small one for `cargo xtask test`, or a large one for `cargo xtask soak`.
fn test_or_soak<T>(small: T, full: T) -> T {
    if std::env::var_os("KV_SOAK").is_some() { full } else { small }
}
