//! The files of the built page that go into the program.
//!
//! The site has most files three times: plain, with gzip, and with Brotli. That would be a third of the program.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::remove;
use crate::page;

/// Replaces a folder with the files to embed.
pub(crate) fn copy(folder: &Path) -> Result<()> {
    remove(folder)?;
    copy_needed(&page::folder(), folder)
}

fn copy_needed(source: &Path, target: &Path) -> Result<()> {
    fs::create_dir_all(target)?;
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let copy = target.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_needed(&entry.path(), &copy)?;
        } else if is_needed(&entry.path()) {
            fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

/// Every browser accepts gzip. Only browsers load the scripts, styles and WebAssembly in `assets`, so those need no
/// plain copy either.
fn is_needed(file: &Path) -> bool {
    let is_brotli = file.extension().is_some_and(|extension| extension == "br");
    let is_asset = file.parent().is_some_and(|folder| folder.ends_with("assets"));
    let has_gzip_copy = file.with_added_extension("gz").exists();

    let is_spare = is_brotli || (is_asset && has_gzip_copy);
    !is_spare
}
