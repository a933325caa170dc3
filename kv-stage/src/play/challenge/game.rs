//! A [`Game`] is a *challenge*, a puzzle on a simulated cluster, while it is being played. There are two kinds:
//!
//! - In a *game of moves*, the reader crashes nodes or sends requests to bring a condition about.
//! - In a *game of settings*, a move sets a slider. The settings must then survive a number of *attacks*: runs of the
//!   same script with different seeds.
//!
//! Each move is simulated to its end and checked at once, on a clone of the [`Player`], which holds the whole state of
//! the cluster. The game keeps these clones for undo. A [`Tape`] then replays the move as an animation.
//!
//! A player is *decided* once its run has a result. In a game of moves, that means that the reader has reached the
//! goal. In an attack, it means that the settings have failed.

use std::rc::Rc;

use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;
use serde::Deserialize;
use tsify::Tsify;

use super::variant::variant;
use super::{Board, Challenge, MOVES_MAX, MadeMove, Move, Status};
use crate::play::player::{GO, Player};
use crate::play::tape::Tape;
use crate::run::{Pin, RunState, SMALL_CLUSTER_MAX, SliderDefinition};
use crate::scene::{Slider, Tone};
use crate::script::lesson::{LessonError, Line};
use crate::script::moves;
use crate::words::{count, shortened};

/// How many effects of a move are listed.
const EFFECTS_MAX: usize = 3;

/// A challenge has no *twin*, the second cluster that other figures run beside the first for comparison.
const NO_TWIN: Option<&Pin> = None;

/// Given to `Tape::seek`, goes to the last frame.
const LAST_FRAME: u32 = u32::MAX;

/// The core against which a challenge is played.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Core {
    /// The core that the challenge asks for, which may lack a *rule*: a safeguard such as pre-vote.
    AsWritten,
    /// A core with all rules.
    Correct,
}

/// A challenge with the moves that were made in it.
pub struct Game {
    pub(super) challenge: Rc<Challenge>,
    core: Core,
    /// The position at the beginning, and after each move. Undo returns to the previous one.
    positions: Vec<Position>,
    attacks: Attacks,
    tape: Tape,
}

/// What has come of the attacks on the current settings.
#[derive(Default)]
struct Attacks {
    survived: u32,
    /// The sentence that says how an attack has defeated the settings, if one has. No further attack follows it.
    defeat: Option<String>,
}

/// The state of the run between two moves.
#[derive(Clone)]
struct Position {
    player: Rc<Player>,
    /// The moves that lead here.
    made: Vec<MadeMove>,
}

impl Game {
    // What the reader can do.

    /// Prepares a challenge.
    ///
    /// # Errors
    ///
    /// If its text has a mistake, or it switches off a rule and this build cannot.
    pub fn new(source: &str, core: Core) -> Result<Self, LessonError> {
        Self::for_student(source, "", core)
    }

    /// Prepares the variant that follows from a student's name or code. An empty one gives the challenge as written.
    ///
    /// # Errors
    ///
    /// As for [`Self::new`].
    pub fn for_student(source: &str, student: &str, core: Core) -> Result<Self, LessonError> {
        let challenge = Rc::new(Challenge::parse(&variant(source, student)?)?);

        // The preparation runs with all rules, so both cores begin in the same state.
        let attack_seed = None;
        let no_pins = [];
        let mut player = prepare(&challenge, attack_seed, &no_pins)?;
        let rule_off = if core == Core::AsWritten { challenge.rule_off } else { None };
        player.run_without(rule_off.as_slice())?;
        let player = Rc::new(player);

        if player.world().nodes() > SMALL_CLUSTER_MAX {
            // `refuse` returns an `ActionRefused`. Here and below, the `?` converts that into a `LessonError`.
            return refuse(format!("a challenge can have at most {SMALL_CLUSTER_MAX} nodes"))?;
        }
        if let Some(goal) = &challenge.condition
            && player.is_decided()
        {
            return Err(
                goal.blame(&ActionRefused("the goal is reached before the first move".into()))
            );
        }
        // Evaluate the conditions of the goal's parts once to report mistakes in them. `board` ignores such errors.
        for condition in challenge.checklist.iter().filter_map(|part| part.condition.as_ref()) {
            holds(&player, condition)?;
        }

        let tape = Tape::showing(std::slice::from_ref(&player), &[]);
        let positions = vec![Position { player, made: Vec::new() }];
        Ok(Self { challenge, core, positions, attacks: Attacks::default(), tape })
    }

