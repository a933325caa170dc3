//! The accepting side of the links between nodes: `/ws/peer` on every address that the node listens on.
//!
//! The request becomes a WebSocket, on which the nodes introduce themselves with *hellos*. The driver then decides
//! whether the connection becomes their link. The functions at the end translate between the WebSocket types of axum
//! and those of the transport, which also serve the dialling side.

use std::future::ready;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::{SinkExt, StreamExt};
use kv_core::peers::links::CloseReason;
use tokio_tungstenite::tungstenite;

use super::checksums::{Checksums, ping_payload, pong};
use super::{
    ConnectionError, READ_BYTES, ReceivedFrame, SOCKET_FRAME_BYTES_MAX, SentFrame, Transport, Trust,
};
use crate::server::connections::Peer;
use crate::server::secure::Channel;

impl Transport {
    /// Accepts a connection from another node, whose handshake has these headers.
    pub(crate) fn accept(
        self,
        from: Peer,
        headers: &HeaderMap,
        upgrade: WebSocketUpgrade,
    ) -> Response {
        let checksums = Checksums::announced_in(headers);
        let has_checksums = checksums.are_agreed();
        let mut response = upgrade
            .max_message_size(SOCKET_FRAME_BYTES_MAX)
            .max_frame_size(SOCKET_FRAME_BYTES_MAX)
            .write_buffer_size(super::WRITE_BYTES)
            .read_buffer_size(READ_BYTES)
            .on_upgrade(move |socket| async move { self.serve(from, socket, checksums).await });

        if has_checksums {
            Checksums::announce(response.headers_mut());
        }
        response
    }

    /// Exchanges hellos, and runs the link if the driver keeps it.
    async fn serve(&self, from: Peer, socket: WebSocket, checksums: Checksums) {
        let who = from.address.to_string();
        let trust = match from.connection.channel() {
            Channel::Link(key) => Trust::Secret(key.clone()),
            Channel::Plain | Channel::Client(_) => Trust::None,
        };

        let (sink, stream) = socket.split();
        let mut sent = checksums.clone();
        let mut received = checksums;
        let mut stream =
            stream.map(move |message| received.verify(frame_of(message.map_err(error_of)?)));
        let mut sink = sink
            .sink_map_err(|error| error.to_string())
            .with(move |out| ready(Ok::<_, String>(message_of(sent.append(out)))));

        let (greeting, handshake_lock) =
            match self.greeter.greet_back(&who, &mut sink, &mut stream).await {
                Ok(greeted) => greeted,
                Err(error) => {
                    self.report_end(&who, &trust, &error);
                    return;
                }
            };

        // While the link exists, its connection counts as in use, and is not closed to make room for clients.
        let is_known = true;
        let _in_use = from.connection.begin(is_known);

        // Other handshakes with this peer wait until the driver has decided about this one.
        let dialled_address = None;
        let link = self.offer(&greeting, trust, dialled_address, &mut sink).await;
        drop(handshake_lock);

        if let Some(link) = link {
            self.run(link, sink, stream, from.connection.has_read()).await;
        }
    }
}

fn message_of(out: SentFrame) -> Message {
    match out {
        SentFrame::Binary(bytes) => Message::Binary(bytes),
        SentFrame::Ping(number) => Message::Ping(ping_payload(number)),
        SentFrame::Close(reason) => {
            Message::Close(Some(CloseFrame { code: reason as u16, reason: reason.text().into() }))
        }
    }
}

fn frame_of(message: Message) -> ReceivedFrame {
    match message {
        Message::Binary(bytes) => ReceivedFrame::Binary(bytes),
        Message::Ping(_) => ReceivedFrame::Ping,
        Message::Pong(payload) => pong(&payload),
        Message::Text(_) => ReceivedFrame::Text,
        Message::Close(frame) => {
            ReceivedFrame::Close(frame.and_then(|frame| CloseReason::of_code(frame.code)))
        }
    }
}

fn error_of(error: axum::Error) -> ConnectionError {
    match error.into_inner().downcast::<tungstenite::Error>() {
        Ok(error) => super::error_of(&error),
        Err(other) => ConnectionError::Lost(other.to_string()),
    }
}
