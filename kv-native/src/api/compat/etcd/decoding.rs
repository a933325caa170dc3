//! Decodes the requests of etcd's clients, from protobuf or JSON.
//!
//! An operation of a transaction may take two bytes in a request, but hundreds once it is decoded. So operations are
//! counted before they are decoded, and a request with too many is refused. In protobuf, [`has_too_many_steps`] walks
//! over the encoded fields to count the *steps*: the compares and operations, nested ones included. In JSON, it is
//! enough to count braces and commas.
//!
//! [`Protobuf`] plugs this check into tonic, the gRPC library, and also encodes the responses.

use std::marker::PhantomData;

use bytes::{Buf, BufMut, Bytes};
use kv_core::model::request::strong::STEPS_MAX;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use prost::{Message, Name, decode_length_delimiter};
use prost_reflect::{DeserializeOptions, DynamicMessage};
use serde_json::value::RawValue;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Status};

use super::error;
use super::proto::TxnRequest;
use super::transport::{Proto, descriptor};
use crate::server::truncate;

/// The most objects, fields and items in a JSON body. No operation needs more than 16.
const JSON_ITEMS_MAX: usize = 16 * STEPS_MAX;

/// The most bytes outside of printable ASCII in a JSON body. Only names and passwords may have any.
const JSON_NON_ASCII_BYTES_MAX: usize = 64 << 10;

/// The most messages in a JSON body.
const JSON_MESSAGES_MAX: usize = 128;

// The numbers of the fields `compare`, `success` and `failure` in a transaction.
const COMPARE: u32 = 1;
const SUCCESS: u32 = 2;
const FAILURE: u32 = 3;

/// The number of the field `request_txn` in an operation.
const NESTED_TRANSACTION: u32 = 4;

/// What a gRPC call sends or receives.
pub(super) trait Payload: Default + Send + 'static {
    fn read(bytes: Bytes) -> Result<Self, Status>;
    fn write(self, buffer: &mut EncodeBuf<'_>);
}

/// A message of any type, still encoded as protobuf.
///
/// Generic code is compiled once for each type of message. Code that takes this type instead is compiled only once.
#[derive(Default)]
pub(super) struct Encoded(pub(super) Bytes);

impl Encoded {
    pub(super) fn of(message: &impl Message) -> Self {
        Self(message.encode_to_vec().into())
    }
}

impl Payload for Encoded {
    fn read(bytes: Bytes) -> Result<Self, Status> {
        Ok(Self(bytes))
    }

    fn write(self, buffer: &mut EncodeBuf<'_>) {
        buffer.put(self.0);
    }
}

impl<T: Proto> Payload for T {
    fn read(bytes: Bytes) -> Result<Self, Status> {
        if T::NAME == TxnRequest::NAME && has_too_many_steps(&bytes) {
            return Err(error::TOO_MANY_OPERATIONS.into());
        }
        decode(bytes)
    }

    fn write(self, buffer: &mut EncodeBuf<'_>) {
        self.encode(buffer).expect("the buffer grows");
    }
}

/// Decodes a message without counting its operations.
///
/// A nested transaction stays encoded when its outer one is decoded, and comes here later. Its operations were counted
/// with the outer one. Any other caller must have counted them too.
pub(super) fn decode<T: Proto>(bytes: Bytes) -> Result<T, Status> {
    T::decode(bytes).map_err(|error| decoding_error(Code::Internal, error.to_string()))
}

/// The codec of a gRPC call.
#[derive(Default)]
pub(super) struct Protobuf<In, Out>(PhantomData<(In, Out)>);

impl<In: Payload, Out: Payload> Codec for Protobuf<In, Out> {
    type Encode = Out;
    type Decode = In;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<In, Out: Payload> Encoder for Protobuf<In, Out> {
    type Item = Out;
    type Error = Status;

    fn encode(&mut self, message: Out, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer);
        Ok(())
    }
}

