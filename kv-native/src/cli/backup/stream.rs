//! A backup as one stream, which other programs can encrypt and upload.
//!
//! The stream has the *pages*, which hold the keys, and then the *manifest*, which describes the backup. If a replica
//! fails during a backup, the pages of its shard are sent again. A pipe cannot take back what was written, so a
//! `return` *mark* tells the reader to discard the earlier attempt.
//!
//! ```text
//! stream = "kv backup stream 1\n" (page | return)* end
//! return = 0 u32 | 1 u32 | length u64            discards what follows this many bytes of pages
//! end    = 0 u32 | 2 u32 | length u64 | manifest | its SHA-256 digest
//! ```
//!
//! A [page](super::pages) begins with its length, which is never zero, so it differs from a mark. The manifest comes
//! last, so a stream that ends early lacks it. A later mark may discard any page, so a reader first copies all pages to
//! a file, and only then uses them.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read, Seek, SeekFrom, Write};

use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use super::manifest::MANIFEST_BYTES_MAX;

const MAGIC: &[u8; 19] = b"kv backup stream 1\n";

// The kinds of marks.
const RETURN_MARK: u32 = 1;
const END_MARK: u32 = 2;

pub(super) fn begin(stream: &mut impl Write) -> io::Result<()> {
    stream.write_all(MAGIC)
}

/// Writes the mark that makes a reader keep only the first `bytes` bytes of pages.
pub(super) fn return_to(stream: &mut impl Write, bytes: u64) -> io::Result<()> {
    write_mark(stream, RETURN_MARK, bytes)
}

pub(super) fn end(stream: &mut impl Write, manifest: &[u8]) -> io::Result<()> {
    write_mark(stream, END_MARK, manifest.len() as u64)?;
    stream.write_all(manifest)?;
    stream.write_all(digest(&SHA256, manifest).as_ref())
}

fn write_mark(stream: &mut impl Write, kind: u32, length: u64) -> io::Result<()> {
    stream.write_all(&[&[0; 4][..], &kind.to_le_bytes(), &length.to_le_bytes()].concat())
}

/// Why a stream was not copied.
#[derive(Debug)]
pub(super) enum NotCopied {
    /// The stream is no backup, or is from a later release.
    Foreign,
    EndsEarly,
    Damaged,
    /// The stream cannot be read, or the copy cannot be written.
    Failed(io::Error),
}

impl From<io::Error> for NotCopied {
    fn from(error: io::Error) -> Self {
        if error.kind() == ErrorKind::UnexpectedEof { Self::EndsEarly } else { Self::Failed(error) }
    }
}

/// Copies the pages of a stream to an empty file, and returns its manifest.
pub(super) fn copy(stream: &mut impl BufRead, mut pages: &File) -> Result<Vec<u8>, NotCopied> {
    if read_array(stream)? != *MAGIC {
        return Err(NotCopied::Foreign);
    }

    loop {
        // A page begins with its compressed and its original length, and a mark with zero and its kind. The first
        // length is the number of bytes that follow.
        let first = read_array(stream)?;
        let second = read_array(stream)?;
        if first != [0; 4] {
            pages.write_all([first, second].as_flattened())?;
            copy_exactly(stream, u32::from_le_bytes(first).into(), &mut pages)?;
            continue;
        }

        let kind = u32::from_le_bytes(second);
        let length = u64::from_le_bytes(read_array(stream)?);
        match kind {
            RETURN_MARK if length <= pages.stream_position()? => {
                pages.set_len(length)?;
                pages.seek(SeekFrom::Start(length))?;
            }
            END_MARK if length <= MANIFEST_BYTES_MAX => return read_manifest(stream, length),
            _ => return Err(NotCopied::Damaged),
        }
    }
}

/// Reads the manifest and its digest, after which the stream must end.
fn read_manifest(stream: &mut impl BufRead, length: u64) -> Result<Vec<u8>, NotCopied> {
    let mut manifest = Vec::new();
    copy_exactly(stream, length, &mut manifest)?;

    let expected: [u8; SHA256_OUTPUT_LEN] = read_array(stream)?;
    let is_intact = digest(&SHA256, &manifest).as_ref() == expected;
    if is_intact && stream.fill_buf()?.is_empty() { Ok(manifest) } else { Err(NotCopied::Damaged) }
}

/// Reads a fixed number of bytes. The type that the caller expects decides how many.
fn read_array<const BYTES: usize>(stream: &mut impl Read) -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    stream.read_exact(&mut bytes).map(|()| bytes)
}

fn copy_exactly(stream: &mut impl Read, bytes: u64, to: &mut impl Write) -> Result<(), NotCopied> {
    if io::copy(&mut stream.take(bytes), to)? == bytes { Ok(()) } else { Err(NotCopied::EndsEarly) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_lacks_discarded_pages_and_needs_the_whole_stream() {
        let page = |content: u8| [1, 0, 0, 0, 9, 0, 0, 0, content];
        let mut stream = Vec::new();
        begin(&mut stream).unwrap();
        stream.extend([page(1), page(2), page(3)].concat());
        return_to(&mut stream, 9).unwrap();
        stream.extend(page(4));
        end(&mut stream, b"manifest").unwrap();
        let copied = |mut stream: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            copy(&mut stream, file.as_file())
                .map(|manifest| (std::fs::read(&file).unwrap(), manifest))
        };
        assert_eq!(copied(&stream).unwrap(), ([page(1), page(4)].concat(), b"manifest".to_vec()));
        for length in 0..stream.len() {
            assert!(matches!(copied(&stream[..length]), Err(NotCopied::EndsEarly)), "{length}");
        }
        assert!(matches!(copied(&stream.repeat(2)), Err(NotCopied::Damaged)));
        assert!(matches!(copied(&stream[1..]), Err(NotCopied::Foreign)));
        let in_manifest = stream.len() - SHA256_OUTPUT_LEN - 1;
        stream[in_manifest] ^= 1;
        assert!(matches!(copied(&stream), Err(NotCopied::Damaged)));
    }
}
