//! The encoding of a journal: eight bytes that identify it, the version of the format, and then frames.
//!
//! A frame consists of the length of its content, a checksum of the length, a checksum of the content (four
//! bytes each, little endian), and the content. As in the log, both checksums also cover the position of
//! the frame. The length has its own checksum, so that a file that ends too early can be distinguished from
//! a damaged one.

use alloc::vec::Vec;

const MAGIC: [u8; 8] = *b"kvjourn\n";

/// The version of the format.
pub(super) const FORMAT: u8 = 1;

/// Size of the header of a frame, in bytes.
pub(super) const HEAD: usize = 12;

/// Whether these bytes begin like a journal.
#[must_use]
pub fn is_journal(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

pub(super) fn header() -> Vec<u8> {
    let mut bytes = Vec::from(MAGIC);
    bytes.push(FORMAT);
    bytes
}

/// The version of the format, and the position of the first frame. `None` if these bytes are not a journal.
pub(super) fn version(bytes: &[u8]) -> Option<(u8, usize)> {
    let version = bytes.strip_prefix(&MAGIC)?.first()?;
    Some((*version, MAGIC.len() + 1))
}

pub(super) fn append(bytes: &mut Vec<u8>, content: &[u8]) {
    let at = bytes.len();
    let length = (content.len() as u32).to_le_bytes();
    bytes.extend_from_slice(&length);
    bytes.extend_from_slice(&checksum(at, &length));
    bytes.extend_from_slice(&checksum(at, content));
    bytes.extend_from_slice(content);
}

/// The result of reading a frame.
pub(super) enum Found<'a> {
    /// A complete frame: its content, and the position of the next frame.
    Complete(&'a [u8], usize),
    /// The file ends within this frame.
    Torn,
    /// The frame is damaged.
    Damaged,
    /// The file ends here, after a complete frame.
    End,
}

pub(super) fn at(bytes: &[u8], position: usize) -> Found<'_> {
    let rest = bytes.get(position..).unwrap_or_default();
    let Some((head, rest)) = rest.split_at_checked(HEAD) else {
        return if rest.is_empty() { Found::End } else { Found::Torn };
    };
    let (length, sums) = head.split_at(4);
    let (length_sum, content_sum) = sums.split_at(4);
    if checksum(position, length) != length_sum {
        return Found::Damaged;
    }
    let length = length.try_into().map_or(0, u32::from_le_bytes) as usize;
    match rest.get(..length) {
        None => Found::Torn,
        Some(content) if checksum(position, content) == content_sum => {
            Found::Complete(content, position + HEAD + length)
        }
        Some(_) => Found::Damaged,
    }
}

fn checksum(at: usize, bytes: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(at as u64).to_le_bytes());
    hasher.update(bytes);
    hasher.finalize().to_le_bytes()
}
