//! The `kv` binary.

use std::process::ExitCode;

use include_dir::{Dir, include_dir};
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The files of the page, or none: the build script chooses the folder.
static PAGE: Dir<'_> = include_dir!("$KV_PAGE_FOLDER");

fn main() -> ExitCode {
    kv_native::cli::main(&PAGE)
}
