//! The first frames on a connection between two nodes, in which they introduce themselves.
//!
//! Each sends a *greeting*: its [`Hello`], with its name, address and cluster, and the identity of its process. The
//! node that has dialled goes first. This file refuses a peer whose hello is invalid, whose release is too old, or
//! which has this node's own name. All other decisions are left to the core.

use bytes::Bytes;
use futures_util::{Sink, SinkExt, Stream};
use kv_core::model::id::NodeId;
use kv_core::model::message::Hello;
use kv_core::model::release::ClusterVersion;
use kv_core::peers::links::{CloseReason, HELLO_WAIT, NameClash, Process};
use kv_core::primitives::codec;
use tokio::time::timeout;
use tracing::debug;

use super::simultaneous_dials::{HandshakeLock, Handshakes};
use super::{ConnectionError, ReceivedFrame, SentFrame, next_binary, unreadable};
use crate::server::clock::duration;
use crate::server::config::{Address, check_name};
use crate::server::driver::{Control, Handle};

/// A node sends this instead of a greeting if it only wants to know who is at an address. The peer answers with its own
/// greeting, but no link is opened.
pub(super) const WHO: &[u8] = b"who?";

/// What a peer sends in its first frame.
pub(super) struct Greeting {
    pub(super) hello: Hello,
    pub(super) process: Process,
}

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

    /// Waits until no other handshake with a peer is in progress. See [`Handshakes::lock`].
    pub(super) async fn lock_handshakes(&self, peer: NodeId) -> Option<HandshakeLock> {
        self.handshakes.lock(self.handle.status().hello.node, peer).await
    }

    /// Sends this node's greeting, and receives that of the peer. `who` names the peer in log lines.
    pub(super) async fn greet(
        &self,
        who: &str,
        sink: &mut (impl Sink<SentFrame, Error = String> + Unpin),
        stream: &mut (impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin),
    ) -> Result<Greeting, ConnectionError> {
        sink.send(self.own_greeting()).await.map_err(ConnectionError::Lost)?;
        let greeting = receive(stream).await?;
        self.check_greeting(who, greeting, sink).await
    }

    /// Like [`Self::greet`] in the opposite order, for a peer that has dialled. The caller must hold the returned lock
    /// until the driver has decided about the connection.
    pub(super) async fn greet_back(
        &self,
        who: &str,
        sink: &mut (impl Sink<SentFrame, Error = String> + Unpin),
        stream: &mut (impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin),
    ) -> Result<(Greeting, Option<HandshakeLock>), ConnectionError> {
        let received = receive(stream).await;
        let handshake_lock = match &received {
            Ok(greeting) => self.lock_handshakes(greeting.hello.node).await,
            Err(_) => None,
        };

        // Even after an error, the peer gets a greeting. That answers `WHO`, and lets an earlier release log the
        // problem.
        let sent = sink.send(self.own_greeting()).await;
        let greeting = received?;
        sent.map_err(ConnectionError::Lost)?;

        let greeting = self.check_greeting(who, greeting, sink).await?;
        Ok((greeting, handshake_lock))
    }

    fn own_greeting(&self) -> SentFrame {
        let frame = codec::encode_frame(&(&self.handle.status().hello, self.process));
        SentFrame::Binary(Bytes::from(frame))
    }

    /// Refuses a peer whose hello is invalid, whose release is too old, or which claims this node's name.
    async fn check_greeting(
        &self,
        who: &str,
        greeting: Greeting,
        sink: &mut (impl Sink<SentFrame, Error = String> + Unpin),
    ) -> Result<Greeting, ConnectionError> {
        let Greeting { hello: peer, process } = greeting;
        let own = self.handle.status().hello.clone();
        check_name(&peer.name).map_err(|misuse| ConnectionError::Protocol(misuse.0))?;
        Address::parse(&peer.address).map_err(ConnectionError::Protocol)?;
        if !peer.release.may_link() {
            return Err(ConnectionError::Protocol(format!(
                "the release of {} is too old to share a cluster with this one; start that node with a release that supports cluster version {}",
                peer.name,
                ClusterVersion::BASELINE
            )));
        }

        let Some(clash) = NameClash::between(&own, self.process, &peer, process) else {
            debug!(who, peer = peer.name, "received a hello");
            return Ok(Greeting { hello: peer, process });
        };

        // The two have the same name, so one must give way. This function returns `Refused` if that is this node, and
        // `Protocol` if it is the peer. `reason` is what the peer is told.
        let reason = match clash {
            NameClash::Myself => return Err(ConnectionError::Myself),
            // The peer is an older process on the same data folder, or on a copy of it.
            NameClash::Original => return Err(ConnectionError::Refused(CloseReason::Copied)),
            // The peer is a newer such process.
            NameClash::Copy => CloseReason::Copied,
            // The peer is another machine. A `Holder` is in a cluster while this node is not, so it keeps the name. Any
            // other is a `Namesake`, which is reported to the driver below.
            NameClash::Holder | NameClash::Namesake => CloseReason::SameName,
        };

        // Sent before the connection closes, so that both nodes log the reason.
        let _ = sink.send(SentFrame::Close(reason)).await;
        match clash {
            NameClash::Holder => return Err(ConnectionError::Refused(CloseReason::NameTaken)),
            NameClash::Namesake => self.handle.control(Control::Namesake(Box::new(peer))),
            _ => {}
        }
        Err(ConnectionError::Protocol(reason.text().into()))
    }
}

/// Waits for the first frame of a connection.
pub(super) async fn receive(
    stream: &mut (impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin),
) -> Result<Greeting, ConnectionError> {
    let Ok(first) = timeout(duration(HELLO_WAIT), next_binary(stream)).await else {
        return Err(ConnectionError::Lost("it sent no hello".into()));
    };
    let frame = first?;

    if frame == WHO {
        return Err(ConnectionError::Lost("it only asked who answers here".into()));
    }
    let (hello, process) =
        codec::decode_frame(&frame).map_err(|error| unreadable("hello", error))?;
    Ok(Greeting { hello, process })
}
