//! What the checkers and an operator would say about a run.

use kv_core::cluster::health::Diagnosis;
use kv_sim::checker::{Property, Verdict};
use serde::Serialize;
use tsify::Tsify;

use crate::run::Cluster;
use crate::run::checkers::quorums_overlap;
use crate::words::moment;

/// The verdicts on a run up to the current frame.
#[derive(Serialize, Tsify)]
pub struct Details {
    /// The properties that apply to the operations so far, in the keyspace that is shown.
    pub checks: Vec<Check>,
    /// The member that an operator would ask and its diagnosis, unless none is running.
    pub health: Option<(String, Box<Diagnosis>)>,
}

/// The verdict on one property.
#[derive(Serialize, Tsify)]
pub struct Check {
    /// The name of the property.
    pub property: &'static str,
    /// Whether the store guarantees it with its current settings.
    pub guaranteed: bool,
    /// The result.
    #[tsify(type = "'holds' | 'broken' | 'undecided'")]
    pub result: &'static str,
    /// The guarantee that was violated, and when.
    pub violation: Option<(String, String)>,
    /// The evidence for that, or why the checker could not decide.
    pub description: String,
    /// How many operations were checked.
    pub checked: usize,
}

impl Check {
    /// `None` if no operation was checked.
    pub(crate) fn of(
        cluster: &Cluster,
        property: Property,
        (verdict, checked): (Verdict, usize),
    ) -> Option<Self> {
        let violation = match &verdict {
            Verdict::Wrong(it) => Some((it.guarantee.to_string(), moment(it.at))),
            Verdict::Holds | Verdict::Undecided(_) => None,
        };
        let (result, description) = match verdict {
            Verdict::Holds if checked == 0 => return None,
            Verdict::Holds => ("holds", String::new()),
            Verdict::Undecided(reason) => ("undecided", reason),
            Verdict::Wrong(it) => ("broken", with_names(cluster, it.description)),
        };
        Some(Self {
            property: property.name(),
            guaranteed: property.is_guaranteed(quorums_overlap(cluster)),
            result,
            violation,
            description,
            checked,
        })
    }
}

/// Replaces the ids of data folders in a text with the names of their nodes.
fn with_names(cluster: &Cluster, text: String) -> String {
    let members = cluster.world.layout().into_iter().flat_map(|layout| layout.members.values());
    members.fold(text, |text, member| text.replace(&member.incarnation.to_string(), &member.name))
}
