//! Reads and writes the messages on a client's WebSocket, within the limits of the process on memory and time.
//!
//! [`serve`] runs a socket. The API supplies a [`Conversation`], which takes messages from the [`Inbox`] and puts
//! answers into the [`Outbox`].
//!
//! WebSocket libraries allocate whatever a frame announces, and keep their largest buffer for as long as the socket is
//! open. So the library only parses and writes the headers of frames, and a message is put together here from the
//! *parts* in which it arrives. A *long* message, of more than [`SHORT_BYTES`], needs reserved memory. If it gets none,
//! the conversation receives only its beginning, with the reason.
//!
//! A socket stays the [`Connection`] that it was before its handshake. It is idle while it has no open request.

mod frames;

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use axum::response::Response;
use bytes::{BufMut, Bytes, BytesMut};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout, timeout_at};
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

use super::request::RATE_MIN;
use super::serve::HEAD_BYTES;
use super::{ActiveRequest, Connection, SEND_WAIT};
use crate::server::limits::{Cause, Claim, Reservation, Shortage, with_copies};
use frames::{Decoder, Part, Piece, Violation};

/// The size of the buffer in each direction.
const BUFFER_BYTES: usize = 8 << 10;

/// A message of up to this size needs no reservation. The memory that is counted for each connection includes this
/// much, for the headers of an HTTP request.
const SHORT_BYTES: usize = HEAD_BYTES as usize;

/// How many frames may wait for the client. While that many do, the socket reads nothing.
const QUEUED_FRAMES_MAX: usize = 16;

/// A waiting frame of up to this size needs no reserved memory.
const SMALL_FRAME_BYTES: u64 = 1 << 10;

/// How long a client has to read the last frames, and to close its side.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// The protocol that gives the messages of a socket their meaning.
pub(crate) trait Conversation {
    /// Serves messages until the socket should close.
    fn converse(&self, inbox: &mut Inbox, outbox: &Outbox) -> impl Future<Output = Closing> + Send;
}

/// Why a socket ends, as its close frame says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Closing {
    code: CloseCode,
    /// At most 123 bytes.
    reason: &'static str,
}

/// The messages from the client.
pub(crate) struct Inbox {
    socket: ReadHalf<TokioIo<Upgraded>>,
    input: BytesMut,
    decoder: Decoder,
    connection: Arc<Connection>,
    /// For the answers to pings.
    outbox: Outbox,
}

/// The way to the client. All clones share one queue.
#[derive(Clone)]
pub(crate) struct Outbox(mpsc::Sender<Outgoing>);

/// A frame that waits for the client. The last two fields are never read: they only live until the frame has left.
struct Outgoing {
    opcode: OpCode,
    payload: Bytes,
    _memory: Option<Reservation>,
    _response: Option<Box<Response>>,
}

/// Whose memory a long message counts towards, and how long the message may be.
pub(crate) struct Allowance {
    pub(crate) claim: Claim,
    pub(crate) bytes_max: u64,
}

/// A message from the client.
#[derive(Default)]
pub(crate) struct Message {
    /// Only the beginning, if the message was refused.
    pub(crate) bytes: Vec<u8>,
    pub(crate) room: Room,
}

/// The memory of a message.
#[derive(Default)]
pub(crate) enum Room {
    /// The message is short.
    #[default]
    NotNeeded,
    Reserved(Reservation),
    /// The rest of the message was discarded.
    Refused(Refusal),
}

/// Why a long message gets no memory.
pub(crate) enum Refusal {
    /// The sender lacks a required token.
    Outsider,
    /// The message has more than `limit` bytes.
    TooLong {
        limit: u64,
    },
    Shortage(Shortage),
}

/// A long message that is arriving.
struct Upload {
    reservation: Reservation,
    bytes_max: u64,
    /// Keeps the connection from counting as idle.
    _active: ActiveRequest,
}

impl Closing {
    /// The node is stopping.
    pub(crate) const STOPPING: Self =
        Self { code: CloseCode::Away, reason: "the node is stopping; connect to another one" };

    const BY_CLIENT: Self = Self { code: CloseCode::Normal, reason: "" };

    const UNUSED: Self = Self {
        code: CloseCode::Normal,
        reason: "the socket was not in use; open another one for the next request",
    };

    const TOO_SLOW: Self = Self {
        code: CloseCode::Policy,
        reason: "a message arrives too slowly, and was dropped; send it again on a new socket",
    };
}

