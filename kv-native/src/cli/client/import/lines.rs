//! Reads the input of `kv import`, with one record of JSON in each line.
//!
//! A line is refused if it is in doubt, or if its keyspace could store only a part of it.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::Path;

use indicatif::HumanBytes;
use kv_client::Record;
use kv_core::model::request::{KEY_BYTES, SIBLINGS_BYTES_MAX};
use kv_core::model::settings::Setting;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::api::http::query::decoded;
use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Strong};
use crate::cli::client::args::{ImportArgs, KeyForm};
use crate::cli::client::command_client::CommandClient;
use crate::cli::client::present_keys::Incoming;
use crate::cli::client::record::{KeyOrigin, Parsed, parse, printed};
use crate::cli::client::settings::current_values;
use crate::cli::{Exit, input, tell};

/// The longest line, with room for the largest value if JSON escapes each of its bytes.
const LINE_BYTES_MAX: u64 = 400 << 20;

/// A longer line is read further only if this much of it is the beginning of JSON.
const TRIAL_BYTES: u64 = 1 << 20;

/// The input, and the position in it.
pub(super) struct Lines<'a> {
    args: &'a ImportArgs,
    /// What messages call the input.
    name: String,
    reader: BufReader<File>,
    /// Where the input begins, if it is a file.
    start: Option<u64>,
    /// The latest line, and its number.
    line: Vec<u8>,
    number: u64,
    /// The settings of the cluster, once the first record has needed them.
    settings: Option<Value>,
    /// Whether some line has shown that the input is not from the HTTP API.
    is_export: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn open(args: &'a ImportArgs) -> Result<Self, Exit> {
        let is_stdin = args.file == Path::new("-");
        let name = if is_stdin { "standard input".into() } else { args.file.display().to_string() };
        let opened = if is_stdin {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            File::open(&args.file)
        };
        let mut file = opened.map_err(|error| unreadable(&name, &error))?;

        if file.is_terminal() {
            tell("reading records from the terminal, one per line; end them with Ctrl-D");
        }
        let is_file = file.metadata().is_ok_and(|metadata| metadata.is_file());
        Ok(Self {
            args,
            name,
            start: if is_file { file.stream_position().ok() } else { None },
            reader: BufReader::new(file),
            line: Vec::new(),
            number: 0,
            settings: None,
            is_export: false,
        })
    }

    pub(super) fn can_rewind(&self) -> bool {
        self.start.is_some()
    }

    /// Returns to the first line of a file.
    pub(super) fn rewind(&mut self) -> Result<(), Exit> {
        let start = self.start.expect("only a file is rewound");
        self.return_to(start, 0)
    }

    /// Returns to a position in a file, which is the end of the line with this number.
    fn return_to(&mut self, position: u64, number: u64) -> Result<(), Exit> {
        self.number = number;
        let moved = self.reader.seek(SeekFrom::Start(position));
        moved.map(drop).map_err(|error| unreadable(&self.name, &error))
    }

    /// The next record, or `None` at the end. The client is asked for the limits of the cluster.
    pub(super) fn next(&mut self, client: &CommandClient) -> Result<Option<Incoming>, Exit> {
        loop {
            if !self.read_line()? {
                return Ok(None);
            }
            if !self.json().is_empty() {
                break;
            }
        }

        let Parsed { mut record, keyspace, key_origin } =
            parse(self.json()).map_err(|reason| self.refusal(&reason))?;
        let keyspace = self.args.keyspace.or(keyspace).unwrap_or(self.args.default_keyspace);
        self.settle_key(&mut record, key_origin)?;

        check_fits(keyspace, &record).map_err(|reason| self.refusal(reason))?;
        let settings = self.settings(client)?;
        check_limits(keyspace, &record, settings).map_err(|reason| self.refusal(&reason))?;
        Ok(Some(Incoming { keyspace, record, line: Some(self.number) }))
    }

    /// Reads the next line, and returns whether there was one.
    fn read_line(&mut self) -> Result<bool, Exit> {
        self.line.clear();
        self.number += 1;

        if self.read_up_to(TRIAL_BYTES)? || !begins_json(self.json()) {
            return Ok(!self.line.is_empty());
        }
        if self.read_up_to(LINE_BYTES_MAX - TRIAL_BYTES)? {
            return Ok(true);
        }
        Err(self.refusal(&format!("it has more than {}", HumanBytes(LINE_BYTES_MAX))))
    }

    /// Reads more of the line, and returns whether it has ended.
    fn read_up_to(&mut self, bytes: u64) -> Result<bool, Exit> {
        let read = self.reader.by_ref().take(bytes).read_until(b'\n', &mut self.line);
        let length = read.map_err(|error| unreadable(&self.name, &error))?;
        Ok((length as u64) < bytes || self.line.ends_with(b"\n"))
    }

    fn json(&self) -> &[u8] {
        input::without_mark(&self.line).trim_ascii_end()
    }

    /// Decodes a key if the user says that it is percent-encoded, and refuses one that may be.
    fn settle_key(&mut self, record: &mut Record, origin: KeyOrigin) -> Result<(), Exit> {
        self.is_export |= origin.rules_out_http();

        let is_in_doubt = match (self.args.keys, origin) {
            (_, KeyOrigin::Base64)
            | (Some(KeyForm::Literal), _)
            | (None, KeyOrigin::Export | KeyOrigin::Plain) => false,
            (Some(KeyForm::PercentEncoded), _) => {
                let key = str::from_utf8(&record.key).ok().and_then(decoded);
                record.key =
                    key.ok_or_else(|| self.refusal("its key is not percent-encoded"))?.into();
                false
            }
            (None, KeyOrigin::Http) => true,
            (None, KeyOrigin::EarlierExportOrHttp) => !self.proves_to_be_export()?,
        };

        if is_in_doubt {
            return Err(self.refusal(&format!(
                "the key {} may be encoded: the HTTP API percent-encodes keys, but kv export does not. Choose with --keys percent-encoded or --keys literal",
                printed(&record.key)
            )));
        }
        Ok(())
    }

    /// Whether another line shows that the input is not from the HTTP API. In a file, the later lines count too.
    fn proves_to_be_export(&mut self) -> Result<bool, Exit> {
        if self.is_export || !self.can_rewind() {
            return Ok(self.is_export);
        }

        let position =
            self.reader.stream_position().map_err(|error| unreadable(&self.name, &error))?;
        let number = self.number;
        while !self.is_export && self.read_line()? {
            self.is_export = parse(self.json()).is_ok_and(|line| line.key_origin.rules_out_http());
        }
        self.return_to(position, number)?;
        Ok(self.is_export)
    }

    /// The settings of the cluster. Null for a user who may not read them, whose records only the node checks.
    fn settings(&mut self, client: &CommandClient) -> Result<&Value, Exit> {
        let settings = match self.settings.take() {
            Some(settings) => settings,
            None => match current_values(client) {
                Ok(settings) => settings,
                Err(error) if error.code() == "permission_denied" => Value::Null,
                Err(error) => return Err(error.into()),
            },
        };
        Ok(self.settings.insert(settings))
    }

    fn refusal(&self, reason: &str) -> Exit {
        Exit::misuse(format!("line {} of {} cannot be imported: {reason}", self.number, self.name))
            .with("line", self.number)
    }
}

