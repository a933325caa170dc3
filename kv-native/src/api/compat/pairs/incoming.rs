//! Reads a JSON list from a body while it arrives, so that a long list takes little memory.
//!
//! The handlers of the pairs API get their keys and values from here. [`ListParser`] finds the commas that separate the
//! elements of the list, and parses each element on its own. [`Incoming`] feeds it with the body, and hands out the
//! elements in *batches*.
//!
//! All memory of a request counts towards its *reservation*, an account in the node's memory budget. The reservation
//! grows by itself as the body arrives. After each batch, the handler calls [`Incoming::release`] to shrink it again.

use axum::body::{Body, BodyDataStream};
use futures_util::StreamExt;
use kv_core::model::error::Code;
use serde::de::DeserializeOwned;
use tonic::Status;

use crate::api::http::json::check_strings;
use crate::server::connections;
use crate::server::limits::{Reservation, Shortage, with_copies};

/// How many bytes of the body arrive before their elements are passed on.
const BATCH_BYTES: usize = 1 << 20;

/// The longest JSON text of one element. The largest value that a cluster can allow fits.
const ELEMENT_BYTES_MAX: usize = 65 << 20;

/// How many elements arrive before they are passed on, even if they are small.
const BATCH_ELEMENTS: usize = 1_024;

/// The memory that the work on an element takes besides its key and value, in bytes.
const WORK_BYTES_PER_ELEMENT: u64 = 2 << 10;

/// A list of `T` that arrives in a body.
pub(super) struct Incoming<T> {
    body: BodyDataStream,
    parser: ListParser<T>,
    has_body_ended: bool,
    reservation: Reservation,
    /// The size of the reservation without the batch that was returned last.
    reserved_without_batch: u64,
}

/// Why the rest of a list was not read.
#[derive(Debug)]
pub(super) struct Refusal {
    /// The cause.
    pub(super) code: Code,
    /// What is wrong.
    pub(super) message: String,
}

impl<T: DeserializeOwned + Send> Incoming<T> {
    /// Reads the list in a body whose request has this reservation.
    pub(super) fn new(body: Body, reservation: &Reservation) -> Self {
        Self {
            body: body.into_data_stream(),
            parser: ListParser::default(),
            has_body_ended: false,
            reservation: reservation.clone(),
            reserved_without_batch: 0,
        }
    }

    /// Waits for the next elements; `None` after the end of the list.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<T>>, Refusal> {
        if self.has_body_ended {
            return Ok(None);
        }

        // The beginning of an element may be left over from the previous batch.
        let carried_bytes = self.parser.unfinished.len();
        let mut new_bytes = 0;
        while !self.has_body_ended
            && new_bytes < BATCH_BYTES
            && self.parser.parsed_elements.len() < BATCH_ELEMENTS
        {
            match self.body.next().await {
                Some(Ok(chunk)) => {
                    new_bytes += chunk.len();
                    self.parser.read(&chunk)?;
                }
                Some(Err(error)) => return Err(interrupted(&error)),
                None => {
                    self.has_body_ended = true;
                    self.parser.end()?;
                }
            }
        }

        // The bytes of the body were reserved as they arrived, each several times over for its copies in this process
        // (`with_copies`). An unfinished element at the end is no part of this batch, so its bytes must stay reserved
        // after `release`.
        let batch_bytes = (carried_bytes + new_bytes - self.parser.unfinished.len()) as u64;
        self.reserved_without_batch =
            self.reservation.bytes().saturating_sub(with_copies(batch_bytes));

        self.reservation
            .grow(WORK_BYTES_PER_ELEMENT * self.parser.parsed_elements.len() as u64)
            .await?;
        Ok(Some(std::mem::take(&mut self.parser.parsed_elements)))
    }

    /// The memory that the last batch and the work on it have reserved, in bytes.
    pub(super) fn batch_memory(&self) -> u64 {
        self.reservation.bytes().saturating_sub(self.reserved_without_batch)
    }

    /// Gives the memory of the last batch back. `kept_bytes` stay reserved: the caller's answer has grown by that much.
    pub(super) fn release(&self, kept_bytes: u64) {
        self.reservation.resize(self.reserved_without_batch + kept_bytes);
    }
}

impl From<Shortage> for Refusal {
    fn from(shortage: Shortage) -> Self {
        let (code, message) = match shortage {
            Shortage::Busy => {
                (Code::Busy, "other requests are using the memory that this list needs (--memory)")
            }
            Shortage::TooLarge => (
                Code::BodyTooLarge,
                "the list needs more memory than one request may have (--memory)",
            ),
        };
        Self { code, message: message.into() }
    }
}