    /// Makes a move, such as `crash n1` or `set read_quorum 3`.
    ///
    /// # Errors
    ///
    /// If the move is not allowed or not possible now. Nothing changes then.
    pub fn make(&mut self, command: &str) -> Result<(), LessonError> {
        let position = if self.challenge.attacks_settings() {
            self.after_setting(command)?
        } else {
            self.after_move(command)?
        };

        self.positions.push(position);
        // There is one position for each move, and one for the beginning.
        if self.positions.len() > MOVES_MAX + 1 {
            // Only a game of settings allows this many moves. It forgets the oldest one, but keeps the beginning.
            self.positions.remove(1);
        }

        self.show_position();
        Ok(())
    }

    /// Makes the moves of a solution, until the goal is reached.
    ///
    /// A solution that exploits a missing rule may contain moves that are impossible with [`Core::Correct`]. With that
    /// core, such a move is listed as "not possible" instead of being an error.
    ///
    /// # Errors
    ///
    /// If there are too many moves, or one is refused. The error says which, and the moves before it stay.
    pub fn replay(&mut self, commands: &[String]) -> Result<(), LessonError> {
        if commands.len() > MOVES_MAX {
            return refuse(format!("a solution can have at most {MOVES_MAX} moves"))?;
        }

        for (number, command) in (1..).zip(commands) {
            if self.status() == Status::Solved {
                break;
            }
            let Err(error) = self.make(command) else { continue };
            if self.core == Core::AsWritten {
                return refuse(format!("move {number}: {error}"))?;
            }

            // The move is listed, but leads to no new position.
            let current = self.positions.len() - 1;
            self.positions[current].made.push(MadeMove {
                command: String::new(),
                description: shortened(command),
                effects: vec![Tone::Failed.word("not possible")],
            });
        }

        self.tape.seek(LAST_FRAME);
        Ok(())
    }

    /// Takes back this many moves, or all if there are fewer.
    pub fn undo(&mut self, moves: usize) {
        // The first position is the beginning, and always stays.
        let kept = self.positions.len().saturating_sub(moves).max(1);
        self.positions.truncate(kept);
        self.show_position();
        self.tape.seek(LAST_FRAME);
    }

    /// Runs the next attack on the settings. Returns whether more follow. If not, the tape shows this one.
    ///
    /// # Errors
    ///
    /// If a command of the challenge fails. The attack then does not count.
    pub fn attack(&mut self) -> Result<bool, LessonError> {
        if !self.challenge.attacks_settings() || self.status() != Status::Open {
            return Ok(false);
        }

        let pins = self.position().player.run_state().pins.all();
        // Attack n runs with the seed n, so all settings face the same attacks.
        let seed = self.attacks.survived + 1;
        let beginning = prepare(&self.challenge, Some(seed), pins)?;

        // The attack is the script of the step, which the command `GO` starts.
        let mut end = beginning.clone();
        end.act(GO)?;
        end.play_out()?;

        // In a game of settings, the script gives a result only when the settings have failed.
        match end.result() {
            Some(how) => self.attacks.defeat = Some(how.clone()),
            None => self.attacks.survived += 1,
        }

        let is_open = self.status() == Status::Open;
        if !is_open {
            self.tape = Tape::showing(&[beginning.into(), end.into()], &[GO.into()]);
        }
        Ok(is_open)
    }

    /// Lends out the tape that shows the game. Playing or rewinding the tape does not affect the verdict.
    pub fn watch<T>(&mut self, look: impl FnOnce(&mut Tape) -> T) -> T {
        look(&mut self.tape)
    }

