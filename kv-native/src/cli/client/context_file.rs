//! Reads and writes the file of `--context`, which carries a *context* from one command to the next. A context is a
//! text in which a node says which writes the client has seen. The client sends it back with its next request.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::cli::Exit;

/// The context in a file, which is created if it is missing. Empty if there is none yet.
pub(super) fn load(path: &Path) -> Result<String, Exit> {
    let file = File::options().read(true).append(true).create(true).open(path);
    let text = file.and_then(io::read_to_string).map_err(|error| unusable(path, &error))?;
    Ok(text.trim().to_owned())
}

pub(super) fn store(path: &Path, context: &str) -> Result<(), Exit> {
    replace(path, context.as_bytes()).map_err(|error| unusable(path, &error))
}

/// Replaces the file of a context in one step. An interrupted write would leave it empty, and the next command
/// would then depend on nothing.
fn replace(path: &Path, context: &[u8]) -> io::Result<()> {
    // A link or a device must stay what it is.
    if fs::symlink_metadata(path).is_ok_and(|file| !file.is_file()) {
        return fs::write(path, context);
    }

    let temporary = path.with_added_extension(format!("{}.new", std::process::id()));
    let result = fs::write(&temporary, context).and_then(|()| fs::rename(&temporary, path));
    if result.is_err() {
        // The first error is the one to report.
        let _ = fs::remove_file(&temporary);
    }
    result
}

fn unusable(path: &Path, error: &io::Error) -> Exit {
    Exit::misuse(format!("the --context file {} cannot be used: {error}", path.display()))
}
