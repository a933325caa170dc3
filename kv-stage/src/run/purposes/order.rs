//! Parses the orders that a script or a reader gives to a client on the web page, as in `Ann: count 20`.
//!
//! An order starts or stops a *purpose*, a small application that the client then runs by itself for some rounds. Other
//! orders freeze the client or cut it off.

use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;

use crate::words::first_word;

/// How many rounds a client plays unless it is told a number.
const DEFAULT_ROUNDS: u32 = 20;
const ROUNDS_MAX: u32 = 200;

#[derive(Clone, Copy)]
pub(crate) enum Order {
    Start {
        purpose: Purpose,
        rounds: u32,
    },
    Stop,
    Freeze,
    Wake,
    /// Cuts the client off from all nodes.
    Cut,
    Reconnect,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    /// Adds 1 to a counter.
    Count,
    /// Adds an item to a cart.
    Shop,
    /// Moves money between two accounts.
    Transfer,
    /// Takes a lock, and writes to a second key while holding it.
    Lock,
    /// Follows the changes of a key.
    Watch,
}

impl Order {
    /// Reads an order. Returns `None` if the text is not an order, and may be a request.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>, ActionRefused> {
        let (purpose, rounds) = match first_word(text) {
            ("stop", "") => return Ok(Some(Self::Stop)),
            ("freeze", "") => return Ok(Some(Self::Freeze)),
            ("wake", "") => return Ok(Some(Self::Wake)),
            ("cut", "") => return Ok(Some(Self::Cut)),
            ("reconnect", "") => return Ok(Some(Self::Reconnect)),
            ("count", rounds) => (Purpose::Count, rounds),
            ("shop", rounds) => (Purpose::Shop, rounds),
            ("transfer", rounds) => (Purpose::Transfer, rounds),
            ("lock", rounds) => (Purpose::Lock, rounds),
            ("watch", "") => (Purpose::Watch, ""),
            _ => return Ok(None),
        };

        let rounds = if rounds.is_empty() { DEFAULT_ROUNDS } else { number(rounds)? };
        if !(1..=ROUNDS_MAX).contains(&rounds) {
            return refuse(format!("a client can play from 1 to {ROUNDS_MAX} rounds"));
        }
        Ok(Some(Self::Start { purpose, rounds }))
    }
}

impl Purpose {
    /// How many of the shown keys the purpose uses.
    pub(super) fn key_count(self) -> usize {
        match self {
            Self::Count | Self::Shop | Self::Watch => 1,
            Self::Transfer | Self::Lock => 2,
        }
    }

    /// Whether these keys must be strong.
    pub(super) fn needs_strong_keys(self) -> bool {
        matches!(self, Self::Lock | Self::Watch)
    }

    /// A command that shows suitable keys.
    pub(super) fn command_to_show_keys(self) -> &'static str {
        match self {
            Self::Count => "show counter",
            Self::Shop => "show cart",
            Self::Transfer => "show strong left right",
            Self::Lock => "show strong lock file",
            Self::Watch => "show strong counter",
        }
    }
}