    // What the page shows.

    /// How the game stands.
    #[must_use]
    pub fn board(&self) -> Board {
        let challenge = &self.challenge;
        let Position { player, made } = self.position();
        let status = self.status();
        let is_solved = status == Status::Solved;

        // The goal may be divided into parts, which the page ticks off one by one.
        let mut parts = Vec::new();
        for part in &challenge.checklist {
            let is_reached = part
                .condition
                .as_ref()
                .is_some_and(|condition| holds(player, condition) == Ok(true));
            parts.push((player.fill_in(&part.text), is_reached || is_solved));
        }

        Board {
            goal: player.fill_in(&challenge.goal),
            parts,
            rule: challenge.rule_off.map_or("", |rule| rule.text).into(),
            par: challenge.par,
            hints: challenge.hints.iter().map(|hint| player.fill_in(hint)).collect(),
            made: made.clone(),
            offered: self.offered_moves(),
            sliders: if challenge.attacks_settings() {
                offered_sliders(&player.run_state())
            } else {
                Vec::new()
            },
            stops_messages: challenge.allowed.stops_messages(),
            attacks: (self.attacks.survived, challenge.attacks),
            status,
            verdict: self.verdict(),
            takeaway: if is_solved { player.fill_in(&challenge.takeaway) } else { String::new() },
        }
    }

    /// The author's moves, with the names of nodes filled in.
    #[must_use]
    pub fn solution(&self) -> Vec<String> {
        let player = &self.position().player;
        self.challenge.solution.iter().map(|line| player.fill_in(&line.text)).collect()
    }

    fn status(&self) -> Status {
        if self.attacks.defeat.is_some() {
            Status::Failed
        } else if self.has_survived_all() || self.position().player.is_decided() {
            Status::Solved
        } else {
            Status::Open
        }
    }

    fn has_survived_all(&self) -> bool {
        self.challenge.attacks_settings() && self.attacks.survived == self.challenge.attacks
    }

    /// The evidence for the status; empty while the game is open.
    fn verdict(&self) -> String {
        let survived = self.attacks.survived;
        if let Some(how) = &self.attacks.defeat {
            format!("Attack {} succeeded. {how}", survived + 1)
        } else if self.has_survived_all() {
            format!("The settings survived {}.", count(survived.into(), "attack"))
        } else {
            self.position().player.result().cloned().unwrap_or_default()
        }
    }

    /// The moves for which the page draws buttons. A move that cannot be made now has an obstacle, which says why.
    fn offered_moves(&self) -> Vec<Move> {
        if self.status() != Status::Open || self.challenge.attacks_settings() {
            return Vec::new();
        }

        let Position { player, made } = self.position();
        let mut offered = moves::offered(&self.challenge.allowed, &player.run_state());
        for offer in &mut offered {
            if offer.obstacle.is_empty() {
                offer.obstacle =
                    self.challenge.limit_reached(&offer.command, made).unwrap_or_default();
            }
        }
        offered
    }

    // Going from position to position.

    fn position(&self) -> &Position {
        &self.positions[self.positions.len() - 1]
    }

    /// The position to which a move leads.
    fn after_move(&self, command: &str) -> Result<Position, LessonError> {
        let Position { player: before, mut made } = self.position().clone();
        let chosen = moves::find(&self.challenge.allowed, &before.run_state(), command)?;

        if before.is_decided() {
            return refuse("the goal is already reached")?;
        }
        if let Some(reason) = self.challenge.limit_reached(&chosen.command, &made) {
            return refuse(reason)?;
        }
        if made.len() == MOVES_MAX {
            return refuse(format!("a solution can have at most {MOVES_MAX} moves; undo some"))?;
        }

        let mut player = Player::clone(&before);
        player.act(&chosen.command)?;
        player.play_out()?;

        // The effects of the move are the last few events that it has added to the timeline, where they are *marks*.
        let new_marks = player.run_state().story.marks().filter(|mark| mark.frame > before.frame());
        let mut effects: Vec<_> = new_marks.map(|mark| mark.sentence.clone()).collect();
        let excess = effects.len().saturating_sub(EFFECTS_MAX);
        effects.drain(..excess);
        made.push(MadeMove { command: chosen.command, description: chosen.description, effects });
        Ok(Position { player: player.into(), made })
    }

