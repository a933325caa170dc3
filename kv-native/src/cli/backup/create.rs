//! `kv backup`: saves the data of a cluster, or of a stopped node, in a folder or to standard output.
//!
//! The data arrives in *pages*: encoded pieces, of which the first describes the cluster and the others hold keys. One
//! thread fetches the pages, and another compresses and writes them. The *manifest*, a summary with a checksum, is
//! written last, so a backup without one is incomplete.
//!
//! A *stale* backup takes what can be reached without a quorum, and may lack acknowledged writes.
//!
//! The folder `-` (`STDIO`) means that the backup goes to standard output.

use std::io::IsTerminal;
use std::path::Path;
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, io, thread};

use bytes::Bytes;
use indicatif::{HumanBytes, ProgressBar};
use kv_client::http::{Request, Response};
use kv_client::{Client, ErrorKind};
use kv_core::backup::{Contents, Reader, StoppedNode};
use kv_core::format;
use kv_core::format::backup::Page;
use kv_core::storage::StoreOptions;
use serde_json::json;

use super::manifest::{self, Counts, FORMAT, Manifest, Origin};
use super::pages::{PageWriter, WrittenSoFar};
use super::{STDIO, with_template};
use crate::api::http::names::{GAP, NEXT};
use crate::cli::client::args::TargetArgs;
use crate::cli::run_node::allow_many_files;
use crate::cli::{Exit, Kind, report_done, tell};
use crate::server::clock::SystemClock;
use crate::server::disk::{FileDisk, FolderError, make_folder};

/// How often one shard may start over before the backup is given up.
const RESTARTS_MAX: u32 = 10;

/// How many pages may wait to be written.
const PAGES_WAITING: usize = 4;

/// The longest pause between two pages.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// For how long a page of a stale backup is requested again. The wait is short, because the user knows that nodes are
/// down, and does not expect them back.
const STALE_WAIT: Duration = Duration::from_secs(4);

/// A `Page::Begin`, which begins a part of the backup such as a shard, has fewer bytes than this.
const BEGIN_PAGE_BYTES_BOUND: usize = 16;

/// A page on its way to the file.
struct Fetched {
    page: Bytes,
    /// What the node could not reach for this page of a stale backup, in words for the user.
    gap: Option<String>,
}

/// Runs `kv backup`.
pub(in crate::cli) fn create(target: &TargetArgs, folder: &Path, stale: bool) -> Result<(), Exit> {
    let mut builder = target.builder()?;
    if stale {
        builder = builder.timeout(STALE_WAIT);
    }

    TargetArgs::run_with(builder, |client| {
        let fetch = |pages: &SyncSender<_>| fetch_pages(client.for_reads(), stale, pages);
        create_with(folder, Origin { stale, ..Origin::default() }, fetch)
    })
}

/// Runs `kv backup --from`, which reads the data folder of a stopped node.
pub(in crate::cli) fn create_from(data: &Path, folder: &Path) -> Result<(), Exit> {
    allow_many_files();
    let disk = FileDisk::open_to_read(data).map_err(|error| match error {
        FolderError::InUse(_) => Exit::misuse(format!(
            "a node is running on {}; nothing was saved. Stop it first, or leave out --from",
            data.display()
        )),
        other => Exit::misuse(other.to_string()),
    })?;
    let cannot_save = |error| Exit::failed(format!("{} cannot be saved: {error}", data.display()));
    let mut stopped = StoppedNode::open(StoreOptions::SERVER, SystemClock::new().now().wall, &disk)
        .map_err(cannot_save)?;

    let Contents { node, missing_parts, caveats } = stopped.contents().clone();
    // One node alone may lack acknowledged writes, so such a backup is always stale.
    let origin = Origin { stale: true, node: Some(node), missing_parts, caveats };
    create_with(folder, origin, move |pages| {
        while let Some(page) = stopped.next_page(&disk).transpose() {
            let has_failed = page.is_err();
            let fetched = page.map(|page| Fetched { page, gap: None }).map_err(cannot_save);
            let sent = pages.send(fetched);
            if sent.is_err() || has_failed {
                return;
            }
        }
    })
}

