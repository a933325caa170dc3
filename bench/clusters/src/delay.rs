//! Puts a distance between the nodes of a cluster, without special rights: they dial relays that delay all data.

use std::io;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// Starts a relay to an address, which runs in a thread of its own until the process ends. Returns its address.
pub(crate) fn relay(target: &str, round_trip: Duration) -> Result<String> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let (address, target) = (listener.local_addr()?.to_string(), target.to_owned());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || runtime.block_on(accept(listener, &target, round_trip / 2)));
    Ok(address)
}

async fn accept(listener: std::net::TcpListener, target: &str, delay: Duration) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let (near, _) = listener.accept().await?;
        // The node may not listen yet. Its peer dials again.
        let Ok(far) = TcpStream::connect(target).await else { continue };
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let (near, far) = (near.into_split(), far.into_split());
        tokio::spawn(pass_on(near.0, far.1, delay));
        tokio::spawn(pass_on(far.0, near.1, delay));
    }
}

/// Reads while earlier data waits, so the delay does not limit the bandwidth.
async fn pass_on(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
) -> io::Result<()> {
    let (read, mut waiting) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(bytes @ 1..) = from.read(&mut buffer).await
            && read.send((Instant::now() + delay, buffer[..bytes].to_vec())).is_ok()
        {}
    });
    while let Some((due, bytes)) = waiting.recv().await {
        sleep_until(due).await;
        to.write_all(&bytes).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn an_answer_takes_at_least_the_round_trip() {
        let (server, round_trip) =
            (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), Duration::from_millis(50));
        let address = relay(&server.local_addr().unwrap().to_string(), round_trip).unwrap();
        let mut client = std::net::TcpStream::connect(address).unwrap();
        let (mut server, start, mut byte) = (server.accept().unwrap().0, Instant::now(), [0]);
        client.write_all(b"a").unwrap();
        server.read_exact(&mut byte).unwrap();
        server.write_all(&byte.to_ascii_uppercase()).unwrap();
        client.read_exact(&mut byte).unwrap();
        assert!(byte == *b"A" && round_trip <= start.elapsed());
    }
}
