//! `GET /fetch`: lists all keys with their values (*pairs*) as one JSON list, which is sent while it is being read.
//!
//! A store is listed in one or more independent *parts*: a node has one, and a proxy may have several. Each part is
//! read page by page, so only one page is in memory at a time.

use std::collections::VecDeque;
use std::io;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;

use super::{Pair, PairStore, json, mark_partial};
use crate::api::http::Failure;

/// Where a page begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// The number of the part, for stores that are listed in several parts.
    pub(crate) part: usize,
    /// The key with which the previous page of this part has ended.
    pub(crate) after: Option<Bytes>,
}

/// Some of the pairs.
#[derive(Debug)]
pub(crate) struct Page {
    /// May be empty although more pages follow.
    pub(crate) pairs: Vec<Pair>,
    /// Where this part continues, if it does.
    pub(crate) next: Option<Position>,
}

/// Answers with all pairs. The status is 206 if some parts cannot be read. If one fails later, the answer
/// ends early, which clients notice because the JSON list has no end.
pub(crate) async fn list(store: impl PairStore + 'static) -> Result<Response, Failure> {
    let mut unread_positions = VecDeque::new();
    let mut failure = None;
    for part in store.parts().await {
        match part {
            Ok(position) => unread_positions.push_back(position),
            Err(error) => {
                failure.get_or_insert(error);
            }
        }
    }

    // The first page is read before the status is sent, so that its failure can still be reported.
    let first = if let Some(position) = unread_positions.pop_front() {
        Some(store.page(position).await?)
    } else if let Some(error) = failure {
        // No part can be read.
        return Err(error);
    } else {
        None
    };

    let listing =
        Listing { store, unread_positions, page: first, has_begun: false, has_ended: false };
    let text = stream::try_unfold(listing, Listing::next);
    let json_type = HeaderValue::from_static("application/json");
    let mut response =
        ([(header::CONTENT_TYPE, json_type)], Body::from_stream(text)).into_response();
    if let Some(failure) = failure {
        mark_partial(&mut response, &failure);
    }
    Ok(response)
}

/// An answer that is being sent.
struct Listing<Store> {
    store: Store,
    /// Where the following pages begin.
    unread_positions: VecDeque<Position>,
    /// The page to send next, if it has already been read.
    page: Option<Page>,
    /// Whether the opening `[` and the first pair have been sent.
    has_begun: bool,
    /// Whether the closing `]` has been sent.
    has_ended: bool,
}

impl<Store: PairStore> Listing<Store> {
    /// The next piece of the JSON text: the pairs of one page, or the end of the list.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, io::Error> {
        if self.has_ended {
            return Ok(None);
        }

        let page = if let Some(page) = self.page.take() {
            page
        } else if let Some(position) = self.unread_positions.pop_front() {
            let page = self.store.page(position).await;
            page.map_err(|failure| io::Error::other(failure.message().to_owned()))?
        } else {
            self.has_ended = true;
            let end = if self.has_begun { "]" } else { "[]" };
            return Ok(Some((Bytes::from_static(end.as_bytes()), self)));
        };
        let mut text = Vec::new();
        for pair in &page.pairs {
            text.push(if self.has_begun { b',' } else { b'[' });
            self.has_begun = true;
            text.extend(json(pair));
        }
        self.unread_positions.extend(page.next);
        Ok(Some((text.into(), self)))
    }
}
