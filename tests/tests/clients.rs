//! One list of scenarios for the Rust, Python and JavaScript clients, on nodes that are killed meanwhile.

mod clusters;
mod driver;
mod failures;
mod in_rust;
mod keyspaces;
mod leases;
pub(crate) mod other_services;
mod plain_text;
mod programs;
mod results;
mod sessions;
mod site;
mod watches;

use std::process::Command;

use kv_tests::{Cluster, Execute, NodeProcess, python};

use self::driver::Language;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Makes a test of each scenario for each client that its group names.
macro_rules! scenarios {
    ($clients:tt: $($module:ident::$name:ident,)+) => {$(
        mod $name {
            scenarios!($clients, $module::$name);
        }
    )+};
    ([$($test:ident = $language:ident),+], $module:ident::$name:ident) => {$(
        #[test]
        #[ignore = "slow, or needs Python or Node.js"]
        fn $test() {
            super::$module::$name(super::Language::$language);
        }
    )+};
}

scenarios! {
    [rust = Rust, python = Python, javascript = JavaScript, simulated = Simulated]:
    keyspaces::concurrent_carts_lose_nothing,
    keyspaces::a_counter_is_exact_while_each_node_is_killed,
    keyspaces::a_causal_scan_never_misses_what_its_client_has_seen,
    keyspaces::watches_miss_nothing_while_each_node_is_killed,
    keyspaces::scans_return_all_pages_and_any_bytes,
    results::a_record_hides_neither_absence_nor_siblings,
    results::an_update_can_delete_its_key,
    results::an_update_says_that_its_key_kept_changing,
    results::a_watch_continues_after_the_event_of_another_client,
    results::a_scan_ends_after_its_error,
    results::keys_of_impossible_lengths_are_invalid,
    failures::calls_end_although_nodes_are_frozen_or_down,
    watches::a_watch_begins_again_and_reports_what_was_deleted,
    watches::a_watch_leaves_a_frozen_node_soon,
}

// These need relays, TLS or the HTTP API, which simulated nodes lack.
scenarios! {
    [rust = Rust, python = Python, javascript = JavaScript]:
    clusters::a_failover_never_leads_into_another_cluster,
    clusters::a_client_follows_a_restore_at_the_same_address,
    clusters::a_client_follows_its_node_into_a_merged_cluster,
    leases::an_update_keeps_a_lease_or_a_lifetime,
    failures::a_lost_response_is_unknown_and_the_write_is_not_repeated,
    failures::a_strong_update_takes_effect_once_although_responses_are_lost,
    failures::tls_and_tokens_are_checked,
    plain_text::a_token_travels_in_plain_text_only_if_the_address_says_so,
    sessions::short_lived_clients_do_not_use_up_the_sessions,
}

// JavaScript has no transactions, leases or locks, and does not speak HTTP to the scripted nodes.
scenarios! {
    [rust = Rust, python = Python]:
    keyspaces::a_transaction_takes_one_branch,
    results::the_fields_of_a_record_fit_puts_and_conditions,
    leases::a_lock_excludes_others_and_fences_off_its_old_holder,
    leases::a_lock_never_outlives_its_holder,
    leases::the_key_of_a_lock_is_not_taken_for_data,
    leases::a_lost_lock_is_reported_at_its_release,
    leases::a_lease_ends_with_its_keys,
    other_services::another_service_is_not_taken_for_a_node,
    sessions::a_transaction_returns_large_values_although_its_response_is_lost,
    sessions::a_session_is_not_used_close_to_its_end,
    watches::a_watch_counts_only_the_time_without_a_stream,
    watches::a_slow_node_is_not_taken_for_a_frozen_one,
}

/// Python that finds the client in the repository. It is not installed, so a generated `kv_client` cannot meet it.
pub(crate) fn python_with_client() -> Command {
    let mut python = python();
    python.arg("-B").env("PYTHONPATH", format!("{ROOT}/clients/python/src"));
    for name in ["KV_TOKEN_FILE", "KV_CA_FILE"] {
        python.env_remove(name);
    }
    python
}

/// The addresses of all nodes, as clients take them.
pub(crate) fn addresses(cluster: &Cluster) -> String {
    kv_tests::addresses_of(&cluster.nodes).join(",")
}

/// Kills each node in turn, and so also every leader, and starts it again after `meanwhile`.
pub(crate) fn kill_each(cluster: &mut Cluster, mut meanwhile: impl FnMut(usize)) {
    for at in 0..cluster.nodes.len() {
        cluster.nodes[at].kill();
        meanwhile(at);
        cluster.nodes[at].start().wait_ready();
    }
}

#[test]
#[ignore = "needs Python"]
fn proxy_variables_are_ignored() {
    let node = NodeProcess::single(&[]);
    let mut cart = python_with_client();
    cart.args([&format!("{ROOT}/examples/cart.py"), &node.address]);

    // The commands use the Rust client.
    for mut program in [node.command(&["put", "a", "b"]), cart] {
        for name in ["http_proxy", "https_proxy", "all_proxy"] {
            program.env(name, "http://127.0.0.1:9").env(name.to_uppercase(), "http://127.0.0.1:9");
        }
        program.env_remove("no_proxy").env_remove("NO_PROXY").run().ok();
    }
}

#[test]
#[ignore = "needs Python"]
fn python_takes_an_empty_token_file_for_a_mistake() {
    let empty = tempfile::NamedTempFile::new().unwrap();
    let mut python = python_with_client();
    python.args(["-c", "import kv_client; kv_client.Client.from_env()"]);
    python.env("KV_TOKEN_FILE", empty.path()).run().says(1, "is empty; nothing was sent");
}

#[test]
#[ignore = "needs Python"]
fn the_wheel_works_in_an_empty_environment() {
    let node = NodeProcess::single(&[]);
    let run = |line: &str, last: &str| {
        python().args(line.split(' ')).arg(last).current_dir(node.folder()).run()
    };
    run("-m venv --without-pip", "empty").ok();
    run("-m pip wheel --no-deps", &format!("{ROOT}/clients/python")).ok();
    let wheel = concat!("kv_client-", env!("CARGO_PKG_VERSION"), "-py3-none-any.whl");
    let install = format!("-m pip --python empty install --no-compile {wheel} --constraint");
    run(&install, &format!("{ROOT}/tests/python/requirements.txt")).ok();
    run("-m pip --python empty show --files", "kv-client").prints(0, "py.typed");

    let mut cart = Command::new(node.folder().join("empty/bin/python"));
    cart.env_clear().args([&format!("{ROOT}/examples/cart.py"), &node.address, "milk"]);
    assert_eq!(cart.run().ok(), "[\"milk\"]\n");
}
