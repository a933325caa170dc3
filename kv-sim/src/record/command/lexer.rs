//! The words of a command, with their quotes and escapes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter::Peekable;
use core::str::Chars;

use crate::testbed::config::{ActionRefused, refuse};

/// Splits a line at its spaces, and each word at its first equals sign. Neither applies within quotes.
///
/// # Errors
///
/// If a quoted text is malformed or not closed.
pub fn words(line: &str) -> Result<Vec<(Option<String>, String)>, ActionRefused> {
    let mut words = Vec::new();
    let mut chars = line.chars().peekable();
    loop {
        while chars.next_if(|char| char.is_whitespace()).is_some() {}
        if chars.peek().is_none() {
            return Ok(words);
        }
        let (mut name, mut text) = (None, String::new());
        while let Some(char) = chars.next_if(|char| !char.is_whitespace()) {
            match char {
                '"' => unquote(&mut chars, &mut text)?,
                '=' if name.is_none() => name = Some(core::mem::take(&mut text)),
                _ => text.push(char),
            }
        }
        words.push((name, text));
    }
}

/// Appends the characters up to the closing quote.
fn unquote(chars: &mut Peekable<Chars<'_>>, text: &mut String) -> Result<(), ActionRefused> {
    while let Some(char) = chars.next() {
        text.push(match char {
            '"' => return Ok(()),
            '\\' => match chars.next() {
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('u') => {
                    let digits: String =
                        chars.by_ref().skip(1).take_while(|char| *char != '}').collect();
                    let code = u32::from_str_radix(&digits, 16).ok().and_then(char::from_u32);
                    code.ok_or_else(|| {
                        ActionRefused(format!("\\u{{{digits}}} is not a character"))
                    })?
                }
                Some(char) => char,
                None => break,
            },
            char => char,
        });
    }
    refuse("a quote is not closed")
}
