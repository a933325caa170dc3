//! The file of `--context`, which carries a *context* from one command to the next. A context is a text in which a
//! node says which writes the client has seen. The client sends it back with its next request.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_client::http::Response;
use kv_core::model::causality::CausalContext;
use kv_core::model::id::ClusterId;
use kv_core::model::version::Context;
use kv_core::primitives::codec;
use ring::digest::SHA256_OUTPUT_LEN;

use crate::api::http::names::CONTEXT;
use crate::api::v1::bodies::auth::KeyspaceName;
use crate::cli::Exit;
use crate::cli::files::{FileKind, OutputFile, PUBLIC};

const OF_EVENTUAL: FileKind = FileKind {
    name: "a context of eventual",
    mode: PUBLIC,
    may_replace: |text| Context::from_text(text).is_some(),
};

const OF_CAUSAL: FileKind =
    FileKind { name: "a context of causal", mode: PUBLIC, may_replace: is_causal_context };

/// A file that is empty, missing, or has a context of the right keyspace.
pub(super) struct ContextFile {
    file: OutputFile,
    /// The latest context. Empty if there is none yet.
    pub(super) context: String,
}

impl ContextFile {
    pub(super) fn open(path: &Path, keyspace: KeyspaceName) -> Result<Self, Exit> {
        let kind = if keyspace == KeyspaceName::Causal { &OF_CAUSAL } else { &OF_EVENTUAL };
        let file = OutputFile::check(path, kind)?;
        Ok(Self { context: file.read()?, file })
    }

    /// Stores the context of a response, if it has one.
    pub(super) fn update(&mut self, response: &Response) -> Result<(), Exit> {
        let Some(context) = response.header(CONTEXT) else { return Ok(()) };
        if context != self.context {
            self.file.write(context.as_bytes())?;
            self.context = context.to_owned();
        }
        Ok(())
    }
}

/// Whether a text has the form of a signed context. Only a node can verify the signature.
pub(super) fn is_causal_context(text: &str) -> bool {
    let Ok(bytes) = URL_SAFE_NO_PAD.decode(text) else { return false };
    let Some((signed, _)) = bytes.split_last_chunk::<SHA256_OUTPUT_LEN>() else { return false };
    codec::decode::<(ClusterId, CausalContext)>(signed).is_ok()
}