/// Why the rest of a body does not arrive.
fn interrupted(error: &axum::Error) -> Refusal {
    // The connection reports its own limits as gRPC statuses, even to a request that is not gRPC. Any other error means
    // that the connection has broken.
    let (code, message) = match connections::status_of(error).map(Status::code) {
        Some(tonic::Code::Unavailable) => return Shortage::Busy.into(),
        Some(tonic::Code::OutOfRange) => return Shortage::TooLarge.into(),
        Some(_) => (Code::BodyTimeout, "the rest of the list did not arrive in time"),
        None => (Code::InvalidBody, "the connection was interrupted"),
    };
    Refusal { code, message: message.into() }
}

/// Splits the text of a JSON list into its elements, and parses each.
struct ListParser<T> {
    /// The elements that have arrived completely.
    parsed_elements: Vec<T>,
    /// The beginning of the next element.
    unfinished: Vec<u8>,
    position: Position,
    /// How many elements were parsed so far.
    parsed_count: u64,
    /// How many objects around the current position are open.
    depth: u32,
    in_string: bool,
    /// Whether the position is in the list of a pair's siblings.
    in_siblings: bool,
    /// Whether the last character was a backslash that escapes the next one.
    escaped: bool,
}

/// Where the reader is, relative to the brackets of the list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Before,
    Inside,
    After,
}

impl<T> Default for ListParser<T> {
    fn default() -> Self {
        Self {
            parsed_elements: Vec::new(),
            unfinished: Vec::new(),
            position: Position::Before,
            parsed_count: 0,
            depth: 0,
            in_string: false,
            in_siblings: false,
            escaped: false,
        }
    }
}

impl<T: DeserializeOwned> ListParser<T> {
    /// Reads the next chunk of the text.
    fn read(&mut self, chunk: &[u8]) -> Result<(), Refusal> {
        // `start` is where the current element begins in this chunk, and `next` is the first byte not examined yet.
        let mut start = 0;
        let mut next = 0;
        while let Some((at, byte)) = self.next_byte(chunk, next) {
            next = at + 1;
            if self.in_string {
                self.read_in_string(byte);
                continue;
            }

            match (self.position, byte) {
                (_, b' ' | b'\t' | b'\n' | b'\r') => {}
                (Position::Before, b'[') => {
                    self.position = Position::Inside;
                    start = at + 1;
                }
                (Position::Before, _) => return Err(malformed("the body is not a JSON list")),
                (Position::After, _) => return Err(malformed("there is text after the JSON list")),
                (Position::Inside, b',' | b']') if self.depth == 0 => {
                    self.unfinished.extend_from_slice(&chunk[start..at]);
                    start = at + 1;
                    if byte == b']' {
                        self.close()?;
                    } else {
                        self.parse_element()?;
                    }
                }
                // A pair from a listing may have siblings, and a client may store that listing as it is.
                (Position::Inside, b'[') if self.depth == 1 && !self.in_siblings => {
                    self.unfinished.extend_from_slice(&chunk[start..at]);
                    start = at;
                    self.begin_siblings()?;
                }
                (Position::Inside, b']') if self.depth == 1 && self.in_siblings => {
                    self.in_siblings = false
                }
                // Otherwise, keys, values and pairs are objects without lists, so a bracket within one is an error.
                (Position::Inside, b'[' | b']') => return Err(self.unexpected_list()),
                (Position::Inside, b'"') => self.in_string = true,
                (Position::Inside, b'{') => self.depth += 1,
                (Position::Inside, b'}') => self.depth = self.depth.saturating_sub(1),
                (Position::Inside, _) => {}
            }
        }

        // Keep the beginning of an unfinished element for the next chunk.
        if self.position == Position::Inside {
            self.unfinished.extend_from_slice(&chunk[start..]);
        }
        if self.unfinished.len() > ELEMENT_BYTES_MAX {
            let message =
                format!("element {} exceeds the maximum value size", self.parsed_count + 1);
            return Err(Refusal { code: Code::ValueTooLarge, message });
        }
        Ok(())
    }

