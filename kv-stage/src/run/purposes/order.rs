//! What a script or a reader can tell a client to do by itself, as in `Ann: count 20`.

use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;

use crate::words::first_word;

/// How many rounds a client plays unless it is told a number, and at most.
const ROUNDS: u32 = 20;
const ROUNDS_MAX: u32 = 200;

#[derive(Clone, Copy)]
pub(crate) enum Order {
    /// A purpose, and its number of rounds.
    Start(Purpose, u32),
    Stop,
    Freeze(bool),
    Cut(bool),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Count,
    Shop,
    Transfer,
    Lock,
    Watch,
}

impl Order {
    /// `None` if the text is not an order, and may be a request.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>, ActionRefused> {
        let (purpose, rounds) = match first_word(text) {
            ("stop", "") => return Ok(Some(Self::Stop)),
            (word @ ("freeze" | "wake"), "") => return Ok(Some(Self::Freeze(word == "freeze"))),
            (word @ ("cut" | "reconnect"), "") => return Ok(Some(Self::Cut(word == "cut"))),
            ("count", rounds) => (Purpose::Count, rounds),
            ("shop", rounds) => (Purpose::Shop, rounds),
            ("transfer", rounds) => (Purpose::Transfer, rounds),
            ("lock", rounds) => (Purpose::Lock, rounds),
            ("watch", "") => (Purpose::Watch, ""),
            _ => return Ok(None),
        };
        match if rounds.is_empty() { ROUNDS } else { number(rounds)? } {
            rounds @ 1..=ROUNDS_MAX => Ok(Some(Self::Start(purpose, rounds))),
            _ => refuse(format!("a client can play from 1 to {ROUNDS_MAX} rounds")),
        }
    }
}

impl Purpose {
    /// How many of the shown keys it uses, and whether they must be strong.
    pub(super) fn needs(self) -> (usize, bool) {
        match self {
            Self::Count | Self::Shop => (1, false),
            Self::Transfer => (2, false),
            Self::Lock => (2, true),
            Self::Watch => (1, true),
        }
    }

    /// A command that shows suitable keys.
    pub(super) fn example(self) -> &'static str {
        match self {
            Self::Count => "show counter",
            Self::Shop => "show cart",
            Self::Transfer => "show strong left right",
            Self::Lock => "show strong lock file",
            Self::Watch => "show strong counter",
        }
    }
}
