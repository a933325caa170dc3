//! Lets the small answers on a connection with HTTP/2 share a system call.
//!
//! The HTTP library flushes after every piece of data of 256 bytes or more, which would cost a system call for each
//! answer. [`Gathering`] wraps the socket, keeps small writes in a buffer, and ignores their flush. Instead, it wakes
//! the connection's own task. That task runs again after all other tasks that were ready, which may add their answers.
//! It then reads from the socket, and that read sends the buffer.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes that are kept back.
const UNSENT_BYTES_MAX: usize = 16 << 10;

/// A socket that can say whether it carries HTTP/2, where many requests share one connection.
pub(super) trait Multiplexed {
    fn is_http_2(&self) -> bool;
}

/// A socket that keeps small writes back until its next read. So its owner must keep reading from it, as a connection
/// with HTTP/2 does.
pub(super) struct Gathering<S> {
    socket: S,
    /// The bytes that are kept back.
    unsent: BytesMut,
    /// Whether bytes were kept back since the last flush of the socket. `unsent` may be empty by now, if its bytes were
    /// written but not flushed.
    needs_flush: bool,
}

impl<S: AsyncWrite + Unpin> Gathering<S> {
    pub(super) fn new(socket: S) -> Self {
        Self { socket, unsent: BytesMut::new(), needs_flush: false }
    }

    /// Writes all bytes that were kept back.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.unsent.advance(written),
            }
        }

        // An idle connection keeps no buffer.
        self.unsent = BytesMut::new();
        Poll::Ready(Ok(()))
    }

    fn poll_send_and_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        ready!(Pin::new(&mut self.socket).poll_flush(context))?;
        self.needs_flush = false;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.needs_flush {
            // `?` passes an error on, and `let _` ignores `Pending`: a send that cannot finish must not hold up the
            // read. The task is woken once the peer takes more.
            let _ = self.poll_send_and_flush(context)?;
        }
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Multiplexed + Unpin> AsyncWrite for Gathering<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        if UNSENT_BYTES_MAX < self.unsent.len() + bytes {
            ready!(self.poll_send(context))?;
        }

        // Large writes, and all writes of HTTP/1, go straight to the socket, after any bytes that were kept back.
        let is_large = UNSENT_BYTES_MAX / 2 < bytes;
        if is_large || !self.socket.is_http_2() {
            ready!(self.poll_send(context))?;
            return Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        }

        // Have this task polled again, so that there is a next read, which sends the bytes.
        if self.unsent.is_empty() {
            context.waker().wake_by_ref();
        }
        self.needs_flush = true;
        for slice in slices {
            self.unsent.extend_from_slice(slice);
        }
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Bytes that were kept back leave at the next read.
        if !self.unsent.is_empty() {
            return Poll::Ready(Ok(()));
        }
        self.poll_send_and_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    impl Multiplexed for DuplexStream {
        fn is_http_2(&self) -> bool {
            true
        }
    }

    fn arrived(peer: &mut DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(2 * UNSENT_BYTES_MAX);
        let _ = peer.read_buf(&mut bytes).now_or_never();
        bytes
    }

    #[tokio::test]
    async fn small_writes_leave_together_at_the_next_read() {
        let (socket, mut peer) = duplex(2 * UNSENT_BYTES_MAX);
        let mut socket = Gathering::new(socket);
        for part in ["a", "b"] {
            socket.write_all(part.as_bytes()).await.unwrap();
            socket.flush().await.unwrap();
        }
        assert_eq!(arrived(&mut peer), b"");
        assert!(socket.read_u8().now_or_never().is_none());
        assert_eq!(arrived(&mut peer), b"ab");
    }

    #[tokio::test]
    async fn a_large_write_and_the_end_come_after_the_small_ones() {
        let (socket, mut peer) = duplex(2 * UNSENT_BYTES_MAX);
        let mut socket = Gathering::new(socket);
        let parts = [vec![1], vec![2; UNSENT_BYTES_MAX], vec![3]];
        for part in &parts {
            socket.write_all(part).await.unwrap();
        }
        socket.shutdown().await.unwrap();
        assert_eq!(arrived(&mut peer), parts.concat());
    }
}
