//! Descriptions of the entries in a node's store, for people who inspect its files.
//!
//! They are made to be read, not parsed: bytes that are not text are escaped, and long values are cut
//! short.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::causal;
use crate::eventual::{
    parse_clock_key, parse_object_key, parse_reservation, parse_reservation_key,
};
use crate::format;
use crate::model::causality::Version;
use crate::model::version::Object;
use crate::raft;
use crate::strong;

/// How many bytes of a value are shown.
const SHOWN_BYTES: usize = 64;

/// Describes a key of the store.
#[must_use]
pub fn describe_key(key: &[u8]) -> String {
    if let Some((partition, key)) = parse_object_key(key) {
        return format!("{} (partition {})", text(key), partition.0);
    }
    if let Some((partition, key)) = causal::stored::parse_key(key) {
        return format!("{} (causal partition {partition})", text(key));
    }
    if let Some(group) = raft::group_of_key(key) {
        return raft::describe_key(key).unwrap_or_else(|| format!("group {}", group.0));
    }
    if let Some(description) = strong::describe_key(key) {
        return description;
    }
    // For each partition, `eventual` stores a clock of the writes that the node has seen, and a *reservation*: how far
    // the node may have counted its own writes.
    if let Some(partition) = parse_clock_key(key) {
        return format!("clock (partition {})", partition.0);
    }
    match parse_reservation_key(key) {
        Some(partition) => format!("counters (partition {})", partition.0),
        None => text(key),
    }
}

/// Describes the last key of a range whose exclusive end is `end`.
///
/// No key lies between `cart` and `cart\0`, so a range that ends before `cart\0` has the last key `cart`. If the end
/// has no final zero byte, the last key is not known.
#[must_use]
pub fn describe_last_key(end: &[u8]) -> String {
    match end {
        [last @ .., 0] => describe_key(last),
        _ => format!("before {}", describe_key(end)),
    }
}

/// Describes the value of a key in the store.
#[must_use]
pub fn describe_value(key: &[u8], value: &[u8]) -> String {
    if parse_object_key(key).is_some()
        && let Ok(object) = format::decode::<Object>(value)
    {
        return describe_object(&object);
    }
    if causal::stored::parse_key(key).is_some()
        && let Ok(Version { value, .. }) = format::decode(value)
    {
        return value.as_deref().map_or_else(|| "deleted".into(), describe_bytes);
    }
    match strong::value_of(key, value) {
        Some(strong::ShownValue::Inline(value)) => return describe_bytes(value),
        Some(strong::ShownValue::Large(bytes)) => return format!("a large value of {bytes} bytes"),
        None => {}
    }
    if parse_reservation_key(key).is_some()
        && let Some((end, _)) = parse_reservation(value)
    {
        return format!("used up to {end}");
    }
    describe_bytes(value)
}

/// Describes the values of a key of `eventual`, each with the actor and the counter of its write.
fn describe_object(object: &Object) -> String {
    let siblings = object.siblings().map(|(dot, sibling)| {
        let value = sibling.value.as_deref().map_or_else(|| "deleted".into(), describe_bytes);
        format!("{value} [{}:{}]", dot.actor, dot.counter)
    });
    siblings.collect::<Vec<_>>().join(" and ")
}

fn describe_bytes(value: &[u8]) -> String {
    match value.get(..SHOWN_BYTES) {
        Some(start) if start.len() < value.len() => {
            format!("{}… ({} bytes)", text(start), value.len())
        }
        _ => text(value),
    }
}

fn text(bytes: &[u8]) -> String {
    if bytes.is_empty() { "\"\"".into() } else { crate::primitives::text::exact(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::object_key;
    use crate::model::id::{Incarnation, PartitionId};
    use crate::model::time::Stamp;
    use crate::model::version::{Context, Dot, Sibling};

    #[test]
    fn keys_are_described_with_their_partition() {
        let key = object_key(PartitionId(300), "grüße".as_bytes());
        assert_eq!(describe_key(&key), "grüße (partition 300)");
        assert_eq!(describe_last_key(&[&key[..], &[0]].concat()), "grüße (partition 300)");
        assert_eq!(describe_last_key(&key), "before grüße (partition 300)");
        assert_eq!(describe_key(b"l\x00\x07"), "counters (partition 7)");
        assert_eq!(describe_key(b"c\x00\x07"), "clock (partition 7)");
        assert_eq!(describe_key(b"m/layout"), "m/layout");
        assert_eq!(describe_key(b"a\xff\n"), "a\\xff\\n");
        assert_eq!(
            describe_value(
                b"l\x00\x07",
                &format::encode(&format::node::Reservation { end: 2_048, renewals: 0 })
            ),
            "used up to 2048"
        );
    }

    #[test]
    fn objects_are_described_by_their_values() {
        let key = object_key(PartitionId(1), b"k");
        let mut object = Object::default();
        for (counter, value) in [(1, Some("one".into())), (2, None)] {
            let dot = Dot { actor: Incarnation(5), counter };
            let sibling = Sibling { stamp: Stamp::default(), value, expires: None };
            object.write(&Context::default(), dot, sibling);
        }
        let description = describe_value(&key, &format::encode(&object));
        assert_eq!(description, "one [0000000000000005:1] and deleted [0000000000000005:2]");
        assert_eq!(describe_value(&key, b"\xff"), "\\xff", "not an object");
        let long = "x".repeat(SHOWN_BYTES + 1);
        assert_eq!(
            describe_value(b"m/any", long.as_bytes()),
            format!("{}… (65 bytes)", &long[..SHOWN_BYTES])
        );
    }
}
