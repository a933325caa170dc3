//! A rule of `cargo xtask tidy` that keeps the modules of kv-core, kv-sim, kv-stage and kv-native in layers.
//!
//! A `Table` sorts the children of one module into *levels*, from the bottom up. A child may use the children in lower
//! levels. Within an `Ordered` level, it may also use those listed before it, and within an `Independent` level none.
//! In kv-core, for example, `strong` may use `raft`, but not `eventual`. So the code can be read from the bottom up.
//!
//! The tables come first in this file. `check` then compares every path in a source file with them. It also keeps HTTP
//! libraries out of kv-native's `service`, which all APIs share.
//!
//! Test modules are exempt, because a test may need more than the code it tests.

use anyhow::Result;

use super::rust::production;
use super::{Finding, Source, paths};

/// The modules of one level.
enum Level {
    /// A module may also use those listed before it, so there are no cycles.
    Ordered(&'static [&'static str]),
    /// No module may use another one of this level.
    Independent(&'static [&'static str]),
}

use Level::{Independent, Ordered};

/// The levels of the children of one module.
struct Table {
    /// The path of the module.
    parent: &'static str,
    /// The levels, from the bottom up.
    levels: &'static [Level],
}

/// Where a module stands in a table. Places compare from the bottom up.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    level: usize,
    /// The position within the level.
    position: usize,
}

/// The folders of kv-core, and the modules of its model, from the bottom up. See ARCHITECTURE.md.
const CORE: [Table; 2] = [
    Table {
        parent: "crate",
        levels: &[
            Ordered(&[
                "primitives",
                "model",
                "format",
                "storage",
                "io",
                "peers",
                "requests",
                "raft",
            ]),
            Independent(&["cluster", "eventual", "strong", "causal", "shell"]),
            Ordered(&["backup", "node"]),
        ],
    },
    Table {
        parent: "crate::model",
        levels: &[Ordered(&[
            // `status` comes first, so that it cannot include a type that holds secrets.
            "status",
            "time",
            "timers",
            "rate",
            "replication_lag",
            "id",
            "release",
            "keyspace",
            "limit",
            "memory",
            "settings",
            "error",
            "version",
            "causality",
            "auth",
            "ring",
            "event",
            "request",
            "message",
        ])],
    },
];

/// The layers of kv-sim, and the modules within the upper ones, from the bottom up.
const SIM: [Table; 3] = [
    Table {
        parent: "crate",
        levels: &[Ordered(&["testbed", "clients", "check", "world", "record", "search"])],
    },
    Table {
        parent: "crate::record",
        levels: &[Independent(&["command", "share_link", "transcript"])],
    },
    Table {
        parent: "crate::search",
        levels: &[Ordered(&[
            "plan",
            "shape",
            "agenda",
            "fault_table",
            "nemesis",
            "trial",
            "shrink",
            "scenario",
        ])],
    },
];

/// The modules of kv-native that are divided into levels, each with its children from the bottom up.
const NATIVE: [Table; 4] = [
    Table {
        parent: "crate",
        levels: &[Ordered(&[
            "units", "text", "server", "service", "api", "proxy", "exit", "client", "local", "cli",
        ])],
    },
    Table {
        parent: "crate::server",
        levels: &[
            Independent(&["truncate", "mutex", "clock"]),
            Independent(&["auth", "disk", "limits", "log", "meter", "names"]),
            Ordered(&["recorder"]),
            Ordered(&["link", "workers", "secure", "connections", "config", "driver", "transport"]),
        ],
    },
    Table {
        parent: "crate::api",
        levels: &[
            Ordered(&["http"]),
            Independent(&["v1", "compat"]),
            Independent(&["dialect", "openapi_router"]),
        ],
    },
    Table {
        parent: "crate::api::compat",
        levels: &[Independent(&["causal", "dkv", "etcd", "items", "pairs"])],
    },
];

/// The crates that `service` in kv-native must not use.
///
/// A crate is also banned if one of these is a word of its name, as in `http_body`.
const HTTP: [&str; 6] = ["axum", "http", "hyper", "tonic", "tower", "ureq"];

