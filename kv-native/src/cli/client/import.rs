//! `kv import`: writes the *records* of an input, each a key with all its values.
//!
//! An import adds keys freely, but removes a present value only with the user's consent. A file is read twice: the
//! first pass checks every line, and asks if values would be replaced. A pipe can be read only once, so its records are
//! checked and written in *chunks*, and the import stops at the first one that it must not write.

mod lines;

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};

use kv_core::model::request::strong::OPERATIONS_MAX;
use serde_json::json;

use self::lines::Lines;
use super::args::ImportArgs;
use super::command_client::CommandClient;
use super::loader::{Loader, keys, load};
use super::many_keys::key_counter;
use super::present_keys::{Effect, Incoming, PresentKeys};
use crate::cli::{Exit, ask_to_continue, report_done, tell};

/// A chunk ends once its keys and values have this many bytes.
const CHUNK_BYTES: usize = 1 << 20;

/// For how many keys of a pipe the import remembers that it has written them itself.
const OWN_KEYS_MAX: usize = 1 << 20;

/// Runs `kv import`.
pub(crate) fn import(args: &ImportArgs) -> Result<(), Exit> {
    let mut lines = Lines::open(args)?;
    args.target.run(|client| {
        let mut guard = None;
        if lines.can_rewind() {
            check_file(client, &mut lines, args.yes)?;
            lines.rewind()?;
        } else if !args.yes {
            guard = Some(PipeGuard::new(client));
        }

        let mut keyspaces = BTreeSet::new();
        let feed = |loader: &mut Loader| {
            for_each_chunk(client, &mut lines, |mut chunk| {
                let checked = guard.as_mut().map_or(Ok(()), |guard| guard.check(&mut chunk));
                for incoming in chunk {
                    keyspaces.insert(incoming.keyspace.name());
                    loader.add(incoming)?;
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
            take(std::mem::take(&mut chunk))?;
            bytes = 0;
        }
    }
}

/// Checks every line of a file. Unless the import `is_preapproved`, asks before it would replace values.
fn check_file(
    client: &CommandClient,
    lines: &mut Lines<'_>,
    is_preapproved: bool,
) -> Result<(), Exit> {
    let bar = key_counter("checked");
    let mut present = PresentKeys::new(client);
    let mut replaced = 0;
    let mut first_replaced = None;

    let checked = for_each_chunk(client, lines, |chunk| {
        bar.inc(chunk.len() as u64);
        if is_preapproved {
            return Ok(());
        }

        for (incoming, effect) in chunk.iter().zip(effects(&mut present, &chunk)?) {
            if effect == Effect::Replaces {
                replaced += 1;
                first_replaced.get_or_insert_with(|| incoming.name());
            }
        }
        Ok(())
    });
    bar.finish_and_clear();
    checked.map_err(|exit| exit.advise("In all, 0 keys were imported"))?;

    let Some(example) = first_replaced else { return Ok(()) };
    tell(&format!("the import would replace the values of {}, such as {example}", keys(replaced)));
    ask_to_continue("Replace them?", is_preapproved).map_err(|exit| exit.with("replaces", replaced))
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

    /// Fails if a record must not be written. The chunk then ends before that record.
    fn check(&mut self, chunk: &mut Vec<Incoming>) -> Result<(), Exit> {
        let effects = effects(&mut self.present, chunk).inspect_err(|_| chunk.clear())?;

        for (index, effect) in effects.into_iter().enumerate() {
            let incoming = &chunk[index];
            let hash = || self.hasher.hash_one((incoming.keyspace.name(), &incoming.record.key));

            if effect == Effect::Absent && self.own_keys.len() < OWN_KEYS_MAX {
                self.own_keys.insert(hash());
            } else if effect == Effect::Replaces && !self.own_keys.contains(&hash()) {
                let line = incoming.line.unwrap_or_default();
                let message = format!(
                    "line {line} would replace the value of {}, which needs --yes",
                    incoming.name()
                );
                chunk.truncate(index);
                return Err(Exit::misuse(message).with("line", line));
            }
        }
        Ok(())
    }
}
