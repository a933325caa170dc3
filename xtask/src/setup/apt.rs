//! Installs Debian packages: at once as root, and otherwise only if the user agrees.

use std::io::{self, BufRead, IsTerminal};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::shell;

/// Renews the lists of packages, and installs these.
///
/// # Errors
///
/// If there is no `apt-get`, or no permission to use it. The error says what to install by hand.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    let names = packages.join(" ");
    ensure!(
        shell::find(&["apt-get"]).is_some(),
        "this system has no apt-get; install the equivalent of the Debian packages `{names}`, make sure that the \
         programs are on the PATH, and try again"
    );

    // The lists may be outdated, and name versions that the mirror no longer has.
    let mut script = String::from("apt-get update -qq");
    if !packages.is_empty() {
        // A machine that has just started may be installing its updates, so this waits for their end.
        let options = "-qq -y --no-install-recommends -o DPkg::Lock::Timeout=600";
        script += &format!(" && apt-get install {options} {names}");
    }
    let by_hand = format!("run `{script}` as root, then try again");

    let mut command = Command::new("env");
    let is_root = shell::output(Command::new("id").arg("-u"))? == "0";
    if !is_root {
        let can_ask = io::stdin().is_terminal() && shell::find(&["sudo"]).is_some();
        ensure!(can_ask && agrees(&script, io::stdin().lock()), "nothing was installed; {by_hand}");
        command.args(["sudo", "env"]);
    }
    command.args(["DEBIAN_FRONTEND=noninteractive", "sh", "-c", &script]);

    // Standard output would have a line for every package. Errors go to standard error, so they stay visible.
    shell::run(command.stdout(Stdio::null())).context(by_hand)
}

/// Asks the user whether the script may run with sudo.
fn agrees(script: &str, input: impl BufRead) -> bool {
    eprint!("    Run `{script}` with sudo? [y/N] ");
    let answer = input.lines().next().and_then(Result::ok).unwrap_or_default();
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_allows_sudo() {
        let answers =
            ["y\n", "Yes\n", "\n", "", "no\n"].map(|answer| agrees("true", answer.as_bytes()));
        assert_eq!(answers, [true, true, false, false, false]);
    }
}