/// The modules of kv-stage that are divided into levels, each with its children from the bottom up.
const STAGE: [Table; 5] = [
    Table {
        parent: "crate",
        levels: &[Ordered(&[
            "claim", "scene", "notice", "lists", "words", "wording", "run", "view", "script",
            "play",
        ])],
    },
    Table {
        parent: "crate::run",
        levels: &[
            Ordered(&[
                "rules", "habits", "regions", "setup", "startup", "objects", "cluster", "copies",
            ]),
            Independent(&[
                "events",
                "answer_anomalies",
                "held_messages",
                "slider_definitions",
                "loader",
                "news",
                "pace",
                "flow",
                "experiments",
            ]),
            Ordered(&["answer", "story", "keyspace", "inventory"]),
            Independent(&["clients", "faults", "members", "meter", "click_actions"]),
            Ordered(&[
                "automatic_reads",
                "labels",
                "first_reads",
                "messages",
                "commits",
                "checkers",
                "sliders",
                "pinned_sliders",
                "disks",
                "promises",
                "purposes",
                "terminal",
                "calls",
                "run_state",
            ]),
        ],
    },
    Table {
        parent: "crate::view",
        levels: &[Ordered(&[
            "cards",
            "controls",
            "details",
            "inspection",
            "diagram",
            "measure",
            "receipt",
            "slots",
            "picture",
            "twin",
        ])],
    },
    Table {
        parent: "crate::script",
        levels: &[
            Ordered(&["placeholders", "variable"]),
            Independent(&["command", "condition", "lesson", "moves"]),
            Independent(&["instruction", "queue"]),
        ],
    },
    Table { parent: "crate::play", levels: &[Ordered(&["stage", "player", "tape", "challenge"])] },
];

/// Items that are not modules, and so have no level. All modules may use them.
///
/// The items are `crate::BUILD` and `crate::model::Keyspace` in kv-core, and `crate::build` in kv-stage.
const ROOT: [&str; 3] = ["BUILD", "build", "Keyspace"];

const RULE: &str = "module levels";

/// Checks one file.
pub(super) fn check(source: &Source) -> Result<Vec<Finding>> {
    let Some((package, file)) = source.path.split_once("/src/") else { return Ok(Vec::new()) };
    let tables: &[Table] = match package {
        "kv-core" => &CORE,
        "kv-sim" => &SIM,
        "kv-native" => &NATIVE,
        "kv-stage" => &STAGE,
        _ => return Ok(Vec::new()),
    };

    // Test modules in their own files are exempt. So are `lib.rs` and `main.rs`, which stand above all levels.
    if !source.is_rust() || file.ends_with("/tests.rs") || ["lib.rs", "main.rs"].contains(&file) {
        return Ok(Vec::new());
    }

    // For example, the file `raft/log.rs` is the module `["crate", "raft", "log"]`.
    let names = file.trim_end_matches(".rs").trim_end_matches("/mod").split('/');
    let module: Vec<String> = ["crate"].into_iter().chain(names).map(String::from).collect();
    // These are all paths that the file uses outside its tests, with `self` and `super` resolved.
    let paths = paths::of(&production(source)?, &module);

    let mut findings = Vec::new();
    for table in tables {
        // `user` is the child of the table's parent that contains this file. For `model/id.rs`, that is `model` in the
        // table of `crate`, and `id` in the table of `crate::model`. A table of any other parent is skipped.
        let Some([user, ..]) = below(table.parent, &module) else { continue };
        if table.place(user).is_none() {
            let text = format!("`{user}` has no level; add it to xtask/src/tidy/levels.rs");
            return Ok(vec![source.finding(1, RULE, text)]);
        }

        for path in &paths {
            let problem = match below(table.parent, &path.names) {
                Some([used, ..]) => table.check_use(user, used),
                // The path names the parent itself, as in `use crate as root`. Such an import could hide the use of
                // any child. No table lists `self`, so `check_use` reports it.
                Some([]) => table.check_use(user, "self"),
                // The path leads outside the parent, for example into another crate.
                None if user == "service" => check_no_http(&path.names),
                None => None,
            };
            if let Some(text) = problem {
                findings.push(source.finding(path.line, RULE, text));
            }
        }
    }

    // A grouped import may name several items of one forbidden module, which would repeat the same finding.
    findings.dedup();
    Ok(findings)
}

impl Table {
    /// Checks whether the child `user` may use the child `used`. Returns what is wrong, or `None` if it may.
    fn check_use(&self, user: &str, used: &str) -> Option<String> {
        if used == user || ROOT.contains(&used) {
            return None;
        }

        // `check` has already reported a `user` without a place.
        let user_place = self.place(user)?;
        let Some(used_place) = self.place(used) else {
            let parent = self.parent;
            return Some(format!(
                "`{parent}::{used}` is not a module that has a level; use the path of the module that defines it"
            ));
        };

        let is_allowed = match self.levels[user_place.level] {
            Ordered(_) => used_place < user_place,
            Independent(_) => used_place.level < user_place.level,
        };
        if is_allowed {
            return None;
        }
        Some(format!(
            "`{user}` must not use `{used}`, which is not below it; pass the value as an argument, \
             or move the shared code to a lower level"
        ))
    }

    /// The place of a child; `None` if the table does not list it.
    fn place(&self, child: &str) -> Option<Place> {
        for (level, Ordered(names) | Independent(names)) in self.levels.iter().enumerate() {
            if let Some(position) = names.iter().position(|name| *name == child) {
                return Some(Place { level, position });
            }
        }
        None
    }
}

/// Checks that a path does not begin with one of the [`HTTP`] crates. Returns what is wrong.
fn check_no_http(path: &[String]) -> Option<String> {
    let used = path.first()?;
    if !used.split('_').any(|part| HTTP.contains(&part)) {
        return None;
    }
    Some(format!("`service` must not use `{used}`; return a typed value, and convert it in `api`"))
}