/// Holds a conversation on a connection whose handshake is complete, and then closes the socket.
pub(crate) async fn serve(
    upgraded: Upgraded,
    connection: &Arc<Connection>,
    conversation: &impl Conversation,
) {
    connection.is_web_socket.store(true, Relaxed);
    let (reading, writing) = tokio::io::split(TokioIo::new(upgraded));
    let (queue, queued) = mpsc::channel(QUEUED_FRAMES_MAX);
    let outbox = Outbox(queue);
    let mut inbox = Inbox {
        socket: reading,
        input: BytesMut::new(),
        decoder: Decoder::default(),
        connection: Arc::clone(connection),
        outbox: outbox.clone(),
    };

    let mut writing = pin!(write_frames(writing, queued));
    let closing = tokio::select! {
        closing = conversation.converse(&mut inbox, &outbox) => closing,
        () = closed_from_outside(connection) => Closing::UNUSED,
        // The client has left, or has stopped reading.
        _ = &mut writing => return,
    };

    let close = async {
        // Only `writing` empties the queue, so it must keep running while the close frame waits for a place there.
        let (_, written) = tokio::join!(outbox.close(closing), writing);
        written?;
        // Closing with unread input would reset the connection, and the client might miss the last frames.
        tokio::io::copy(&mut inbox.socket, &mut tokio::io::sink()).await
    };
    let _ = timeout(CLOSE_WAIT, close).await;
}

