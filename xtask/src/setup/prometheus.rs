//! Prometheus and promtool. Debian's package is unpacked in the cache folder, because installing it starts a service.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{apt, cache};
use crate::shell;

/// Returns the folder with both programs, after downloading them if they are not on the PATH.
pub(crate) fn ensure() -> Result<PathBuf> {
    let installed = shell::find(&["promtool"]).and_then(|path| path.parent().map(Path::to_owned));
    if let Some(folder) = installed.filter(|folder| folder.join("prometheus").exists()) {
        return Ok(folder);
    }
    let entry = cache::ensure("prometheus", |folder| {
        shell::step(
            "install Prometheus",
            "it tests the metrics, the alerts and the dashboard",
            || {
                // Since Debian 13, promtool has a package of its own.
                let script = "apt-get download -qq promtool; apt-get download -qq prometheus && for it in *.deb; do dpkg-deb -x $it . && rm $it || exit; done";
                let unpack =
                    || shell::output(shell::command("sh", folder).args(["-c", script])).map(drop);
                // Installing nothing only renews the lists of packages.
                unpack()
                    .or_else(|_| apt::install(&[]).and_then(|()| unpack()))
                    .context("put the programs prometheus and promtool on the PATH, and try again")
            },
        )
    })?;
    Ok(entry.join("usr/bin"))
}
