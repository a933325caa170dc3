//! A TCP relay in front of a node that loses chosen responses, after the node has carried out their requests.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

/// A running relay.
pub(super) struct Relay {
    pub(super) address: String,
    lost: Arc<AtomicUsize>,
}

impl Relay {
    /// Forwards everything to `node`, but closes a connection instead of passing on the response to a request that
    /// contains `marker`.
    pub(super) fn start(node: &str, marker: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay =
            Self { address: listener.local_addr().unwrap().to_string(), lost: Arc::default() };
        let (node, lost) = (node.to_owned(), Arc::clone(&relay.lost));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (node, lost) = (TcpStream::connect(&node).unwrap(), Arc::clone(&lost));
                thread::spawn(move || serve(&client, &node, marker, &lost));
            }
        });
        relay
    }

    /// How many responses were lost.
    pub(super) fn lost(&self) -> usize {
        self.lost.load(SeqCst)
    }
}

fn serve(client: &TcpStream, node: &TcpStream, marker: &str, lost: &AtomicUsize) {
    let is_marked = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            copy_while(client, node, |bytes| {
                is_marked.fetch_or(String::from_utf8_lossy(bytes).contains(marker), SeqCst);
                true
            });
        });
        copy_while(node, client, |_| {
            let is_lost = is_marked.load(SeqCst);
            lost.fetch_add(is_lost.into(), SeqCst);
            !is_lost
        });
    });
}

fn copy_while(mut from: &TcpStream, mut to: &TcpStream, passes: impl Fn(&[u8]) -> bool) {
    let mut buffer = [0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        if !passes(&buffer[..length]) || to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    // The other side may have closed it already.
    let _ = to.shutdown(Shutdown::Both);
}
