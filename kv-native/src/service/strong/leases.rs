//! Leases. Each belongs to one shard, and only keys of that shard can have it.

use kv_core::model::id::{LeaseId, Revision, ShardId};
use kv_core::model::request::strong::{
    Freshness, Lease, LeaseAction, Lifetime, PAGE_MAX, SessionSeq, Step, StrongReply,
    StrongRequest, Transaction, WriteOperation,
};
use kv_core::model::time::Micros;

use super::{Strong, Written};
use crate::service::{DEFAULT_TIMEOUT, Error};

/// The ids of new leases are below this, so that JSON numbers hold them exactly.
const ID_LIMIT: u64 = 1 << 53;

/// The bytes of memory to reserve for each listed lease. Its id is held twice: as a string, and in the JSON answer.
const BYTES_PER_LISTED_LEASE: u64 = 96;

impl Strong<'_> {
    /// A random id for a new lease of a shard.
    pub(crate) fn new_lease_id(self, shard: ShardId) -> Result<LeaseId, Error> {
        let shards = self.shards()?.len().max(1) as u64;
        let random = getrandom::u64().map_err(|error| {
            Error::System(format!("cannot get random bytes from the OS: {error}"))
        })?;

        // An id modulo the number of shards is the lease's shard. The multiple is at least 1, so that no id is 0.
        let multiples = ID_LIMIT / shards - 1;
        let multiple = 1 + random % multiples;
        Ok(LeaseId(multiple * shards + u64::from(shard.0)))
    }

    /// Grants, renews, revokes or inspects a lease. Returns its state, and the revision of its shard.
    pub(crate) async fn lease(
        self,
        id: LeaseId,
        action: LeaseAction,
    ) -> Result<(Lease, Revision), Error> {
        let only_reads = matches!(action, LeaseAction::Inspect { .. });
        // Only the shard knows which keys the lease has. So the request carries the ranges to which the caller has
        // rights, and the shard refuses it if the lease has a key outside them.
        let scope = self
            .service
            .handle
            .permissions()
            .scope(|grant| if only_reads { grant.read } else { grant.write });

        match self.request(StrongRequest::Lease { id, action, scope }, DEFAULT_TIMEOUT).await? {
            StrongReply::Lease { lease, revision } => Ok((lease, revision)),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Like [`Self::write`], and gives the values a lease. The caller must also be allowed to read the keys.
    pub(crate) async fn write_leased(
        self,
        operations: Vec<WriteOperation>,
        lease: LeaseId,
        session: Option<SessionSeq>,
        timeout: Option<Micros>,
    ) -> Result<Written, Error> {
        let mut transaction = Transaction::of_batch(&operations);
        for step in &mut transaction.0 {
            if let Step::Put { lifetime, .. } = step {
                *lifetime = Lifetime::Lease(lease);
            }
        }

        let outcome = self.transact(transaction, session, Freshness::Linearizable, timeout).await?;
        Written::of(outcome.of_batch(&operations))
    }

    /// The leases of these shards. Reserves the memory to list them.
    pub(crate) async fn leases_of(self, shards: &[ShardId]) -> Result<Vec<LeaseId>, Error> {
        let list = || async {
            let mut all = Vec::new();
            for &shard in shards {
                let (ids, _) = self.leases(shard).await?;
                self.service.reservation().grow(BYTES_PER_LISTED_LEASE * ids.len() as u64).await?;
                all.extend(ids);
            }
            Ok(all)
        };
        self.service.handle.in_steps(list).await
    }

    /// All leases of a shard in ascending order, and its revision.
    pub(crate) async fn leases(self, shard: ShardId) -> Result<(Vec<LeaseId>, Revision), Error> {
        let mut all = Vec::new();
        loop {
            let request = StrongRequest::Leases { shard, after: all.last().copied() };
            match self.request(request, DEFAULT_TIMEOUT).await? {
                // A page that is not full is the last one.
                StrongReply::Leases { ids, revision } if ids.len() < PAGE_MAX as usize => {
                    return Ok(([all, ids].concat(), revision));
                }
                StrongReply::Leases { ids, .. } => all.extend(ids),
                other => return Err(Error::unexpected(&other)),
            }
        }
    }
}
