//! The list that standalone servers remember, and what a proxy must do before it may serve their keys.
//!
//! The home of a key depends on the list of servers, so all proxies must use one list, and each key must be at its
//! home. Each server therefore stores the [`ServerList`]. A change has three steps, each of which is complete on all
//! servers before the next begins:
//!
//! 1. The proxy stores the new list as *moving*. The servers then refuse all requests of clients through any proxy.
//! 2. It moves each key home.
//! 3. It stores the list as *settled*, and proxies with that list serve again.
//!
//! [`next_step`] decides from the stored lists alone, so any proxy can continue a change that another has begun.
//!
//! A server leaves the list only if the operator names it: a *drained* one gives up its keys, and an *abandoned* one
//! never gets in again with them. A server that has not answered since the first start is *missing*. The others serve
//! without it, and its arrival is a change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What each server stores, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServerList {
    /// Grows with each change.
    generation: u64,
    /// Sorted by address.
    pub(super) servers: Vec<Entry>,
    /// The clusters of the abandoned servers. A server gets another one when its folder is emptied.
    abandoned: BTreeSet<String>,
    /// `None` once the list is settled.
    pub(super) moving: Option<Moving>,
}

/// A server in a list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The normalized `HOST:PORT`.
    pub(super) address: String,
    /// The cluster that the server forms alone, by which it is recognized at a new address. `None` if it is missing.
    pub(super) cluster: Option<String>,
}

/// Where keys may still be during a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Moving {
    /// The list by which the latest writes were placed.
    pub(super) former: Vec<Entry>,
    drained: Vec<Entry>,
}

/// What the proxy has just found at an address from its command line.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    /// Its `cluster` is `None` if the server has not answered.
    pub(super) entry: Entry,
    pub(super) is_drained: bool,
    pub(super) list: Option<ServerList>,
}

/// What a proxy knows in one round. At least one server has answered.
pub(super) struct Survey<'a> {
    /// The listed servers, sorted by address, and the drained ones.
    pub(super) sightings: &'a [Sighting],
    /// The servers of `--abandon`. Those that have answered have a `cluster`.
    pub(super) to_abandon: &'a [Entry],
    /// Whether the proxy has yet to put its list in force. Afterwards it yields, so that two proxies never take turns.
    pub(super) is_starting: bool,
}

/// What a proxy does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Serves clients. A single server needs no list. The `obstacle` keeps some server from taking part.
    Serve { list: Option<ServerList>, obstacle: Option<String> },
    /// Stores a list on all servers that have answered.
    Store(ServerList),
    /// Moves the keys for a list that all of them have, and settles it.
    Move(ServerList),
    /// Serves nobody until something changes, for this reason.
    Wait(String),
    /// Ends, because its command line does not fit the servers.
    Refuse(String),
}

/// Why a change cannot begin.
enum Obstacle {
    Down(String),
    CommandLine(String),
}

impl ServerList {
    pub(super) fn settled(&self) -> Self {
        Self { moving: None, ..self.clone() }
    }

    pub(super) fn missing(&self) -> impl Iterator<Item = &Entry> {
        self.servers.iter().filter(|entry| entry.cluster.is_none())
    }

    /// The servers that may have keys from this list.
    fn holders(&self) -> impl Iterator<Item = &Entry> {
        let drained = self.moving.iter().flat_map(|moving| &moving.drained);
        self.servers.iter().chain(drained).filter(|entry| entry.cluster.is_some())
    }

    fn is_missing(&self, server: &Entry) -> bool {
        self.missing().any(|entry| entry.address == server.address)
    }

    /// A sort key that grows with each step of each change.
    fn progress(&self) -> (u64, bool) {
        (self.generation, self.moving.is_none())
    }

    fn addresses(&self) -> Vec<&str> {
        self.servers.iter().map(|entry| entry.address.as_str()).collect()
    }
}

impl Entry {
    /// Whether two entries mean one server, which may have a new address or a new folder.
    pub(super) fn is_same_server(&self, other: &Self) -> bool {
        self.address == other.address || (self.cluster.is_some() && self.cluster == other.cluster)
    }
}

