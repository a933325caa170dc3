//! The memory of a memtable: chunks that are only appended to, and freed all at once.
//!
//! A version is encoded as follows, in little endian, and is never split across chunks:
//!
//! ```text
//! serial number u64 | key length u32 | value length + 1, or 0 for a removal, u32 | key | value
//! ```
//!
//! A shared value stays where it is. In its place, the version has its number as a u32, and `u32::MAX` as its length.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Version;

#[derive(Clone, Default)]
pub(super) struct Arena {
    chunks: Vec<Arc<Vec<u8>>>,
    shared: Vec<Bytes>,
    bytes: u64,
}

/// The position of a version.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    chunk: u32,
    offset: u32,
}

/// The capacity of a chunk in bytes. A version that is larger gets its own chunk.
const CHUNK: usize = 64 * 1_024;

const HEAD: usize = 16;

const SHARED: u32 = u32::MAX;

impl Arena {
    /// The total bytes of keys and values.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add(&mut self, key: &[u8], serial: u64, value: Option<&[u8]>) -> Place {
        let bytes = value.unwrap_or_default();
        self.bytes += (key.len() + bytes.len()) as u64;
        self.append(key, serial, value.map_or(0, |value| value.len() as u32 + 1), bytes)
    }

    pub(super) fn add_shared(&mut self, key: &[u8], serial: u64, value: Bytes) -> Place {
        let number = self.shared.len() as u32;
        self.bytes += (key.len() + value.len()) as u64;
        self.shared.push(value);
        self.append(key, serial, SHARED, &number.to_le_bytes())
    }

    fn append(&mut self, key: &[u8], serial: u64, value_length: u32, value: &[u8]) -> Place {
        let size = HEAD + key.len() + value.len();
        if self.chunks.last().is_none_or(|chunk| CHUNK < chunk.len() + size) {
            self.chunks.push(Arc::new(Vec::with_capacity(size.max(CHUNK))));
        }
        let number = self.chunks.len() - 1;
        let chunk = Arc::make_mut(&mut self.chunks[number]);
        // A memtable has far fewer than 2^32 chunks, and a version far fewer than 2^32 bytes.
        let place = Place { chunk: number as u32, offset: chunk.len() as u32 };
        let mut head = [0; HEAD];
        head[..8].copy_from_slice(&serial.to_le_bytes());
        head[8..12].copy_from_slice(&(key.len() as u32).to_le_bytes());
        head[12..].copy_from_slice(&value_length.to_le_bytes());
        chunk.extend_from_slice(&head);
        chunk.extend_from_slice(key);
        chunk.extend_from_slice(value);
        place
    }

    pub(super) fn get(&self, place: Place) -> Version<'_> {
        let bytes = self.from(place);
        let (key, serial) = key(bytes);
        let value = match number(bytes, 12) {
            0 => None,
            SHARED => self.shared(place).map(|value| &value[..]),
            length => Some(&bytes[HEAD + key.len()..][..length as usize - 1]),
        };
        Version { key, serial, value }
    }

    /// The value of a version, if it is shared.
    pub(super) fn shared(&self, place: Place) -> Option<&Bytes> {
        let bytes = self.from(place);
        let at = HEAD + number(bytes, 8) as usize;
        (number(bytes, 12) == SHARED).then(|| &self.shared[number(bytes, at) as usize])
    }

    /// The key and the serial number of a version.
    pub(super) fn key(&self, place: Place) -> (&[u8], u64) {
        key(self.from(place))
    }

    fn from(&self, place: Place) -> &[u8] {
        &self.chunks[place.chunk as usize][place.offset as usize..]
    }
}

fn key(bytes: &[u8]) -> (&[u8], u64) {
    let serial = u64::from(number(bytes, 0)) | u64::from(number(bytes, 4)) << 32;
    (&bytes[HEAD..][..number(bytes, 8) as usize], serial)
}

fn number(bytes: &[u8], at: usize) -> u32 {
    bytes[at..].first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes))
}
