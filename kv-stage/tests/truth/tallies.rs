//! Counts again what the clients with a purpose have got, from the operations and the servers alone.

use std::collections::BTreeMap;

use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_sim::{Action, ClientOperation, OperationRecord, Verb, World};
use kv_stage::claim::Tally;

use super::answer;

/// The operations of each client, as far as it has taken their answers.
type Taken<'a> = Vec<&'a [&'a OperationRecord]>;

/// `stored` gives the values of a key on a server.
pub(super) fn adds_up(
    world: &World,
    tally: &Tally,
    stored: &dyn Fn(u16, &str) -> Vec<String>,
) -> bool {
    let everywhere = |key: &str| -> Vec<String> {
        (0..world.nodes()).flat_map(|node| stored(node, key)).collect()
    };
    let lists = |list: &str, item: &str| list.split(',').any(|listed| listed == item);
    match tally {
        Tally::Sum { keys, found, expected } => {
            let add = |sums: Vec<i64>, key: &String| {
                let mut values = everywhere(key);
                if !(0..world.nodes()).any(|node| world.is_up(node)) {
                    values.extend(strong_values_after_restart(world, key));
                }
                let mut numbers: Vec<i64> =
                    values.iter().filter_map(|text| text.parse().ok()).collect();
                numbers.extend(numbers.is_empty().then_some(if keys.len() > 1 { 100 } else { 0 }));
                sums.iter().flat_map(|sum| numbers.iter().map(move |number| sum + number)).collect()
            };
            keys.iter().fold(vec![0], add).contains(found)
                && for_some_answers(world, &|taken| {
                    is_expected(world, taken, keys, *found, *expected)
                })
        }
        Tally::Cart { key, saved, found } => {
            let writes = || world.operations().filter(|record| answer(record) == "saved");
            let replaced = replaced_values(world, key);
            let mut newest = everywhere(key);
            newest.retain(|list| !replaced.contains(list));

            let held = saved.iter().filter(|item| newest.iter().any(|list| lists(list, item)));
            saved.iter().all(|item| writes().any(|record| lists(&value(record), item)))
                && held.count() as u64 == *found
        }
        Tally::Lock { holders, accepted, refused } => {
            for_some_answers(world, &|taken| lock(taken) == (*holders, *accepted, *refused))
        }
        Tally::Watch { seen, skipped } => for_some_answers(world, &|taken| {
            taken.iter().any(|own| watch(world, own) == (*seen, *skipped))
        }),
    }
}

/// What the disks of servers that are all down hold for a key of `strong`. A copy of the world starts them to find out.
fn strong_values_after_restart(world: &World, key: &str) -> Vec<String> {
    let mut world = world.clone();
    world.act(Action::Heal).unwrap();
    for node in 0..world.nodes() {
        world.act(Action::Restart { node }).unwrap();
    }
    world.run_until(world.now() + Micros::from_millis(20_000), u64::MAX);

    let copies = (0..world.nodes()).filter_map(|node| world.strong_value(node, key.as_bytes()));
    copies.map(|(_, value)| String::from_utf8_lossy(&value).into()).collect()
}

/// The values of an eventual key that one server holds, and another has already replaced. If the last write wins, the
/// replacement lacks their items.
fn replaced_values(world: &World, key: &str) -> Vec<String> {
    let copies: Vec<_> =
        (0..world.nodes()).filter_map(|node| world.object(node, key.as_bytes())).collect();

    let mut replaced = Vec::new();
    let mut current = Vec::new();
    for (dot, sibling) in copies.iter().flat_map(|copy| copy.siblings()) {
        let is_replaced = copies
            .iter()
            .any(|copy| copy.knows(dot) && copy.siblings().all(|(held, _)| held != dot));
        let list = if is_replaced { &mut replaced } else { &mut current };
        list.extend(sibling.value.iter().map(|value| String::from_utf8_lossy(value).into_owned()));
    }

    // A retry writes the same value again.
    replaced.retain(|value| !current.contains(value));
    replaced
}

/// A client that is frozen or stopped has not taken its last answer, so each is tried with and without that.
fn for_some_answers(world: &World, holds: &dyn Fn(&Taken<'_>) -> bool) -> bool {
    let mut clients: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for record in world.operations().filter(|record| has_purpose(record)) {
        clients.entry(record.client).or_default().push(record);
    }
    (0..1 << clients.len()).any(|behind: usize| {
        let all = clients.values().enumerate();
        holds(&all.map(|(index, own)| &own[..own.len() - (behind >> index & 1)]).collect())
    })
}

fn is_expected(
    world: &World,
    taken: &Taken<'_>,
    keys: &[String],
    found: i64,
    expected: i64,
) -> bool {
    let is_write = |record: &&OperationRecord| {
        record.operation.value().is_some() && keys.iter().any(|key| key == record.operation.key())
    };
    let saved = taken.iter().flat_map(|own| own.iter().copied()).filter(is_write);
    let saved = saved.filter(|record| answer(record) == "saved").count() as i64;
    let possible = world.operations().filter(is_write).filter(|record| has_purpose(record));
    let possible = possible
        .filter(|record| ["saved", "not sure", ""].contains(&&*answer(record)))
        .count() as i64;
    if keys.len() > 1 {
        // Each client can have one transfer under way, and each unknown outcome can leave one half done.
        return (expected - 200).abs() <= 10 * (taken.len() as i64 + possible - saved);
    }
    let opening = world.operations().filter(is_write).filter(|record| !has_purpose(record)).last();
    let opening = opening.map_or(0, |record| value(record).parse().unwrap_or(0));
    match found.cmp(&expected) {
        std::cmp::Ordering::Less => expected == opening + saved,
        // Only an attempt that was repeated can count too often.
        std::cmp::Ordering::Greater => expected >= opening + saved && found <= opening + possible,
        std::cmp::Ordering::Equal => (saved..=possible).contains(&(found - opening)),
    }
}

/// The holders, the stale writes and the refusals.
fn lock(taken: &Taken<'_>) -> (u64, u64, u64) {
    let mut holders = 0;
    let mut refused = 0;
    let mut writes = Vec::new();
    for own in taken {
        // The token, and how often it was used.
        let mut held = None;
        for record in *own {
            held = match (reply(record), held) {
                (Some(StrongReply::Written { revision, .. }), None) => {
                    matches!(record.operation.verb(), Verb::Claim(..)).then_some((revision.0, 0))
                }
                (Some(StrongReply::Written { revision, .. }), Some((token, used))) => {
                    writes.push((*revision, token));
                    (used == 0).then_some((token, 1))
                }
                (Some(StrongReply::Value { .. }), Some((token, _)))
                    if token_in(&answer(record)) > token =>
                {
                    refused += 1;
                    None
                }
                _ => held,
            };
        }
        holders += u64::from(held.is_some());
    }
    let stale = writes
        .iter()
        .filter(|write| writes.iter().any(|other| other.0 < write.0 && other.1 > write.1));
    (holders, stale.count() as u64, refused)
}

/// The acknowledged writes that a watcher has seen, and those that it has passed over.
fn watch(world: &World, own: &[&OperationRecord]) -> (u64, u64) {
    let mut seen = Vec::new();
    let mut reached = Vec::new();
    for (index, record) in own.iter().enumerate() {
        let Some(StrongReply::Changes { changes, upto }) = reply(record) else { continue };
        // An answer that was lost on its way is not where the next request continues.
        let continues = |next: &&OperationRecord| matches!(next.operation.verb(), Verb::Watch(_, at) if *at == Some(*upto));
        if own.get(index + 1).is_none_or(continues) {
            seen.extend(changes.iter().map(|change| change.revision));
            reached.push(*upto);
        }
    }
    let (Some(first), Some(last)) = (reached.first(), reached.last()) else { return (0, 0) };
    let written = world.operations().filter_map(|record| match reply(record)? {
        StrongReply::Written { revision, .. }
            if record.operation.key() == own[0].operation.key() =>
        {
            Some(revision)
        }
        _ => None,
    });
    let (shown, unseen): (Vec<&Revision>, Vec<&Revision>) =
        written.filter(|revision| *revision > first).partition(|revision| seen.contains(*revision));
    (shown.len() as u64, unseen.into_iter().filter(|revision| *revision <= last).count() as u64)
}

pub(super) fn has_purpose(record: &OperationRecord) -> bool {
    record.client >= Some(ClientOperation::FIRST_CAREFUL_CLIENT)
}

fn reply(record: &OperationRecord) -> Option<&StrongReply> {
    if let Some((_, Ok(Reply::Strong(reply)))) = &record.outcome { Some(reply) } else { None }
}

fn value(record: &OperationRecord) -> String {
    String::from_utf8_lossy(record.operation.value().map_or(&[], |value| value)).into()
}

fn token_in(value: &str) -> u64 {
    value.trim_start_matches('#').split(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0)
}
