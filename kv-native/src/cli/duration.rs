//! Spans of time on the command line: with units, such as `90s` or `1h30m`, or a bare number in the unit of the option.

use std::time::Duration;

/// A lifetime. A bare number counts seconds.
pub(super) fn lifetime(text: &str) -> Result<Duration, String> {
    parse(text, "s").and_then(positive)
}

/// How long to wait, which may be zero. A bare number counts seconds.
pub(super) fn wait(text: &str) -> Result<Duration, String> {
    parse(text, "s")
}

/// A time limit in milliseconds, which a bare number counts, too.
pub(super) fn timeout_ms(text: &str) -> Result<u64, String> {
    let millis = parse(text, "ms").and_then(positive)?.as_millis() as u64;
    let most = kv_core::requests::rules::TIMEOUT_MAX.as_millis();
    if millis <= most { Ok(millis) } else { Err(format!("the limit is {} minutes", most / 60_000)) }
}

fn parse(text: &str, unit: &str) -> Result<Duration, String> {
    let with_unit =
        if text.bytes().all(|it| it.is_ascii_digit()) { &format!("{text}{unit}") } else { text };
    let span = humantime::parse_duration(with_unit).ok();
    // Nodes count microseconds in 64 bits.
    span.filter(|it| u64::try_from(it.as_micros()).is_ok())
        .ok_or_else(|| "write a number with a unit, such as 500ms, 90s, 5m, 12h or 7d".into())
}

fn positive(span: Duration) -> Result<Duration, String> {
    if span.as_millis() > 0 { Ok(span) } else { Err("it must be at least a millisecond".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_has_the_unit_of_its_option() {
        assert_eq!(
            (lifetime("300"), lifetime("4m60s")),
            (lifetime("5m"), Ok(Duration::from_secs(300)))
        );
        assert_eq!((timeout_ms("1500"), timeout_ms("1.5s")), (Ok(1_500), Ok(1_500)));
        assert_eq!(wait("0"), Ok(Duration::ZERO));
        for wrong in ["", "0", "-1", "5x", "1us", "99999999999999999999"] {
            assert!(lifetime(wrong).is_err(), "{wrong}");
        }
        assert!(timeout_ms("11m").is_err());
    }
}
