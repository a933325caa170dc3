//! `kv watch`: prints changes as they happen.

use kv_client::http::{Request, encoded};
use kv_client::{Error, ErrorKind, Event, Watch};
use serde_json::json;

use super::args::{WatchArgs, check_option};
use super::record::{AsJson, lines, printed};
use crate::api::v1::bodies::auth::KeyspaceName::{Eventual, Strong};
use crate::cli::{Exit, Kind, exit_when_output_closes, report, tell};

/// Runs `kv watch`. It ends when no node can continue, and then prints the id from which to do so later.
pub(crate) fn watch(args: &WatchArgs) -> Result<(), Exit> {
    check_option("kv watch", args.keyspace, &[Eventual, Strong])?;
    let request = Request::get(format!("/v1/{}/watch", args.keyspace.name()))
        .option("prefix", Some(encoded(args.prefix.as_encoded_bytes())))
        .option("current", args.current.then_some(true));
    exit_when_output_closes();

    let mut position = args.after.clone();
    let ended = args.target.run(|client| {
        let mut watch = Watch::open(client.for_reads(), request, position.as_deref())?
            .on_reconnect(explain_reconnect);
        let ended = watch.try_for_each(|event| print(&event?));
        position = Some(watch.position().to_owned());
        ended
    });

    // There is no use in continuing from a position that is invalid, or whose changes are gone.
    ended.map_err(|exit| match (exit.kind(), position) {
        (Kind::Usage | Kind::Missed, _) | (_, None) => exit,
        (_, Some(id)) => exit.also(&format!("continue with --after {id}")).with("after", id),
    })
}

fn explain_reconnect(cause: &Error) {
    if cause.kind() == ErrorKind::Compacted {
        tell("some changes are no longer stored; beginning again with the current values");
    } else {
        tell(&format!("reconnecting: {cause}"));
    }
}

fn print(Event { id, records, is_current }: &Event) -> Result<(), Exit> {
    let changes = Vec::from_iter(records.iter().map(AsJson));
    let event = json!({ "id": id, "changes": changes, "current": is_current });

    let mut text = String::new();
    for record in records {
        // In `eventual`, values survive a delete that has not seen them. Print the delete, and then those values.
        if record.values.is_empty() || record.concurrent_delete {
            text += &format!("delete\t{}\n", printed(&record.key));
        }
        for line in lines(record) {
            text += &format!("put\t{line}");
        }
    }
    report(&event, &text)
}
