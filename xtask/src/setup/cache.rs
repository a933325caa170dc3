//! The per-user cache folder for built tools.
//!
//! The name of an entry includes its version. Entries are always complete: they are built under a temporary
//! name and renamed at the end.

use std::path::{Path, PathBuf};
use std::{env, fs, process};

use anyhow::{Context, Result, bail};

/// Returns the path of an entry, and lets `make` build it if it does not exist yet.
///
/// `make` gets an empty folder. If it fails, the folder is removed.
pub(crate) fn ensure(name: &str, make: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    ensure_in(&folder()?, name, make)
}

/// Like [`ensure`], with another cache folder.
fn ensure_in(cache: &Path, name: &str, make: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let entry = cache.join(name);
    if entry.is_dir() {
        return Ok(entry);
    }

    println!("    {name} goes into {}", cache.display());
    let partial = cache.join(format!(".{name}.{}", process::id()));
    fs::create_dir_all(&partial).with_context(|| {
        format!(
            "cannot write to the cache folder {}; set XDG_CACHE_HOME to a writable folder",
            cache.display()
        )
    })?;

    if let Err(error) = make(&partial) {
        fs::remove_dir_all(&partial)?;
        return Err(error);
    }

    if let Err(error) = fs::rename(&partial, &entry) {
        fs::remove_dir_all(&partial)?;
        // If two clones build the same entry at once, the first rename wins. Both results are equal.
        let has_lost_race = entry.is_dir();
        if !has_lost_race {
            let path = entry.display();
            bail!("cannot create {path}: {error}; remove what is in its way, and try again");
        }
    }
    Ok(entry)
}

/// `$XDG_CACHE_HOME/kv`, or `~/.cache/kv`.
fn folder() -> Result<PathBuf> {
    let base = env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
        .or_else(|| env::home_dir().map(|home| home.join(".cache")))
        .context(
            "cannot find the home folder; set XDG_CACHE_HOME to a folder for the built tools",
        )?;
    Ok(base.join("kv"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_built_only_once() {
        let cache = tempfile::tempdir().unwrap();
        let make = |folder: &Path| Ok(fs::write(folder.join("tool"), "1")?);
        let entry = ensure_in(cache.path(), "tool-1.0", make).unwrap();
        assert_eq!(fs::read_to_string(entry.join("tool")).unwrap(), "1");
        ensure_in(cache.path(), "tool-1.0", |_| bail!("built twice")).unwrap();
    }

    #[test]
    fn a_failed_build_leaves_no_files_behind() {
        let cache = tempfile::tempdir().unwrap();
        let error = ensure_in(cache.path(), "tool-1.0", |_| bail!("no network")).unwrap_err();
        assert_eq!(error.to_string(), "no network");
        assert_eq!(fs::read_dir(cache.path()).unwrap().count(), 0);
    }

    #[test]
    #[cfg(unix)]
    fn a_failed_rename_is_an_error_if_the_entry_is_still_missing() {
        let cache = tempfile::tempdir().unwrap();
        // On Unix, a folder cannot replace a file.
        fs::write(cache.path().join("tool-1.0"), "").unwrap();

        let error = ensure_in(cache.path(), "tool-1.0", |_| Ok(())).unwrap_err();
        assert!(error.to_string().starts_with("cannot create"), "{error}");
        assert_eq!(fs::read_dir(cache.path()).unwrap().count(), 1, "only the file is left");
    }
}
