//! The health of a whole cluster, from what its members report.
//!
//! Each member knows only its own view. A shell collects a [`MemberReport`] from as many as answer, and [`diagnose`]
//! compares them with the [`Topology`]. `kv status`, the console and the playground all show its result.
//!
//! These types contain no keys, values or secrets. They travel as JSON, so later releases may add fields. No protocol
//! reads them.

mod causes;
mod diagnosis;
mod findings;
mod headline;
mod observations;
mod quorums;
mod report;
mod safe_to_stop;
#[cfg(test)]
mod tests;
mod topology;
mod words;

pub use self::diagnosis::{
    Availability, Diagnosis, Finding, MemberHealth, Presence, Problem, diagnose,
};
pub use self::report::{
    Disagreement, Exposure, GroupReport, MemberReport, NearLimit, OutdatedFolder, Vitals,
};
pub use self::topology::{AlsoCounted, ListedMember, Topology};
