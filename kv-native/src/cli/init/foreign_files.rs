//! Keeps `kv init` from replacing files that it has not written, in a folder that has other uses.

use std::fs;
use std::path::{Path, PathBuf};

use super::{CLIENT_ENV_FILE, EXTRA_NAMES_FILE, InitArgs, SECRET_FILE};
use crate::cli::Exit;
use crate::text;

/// Fails if the command would replace something that no earlier run has written.
pub(super) fn check(args: &InitArgs) -> Result<(), Exit> {
    let Some(path) = first_foreign(args) else { return Ok(()) };
    Err(Exit::misuse(format!(
        "{} is not from kv init; nothing was changed. Move it away, or name another folder",
        path.display()
    )))
}

fn first_foreign(InitArgs { dir, hosts, .. }: &InitArgs) -> Option<PathBuf> {
    let variables = dir.join(CLIENT_ENV_FILE);
    let is_own = |text: String| text.contains("export KV_ADDR=") && text.contains("KV_CA_FILE=");
    if variables.exists() && !text::read_lossy(&variables).is_ok_and(is_own) {
        return Some(variables);
    }

    // Any text looks like a list of names. But a run writes the secret first, and the variables last.
    let names = dir.join(EXTRA_NAMES_FILE);
    if names.exists() && !dir.join(SECRET_FILE).exists() && !variables.exists() {
        return Some(names);
    }

    // The secret is also the first file in the folder of a host.
    let is_foreign =
        |folder: &PathBuf| !folder.join("etc").join(SECRET_FILE).exists() && has_files(folder);
    hosts.iter().map(|host| dir.join(host)).find(is_foreign)
}

/// Whether a path is a file, or a folder with a file at any depth.
fn has_files(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_files(&entry.path())),
        Err(_) => path.symlink_metadata().is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::init::run;

    #[test]
    fn a_folder_is_refused_only_if_a_foreign_file_would_be_replaced() {
        for (name, is_refused) in [
            ("client.env", true),
            ("also.txt", true),
            ("db/install.sh", true),
            ("db/etc/kv.env", true),
            ("notes.txt", false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "mine").unwrap();

            let args =
                InitArgs { dir: folder.path().into(), hosts: vec!["db".into()], also: vec![] };
            for _ in 0..2 {
                assert_eq!(run(&args).is_err(), is_refused, "{name}");
            }
            assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
            assert_eq!(folder.path().join(SECRET_FILE).exists(), !is_refused);
        }
    }
}
