//! What each of the five systems must do, and the test that shows it.

use crate::test::{Area, Tier};

/// One of the five systems.
pub(super) struct System {
    /// Its heading in `docs/five-systems.md`.
    pub(super) name: &'static str,
    pub(super) requirements: &'static [Requirement],
}

/// One point of a system's specification.
pub(super) struct Requirement {
    pub(super) name: &'static str,
    /// What the test shows, in Markdown.
    pub(super) shows: &'static str,
    pub(super) test: Test,
    /// The address of a run that shows it, relative to the playground. A test in `tests/browser` opens each.
    pub(super) run: Option<&'static str>,
}

/// The arguments with which `cargo xtask test` runs one test.
#[derive(Clone, Copy)]
pub(super) struct Test {
    pub(super) area: Area,
    pub(super) tier: Tier,
    pub(super) name: &'static str,
}

impl Test {
    pub(super) fn command(&self) -> String {
        format!("cargo xtask {} {} {}", self.tier.command(), self.area, self.name)
    }
}

pub(super) const SYSTEMS: [System; 5] = [
    System { name: "A Dynamo-style store", requirements: DYNAMO },
    System { name: "A sharded, causally consistent store", requirements: CAUSAL },
    System { name: "A Raft store with a command line", requirements: RAFT },
    System { name: "A strongly consistent store with gRPC and REST", requirements: STRONG },
    System { name: "A proxy over many servers", requirements: PROXY },
];

/// The requirements of all systems.
pub(super) fn all() -> impl Iterator<Item = &'static Requirement> {
    SYSTEMS.iter().flat_map(|system| system.requirements)
}

const fn quick(area: Area, name: &'static str) -> Test {
    Test { area, tier: Tier::Quick, name }
}

const fn full(area: Area, name: &'static str) -> Test {
    Test { area, tier: Tier::Full, name }
}