/// Completes when the connection is closed because it is idle or unread, or to make room.
async fn closed_from_outside(connection: &Connection) {
    poll_fn(|context| {
        connection.activity.task.register(context.waker());
        if connection.activity.closed.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Writes frames up to the first close frame. Those that are ready together share a system call.
async fn write_frames(
    socket: WriteHalf<TokioIo<Upgraded>>,
    mut queued: mpsc::Receiver<Outgoing>,
) -> io::Result<()> {
    let mut socket = BufWriter::with_capacity(BUFFER_BYTES, socket);
    let mut head = Vec::new();
    while let Some(frame) = queued.recv().await {
        let header = FrameHeader { opcode: frame.opcode, ..FrameHeader::default() };
        head.clear();
        header.format(frame.payload.len() as u64, &mut head).map_err(io::Error::other)?;
        socket.write_all(&head).await?;
        socket.write_all(&frame.payload).await?;

        if frame.opcode == OpCode::Control(Control::Close) {
            break;
        }
        if queued.is_empty() {
            socket.flush().await?;
        }
    }
    socket.shutdown().await
}

impl Outbox {
    /// Queues a text without reserving memory for it, so it must be short.
    pub(crate) async fn send(&self, text: Vec<u8>) {
        self.queue(Outgoing::text(text, None)).await;
    }

    /// Queues a text that is not the last of its response. `payer` is a reservation of some client. If given, the text
    /// counts towards that client's memory.
    pub(crate) async fn send_part(&self, text: Vec<u8>, payer: Option<&Reservation>) {
        self.queue(Outgoing::text(text, payer)).await;
    }

    /// Queues the last text of a response. The response is kept until the text has left, so that its request still
    /// counts as open, and the deadlines for slow readers still apply.
    pub(crate) async fn send_last(&self, text: Vec<u8>, response: Response) {
        // The payer is the `Reservation` in the response's extensions, if there is one.
        let frame = Outgoing::text(text, response.extensions().get());
        self.queue(Outgoing { _response: Some(Box::new(response)), ..frame }).await;
    }

    async fn close(&self, closing: Closing) {
        let mut payload = BytesMut::new();
        payload.put_u16(closing.code.into());
        payload.put_slice(closing.reason.as_bytes());
        self.queue(Outgoing::new(OpCode::Control(Control::Close), payload.freeze())).await;
    }

    async fn queue(&self, frame: Outgoing) {
        // After an error, `serve` ends the conversation.
        let _ = self.0.send(frame).await;
    }
}

impl Outgoing {
    fn new(opcode: OpCode, payload: Bytes) -> Self {
        Self { opcode, payload, _memory: None, _response: None }
    }

    fn text(text: Vec<u8>, payer: Option<&Reservation>) -> Self {
        let memory = payer.map(|reservation| reservation.separate_including(SMALL_FRAME_BYTES));
        if let Some(memory) = &memory {
            // The text exists already, so its memory is counted whether or not any is available.
            memory.force(text.capacity() as u64);
        }
        Self { _memory: memory, ..Self::new(OpCode::Data(Data::Text), text.into()) }
    }
}

impl Inbox {
    /// Reads the next message. If the message is long, `allowance` is called with its beginning, and says who pays for
    /// it. Dropping the future loses the message.
    pub(crate) async fn next(
        &mut self,
        allowance: impl Fn(&[u8]) -> Allowance,
    ) -> Result<Message, Closing> {
        // Wait until the outbox has room, so that a client which does not read its answers can send no more requests.
        let _ = self.outbox.0.reserve().await;

        let pause_max = SEND_WAIT.min(self.connection.all.limits.idle);
        let mut message = Message::default();
        let mut upload = None;
        let mut part = self.next_part().await?;
        let mut deadline = Instant::now() + pause_max;

        loop {
            let adding_began = Instant::now();
            self.add_part(&mut message, &mut upload, &part, &allowance).await;
            if part.is_last {
                break;
            }

            // Each byte postpones the deadline by the time that it may take at `RATE_MIN`. The time spent in
            // `add_part`, waiting for memory, is not the client's fault, so it is added too. But a fast start must not
            // buy a long silence, so the deadline is never more than `pause_max` away.
            let earned = Duration::from_micros(part.bytes.len() as u64 * 1_000_000 / RATE_MIN);
            deadline = (deadline + earned + adding_began.elapsed()).min(Instant::now() + pause_max);
            drop(part);
            let Ok(next) = timeout_at(deadline, self.next_part()).await else {
                let Connection { all, address, .. } = &*self.connection;
                all.limits.refusals.count(Cause::SlowUpload, address);
                return Err(Closing::TOO_SLOW);
            };
            part = next?;
        }

        // This ends the connection's deadline for a half-received message. Its idle time keeps running, and starts anew
        // only if the message turns out to be a request.
        self.connection.note_complete_arrival();
        Ok(message)
    }

    /// Adds a part to a message, and reserves memory once the message is long. If that fails, the message is cut short
    /// and marked as refused, and its further parts are discarded.
    async fn add_part(
        &mut self,
        message: &mut Message,
        upload: &mut Option<Upload>,
        part: &Part,
        allowance: impl Fn(&[u8]) -> Allowance,
    ) {
        if matches!(message.room, Room::Refused(_)) {
            return;
        }
        message.bytes.extend_from_slice(&part.bytes);
        if message.bytes.len() <= SHORT_BYTES {
            return;
        }

        // `announced` is the rest of the current frame, as its header says. Memory for that is reserved in advance.
        let length = (message.bytes.len() as u64).saturating_add(part.announced);
        let grown = match upload {
            Some(upload) => upload.grow_to(length).await,
            None => match Upload::begin(&self.connection, allowance(&message.bytes)) {
                Ok(begun) => upload.insert(begun).grow_to(length).await,
                Err(refusal) => Err(refusal),
            },
        };

        match grown {
            Ok(reservation) => {
                message.bytes.reserve(part.announced as usize);
                message.room = Room::Reserved(reservation);
            }
            Err(refusal) => {
                message.bytes.truncate(SHORT_BYTES);
                message.bytes.shrink_to_fit();
                message.room = Room::Refused(refusal);
                if let Some(upload) = upload {
                    upload.reservation.resize(0);
                }
            }
        }
    }

    /// Reads up to the next part of a message, and answers the pings before it.
    async fn next_part(&mut self) -> Result<Part, Closing> {
        loop {
            // One read may bring a thousand frames. Other tasks may run between them.
            consume_budget().await;
            let piece = self
                .decoder
                .next(&mut self.input)
                .map_err(|Violation(reason)| Closing { code: CloseCode::Protocol, reason })?;
            match piece {
                Some(Piece::Data(part)) => return Ok(part),
                Some(Piece::Ping(payload)) => {
                    self.connection.note_complete_arrival();
                    let payload = Bytes::copy_from_slice(&payload);
                    self.outbox.queue(Outgoing::new(OpCode::Control(Control::Pong), payload)).await;
                }
                Some(Piece::Pong) => self.connection.note_complete_arrival(),
                Some(Piece::Close) => return Err(Closing::BY_CLIENT),
                None => self.read_more().await?,
            }
        }
    }

    async fn read_more(&mut self) -> Result<(), Closing> {
        self.input.reserve(BUFFER_BYTES.saturating_sub(self.input.len()));
        match self.socket.read_buf(&mut self.input).await {
            Ok(1..) => Ok(()),
            // If the client has not left, the connection was closed from outside.
            Ok(0) | Err(_) => Err(Closing::UNUSED),
        }
    }
}

impl Upload {
    fn begin(connection: &Arc<Connection>, allowance: Allowance) -> Result<Self, Refusal> {
        // `is_known` is false if the sender lacks a required token.
        if !allowance.claim.is_known {
            return Err(Refusal::Outsider);
        }
        Ok(Self {
            reservation: Reservation::new(&connection.all.limits, &allowance.claim),
            bytes_max: allowance.bytes_max,
            _active: connection.begin(allowance.claim.is_known),
        })
    }

    /// Makes room for a message of this many bytes, and for the copies that are made of it on its way through the
    /// process. The returned clone shares that memory, and keeps it after the upload has ended.
    async fn grow_to(&self, length: u64) -> Result<Reservation, Refusal> {
        if length > self.bytes_max {
            return Err(Refusal::TooLong { limit: self.bytes_max });
        }
        let missing = with_copies(length).saturating_sub(self.reservation.bytes());
        self.reservation.grow(missing).await.map_err(Refusal::Shortage)?;
        Ok(self.reservation.clone())
    }
}
