//! Writes the files that users name.
//!
//! A command replaces only an empty file, or one of the *kind* that it writes, so a mistyped path destroys nothing. It
//! checks the path before it does anything else. The new content takes the place of the old in one step.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::{Exit, input, warn};

/// No command replaces a larger file.
const REPLACED_BYTES_MAX: u64 = 16 << 20;

/// The mode of a file that only its owner can use.
pub(crate) const PRIVATE: u32 = 0o600;

/// The mode of any other file, before the umask applies.
pub(crate) const PUBLIC: u32 = 0o666;

/// What a command writes to a file.
pub(crate) struct FileKind {
    /// What messages call the content, such as "a token".
    pub(crate) name: &'static str,
    /// [`PRIVATE`] or [`PUBLIC`].
    pub(crate) mode: u32,
    /// Whether a text is of this kind, and so may be replaced. The text has no blanks at its ends.
    pub(crate) may_replace: fn(&str) -> bool,
}

/// A path to which a command may write.
pub(crate) struct OutputFile {
    path: PathBuf,
    kind: &'static FileKind,
}

impl OutputFile {
    /// Checks that the path can be written without loss. This creates no file.
    pub(crate) fn check(path: &Path, kind: &'static FileKind) -> Result<Self, Exit> {
        let file = Self { path: path.to_owned(), kind };
        if !file.is_stream() {
            let trial = file.read().and_then(|_| {
                draft_beside(&file.target(), kind.mode).map_err(|error| file.unusable(&error))
            });
            trial.map_err(|exit| exit.also("nothing was changed").advise("Choose another file"))?;
        }
        Ok(file)
    }

    /// The present content, without blanks at its ends. Empty if there is no file. Fails if it is of another kind.
    pub(crate) fn read(&self) -> Result<String, Exit> {
        let text = match input::read_text_file(&self.path, REPLACED_BYTES_MAX) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            Err(error)
                if matches!(error.kind(), ErrorKind::FileTooLarge | ErrorKind::InvalidData) =>
            {
                return Err(self.of_another_kind());
            }
            Err(error) => return Err(self.unusable(&error)),
        };

        let text = text.trim();
        if text.is_empty() || (self.kind.may_replace)(text) {
            Ok(text.to_owned())
        } else {
            Err(self.of_another_kind())
        }
    }

    /// The content that a write would replace. A stream has none, and is not read.
    pub(crate) fn present(&self) -> Result<String, Exit> {
        if self.is_stream() { Ok(String::new()) } else { self.read() }
    }

    /// Replaces the content, and makes it durable.
    pub(crate) fn write(&self, content: &[u8]) -> Result<(), Exit> {
        let written = if self.is_stream() {
            self.append(content)
        } else {
            // Another program may have written the file since the check.
            self.read()?;
            replace(&self.target(), content, self.kind.mode)
        };
        written.map_err(|error| self.unusable(&error))
    }

    fn append(&self, content: &[u8]) -> io::Result<()> {
        let mut stream = File::options().append(true).open(&self.path)?;
        if self.kind.mode == PRIVATE {
            make_private(&stream)?;
        }
        stream.write_all(content)
    }

    /// Whether the path leads to something that has no content to lose, such as a pipe, a terminal or `/dev/null`.
    fn is_stream(&self) -> bool {
        let is_open_already =
            ["/dev/stdout", "/dev/stderr"].iter().any(|name| self.path == Path::new(name));
        let file_type = fs::metadata(&self.path).map(|metadata| metadata.file_type());
        is_open_already || file_type.is_ok_and(|found| found.is_fifo() || found.is_char_device())
    }

    /// The file to replace. A symbolic link stays a link, even if its target does not exist yet.
    fn target(&self) -> PathBuf {
        if let Ok(target) = fs::canonicalize(&self.path) {
            return target;
        }
        match fs::read_link(&self.path) {
            Ok(target) => folder_of(&self.path).join(target),
            Err(_) => self.path.clone(),
        }
    }

    fn of_another_kind(&self) -> Exit {
        let path = self.path.display();
        Exit::misuse(format!("{path} has content that {} must not replace", self.kind.name))
    }

    fn unusable(&self, error: &io::Error) -> Exit {
        let path = self.path.display();
        Exit::misuse(format!("{} cannot be written to {path}: {error}", self.kind.name))
    }
}

/// Puts a durable file in the place of whatever has this path. The caller must know that this loses nothing.
pub(crate) fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut draft = draft_beside(path, mode)?;
    draft.write_all(content)?;
    draft.as_file().sync_all()?;
    draft.persist(path)?;
    Ok(())
}

/// A new file that can be renamed to this path. It is removed if that does not happen.
pub(crate) fn draft_beside(path: &Path, mode: u32) -> io::Result<NamedTempFile> {
    let draft = tempfile::Builder::new()
        .prefix(".kv-")
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(folder_of(path));
    // The library's message names the draft, which means nothing to the user.
    draft.map_err(|error| error.kind().into())
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

/// If standard output goes to a file, lets only its owner read it. Call this before printing a secret, because a
/// shell creates files that everybody may read.
pub(crate) fn make_output_private() {
    let output = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    if let Err(error) = output.and_then(|output| make_private(&output)) {
        warn(&format!("other users may be able to read the output file: {error}"));
    }
}

fn make_private(file: &File) -> io::Result<()> {
    let metadata = file.metadata()?;
    let is_shared = metadata.permissions().mode() & 0o077 != 0;
    if metadata.is_file() && is_shared {
        file.set_permissions(Permissions::from_mode(PRIVATE))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const NUMBER: FileKind = FileKind {
        name: "a number",
        mode: PRIVATE,
        may_replace: |text| text.parse::<u8>().is_ok(),
    };

    #[test]
    fn only_an_empty_file_or_one_of_the_same_kind_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        for (before, is_replaced) in
            [(&b""[..], true), (b"\xef\xbb\xbf7\r\n", true), (b"7 notes", false), (b"\xff", false)]
        {
            fs::write(&path, before).unwrap();
            let written = OutputFile::check(&path, &NUMBER).and_then(|file| file.write(b"8"));

            assert_eq!(written.is_ok(), is_replaced, "{before:?}");
            assert_eq!(fs::read(&path).unwrap(), if is_replaced { b"8" } else { before });
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        }
        assert!(OutputFile::check(folder.path(), &NUMBER).is_err());
        assert!(OutputFile::check(&folder.path().join("absent/file"), &NUMBER).is_err());
    }

    #[test]
    fn content_that_appears_after_the_check_stays() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let file = OutputFile::check(&path, &NUMBER).unwrap();
        assert!(!path.exists());

        fs::write(&path, "notes").unwrap();
        assert!(file.write(b"8").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"notes");
    }

    #[test]
    fn a_link_stays_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("link");
        symlink("target", &link).unwrap();
        for content in ["1", "2"] {
            OutputFile::check(&link, &NUMBER).unwrap().write(content.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(folder.path().join("target")).unwrap(), content);
        }
        assert!(link.is_symlink());
        assert_eq!(link.metadata().unwrap().permissions().mode() & 0o777, PRIVATE);
    }
}
