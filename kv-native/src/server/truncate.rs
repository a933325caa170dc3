//! Keeps refusals and log lines short, however long the input is that they repeat.

/// Any valid host name fits.
const INPUT_BYTES_MAX: usize = 256;

const MESSAGE_BYTES_MAX: usize = 2 << 10;

/// Shortens a name or a path from a request.
pub(crate) fn input(text: &str) -> String {
    shortened(text.into(), INPUT_BYTES_MAX)
}

/// Shortens a whole message, which may contain input.
pub(crate) fn message(text: String) -> String {
    shortened(text, MESSAGE_BYTES_MAX)
}

/// Leaves out the middle, because a message begins with what happened and ends with what to do.
fn shortened(text: String, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text;
    }

    let start = text.floor_char_boundary(bytes_max / 2);
    let end = text.ceil_char_boundary(text.len() - bytes_max / 2);
    format!("{}...{}", &text[..start], &text[end..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_loses_its_middle_but_no_part_of_a_character() {
        assert_eq!(shortened("abcd".into(), 4), "abcd");
        assert_eq!(shortened("aüüüb".into(), 4), "a...b");
    }
}
