//! The file with the cluster's secrets: how it is created, who may read it, and which of its lines are secrets.
//!
//! The file has one secret per line. Operators edit it, so it may also have empty lines, and comments that begin with
//! `#`. Any other text is refused, because whoever guesses a line that counts as a secret controls the cluster.
//!
//! The file with the administrator's password is read here too, under the same rules for its permissions.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustix::process::{getegid, geteuid};

use crate::server::auth::{Password, new_key};
use crate::text;

/// The shortest secret, in characters: 32 hexadecimal digits are 128 bits.
const CHARACTERS_MIN: usize = 32;

/// The fewest different characters in a secret. Of the shortest random ones, one in a billion has fewer.
const DIFFERENT_CHARACTERS_MIN: usize = 7;

/// The most secrets in a file. Replacing one takes two.
const SECRETS_MAX: usize = 16;

/// The permission bits that a private file must not have: its group may only read it, and others may do nothing.
const FORBIDDEN_MODE: u32 = 0o037;

/// The permissions of a new secret file.
const OWNER_ONLY_MODE: u32 = 0o600;

/// Reads the secrets in a file, in their order.
pub(crate) fn read_secrets(path: &Path) -> Result<Vec<String>, String> {
    let text = read_checked(path, "secret", text::read_lossy)?;
    parse_secrets(&text).map_err(|problem| format!("the secret file {} {problem}", path.display()))
}

/// Reads a file that has a password as its only line.
pub(crate) fn read_password(path: &Path) -> Result<Password, String> {
    let text = read_checked(path, "password", text::read)?;
    let mut lines = text.lines();
    let first = lines.next().unwrap_or_default();

    // A password may begin with `#`, so nothing tells it from a comment above the real one.
    if lines.any(|line| !line.trim().is_empty()) {
        return Err(format!(
            "the password file {} has several lines; keep only the password, in the first line",
            path.display()
        ));
    }
    Password::new(first.into())
        .map_err(|problem| format!("{} cannot be used: {problem}", path.display()))
}

/// Reads a file with `read`; `what` is the word for it in errors. The file is refused if anybody but its owner may
/// change it, or anybody outside its group may read it.
fn read_checked(
    path: &Path,
    what: &str,
    read: fn(&Path) -> io::Result<String>,
) -> Result<String, String> {
    let name = path.display();
    let failed = |error: io::Error| {
        let hint = hint_for_unreadable(path, what, error.kind());
        format!("cannot read the {what} file {name}: {error}{hint}")
    };

    let found = fs::metadata(path).map_err(failed)?;
    if !found.is_file() {
        return Err(format!("the {what} file {name} is not a regular file"));
    }
    if found.permissions().mode() & FORBIDDEN_MODE != 0 {
        return Err(format!(
            "other users of this machine can access the {what} file {name}; run chmod 600 {name}, or chmod 640 if kv reads it through its group"
        ));
    }
    read(path).map_err(failed)
}

/// What to do about a private file that cannot be read, as the end of a message. It may be empty.
fn hint_for_unreadable(path: &Path, what: &str, error: ErrorKind) -> String {
    match (error, fs::metadata(path)) {
        (ErrorKind::NotFound, _) if what == "secret" => {
            "; create one with kv secret FILE, and copy it to all machines in the cluster".into()
        }
        (ErrorKind::PermissionDenied, Ok(file)) => {
            let name = path.display();
            let user = geteuid().as_raw();
            let group = getegid().as_raw();
            format!(
                "; it belongs to user {}, but kv runs as user {user}. Run chgrp {group} {name} and chmod 640 {name}",
                file.uid()
            )
        }
        _ => String::new(),
    }
}

