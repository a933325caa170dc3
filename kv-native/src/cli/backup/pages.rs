//! Writes and reads the data of a backup: `PageWriter` for `kv backup`, and `Backup` for checking and restoring it.
//!
//! The data is a sequence of *pages*, the encoded pieces in which a node sends its keys. A *manifest* describes the
//! backup, and has the size and SHA-256 digest of the pages. The location of a backup is either a folder with files for
//! both, or a *stream* that has both in a row: one file, or `STDIO` (`-`) for standard input or output.
//!
//! Each page is stored as one block of LZ4:
//!
//! ```text
//! compressed length u32 | length u32 | block        both little endian
//! ```

use std::fs::File;
use std::io::{self, BufReader, IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use indicatif::ProgressBar;
use kv_core::backup::{Item, Reader};
use kv_core::format::backup::Description;
use ring::digest::{self, SHA256};

use super::manifest::{Manifest, check_release};
use super::stream::{self, NotCopied};
use super::{STDIO, create_private, hexadecimal, unusable, with_template};
use crate::cli::files::make_output_private;
use crate::cli::{Exit, Kind};
use crate::server::disk::sync_folder;

/// No page is larger than this, even with the largest value.
const PAGE_BYTES_MAX: usize = 256 << 20;

/// The size of the two lengths in front of each page.
const PAGE_HEADER_BYTES: u64 = 8;

/// How many pages are read ahead.
const PAGES_AHEAD: usize = 4;

/// The path of the file of pages in the folder of a backup.
pub(super) fn path_in(folder: &Path) -> PathBuf {
    folder.join("pages.bin")
}

/// The pages while they are written, to their file or to a [stream].
pub(super) struct PageWriter {
    file: File,
    /// `None` for a stream.
    folder: Option<PathBuf>,
    end: WrittenSoFar,
}

/// The size and the running digest of the pages up to some point, to which a writer can return.
#[derive(Clone)]
pub(super) struct WrittenSoFar {
    bytes: u64,
    digest: digest::Context,
}

impl PageWriter {
    /// Begins a backup in an empty folder, or on standard output.
    pub(super) fn create(location: &Path) -> io::Result<Self> {
        let end = WrittenSoFar { bytes: 0, digest: digest::Context::new(&SHA256) };
        if location != STDIO {
            return Ok(Self {
                file: create_private(&path_in(location))?,
                folder: Some(location.into()),
                end,
            });
        }

        // A backup has the keys that sign tokens.
        make_output_private();
        let mut file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        stream::begin(&mut file)?;
        Ok(Self { file, folder: None, end })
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

    pub(super) fn end(&self) -> WrittenSoFar {
        self.end.clone()
    }

    /// Discards the pages that were added after `end`. A stream cannot take bytes back, so it gets a mark that tells
    /// its reader to discard them.
    pub(super) fn return_to(&mut self, end: WrittenSoFar) -> io::Result<()> {
        if self.folder.is_some() {
            self.file.set_len(end.bytes)?;
            self.file.seek(SeekFrom::Start(end.bytes))?;
        } else {
            stream::return_to(&mut self.file, end.bytes)?;
        }
        self.end = end;
        Ok(())
    }

    /// Adds the manifest, and makes the backup durable. `describe` builds the manifest from the size and the digest of
    /// the pages.
    pub(super) fn finish(
        mut self,
        describe: impl FnOnce(u64, String) -> Manifest,
    ) -> io::Result<Manifest> {
        let manifest = describe(self.end.bytes, hexadecimal(self.end.digest));
        if let Some(folder) = &self.folder {
            self.file.sync_all()?;
            manifest.write(folder)?;
            sync_folder(folder)?;
        } else {
            stream::end(&mut self.file, &serde_json::to_vec(&manifest)?)?;
            // Standard output may be redirected to a file. A pipe cannot be synced.
            if self.file.metadata()?.is_file() {
                self.file.sync_all()?;
            }
        }
        Ok(manifest)
    }
}

/// Which progress bar to show while a backup is read.
#[derive(Clone, Copy)]
pub(super) enum Progress {
    Checking,
    Restoring,
    Hidden,
}

/// A backup that can be read any number of times.
pub(super) struct Backup {
    manifest: Manifest,
    pages: File,
    /// What error messages call the source of the pages: a path, or "standard input".
    name: PathBuf,
}

impl Backup {
    /// Opens a backup. A stream may be readable only once, so it is first copied to a temporary file in `scratch`.
    pub(super) fn open(location: &Path, scratch: &Path) -> Result<Self, Exit> {
        if !is_stream(location) {
            let manifest = Manifest::read(location)?;
            let name = path_in(location);
            let pages = File::open(&name).map_err(|error| unusable(&name, &error.to_string()))?;
            return Ok(Self { manifest, pages, name });
        }

        let name = if location == STDIO { Path::new("standard input") } else { location };
        let (pages, json) = Self::copy(location, scratch).map_err(|error| match error {
            NotCopied::Foreign => unusable(
                name,
                "it is no backup that this release of kv can read, or is still encrypted",
            ),
            NotCopied::EndsEarly => damaged(name, "it ends early"),
            NotCopied::Damaged => damaged(name, "it is damaged"),
            NotCopied::Failed(error) => Exit::failed(format!(
                "{} cannot be copied to {}: {error}; nothing was restored",
                name.display(),
                scratch.display()
            )),
        })?;

        // Check the release before decoding the fields, because another release may have other fields.
        let json = serde_json::from_slice(&json).map_err(|_| damaged(name, "it is damaged"))?;
        check_release(&json, name)?;
        let manifest = serde_json::from_value(json).map_err(|_| damaged(name, "it is damaged"))?;
        Ok(Self { manifest, pages, name: name.into() })
    }

    /// Copies a stream. Returns the file with its pages, and the JSON of its manifest.
    fn copy(location: &Path, scratch: &Path) -> Result<(File, Vec<u8>), NotCopied> {
        let source = if location != STDIO {
            File::open(location)?
        } else if io::stdin().is_terminal() {
            return Err(io::Error::other("it is a terminal").into());
        } else {
            File::from(io::stdin().as_fd().try_clone_to_owned()?)
        };

        let pages = tempfile::tempfile_in(scratch)?;
        let manifest = stream::copy(&mut BufReader::new(source), &pages)?;
        Ok((pages, manifest))
    }

    pub(super) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The failure for a backup whose pages cannot be used.
    pub(super) fn unusable(&self, reason: impl ToString) -> Exit {
        unusable(&self.name, &reason.to_string())
    }

    /// Checks the digest of the pages, without decoding them.
    pub(super) fn check_digest(&self) -> Result<(), Exit> {
        let digest = self.digest().map_err(|error| self.unusable(error))?;
        if digest != self.manifest.sha256 {
            return Err(self.unusable("it is incomplete or damaged, or belongs to another backup"));
        }
        Ok(())
    }

    fn digest(&self) -> io::Result<String> {
        let mut file = self.reader(Progress::Checking)?;
        let mut digest = digest::Context::new(&SHA256);
        let mut buffer = vec![0; 1 << 20];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(hexadecimal(digest)),
                length => digest.update(&buffer[..length]),
            }
        }
    }

    /// Checks the digest, and then passes the decoded items of each page to `visit`. Returns the description of the
    /// cluster.
    pub(super) fn read_items(
        &self,
        progress: Progress,
        mut visit: impl FnMut(Vec<Item<'_>>) -> Result<(), Exit>,
    ) -> Result<Description, Exit> {
        self.check_digest()?;

        let mut reader = Reader::default();
        self.read_pages(progress, |page| {
            let items = reader.read(page).map_err(|error| self.unusable(error))?;
            visit(items)
        })?;
        reader.finish().map_err(|error| self.unusable(error))
    }

    /// Passes each page to `visit`, without checking the digest. Another thread reads and decompresses the next pages
    /// meanwhile.
    pub(super) fn read_pages(
        &self,
        progress: Progress,
        mut visit: impl FnMut(&[u8]) -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        let mut file = BufReader::new(self.reader(progress).map_err(|error| self.unusable(error))?);
        thread::scope(|scope| {
            let (sender, pages) = mpsc::sync_channel(PAGES_AHEAD);
            scope.spawn(move || {
                let mut bytes_left = self.manifest.bytes;
                while bytes_left > 0 {
                    let page = next_page(&mut file, &mut bytes_left);
                    // After any error, the loop below returns and drops the receiver, which ends this thread.
                    if sender.send(page).is_err() {
                        break;
                    }
                }
            });

            for page in pages {
                visit(&page.map_err(|error| self.unusable(error))?)?;
            }
            Ok(())
        })
    }

    /// Reads the file from its beginning. The progress bar follows the reading.
    fn reader(&self, progress: Progress) -> io::Result<impl Read + Send> {
        (&self.pages).rewind()?;
        Ok(bar(&self.manifest, progress).wrap_read(&self.pages))
    }
}

/// Whether a backup is a stream, and no folder.
pub(super) fn is_stream(location: &Path) -> bool {
    location == STDIO || location.metadata().is_ok_and(|metadata| !metadata.is_dir())
}

/// The failure for a damaged stream. Its exit code differs from that of a backup that is merely unusable.
fn damaged(name: &Path, reason: &str) -> Exit {
    unusable(name, reason).into_kind(Kind::Violation)
}

/// Reads a page, and subtracts its size in the file from `bytes_left`.
fn next_page(file: &mut impl Read, bytes_left: &mut u64) -> io::Result<Vec<u8>> {
    let mut lengths = [[0; 4]; 2];
    file.read_exact(lengths.as_flattened_mut())?;

    let [compressed, length] = lengths.map(|bytes| u32::from_le_bytes(bytes) as usize);
    let damaged = || io::Error::other("a page is damaged");
    if compressed.max(length) > PAGE_BYTES_MAX {
        return Err(damaged());
    }
    *bytes_left =
        bytes_left.checked_sub(PAGE_HEADER_BYTES + compressed as u64).ok_or_else(damaged)?;

    let mut block = vec![0; compressed];
    file.read_exact(&mut block)?;
    lz4_flex::block::decompress(&block, length).map_err(|_| damaged())
}

fn bar(manifest: &Manifest, progress: Progress) -> ProgressBar {
    let verb = match progress {
        Progress::Checking => "checked",
        Progress::Restoring => "restored",
        Progress::Hidden => return ProgressBar::hidden(),
    };
    let template = format!("{{wide_bar}} {{bytes}} of {{total_bytes}} {verb}, {{eta}} left");
    with_template(ProgressBar::new(manifest.bytes), &template)
}
