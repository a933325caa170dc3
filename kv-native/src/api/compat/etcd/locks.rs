//! etcd's services Lock and Election, with the same keys as the recipes in etcd's client libraries.
//!
//! A client that wants the lock `NAME` is a *contender*. It puts the key `NAME/LEASE`, where `LEASE` is the id of its
//! lease, so the key vanishes if the client stops renewing that lease. The contender with the oldest key holds the
//! lock. Each other one waits until the key just before its own has gone.
//!
//! An election is a lock whose holder is called the *leader*, and publishes a value in its key. To *campaign* is to
//! take the lock, to *proclaim* is to change the value, and to *resign* is to unlock. This leader has nothing to do
//! with Raft. The age of a key is the *revision* that created it: the number of that change to the store.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kv_core::model::auth::KeyRange;
use kv_core::model::error::Code;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Compare, Detail, Effect, Freshness, Lifetime, Operand, Order, Outcome, Range, Record, Relation,
    Step, Transaction,
};
use kv_core::model::time::Micros;
use kv_core::shell::watch::Subject;
use tonic::Status;

use super::client::{Client, NO_LEASE, SHARD, key_value, lease_id_of, revision_number};
use super::error::{self, grpc_status};
use super::keys::{transact, write_one_step};
use super::leases;
use super::proto::{
    CampaignResponse, Done, LeaderKey, LeaderResponse, LeaseGrantRequest, LockRequest,
    LockResponse, ProclaimRequest, UnlockRequest,
};
use super::transport::Messages;
use crate::service::DEFAULT_TIMEOUT;

/// The time to live of the lease that a contender without one gets, in seconds.
const DEFAULT_TTL_SECONDS: i64 = 60;

/// After this time without a change, a contender looks at the keys again.
const RECHECK_INTERVAL: Micros = Micros::from_millis(10_000);

pub(super) async fn lock(client: Client, request: LockRequest) -> Result<LockResponse, Status> {
    let (LeaderKey { key, .. }, revision) = acquire(&client, request).await?;
    Ok(LockResponse { header: client.header(revision), key })
}

pub(super) async fn unlock(client: Client, request: UnlockRequest) -> Result<Done, Status> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY.into());
    }
    let (header, _) = write_one_step(&client, delete_step(&request.key)).await?;
    Ok(Done { header })
}

pub(super) async fn campaign(
    client: Client,
    request: LockRequest,
) -> Result<CampaignResponse, Status> {
    let (leader, revision) = acquire(&client, request).await?;
    Ok(CampaignResponse { header: client.header(revision), leader: Some(leader) })
}

pub(super) async fn proclaim(
    client: Client,
    ProclaimRequest { leader, value }: ProclaimRequest,
) -> Result<Done, Status> {
    let leader = leader.ok_or_else(no_leader_key)?;
    let step = Step::Put {
        key: leader.key.clone(),
        value: Some(value),
        lifetime: Lifetime::Unchanged,
        previous: Detail::Count,
    };

    let outcome = run_if_leader(&client, &leader, step).await?;
    let is_leader = outcome.effects.first() == Some(&Effect::Then);
    if !is_leader {
        return Err(Status::unknown("election: not leader"));
    }
    Ok(Done { header: client.header(outcome.revision) })
}

pub(super) async fn resign(client: Client, request: ProclaimRequest) -> Result<Done, Status> {
    let leader = request.leader.ok_or_else(no_leader_key)?;
    let outcome = run_if_leader(&client, &leader, delete_step(&leader.key)).await?;
    Ok(Done { header: client.header(outcome.revision) })
}

pub(super) async fn leader(client: Client, request: LockRequest) -> Result<LeaderResponse, Status> {
    let (oldest, revision) = read_first(&client, oldest_contender(&request.name)).await?;
    let oldest = oldest.ok_or_else(|| Status::unknown("election: no leader"))?;
    Ok(LeaderResponse { header: client.header(revision), kv: Some(key_value(oldest)) })
}