fn unreadable(name: &str, error: &io::Error) -> Exit {
    Exit::misuse(format!("{name} cannot be read: {error}"))
}

/// Whether more text could make this JSON, or it is JSON already.
fn begins_json(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).err().is_none_or(|error| error.is_eof())
}

/// Refuses a record of which the keyspace would lose a part.
fn check_fits(keyspace: KeyspaceName, record: &Record) -> Result<(), &'static str> {
    match keyspace {
        Causal | Strong if record.values.len() > 1 || record.concurrent_delete => {
            Err("it has concurrent writes, which only the eventual keyspace keeps; merge them")
        }
        Causal if record.lifetimes.iter().any(Option::is_some) => {
            Err("it has ttl_ms, but the causal keyspace has no lifetimes")
        }
        _ => Ok(()),
    }
}

/// Refuses a record that the cluster would not accept whole. The owners of a key may merge more siblings than a client
/// can write, so even an export can have such a record.
fn check_limits(keyspace: KeyspaceName, record: &Record, settings: &Value) -> Result<(), String> {
    let require = |name: &str, needed: usize| match settings[name].as_u64() {
        Some(limit) if limit < needed as u64 => {
            Err(format!("it needs the setting {name} to be at least {needed}, but that is {limit}"))
        }
        _ => Ok(()),
    };

    let key_bytes = record.key.len();
    if key_bytes == 0 {
        return Err("its key is empty".into());
    }
    if keyspace != Strong && !KEY_BYTES.contains(&key_bytes) {
        return Err(format!("its key has more than {} bytes", KEY_BYTES.end()));
    }
    // A key may be deleted even if the limit has been lowered since it was written.
    if keyspace == Strong && record.exists() {
        require("key_bytes_max", key_bytes)?;
    }

    let sizes = record.values.iter().map(|value| value.len());
    require("value_bytes_max", sizes.clone().max().unwrap_or_default())?;

    let count = record.values.len() + usize::from(record.concurrent_delete);
    if count < 2 {
        return Ok(());
    }
    if sizes.sum::<usize>() > SIBLINGS_BYTES_MAX {
        let limit = HumanBytes(SIBLINGS_BYTES_MAX as u64);
        return Err(format!("its siblings have more than {limit} together; merge them"));
    }
    if Setting::SiblingsMax.check(count as u64).is_err() {
        return Err(format!("no key can have {count} siblings; merge them"));
    }
    require("siblings_max", count)
}
