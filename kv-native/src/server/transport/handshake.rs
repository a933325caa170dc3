//! The first frames of a link.
//!
//! All releases since 0.2.0 understand each other's hello. The core then decides whether they can share a cluster. The
//! hello of an earlier one does not decode, so it never gets a link, and the log says why.

use bytes::Bytes;
use futures_util::{Sink, SinkExt, Stream};
use kv_core::model::id::NodeId;
use kv_core::model::message::Hello;
use kv_core::peers::links::{CloseReason, HELLO_WAIT, NameClash, Process};
use kv_core::primitives::codec;
use tokio::time::timeout;
use tracing::debug;

use super::simultaneous_dials::{Handshakes, Turn};
use super::{ConnectionError, Frame, Out, next_binary, unreadable};
use crate::server::clock::duration;
use crate::server::config::{Address, check_name};
use crate::server::driver::{Control, Handle};

/// Sent instead of a hello, to get that of the peer without a link.
pub(super) const WHO: &[u8] = b"who?";

/// Exchanges hellos for one process.
pub(super) struct Greeter {
    handle: Handle,
    process: Process,
    handshakes: Handshakes,
}

impl Greeter {
    pub(super) fn new(handle: Handle, process: Process) -> Self {
        Self { handle, process, handshakes: Handshakes::default() }
    }

    /// Waits for this node's [turn](Handshakes::turn) with a peer.
    pub(super) async fn turn(&self, peer: NodeId) -> Option<Turn> {
        self.handshakes.turn(self.handle.status().hello.node, peer).await
    }

    /// Sends this node's hello, and receives that of the peer with its process. `who` names the peer in log
    /// lines.
    pub(super) async fn greet(
        &self,
        who: &str,
        sink: &mut (impl Sink<Out, Error = String> + Unpin),
        stream: &mut (impl Stream<Item = Result<Frame, ConnectionError>> + Unpin),
    ) -> Result<(Hello, Process), ConnectionError> {
        sink.send(self.hello()).await.map_err(ConnectionError::Lost)?;
        self.check(who, receive(stream).await?, sink).await
    }

    /// The same in the opposite order, for a peer that has dialled.
    pub(super) async fn greet_back(
        &self,
        who: &str,
        sink: &mut (impl Sink<Out, Error = String> + Unpin),
        stream: &mut (impl Stream<Item = Result<Frame, ConnectionError>> + Unpin),
    ) -> Result<((Hello, Process), Option<Turn>), ConnectionError> {
        let received = receive(stream).await;
        let turn = match &received {
            Ok((peer, _)) => self.turn(peer.node).await,
            // The peer gets a hello all the same, so that an earlier release can log what is wrong.
            Err(_) => None,
        };
        let (sent, received) = (sink.send(self.hello()).await, received?);
        sent.map_err(ConnectionError::Lost)?;
        Ok((self.check(who, received, sink).await?, turn))
    }

    fn hello(&self) -> Out {
        Out::Binary(Bytes::from(codec::encode_frame(&(&self.handle.status().hello, self.process))))
    }

    /// Refuses a peer whose hello is invalid, or claims this node's name.
    async fn check(
        &self,
        who: &str,
        (peer, process): (Hello, Process),
        sink: &mut (impl Sink<Out, Error = String> + Unpin),
    ) -> Result<(Hello, Process), ConnectionError> {
        let own = self.handle.status().hello.clone();
        check_name(&peer.name).map_err(|misuse| ConnectionError::Protocol(misuse.0))?;
        Address::parse(&peer.address).map_err(ConnectionError::Protocol)?;
        let Some(clash) = NameClash::between((&own, self.process), (&peer, process)) else {
            debug!(who, peer = peer.name, "received a hello");
            return Ok((peer, process));
        };
        let reason = match clash {
            NameClash::Myself => return Err(ConnectionError::Myself),
            NameClash::Original => return Err(ConnectionError::Refused(CloseReason::Copied)),
            NameClash::Copy => CloseReason::Copied,
            NameClash::Holder | NameClash::Namesake => CloseReason::SameName,
        };
        // Sent before the connection closes, so that both nodes log the reason.
        let _ = sink.send(Out::Close(reason)).await;
        match clash {
            NameClash::Holder => return Err(ConnectionError::Refused(CloseReason::NameTaken)),
            NameClash::Namesake => self.handle.control(Control::Namesake(Box::new(peer))),
            _ => {}
        }
        Err(ConnectionError::Protocol(reason.text().into()))
    }
}

pub(super) async fn receive(
    stream: &mut (impl Stream<Item = Result<Frame, ConnectionError>> + Unpin),
) -> Result<(Hello, Process), ConnectionError> {
    let first = timeout(duration(HELLO_WAIT), next_binary(stream));
    let frame = first.await.map_err(|_| ConnectionError::Lost("it sent no hello".into()))??;
    if frame == WHO {
        return Err(ConnectionError::Lost("it only asked who answers here".into()));
    }
    codec::decode_frame(&frame).map_err(|error| unreadable("hello", error))
}
