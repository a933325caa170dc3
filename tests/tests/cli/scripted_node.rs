//! A stand-in for a healthy node, whose other responses take exactly as long as a test says.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

/// How a successful response begins, with the header by which clients know a node.
pub(crate) const OK: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\nkv-api: 1\r\n";
pub(crate) const STREAM: &str = "content-type: text/event-stream\r\n\r\n";
const VALUE: &str = "content-length: 1\r\n\r\nv";

/// The address of a node that answers each read with the value `v`, but later than a frozen node would be left.
pub(crate) fn slow_node() -> String {
    start(|_, mut client| {
        thread::sleep(Duration::from_secs(11));
        drop(write!(client, "{OK}{VALUE}"));
    })
}

/// The address of a node whose first three watches are idle, and break after three seconds. Later ones delete `k`.
pub(crate) fn restarting_node() -> String {
    start(|number, mut client| {
        let first = if number == 0 { "event: current\ndata: {}" } else { ": here" };
        let change = if number < 3 { "" } else { "id: 2\ndata: {\"key\": \"k\"}\n\n" };
        drop(write!(client, "{OK}{STREAM}id: 1\n{first}\n\n{change}"));
        thread::sleep(Duration::from_secs(3));
    })
}

/// Answers health checks, and passes every other request to `respond`, with its number.
fn start(respond: fn(usize, TcpStream)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let count = Arc::new(AtomicUsize::new(0));
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let count = Arc::clone(&count);
            thread::spawn(move || {
                let lines = BufReader::new(&client).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                if head.starts_with("GET /health") {
                    drop(write!(client, "{OK}{VALUE}"));
                } else {
                    respond(count.fetch_add(1, SeqCst), client);
                }
            });
        }
    });
    address
}
