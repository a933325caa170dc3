//! The search behind the script command `attack`, which looks for faults that lead to a stale read.
//!
//! A *move* is a fault, a repair or a client's request, written as in a script. The search tries random lists of moves
//! on copies of the cluster, one list per frame. Once a list causes a stale read, the search removes every move that is
//! not needed. The reader then watches the remaining moves.
//!
//! The attacker has the same moves as the reader, and waits for each answer, so the result can be followed by eye.

use kv_core::primitives::rng::Rng;
use kv_sim::action::command::quoted;

use crate::run::{AttackProgress, RunState};
use crate::words::name;

/// The values that the attacker writes, in turn.
const VALUES: [&str; 6] = ["eggs", "tea", "jam", "rice", "cake", "soup"];
/// How many times an attack injects a fault, writes and reads.
const ROUNDS: usize = 2;

/// The index of the client that writes, and reads its own write.
const WRITING_CLIENT: usize = 0;
/// The index of the client that only reads.
const OTHER_CLIENT: usize = 1;

/// The search for a stale read. It tries up to `runs` random lists of moves, and shortens the first that works.
#[derive(Clone)]
pub(crate) struct Attack {
    /// How many lists of moves to try. Each list is one *run*, and its number is its seed.
    runs: u16,
    /// How many lists of moves have caused no stale read.
    survived: u16,
    found: Option<Found>,
}

/// The shortest list of moves that has led to a stale read so far.
#[derive(Clone)]
struct Found {
    moves: Vec<String>,
    /// How many of the first moves are known to be needed.
    needed: usize,
}

/// How far an attack has come.
pub(super) enum Search {
    GoesOn,
    /// The moves that lead to a stale read. Each of them is needed.
    Found(Vec<String>),
    /// No list has caused a stale read. The reader watches these moves instead: the first round of the first list.
    Survived(Vec<String>),
}

impl Attack {
    pub(super) fn new(runs: u16) -> Self {
        Self { runs, survived: 0, found: None }
    }

    /// How many runs have found no stale read, out of how many. `None` once a run has found one.
    pub(super) fn progress(&self) -> Option<AttackProgress> {
        if self.found.is_some() {
            return None;
        }
        Some(AttackProgress { survived: self.survived, runs: self.runs })
    }

    /// Tries one new list of moves, or one shorter version of the list that has worked.
    ///
    /// `try_moves` plays a list on a copy of the cluster. It returns the moves up to the first stale read, or `None` if
    /// there is none.
    pub(super) fn go_on(
        &mut self,
        run: &RunState<'_>,
        try_moves: &dyn Fn(Vec<String>) -> Option<Vec<String>>,
    ) -> Search {
        if let Some(found) = &mut self.found {
            if found.needed == found.moves.len() {
                return Search::Found(found.moves.clone());
            }

            // Try without the first move that is not known to be needed.
            let mut fewer = found.moves.clone();
            fewer.remove(found.needed);
            match try_moves(fewer) {
                // The read is still stale. Check all moves again, because some may have been needed only together with
                // the removed one.
                Some(moves) => *found = Found { moves, needed: 0 },
                None => found.needed += 1,
            }
            return Search::GoesOn;
        }

        if self.survived == self.runs {
            let first_seed = 0;
            let mut first_round = random_moves(run, first_seed);
            first_round.truncate(first_round.len().div_ceil(ROUNDS));
            return Search::Survived(first_round);
        }

        match try_moves(random_moves(run, self.survived.into())) {
            Some(moves) => self.found = Some(Found { moves, needed: 0 }),
            None => self.survived += 1,
        }
        Search::GoesOn
    }
}

/// The commands that play moves. They wait for the answer to each request, and pause after each fault, so that the
/// reader can see it.
pub(super) fn commands_for(moves: &[String]) -> Vec<String> {
    let mut commands = Vec::new();
    for lines in moves {
        commands.extend(lines.split('\n').map(String::from));

        // A request begins with its client, as in `phone: get n1 cart`.
        let is_request = lines.contains(':');
        let pause = if is_request { "until quiet" } else { "run 700ms" };
        commands.push(pause.into());
    }
    commands
}

/// How a round of an attack harms its victim.
#[derive(Clone, Copy)]
enum FaultKind {
    Partition,
    Crash,
    CutCable,
    PartitionDuringWrite,
}

const FAULT_KINDS: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Crash, FaultKind::CutCable, FaultKind::PartitionDuringWrite];

/// Random moves among the owners of the key that is shown. Each round injects a fault, writes, reads twice, ends the
/// fault, and reads from its victim.
fn random_moves(run: &RunState<'_>, seed: u64) -> Vec<String> {
    let cluster = run.cluster;
    let owners = cluster.shown_key_owners();
    let key = cluster.key();

    let mut rng = Rng::new(seed);
    let mut random_owner =
        || owners.get(rng.below(owners.len() as u64) as usize).copied().unwrap_or(0);
    let client = |index: usize| &run.clients[index].name;
    let read =
        |index, node| format!("{}: {}", client(index), cluster.request_command("get", node, key));

    let mut moves = Vec::new();
    // The seed also decides the first value, the first kind of fault, and whether the write always goes to the victim.
    let values = VALUES.iter().cycle().skip(seed as usize % 2);
    for (round, value) in values.take(ROUNDS).enumerate() {
        let victim = random_owner();
        let other = random_owner();
        let writes_at_victim = seed % 2 == 1;
        let write_node = if writes_at_victim { victim } else { random_owner() };

        let kind = FAULT_KINDS[(seed as usize + round) % FAULT_KINDS.len()];
        let fault = match kind {
            FaultKind::Partition | FaultKind::PartitionDuringWrite => {
                format!("partition {}", name(victim))
            }
            FaultKind::Crash => format!("power {}", name(victim)),
            FaultKind::CutCable => format!("toggle {} {}", name(victim), name(other)),
        };
        let repair = match kind {
            FaultKind::Partition | FaultKind::PartitionDuringWrite => "heal".into(),
            // `power` and `toggle` undo themselves.
            FaultKind::Crash | FaultKind::CutCable => fault.clone(),
        };

        let put = cluster.request_command("put", write_node, key);
        let write = format!("{}: {put} {}", client(WRITING_CLIENT), quoted(value.as_bytes()));
        if matches!(kind, FaultKind::PartitionDuringWrite) {
            // These three lines are one move, so that the partition comes as soon as the node has the value.
            moves.push(format!("{write}\nuntil holds {} {value}\n{fault}", name(write_node)));
        } else {
            moves.extend([fault, write]);
        }
        moves.extend([
            read(WRITING_CLIENT, write_node),
            read(OTHER_CLIENT, random_owner()),
            repair,
            read(OTHER_CLIENT, victim),
        ]);
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::play::stage::Stage;

    #[test]
    fn moves_that_are_not_needed_are_left_out() {
        let found = Some(Found { moves: ["a", "b", "c"].map(String::from).into(), needed: 0 });
        let mut attack = Attack { found, ..Attack::new(1) };
        let stage = Stage::new("").unwrap();
        let needs_b = |moves: Vec<String>| moves.contains(&"b".into()).then_some(moves);
        // The search needs fewer steps than this. The limit only keeps a broken one from running for ever.
        let last = (0..9)
            .map(|_| attack.go_on(&stage.run_state(), &needs_b))
            .find(|search| !matches!(search, Search::GoesOn));
        assert!(matches!(last, Some(Search::Found(moves)) if moves == ["b"]));
    }
}