const DYNAMO: &[Requirement] = &[
    Requirement {
        name: "Stable hashing",
        shows: "8,000 keys spread evenly over eight partitions.",
        test: quick(Area::Unit, "a_stable_hash_distributes_keys_over_all_partitions"),
        run: Some("#scene/stable-hashing"),
    },
    Requirement {
        name: "Balance",
        shows: "Members join and leave, and each keeps its fair share.",
        test: full(Area::Unit, "rings_stay_balanced_and_move_little_while_members_join_and_leave"),
        run: Some("#scene/balance"),
    },
    Requirement {
        name: "Replication",
        shows: "N rises from three to five, and each key has N copies.",
        test: quick(Area::Core, "each_key_is_stored_on_n_nodes"),
        run: Some("#scene/replication"),
    },
    Requirement {
        name: "Quorums",
        shows: "With one of three nodes down, only requests that need all three fail.",
        test: quick(Area::Core, "a_read_needs_r_answers_and_a_write_needs_w"),
        run: Some("#scene/quorums"),
    },
    Requirement {
        name: "Any node answers",
        shows: "A key is written and read through each of five nodes.",
        test: quick(Area::Core, "any_node_answers_any_request"),
        run: Some("#scene/any-node"),
    },
    Requirement {
        name: "Conflicts",
        shows: "Two concurrent values stay until a client that has seen both overwrites them.",
        test: quick(Area::Nodes, "concurrent_writes_become_siblings"),
        run: Some("#scene/conflicts"),
    },
    Requirement {
        name: "Limited version vectors",
        shows: "Above the threshold, the oldest [server:version] pair is dropped.",
        test: quick(Area::Unit, "pruning_drops_the_oldest_pair_but_never_that_of_a_live_value"),
        run: Some("#figure/threshold/1"),
    },
    Requirement {
        name: "Gossip",
        shows: "A node is suspected after the non-renewal allowed time (`gossip_allowed_ms`).",
        test: quick(Area::Core, "a_silent_member_is_suspected_until_it_is_heard_again"),
        run: Some("#scene/suspicion"),
    },
    Requirement {
        name: "Hinted handoff",
        shows: "A returning node gets the twenty writes that it missed.",
        test: quick(Area::Core, "an_owner_that_was_down_gets_the_writes_it_missed"),
        run: Some("#figure/hint/1"),
    },
    Requirement {
        name: "Sloppy quorum",
        shows: "A key is written while two of its three owners are down.",
        test: quick(Area::Core, "other_nodes_stand_in_for_owners_that_are_down"),
        run: Some("#figure/sloppy/1"),
    },
    Requirement {
        name: "Merkle trees",
        shows: "Comparisons repair missed writes while the number of buckets changes.",
        test: quick(Area::Core, "the_number_of_buckets_can_change_at_any_time"),
        run: Some("#figure/merkle/1"),
    },
    Requirement {
        name: "Storage",
        shows: "A write reaches the commit log, the memtable, and an SSTable with a Bloom filter. Reads use that \
                filter to skip the table.",
        test: quick(Area::Core, "a_write_goes_to_the_log_then_to_memory_and_later_to_a_table"),
        run: Some("#figure/tables/1"),
    },
    Requirement {
        name: "Durability",
        shows: "Thousands of power failures lose no acknowledged write.",
        test: full(Area::Core, "a_crash_at_any_operation_loses_nothing_acknowledged"),
        run: Some("#figure/power/1"),
    },
    Requirement {
        name: "Deletes",
        shows: "A node that missed a delete does not bring the key back.",
        test: quick(Area::Core, "a_deleted_key_leaves_nothing_behind_and_does_not_return"),
        run: Some("#figure/tombstone/1"),
    },
    Requirement {
        name: "Handover",
        shows: "A new member gets no deleted keys.",
        test: quick(Area::Core, "new_owners_do_not_get_deleted_values_from_a_stale_owner"),
        run: Some("#scene/handover"),
    },
    Requirement {
        name: "Batches",
        shows: "A power failure leaves all keys of a batch, or none.",
        test: quick(Area::Core, "a_power_failure_leaves_all_keys_of_a_batch_or_none"),
        run: Some("#scene/batches"),
    },
    Requirement {
        name: "Watches",
        shows: "A client loses its node, and misses no change.",
        test: full(
            Area::Nodes,
            "a_watch_continues_on_another_node_until_all_owners_have_restarted",
        ),
        run: Some("#scene/watches"),
    },
    Requirement {
        name: "Slow links",
        shows: "A hundred distant nodes never suspect each other.",
        test: full(Area::Sim, "a_hundred_nodes_with_slow_links_do_not_suspect_each_other"),
        run: Some("#scene/slow-links"),
    },
    Requirement {
        name: "Lifetimes",
        shows: "A five-second value is there after four seconds, and gone after six.",
        test: quick(Area::Core, "a_value_with_a_lifetime_disappears_everywhere"),
        run: Some("#scene/lifetimes"),
    },
    Requirement {
        name: "Live settings",
        shows: "Each setting changes while the cluster runs.",
        test: quick(Area::Core, "every_setting_can_be_changed_while_the_cluster_runs"),
        run: Some("#scene/live-settings"),
    },
    Requirement {
        name: "Adding and removing nodes",
        shows: "Three real nodes are replaced without losing a write.",
        test: full(Area::Nodes, "replacing_machines_under_load_loses_no_acknowledged_write"),
        run: Some("#scene/replacing-nodes"),
    },
    Requirement {
        name: "Disk repair",
        shows: "A node with flipped bits gets its keys from the others.",
        test: quick(Area::Core, "a_damaged_node_recovers_without_any_read"),
        run: Some("#scene/disk-repair"),
    },
    Requirement {
        name: "Scans",
        shows: "Any node lists each key once.",
        test: quick(Area::Core, "a_scan_lists_each_live_key_once"),
        run: Some("#scene/scans"),
    },
    Requirement {
        name: "Backups",
        shows: "All keys are restored, to the same cluster and to a new one.",
        test: full(Area::Nodes, "every_key_is_restored_in_the_same_and_in_a_new_cluster"),
        run: Some("#scene/backups"),
    },
];

