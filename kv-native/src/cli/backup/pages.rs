//! The file with the pages of a backup. Each page is one block of LZ4:
//!
//! ```text
//! compressed length u32 | length u32 | block        both little endian
//! ```

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use indicatif::ProgressBar;
use kv_core::backup::{Item, Reader};
use kv_core::format::backup::Description;
use ring::digest::{self, SHA256};

use super::manifest::Manifest;
use super::{create_private, hexadecimal, styled, unusable};
use crate::cli::Exit;

/// No page is larger than this, even with the largest value.
const PAGE_BYTES_MAX: usize = 256 << 20;

/// How many pages are read ahead.
const PAGES_AHEAD: usize = 4;

/// The path of the file in the folder of a backup.
pub(super) fn path_in(folder: &Path) -> PathBuf {
    folder.join("pages.bin")
}

/// The file while it is written.
pub(super) struct PageWriter {
    file: File,
    end: End,
}

/// What has been written up to some point.
#[derive(Clone)]
pub(super) struct End {
    bytes: u64,
    digest: digest::Context,
}

impl PageWriter {
    pub(super) fn create(folder: &Path) -> io::Result<Self> {
        let end = End { bytes: 0, digest: digest::Context::new(&SHA256) };
        Ok(Self { file: create_private(&path_in(folder))?, end })
    }

    pub(super) fn add(&mut self, page: &[u8]) -> io::Result<()> {
        let block = lz4_flex::block::compress(page);
        let lengths = [block.len(), page.len()].map(|length| (length as u32).to_le_bytes());
        for part in [lengths.as_flattened(), &block] {
            self.file.write_all(part)?;
            self.end.digest.update(part);
            self.end.bytes += part.len() as u64;
        }
        Ok(())
    }

    pub(super) fn end(&self) -> End {
        self.end.clone()
    }

    /// Discards the pages after an earlier end.
    pub(super) fn return_to(&mut self, end: End) -> io::Result<()> {
        self.file.set_len(end.bytes)?;
        self.file.seek(SeekFrom::Start(end.bytes))?;
        self.end = end;
        Ok(())
    }

    /// Makes the file durable. Returns its size and its digest.
    pub(super) fn finish(self) -> io::Result<(u64, String)> {
        self.file.sync_all()?;
        Ok((self.end.bytes, hexadecimal(self.end.digest)))
    }
}

/// Checks the size and the digest of the file, without decoding it.
pub(super) fn check(folder: &Path, manifest: &Manifest) -> Result<(), Exit> {
    let (path, bar) = (path_in(folder), bar(manifest, Some("checked")));
    let digest_of = || {
        let mut file = bar.wrap_read(File::open(&path)?);
        let (mut digest, mut buffer) = (digest::Context::new(&SHA256), vec![0; 1 << 20]);
        loop {
            match file.read(&mut buffer)? {
                0 => return io::Result::Ok(hexadecimal(digest)),
                length => digest.update(&buffer[..length]),
            }
        }
    };
    match digest_of().map_err(|error| unusable(&path, &error.to_string()))? == manifest.sha256 {
        true => Ok(()),
        false => Err(unusable(&path, "it is incomplete or damaged, or belongs to another backup")),
    }
}

/// Checks the file, and passes the content of each page to `visit`. With a `verb` for that, it shows the
/// progress.
pub(super) fn read_items(
    folder: &Path,
    manifest: &Manifest,
    verb: Option<&str>,
    mut visit: impl FnMut(Vec<Item<'_>>) -> Result<(), Exit>,
) -> Result<Description, Exit> {
    check(folder, manifest)?;
    let mut reader = Reader::default();
    let malformed = |error| unusable(&path_in(folder), &format!("{error}"));
    read(folder, manifest, verb, |page| visit(reader.read(page).map_err(malformed)?))?;
    reader.finish().map_err(malformed)
}

/// Passes each page to `visit`. Another thread reads and decompresses the next ones meanwhile.
pub(super) fn read(
    folder: &Path,
    manifest: &Manifest,
    verb: Option<&str>,
    mut visit: impl FnMut(&[u8]) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let (path, bar) = (path_in(folder), bar(manifest, verb));
    let failed = |error: io::Error| unusable(&path, &error.to_string());
    let mut file = BufReader::new(bar.wrap_read(File::open(&path).map_err(failed)?));
    thread::scope(|scope| {
        let (sender, pages) = mpsc::sync_channel(PAGES_AHEAD);
        scope.spawn(move || {
            let mut left = manifest.bytes;
            while left > 0 && sender.send(next_page(&mut file, &mut left)).is_ok() {}
        });
        pages.into_iter().try_for_each(|page| visit(&page.map_err(failed)?))
    })
}

/// Reads a page, and subtracts its size in the file from `left`.
fn next_page(file: &mut impl Read, left: &mut u64) -> io::Result<Vec<u8>> {
    let mut lengths = [[0; 4]; 2];
    file.read_exact(lengths.as_flattened_mut())?;
    let [compressed, length] = lengths.map(|bytes| u32::from_le_bytes(bytes) as usize);
    let damaged = || io::Error::other("a page is damaged");
    *left = left
        .checked_sub(8 + compressed as u64)
        .filter(|_| compressed.max(length) <= PAGE_BYTES_MAX)
        .ok_or_else(damaged)?;
    let mut block = vec![0; compressed];
    file.read_exact(&mut block)?;
    lz4_flex::block::decompress(&block, length).map_err(|_| damaged())
}

fn bar(manifest: &Manifest, verb: Option<&str>) -> ProgressBar {
    let Some(verb) = verb else { return ProgressBar::hidden() };
    let template = format!("{{wide_bar}} {{bytes}} of {{total_bytes}} {verb}, {{eta}} left");
    styled(ProgressBar::new(manifest.bytes), &template)
}
