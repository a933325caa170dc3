//! `kv scan`: prints many keys, one per line.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use ureq::http::StatusCode;

use super::node::Node;
use crate::cli::{Exit, ScanArgs, output};

/// Runs `kv scan`: prints each key with its value, or only their number. Keys are percent-encoded where they
/// are not plain text, and a value that is not one line of text is printed as base64.
pub(crate) fn scan(args: &ScanArgs) -> Result<(), Exit> {
    let node = Node::from_args(&args.at)?;
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let path = format!("/v1/{}/keys?prefix={}", encode(&args.keyspace), encode(&args.prefix));
    let mut first = node.url(&path);
    for (chosen, option) in [(args.stale, "&read=stale"), (args.local, "&local=true")] {
        if chosen {
            first += option;
        }
    }
    if args.count && args.keyspace == "eventual" {
        first += "&values=false";
    }
    let (mut url, mut count) = (first.clone(), 0);
    loop {
        let answer = node.call("GET", &url, None, &[])?;
        if answer.status != StatusCode::OK {
            return Err(answer.failure());
        }
        let page = answer.json();
        let records = page["records"].as_array().map(Vec::as_slice).unwrap_or_default();
        count += records.len();
        if !args.count {
            let lines: String = records.iter().map(record_lines).collect();
            output(lines.as_bytes())?;
        }
        let Some(next) = page["next"].as_str() else { break };
        url = format!("{first}&after={next}");
    }
    if args.count {
        output(format!("{count}\n").as_bytes())?;
    }
    Ok(())
}

/// One line for each value of a key. There are several if concurrent writes left them.
fn record_lines(record: &Value) -> String {
    let key = record["key"].as_str().unwrap_or_default();
    let several = record["values_base64"].as_array().map(Vec::as_slice).unwrap_or_default();
    let values = several.iter().chain(record.get("value_base64")).filter_map(Value::as_str);
    values.map(|base64| format!("{key}\t{}\n", value_text(base64))).collect()
}

fn value_text(base64: &str) -> String {
    let bytes = STANDARD.decode(base64).unwrap_or_default();
    let value = String::from_utf8(bytes).ok().filter(|text| !text.contains(char::is_control));
    value.unwrap_or_else(|| format!("base64:{base64}"))
}
