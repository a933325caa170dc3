//! A wrapper around a disk that records its answers for the journal.

use alloc::vec::Vec;
use core::cell::RefCell;

use kv_core::codec;
use kv_core::hash;
use kv_core::model::id::FileId;
use kv_core::storage::disk::{Disk, DiskError};

use super::{Answer, Notes, Recorder};

/// A disk that is lent to a node for one step. If there is a recorder, it records every answer.
pub struct RecordingDisk<'a> {
    disk: &'a mut dyn Disk,
    notes: Option<&'a RefCell<Notes>>,
}

impl<'a> RecordingDisk<'a> {
    /// Wraps a disk, with an optional recorder.
    pub fn new(disk: &'a mut dyn Disk, recorder: Option<&'a Recorder>) -> Self {
        let recorder = recorder.filter(|recorder| !recorder.full);
        Self { disk, notes: recorder.map(|recorder| &recorder.notes) }
    }

    fn record<T>(
        &self,
        call: Call<'_>,
        answer: Result<T, DiskError>,
        recorded: impl FnOnce(&T) -> Answer,
    ) -> Result<T, DiskError> {
        if let Some(notes) = self.notes {
            let failed = |error: &DiskError| Answer::Failed(error.clone());
            let mut notes = notes.borrow_mut();
            notes.answers.push(answer.as_ref().map_or_else(failed, recorded));
            call.encode(&mut notes.effects);
        }
        answer
    }
}

/// A call to a disk, in the form that is hashed: method, file, offset, length, and the written bytes.
pub(super) struct Call<'a> {
    pub(super) method: u8,
    pub(super) file: FileId,
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) bytes: &'a [u8],
}

impl Call<'_> {
    pub(super) fn of(method: u8, file: FileId, offset: u64, length: u64) -> Self {
        Self { method, file, offset, length, bytes: &[] }
    }

    /// Appends the call to the bytes that are hashed.
    pub(super) fn encode(&self, effects: &mut Vec<u8>) {
        let written = hash::of(self.bytes);
        codec::encode_onto(&(self.method, self.file, self.offset, self.length, written), effects);
    }
}

pub(super) const CREATE: u8 = 1;
pub(super) const APPEND: u8 = 2;
pub(super) const WRITE: u8 = 3;
pub(super) const READ: u8 = 4;
pub(super) const LEN: u8 = 5;
pub(super) const TRUNCATE: u8 = 6;
pub(super) const REMOVE: u8 = 7;
pub(super) const LIST: u8 = 8;
pub(super) const IS_CACHED: u8 = 9;

impl Disk for RecordingDisk<'_> {
    fn create(&mut self, file: FileId, room: u64) -> Result<(), DiskError> {
        let answer = self.disk.create(file, room);
        self.record(Call::of(CREATE, file, 0, room), answer, |()| Answer::Done)
    }

    fn append(&mut self, file: FileId, bytes: &[u8]) -> Result<(), DiskError> {
        let answer = self.disk.append(file, bytes);
        let call = Call { bytes, ..Call::of(APPEND, file, 0, bytes.len() as u64) };
        self.record(call, answer, |()| Answer::Done)
    }

    fn write_at(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let answer = self.disk.write_at(file, offset, bytes);
        let call = Call { bytes, ..Call::of(WRITE, file, offset, bytes.len() as u64) };
        self.record(call, answer, |()| Answer::Done)
    }

    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        let answer = self.disk.read_at(file, offset, length);
        self.record(Call::of(READ, file, offset, length), answer, |bytes: &Vec<u8>| {
            Answer::Bytes(bytes.clone())
        })
    }

    fn is_cached(&self, file: FileId, offset: u64, length: u64) -> bool {
        let answer = Ok(self.disk.is_cached(file, offset, length));
        self.record(Call::of(IS_CACHED, file, offset, length), answer, |it| Answer::Cached(*it))
            == Ok(true)
    }

    fn check_device(&self) {
        self.disk.check_device();
    }

    fn len(&self, file: FileId) -> Result<u64, DiskError> {
        let answer = self.disk.len(file);
        self.record(Call::of(LEN, file, 0, 0), answer, |length| Answer::Length(*length))
    }

    fn truncate(&mut self, file: FileId, length: u64) -> Result<(), DiskError> {
        let answer = self.disk.truncate(file, length);
        self.record(Call::of(TRUNCATE, file, 0, length), answer, |()| Answer::Done)
    }

    fn remove(&mut self, file: FileId) -> Result<(), DiskError> {
        let answer = self.disk.remove(file);
        self.record(Call::of(REMOVE, file, 0, 0), answer, |()| Answer::Done)
    }

    fn list(&self) -> Result<Vec<FileId>, DiskError> {
        let answer = self.disk.list();
        self.record(Call::of(LIST, FileId(0), 0, 0), answer, |files: &Vec<FileId>| {
            Answer::Files(files.clone())
        })
    }
}
