//! Compares the answers of `strong` with each other, and with the conditional batches that clients have sent.
//!
//! The main check of `strong` rebuilds each *revision* (a numbered change of the shard) from a watch. That *replay* has
//! gaps where compaction has overtaken the watch. This check needs only the *exchanges*, which are the requests with
//! their outcomes, and so also covers those gaps. It has three steps:
//!
//! 1. *Date* the batches: find the revision that each has made. The answer to a batch names that revision. If the
//!    answer was lost, a read that returns one of the batch's values names it, because each value is written only once.
//! 2. Check that each watch has reported all batches with a revision in its range.
//! 3. Collect the *sightings* of each key: what it held at some revision, according to some answer. Sort them by
//!    revision. From one sighting to the next, every difference needs a batch that explains it.
//!
//! For example, a put makes revision 2, and a get finds the key absent at revision 3. Unless a delete or an expiry can
//! explain the difference, the put was lost.
//!
//! Left out: keys that transactions write. The replay checks those.

use alloc::collections::BTreeSet;
use alloc::{vec, vec::Vec};

use bytes::Bytes;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Action, Condition, Record, Step, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::time::Mono;

use super::model::{changed_keys, is_in_page, revision_before};
use super::replay::{Replay, may_have_made};
use crate::clients::history::{Exchange, NEVER};
use crate::testbed::clock::Clocks;

/// The end of the interval that follows the last sighting of a key.
const AFTER_ALL_REVISIONS: Revision = Revision(u64::MAX);

/// What a key held at a revision of the shard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sighting {
    /// The revision of the shard at which the key was seen.
    at: Revision,
    /// The revision of the key's record; `None` if the key was absent.
    found: Option<Revision>,
}

impl Sighting {
    /// Every key is absent before the first revision.
    const INITIAL: Self = Self { at: Revision(0), found: None };
}

/// The record that a get, a scan or a watch has found under a key.
struct Reading<'a> {
    at: Revision,
    record: Option<&'a Record>,
}

impl Reading<'_> {
    fn sighting(&self) -> Sighting {
        Sighting { at: self.at, found: self.record.map(|record| record.revision) }
    }
}

/// An exchange, with the revision that its batch is known to have made.
#[derive(Clone, Copy)]
struct Dated<'a> {
    exchange: &'a Exchange,
    /// `None` if the exchange has made no revision, or if that revision is not known yet.
    made: Option<Revision>,
}

impl<'a> Dated<'a> {
    /// Dates an exchange by its own answer.
    fn by_answer(exchange: &'a Exchange) -> Self {
        // A batch that has changed nothing is answered with the revision that it has found, and has made none.
        let is_new = |revision: &Revision| revision_before(exchange) != Some(*revision);
        let made = exchange.revision().filter(is_new);
        Self { exchange, made }
    }
}

/// Finds an exchange that contradicts the others.
pub(super) fn contradiction<'a>(replay: &Replay<'a>) -> Option<&'a Exchange> {
    let keys = keys_of_batches(replay);
    let mut dated_exchanges: Vec<_> =
        replay.exchanges().iter().map(|exchange| Dated::by_answer(exchange)).collect();

    // Each record that was read must come from a batch. It also dates that batch, even if the answer was lost.
    for exchange in replay.exchanges() {
        for key in &keys {
            for record in readings(exchange, key).iter().filter_map(|reading| reading.record) {
                if !date_batch(&mut dated_exchanges, key, record) {
                    return Some(exchange);
                }
            }
        }
    }

    if let Some(watch) =
        replay.exchanges().iter().find(|exchange| misses_change(exchange, &dated_exchanges))
    {
        return Some(watch);
    }
    keys.iter().find_map(|key| contradiction_about(key, &dated_exchanges, replay))
}

/// The keys that batches use, and no transaction writes.
fn keys_of_batches<'a>(replay: &Replay<'a>) -> BTreeSet<&'a Bytes> {
    let operations = replay.exchanges().iter().flat_map(|exchange| exchange.batch());
    let mut keys: BTreeSet<&Bytes> = operations.map(|operation| &operation.key).collect();

    for step in replay.exchanges().iter().flat_map(|exchange| exchange.steps()) {
        match step {
            Step::Put { key: put, .. } => keys.retain(|key| *key != put),
            Step::Delete { keys: deleted, .. } => keys.retain(|key| !deleted.contains(key)),
            Step::If { .. } | Step::Read(_) => {}
        }
    }
    keys
}