impl<In: Payload, Out> Decoder for Protobuf<In, Out> {
    type Item = In;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<In>, Status> {
        In::read(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}

/// Converts the messages of a JSON body to protobuf. `type_name` is the name of their type. A body may have several,
/// one after the other.
pub(super) fn json(type_name: &str, body: &[u8]) -> Result<Vec<Encoded>, Status> {
    // Each object begins with a brace, and each further field or item with a comma. Keys and values do not disturb the
    // count, because they are in base64, which has neither character.
    let items = body.iter().filter(|byte| matches!(byte, b'{' | b',')).count();
    if items > JSON_ITEMS_MAX {
        return Err(error::TOO_MANY_OPERATIONS.into());
    }

    // The parser's error quotes a string in the wrong place whole, and escapes such bytes with up to six. Base64 has
    // none of them.
    let escaped_bytes = body.iter().filter(|byte| **byte > b'~').count();
    if escaped_bytes > JSON_NON_ASCII_BYTES_MAX {
        let problem = "the body has too much text that is not base64".into();
        return Err(decoding_error(Code::InvalidArgument, problem));
    }

    let mut messages = Vec::new();
    for value in serde_json::Deserializer::from_slice(body).into_iter::<&RawValue>() {
        if messages.len() >= JSON_MESSAGES_MAX {
            let problem = format!("a body may have at most {JSON_MESSAGES_MAX} messages");
            return Err(decoding_error(Code::InvalidArgument, problem));
        }
        let message = value.and_then(|value| json_message(type_name, value));
        messages.push(
            message.map_err(|error| decoding_error(Code::InvalidArgument, error.to_string()))?,
        );
    }
    Ok(messages)
}

/// Converts one message from JSON to protobuf.
fn json_message(type_name: &str, json: &RawValue) -> serde_json::Result<Encoded> {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let mut text = serde_json::Deserializer::from_str(json.get());
    let message =
        DynamicMessage::deserialize_with_options(descriptor(type_name), &mut text, &options)?;
    Ok(Encoded::of(&message))
}

/// The error for a message that its decoder has refused with this text. Only transactions can be nested deeply enough
/// to reach the decoder's recursion limit, so that case is reported as too many operations.
fn decoding_error(code: Code, text: String) -> Status {
    if text.contains("recursion limit") {
        error::TOO_MANY_OPERATIONS.into()
    } else {
        Status::new(code, truncate::message(text))
    }
}

/// Whether an encoded transaction has more compares and operations than any may have.
fn has_too_many_steps(transaction: &[u8]) -> bool {
    // The transactions that have been found, but whose own steps are not counted yet.
    let mut uncounted = vec![transaction];
    let mut steps = 0;
    while let Some(transaction) = uncounted.pop() {
        for Field { number, contents } in fields(transaction) {
            if matches!(number, COMPARE | SUCCESS | FAILURE) {
                steps += 1;
            }
            if matches!(number, SUCCESS | FAILURE) {
                let nested = fields(contents).filter(|field| field.number == NESTED_TRANSACTION);
                // One more than the limit is enough to fail the check below, and keeps `uncounted` small.
                uncounted.extend(nested.map(|field| field.contents).take(STEPS_MAX + 1));
            }
            if steps > STEPS_MAX || uncounted.len() > STEPS_MAX {
                return true;
            }
        }
    }
    false
}

/// A field of an encoded message.
struct Field<'a> {
    number: u32,
    /// Empty unless the field has a length, as a nested message does.
    contents: &'a [u8],
}

/// The fields of an encoded message, up to the first malformed one.
fn fields(mut message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let (number, kind) = decode_key(&mut message).ok()?;
        if kind != WireType::LengthDelimited {
            skip_field(kind, number, &mut message, DecodeContext::default()).ok()?;
            return Some(Field { number, contents: &[] });
        }
        let length = decode_length_delimiter(&mut message).ok()?;
        let contents = message.split_off(..length)?;
        Some(Field { number, contents })
    })
}

#[cfg(test)]
mod tests {

    use super::super::proto::RequestOp;
    use super::super::proto::request_op::Request;
    use super::*;

    #[test]
    fn the_operations_of_nested_transactions_are_counted() {
        let encoded_with_nested = |operations| {
            let inner = TxnRequest {
                failure: vec![RequestOp::default(); operations],
                ..TxnRequest::default()
            };
            let success =
                vec![RequestOp { request: Some(Request::RequestTxn(Encoded::of(&inner).0)) }];
            TxnRequest { success, ..TxnRequest::default() }.encode_to_vec()
        };
        assert!(!has_too_many_steps(&encoded_with_nested(STEPS_MAX - 1)));
        assert!(has_too_many_steps(&encoded_with_nested(STEPS_MAX)));
        // A message that is cut short passes this check. The decoder refuses it afterwards.
        assert!(!has_too_many_steps(&encoded_with_nested(STEPS_MAX)[..100]));
    }

    #[test]
    fn a_json_body_has_few_messages() {
        let parse = |count| json(TxnRequest::NAME, &b"{}".repeat(count));
        assert_eq!(parse(JSON_MESSAGES_MAX).unwrap().len(), JSON_MESSAGES_MAX);
        assert!(parse(JSON_MESSAGES_MAX + 1).is_err());
    }
}
