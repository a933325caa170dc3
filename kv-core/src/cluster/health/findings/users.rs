//! The findings about access: members that need no token, and tokens that expire.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::health::observations::Observations;
use crate::cluster::health::words::{listed, span};
use crate::cluster::health::{Finding, MemberReport, Problem};

/// Finds the members that let clients on other machines in without a token.
pub(super) fn open_access(observed: &Observations<'_>) -> Option<Finding> {
    let exposure = |(member, report): (u16, &MemberReport)| {
        let open_to = report.vitals.as_ref()?.open_to?;
        Some((member, format!("{} serves {open_to}.", report.name)))
    };
    let (members, evidence): (Vec<u16>, Vec<String>) =
        observed.reports().filter_map(exposure).unzip();
    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::OpenAccess,
        summary: format!(
            "Clients on other machines need no token at {}.",
            observed.names(&members)
        ),
        consequence: "They can read and change everything.".into(),
        advice: "Create users and run kv auth enable, or restrict access with a firewall.".into(),
        evidence,
        members,
        cause: None,
    })
}

/// Finds the users whose tokens expire soon. Nodes do not store tokens, so they know only those that are in use.
pub(super) fn expiring_tokens(observed: &Observations<'_>) -> Option<Finding> {
    // For each user, the fewest seconds that any member has seen left on a token. Negative after the expiry.
    // A report lists only the tokens that expire soon or have expired, so no threshold is needed here.
    let mut users = BTreeMap::<&String, i64>::new();
    let vitals = observed.reports().filter_map(|(_, report)| report.vitals.as_ref());
    for (user, &left) in vitals.flat_map(|vitals| &vitals.tokens_left_s) {
        users.entry(user).and_modify(|least| *least = left.min(*least)).or_insert(left);
    }

    let describe = |(user, left): (&&String, &i64)| {
        let when = span(left.unsigned_abs());
        if *left < 0 {
            format!("{user} has used one that expired {when} ago.")
        } else {
            format!("{user} has used one that expires in {when}.")
        }
    };
    let names: Vec<String> = users.keys().map(|name| (*name).clone()).collect();
    let when = match *users.values().min()? {
        ..0 => "has expired".into(),
        left => format!("expires in {}", span(left.unsigned_abs())),
    };

    Some(Finding {
        problem: Problem::TokenExpires,
        summary: format!("A token or client certificate of {} {when}.", listed(&names)),
        consequence: "The programs that use it are then refused.".into(),
        advice: "Give them a new one, for example from kv auth token.".into(),
        evidence: users.iter().map(describe).collect(),
        members: Vec::new(),
        cause: None,
    })
}
