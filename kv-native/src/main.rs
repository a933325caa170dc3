//! The `kv` binary.

use std::process::ExitCode;

use include_dir::{Dir, include_dir};
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The files of the page, or none: the build script chooses the folder.
static PAGE: Dir<'_> = include_dir!("$KV_PAGE_FOLDER");

/// This file has a hash of all others, so Cargo embeds them again if any has changed.
#[cfg(has_page)]
const _: &[u8] = include_bytes!(concat!(env!("KV_PAGE_FOLDER"), "/service-worker.js"));

fn main() -> ExitCode {
    kv_native::cli::main(&PAGE)
}
