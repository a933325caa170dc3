//! `kv import`: writes the *records* of an input, each a key with all its values.
//!
//! An import adds keys freely, but removes a present value only with the user's consent. A file is read twice: the
//! first pass checks every line, and asks if values would be replaced. A pipe can be read only once, so its records are
//! checked and written in *chunks*, and the import stops at the first one that it must not write.
//!
//! A key may occur in several lines, of which only the last needs consent. Of a file, only that line is written.

mod lines;
mod repeats;

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::mem;

use kv_core::model::request::strong::OPERATIONS_MAX;
use serde_json::json;

use self::lines::Lines;
use self::repeats::{KEYS_MAX, Repeats};
use super::args::ImportArgs;
use super::command_client::CommandClient;
use super::loader::{Loader, keys, load};
use super::many_keys::key_counter;
use super::present_keys::{Effect, Incoming, PresentKeys};
use crate::cli::{Exit, ask_to_continue, report_done, tell};

/// A chunk ends once its keys and values have this many bytes.
const CHUNK_BYTES: usize = 1 << 20;

/// Runs `kv import`.
pub(crate) fn import(args: &ImportArgs) -> Result<(), Exit> {
    let mut lines = Lines::open(args)?;
    args.target.run(|client| {
        let mut repeats = Repeats::default();
        let is_file = lines.can_rewind();
        if is_file {
            repeats = check_file(client, &mut lines, args.yes)?;
        }
        let mut guard = if is_file || args.yes { None } else { Some(PipeGuard::new(client)) };

        let mut keyspaces = BTreeSet::new();
        let feed = |loader: &mut Loader| {
            for_each_chunk(client, &mut lines, |mut chunk| {
                let checked = guard.as_mut().map_or(Ok(()), |guard| guard.check(&mut chunk));
                for incoming in chunk {
                    keyspaces.insert(incoming.keyspace.name());
                    if !is_file && repeats.note(&incoming) {
                        loader.add_again(incoming)?;
                    } else if !repeats.is_overruled(&incoming) {
                        loader.add(incoming)?;
                    }
                }
                checked
            })
        };
        let count = load(client, &key_counter("imported"), "imported", feed)?;

        if keyspaces.is_empty() {
            keyspaces.insert(args.keyspace.unwrap_or(args.default_keyspace).name());
        }
        let names = Vec::from_iter(keyspaces).join(" and ");
        report_done(
            &json!({ "imported": count }),
            &format!("imported {} into {names}", keys(count)),
        )
    })
}

/// Passes all records to `take`, in chunks. If a line is bad, `take` still gets the records before it.
fn for_each_chunk(
    client: &CommandClient,
    lines: &mut Lines<'_>,
    mut take: impl FnMut(Vec<Incoming>) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let mut chunk = Vec::new();
    let mut bytes = 0;
    loop {
        let incoming = match lines.next(client) {
            Ok(Some(incoming)) => incoming,
            Ok(None) => return take(chunk),
            Err(exit) => return take(chunk).and(Err(exit)),
        };

        let record = &incoming.record;
        bytes += record.key.len() + record.values.iter().map(|value| value.len()).sum::<usize>();
        chunk.push(incoming);
        if chunk.len() == OPERATIONS_MAX || bytes >= CHUNK_BYTES {
            take(mem::take(&mut chunk))?;
            bytes = 0;
        }
    }
}

/// Checks every line of a file, and rewinds it. Unless the import `is_preapproved`, asks before it would replace values.
fn check_file(
    client: &CommandClient,
    lines: &mut Lines<'_>,
    is_preapproved: bool,
) -> Result<Repeats, Exit> {
    let mut repeats = Repeats::default();
    let mut replaced = find_replaced(client, lines, |incoming| {
        repeats.note(incoming);
        !is_preapproved
    })?;

    // Only the end of the file shows which lines are overruled.
    if replaced.count > 0 && !repeats.is_empty() {
        replaced = find_replaced(client, lines, |incoming| !repeats.is_overruled(incoming))?;
    }

    if let Replaced { count, first: Some(example) } = replaced {
        tell(&format!("the import would replace the values of {}, such as {example}", keys(count)));
        ask_to_continue("Replace them?", is_preapproved)
            .map_err(|exit| exit.with("replaces", count))?;
    }
    Ok(repeats)
}

/// The keys that would lose a value.
#[derive(Default)]
struct Replaced {
    count: u64,
    first: Option<String>,
}

/// Reads a whole file, and rewinds it. Compares the lines that `is_compared` chooses with the present values.
fn find_replaced(
    client: &CommandClient,
    lines: &mut Lines<'_>,
    mut is_compared: impl FnMut(&Incoming) -> bool,
) -> Result<Replaced, Exit> {
    let bar = key_counter("checked");
    let mut present = PresentKeys::new(client);
    let mut replaced = Replaced::default();

    let checked = for_each_chunk(client, lines, |mut chunk| {
        bar.inc(chunk.len() as u64);
        chunk.retain(&mut is_compared);

        for (incoming, effect) in chunk.iter().zip(effects(&mut present, &chunk)?) {
            if effect == Effect::Replaces {
                replaced.count += 1;
                replaced.first.get_or_insert_with(|| incoming.name());
            }
        }
        Ok(())
    });
    bar.finish_and_clear();
    checked.map_err(|exit| exit.advise("In all, 0 keys were imported"))?;

    lines.rewind()?;
    Ok(replaced)
}

fn effects(present: &mut PresentKeys<'_>, chunk: &[Incoming]) -> Result<Vec<Effect>, Exit> {
    present.effects(chunk).map_err(|exit| {
        if exit.has_code("permission_denied") {
            exit.advise("An import reads keys so as to replace none; with --yes, it only writes")
        } else {
            exit
        }
    })
}

/// Keeps the records of a pipe from replacing values that were there before the import.
struct PipeGuard<'a> {
    present: PresentKeys<'a>,
    /// The hashes of the keys that were read, and then written. A later line may replace what an earlier one has put
    /// there. Unlisted keys need no entry, because their listing is older than the write.
    own_keys: HashSet<u64>,
    hasher: RandomState,
}

impl<'a> PipeGuard<'a> {
    fn new(client: &'a CommandClient) -> Self {
        let present = PresentKeys::new(client);
        Self { present, own_keys: HashSet::new(), hasher: RandomState::new() }
    }

    /// Fails if a record must not be written. The chunk then ends before that record. Such a record is merely left out
    /// if a later one in the chunk overrules it.
    fn check(&mut self, chunk: &mut Vec<Incoming>) -> Result<(), Exit> {
        let records = mem::take(chunk);
        let effects = effects(&mut self.present, &records)?;
        let mut repeats = Repeats::default();
        for incoming in &records {
            repeats.note(incoming);
        }

        for (incoming, effect) in records.into_iter().zip(effects) {
            let hash = self.hasher.hash_one((incoming.keyspace.name(), &incoming.record.key));
            if effect == Effect::Absent && self.own_keys.len() < KEYS_MAX {
                self.own_keys.insert(hash);
            }

            if effect != Effect::Replaces || self.own_keys.contains(&hash) {
                chunk.push(incoming);
            } else if !repeats.is_overruled(&incoming) {
                let line = incoming.line.unwrap_or_default();
                let message = format!(
                    "line {line} would replace the value of {}, which needs --yes",
                    incoming.name()
                );
                return Err(Exit::misuse(message).with("line", line));
            }
        }
        Ok(())
    }
}