/// Reports the leader, and again whenever it or its value changes.
pub(super) fn observe(client: Client, requests: Messages<LockRequest>) -> Messages<LeaderResponse> {
    // The call has only one request.
    let observations =
        requests.take(1).map_ok(move |request| leaders(client.clone(), &request.name));
    observations.try_flatten().boxed()
}

/// The endless stream of reports about the leader of the election `name`.
fn leaders(client: Client, name: &[u8]) -> Messages<LeaderResponse> {
    let start = (client, oldest_contender(name), None);
    let reports = stream::try_unfold(start, |(client, contenders, last_reported)| async move {
        let (response, reported) = next_leader(&client, &contenders, last_reported).await?;
        Ok(Some((response, (client, contenders, Some(reported)))))
    });
    reports.boxed()
}

/// What an observer was last told.
#[derive(Clone, Copy)]
struct Reported {
    /// The revision at which the leader's key was written.
    written: Revision,
    /// The revision at which that key was read.
    read: Revision,
}

/// Waits until there is a leader whose key was written at another revision than the `reported` one. That means a new
/// leader, or a new value.
async fn next_leader(
    client: &Client,
    contenders: &Range,
    reported: Option<Reported>,
) -> Result<(LeaderResponse, Reported), Status> {
    let mut last_read = reported.map(|reported| reported.read);
    loop {
        // Each pass reads the keys as they were at the next change, so that the observer misses no value. `changed` is
        // `None` in the first pass and after a wait that found no change. The pass then reads the current keys.
        let changed = match last_read {
            Some(revision) => next_change(client, contenders.keys.clone(), revision).await?,
            None => None,
        };
        let (oldest, current) =
            read_first(client, Range { revision: changed, ..contenders.clone() }).await?;
        let read = changed.unwrap_or(current);
        last_read = Some(read);

        let Some((key, record)) = oldest else { continue };
        let written = record.revision;
        let is_news = reported.is_none_or(|reported| reported.written != written);
        if is_news {
            let response =
                LeaderResponse { header: client.header(read), kv: Some(key_value((key, record))) };
            return Ok((response, Reported { written, read }));
        }
    }
}

/// Puts the key of a contender, and waits until it is the oldest. Returns that key, and the current revision.
async fn acquire(client: &Client, request: LockRequest) -> Result<(LeaderKey, Revision), Status> {
    let LockRequest { name, lease: mut lease_id, value } = request;
    // A contender without a lease gets one. The id 0 in that request lets the server choose.
    if lease_id == NO_LEASE {
        let granted =
            leases::grant(client.clone(), LeaseGrantRequest { ttl: DEFAULT_TTL_SECONDS, id: 0 })
                .await?;
        lease_id = granted.id;
    }

    let key = Bytes::from([&name[..], format!("/{lease_id:x}").as_bytes()].concat());
    let put = Step::Put {
        key: key.clone(),
        value: Some(value),
        lifetime: Lifetime::Lease(lease_id_of(lease_id)),
        // Return the record that the put replaces, without its value.
        previous: Detail::Keys,
    };
    let outcome = transact(client, Transaction(vec![put])).await?;

    // A key that existed keeps its age, and so its place in the queue.
    let replaced = outcome
        .effects
        .iter()
        .filter_map(Effect::listing)
        .find_map(|listing| listing.records.first());
    let created = replaced.map_or(outcome.revision, |(_, record)| record.created);

    // If this call fails or is cancelled, a new key must leave the queue. A key that existed must stay, because an
    // earlier call with the same lease may hold the lock.
    let mut cleanup = DeleteOnDrop(None);
    if replaced.is_none() {
        cleanup.0 = Some(NewKey {
            client: client.with_separate_memory(),
            key: key.clone(),
            written: outcome.revision,
        });
    }

    wait_for_older_keys(client, &name, created).await?;

    // The lease may have ended meanwhile, and the key with it.
    match read_first(client, Range::of(KeyRange::of_key(&key))).await? {
        (Some((_, own)), revision) if own.created == created => {
            cleanup.cancel();
            Ok((LeaderKey { name, key, rev: revision_number(created), lease: lease_id }, revision))
        }
        _ => Err(Status::unknown("mutex: session is expired")),
    }
}

