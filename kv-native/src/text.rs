//! Reads the small text files that operators write: secrets, passwords, tokens and certificates.
//!
//! Some editors and shells begin a file with a *byte order mark*, and some write UTF-16. The mark is invisible, so it
//! must never become part of a secret or a password.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use encoding_rs::UTF_8;

/// The byte order mark, as a character.
pub(crate) const MARK: char = '\u{feff}';

/// The largest file, in bytes. A bundle of all public certificate authorities has a quarter of that.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a small file with [`decode`].
pub(crate) fn read(path: &Path) -> io::Result<String> {
    decode(&read_bytes(path)?)
}

/// Like [`read`], for a file whose comments may be in any encoding. Invalid bytes become U+FFFD.
pub(crate) fn read_lossy(path: &Path) -> io::Result<String> {
    let bytes = read_bytes(path)?;
    let (text, _, _) = UTF_8.decode(&bytes);
    Ok(without_marks(&text))
}

/// Decodes UTF-8, or UTF-16 if a mark says so. The result has no marks.
pub(crate) fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    // UTF-16 without a mark looks like UTF-8 with a zero after each letter.
    if is_malformed || text.contains('\0') {
        return Err(io::Error::new(ErrorKind::InvalidData, "it is not text; save it as UTF-8"));
    }
    Ok(without_marks(&text))
}

/// Files that were joined with `cat` have marks in the middle, too.
fn without_marks(text: &str) -> String {
    text.replace(MARK, "")
}

fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let problem = "it has more than 1 MiB, so it is probably the wrong file";
        return Err(io::Error::new(ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let text = "pässwörd\r\n";
        let marked = format!("{MARK}{text}");
        let little_endian: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();

        for bytes in [text.as_bytes(), marked.as_bytes(), &little_endian, &big_endian] {
            assert_eq!(decode(bytes).unwrap(), text);
        }
        assert_eq!(decode(marked.repeat(2).as_bytes()).unwrap(), text.repeat(2));
    }

    #[test]
    fn other_bytes_and_endless_files_are_refused() {
        for bytes in [&b"p\xe4ss"[..], b"p\0a\0", b"\xff\xfep"] {
            assert_eq!(decode(bytes).unwrap_err().kind(), ErrorKind::InvalidData, "{bytes:?}");
        }
        assert_eq!(read(Path::new("/dev/zero")).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
