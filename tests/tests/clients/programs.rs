//! The Python client in programs that fork, copy, interrupt, close and misuse it. Rust's types rule most of that out.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;

use kv_client::Client;
use kv_native::local::{Log, Process, Signal};
use kv_tests::{Cluster, Execute, NodeProcess, free_address, wait_for_text, wait_until};

use super::{ROOT, addresses, python_with_client};

/// Makes a test of each function with this name in `tests/python/client_programs.py`.
macro_rules! cases {
    ($($name:ident,)+) => {$(
        #[test]
        #[ignore = "needs Python"]
        fn $name() {
            run(stringify!($name));
        }
    )+};
}

cases! {
    children_have_their_own_sessions_and_connections,
    a_child_does_not_wait_for_a_thread_of_its_parent,
    a_child_leaves_what_it_inherits_to_its_parent,
    copies_have_their_own_sessions_and_connections,
    an_exception_at_any_step_harms_no_later_call,
    an_exception_at_any_step_leaves_no_lock_held,
    an_exception_at_any_step_loses_no_event,
    a_signal_handler_can_use_the_client_at_any_step,
    an_alarm_ends_a_wait_with_its_own_exception,
    a_watch_can_be_closed_while_it_waits,
    a_watch_reports_an_event_that_is_not_json,
    a_client_can_be_closed_at_any_step,
    threads_and_asyncio_can_share_a_client,
    a_lock_stays_held_while_it_is_referenced,
    a_nested_lock_blames_no_other_client,
    a_transaction_refuses_iterators,
    calls_end_although_a_test_has_frozen_the_time,
    results_fit_arguments_in_any_form,
    mistakes_get_clear_errors,
}

fn run(case: &str) {
    let node = NodeProcess::single(&[]);
    let program = format!("{ROOT}/tests/python/client_programs.py");
    python_with_client().args([&program, &node.address, case]).run().ok();
}

/// Gunicorn, which must be asked to stop, because its workers would outlive a kill.
struct WebServer(Process);

impl Drop for WebServer {
    fn drop(&mut self) {
        self.0.signal(Signal::QUIT);
        wait_until("gunicorn ends", || self.0.ended(), Option::is_some);
    }
}

#[test]
#[ignore = "needs Python"]
fn a_forking_web_server_stores_every_order_that_it_confirms() {
    const CUSTOMERS: usize = 8;
    const ORDERS: usize = 240;

    let mut cluster = Cluster::start(3);
    let shop = free_address();
    let log = Log(cluster.folder.path().join("gunicorn.log"));
    let mut gunicorn = python_with_client();
    gunicorn.args(["-m", "gunicorn", "--preload", "--workers=4", "--no-control-socket"]);
    // Workers are also replaced while the shop is open.
    gunicorn.args(["--max-requests=25", "--timeout=0", "--bind", &shop, "shop:app"]);
    gunicorn.current_dir(format!("{ROOT}/tests/python")).env("KV_ADDR", addresses(&cluster));
    let _server = WebServer(log.capture(&mut gunicorn).and_then(Process::start).unwrap());
    wait_for_text("Booting worker", || log.text());

    let next_order = AtomicUsize::new(0);
    let place_orders = || {
        let mut confirmed = Vec::new();
        loop {
            let number = next_order.fetch_add(1, SeqCst);
            if number >= ORDERS {
                return confirmed;
            }
            let url = format!("http://{shop}/orders/{number}");
            if kv_tests::call("PUT", &url, &[], Some(b"")).status == 200 {
                confirmed.push(number.to_string());
            }
        }
    };
    let confirmed: BTreeSet<String> = thread::scope(|scope| {
        let customers = [(); CUSTOMERS].map(|()| scope.spawn(place_orders));
        wait_until("orders arrive", || next_order.load(SeqCst), |&count| count > ORDERS / 4);
        cluster.nodes[0].kill();
        customers.into_iter().flat_map(|customer| customer.join().unwrap()).collect()
    });

    let strong = Client::new(&addresses(&cluster)).unwrap().strong();
    let stored: BTreeSet<String> = strong
        .scan("orders/")
        .map(|order| String::from_utf8(order.unwrap().values.concat()).unwrap())
        .collect();
    let lost = confirmed.difference(&stored).count();
    assert_eq!(lost, 0, "of {} confirmed orders", confirmed.len());
    assert_eq!(confirmed.len(), ORDERS, "{}", log.tail(20));
}