/// Parses the secrets in a text. The error says what is wrong, but never quotes the text.
fn parse_secrets(text: &str) -> Result<Vec<String>, String> {
    let mut secrets = Vec::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        check_secret(line).map_err(|problem| format!("has, in line {}, {problem}", index + 1))?;
        secrets.push(line.to_owned());
    }

    if secrets.is_empty() {
        return Err(
            "is empty, or has only comments; remove it, and create a new one with kv secret FILE"
                .into(),
        );
    }
    if secrets.len() > SECRETS_MAX {
        return Err(format!("has more than {SECRETS_MAX} secrets; remove old ones"));
    }
    Ok(secrets)
}

/// Checks that a line looks like random bytes in hexadecimal or in base64.
fn check_secret(line: &str) -> Result<(), String> {
    let digits = line.trim_end_matches('=');
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte);
    if !digits.bytes().all(is_digit) {
        return Err("text that is no secret; a secret is hexadecimal or base64, as kv secret creates it, and a comment is a line that begins with #".into());
    }

    if line.len() < CHARACTERS_MIN {
        return Err(format!(
            "a secret that can be guessed: it is shorter than {CHARACTERS_MIN} characters; create a better one with kv secret"
        ));
    }

    // This catches a row of dashes, and a placeholder such as `PUT_THE_SECRET_OF_THE_CLUSTER_HERE`.
    let has = |kind: fn(&u8) -> bool| digits.as_bytes().iter().any(kind);
    let has_both_cases = has(u8::is_ascii_lowercase) && has(u8::is_ascii_uppercase);
    let is_mixed = has(u8::is_ascii_digit) || has_both_cases;
    let different: BTreeSet<u8> = digits.bytes().collect();
    if !is_mixed || different.len() < DIFFERENT_CHARACTERS_MIN {
        return Err(
            "a secret that can be guessed: it is not random; create a better one with kv secret"
                .into(),
        );
    }
    Ok(())
}

/// A new secret, as a line of text.
pub(crate) fn new_secret() -> Result<String, String> {
    Ok(URL_SAFE_NO_PAD.encode(new_key()?.0) + "\n")
}

/// Writes a new secret to a file that only its owner can read, and returns true. If the file exists, only checks it.
pub(crate) fn create(path: &Path) -> Result<bool, String> {
    let secret = new_secret()?;

    // Several processes may try this at once. Each writes a complete draft, and then links it to the real name. Unlike
    // a rename, a link fails if that name exists, so the first process wins, and nobody sees half a file.
    let draft = path.with_extension(format!("new-{}", std::process::id()));
    let written = write_private(&draft, &secret).and_then(|()| fs::hard_link(&draft, path));
    // If the draft remains, it contains a secret that is not in use.
    drop(fs::remove_file(&draft));

    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            Err(format!("cannot write the secret file {}: {error}", path.display()))
        }
        // The advice for a faulty secret file would make the user change or remove this one.
        Err(_) if is_unrelated(path) => Err(format!(
            "{} exists, but contains no secret; nothing was changed. Name a file that does not exist yet",
            path.display()
        )),
        Err(_) => read_secrets(path).map(|_| false),
    }
}

/// Whether a path is known to have no secret in any line.
fn is_unrelated(path: &Path) -> bool {
    if !path.is_file() {
        return true;
    }
    match text::read_lossy(path) {
        Ok(text) => text.lines().all(|line| check_secret(line.trim()).is_err()),
        Err(error) => error.kind() == ErrorKind::FileTooLarge,
    }
}

