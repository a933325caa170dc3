//! `/v1/eventual/batch`: puts and deletes of several keys in one partition, all or none.

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use kv_core::model::request::eventual::{BATCH_KEYS_MAX, Basis, KeyWrite};
use kv_core::model::time::Micros;
use kv_core::model::version::Context;

use super::options::Options;
use super::{Dots, add_receipt, dot_text};
use crate::api::http::{Failure, HttpCall, WriteErrors, body};
use crate::api::v1::batch::{LengthMax, key_of, parse, value_of};
use crate::api::v1::bodies::eventual::{EventualBatch, EventualBatchWritten, EventualOperation};
use crate::api::v1::params;
use crate::service::eventual::Written;

/// Changes several keys that begin with the same `{tag}`, all or none.
#[utoipa::path(
    post, path = "/v1/eventual/batch", operation_id = "eventual_batch", tag = "eventual",
    params(params::WriteQuorum, params::ReadQuorum, params::Timeout, params::Receipt),
    request_body(content = EventualBatch, example = json!({"operations": [
        {"action": "put", "key": "{cart7}items", "value": "milk", "ttl_ms": 60000},
        {"action": "delete", "key": "{cart7}coupon"},
    ]})),
    responses(
        WriteErrors,
        (status = 200, body = EventualBatchWritten, description = "A write quorum has it on disk",
            headers(("KV-Receipt"))),
        (status = 400, description = "The body is malformed, or keys repeat or are in several partitions; nothing was changed"),
        (status = 409, description = "A key would have too many siblings; nothing was changed"),
        (status = 413, description = "The values together are larger than `value_bytes_max`"),
    ),
)]
pub(super) async fn batch(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let status = call.service.status();
    let options = Options::of(&call)?;
    let writes = parse(
        &body::batch(&call, body).await?,
        LengthMax::Batch(BATCH_KEYS_MAX),
        |batch: EventualBatch| batch.operations,
        EventualOperation::into_write,
    )?;
    // The receipt names the partition. All keys of a batch are in the same one, so any key will do to find it.
    let key = writes.first().map(|write| write.key.clone()).unwrap_or_default();

    let Written { dot, receipt, .. } =
        call.service.eventual().batch(writes, options.quorum).await?;
    let mut response = Json(EventualBatchWritten { dot: dot_text(dot) }).into_response();
    if options.wants_receipt {
        add_receipt(&mut response, &status, &key, &receipt, Dots::Written(dot));
    }
    Ok(response)
}

impl EventualOperation {
    fn into_write(self) -> Result<KeyWrite, String> {
        let (key, value, ttl_ms, context) = match self {
            Self::Put { key, value, value_base64, ttl_ms, context } => {
                (key, Some(value_of(value, value_base64)?), ttl_ms, context)
            }
            Self::Delete { key, context } => (key, None, None, context),
        };
        let basis = match context {
            None => Basis::ReadFirst,
            Some(text) => {
                Basis::Context(Context::from_text(&text).ok_or("the context is invalid")?)
            }
        };

        let ttl = ttl_ms.map(|millis| Micros::from_millis(millis.get()));
        Ok(KeyWrite { key: key_of(&key)?, value, basis, ttl })
    }
}
