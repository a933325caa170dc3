//! Share links: a run as a short text that fits into a URL.
//!
//! A run is determined by its configuration and its actions, so whoever opens the link can replay it. The text is the
//! base64url encoding of four parts, in this order:
//!
//! 1. the version of this format, in one byte;
//! 2. the *build*, a stamp of the sources, because other sources may replay the run differently;
//! 3. the [`Run`], with each time as the difference from the previous action, so that an action takes only a few bytes;
//! 4. a CRC-32 of the first three, so that a changed character cannot produce a different run.
//!
//! A link is untrusted input: its size is limited, and every error says what to do.
//!
//! Links are not compressed, because the actions differ too much to gain from it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_core::model::time::Mono;
use kv_core::primitives::codec;
use serde::{Deserialize, Serialize};

use crate::BUILD;
use crate::testbed::action::{ACTIONS_MAX, Action, Run, TimedAction};
use crate::testbed::config::{ActionRefused, SimConfig, refuse};

/// The contents of a share link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The build of the core that made the link ([`BUILD`]). Another build may replay the run differently.
    pub build: String,
    /// The run, which has not been replayed yet.
    pub run: Run,
}

/// Encodes a run as a share link of this build.
#[must_use]
pub fn encode(run: &Run) -> String {
    let mut bytes = alloc::vec![FORMAT];
    bytes.extend_from_slice(&codec::encode(&(BUILD, Packed::of(run))));
    with_checksum(bytes)
}

/// Like [`encode`], but checks that the link can be opened.
///
/// # Errors
///
/// If the run has become too long for [`decode`].
pub fn share(run: &Run) -> Result<String, ActionRefused> {
    let text = encode(run);
    match decode(&text) {
        Ok(_) => Ok(text),
        Err(_) => refuse(format!(
            "the run has become too long for a link, which can hold at most one day, {STEPS_MAX} events, {ACTIONS_MAX} actions and {TEXT_MAX} characters; share an earlier moment of it"
        )),
    }
}

/// Adds the checksum and encodes the bytes as text.
fn with_checksum(mut bytes: Vec<u8>) -> String {
    let sum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes a share link. The run has a valid configuration, at most [`ACTIONS_MAX`] actions in order, and a
/// limited length. Whether its actions are possible only shows in a replay.
///
/// # Errors
///
/// If the link is too long or damaged, its run is invalid, or it is from a format or build that cannot be read.
pub fn decode(text: &str) -> Result<Link, LinkError> {
    if text.len() > TEXT_MAX {
        return Err(LinkError::TooLong);
    }

    let bytes = URL_SAFE_NO_PAD.decode(text.trim()).map_err(|_| LinkError::Damaged)?;
    let contents = checked_contents(&bytes)?;

    // The build is decoded by itself. If the run then cannot be decoded, the error can name the build that can read it.
    let (build, rest) =
        postcard::take_from_bytes::<String>(contents).map_err(|_| LinkError::Damaged)?;
    // The build comes from an untrusted link and may appear in an error, so only a short, plain name is accepted.
    let is_valid_name =
        build.len() <= BUILD_MAX && build.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_valid_name {
        return Err(LinkError::Damaged);
    }

    let Ok(packed) = codec::decode::<Packed>(rest) else {
        return Err(if build == BUILD { LinkError::Damaged } else { LinkError::Build(build) });
    };
    let run = packed.unpack()?;
    Ok(Link { build, run })
}

/// Checks the version of the format at the start and the checksum at the end, and returns the bytes between them.
fn checked_contents(bytes: &[u8]) -> Result<&[u8], LinkError> {
    let (checked, sum) = bytes.split_last_chunk().ok_or(LinkError::Damaged)?;
    let (&format, contents) = checked.split_first().ok_or(LinkError::Damaged)?;

    if u32::from_le_bytes(*sum) != crc32fast::hash(checked) {
        return Err(LinkError::Damaged);
    }
    if format != FORMAT {
        return Err(LinkError::Format(format));
    }
    Ok(contents)
}

/// The current version of the format.
pub const FORMAT: u8 = 3;

/// The longest text that is decoded, in bytes.
const TEXT_MAX: usize = 256 * 1_024;
/// The longest name of a build that is accepted, in bytes.
const BUILD_MAX: usize = 64;
/// The longest run in a link: one day of simulated time.
const UNTIL_MAX: Mono = Mono(24 * 3_600 * 1_000_000);
/// The most simulator events of a run in a link, which limits how long a replay takes.
const STEPS_MAX: u64 = 50_000_000;

/// Why a text is not a share link that can be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkError {
    /// The text is longer than any link.
    TooLong,
    /// The text is not a link, or a part of it is missing or changed.
    Damaged,
    /// The link has this version of the format, which this build cannot read.
    Format(u8),
    /// Only this other build can read the link.
    Build(String),
    /// The link contains an invalid run, for this reason.
    Invalid(String),
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong => f.write_str("this is too long to be a link; copy the link again"),
            Self::Damaged => f.write_str("the link is damaged or incomplete; copy all of it again"),
            Self::Format(format) => write!(
                f,
                "the link has format {format}, but this release reads format {FORMAT}; open it with the release that made it"
            ),
            Self::Build(build) => write!(
                f,
                "the link was made by build {build} and cannot be read by this build ({BUILD}); open it with the release that made it"
            ),
            Self::Invalid(reason) => write!(f, "the link contains an invalid run: {reason}"),
        }
    }
}

