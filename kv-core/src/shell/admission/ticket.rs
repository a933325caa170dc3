//! Classifies requests for admission control.
//!
//! A node limits each kind of work separately, in a *window*. A request needs a *place* in its window before it may
//! enter the node. [`gate_of`] finds the window from the keyspace and the [`Kind`] of the request, and a [`Ticket`]
//! tells that window how large the request is. Watches and administrative requests need no place.
//!
//! An *attempt* is one try of a request. A request that is retried needs a place for each attempt.

use crate::model::Keyspace;
use crate::model::request::Request;
use crate::model::request::causal::{Access, CausalRequest};
use crate::model::request::eventual::EventualRequest;
use crate::model::request::strong::StrongRequest;
use crate::model::time::Micros;
use crate::storage::pinned_snapshots;

/// The name of a window. Each kind of request in each keyspace has its own window, so that a flood of scans or an
/// outage of `strong` does not hold up other requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gate {
    /// The keyspace of the window's requests. `None` for a backup, which reads all keyspaces.
    pub keyspace: Option<Keyspace>,
    /// What the window's requests do.
    pub kind: Kind,
}

/// What a request for keys does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A write whose reply contains no values.
    Write,
    /// The renewal of a lease. It has its own window, so that a lease does not expire behind large writes.
    Renewal,
    /// A write whose reply may contain values. If the reply needs more memory than was reserved, nothing is written.
    Transaction,
    /// A read of single keys.
    Read,
    /// A read of a range.
    Scan,
}

/// What a window must know about an attempt to give it a place.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    /// The window to pass.
    pub gate: Gate,
    /// How long the attempt may wait for its place. A window that has yet to measure its capacity allows a little more.
    pub wait: Micros,
    /// The size of the request's values, plus that of the reply if it is expected to be large.
    pub(super) bytes: u64,
    /// The request timeout in the settings.
    pub(super) default_timeout: Micros,
    /// Whether the node has just worked on this request, and has asked for a larger limit.
    pub(super) is_continued: bool,
}

impl Kind {
    /// Whether replies may contain values, and therefore need memory.
    #[must_use]
    pub fn returns_values(self) -> bool {
        !matches!(self, Self::Write | Self::Renewal)
    }
}

/// The gate of a request. `None` if the request needs no place, like a watch or an administrative request.
pub(super) fn gate_of(request: &Request) -> Option<Gate> {
    let (keyspace, kind) = match request {
        Request::Eventual(request) => (Some(Keyspace::Eventual), eventual_kind(request)?),
        Request::Causal { request, .. } => (Some(Keyspace::Causal), causal_kind(request)?),
        Request::Strong { request, .. } => (Some(Keyspace::Strong), strong_kind(request)?),
        Request::Export(_) => (None, Kind::Scan),
        Request::Admin(_) => return None,
    };
    Some(Gate { keyspace, kind })
}

fn eventual_kind(request: &EventualRequest) -> Option<Kind> {
    match request {
        EventualRequest::Get { .. } => Some(Kind::Read),
        EventualRequest::Put { .. }
        | EventualRequest::Delete { .. }
        | EventualRequest::Batch { .. } => Some(Kind::Write),
        EventualRequest::Scan(_) => Some(Kind::Scan),
        EventualRequest::Watch(_) => None,
    }
}

fn causal_kind(request: &CausalRequest) -> Option<Kind> {
    match request {
        CausalRequest::Key { access: Access::Get, .. } | CausalRequest::Pin { .. } => {
            Some(Kind::Read)
        }
        CausalRequest::Key { .. } => Some(Kind::Write),
        CausalRequest::Scan(_) | CausalRequest::ScanAfter(..) => Some(Kind::Scan),
        CausalRequest::Reshard(_) | CausalRequest::Change(_) => None,
    }
}

fn strong_kind(request: &StrongRequest) -> Option<Kind> {
    match request {
        StrongRequest::Watch { .. }
        | StrongRequest::ChangesOf { .. }
        | StrongRequest::Leader { .. }
        | StrongRequest::MoveLeader { .. } => None,
        // The order of these arms matters: renewals and transactions are writes too.
        _ if request.is_renewal() => Some(Kind::Renewal),
        StrongRequest::Transact { .. } if request.writes() => Some(Kind::Transaction),
        _ if request.writes() => Some(Kind::Write),
        StrongRequest::Range { range, .. } if range.keys.only_key().is_none() => Some(Kind::Scan),
        StrongRequest::Scan { .. } => Some(Kind::Scan),
        _ => Some(Kind::Read),
    }
}

/// The timeout of a request, if it has one of its own.
pub(super) fn timeout_of(request: &Request) -> Option<Micros> {
    match request {
        Request::Eventual(
            EventualRequest::Get { options, .. }
            | EventualRequest::Put { options, .. }
            | EventualRequest::Delete { options, .. }
            | EventualRequest::Batch { options, .. },
        ) => options.timeout,
        Request::Eventual(EventualRequest::Scan(scan)) => scan.timeout,
        Request::Causal { timeout, .. } | Request::Strong { timeout, .. } => *timeout,
        Request::Export(_) => Some(pinned_snapshots::TIMEOUT),
        Request::Eventual(EventualRequest::Watch(_)) | Request::Admin(_) => None,
    }
}
