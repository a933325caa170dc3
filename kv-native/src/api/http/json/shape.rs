//! Measures a JSON body before it is parsed, so that a wrong one is refused without taking many times its size.
//!
//! Parsing can take that much in two ways. Each small item of a list or an object becomes a much larger value, also in
//! the tree that serde buffers for a tagged enum. And serde's error quotes a string in an unexpected place whole, with up
//! to six bytes for each of its own.

use memchr::memchr2;

/// A string of more bytes than this is *long*. No name, number, id or context is.
const SHORT_STRING_BYTES_MAX: usize = 64 << 10;

/// The fields of `/v1` that may have a long string. Each takes a string wherever it is known.
const LONG_FIELDS: [&[u8]; 6] = [b"key", b"prefix", b"start", b"end", b"value", b"value_base64"];

/// The same for the pairs API, in which `key` and `value` are objects.
const LONG_FIELDS_OF_PAIRS: [&[u8]; 1] = [b"data"];

/// How deep the operations of a batch are: in a list, in an object.
const OPERATION_DEPTH: usize = 3;

/// The measures of a text. They are exact as far as the text is valid JSON, and no parser reads further.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    /// The number of objects and lists.
    pub(crate) containers: usize,
    /// The number of commas between their items.
    pub(crate) commas: usize,
    /// How many containers enclose the deepest place.
    pub(crate) depth: usize,
    /// The number of containers that are as deep as the operations of a batch.
    pub(crate) operations: usize,
    /// The first of those operations that contains another container, counted from 0.
    pub(crate) first_nested_operation: Option<usize>,
    /// Whether a long string is anywhere but in a field for keys or values.
    has_misplaced_long_string: bool,
}

impl Shape {
    /// Measures a body of `/v1`.
    pub(crate) fn of(json: &[u8]) -> Self {
        Self::with_long_fields(json, &LONG_FIELDS)
    }

    fn with_long_fields(json: &[u8], long_fields: &[&[u8]]) -> Self {
        let mut shape = Self::default();
        let mut depth = 0_usize;
        // The latest string, and the name of the field whose value begins next.
        let mut string: &[u8] = &[];
        let mut field = None;

        let mut rest = json;
        while let Some((&byte, following)) = rest.split_first() {
            rest = following;
            match byte {
                b'"' => {
                    (string, rest) = split_string(following);
                    let may_be_long = field.is_some_and(|name| long_fields.contains(&name));
                    if string.len() > SHORT_STRING_BYTES_MAX && !may_be_long {
                        shape.has_misplaced_long_string = true;
                    }
                }
                b'{' | b'[' => {
                    depth += 1;
                    shape.count_container(depth);
                }
                b'}' | b']' => depth = depth.saturating_sub(1),
                b',' => shape.commas += 1,
                _ => {}
            }

            if !byte.is_ascii_whitespace() {
                field = (byte == b':').then_some(string);
            }
        }
        shape
    }

    /// Fails with a description if the text has a long string that is neither a key nor a value.
    pub(crate) fn check_strings(&self) -> Result<(), String> {
        if self.has_misplaced_long_string {
            return Err(format!(
                "a string of more than {SHORT_STRING_BYTES_MAX} bytes is in a place where no key or value belongs"
            ));
        }
        Ok(())
    }

    fn count_container(&mut self, depth: usize) {
        self.containers += 1;
        self.depth = self.depth.max(depth);
        if depth == OPERATION_DEPTH {
            self.operations += 1;
        } else if depth > OPERATION_DEPTH {
            self.first_nested_operation.get_or_insert(self.operations - 1);
        }
    }
}

/// Like [`Shape::check_strings`], for an element of the pairs API. A short text is not even read.
pub(crate) fn check_strings(json: &[u8]) -> Result<(), String> {
    if json.len() <= SHORT_STRING_BYTES_MAX {
        return Ok(());
    }
    Shape::with_long_fields(json, &LONG_FIELDS_OF_PAIRS).check_strings()
}

/// Splits the text after an opening quote into the string's contents, and what follows its closing quote.
fn split_string(text: &[u8]) -> (&[u8], &[u8]) {
    let mut position = 0;
    while let Some(offset) = text.get(position..).and_then(|rest| memchr2(b'"', b'\\', rest)) {
        position += offset;
        if text[position] == b'"' {
            return (&text[..position], &text[position + 1..]);
        }
        // Skip the backslash, and the character that it escapes.
        position += 2;
    }
    (text, &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_outside_strings_counts() {
        let shape = Shape::of(br#"{"then": [{}, {"get": {"key": "{a},\"[\\"}}, {}]}"#);
        let expected = Shape {
            containers: 6,
            commas: 2,
            depth: 4,
            operations: 3,
            first_nested_operation: Some(1),
            has_misplaced_long_string: false,
        };
        assert_eq!(shape, expected);
    }

    #[test]
    fn only_keys_and_values_may_be_long() {
        let is_accepted = |json: &str| {
            let json = json.replace('L', &"x".repeat(SHORT_STRING_BYTES_MAX + 1));
            Shape::of(json.as_bytes()).check_strings().is_ok()
        };
        assert!(is_accepted(r#"{"key":"L", "value" : "L"}"#));
        for json in [
            r#""L""#,
            r#"{"L":1}"#,
            r#"{"ttl_ms":"L"}"#,
            r#"{"key":["L"]}"#,
            r#"{"key":1,"L":1}"#,
            r#"["key","L"]"#,
        ] {
            assert!(!is_accepted(json), "{json}");
        }
    }

    #[test]
    fn any_text_has_a_shape() {
        let mut rng = kv_core::primitives::rng::Rng::new(1);
        for _ in 0..10_000 {
            let text: Vec<u8> =
                (0..rng.below(12)).map(|_| b"{[]}\"\\:,a"[rng.below(9) as usize]).collect();
            assert!(Shape::of(&text).containers <= text.len());
        }
    }
}
