//! What all dialects share: the checks before a handler, bodies, queries, headers and errors.

pub(crate) mod app;
pub(crate) mod authentication;
pub(crate) mod body;
pub(crate) mod call;
pub(crate) mod console;
pub(crate) mod cross_origin;
pub(crate) mod error;
pub(crate) mod grpc;
pub(crate) mod headers;
pub(crate) mod json;
pub(crate) mod names;
pub(crate) mod openapi;
pub(crate) mod origin_guard;
pub(crate) mod own_cluster;
pub(crate) mod page_files;
pub(crate) mod query;
pub(crate) mod scrape;
pub(crate) mod server_list;
pub(crate) mod server_sent_events;
pub(crate) mod settings;

// What most handlers need.
pub(crate) use app::App;
pub(crate) use call::{Answer, HttpCall};
pub(crate) use error::Failure;
pub(crate) use openapi::{Binary, ReadErrors, WriteErrors};
pub(crate) use query::{Name, Query};