/// Whether an exchange is a watch that has passed the revision of a batch without reporting all of its changes.
fn misses_change(watch: &Exchange, dated_exchanges: &[Dated<'_>]) -> bool {
    let Some(StrongRequest::Watch { after: Some(after), .. }) = watch.strong() else {
        return false;
    };
    let Some(StrongReply::Changes { changes, upto }) = watch.reply() else { return false };

    dated_exchanges.iter().any(|dated| {
        // A batch whose revision is unknown may have taken effect at another one, or never.
        let Some(made) = dated.made else { return false };
        let is_reported =
            |key| changes.iter().any(|change| change.key == key && change.revision == made);
        let is_in_watched_range = *after < made && made <= *upto;
        is_in_watched_range && !changed_keys(dated.exchange).all(is_reported)
    })
}

/// Notes the revision of the batch that has put a record. Returns false if no batch can have put it.
fn date_batch(dated_exchanges: &mut [Dated<'_>], key: &Bytes, record: &Record) -> bool {
    let puts_record = |operation: &WriteOperation| match &operation.action {
        Action::Put { value, .. } => operation.key == key && *value == record.value,
        Action::Delete | Action::Check => false,
    };
    let author =
        dated_exchanges.iter_mut().find(|dated| dated.exchange.batch().iter().any(puts_record));
    let Some(author) = author else { return false };
    if !may_have_made(author.exchange, record.revision) {
        return false;
    }

    // A batch takes effect only once, so all its records have the same revision.
    let made = *author.made.get_or_insert(record.revision);
    made == record.revision
}

/// Finds an exchange whose sighting of a key does not fit among the others.
fn contradiction_about<'a>(
    key: &Bytes,
    dated_exchanges: &[Dated<'a>],
    replay: &Replay<'_>,
) -> Option<&'a Exchange> {
    let mut seen = Vec::new();
    for dated in dated_exchanges {
        for sighting in sightings(*dated, key) {
            seen.push((sighting, dated.exchange));
        }
    }
    seen.sort_by_key(|(sighting, _)| *sighting);

    // Each sighting must be able to follow the one before it.
    let mut timeline = vec![Sighting::INITIAL];
    for (sighting, exchange) in seen {
        let previous = timeline[timeline.len() - 1];
        // The batch that explains a sighting must have begun before the answer that shows the sighting. If the sighting
        // was inferred from a batch without an answer, there is no such limit.
        let begun_by = if exchange.outcome.is_ok() { exchange.ended } else { NEVER };
        if !may_follow(key, dated_exchanges, previous, sighting, begun_by) {
            return Some(exchange);
        }
        timeline.push(sighting);
    }

    let mut exchanges = dated_exchanges.iter().map(|dated| dated.exchange);
    exchanges.find(|exchange| is_wrongly_unmet(exchange, key, &timeline, dated_exchanges, replay))
}

/// Whether an exchange was answered that its condition on this key is unmet, and that contradicts the key's sightings.
///
/// Such an answer says what the key held, but not at which revision. So it must fit into one of the intervals between
/// two sightings, and that interval must not have ended before the request began.
fn is_wrongly_unmet(
    exchange: &Exchange,
    key: &Bytes,
    timeline: &[Sighting],
    dated_exchanges: &[Dated<'_>],
    replay: &Replay<'_>,
) -> bool {
    let Some(&StrongReply::Unmet { operation, found }) = exchange.reply() else { return false };
    let is_about_key =
        exchange.batch().get(operation as usize).is_some_and(|unmet| unmet.key == key);
    if !is_about_key {
        return false;
    }

    let highest_revision_before_call = replay.floor(exchange);
    let interval_ends = timeline.iter().skip(1).map(|next| next.at).chain([AFTER_ALL_REVISIONS]);
    let fits = timeline.iter().zip(interval_ends).any(|(&start, end)| {
        highest_revision_before_call < end
            && may_follow(key, dated_exchanges, start, Sighting { at: end, found }, exchange.ended)
    });
    !fits
}

/// Whether a key may have changed from the sighting `from` to the sighting `to`. Either both show the same record, or a
/// batch that began no later than `begun_by` explains the difference.
fn may_follow(
    key: &Bytes,
    dated_exchanges: &[Dated<'_>],
    from: Sighting,
    to: Sighting,
    begun_by: Mono,
) -> bool {
    if from.found == to.found {
        return true;
    }

    // A sighting shows the key after its revision. So the cause comes after `from.at`, but may be `to.at` itself.
    let is_between = |at| from.at < at && at <= to.at;
    let is_cause = |&Dated { exchange, made }: &Dated<'_>| {
        // A batch of which nobody has seen an answer or a value may have taken effect at any revision.
        let is_undated = made.is_none() && exchange.is_unknown() && exchange.called <= begun_by;

        let mut operations = exchange.batch().iter().filter(|operation| operation.key == key);
        operations.any(|operation| match (&operation.action, to.found) {
            // The batch has put the new record.
            (Action::Put { .. }, Some(at)) => {
                let may_have_put_new = is_undated || made == to.found;
                is_between(at) && may_have_put_new
            }
            // The batch has put the old record, which may have expired since, if only by the fastest possible clock.
            (Action::Put { ttl: Some(ttl), .. }, None) => {
                let may_have_put_old = is_undated || made == from.found;
                may_have_put_old && exchange.called + Clocks::shortest(*ttl) <= begun_by
            }
            // The batch has deleted the old record.
            (Action::Delete, None) => is_undated || made.is_some_and(is_between),
            _ => false,
        })
    };

    // Two different sightings at the same revision contradict each other.
    from.at < to.at && dated_exchanges.iter().any(is_cause)
}

/// What an exchange shows of a key. A batch may show the key both before and after its write.
fn sightings(Dated { exchange, made }: Dated<'_>, key: &Bytes) -> Vec<Sighting> {
    let Some(position) = exchange.batch().iter().position(|operation| operation.key == key) else {
        // The exchange is not a batch with this key, but it may have read the key.
        return readings(exchange, key).iter().map(Reading::sighting).collect();
    };
    let WriteOperation { condition, action, .. } = &exchange.batch()[position];
    let mut sightings = Vec::new();

    // What the key held before the batch.
    if let Some(StrongReply::Written { replaced, .. }) = exchange.reply() {
        if let Some(at) = revision_before(exchange)
            && let Some(&found) = replaced.get(position)
        {
            sightings.push(Sighting { at, found });
        }
    } else if let Some(made) = made {
        // A batch whose answer was lost must have met its conditions, too.
        match condition {
            Condition::Absent => sightings.push(Sighting { at: made.previous(), found: None }),
            Condition::Revision(found) => {
                sightings.push(Sighting { at: made.previous(), found: Some(*found) })
            }
            Condition::Any | Condition::Present => {}
        }
    }

    // What the key held after the batch.
    if let Some(at) = made {
        match action {
            Action::Put { .. } => sightings.push(Sighting { at, found: Some(at) }),
            Action::Delete => sightings.push(Sighting { at, found: None }),
            Action::Check => {}
        }
    }
    sightings
}

/// What a get, a scan or a watch has found under a key. Other requests find nothing.
fn readings<'a>(exchange: &'a Exchange, key: &Bytes) -> Vec<Reading<'a>> {
    let Some(request) = exchange.strong() else { return Vec::new() };
    let Some(reply) = exchange.reply() else { return Vec::new() };

    match (request, reply) {
        (StrongRequest::Get { key: read, .. }, StrongReply::Value { record, revision })
            if read == key =>
        {
            vec![Reading { at: *revision, record: record.as_ref() }]
        }
        (StrongRequest::Scan { after, .. }, StrongReply::Page { records, next, revision })
            if is_in_page(key, after.as_ref(), next.as_ref()) =>
        {
            let record = records.iter().find(|(listed, _)| listed == key).map(|(_, record)| record);
            vec![Reading { at: *revision, record }]
        }
        (_, StrongReply::Changes { changes, .. }) => changes
            .iter()
            .filter(|change| change.key == key)
            .map(|change| Reading { at: change.revision, record: change.record.as_ref() })
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::request::strong::{Freshness, KeyChange, Lifetime, Outcome};
    use kv_core::model::{auth::KeyRange, id::ShardId, request::Reply};

    use super::*;
    use crate::check::strong::model::record;
    use crate::clients::operations::strong;

    fn exchange(request: StrongRequest, reply: Option<StrongReply>) -> Exchange {
        let open = Exchange::new("", 0, strong(request), Mono(0));
        Exchange { outcome: reply.map_or(open.outcome, |reply| Ok(Reply::Strong(reply))), ..open }
    }

    fn write(value: Option<&'static str>, at: Option<u64>) -> Exchange {
        let action =
            value.map_or(Action::Delete, |value| Action::Put { value: value.into(), ttl: None });
        let operation = WriteOperation { key: "k".into(), condition: Condition::Any, action };
        let reply = |at| StrongReply::Written { revision: Revision(at), replaced: vec![None] };
        exchange(StrongRequest::Write { operations: vec![operation], session: None }, at.map(reply))
    }

    fn stored(value: &'static str, at: u64) -> Option<Record> {
        record(None, Some(&value.into()), Lifetime::Unlimited, Revision(at))
    }

    fn watch(after: u64, upto: u64, found: Option<&'static str>) -> Exchange {
        let request = StrongRequest::Watch {
            shard: ShardId(0),
            keys: KeyRange::ALL,
            previous: false,
            waits: true,
            after: Some(Revision(after)),
            limit: 9,
        };

        let revision = Revision(upto);
        let change = found.map(|value| KeyChange {
            revision,
            key: "k".into(),
            record: stored(value, upto),
            previous: None,
        });
        let reply = StrongReply::Changes { changes: Vec::from_iter(change), upto: revision };
        exchange(request, Some(reply))
    }

    fn get(at: u64, found: Option<(&'static str, u64)>) -> Exchange {
        let record = found.and_then(|(value, written)| stored(value, written));
        let request = StrongRequest::Get { key: "k".into(), freshness: Freshness::Linearizable };
        exchange(request, Some(StrongReply::Value { record, revision: Revision(at) }))
    }

    #[test]
    fn answers_must_agree_although_the_replay_lacks_their_revisions() {
        let agree = |others: &[Exchange]| {
            // The put of `a` has made revision 2. The answer to the put of `b` was lost.
            let all = [&[write(Some("a"), Some(2)), write(Some("b"), None)], others].concat();
            let exchanges = Vec::from_iter(all.into_iter().map(Into::into));
            contradiction(&Replay::new(&exchanges)).is_none()
        };

        assert!(agree(&[get(1, None), get(3, Some(("a", 2))), get(5, Some(("b", 4)))]));
        assert!(agree(&[get(3, None), write(None, None)]));
        assert!(!agree(&[get(3, None)]), "a write is lost");
        assert!(!agree(&[write(None, Some(3))]), "a delete misses the record");
        assert!(!agree(&[get(3, Some(("c", 2)))]), "nobody has written the value");
        assert!(!agree(&[get(6, Some(("b", 4))), get(5, Some(("a", 2)))]), "a read is stale");
        assert!(!agree(&[get(4, Some(("b", 4))), get(5, Some(("b", 5)))]), "a write is repeated");
        assert!(agree(&[watch(0, 1, None), watch(1, 2, Some("a")), watch(2, 5, None)]));
        assert!(!agree(&[watch(1, 2, None)]), "a watch misses an acknowledged write");
        assert!(!agree(&[watch(2, 5, None), get(5, Some(("b", 4)))]), "or one that was read");
    }

    #[test]
    fn a_restarted_watch_may_see_a_revision_again_but_only_with_the_same_write() {
        let empty = StrongReply::Outcome(Outcome { revision: Revision(1), effects: vec![] });
        let start = Exchange { outcome: Ok(Reply::Strong(empty)), ..get(1, None) };
        let exchanges = [write(Some("a"), Some(2)), write(Some("b"), None)].map(Into::into);
        let mut replay = Replay::new(&exchanges);
        let follows =
            |value| replay.add_and_check(&start) && replay.add_and_check(&watch(1, 2, Some(value)));
        assert_eq!(["a", "a", "b"].map(follows), [true, true, false]);
    }
}
