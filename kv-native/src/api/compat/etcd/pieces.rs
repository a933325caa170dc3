//! Sends a message in pieces that are made while the client reads, so that it need not fit into memory.
//!
//! gRPC states the length of a message before its contents, so the first piece must know the size of the others. Each
//! piece is encoded as a message of its own. This works because Protobuf reads encoded messages that follow each other
//! as one, and joins their lists. If a piece fails, the message stays incomplete, which every client reports as an
//! error.

use axum::body::Body;
use bytes::{BufMut, Bytes};
use futures_util::{StreamExt, TryStreamExt};
use tonic::Status;

use super::decoding::Encoded;
use super::transport::{Messages, Proto, to_json};
use crate::api::http::grpc;

/// The size of the prefix of a gRPC message: one byte that says whether it is compressed, and four for its length.
const PREFIX_BYTES: usize = 5;

const NOT_COMPRESSED: u8 = 0;

/// A message, or a piece of one that has a single list.
pub(super) enum Piece<T> {
    /// A complete message.
    Whole(T),
    /// The beginning of a message: all its other fields and at least one item, and the encoded size of the later items.
    First(T, u64),
    /// At least one further item, and nothing else.
    More(T),
    /// The end of a message in pieces.
    End,
}

pub(super) fn whole<T: 'static>(messages: Messages<T>) -> Messages<Piece<T>> {
    messages.map_ok(Piece::Whole).boxed()
}

/// The messages as the body of a gRPC response.
pub(super) fn grpc_body<T: Proto>(pieces: Messages<Piece<T>>) -> Body {
    let encode = |piece: Result<Piece<T>, Status>| match piece? {
        Piece::Whole(message) => frame_start(&message, 0),
        Piece::First(first, following_bytes) => frame_start(&first, following_bytes),
        Piece::More(items) => Ok(Encoded::of(&items).0),
        Piece::End => Ok(Bytes::new()),
    };
    let has_bytes = |bytes: &Bytes| std::future::ready(!bytes.is_empty());
    grpc::body(pieces.map(encode).try_filter(has_bytes).boxed())
}

/// The beginning of a gRPC message: its prefix and first piece. `following_bytes` is the size of the other pieces.
fn frame_start(first: &impl Proto, following_bytes: u64) -> Result<Bytes, Status> {
    let first_bytes = first.encoded_len();
    let bytes = first_bytes as u64 + following_bytes;
    let length = u32::try_from(bytes).map_err(|_| {
        Status::resource_exhausted(format!(
            "the answer has {bytes} bytes, but a message of gRPC may have only 4 GiB; read it in pages or fragments"
        ))
    })?;

    let mut start = Vec::with_capacity(PREFIX_BYTES + first_bytes);
    start.put_u8(NOT_COMPRESSED);
    start.put_u32(length);
    first.encode(&mut start).expect("the buffer grows");
    Ok(start.into())
}

/// The messages as JSON, each between `before` and `after`.
///
/// Each piece is converted on its own, and the texts are joined at the brackets of the list. For example, the pieces
/// `{"list":[1],"count":2}` and `{"list":[2]}` are sent as `{"list":[1`, then `,2`, and at the end `],"count":2}`. Keys
/// and values are in base64, which has no brackets, so the list has the only ones.
pub(super) fn json<T: Proto>(
    pieces: Messages<Piece<T>>,
    before: &'static str,
    after: &'static str,
) -> Messages<String> {
    let text = |message: &T| to_json(T::NAME, Encoded::of(message));

    // The text of the first piece from the closing bracket on. It is held back until all items have been sent.
    let mut held_back_end = String::new();
    let texts = pieces.map_ok(move |piece| match piece {
        Piece::Whole(message) => format!("{before}{}{after}", text(&message)),
        Piece::First(first, _) => {
            let mut start = format!("{before}{}{after}", text(&first));
            held_back_end = start.split_off(start.rfind(']').expect("the first piece has items"));
            start
        }
        Piece::More(items) => {
            let text = text(&items);
            let list = text.split_once('[').and_then(|(_, rest)| rest.rsplit_once(']'));
            let (items, _) = list.expect("each piece has items");
            format!(",{items}")
        }
        Piece::End => std::mem::take(&mut held_back_end),
    });
    texts.boxed()
}