impl core::error::Error for LinkError {}

/// A run as it is encoded.
#[derive(Serialize, Deserialize)]
struct Packed {
    config: SimConfig,
    /// Each action with the time since the previous one.
    actions: Vec<(Delta, Action)>,
    /// The time from the last action to the end.
    rest: Delta,
    /// The number of simulator events in the run.
    steps: u64,
    /// The hash of the simulated world at the end of the run.
    hash: u64,
}

/// The time between two moments. The lowest bit gives the unit, and the other bits give the amount.
///
/// Whole milliseconds are stored as such, because smaller numbers take fewer bytes. So 5 ms is stored as 10, and
/// 5,001 microseconds as 10,003.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Delta(u64);

impl Delta {
    /// The lowest bit, which is set for microseconds and clear for milliseconds.
    const IN_MICROS: u64 = 1;

    fn between(earlier: Mono, later: Mono) -> Self {
        let span = later - earlier;
        if span.0.is_multiple_of(1_000) {
            Self(span.as_millis() << 1)
        } else {
            Self((span.0 << 1) | Self::IN_MICROS)
        }
    }

    /// The moment that lies this long after an earlier one.
    fn after(self, earlier: Mono) -> Mono {
        let amount = self.0 >> 1;
        let is_in_micros = self.0 & Self::IN_MICROS == Self::IN_MICROS;
        let micros = if is_in_micros { amount } else { amount.saturating_mul(1_000) };
        Mono(earlier.0.saturating_add(micros))
    }
}

impl Packed {
    fn of(run: &Run) -> Self {
        let mut last = Mono::default();
        let mut actions = Vec::new();
        for TimedAction { at, action } in &run.actions {
            actions.push((Delta::between(last, *at), action.clone()));
            last = *at;
        }
        let rest = Delta::between(last, run.until);
        let Run { config, steps, hash, .. } = run.clone();
        Self { config, actions, rest, steps, hash }
    }

