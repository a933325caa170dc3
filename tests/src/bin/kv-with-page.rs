//! `kv` with the small page of `tests/page` embedded, so that tests need not wait for the real page.

use std::process::ExitCode;

use include_dir::{Dir, include_dir};

static PAGE: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/page");

fn main() -> ExitCode {
    kv_native::cli::main(&PAGE)
}
