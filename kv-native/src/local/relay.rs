//! A TCP relay that delays, limits, stalls, cuts or changes what it forwards. It needs no special rights.
//!
//! `kv play`, the tests and the benchmarks use it to give the connections on one machine the faults of a real network.
//! A `Link` describes the faults. A *filter* is a function that sees each chunk of bytes, and may change it.
//!
//! [`start`] puts a relay in front of one address. [`Links`] instead gives each node its own relay to dial through.
//! That relay knows both ends of a connection, and applies the faults of that pair of nodes.
//!
//! Each relay runs in a thread of its own until the process ends.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::ops::ControlFlow;
use std::time::Duration;
use std::{io, thread};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until};

use crate::server::link::tune;

/// The most bytes that are read at once.
const CHUNK_BYTES: usize = 16 << 10;
/// The most chunks that are under way in one direction.
const CHUNKS_MAX: usize = 1_024;
/// The longest line in which a node may name the address that it wants.
const ADDRESS_LINE_BYTES_MAX: u64 = 300;

/// The pause after a failure to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What each direction of a connection is like. The default has no faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Half of the time that is added to a round trip.
    pub latency: Duration,
    /// `None` for no limit.
    pub bytes_per_second: Option<NonZeroU32>,
    /// Connections are closed, which both ends notice at once.
    pub is_cut: bool,
    /// Connections stay open, but all data waits, as if packets were dropped.
    pub is_stalled: bool,
}

/// Which end of a connection has sent a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The end that has dialled.
    Client,
    /// The end that has accepted.
    Server,
}

/// The filter that forwards everything as it is.
pub fn unchanged(_: Side, _: &mut Vec<u8>) -> ControlFlow<()> {
    ControlFlow::Continue(())
}

/// Starts a relay to `target`, and returns its address.
///
/// Each connection gets a clone of `filter`, which may change every chunk. If the filter returns `Break`, the
/// connection is closed after that chunk.
///
/// # Errors
///
/// If no port can be opened, or no thread started.
pub fn start(
    target: &str,
    link: Link,
    filter: impl FnMut(Side, &mut Vec<u8>) -> ControlFlow<()> + Clone + Send + 'static,
) -> io::Result<String> {
    let target = target.to_owned();
    let address = listen(async move |client| {
        let server = TcpStream::connect(target).await?;
        // `forward` follows the changes of a link through a channel. This link never changes.
        forward(client, server, &watch::Sender::new(link), filter).await
    })?;
    Ok(address.to_string())
}

/// The links between some nodes, which can be changed while they are in use. Clones share the links.
#[derive(Clone, Debug)]
pub struct Links {
    addresses: Vec<String>,
    /// Each link by the positions of its two nodes, the smaller one first.
    links: BTreeMap<[usize; 2], watch::Sender<Link>>,
}

impl Links {
    /// Links without faults. The other methods identify a node by its position in `addresses`.
    #[must_use]
    pub fn new(addresses: Vec<String>) -> Self {
        let pairs = (0..addresses.len()).flat_map(|high| (0..high).map(move |low| [low, high]));
        Self { addresses, links: pairs.map(|ends| (ends, watch::Sender::default())).collect() }
    }

    /// Starts the relay of a node, and returns the value of its option `--relay`.
    ///
    /// The node sends the address that it wants as a line, and gets one byte once it is connected.
    ///
    /// # Errors
    ///
    /// If no port can be opened, or no thread started.
    pub fn start_relay(&self, node: usize) -> io::Result<SocketAddr> {
        let links = self.clone();
        listen(async move |client| links.connect(node, client).await)
    }

    /// Changes the link between two nodes, if they have one.
    pub fn set(&self, one: usize, other: usize, link: Link) {
        if let Some(current) = self.between(one, other) {
            current.send_replace(link);
        }
    }

    fn between(&self, one: usize, other: usize) -> Option<&watch::Sender<Link>> {
        self.links.get(&[one.min(other), one.max(other)])
    }

    /// Connects the node at position `from` to the address that it asks for, through the link between the two.
    async fn connect(self, from: usize, mut client: TcpStream) -> io::Result<()> {
        let mut line = String::new();
        BufReader::new((&mut client).take(ADDRESS_LINE_BYTES_MAX)).read_line(&mut line).await?;
        let to = self.addresses.iter().position(|address| address == line.trim());

        // The link to a node that somebody has added by hand has no faults.
        let link = to.and_then(|to| self.between(from, to)).cloned().unwrap_or_default();
        let state = wait_for(&link, |link| !link.is_stalled).await;
        if state.is_cut {
            return Ok(());
        }

        let server = TcpStream::connect(line.trim()).await?;
        // Tell the node that it is connected.
        client.write_u8(b'\n').await?;
        forward(client, server, &link, unchanged).await
    }
}

/// Listens on a free port in a new thread, and passes each connection to `serve`. Returns the address.
fn listen(
    serve: impl AsyncFnOnce(TcpStream) -> io::Result<()> + Clone + Send + 'static,
) -> io::Result<SocketAddr> {
    let listener = std::net::TcpListener::bind(("127.0.0.1", 0))?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;

    thread::Builder::new().name("relay".into()).spawn(move || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        LocalSet::new().block_on(&runtime, async {
            let listener = TcpListener::from_std(listener)?;
            loop {
                match listener.accept().await {
                    // An error closes the connection, and so reaches the client.
                    Ok((client, _)) => drop(spawn_local(serve.clone()(client))),
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                }
            }
        })
    })?;
    Ok(address)
}

