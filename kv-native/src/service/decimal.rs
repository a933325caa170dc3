//! Numbers in texts from clients. Each number has exactly one spelling.

/// Parses a number of digits only, without leading zeros.
pub(crate) fn parse(text: &str) -> Option<u64> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit());
    let canonical = plain && (text == "0" || !text.starts_with('0'));
    text.parse().ok().filter(|_| canonical)
}