/// Decides what the proxy does after a survey.
pub(super) fn next_step(survey: &Survey<'_>) -> Step {
    let latest = survey.latest();
    if let Some(Entry { address, .. }) = survey.abandoned_but_running(latest) {
        return Step::Refuse(format!(
            "{address} still runs, and --abandon would give up its keys. Keep them with --drain {address}, or stop that server first"
        ));
    }
    if latest.is_none() && survey.sightings.len() == 1 {
        return Step::Serve { list: None, obstacle: None };
    }

    let listed: Vec<&str> = survey.entries(false).map(|entry| entry.address.as_str()).collect();
    let own = latest.filter(|latest| latest.addresses() == listed);
    if let Some(latest) = latest
        && own.is_none()
        && !survey.is_starting
    {
        return Step::Wait(format!(
            "another proxy has changed the list of servers; restart this one with {}",
            latest.addresses().join(" ")
        ));
    }

    let settled = own.filter(|own| own.moving.is_none());
    if let Some(settled) = settled
        && survey.answered().all(|sighting| sighting.has_followed(settled))
    {
        if survey.have_all(settled) {
            return Step::Serve { list: Some(settled.clone()), obstacle: None };
        }
        return Step::Store(settled.clone());
    }

    match survey.change(latest) {
        Ok(list) if survey.have_all(&list) => Step::Move(list),
        Ok(list) => Step::Store(list),
        // With its own list, the proxy waits instead: another one may be finishing the change.
        Err(Obstacle::CommandLine(reason)) if survey.is_starting && own.is_none() => {
            Step::Refuse(reason)
        }
        Err(Obstacle::Down(reason) | Obstacle::CommandLine(reason)) => match settled {
            // The servers that lack the list refuse the proxy's requests.
            Some(list) => Step::Serve { list: Some(list.clone()), obstacle: Some(reason) },
            None => Step::Wait(reason),
        },
    }
}

impl Sighting {
    /// Whether this server has taken part in the change that has led to a settled list.
    fn has_followed(&self, settled: &ServerList) -> bool {
        let has_list = self.list.as_ref().is_some_and(|list| list.settled() == *settled);
        has_list && (self.is_drained || settled.servers.contains(&self.entry))
    }
}

