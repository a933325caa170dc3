//! The relays through which the nodes of `kv play` dial each other, so that their links can be cut and delayed.
//!
//! Each node has its own relay. It sends the address that it wants as a line, and gets one byte once it is connected.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::server::link::tune;

/// What is wrong with a link.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LinkFault {
    pub(crate) cut: bool,
    /// How much longer a round trip takes.
    pub(crate) delay_ms: u16,
}

/// The faults by the positions of the two nodes, the smaller one first.
pub(super) type LinkFaults = BTreeMap<[usize; 2], LinkFault>;

/// Starts the relay of the node at this position in `nodes`, and returns its address.
pub(super) async fn start(
    from: usize,
    nodes: Vec<String>,
    faults: watch::Receiver<LinkFaults>,
) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let address = listener.local_addr();
    tokio::spawn(async move {
        loop {
            match listener.accept().await {
                // However a connection ends, the node dials again.
                Ok((caller, _)) => {
                    drop(tokio::spawn(relay(caller, from, nodes.clone(), faults.clone())))
                }
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
    });
    address
}

async fn relay(
    mut caller: TcpStream,
    from: usize,
    nodes: Vec<String>,
    faults: watch::Receiver<LinkFaults>,
) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new((&mut caller).take(300)).read_line(&mut line).await?;
    // The link to a node that somebody has added by hand has no faults.
    let to = nodes.iter().position(|node| node == line.trim()).unwrap_or(usize::MAX);
    let fault_in = |faults: &LinkFaults| {
        faults.get(&[from.min(to), from.max(to)]).copied().unwrap_or_default()
    };
    let delay = || Duration::from_millis(fault_in(&faults.borrow()).delay_ms.into()) / 2;
    let passing = async {
        let mut callee = TcpStream::connect(line.trim()).await?;
        [&caller, &callee].into_iter().for_each(tune);
        caller.write_u8(b'\n').await?;
        let ((from_caller, to_caller), (from_callee, to_callee)) = (caller.split(), callee.split());
        tokio::try_join!(pass(from_caller, to_callee, &delay), pass(from_callee, to_caller, &delay))
            .map(drop)
    };
    let mut changes = faults.clone();
    tokio::select! {
        biased;
        _ = changes.wait_for(|faults| fault_in(faults).cut) => Ok(()),
        end = passing => end,
    }
}

/// Copies one direction. It keeps reading while earlier bytes wait, so the delays do not add up.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: &impl Fn() -> Duration,
) -> io::Result<()> {
    let (sender, mut under_way) = mpsc::channel(1_024);
    let reading = async move {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(16 << 10);
            if from.read_buf(&mut buffer).await? == 0
                || sender.send((Instant::now() + delay(), buffer.split())).await.is_err()
            {
                return Ok(());
            }
        }
    };
    let writing = async {
        while let Some((due, bytes)) = under_way.recv().await {
            // Even a timer that is due would add a millisecond.
            if Instant::now() < due {
                sleep_until(due).await;
            }
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(reading, writing).map(drop)
}
