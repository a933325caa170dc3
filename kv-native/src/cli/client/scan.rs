//! `kv scan`: prints many keys, one per line.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::args::{ScanArgs, check_options};
use super::record::Record;
use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Eventual, Strong};
use crate::api::v1::bodies::causal::CausalPage;
use crate::api::v1::bodies::eventual::EventualPage;
use crate::api::v1::bodies::strong::StrongPage;
use crate::cli::{Exit, is_json, json_line, output, report};
use crate::client::{Client, Request, encoded};

/// Runs `kv scan`: prints each key with its value, or only their number.
pub(crate) fn scan(args: &ScanArgs) -> Result<(), Exit> {
    check_options(
        args.keyspace,
        &[
            ("--end", args.end.is_some(), &[Strong]),
            ("--revision", args.revision.is_some(), &[Strong]),
            ("--local", args.local, &[Eventual]),
        ],
    )?;
    if args.local && args.at.addr.len() > 1 {
        return Err(Exit::misuse(
            "--local lists the keys of one node; give --addr only one address",
        ));
    }
    let first = Request::get(format!("/v1/{}/keys", args.keyspace.name()))
        .option("prefix", Some(encoded(args.prefix.as_encoded_bytes())))
        .option("end", args.end.as_ref().map(|end| encoded(end.as_encoded_bytes())))
        .option("revision", args.revision)
        .option("read", args.stale.then_some("stale"))
        .option("local", args.local.then_some(true))
        .option("values", (args.count && args.keyspace == Eventual).then_some(false));
    args.at.run(|client| {
        if args.count {
            let count = each_page(client, args.keyspace, &first, |_| Ok(()))?;
            return report(&json!({ "count": count }), &format!("{count}\n"));
        }
        let print =
            |records: &[Record]| output(records.iter().map(lines).collect::<String>().as_bytes());
        each_page(client, args.keyspace, &first, print).map(drop)
    })
}

/// Passes all pages of a scan to `take`, and returns the number of records. Each page may come from another node.
pub(crate) fn each_page(
    client: &Client,
    keyspace: KeyspaceName,
    first: &Request,
    take: impl Fn(&[Record]) -> Result<(), Exit>,
) -> Result<usize, Exit> {
    fn all(records: Vec<impl Into<Record>>) -> Vec<Record> {
        records.into_iter().map(Into::into).collect()
    }
    let (mut after, mut count) = (None, 0);
    loop {
        let request = first.clone().option("after", after);
        let (records, next) = match keyspace {
            Eventual => {
                client.fetch(&request).map(|page: EventualPage| (all(page.records), page.next))
            }
            Strong => client.fetch(&request).map(|page: StrongPage| (all(page.records), page.next)),
            Causal => client.fetch(&request).map(|page: CausalPage| (all(page.records), page.next)),
        }
        .map_err(|exit| if count > 0 { exit.also("the scan is incomplete") } else { exit })?;
        take(&records)?;
        count += records.len();
        if next.is_none() {
            return Ok(count);
        }
        after = next;
    }
}

/// One line for each value of a key. A key that is a line of text is printed as other commands take it, and so is a
/// value. Anything else is printed as base64.
fn lines(record: &Record) -> String {
    if is_json() {
        return json_line(record);
    }
    let key = printed(&record.key);
    record.values.iter().map(|value| format!("{key}\t{}\n", printed(value))).collect()
}

/// Bytes as one line: text as it is, and anything else as base64.
pub(super) fn printed(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) && !text.starts_with("base64:") => {
            text.to_owned()
        }
        _ => format!("base64:{}", STANDARD.encode(bytes)),
    }
}