impl Survey<'_> {
    fn answered(&self) -> impl Iterator<Item = &Sighting> {
        self.sightings.iter().filter(|sighting| sighting.entry.cluster.is_some())
    }

    fn entries(&self, is_drained: bool) -> impl Iterator<Item = &Entry> {
        let sightings = self.sightings.iter().filter(move |one| one.is_drained == is_drained);
        sightings.map(|sighting| &sighting.entry)
    }

    /// The different lists that the servers have.
    fn lists(&self) -> Vec<&ServerList> {
        let mut lists = Vec::new();
        for list in self.sightings.iter().filter_map(|sighting| sighting.list.as_ref()) {
            if !lists.contains(&list) {
                lists.push(list);
            }
        }
        lists
    }

    fn have_all(&self, list: &ServerList) -> bool {
        self.answered().all(|sighting| sighting.list.as_ref() == Some(list))
    }

    /// The list that was last in force. What a missing server brings along counts least, whatever its generation,
    /// because the others have taken writes since.
    fn latest(&self) -> Option<&ServerList> {
        let lists = self.lists();
        let candidates = self.sightings.iter().filter_map(|sighting| {
            let list = sighting.list.as_ref()?;
            let was_present = !lists.iter().any(|other| other.is_missing(&sighting.entry));
            Some(((was_present, list.progress(), &list.servers), list))
        });
        candidates.max_by_key(|(rank, _)| *rank).map(|(_, list)| list)
    }

    /// A server of `--abandon` that answers, and may have keys that count. One that was abandoned or emptied has none.
    fn abandoned_but_running(&self, latest: Option<&ServerList>) -> Option<&Entry> {
        let may_have_keys = |server: &Entry| {
            latest.is_none_or(|list| {
                list.is_missing(server)
                    || list.holders().any(|holder| holder.cluster == server.cluster)
            })
        };
        self.to_abandon.iter().find(|server| server.cluster.is_some() && may_have_keys(server))
    }

    /// Whether one of the servers in a list has gone on to a later one. That change has dealt with all the others.
    fn is_outdated(&self, list: &ServerList) -> bool {
        self.sightings.iter().any(|sighting| {
            sighting.list.as_ref().is_some_and(|other| other.progress() > list.progress())
                && list.holders().any(|holder| holder.is_same_server(&sighting.entry))
        })
    }

    /// The moving list for this proxy's servers. If such a change is under way already, the result is its list.
    fn change(&self, latest: Option<&ServerList>) -> Result<ServerList, Obstacle> {
        let abandoned = self.account_for_holders()?;
        for Sighting { entry, is_drained, .. } in self.sightings {
            if entry.cluster.as_ref().is_some_and(|cluster| abandoned.contains(cluster)) {
                return Err(Obstacle::CommandLine(format!(
                    "{} was abandoned, so its values are outdated. Leave it out, or start it with an empty folder",
                    entry.address
                )));
            }

            // A drained server that no list names has given up its keys, unless this is the first list.
            let may_be_down = match latest {
                Some(latest) => *is_drained || latest.is_missing(entry),
                None => !is_drained,
            };
            if entry.cluster.is_none() && !may_be_down {
                return Err(down(entry));
            }
        }

        let servers: Vec<Entry> = self.entries(false).cloned().collect();
        let former = match latest {
            Some(ServerList { moving: Some(moving), .. }) => moving.former.clone(),
            Some(settled) => settled.servers.clone(),
            None => servers.clone(),
        };
        let drained = self.entries(true).filter(|entry| entry.cluster.is_some()).cloned().collect();
        let generation = self.lists().iter().map(|list| list.generation).max().unwrap_or_default();

        let moving = Some(Moving { former, drained });
        let list = ServerList { generation, servers, abandoned, moving };
        if latest == Some(&list) {
            return Ok(list);
        }
        Ok(ServerList { generation: generation.saturating_add(1), ..list })
    }

    /// Makes sure that each server that may have keys either answers or is abandoned. Returns the abandoned clusters.
    fn account_for_holders(&self) -> Result<BTreeSet<String>, Obstacle> {
        let lists = self.lists();
        let mut abandoned: BTreeSet<String> =
            lists.iter().flat_map(|list| &list.abandoned).cloned().collect();

        let in_force = lists.iter().filter(|list| !self.is_outdated(list));
        for holder in in_force.flat_map(|list| list.holders()) {
            let is_abandoned = holder.cluster.as_ref().is_some_and(|id| abandoned.contains(id));
            if is_abandoned || self.answered().any(|other| other.entry.is_same_server(holder)) {
                continue;
            }

            let address = &holder.address;
            if self.to_abandon.iter().any(|entry| entry.address == *address) {
                abandoned.extend(holder.cluster.clone());
            } else if self.sightings.iter().any(|sighting| sighting.entry.address == *address) {
                return Err(down(holder));
            } else {
                return Err(Obstacle::CommandLine(format!(
                    "the servers share their keys with {address}, which is not listed. List it, or move its keys to the others with --drain {address}, or give them up with --abandon {address}"
                )));
            }
        }
        Ok(abandoned)
    }
}

