//! A user's *past* in the `causal` keyspace of one cluster: all that their commands have seen there.
//!
//! A node describes that in a *context*, which comes with each response. The commands keep the contexts in a state file,
//! and send them with each request, so no command sees less than an earlier one.
//!
//! A response covers all that its request has brought, so there is usually one context. Commands that overlap leave one
//! each. Only a node can merge them, so the next request sends them all, and its response replaces them.

use std::sync::{Mutex, Once, OnceLock};
use std::time::Duration;

use kv_client::http::{Request, Response};
use kv_client::{Error, Result};

use super::context_file::is_causal_context;
use super::one_cluster::{cluster_in, identity_request};
use crate::api::http::names::CONTEXT;
use crate::api::v1::bodies::auth::KeyspaceName;
use crate::cli::state::StateFile;
use crate::cli::{Exit, warn};
use crate::server::mutex::lock;
use crate::service::causal::CONTEXT_BYTES_MAX;

/// How long a node may take to name its cluster. Even a request with the shortest `--timeout` waits this long.
const IDENTITY_WAIT: Duration = Duration::from_secs(5);

/// The past of the user who runs the command. It is loaded when a request first needs it.
pub(crate) struct Past {
    /// The id of the cluster, if the command knew it from the start.
    cluster: Option<String>,
    loaded: OnceLock<Loaded>,
}

struct Loaded {
    file: StateFile,
    /// The contexts that this command depends on, oldest first.
    contexts: Mutex<Vec<String>>,
    warning: Once,
}

impl Past {
    pub(super) fn new(cluster: Option<String>) -> Self {
        Self { cluster, loaded: OnceLock::new() }
    }

    /// Makes a call. In `causal`, it depends on the past, and its response becomes a part of the past.
    pub(crate) fn carry(
        &self,
        keyspace: KeyspaceName,
        request: &Request,
        call: impl Fn(&Request) -> Result<Response>,
    ) -> Result<Response> {
        let Some(loaded) = self.load(keyspace, &call)? else { return call(request) };
        let sent = loaded.contexts();
        let result = call_after(&sent, request, call);

        // A read that finds no value has a context, too.
        let response = result.as_ref().map_or_else(Error::response, Some);
        if let Some(received) = response.and_then(|response| response.header(CONTEXT)) {
            loaded.replace(&sent, received);
        }
        result
    }

    /// Like [`Self::carry`], for a read whose result the user does not see. The past stays as it is.
    pub(crate) fn depend(
        &self,
        keyspace: KeyspaceName,
        request: &Request,
        call: impl Fn(&Request) -> Result<Response>,
    ) -> Result<Response> {
        let contexts = self.load(keyspace, &call)?.map(Loaded::contexts).unwrap_or_default();
        call_after(&contexts, request, call)
    }

    /// If a command has failed because a replica lacks a part of the past, says how to go on without that part.
    pub(super) fn explain(&self, exit: Exit) -> Exit {
        match self.loaded.get() {
            Some(loaded) if exit.has_code("dependencies_missing") => exit.advise(&format!(
                "Your earlier commands have seen those writes. --stale reads without them; if they are lost for good, delete {}",
                loaded.file.path().display()
            )),
            _ => exit,
        }
    }

    /// The past in a keyspace. Only `causal` has one.
    fn load(
        &self,
        keyspace: KeyspaceName,
        call: impl Fn(&Request) -> Result<Response>,
    ) -> Result<Option<&Loaded>> {
        if keyspace != KeyspaceName::Causal {
            return Ok(None);
        }
        if let Some(loaded) = self.loaded.get() {
            return Ok(Some(loaded));
        }

        let cluster = match &self.cluster {
            Some(cluster) => cluster.clone(),
            // Nodes that do not name their cluster share one file, and refuse each other's contexts.
            None => cluster_in(&call(&identity_request(IDENTITY_WAIT))?).unwrap_or_default(),
        };
        let file = StateFile::of("causal", &cluster);
        let contexts = Mutex::new(contexts_in(&file.read()));
        Ok(Some(self.loaded.get_or_init(|| Loaded { file, contexts, warning: Once::new() })))
    }
}

impl Loaded {
    fn contexts(&self) -> Vec<String> {
        lock(&self.contexts).clone()
    }

    /// Puts the context of a response in the place of those that its request has sent.
    fn replace(&self, sent: &[String], received: &str) {
        if sent == [received] {
            return;
        }
        replace_in(&mut lock(&self.contexts), sent, received);

        let stored = self.file.update(|text| {
            let mut contexts = contexts_in(text);
            replace_in(&mut contexts, sent, received);
            contexts.join("\n")
        });
        if let Err(error) = stored {
            self.warning.call_once(|| {
                warn(&format!(
                    "later commands may see older data than this one, because {} cannot be written: {error}. Choose another folder with KV_HOME",
                    self.file.path().display()
                ));
            });
        }
    }
}

/// Makes a call that depends on these contexts, or on as many as the node accepts.
///
/// A node refuses the contexts of a retired secret, and one of release 0.5.0 takes only one at a time. Such a refusal
/// changes nothing, so even a write can be sent again.
fn call_after(
    mut contexts: &[String],
    request: &Request,
    call: impl Fn(&Request) -> Result<Response>,
) -> Result<Response> {
    loop {
        let header = if contexts.is_empty() { None } else { Some(contexts.join(",")) };
        let result = call(&request.clone().header(CONTEXT, header));
        let is_refused = result.as_ref().is_err_and(|error| error.code() == "invalid_context");

        contexts = match contexts {
            [_] if is_refused => &[],
            [.., newest] if is_refused => std::slice::from_ref(newest),
            _ => return result,
        };
    }
}

/// The contexts in the text of a file. Damaged lines are left out.
fn contexts_in(text: &str) -> Vec<String> {
    text.lines().filter(|line| is_causal_context(line)).map(String::from).collect()
}

fn replace_in(contexts: &mut Vec<String>, sent: &[String], received: &str) {
    contexts.retain(|context| !sent.contains(context) && context != received);
    contexts.push(received.to_owned());

    // Only hundreds of overlapping commands exceed what a node accepts. The oldest writes have spread furthest.
    while contexts.len() > 1 && contexts.join(",").len() > CONTEXT_BYTES_MAX {
        contexts.remove(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_replaces_only_the_contexts_that_its_request_has_sent() {
        let first = vec!["first".to_owned()];
        let mut contexts = first.clone();
        replace_in(&mut contexts, &first, "left");
        replace_in(&mut contexts, &first, "right");
        assert_eq!(contexts, ["left", "right"]);

        let both = contexts.clone();
        replace_in(&mut contexts, &both, "merged");
        assert_eq!(contexts, ["merged"]);
    }

    #[test]
    fn the_contexts_always_fit_into_a_request() {
        let mut contexts = Vec::new();
        for number in 0..100 {
            replace_in(&mut contexts, &[], &format!("{number:01000}"));
        }
        assert_eq!(contexts.len(), CONTEXT_BYTES_MAX / 1_001);
        assert!(contexts.last().unwrap().ends_with("099"));
    }
}