    /// Accepts a list if the text of the element so far ends with the name of the field `siblings`.
    fn begin_siblings(&mut self) -> Result<(), Refusal> {
        let name = self.unfinished.trim_ascii_end().strip_suffix(b":").map(<[u8]>::trim_ascii_end);
        self.in_siblings = name.is_some_and(|name| name.ends_with(br#""siblings""#));
        if self.in_siblings { Ok(()) } else { Err(self.unexpected_list()) }
    }

    fn unexpected_list(&self) -> Refusal {
        malformed(format!("element {} contains a list", self.parsed_count + 1))
    }

    /// Tracks escapes within a string, and notices its closing quote.
    fn read_in_string(&mut self, byte: u8) {
        if self.escaped {
            self.escaped = false;
        } else if byte == b'\\' {
            self.escaped = true;
        } else if byte == b'"' {
            self.in_string = false;
        }
    }

    /// The next byte that matters, with its position. In a string, only quotes and backslashes do.
    fn next_byte(&self, chunk: &[u8], mut at: usize) -> Option<(usize, u8)> {
        if self.in_string && !self.escaped {
            at += memchr::memchr2(b'"', b'\\', chunk.get(at..)?)?;
        }
        Some((at, *chunk.get(at)?))
    }

    /// Handles the closing bracket, which ends the last element unless the list is empty.
    fn close(&mut self) -> Result<(), Refusal> {
        self.position = Position::After;
        let is_empty_list = self.parsed_count == 0 && self.unfinished.trim_ascii().is_empty();
        if is_empty_list { Ok(()) } else { self.parse_element() }
    }

    /// Parses the element whose text is complete.
    fn parse_element(&mut self) -> Result<(), Refusal> {
        self.parsed_count += 1;
        let refuse = |problem| malformed(format!("element {}: {problem}", self.parsed_count));
        check_strings(&self.unfinished).map_err(refuse)?;
        let element =
            serde_json::from_slice(&self.unfinished).map_err(|error| refuse(error.to_string()))?;
        self.parsed_elements.push(element);
        self.unfinished.clear();
        Ok(())
    }

    /// Checks that the list was complete when the text ended.
    fn end(&self) -> Result<(), Refusal> {
        match self.position {
            Position::After => Ok(()),
            Position::Before | Position::Inside => Err(malformed("the JSON list is incomplete")),
        }
    }
}

fn malformed(message: impl Into<String>) -> Refusal {
    Refusal { code: Code::InvalidBody, message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::compat::pairs::element::{Element, Pair};

    /// Parses a list that arrives in chunks of this size.
    fn parsed<T: DeserializeOwned>(text: &str, chunk: usize) -> Result<Vec<T>, String> {
        let mut parser = ListParser::default();
        let mut chunks = text.as_bytes().chunks(chunk);
        let read = chunks.try_for_each(|chunk| parser.read(chunk)).and_then(|()| parser.end());
        read.map(|()| parser.parsed_elements).map_err(|refusal| refusal.message)
    }

    #[test]
    fn a_list_may_arrive_in_any_parts() {
        let text = r#" [ {"encoding":"string","data":"a,]}\\"} ,{"data":"ü\"[","encoding":"x"}]
"#;
        let elements =
            [Element::string("a,]}\\".into()), Element::new("x".to_owned().into(), "ü\"[".into())]
                .to_vec();
        for chunk in 1..=text.len() {
            assert_eq!(parsed(text, chunk), Ok(elements.clone()), "{chunk}");
        }
        assert_eq!(parsed::<Element>(" [ ] ", 1), Ok(Vec::new()));
        let pair =
            r#"[{"key":{"encoding":"string","data":""},"value":{"encoding":"binary","data":"1"}}]"#;
        assert_eq!(parsed::<Pair>(pair, 7).map(|pairs| pairs.len()), Ok(1));
    }

    #[test]
    fn the_only_list_in_a_pair_is_that_of_its_siblings() {
        let element = r#"{"encoding":"string","data":"a"}"#;
        let pair = |key: &str, siblings: &str| {
            format!(r#"[{{"key":{key},"value":{element},"siblings" : [{siblings}]}}]"#)
        };
        let list = r#"["string","a"]"#;
        for chunk in [1, 1_000] {
            let pairs = parsed::<Pair>(&pair(element, &format!("{element},{element}")), chunk);
            assert_eq!(pairs.unwrap()[0].siblings.len(), 2);
            assert!(parsed::<Pair>(&pair(list, element), chunk).is_err());
            assert!(parsed::<Pair>(&pair(element, list), chunk).is_err());
        }
    }

    #[test]
    fn malformed_lists_are_refused() {
        let element = r#"{"encoding":"string","data":"a"}"#;
        for text in [
            String::new(),
            "{}".into(),
            "[".into(),
            "[]]".into(),
            "[,]".into(),
            "[5]".into(),
            "[\"a\"]".into(),
            "[{}]".into(),
            "[[\"string\",\"a\"]]".into(),
            format!("[{element}"),
            format!("[{element},]"),
            format!("[{element} {element}]"),
            format!("[{element}}}]"),
            format!("[{element}] []"),
            element.into(),
            element.replace("\"a\"", "5"),
            format!("[{}]", element.replace("\"a\"", "5")),
            format!("[{}]", element.replace("\"data\"", "\"more\":1,\"data\"")),
        ] {
            for chunk in [1, 1_000] {
                assert!(parsed::<Element>(&text, chunk).is_err(), "{text}");
            }
        }
    }
}