fn down(server: &Entry) -> Obstacle {
    Obstacle::Down(format!("keys must move, which waits until {} answers", server.address))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The list on each server. A server's name is one letter, which is also its address and its cluster.
    #[derive(Default)]
    struct Servers(BTreeMap<char, ServerList>);

    /// The command line of a proxy, and the servers that are down.
    #[derive(Clone, Copy, Default)]
    struct Run {
        listed: &'static str,
        drained: &'static str,
        abandoned: &'static str,
        down: &'static str,
        has_served: bool,
    }

    fn listing(listed: &'static str) -> Run {
        Run { listed, ..Run::default() }
    }

    impl Servers {
        /// Lets a proxy work until it serves, waits or refuses, or until it dies after so many writes.
        fn run_for(&mut self, run: Run, mut writes_left: usize) -> Option<Step> {
            let names = || run.listed.chars().chain(run.drained.chars());
            let is_up = |name: &char| !run.down.contains(*name);
            loop {
                let entry = |name: char| Entry {
                    address: name.into(),
                    cluster: is_up(&name).then(|| name.into()),
                };
                let sighting = |name: char| Sighting {
                    entry: entry(name),
                    is_drained: run.drained.contains(name),
                    list: self.0.get(&name).filter(|_| is_up(&name)).cloned(),
                };
                let survey = Survey {
                    sightings: &Vec::from_iter(names().map(sighting)),
                    to_abandon: &Vec::from_iter(run.abandoned.chars().map(entry)),
                    is_starting: !run.has_served,
                };
                let list = match next_step(&survey) {
                    Step::Store(list) => list,
                    Step::Move(list) => list.settled(),
                    last => return Some(last),
                };
                for name in names().filter(is_up) {
                    writes_left = writes_left.checked_sub(1)?;
                    self.0.insert(name, list.clone());
                }
            }
        }

        fn run(&mut self, run: Run) -> Step {
            self.run_for(run, 100).expect("the proxy comes to rest")
        }

        #[track_caller]
        fn serve(&mut self, run: Run) -> ServerList {
            match self.run(run) {
                Step::Serve { list: Some(list), obstacle: None } => list,
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn a_restart_with_the_same_list_changes_nothing_although_servers_are_down() {
        let mut servers = Servers::default();
        let list = servers.serve(listing("abc"));
        assert_eq!(servers.serve(Run { down: "ac", ..listing("abc") }), list);
        assert_eq!(servers.run(listing("d")), Step::Serve { list: None, obstacle: None });
    }

    #[test]
    fn a_server_leaves_only_if_it_is_drained_or_abandoned() {
        let mut servers = Servers::default();
        servers.serve(listing("abc"));
        assert!(matches!(servers.run(listing("ab")), Step::Refuse(_)));
        assert!(matches!(servers.run(listing("a")), Step::Refuse(_)));
        let draining = Run { drained: "c", ..listing("ab") };
        assert!(matches!(servers.run(Run { down: "c", ..draining }), Step::Wait(_)));

        let list = servers.serve(draining);
        assert_eq!(servers.serve(Run { down: "c", ..draining }), list);
        assert!(matches!(servers.run(Run { has_served: true, ..listing("abc") }), Step::Wait(_)));

        let abandoning = Run { abandoned: "b", ..listing("ac") };
        assert!(matches!(servers.run(abandoning), Step::Refuse(_)));
        assert!(matches!(Servers::default().run(abandoning), Step::Refuse(_)));
        let list = servers.serve(Run { down: "b", ..abandoning });
        assert_eq!(servers.serve(abandoning), list, "the option may stay");
        assert!(matches!(servers.run(listing("abc")), Step::Refuse(_)));
    }

    #[test]
    fn a_change_that_was_interrupted_anywhere_is_finished_or_undone() {
        let change = Run { drained: "a", ..listing("bcd") };
        for writes in 0..8 {
            for next in [change, Run { drained: "d", ..listing("abc") }] {
                let mut servers = Servers::default();
                let before = servers.serve(listing("abc"));
                assert_eq!(servers.run_for(change, writes), None);

                let old_proxy = servers.run(Run { has_served: true, ..listing("abc") });
                assert_eq!(matches!(old_proxy, Step::Serve { .. }), writes == 0);
                assert!(servers.serve(next).generation > before.generation);
            }
        }
    }

    #[test]
    fn writes_that_were_taken_without_a_missing_server_count_as_the_latest() {
        let mut servers = Servers::default();
        servers.serve(listing("ab"));
        servers.serve(Run { drained: "b", ..listing("ad") });
        let without = servers.serve(Run { down: "ad", ..listing("acd") });
        assert_eq!(without.missing().count(), 2);

        assert_eq!(servers.run_for(Run { has_served: true, ..listing("acd") }, 1), None);
        assert_eq!(servers.0[&'a'].moving.as_ref().unwrap().former, without.servers);
        assert_eq!(servers.serve(listing("acd")).missing().count(), 0);
    }
}
