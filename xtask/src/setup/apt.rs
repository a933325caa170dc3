//! Installs Debian packages, or tells the user what to install if that is not allowed.

use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::shell;

/// The time limit for one run of `apt-get`, in case a mirror does not answer.
const LIMIT: Duration = Duration::from_secs(900);

/// Installs the packages, as root or through `sudo`.
///
/// # Errors
///
/// If there is no `apt-get`, or no permission to use it. The error says what to install by hand.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    // apt fails if it is running already.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();
    let names = packages.join(" ");
    if shell::find(&["apt-get"]).is_none() {
        bail!(
            "this system has no apt-get; install the equivalent of the Debian packages `{names}`, make sure \
             that the programs are on the PATH, and try again"
        );
    }
    let by_hand =
        || format!("run `apt-get update && apt-get install {names}` as root, then try again");
    let root = shell::output(Command::new("id").arg("-u"))? == "0";
    if !root && shell::find(&["sudo"]).is_none() {
        bail!("installing Debian packages requires root or sudo; {}", by_hand());
    }
    // The package lists may be outdated and name versions that the mirror no longer has.
    for arguments in [vec!["update", "-qq"], install_arguments(packages)] {
        let mut command = if root { Command::new("apt-get") } else { Command::new("sudo") };
        if !root {
            command.arg("apt-get");
        }
        // Errors go to standard error. Standard output has a line for every package and is discarded.
        command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null());
        if let Err(error) = shell::run_within(LIMIT, &mut command) {
            bail!("{error}; to do it yourself, {}", by_hand());
        }
    }
    Ok(())
}

/// The installed version of a package.
#[cfg(target_os = "linux")]
pub(crate) fn version(package: &str) -> Option<String> {
    let mut query = Command::new("dpkg-query");
    query.args(["-W", "-f", "${db:Status-Status} ${Version}", package]);
    let answer = shell::output(&mut query).ok()?;
    Some(answer.strip_prefix("installed ")?.to_owned())
}

fn install_arguments<'a>(packages: &[&'a str]) -> Vec<&'a str> {
    let mut arguments = vec!["install", "-qq", "-y", "--no-install-recommends"];
    arguments.extend(packages);
    arguments
}
