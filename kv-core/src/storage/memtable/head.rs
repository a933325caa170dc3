//! The beginning of a key in a form that is quick to compare, so that a search of the memtable rarely reads whole keys.

/// The first [`HEAD_BYTES`] bytes of a key, padded with zeros, followed by one byte with the length of the key.
///
/// The length tells `a` from `a\0`, which are equal after padding. All keys that do not fit get the length
/// [`HEAD_BYTES`] + 1, so that only the rest of these keys decides their order. Different heads sort like their keys.
/// Equal heads mean equal keys only if they are *complete*: if they contain the whole key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Head([u64; 3]);

/// Keys of up to this many bytes fit into a head completely. Related keys share a prefix, so a shorter head
/// would rarely distinguish them.
const HEAD_BYTES: usize = 23;

impl Head {
    pub(super) fn of(key: &[u8]) -> Self {
        let mut head = [0; HEAD_BYTES + 1];
        let length = key.len().min(HEAD_BYTES);
        head[..length].copy_from_slice(&key[..length]);
        head[HEAD_BYTES] = key.len().min(HEAD_BYTES + 1) as u8;

        // Big-endian numbers sort like their bytes, so three comparisons of numbers replace 24 of bytes.
        let number = |at: usize| {
            let bytes = head[at..].first_chunk().copied();
            u64::from_be_bytes(bytes.unwrap_or_default())
        };
        Self([number(0), number(8), number(16)])
    }

    /// Whether the head contains the whole key.
    pub(super) fn is_complete(&self) -> bool {
        // The lowest byte of the last number is the length.
        let key_length = self.0[2] as u8;
        key_length <= HEAD_BYTES as u8
    }
}
