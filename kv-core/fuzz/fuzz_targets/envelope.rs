//! Any bytes as what a peer sends: decoding ends, and what it gives survives another round.

#![no_main]

use kv_core::model::message::{Envelope, Hello};
use kv_core::primitives::codec::{decode_frame, decode_frame_of_many, encode_frame};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    for envelope in decode_frame_of_many::<Envelope>(bytes, 64).unwrap_or_default() {
        assert_eq!(decode_frame(&encode_frame(&envelope)), Ok(envelope));
    }
    if let Ok(hello) = decode_frame::<Hello>(bytes) {
        assert_eq!(decode_frame(&encode_frame(&hello)), Ok(hello));
    }
});