    /// Unpacks the run, and checks that it is within the limits of a link.
    fn unpack(self) -> Result<Run, LinkError> {
        let Self { config, actions, rest, steps, hash } = self;
        config.check().map_err(|refused| LinkError::Invalid(refused.0))?;
        if actions.len() as u64 > ACTIONS_MAX {
            return Err(LinkError::Invalid(format!("it has more than {ACTIONS_MAX} actions")));
        }

        let mut at = Mono::default();
        let mut timed = Vec::new();
        for (delta, action) in actions {
            at = delta.after(at);
            timed.push(TimedAction { at, action });
        }

        let until = rest.after(at);
        if until > UNTIL_MAX {
            return Err(LinkError::Invalid(String::from("it is longer than a day")));
        }
        if steps > STEPS_MAX {
            return Err(LinkError::Invalid(format!("it has more than {STEPS_MAX} events")));
        }
        Ok(Run { config, actions: timed, until, steps, hash })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kv_core::model::id::FileId;
    use kv_core::model::settings::Setting;
    use kv_core::model::time::Micros;
    use kv_core::primitives::rng::{Ratio, Rng};

    use super::*;
    use crate::testbed::action::ClientOperation;
    use crate::testbed::config::NetworkConfig;
    use kv_core::model::Keyspace;

    /// An action that a person might click, chosen at random.
    fn user_action(rng: &mut Rng) -> Action {
        let node = rng.below(5) as u16;
        let to = (node + 1) % 5;
        let key = Bytes::from(format!("k{}", rng.below(8)));
        let ask = |operation| Action::Client { client: None, node, operation };
        match rng.below(15) {
            11 => Action::Fill { node, free: rng.below(9_000) },
            12 => Action::Free { node },
            13 => Action::Slow { node, wait: Micros::from_millis(rng.below(300)) },
            14 => Action::Flip { node, file: FileId::table(7), offset: rng.below(90_000), bit: 3 },
            0 | 1 => Action::Crash { node },
            2 | 3 => Action::Restart { node },
            4 => Action::Cut { from: node, to },
            5 => Action::Reconnect { from: node, to },
            6 => Action::Partition { groups: alloc::vec![0, 0, 1, 1, 1] },
            7 => Action::Heal,
            8 => Action::Set { node, changes: alloc::vec![(Setting::ReadQuorum, 1)] },
            9 => ask(ClientOperation::get(Keyspace::Eventual, key)),
            10 => {
                let value = Bytes::from(format!("v{}", rng.below(90)));
                ask(ClientOperation::put(Keyspace::Eventual, key, value))
            }
            _ => Action::Network(NetworkConfig {
                loss: Ratio::per_mille(rng.below(200) as u32),
                ..NetworkConfig::default()
            }),
        }
    }

    fn run(actions: u64) -> Run {
        let mut rng = Rng::new(3);
        let mut at = Mono::default();
        let mut action = || {
            at = at + Micros::from_millis(rng.between(50, 5_000));
            TimedAction { at, action: user_action(&mut rng) }
        };
        let actions = (0..actions).map(|_| action()).collect();
        let until = Mono(600_000_001);
        Run { config: SimConfig::default(), actions, until, steps: 123_456, hash: u64::MAX }
    }

    #[test]
    fn a_link_decodes_to_its_run_and_two_hundred_actions_fit_into_a_url() {
        for actions in [0, 1, 200] {
            let run = run(actions);
            let text = encode(&run);
            assert_eq!(decode(&text), Ok(Link { build: BUILD.into(), run }));
            assert!(text.len() < 2_000, "{actions} actions are {} characters", text.len());
        }
    }

    #[test]
    fn a_run_that_is_too_long_for_a_link_is_not_shared() {
        let short = run(200);
        assert_eq!(share(&short), Ok(encode(&short)));
        let mut long = run(0);
        let mut busy = run(0);
        long.until = Mono(UNTIL_MAX.0 + 1);
        busy.steps = STEPS_MAX + 1;
        let key = Bytes::from(alloc::vec![b'k'; TEXT_MAX]);
        let mut wide = run(0);
        let operation = ClientOperation::get(Keyspace::Eventual, key);
        let action = Action::Client { client: None, node: 0, operation };
        wide.actions.push(TimedAction { at: Mono(1), action });
        for run in [long, busy, wide] {
            let refused = share(&run).unwrap_err();
            assert!(refused.0.ends_with("share an earlier moment of it"), "{refused}");
        }
    }

    #[test]
    fn every_truncated_link_is_refused() {
        let text = encode(&run(20));
        for end in 0..text.len() {
            assert!(decode(&text[..end]).is_err(), "{end} of {} characters", text.len());
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let bytes = URL_SAFE_NO_PAD.decode(encode(&run(3))).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            let decoded = decode(&URL_SAFE_NO_PAD.encode(changed));
            assert_eq!(decoded, Err(LinkError::Damaged), "bit {bit}");
        }
    }

    #[test]
    fn every_error_names_the_problem() {
        let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        assert_eq!(decode(""), Err(LinkError::Damaged));
        assert_eq!(decode("not a link"), Err(LinkError::Damaged));
        assert_eq!(decode(&text(&[9, 1, 2, 3, 4, 5])), Err(LinkError::Damaged));
        assert_eq!(decode("abc"), Err(LinkError::Damaged), "this may be the name of a file");
        let later = decode(&with_checksum(alloc::vec![9, 1, 2])).unwrap_err();
        assert_eq!(
            format!("{later}"),
            "the link has format 9, but this release reads format 3; open it with the release that made it"
        );
        assert_eq!(decode(&"A".repeat(TEXT_MAX + 1)), Err(LinkError::TooLong));
        let mut other = alloc::vec![FORMAT];
        other.extend_from_slice(&codec::encode(&("0123", 77_u64)));
        assert_eq!(decode(&with_checksum(other)), Err(LinkError::Build("0123".into())));
        let mut empty = run(0);
        empty.config.nodes = 0;
        assert!(matches!(decode(&encode(&empty)), Err(LinkError::Invalid(_))));
        let invalid = |reason: &str| Err(LinkError::Invalid(reason.into()));
        let mut endless = run(0);
        endless.until = Mono(u64::MAX);
        assert_eq!(decode(&encode(&endless)), invalid("it is longer than a day"));
        let mut busy = run(0);
        busy.steps = STEPS_MAX + 1;
        assert_eq!(decode(&encode(&busy)), invalid("it has more than 50000000 events"));
    }
}
