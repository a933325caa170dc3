//! `kv settings`: lists, shows and changes the settings that can change while the cluster runs.
//!
//! Without arguments, the command prints a table of all settings. With a name, it explains that setting. With pairs
//! such as `replicas 5`, it changes them, waits for any data that must be copied, and prints the new values.

use kv_client::http::{Method, Request};
use kv_core::model::error::Code;
use kv_core::model::settings::Setting;
use serde_json::{Map, Value, json};

use super::args::TargetArgs;
use super::command_client::CommandClient;
use super::members::await_completion;
use crate::api::v1::bodies::settings::{SettingRow, SettingValue, SettingsTable};
use crate::cli::output::warn;
use crate::cli::table::Table;
use crate::cli::{Exit, report};
use crate::units;

const SETTINGS_PATH: &str = "/v1/settings";

/// Runs `kv settings`, with no words, with one name, or with pairs of a name and a value.
pub(crate) fn settings(target: &TargetArgs, words: &[String]) -> Result<(), Exit> {
    let changes = if words.len() > 1 { Some(parse_changes(words)?) } else { None };
    target.run(|client| {
        let mut shown: SettingsTable = match &changes {
            Some(changes) => {
                let request = Request::new(Method::PATCH, SETTINGS_PATH).json(changes);
                let response = client.call(&request)?;
                await_completion(client, &request, response)?.parse()?
            }
            None => client.fetch(&Request::get(SETTINGS_PATH))?,
        };

        if changes.is_some() {
            warn_of_stale_reads(&shown.settings, words);
        }

        // The node always sends all settings. Only those that the user has named are printed.
        shown.settings.retain(|row| words.is_empty() || words.contains(&row.name));
        match (&shown.settings[..], words) {
            ([], [name, ..]) => {
                Err(Exit::misuse(format!("there is no setting {name:?}; kv settings lists them"))
                    .with("code", Code::InvalidSetting))
            }
            ([row], _) => report(row, &details(row)),
            (rows, _) => report(&shown, &table(rows).to_string()),
        }
    })
}

/// Says so if the settings that the user has named leave quorums that need not overlap.
fn warn_of_stale_reads(rows: &[SettingRow], words: &[String]) {
    let involved = [Setting::Replicas, Setting::ReadQuorum, Setting::WriteQuorum];
    let names = involved.map(|setting| setting.spec().name);
    if !words.iter().any(|word| names.contains(&word.as_str())) {
        return;
    }

    let number = |name| match rows.iter().find(|row| row.name == name)?.value {
        SettingValue::Number(number) => Some(number),
        SettingValue::Switch(_) => None,
    };
    if let [Some(replicas), Some(read), Some(write)] = names.map(number)
        && read.saturating_add(write) <= replicas
    {
        warn(&format!(
            "read_quorum {read} and write_quorum {write} do not exceed the {replicas} replicas, so a read of eventual may miss the latest write. If you do not want that, raise one of them"
        ));
    }
}

/// The values of all settings, as an object with their names.
pub(crate) fn current_values(client: &CommandClient) -> kv_client::Result<Value> {
    let table: SettingsTable = client.call_with_retries(&Request::get(SETTINGS_PATH))?.parse()?;
    Ok(Value::Object(table.settings.into_iter().map(|row| (row.name, json!(row.value))).collect()))
}

/// Turns pairs of a name and a value into a JSON object. Checking the names and ranges is left to the node.
fn parse_changes(words: &[String]) -> Result<Value, Exit> {
    let mut changes = Map::new();
    for pair in words.chunks(2) {
        let name = &pair[0];
        if pair.len() < 2 || changes.contains_key(name) {
            return Err(Exit::misuse(format!(
                "{name:?} needs exactly one value; nothing was changed. Write NAME VALUE for each setting"
            )));
        }

        let text = &pair[1];
        let value = units::setting(name, text).map_err(|advice| {
            Exit::misuse(format!("{name} cannot be {text:?}: {advice}; nothing was changed"))
                .with("code", Code::InvalidSetting)
        })?;
        changes.insert(name.clone(), value);
    }
    Ok(changes.into())
}

fn table(rows: &[SettingRow]) -> Table {
    let mut table = Table::new(&["SETTING", "VALUE", "DEFAULT", "RANGE", "MEANING"]);
    for row in rows {
        table.row([
            row.name.clone(),
            with_unit(row),
            value_text(row.default),
            range(row),
            row.meaning.clone(),
        ]);
    }
    table
}

/// The explanation of one setting: its value, meaning, trade-off and range, and where it was last changed.
fn details(row: &SettingRow) -> String {
    let origin = match &row.chosen_on {
        Some(node) => format!("last changed on {node}"),
        None if row.value == row.default => "never changed".into(),
        None => "changed with the layout of the cluster".into(),
    };
    format!(
        "{} = {}\n\n  {}\n  {}\n\n  range {}, default {}, {origin}\n",
        row.name,
        with_unit(row),
        row.meaning,
        row.trade_off,
        range(row),
        value_text(row.default),
    )
}

fn range(row: &SettingRow) -> String {
    match row.value {
        SettingValue::Switch(_) => "false or true".into(),
        SettingValue::Number(_) => format!("{} to {}", value_text(row.min), value_text(row.max)),
    }
}

/// The value with its unit, such as `3 nodes` or `1 node`.
fn with_unit(row: &SettingRow) -> String {
    let value = value_text(row.value);
    let is_plural = row.unit.ends_with('s') && !matches!(&*row.unit, "ms" | "bytes/s");
    let unit = if value == "1" && is_plural { row.unit.trim_end_matches('s') } else { &row.unit };
    format!("{value} {unit}").trim_end().to_owned()
}

fn value_text(value: SettingValue) -> String {
    json!(value).to_string()
}