/// Durably writes a file that only its owner can read.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(OWNER_ONLY_MODE)
        .open(path)?;
    // `mode` applies only if the file is new.
    file.set_permissions(Permissions::from_mode(OWNER_ONLY_MODE))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;
    use kv_core::primitives::rng::Rng;

    use super::*;

    const SECRET: &str = "q7Zp0c-Vh2LxT9_bRw4KfYs8NdE1uGm6JaXo3iHt5Cy";

    fn private_file(bytes: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        file
    }

    #[test]
    fn comments_marks_and_line_ends_are_no_part_of_a_secret() {
        let comment = "# the secret of the cluster, the same on all machines";
        for text in [
            format!("{comment}\n{SECRET}\n").into_bytes(),
            format!("\n  {comment}\r\n {SECRET} \r\n#{SECRET}").into_bytes(),
            format!("\u{feff}{SECRET}").into_bytes(),
            format!("\u{feff}{comment}\n\u{feff}{SECRET}\n").into_bytes(),
            format!("\u{feff}{SECRET}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            [b"# f\xfcr alle\n", SECRET.as_bytes()].concat(),
        ] {
            assert_eq!(read_secrets(private_file(&text).path()).unwrap(), [SECRET], "{text:?}");
        }
        assert!(parse_secrets(comment).unwrap_err().contains("only comments"));
    }

    #[test]
    fn other_text_is_refused_with_its_line_but_never_quoted() {
        for line in [
            "// the secret of the cluster, the same on all machines",
            "the secret of the cluster, the same on all machines",
            &format!("{SECRET} # since May"),
            &format!("KV_SECRET={SECRET}"),
            &format!("\"{SECRET}\""),
            "${THE_SECRET_OF_CLUSTER_1_FROM_THE_VAULT}",
            "PUT_THE_SECRET_OF_THE_CLUSTER_HERE",
            "-----BEGIN OPENSSH PRIVATE KEY-----",
            &"-".repeat(40),
            &"=".repeat(40),
            &"01".repeat(20),
            "hunter2",
        ] {
            let error = parse_secrets(&format!("{SECRET}\n\n{line}\n")).unwrap_err();
            assert!(error.contains("in line 3"), "{line}: {error}");
            assert!(!error.contains(line) && !error.contains(SECRET), "{error}");
        }
    }

    #[test]
    fn random_bytes_are_a_secret_in_every_usual_form() {
        let mut rng = Rng::new(13);
        for _ in 0..10_000 {
            let bytes: Vec<u8> = (0..24 + rng.below(40)).map(|_| rng.below(256) as u8).collect();
            let digits: Vec<String> =
                bytes[..16].iter().map(|byte| format!("{byte:02x}")).collect();
            let hexadecimal = digits.concat();
            for secret in [
                STANDARD.encode(&bytes),
                URL_SAFE_NO_PAD.encode(&bytes),
                hexadecimal.to_uppercase(),
                hexadecimal,
            ] {
                assert_eq!(check_secret(&secret), Ok(()), "{secret}");
            }
        }
    }

    #[test]
    fn a_secret_file_must_exist_be_private_and_have_few_secrets() {
        assert!(parse_secrets(&format!("# old\n{SECRET}\n").repeat(16)).is_ok());
        assert!(
            parse_secrets(&format!("{SECRET}\n").repeat(17)).unwrap_err().contains("more than")
        );

        let file = private_file(SECRET);
        let path = file.path().to_owned();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        assert!(read_secrets(&path).unwrap_err().contains("chmod 600"));
        drop(file);
        assert!(read_secrets(&path).unwrap_err().contains("kv secret"));
    }

    #[test]
    fn a_password_file_has_one_line() {
        let problem = |text: &str| read_password(private_file(text).path()).err();
        assert_eq!(problem("#correct horse\r\n\r\n"), None);
        assert!(problem("# of the user admin\ncorrect horse\n").unwrap().contains("several lines"));
        assert!(problem("\u{feff}1234567\n").unwrap().contains("8 to"));
    }

    #[test]
    fn a_secret_file_is_created_once_and_readable_only_by_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        assert_eq!(create(&path), Ok(true));
        let first = fs::read_to_string(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(create(&path), Ok(false));
        assert_eq!(fs::read_to_string(&path).unwrap(), first);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "the draft is removed");
        assert_eq!(read_secrets(&path).unwrap().len(), 1);
        assert_ne!(new_secret().unwrap(), first);
    }
}
