//! Rewrites a command line before it is parsed, so that habits from etcd and Consul also work with kv.
//!
//! For example, `kv --addr h:1 get a/ --prefix` becomes `kv scan --addr h:1 a/`.

use std::ffi::OsString;
use std::path::Path;

/// The options with a value that may stand before the command.
const LEADING_OPTIONS: [&str; 5] =
    ["--addr", "--endpoints", "--keyspace", "--token-file", "--ca-file"];

/// The options with which `etcdctl get` and `consul kv get` list keys.
const LISTING_OPTIONS: [&str; 4] = ["--prefix", "--recurse", "-recurse", "-keys"];

/// Rewrites the arguments of the process, which begin with the name of the program, into those to parse.
pub(super) fn rewrite(given: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = given.into_iter().collect();

    // If the program is started under the name `dkv`, for example through a link, it acts as `kv node`.
    let program = arguments.first().and_then(|path| Path::new(path).file_stem());
    if program == Some("dkv".as_ref()) {
        arguments.insert(1, "node".into());
    }

    put_command_first(&mut arguments);
    translate_listing_options(&mut arguments);
    arguments
}

/// Replaces or drops the options in [`LISTING_OPTIONS`]. A `get` with one of them becomes a `scan`.
fn translate_listing_options(arguments: &mut Vec<OsString>) {
    // The arguments after `--` are plain values, even if they look like options.
    let end = arguments.iter().position(|argument| argument == "--").unwrap_or(arguments.len());
    let command =
        arguments.get(1).and_then(|argument| argument.to_str()).unwrap_or_default().to_owned();

    // Going backwards, a removal does not move the arguments that are still to come.
    for index in (2..end).rev() {
        let Some(option) = LISTING_OPTIONS.into_iter().find(|option| arguments[index] == *option)
        else {
            continue;
        };
        match (command.as_str(), option) {
            ("get" | "scan", "-keys") => arguments[index] = "--keys-only".into(),
            // These commands take a prefix anyway, so the option is not needed.
            ("get" | "scan", _) | ("watch" | "export", "--prefix") => {
                arguments.remove(index);
            }
            ("delete" | "del" | "rm", "-recurse") => arguments[index] = "--prefix".into(),
            _ => {}
        }
        if command == "get" {
            arguments[1] = "scan".into();
        }
    }
}

/// Moves the command in front of the [`LEADING_OPTIONS`] options and `--json`, if only those precede it.
fn put_command_first(arguments: &mut [OsString]) {
    // The index of the next argument. An option takes two places if its value is a separate argument.
    let mut index = 1;
    while let Some(argument) = arguments.get(index).and_then(|argument| argument.to_str()) {
        match argument.split_once('=') {
            Some((name, _)) if LEADING_OPTIONS.contains(&name) => index += 1,
            None if LEADING_OPTIONS.contains(&argument) => index += 2,
            None if argument == "--json" => index += 1,
            _ if argument.starts_with('-') => return,
            // This is the command.
            _ => return arguments[1..=index].rotate_right(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_habits_of_other_tools_become_commands_of_kv() {
        for (typed, meant) in [
            ("bin/dkv --name a", "bin/dkv node --name a"),
            (
                "kv --addr h:1 --json --keyspace=strong get a",
                "kv get --addr h:1 --json --keyspace=strong a",
            ),
            ("kv get a/ --prefix --limit 2", "kv scan a/ --limit 2"),
            ("kv get -recurse -keys a/", "kv scan --keys-only a/"),
            ("kv watch --prefix a/", "kv watch a/"),
            ("kv del -recurse a/", "kv del --prefix a/"),
            ("kv get -- --prefix", "kv get -- --prefix"),
            ("kv --addr", "kv --addr"),
            ("kv --help get", "kv --help get"),
        ] {
            let words = |text: &str| Vec::from_iter(text.split(' ').map(OsString::from));
            assert_eq!(rewrite(words(typed)), words(meant));
        }
        assert!(rewrite([]).is_empty());
    }
}
