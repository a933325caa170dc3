//! `/v1/backup`: the pages that `kv backup` saves.

use axum::http::HeaderValue;
use axum::response::{IntoResponse, Response};

use crate::api::http::names::{GAP, NEXT};
use crate::api::http::{Binary, Failure, HttpCall, ReadErrors};

/// Returns one page of a backup. `kv backup` turns the pages into a folder that can be restored.
#[utoipa::path(
    get, path = "/v1/backup", operation_id = "backup_page", tag = "cluster",
    params(
        ("cursor" = Option<String>, Query, description = "`KV-Next` of the previous page. Any member accepts it."),
        ("stale" = Option<bool>, Query, description = "Save what can be reached, without a quorum."),
    ),
    responses(
        ReadErrors,
        (status = 200, body = Binary, content_type = "application/octet-stream", description = "The page",
            headers(("KV-Next"), ("KV-Gap" = Option<String>, description = "With `stale`: what is left out, because no replica can be reached. On the first page, a note on what the users lack"))),
    ),
)]
pub(super) async fn page(call: HttpCall) -> Result<Response, Failure> {
    let expected = "the KV-Next header of the previous page from this cluster";
    let position =
        call.query.parsed("cursor", expected, |text| call.service.backup_position(text))?;
    let is_stale = call.query.flag("stale")?.unwrap_or(false);
    let (progress, gap) = call.service.backup(position, is_stale).await?;

    let gap_header = gap.map(|note| [(GAP, note)]);
    let mut response = (gap_header, progress.page).into_response();
    if let Some(next) = &progress.next
        && let Ok(next) = HeaderValue::try_from(call.service.backup_cursor(next))
    {
        response.headers_mut().insert(NEXT, next);
    }
    Ok(response)
}