/// Saves the pages that `fetch` sends, and reports the result.
fn create_with(
    folder: &Path,
    origin: Origin,
    fetch: impl FnOnce(&SyncSender<Result<Fetched, Exit>>) + Send,
) -> Result<(), Exit> {
    let stale = origin.stale;
    let new_folders: Vec<&Path> = folder.ancestors().take_while(|path| !path.exists()).collect();
    prepare_empty_folder(folder)?;
    let abandon = |exit| give_up(folder, &new_folders, stale, exit);
    let file = PageWriter::create(folder).map_err(|error| match error.kind() {
        // The files in the folder are those of another backup, and must stay.
        io::ErrorKind::AlreadyExists => cannot_write(folder, &error),
        _ => abandon(cannot_write(folder, &error)),
    })?;
    let manifest = save(folder, file, origin, fetch).map_err(abandon)?;

    let counts = manifest.counts;
    if folder == STDIO {
        // Standard output has the backup, so the result cannot go there.
        tell(&format!("wrote {} to standard output{}", counts.keys(), manifest.warning()));
        return Ok(());
    }

    let name = folder.to_string_lossy();
    let message = format!("saved {} in {name}{}", counts.keys(), manifest.warning());
    report_done(&json!({ "folder": name, "keys": counts.by_keyspace(), "stale": stale }), &message)
}

/// Removes what a failed backup has written, and adds to the error message whether anything is left. `new_folders`
/// are those that the command has created, innermost first.
fn give_up(folder: &Path, new_folders: &[&Path], stale: bool, mut exit: Exit) -> Exit {
    if exit.kind() == Kind::Unavailable && !stale {
        exit = exit.also("--stale saves what can be reached");
    }
    if folder == STDIO {
        return exit.also("the stream is incomplete, and cannot be restored");
    }

    match remove_backup_files(folder) {
        Ok(()) => {
            // A folder stays if another program has put something into it.
            drop(new_folders.iter().try_for_each(fs::remove_dir));
            exit.also("nothing was saved")
        }
        Err(_) => exit.into_kind(Kind::Partial).also(&format!(
            "the backup is incomplete; delete {} before you run the command again",
            folder.display()
        )),
    }
}

/// Creates the folder if necessary, and checks that it is empty.
fn prepare_empty_folder(folder: &Path) -> Result<(), Exit> {
    if folder == STDIO {
        let message = "a backup is not text; nothing was saved. Send it to a file with > FILE, or to a program";
        return if io::stdout().is_terminal() { Err(Exit::misuse(message)) } else { Ok(()) };
    }

    let entries = make_folder(folder).and_then(|()| fs::read_dir(folder));
    match entries.map_err(|error| cannot_write(folder, &error))?.next() {
        None => Ok(()),
        Some(_) => Err(Exit::misuse(format!(
            "{} is not empty; nothing was changed. Choose a new folder, or delete this one if it contains only an interrupted backup",
            folder.display()
        ))),
    }
}

/// Removes the files of a backup that has failed.
fn remove_backup_files(folder: &Path) -> io::Result<()> {
    [manifest::path_in(folder), manifest::checksum_path_in(folder), super::pages::path_in(folder)]
        .into_iter()
        .filter(|path| path.exists())
        .try_for_each(fs::remove_file)
}

/// Saves all pages, and then the manifest.
fn save(
    folder: &Path,
    file: PageWriter,
    mut origin: Origin,
    fetch: impl FnOnce(&SyncSender<Result<Fetched, Exit>>) + Send,
) -> Result<Manifest, Exit> {
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let failed = |error| cannot_write(folder, &error);
    let mut saving = Saving {
        folder,
        file,
        reader: Reader::default(),
        counts: Counts::default(),
        before_part: None,
        restarts: 0,
    };

    let bar = with_template(ProgressBar::no_length(), "{spinner} {human_pos} keys saved, {msg}");
    thread::scope(|scope| {
        let (sender, pages) = mpsc::sync_channel(PAGES_WAITING);
        scope.spawn(move || fetch(&sender));

        let mut bytes = 0;
        for fetched in pages {
            let Fetched { page, gap } = fetched?;
            // The first page describes the cluster, so a gap in it is only a caveat. A gap in a later page means that
            // keys are missing.
            let is_first_page = bytes == 0;
            let notes = if is_first_page { &mut origin.caveats } else { &mut origin.missing_parts };
            notes.extend(gap);

            saving.add(&page)?;
            bytes += page.len() as u64;
            bar.set_position(saving.counts.total());
            bar.set_message(HumanBytes(bytes).to_string());
        }
        Ok::<_, Exit>(())
    })?;

    let Saving { file, reader, counts, .. } = saving;
    let cluster = reader.finish().map_err(not_understood)?.cluster.to_string();
    file.finish(|bytes, sha256| Manifest {
        format: FORMAT,
        release: env!("CARGO_PKG_VERSION").into(),
        cluster,
        started_s: started.as_secs(),
        origin,
        counts,
        bytes,
        sha256,
    })
    .map_err(failed)
}