    /// The position to which a command such as `set read_quorum 3` leads.
    ///
    /// All sliders are set anew from the first position. So the same settings get the same verdict, in whatever order
    /// the reader chose them.
    fn after_setting(&self, command: &str) -> Result<Position, LessonError> {
        let current = self.position().player.run_state();
        let ["set", name, value] = command.split(' ').collect::<Vec<_>>()[..] else {
            return refuse(moves::forbidden(command))?;
        };
        if !current.cluster.setup.sliders.iter().any(|offered| offered == name) {
            return refuse(moves::forbidden(command))?;
        }
        let value = number(value)?;

        let mut player = Player::clone(&self.positions[0].player);
        let mut made = Vec::new();
        for slider in offered_sliders(&current) {
            let definition = SliderDefinition::named(&slider.name)?;
            let is_moved = slider.name == name;
            let wanted = if is_moved { value } else { current.sliders().value(definition) };

            // The range of a slider may depend on the earlier ones: a quorum cannot exceed the copies. So each
            // slider takes the possible value that is nearest to the wanted one. For example, lowering the copies to 2
            // also lowers a quorum of 3. The slider that the command names must get exactly the wanted value.
            let possible = player.run_state().sliders().as_drawn(definition).values;
            let nearest = possible
                .into_iter()
                .map(|(value, _)| value)
                .min_by_key(|value| value.abs_diff(wanted))
                .unwrap_or(wanted);
            if is_moved && nearest != wanted {
                return refuse(moves::forbidden(command))?;
            }

            // Only a slider that differs from its initial value counts as a move.
            if nearest != player.run_state().sliders().value(definition) {
                let command = format!("set {} {nearest}", slider.name);
                player.pin_sliders(&[(slider.name, nearest)], NO_TWIN)?;
                made.push(MadeMove {
                    command,
                    description: definition.label_with_value(nearest),
                    effects: Vec::new(),
                });
            }
        }
        Ok(Position { player: player.into(), made })
    }

    /// Makes a tape that shows the way to the current position, and forgets the attacks on the previous settings.
    fn show_position(&mut self) {
        // Moving a slider takes no simulated time, so a game of settings shows only its current position.
        let first = if self.challenge.attacks_settings() { self.positions.len() - 1 } else { 0 };
        let players: Vec<_> =
            self.positions[first..].iter().map(|position| position.player.clone()).collect();

        // One command leads from each player to the next. A move that `replay` listed as "not possible" has no command.
        let commands: Vec<_> = self
            .position()
            .made
            .iter()
            .map(|made| made.command.clone())
            .filter(|command| !command.is_empty())
            .take(players.len() - 1)
            .collect();

        self.tape = Tape::showing(&players, &commands);
        self.attacks = Attacks::default();
    }
}

/// Whether a condition of the challenge holds for a player. An error names the line of the condition.
fn holds(player: &Player, condition: &Line) -> Result<bool, LessonError> {
    let holds = player.stage().conditions().holds(&player.fill_in(&condition.text));
    holds.map_err(|error| condition.blame(&error))
}

/// The sliders that the challenge names.
fn offered_sliders(run: &RunState<'_>) -> Vec<Slider> {
    let mut sliders = run.sliders().all();
    sliders.retain(|slider| run.cluster.setup.sliders.contains(&slider.name));
    sliders
}

/// A player that stands before the first move, or before the attack with this seed. `pins` are the sliders that the
/// reader has set.
fn prepare(challenge: &Challenge, seed: Option<u32>, pins: &[Pin]) -> Result<Player, LessonError> {
    let mut player = Player::new(challenge.lesson(seed))?;
    player.pin_sliders(pins, NO_TWIN)?;
    player.begin_challenge(challenge.allowed.clone(), challenge.condition.clone())?;
    Ok(player)
}
