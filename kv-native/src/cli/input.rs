//! Reads the files and the standard input of commands, each up to a limit.
//!
//! An input may have no end, such as `/dev/zero`, or a program that is stuck in a loop. Values are exact bytes, but
//! text loses the *byte order mark* with which some editors begin a file.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

use encoding_rs::UTF_8;
use indicatif::HumanBytes;

use crate::text;

/// The longest password, or answer to a question.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// Reads an input to its end. Fails with [`ErrorKind::FileTooLarge`] as soon as it has more than `bytes_max` bytes.
pub(crate) fn read_bytes(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(bytes_max + 1).read_to_end(&mut bytes)?;
    check_length(&bytes, bytes_max)?;
    Ok(bytes)
}

/// Like [`read_bytes`], for text. A mark inside it stays, because it may be a part of a key or a value.
pub(crate) fn read_text(input: impl Read, bytes_max: u64) -> io::Result<String> {
    let bytes = read_bytes(input, bytes_max)?;
    let (text, _, is_malformed) = UTF_8.decode(&bytes);
    if is_malformed {
        return Err(io::Error::new(ErrorKind::InvalidData, "it is not text; save it as UTF-8"));
    }
    Ok(text.into_owned())
}

/// Like [`read_text`], for the file at a path.
pub(crate) fn read_text_file(path: &Path, bytes_max: u64) -> io::Result<String> {
    read_text(File::open(path)?, bytes_max)
}

/// Reads one line of text, and drops its line break.
pub(crate) fn read_line(input: impl BufRead) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut bytes)?;
    check_length(&bytes, LINE_BYTES_MAX)?;
    Ok(text::decode(&bytes)?.trim_end_matches(['\r', '\n']).to_owned())
}

/// The bytes after a byte order mark, or all of them if there is none.
pub(crate) fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

fn check_length(bytes: &[u8], bytes_max: u64) -> io::Result<()> {
    if bytes.len() as u64 > bytes_max {
        let message = format!("it has more than {}", HumanBytes(bytes_max));
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[test]
    fn an_input_may_reach_its_limit_but_not_exceed_it() {
        assert_eq!(read_bytes(&b"abc"[..], 3).unwrap(), b"abc");
        assert_eq!(read_bytes(io::repeat(0), 3).unwrap_err().kind(), ErrorKind::FileTooLarge);

        let endless_line = read_line(BufReader::new(io::repeat(b'a')));
        assert_eq!(endless_line.unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn only_text_loses_its_byte_order_mark() {
        let marked = "\u{feff}word\r\nrest".as_bytes();
        assert_eq!(read_bytes(marked, 99).unwrap(), marked);
        assert_eq!(read_text(marked, 99).unwrap(), "word\r\nrest");
        assert_eq!(read_line(marked).unwrap(), "word");
    }
}
