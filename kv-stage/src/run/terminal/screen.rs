//! Prints the results of the playground's command line, which imitates the program `kv` on a simulated cluster.
//!
//! Output and errors read like those of the real program. *Remarks* are extra lines that only the playground prints.
//! They tell what a simulation can see: which nodes answered, how long that took, and whether a read was stale.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::settings::{Kind, Setting, Settings, TABLE};
use kv_core::model::time::Micros;
use kv_core::primitives::text::of_bytes;
use kv_sim::{OperationRecord, ScanRecord};

use super::parse::ScanTask;
use crate::run::answer_anomalies::{
    MissedWrite, has_returned, is_read, missed_write, receipt, sources,
};
use crate::run::cluster::Cluster;
use crate::scene::{Printed, PrintedKind};
use crate::words::{count, name, names, span, text};

/// The most lines that are kept.
const LINES_MAX: usize = 150;
/// The most keys of a scan, and the most members of a status, that are printed.
const ROWS_MAX: usize = 12;

/// The latest lines. The run is cloned for rewinding, and the clones share the lines.
#[derive(Clone, Default)]
pub(super) struct Screen(VecDeque<Rc<Printed>>);

impl Screen {
    pub(super) fn lines(&self) -> impl Iterator<Item = &Printed> {
        self.0.iter().map(Rc::as_ref)
    }

    /// Prints the line that was typed.
    pub(super) fn echo(&mut self, line: &str) {
        let command = format!("kv {line}");
        let printable = of_bytes(command.trim_end().as_bytes());
        self.print(PrintedKind::Command, printable);
    }

    pub(super) fn output(&mut self, text: &str) {
        for line in text.split('\n') {
            self.print(PrintedKind::Output, line.into());
        }
    }

    pub(super) fn error(&mut self, message: &str) {
        self.print(PrintedKind::Error, format!("kv: {message}"));
    }

    pub(super) fn remark(&mut self, text: String) {
        self.print(PrintedKind::Remark, text);
    }

    /// Prints the end of `kv put`, `kv get` or `kv delete`.
    ///
    /// `is_stale` says that the caller knows of a write which the read has missed. That write may be so old that the
    /// simulator has forgotten it, and `missed_write` no longer finds it.
    pub(super) fn outcome(&mut self, cluster: &Cluster, record: &OperationRecord, is_stale: bool) {
        let Some((ended, outcome)) = &record.outcome else { return };
        let latency = *ended - record.called;

        match outcome {
            Err(error) => self.error(&error.to_string()),
            Ok(Reply::Strong(StrongReply::Unmet { found: Some(revision), .. })) => {
                self.error(&format!(
                    "the condition does not hold: the key has revision {}; nothing was changed",
                    revision.0
                ))
            }
            Ok(Reply::Strong(StrongReply::Unmet { found: None, .. })) => {
                self.error(
                    "the condition does not hold: the key has no value; nothing was changed",
                );
            }
            Ok(reply) if is_read(record) => {
                self.print_values(record, &values_of(reply));
                self.remark(read_remark(cluster, record, latency, is_stale));
            }
            Ok(reply) => self.remark(write_remark(cluster, record, reply, latency)),
        }
    }

    /// Prints the result of `kv scan`.
    pub(super) fn scanned(&mut self, task: &ScanTask, records: &[ScanRecord]) {
        if task.only_count {
            self.output(&records.len().to_string());
            return;
        }

        for ScanRecord { key, values } in records.iter().take(ROWS_MAX) {
            if task.only_keys {
                self.output(&of_bytes(key));
                continue;
            }
            for value in values {
                self.output(&format!("{}\t{}", of_bytes(key), of_bytes(value)));
            }
        }

        let found = count(records.len() as u64, "key");
        if records.len() <= ROWS_MAX {
            self.remark(found);
        } else {
            self.remark(format!("{ROWS_MAX} of {found} are shown"));
        }
    }

    pub(super) fn settings(&mut self, settings: &Settings, wanted: impl Fn(Setting) -> bool) {
        for spec in TABLE.iter().filter(|spec| wanted(spec.setting)) {
            let value = settings.get(spec.setting);
            // Units are plurals, so 1 needs the final "s" removed. In "ms" and "bytes/s", that "s" means seconds.
            let needs_singular = value == 1 && !matches!(spec.unit, "ms" | "bytes/s");
            let value = if matches!(spec.kind, Kind::Switch) {
                (value != 0).to_string()
            } else if needs_singular {
                format!("1 {}", spec.unit.trim_end_matches('s'))
            } else {
                format!("{value} {}", spec.unit)
            };
            self.output(&format!("{} = {value}", spec.name));
        }
    }