/// Waits until no contender has a key from before the revision `created`.
async fn wait_for_older_keys(
    client: &Client,
    name: &[u8],
    created: Revision,
) -> Result<(), Status> {
    loop {
        // The youngest of the older keys is just before this contender in the queue.
        let older = Range {
            descending: true,
            created: (Revision(0), created.previous()),
            ..oldest_contender(name)
        };
        let (predecessor, revision) = read_first(client, older).await?;
        let Some((key, _)) = predecessor else { return Ok(()) };
        // Look again after any change: the predecessor may have given up while a still older key holds the lock.
        next_change(client, KeyRange::of_key(&key), revision).await?;
    }
}

/// The key that a contender has created.
struct NewKey {
    client: Client,
    key: Bytes,
    written: Revision,
}

/// Deletes the key of a contender whose call has failed or was cancelled, unless a later call has written it again.
struct DeleteOnDrop(Option<NewKey>);

impl DeleteOnDrop {
    fn cancel(&mut self) {
        self.0 = None;
    }
}

impl Drop for DeleteOnDrop {
    fn drop(&mut self) {
        if let Some(NewKey { client, key, written }) = self.0.take() {
            let leave =
                if_equal(&key, Operand::Revision(revision_number(written)), delete_step(&key));
            // If this fails, the key goes with its lease.
            tokio::spawn(async move { transact(&client, leave).await });
        }
    }
}

/// Carries out a step if a leader still has its key. In that case, the first effect is [`Effect::Then`].
///
/// `leader.rev` is the revision that created the key, so a key that was deleted and put again does not count.
async fn run_if_leader(client: &Client, leader: &LeaderKey, step: Step) -> Result<Outcome, Status> {
    transact(client, if_equal(&leader.key, Operand::Created(leader.rev), step)).await
}

/// Makes a step depend on a field of a key.
fn if_equal(key: &[u8], operand: Operand, step: Step) -> Transaction {
    let compare = Compare { keys: KeyRange::of_key(key), relation: Relation::Equal, operand };
    Transaction::branch(vec![compare], Transaction(vec![step]), Transaction::default())
}

/// The keys of the contenders for a name, ordered by age and limited to the first.
fn oldest_contender(name: &[u8]) -> Range {
    Range {
        order: Order::Created,
        limit: Some(1),
        ..Range::of(KeyRange::of_prefix(&[name, b"/"].concat()))
    }
}

/// The first record of a range, and the current revision.
async fn read_first(
    client: &Client,
    range: Range,
) -> Result<(Option<(Bytes, Record)>, Revision), Status> {
    let reader = client.with_separate_memory();
    let (listing, revision) = reader
        .strong()?
        .range(SHARD, &range, Freshness::Linearizable, DEFAULT_TIMEOUT)
        .await
        .map_err(grpc_status)?;
    Ok((listing.records.into_iter().next(), revision))
}

/// Waits for the next change of some keys, and returns its revision. `None` if there is none within
/// [`RECHECK_INTERVAL`], or if the history after `after` has been discarded.
async fn next_change(
    client: &Client,
    keys: KeyRange,
    after: Revision,
) -> Result<Option<Revision>, Status> {
    let strong = client.strong()?;
    let subject = Subject::new(SHARD, keys, RECHECK_INTERVAL);
    let answer = tokio::select! {
        answer = strong.next_change(&subject, after) => answer,
        () = client.service.stopping() => return Err(error::STOPPED.into()),
    };
    match answer {
        Ok(revision) => Ok(revision),
        Err(error) if error.code() == Code::Compacted => Ok(None),
        Err(error) => Err(grpc_status(error)),
    }
}

fn delete_step(key: &[u8]) -> Step {
    Step::Delete { keys: KeyRange::of_key(key), previous: Detail::Count }
}

fn no_leader_key() -> Status {
    Status::unknown("\"leader\" field must be provided")
}