/// Copies both directions of a connection, until they have ended or the link is cut.
async fn forward(
    mut client: TcpStream,
    mut server: TcpStream,
    link: &watch::Sender<Link>,
    filter: impl FnMut(Side, &mut Vec<u8>) -> ControlFlow<()>,
) -> io::Result<()> {
    tune(&client);
    tune(&server);
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();

    // Both directions share the filter. They run in one task, so they never borrow it at the same time.
    let filter = RefCell::new(filter);
    let copy_to_server =
        copy(from_client, to_server, link, |bytes| filter.borrow_mut()(Side::Client, bytes));
    let copy_to_client =
        copy(from_server, to_client, link, |bytes| filter.borrow_mut()(Side::Server, bytes));

    tokio::select! {
        biased;
        _ = wait_for(link, |link| link.is_cut) => Ok(()),
        end = async { tokio::try_join!(copy_to_server, copy_to_client) } => end.map(drop),
    }
}

/// Bytes that have been read, and wait out the latency of their link.
struct Chunk {
    bytes: Vec<u8>,
    due: Instant,
    /// Whether the filter closes the connection after this chunk.
    is_last: bool,
}

/// Copies one direction. It keeps reading while earlier bytes wait, so the delays do not add up.
async fn copy(
    from: ReadHalf<'_>,
    to: WriteHalf<'_>,
    link: &watch::Sender<Link>,
    filter: impl Fn(&mut Vec<u8>) -> ControlFlow<()>,
) -> io::Result<()> {
    let (sender, under_way) = mpsc::channel(CHUNKS_MAX);
    tokio::try_join!(read_chunks(from, sender, link, filter), write_chunks(under_way, to)).map(drop)
}

/// Reads at the rate of the link, and queues each filtered chunk with the time at which it is due. Returning closes the
/// queue, so `write_chunks` sends what is left, and ends too.
async fn read_chunks(
    mut from: ReadHalf<'_>,
    under_way: mpsc::Sender<Chunk>,
    link: &watch::Sender<Link>,
    filter: impl Fn(&mut Vec<u8>) -> ControlFlow<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    // With a limited rate: the time at which the link will have carried all bytes that were read so far.
    let mut busy_until = Instant::now();
    loop {
        let read = from.read(&mut buffer).await;

        // A stalled link also hides the end of a connection.
        let Link { latency, bytes_per_second, .. } = wait_for(link, |link| !link.is_stalled).await;
        let length = match read {
            Ok(0) | Err(_) => return Ok(()),
            Ok(length) => length,
        };

        if let Some(rate) = bytes_per_second {
            // An idle link saves up no capacity, so `busy_until` first moves up to `latency` before now. That slack
            // lets a thread that has woken up late catch up. Then add the time that these bytes take at this rate.
            busy_until += busy_until.elapsed().saturating_sub(latency);
            busy_until += Duration::from_secs(length as u64) / rate.get();
            wait_until(busy_until).await;
        }

        let mut bytes = buffer[..length].to_vec();
        let is_last = filter(&mut bytes).is_break();
        let sent = under_way.send(Chunk { bytes, due: Instant::now() + latency, is_last }).await;
        if sent.is_err() || is_last {
            return Ok(());
        }
    }
}

/// Writes each chunk once it is due.
async fn write_chunks(
    mut under_way: mpsc::Receiver<Chunk>,
    mut to: WriteHalf<'_>,
) -> io::Result<()> {
    while let Some(chunk) = under_way.recv().await {
        wait_until(chunk.due).await;
        to.write_all(&chunk.bytes).await?;
        if chunk.is_last {
            // An error also ends the other direction, so the whole connection closes.
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
    }
    to.shutdown().await
}

/// Waits until a condition holds for a link, and returns the link's state at that moment.
async fn wait_for(link: &watch::Sender<Link>, condition: fn(&Link) -> bool) -> Link {
    // The wait fails only if the channel has no sender. `link` is one, so the default is never used.
    link.subscribe().wait_for(condition).await.as_deref().copied().unwrap_or_default()
}

async fn wait_until(due: Instant) {
    // Even a timer that is due would add a millisecond.
    if Instant::now() < due {
        sleep_until(due).await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::time::{Duration, Instant};

    use super::{Link, start, unchanged};

    #[test]
    fn an_answer_takes_at_least_the_round_trip() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let link = Link { latency: Duration::from_millis(25), ..Link::default() };
        let address = start(&server.local_addr().unwrap().to_string(), link, unchanged).unwrap();
        let mut client = TcpStream::connect(address).unwrap();
        let (mut server, _) = server.accept().unwrap();
        let sent = Instant::now();
        let mut byte = [0];
        client.write_all(b"a").unwrap();
        server.read_exact(&mut byte).unwrap();
        server.write_all(&byte.to_ascii_uppercase()).unwrap();
        client.read_exact(&mut byte).unwrap();
        assert!(byte == *b"A" && 2 * link.latency <= sent.elapsed());
    }
}