    /// A short form of `kv status`: what one node thinks of the members, and what it would tell an operator.
    pub(super) fn status(&mut self, cluster: &Cluster, node: u16) {
        let Some(view) = cluster.world.view(node) else { return };
        self.output(&format!("node     {}, boot {}", view.name, view.boot.0));

        let Some(layout) = &view.layout else {
            self.output("cluster  not a member yet");
            return;
        };
        let members = count(layout.members.len() as u64, "member");
        self.output(&format!("cluster  {members}, epoch {}", layout.epoch.0));

        // Members in trouble come first, so that they are printed in a cluster of any size.
        let mut peers = view.peers.clone();
        peers.sort_by_key(|peer| (peer.is_reached(), cluster.world.index_of(peer.node)));

        self.output("MEMBER  STATE      LAST HEARTBEAT");
        self.output(&format!("{:<8}this node", view.name));
        for peer in peers.iter().take(ROWS_MAX) {
            let state = if !peer.alive {
                "suspected"
            } else if !peer.linked {
                "no link"
            } else {
                "up"
            };
            let heard = match peer.silent {
                Some(silent) => format!("{} ms ago", silent.as_millis()),
                None => "none yet".into(),
            };
            self.output(&format!("{:<8}{state:<11}{heard}", cluster.name_of(peer.node)));
        }
        if peers.len() > ROWS_MAX {
            self.remark(format!("and {} more", peers.len() - ROWS_MAX));
        }

        let Some(diagnosis) = cluster.world.diagnosis(node) else { return };
        self.output(&diagnosis.headline);
        for finding in diagnosis.findings.iter().take(ROWS_MAX) {
            self.output(&format!("- {} {}", finding.summary, finding.consequence));
        }
    }

    /// Prints the values of a read. No value, or several siblings, also cause an error.
    fn print_values(&mut self, record: &OperationRecord, values: &[&Bytes]) {
        for value in values {
            self.output(&of_bytes(value));
        }

        let key = of_bytes(record.operation.key());
        let keyspace = record.operation.keyspace().name();
        match values.len() {
            0 => self.error(&format!("the {keyspace} keyspace has no value under the key {key:?}")),
            1 => {}
            siblings => self.error(&format!(
                "concurrent writes left {siblings} values under the key {key:?}; the next kv put replaces them all"
            )),
        }
    }

    fn print(&mut self, kind: PrintedKind, text: String) {
        if self.0.len() == LINES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Rc::new(Printed { kind, text }));
    }
}

fn values_of(reply: &Reply) -> Vec<&Bytes> {
    match reply {
        Reply::Eventual(EventualReply::Read { values, .. }) => {
            values.iter().map(|sibling| &sibling.value).collect()
        }
        Reply::Strong(StrongReply::Value { record, .. }) => {
            record.iter().map(|record| &record.value).collect()
        }
        Reply::Causal(CausalReply::Key(reply)) => {
            reply.version.iter().filter_map(|version| version.value.as_ref()).collect()
        }
        _ => Vec::new(),
    }
}

/// A remark such as "from n1 and n2, in 40 ms", with a warning if the read is stale.
fn read_remark(
    cluster: &Cluster,
    read: &OperationRecord,
    latency: Micros,
    is_stale: bool,
) -> String {
    let answered_by = cluster.indices(&sources(read));
    let source = match &read.outcome {
        Some((_, Ok(Reply::Strong(StrongReply::Value { record: Some(record), .. })))) => {
            format!("revision {}", record.revision.0)
        }
        _ if answered_by.is_empty() => format!("from {}", name(read.node)),
        _ => format!("from {}", names(&answered_by)),
    };

    let warning = match missed_write(&cluster.world, read) {
        // The missed write happens to match what the read returned, so naming its value would look like a mistake.
        Some(write) if has_returned(read, write) => {
            ". Stale: it misses a later write with the same result".into()
        }
        Some(MissedWrite::Put(value)) => format!(". Stale: it misses “{}”", text(value)),
        Some(MissedWrite::Delete) => ". Stale: it misses a delete".into(),
        None if is_stale => ". Stale: it misses a write".into(),
        None => String::new(),
    };
    format!("{source}, {}{warning}", took(latency))
}

/// A remark such as "on 2 of 3 disks: n1 and n2, in 40 ms", with a warning if the key now has siblings.
fn write_remark(
    cluster: &Cluster,
    write: &OperationRecord,
    reply: &Reply,
    latency: Micros,
) -> String {
    let confirming = cluster.indices(&sources(write));
    let confirmed_by = names(&confirming);
    let result = if let Reply::Strong(StrongReply::Written { revision, .. }) = reply {
        format!("committed as revision {}", revision.0)
    } else if let Some(receipt) = receipt(write) {
        let copies = cluster.world.replicas(write.operation.keyspace(), write.operation.key());
        format!("on {} of {} disks: {confirmed_by}", receipt.acknowledged.len(), copies.len())
    } else if matches!(reply, Reply::Causal(CausalReply::Key(reply)) if reply.has_second_copy) {
        format!("on the disks of {confirmed_by} and another replica")
    } else {
        format!("on the disk of {confirmed_by}")
    };

    let siblings = match reply {
        Reply::Eventual(EventualReply::Written { siblings: values @ 2.., .. }) => {
            format!(". The key has {values} siblings; a put without --context replaces them all")
        }
        _ => String::new(),
    };
    format!("{result}, {}{siblings}", took(latency))
}

/// Says how long a request took. A node that needs neither another one nor its disk answers in no simulated time.
fn took(latency: Micros) -> String {
    if latency.as_millis() == 0 { "at once".into() } else { format!("in {}", span(latency)) }
}