/// The rest of a path after `parent`; `None` if the path does not begin with it.
///
/// For example, `["crate", "model", "id"]` below `crate::model` is `["id"]`.
fn below<'a>(parent: &str, mut path: &'a [String]) -> Option<&'a [String]> {
    for name in parent.split("::") {
        let (first, rest) = path.split_first()?;
        if first != name {
            return None;
        }
        path = rest;
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let source = source(&format!("kv-core/src/{path}"), text);
        check(&source).unwrap().iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn a_module_may_use_only_lower_levels() {
        assert!(
            lines("storage/log_writer.rs", "use crate::{model::id::NodeId, primitives::{rng}};")
                .is_empty()
        );
        assert_eq!(lines("model/id.rs", "use crate::model::ring::Ring;"), [1]);
        assert_eq!(
            lines("primitives.rs", "use crate::{\n    model::id,\n    node::Node,\n};"),
            [2, 3]
        );
    }

    #[test]
    fn protocols_must_not_use_each_other() {
        assert_eq!(lines("strong/log.rs", "fn f() {\n    g(vec![crate::causal::Probe]);\n}"), [2]);
        assert!(lines("raft/log.rs", "use crate::raft::Term; use super::vote::Vote;").is_empty());
    }

    #[test]
    fn paths_through_super_are_resolved() {
        assert_eq!(lines("raft/log.rs", "use super::super::causal::Probe;"), [1]);
        assert_eq!(lines("raft.rs", "use super::causal::Probe;"), [1]);
    }

    #[test]
    fn tests_and_comments_are_ignored() {
        assert!(
            lines(
                "primitives.rs",
                "// crate::node::Node\n#[cfg(test)]\nmod tests { use crate::node::N; }"
            )
            .is_empty()
        );
    }

    #[test]
    fn modules_without_a_level_are_reported() {
        assert_eq!(lines("new.rs", ""), [1]);
        assert_eq!(lines("node.rs", "use crate::Shortcut;"), [1]);
        assert!(lines("node.rs", "const B: u64 = crate::BUILD;").is_empty());
        assert_eq!(lines("lib.rs", "pub use crate::node::Node;"), [0; 0]);
    }

    #[test]
    fn in_an_ordered_level_a_module_may_use_only_earlier_ones() {
        assert!(lines("io.rs", "use crate::model::message::Message;").is_empty());
        assert_eq!(lines("model.rs", "use crate::io::Input;"), [1]);
    }

    fn native_allows(path: &str, text: &str) -> bool {
        check(&source(&format!("kv-native/src/{path}"), text)).unwrap().is_empty()
    }

    #[test]
    fn no_import_in_kv_native_runs_upwards_however_it_is_written() {
        for text in [
            "use crate::api::http::App;",
            "use crate::{server::{log, transport::Pings}};",
            "use super::{Handle, super::transport};",
            "use self::super::super::super::service::Service;",
            "use crate::server::{self, log};",
            "use crate::server::*;",
            "use crate as root;",
            "fn f() -> Vec<crate::cli::Exit> {}",
            "mod inner { use super::super::super::transport; }",
        ] {
            assert!(!native_allows("server/driver/links.rs", text), "{text}");
        }
        let downwards = "use super::{Handle, super::log}; pub(in crate::server) struct A; mod inner { use super::super::Handle; }";
        assert!(native_allows("server/driver/links.rs", downwards));
        assert!(native_allows("cli/run_node.rs", "use crate::{api, proxy, server::driver};"));
        assert!(!native_allows("proxy.rs", "use super::cli::Exit;"));
    }

    #[test]
    fn dialects_use_what_they_share_but_not_each_other() {
        assert!(native_allows(
            "api/compat/dkv.rs",
            "use crate::{api::http::body, service::Error};"
        ));
        assert!(native_allows("api.rs", "use self::{compat::dkv, v1::strong};"));
        for (path, text) in [
            ("api/compat/dkv.rs", "use super::items::peers;"),
            ("api/compat/dkv.rs", "use crate::api::v1::shards;"),
            ("api/v1/members.rs", "use crate::api::{compat::items, http};"),
            ("api/v1/members.rs", "use crate::api::Shortcut;"),
            ("api/http/origin_guard.rs", "use super::super::v1::ready;"),
            ("api/compat/new.rs", ""),
        ] {
            assert!(!native_allows(path, text), "{path}: {text}");
        }
    }

    #[test]
    fn the_service_must_not_use_http() {
        for text in [
            "use axum::Json;",
            "use {bytes, http};",
            "fn f(_: ::tonic::Status) {}",
            "use http_body as b;",
        ] {
            assert!(!native_allows("service/strong.rs", text), "{text}");
            assert!(native_allows("api/compat/dkv/service.rs", text), "{text}");
        }
    }
}
