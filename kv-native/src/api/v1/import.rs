//! `/v1/KEYSPACE/import`: writes of many unrelated keys in one request. Unlike a batch, they are not atomic.

use std::collections::HashSet;

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use kv_core::model::Keyspace;
use kv_core::model::request::strong::OPERATIONS_MAX;
use kv_core::model::time::Micros;

use super::bodies::causal::CausalImported;
use super::bodies::import::{Import, ImportOperation, Imported};
use super::causal::{add_context, context_of};
use super::{batch, invalid_body, params};
use crate::api::http::error::ErrorBody;
use crate::api::http::{Answer, Failure, HttpCall, WriteErrors, body};
use crate::service::causal::CausalImport;
use crate::service::import::{Failures, ImportWrite};

/// Puts and deletes many keys, each on its own.
#[utoipa::path(
    post, path = "/v1/eventual/import", operation_id = "eventual_import", tag = "eventual",
    request_body(content = Import, example = json!({"operations": [{"action": "delete", "key": "a"}]})),
    responses(WriteErrors, (status = 200, body = Imported, description = "The writes that have failed")),
)]
pub(super) async fn eventual(call: HttpCall, body: Body) -> Answer<Imported> {
    let writes = read_writes(&call, Keyspace::Eventual, body).await?;
    Ok(report_failures(call.service.eventual().import(&writes).await))
}

/// Puts and deletes many keys, each on its own.
#[utoipa::path(
    post, path = "/v1/causal/import", operation_id = "causal_import", tag = "causal",
    params(params::CausalContext),
    request_body(content = Import, example = json!({"operations": [{"action": "delete", "key": "a"}]})),
    responses(WriteErrors, (status = 200, body = CausalImported, description = "The writes that have failed",
        headers(("KV-Context")))),
)]
pub(super) async fn causal(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let mut done = CausalImport::after(context_of(&call)?);
    let writes = read_writes(&call, Keyspace::Causal, body).await?;
    let failures = call.service.causal().import(&writes, &mut done).await;

    let Json(imported) = report_failures(failures);
    let body = CausalImported { copies: done.copies, copies_wanted: done.copies_wanted, imported };
    let mut response = Json(body).into_response();
    add_context(&mut response, &call, &done.context);
    Ok(response)
}

/// Puts and deletes many keys, each on its own.
#[utoipa::path(
    post, path = "/v1/strong/import", operation_id = "strong_import", tag = "strong",
    request_body(content = Import, example = json!({"operations": [{"action": "delete", "key": "a"}]})),
    responses(WriteErrors, (status = 200, body = Imported, description = "The writes that have failed")),
)]
pub(super) async fn strong(call: HttpCall, body: Body) -> Answer<Imported> {
    super::strong::refuse_conditions(&call)?;
    let writes = read_writes(&call, Keyspace::Strong, body).await?;
    Ok(report_failures(call.service.strong().import(&writes).await))
}

/// Reads the body. One write that does not suit the keyspace fails the whole import.
async fn read_writes(
    call: &HttpCall,
    keyspace: Keyspace,
    body: Body,
) -> Result<Vec<ImportWrite>, Failure> {
    let writes = batch::parse(
        &body::batch(call, body).await?,
        batch::LengthMax::Import(OPERATIONS_MAX),
        |import: Import| import.operations,
        |operation| Ok(write_of(operation)),
    )?;
    check_writes(&writes, keyspace)?;
    Ok(writes)
}

fn check_writes(writes: &[ImportWrite], keyspace: Keyspace) -> Result<(), Failure> {
    let mut seen_keys = HashSet::new();
    for (index, write) in writes.iter().enumerate() {
        let refuse = |problem| Err(invalid_body(problem).in_operation(index as u64));
        if keyspace == Keyspace::Causal && write.ttl.is_some() {
            return refuse("values of the causal keyspace have no lifetime");
        }
        if keyspace != Keyspace::Eventual && write.is_sibling {
            return refuse("only the eventual keyspace has siblings");
        }

        let is_new_key = seen_keys.insert(&write.key);
        // A key that was seen before has an earlier write, so `index` is at least 1 where it is decremented.
        if !is_new_key && writes[index - 1].key != write.key {
            return refuse("the operations of one key must follow each other");
        }
    }
    Ok(())
}

fn write_of(operation: ImportOperation) -> ImportWrite {
    match operation {
        ImportOperation::Delete { key, sibling } => {
            ImportWrite { key: key.0, value: None, ttl: None, is_sibling: sibling }
        }
        ImportOperation::Put { key, value_base64, ttl_ms, sibling } => ImportWrite {
            key: key.0,
            value: Some(value_base64.0),
            ttl: ttl_ms.map(|millis| Micros::from_millis(millis.get())),
            is_sibling: sibling,
        },
    }
}

/// Lists each failure with the position of its operation in the request.
fn report_failures(failures: Failures) -> Json<Imported> {
    let body = |(index, error)| ErrorBody {
        operation: Some(index as u64),
        ..Failure::from(error).body().clone()
    };
    Json(Imported { failures: failures.into_iter().map(body).collect() })
}