/// Requests the pages, until the last one, the first failure, or the end of the receiver.
fn fetch_pages(client: &Client, stale: bool, pages: &SyncSender<Result<Fetched, Exit>>) {
    let mut cursor = None;
    loop {
        let request =
            Request::get("/v1/backup").option("stale", stale.then_some(1)).option("cursor", cursor);
        let began = Instant::now();
        let response = match request_page(client, &request, stale) {
            Ok(response) => response,
            Err(error) => {
                // Sending fails only if the writing thread has stopped, and that thread reports its own error.
                let _ = pages.send(Err(error.into()));
                return;
            }
        };
        let took = began.elapsed();

        cursor = response.header(NEXT).map(str::to_owned);
        let gap = response.header(GAP).map(str::to_owned);
        let sent = pages.send(Ok(Fetched { page: response.body, gap }));
        let is_last_page = cursor.is_none();
        if sent.is_err() || is_last_page {
            return;
        }

        // Pausing for as long as the request took leaves the node half of its time for other clients.
        thread::sleep(took.min(PAUSE_MAX));
    }
}

/// Requests a page, with retries until the client's timeout. Unless the backup is stale, the first attempt is made
/// separately, so that the user can be told why the backup has to wait.
fn request_page(client: &Client, request: &Request, stale: bool) -> kv_client::Result<Response> {
    if !stale {
        match client.call(request) {
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                tell(&format!("the backup waits: {error}"))
            }
            result => return result,
        }
    }
    client.call_with_retries(request)
}

/// A backup while it is written.
///
/// The pages come in parts, such as one for each shard. If a replica fails while it sends a part, the part begins
/// again, and the pages of the earlier attempt are discarded.
struct Saving<'a> {
    folder: &'a Path,
    file: PageWriter,
    /// Decodes the pages, to check them and to count their keys.
    reader: Reader,
    counts: Counts,
    /// The state before the current part.
    before_part: Option<Checkpoint>,
    /// How often the current part has started over.
    restarts: u32,
}

/// A state to which [`Saving`] can return.
struct Checkpoint {
    end: WrittenSoFar,
    reader: Reader,
    counts: Counts,
}

impl Saving<'_> {
    /// Checks, counts and writes a page. If the page begins the current part again, the earlier attempt is discarded.
    fn add(&mut self, page: &[u8]) -> Result<(), Exit> {
        // Only a small page can be a beginning, so the others need not be decoded twice.
        if page.len() < BEGIN_PAGE_BYTES_BOUND
            && let Ok(Page::Begin(part)) = format::decode_borrowed(page)
        {
            match self.before_part.take() {
                // The part that was being read begins again.
                Some(checkpoint) if self.reader.part() == Some(part) => {
                    self.start_over(checkpoint)?
                }
                _ => self.restarts = 0,
            }
            self.before_part = Some(Checkpoint {
                end: self.file.end(),
                reader: self.reader.clone(),
                counts: self.counts,
            });
        }

        let items = self.reader.read(page).map_err(not_understood)?;
        self.counts.add(&items);
        self.file.add(page).map_err(|error| cannot_write(self.folder, &error))
    }

    /// Discards the pages of the current part.
    fn start_over(&mut self, checkpoint: Checkpoint) -> Result<(), Exit> {
        if self.restarts == RESTARTS_MAX {
            return Err(Exit::new(
                Kind::Unavailable,
                "the replicas of a shard keep failing while they send it",
            ));
        }

        self.file.return_to(checkpoint.end).map_err(|error| cannot_write(self.folder, &error))?;
        self.reader = checkpoint.reader;
        self.counts = checkpoint.counts;
        self.restarts += 1;
        Ok(())
    }
}

fn not_understood(error: kv_core::backup::Malformed) -> Exit {
    Exit::failed(format!(
        "the node's response cannot be read: {error}; use the same version of kv as the node"
    ))
}

fn cannot_write(folder: &Path, error: &io::Error) -> Exit {
    let advice = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "; free some space, or choose another disk"
        }
        io::ErrorKind::AlreadyExists => {
            "; name a new folder, or write one file with kv backup - > FILE"
        }
        _ => "",
    };
    let name = if folder == STDIO { Path::new("standard output") } else { folder };
    Exit::misuse(format!("{} cannot be written: {error}{advice}", name.display()))
}
