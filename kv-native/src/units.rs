//! Reads durations such as `90s` or `1h30m`, and sizes such as `8MiB`, for all options, variables and settings.
//!
//! A bare duration counts seconds, unless the name of its option or setting has another unit. All units of sizes are
//! powers of two, so `8M`, `8MB` and `8MiB` are equal. Each error says what to write instead.

use std::time::Duration;

use kv_core::model::settings::Setting;
use serde_json::Value;

/// A duration, which may be zero.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    duration_in("s", text)
}

/// A duration of at least a millisecond.
pub(crate) fn lifetime(text: &str) -> Result<Duration, String> {
    let span = duration(text)?;
    if span.as_millis() == 0 {
        return Err("it must be at least a millisecond".into());
    }
    Ok(span)
}

/// A duration from `least` to `most`. A bare number has the unit `unit`.
pub(crate) fn duration_between(
    least: &str,
    most: &str,
    unit: &str,
    text: &str,
) -> Result<Duration, String> {
    let span = duration_in(unit, text)?;
    if span < duration(least)? || duration(most)? < span {
        return Err(format!("it must be from {least} to {most}"));
    }
    Ok(span)
}

fn duration_in(unit: &str, text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let is_bare = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let with_unit = if is_bare { format!("{text}{unit}") } else { text.to_owned() };

    match humantime::parse_duration(&with_unit) {
        // Nodes count microseconds in 64 bits.
        Ok(span) if u64::try_from(span.as_micros()).is_ok() => Ok(span),
        _ => Err("write a number with a unit, such as 500ms, 90s, 5m, 12h or 7d".into()),
    }
}

/// A size in bytes. A bare number is multiplied by `bare_number_unit_bytes`.
pub(crate) fn size_in(bare_number_unit_bytes: u64, text: &str) -> Result<u64, String> {
    let sizes = parse_size::Config::new().with_binary().with_default_factor(bare_number_unit_bytes);
    let text = text.trim().replace("bytes", "B");
    sizes.parse_size(text).map_err(|_| "write a number with a unit, such as 8MiB or 2GiB".into())
}

/// Converts the text for a setting into the JSON value that the API takes.
///
/// The text may have a unit, as `kv settings` prints it, such as `3 nodes`. If the setting is neither a time nor a
/// size, and the text cannot be read, it is passed on as a string. The node then checks the name and the value.
pub(crate) fn setting(name: &str, text: &str) -> Result<Value, String> {
    // A bare number is valid JSON, and already has the unit of the setting.
    if let Ok(value) = serde_json::from_str(text) {
        return Ok(value);
    }

    match Setting::of_name(name).map_or("", |setting| setting.spec().unit) {
        "ms" => {
            let span = duration_in("ms", text)?;
            if !span.subsec_nanos().is_multiple_of(1_000_000) {
                return Err("it must be a whole number of milliseconds".into());
            }
            Ok((span.as_millis() as u64).into())
        }
        "bytes" => Ok(size_in(1, text)?.into()),
        "bytes/s" => Ok(size_in(1, text.strip_suffix("/s").unwrap_or(text))?.into()),
        unit => {
            let count = text.strip_suffix(unit).and_then(|count| count.trim().parse::<u64>().ok());
            Ok(count.map_or_else(|| text.into(), Value::from))
        }
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::settings::TABLE;

    use super::*;

    #[test]
    fn a_bare_duration_counts_seconds_unless_its_option_names_a_unit() {
        for text in ["300", "300.0", "5m", "4m60s", "300000 ms"] {
            assert_eq!(lifetime(text), Ok(Duration::from_secs(300)), "{text}");
        }
        assert_eq!(duration_between("1ms", "10m", "ms", "1500"), duration("1.5"));
        assert!(duration_between("1ms", "10m", "ms", "11m").is_err());
        assert_eq!(duration("0"), Ok(Duration::ZERO));
        for wrong in ["", ".", "0", "-1", "5x", "1us", "8MiB", "99999999999999999999"] {
            assert!(lifetime(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn all_units_of_sizes_are_powers_of_two() {
        for text in ["8388608", "8388608 bytes", "8192KiB", "8M", "8mb", "8Mi", "8 MiB"] {
            assert_eq!(size_in(1, text), Ok(8 << 20), "{text}");
        }
        for wrong in ["", "MiB", "-1", "5s", "99999999999999999999"] {
            assert!(size_in(1, wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn every_setting_takes_its_value_as_it_is_printed() {
        for spec in TABLE {
            let printed = format!("{} {}", spec.default, spec.unit);
            assert_eq!(setting(spec.name, &printed), Ok(spec.default.into()), "{printed}");
        }
        assert!(setting("history_ms", "1500us").is_err());
    }
}