const CAUSAL: &[Requirement] = &[
    Requirement {
        name: "Keys",
        shows: "`/key-value-store` answers each put, get and delete with the specified status, words and fields.",
        test: quick(Area::Nodes, "every_answer_has_the_expected_words_and_fields"),
        run: None,
    },
    Requirement {
        name: "Causality",
        shows: "A request waits until the writes in its `causal-metadata` have arrived.",
        test: full(Area::Nodes, "a_request_waits_until_what_it_depends_on_has_arrived"),
        run: None,
    },
    Requirement {
        name: "Shards",
        shows: "All keys survive a new node, a resharding, and two dead nodes.",
        test: full(Area::Nodes, "keys_survive_a_new_node_resharding_and_two_dead_nodes"),
        run: None,
    },
    Requirement {
        name: "The view",
        shows: "Nodes can be added and removed, and invalid changes are refused.",
        test: quick(Area::Nodes, "the_view_can_be_changed_and_invalid_changes_are_refused"),
        run: None,
    },
];

const RAFT: &[Requirement] = &[
    Requirement {
        name: "Keys",
        shows: "Any server writes, updates and reads keys while a majority runs.",
        test: full(Area::Nodes, "any_node_serves_keys_while_a_majority_is_running"),
        run: None,
    },
    Requirement {
        name: "Servers",
        shows: "Stopped and killed servers restart with their data.",
        test: full(Area::Nodes, "stopped_and_killed_nodes_restart_with_their_data"),
        run: None,
    },
    Requirement {
        name: "Usage",
        shows: "Without arguments, `kv mgmt` lists its commands.",
        test: quick(Area::Nodes, "without_arguments_the_commands_are_listed"),
        run: None,
    },
    Requirement {
        name: "Errors",
        shows: "A command that fails says what to do.",
        test: quick(Area::Nodes, "errors_say_what_to_do"),
        run: None,
    },
];

const STRONG: &[Requirement] = &[
    Requirement {
        name: "Keys",
        shows: "All nodes read each value, over gRPC and over REST.",
        test: quick(Area::Nodes, "all_nodes_read_each_value_over_grpc_and_rest"),
        run: None,
    },
    Requirement {
        name: "Majority",
        shows: "Requests succeed with two of three nodes, but not with one.",
        test: full(Area::Nodes, "requests_succeed_with_two_of_three_nodes_but_not_with_one"),
        run: None,
    },
    Requirement {
        name: "Status",
        shows: "The status names the leader and the followers.",
        test: quick(Area::Nodes, "the_status_contains_the_leader_and_the_followers"),
        run: None,
    },
    Requirement {
        name: "Errors",
        shows: "An error has the same code over gRPC and REST.",
        test: quick(Area::Nodes, "errors_have_the_same_code_over_grpc_and_rest"),
        run: None,
    },
    Requirement {
        name: "Standard services",
        shows: "A node has the health and reflection services of gRPC.",
        test: quick(Area::Nodes, "the_health_and_reflection_services_are_available"),
        run: None,
    },
];

const PROXY: &[Requirement] = &[
    Requirement {
        name: "Consistent hashing",
        shows: "6,000 keys spread evenly over three servers. If one dies, only its keys fail.",
        test: full(Area::Nodes, "only_the_keys_of_a_dead_server_fail_until_it_returns"),
        run: None,
    },
    Requirement {
        name: "Many keys",
        shows: "A long list of keys fits into one request.",
        test: full(Area::Nodes, "a_long_list_of_keys_fits_into_one_request"),
        run: None,
    },
    Requirement {
        name: "Failures",
        shows: "Several proxies in front of a cluster serve all keys while a node is down.",
        test: full(Area::Nodes, "a_cluster_behind_proxies_serves_all_keys_while_a_node_is_down"),
        run: None,
    },
    Requirement {
        name: "Errors",
        shows: "Nodes and proxies give the same answers to invalid lists.",
        test: quick(Area::Nodes, "nodes_and_proxies_give_the_same_answers_to_invalid_lists"),
        run: None,
    },
];
