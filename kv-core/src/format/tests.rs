//! Pins every type that is stored or sent. Two files in `tests/formats/` say what each cluster version has added:
//! `N.shapes` has a line for each struct and variant, and `N.bytes` has encoded samples that contain all of them.
//!
//! A line never changes or disappears, except for a name that only the code uses. `UPDATE=1` writes the files of the
//! newest version, which is allowed only until that version is released.

extern crate std;

mod tracer;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::{env, fs};

use serde::{Deserialize, Serialize};

use self::tracer::Tracer;
use super::{Record, strong};
use crate::model::message::{Envelope, Hello};
use crate::model::release::ClusterVersion;
use crate::primitives::codec;

const NEWEST: u16 = ClusterVersion::NEWEST.0;

#[test]
fn released_formats_never_change() {
    let mut listing = Listing::default();
    super::list_records(&mut listing);
    listing.trace::<Hello>();
    listing.trace::<Envelope>();

    let mut shapes: BTreeSet<String> = listing.samples.keys().cloned().collect();
    for version in 1..NEWEST {
        for line in read(version, "shapes") {
            assert!(
                shapes.remove(&line),
                "cluster version {version} needs this, but it has changed:\n{line}"
            );
        }
    }
    if env::var_os("UPDATE").is_some() {
        write("shapes", &shapes);
        write("bytes", &shapes.iter().filter_map(|shape| listing.samples[shape].clone()).collect());
    }
    let pinned = read(NEWEST, "shapes");
    let changed: Vec<_> = shapes.symmetric_difference(&pinned).collect();
    assert!(changed.is_empty(), "a format has changed; see kv-core/src/format.rs: {changed:#?}");

    for line in (1..=NEWEST).flat_map(|version| read(version, "bytes")) {
        let (name, digits) = line.split_once(' ').unwrap();
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        let bytes: &[u8] = (0..digits.len()).step_by(2).map(byte).collect::<Vec<_>>().leak();
        assert_eq!(listing.round_trips[name](bytes).as_deref(), Some(bytes), "{line}");
    }
}

#[test]
fn a_record_is_not_mistaken_for_another() {
    let bytes = super::encode(&strong::Stream(7));
    assert!(super::decode::<strong::Stream>(&bytes).is_ok());
    assert!(super::decode::<strong::NotedCommit>(&bytes).is_err());
}

/// Decodes bytes as some type, and encodes the value again.
type RoundTrip = fn(&'static [u8]) -> Option<Vec<u8>>;

/// The types that have been traced so far.
#[derive(Default)]
pub(super) struct Listing {
    tracer: Tracer,
    tags: BTreeSet<u8>,
    /// Each shape, with a sample that contains it.
    samples: BTreeMap<String, Option<String>>,
    round_trips: BTreeMap<String, RoundTrip>,
}

impl Listing {
    pub(super) fn record<T: Record + Deserialize<'static>>(&mut self) {
        assert!(self.tags.insert(T::TAG), "two records have the tag {}", T::TAG);
        let name = self.trace::<T>();
        self.samples.insert(format!("{name} has the tag {}", T::TAG), None);
    }

    /// Makes up values until all variants have occurred. Returns the name of the type.
    fn trace<T: Serialize + Deserialize<'static>>(&mut self) -> String {
        loop {
            let (value, name, shapes) = self.tracer.make::<T>();
            let digits: String =
                codec::encode(&value).iter().map(|byte| format!("{byte:02x}")).collect();
            for shape in shapes {
                self.samples.entry(shape).or_insert_with(|| Some(format!("{name} {digits}")));
            }
            if self.tracer.has_made_all_variants() {
                let round_trip: RoundTrip =
                    |bytes| Some(codec::encode(&codec::decode_borrowed::<T>(bytes).ok()?));
                assert!(
                    self.round_trips.insert(name.clone(), round_trip).is_none(),
                    "two types are called {name}"
                );
                return name;
            }
        }
    }
}

fn path(version: u16, kind: &str) -> String {
    format!("{}/tests/formats/{version}.{kind}", env!("CARGO_MANIFEST_DIR"))
}

fn read(version: u16, kind: &str) -> BTreeSet<String> {
    fs::read_to_string(path(version, kind)).unwrap().lines().map(String::from).collect()
}

fn write(kind: &str, lines: &BTreeSet<String>) {
    fs::write(path(NEWEST, kind), lines.iter().map(|line| format!("{line}\n")).collect::<String>())
        .unwrap();
}
