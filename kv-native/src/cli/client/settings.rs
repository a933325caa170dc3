//! `kv settings`: lists, shows and changes the live settings.

use kv_client::http::Method;
use kv_client::http::Request;
use kv_core::model::error::Code;
use serde_json::{Value, json};

use super::args::AtArgs;
use super::members::until_complete;
use crate::api::v1::bodies::settings::{SettingRow, SettingValue, SettingsTable};
use crate::cli::table::Table;
use crate::cli::{Exit, report};

const PATH: &str = "/v1/settings";

/// Runs `kv settings`.
pub(crate) fn settings(at: &AtArgs, name: Option<&str>, value: Option<&str>) -> Result<(), Exit> {
    at.run(|client| {
        let all: SettingsTable = match name.zip(value) {
            Some((name, value)) => {
                // The node knows which values are valid, and explains it.
                let value: Value = serde_json::from_str(value).unwrap_or_else(|_| value.into());
                let request = Request::new(Method::PATCH, PATH).json(&json!({ name: value }));
                until_complete(client, &request, client.call(&request)?)?.parse()?
            }
            None => client.fetch(&Request::get(PATH))?,
        };
        let Some(name) = name else { return report(&all, &table(&all.settings).to_string()) };
        match all.settings.iter().find(|row| row.name == name) {
            Some(row) => report(row, &details(row)),
            None => {
                Err(Exit::misuse(format!("there is no setting {name:?}; kv settings lists them"))
                    .with("code", Code::InvalidSetting))
            }
        }
    })
}

fn table(rows: &[SettingRow]) -> Table {
    let mut table = Table::new(&["SETTING", "VALUE", "DEFAULT", "RANGE", "MEANING"]);
    for row in rows {
        table.row([
            row.name.clone(),
            with_unit(row),
            text(row.default),
            range(row),
            row.meaning.clone(),
        ]);
    }
    table
}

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
        text(row.default),
    )
}

fn range(row: &SettingRow) -> String {
    match row.value {
        SettingValue::Switch(_) => "false or true".into(),
        SettingValue::Number(_) => format!("{} to {}", text(row.min), text(row.max)),
    }
}

fn with_unit(row: &SettingRow) -> String {
    format!("{} {}", text(row.value), row.unit).trim_end().to_owned()
}

fn text(value: SettingValue) -> String {
    json!(value).to_string()
}
