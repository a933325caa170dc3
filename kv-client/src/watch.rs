//! Changes as they happen. If its stream breaks, a watch continues after the last complete event, at any node.

use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use serde::Deserialize;
use serde_json::Value;

use crate::http::{Request, encoded};
use crate::{Client, Error, ErrorKind, Record, Result};

/// A stream that lasted this long has worked, even if nothing changed meanwhile.
const STABLE: Duration = Duration::from_secs(10);
/// The pause before a broken stream is opened again.
const PAUSE: Duration = Duration::from_millis(200);

/// Keys that have changed together: in `strong` by one revision, in `eventual` only one. A deleted key has no values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The position after this event.
    pub id: String,
    /// The new state of each key.
    pub records: Vec<Record>,
}

/// An endless iterator over events. It returns an error, and then ends, if it would miss changes, or if no node has
/// continued it within the client's timeout. A node that is silent for 30 seconds counts as lost.
pub struct Watch {
    client: Client,
    request: Request,
    stream: Box<dyn BufRead + Send>,
    opened: Instant,
    position: String,
    /// The current values, until they are returned.
    first: Option<Event>,
    /// Since when streams have failed without any progress.
    failing_since: Option<Instant>,
    on_reconnect: fn(&Error),
    has_ended: bool,
}

impl Watch {
    /// Opens a watch of `/v1/KEYSPACE/watch` at the first node that can serve it, from now on or after a position.
    /// If the request has the option `current`, the first event has all current values.
    pub fn open(client: &Client, request: Request, after: Option<&str>) -> Result<Self> {
        let first = request.clone().option("after", after.map(encoded));
        let (mut stream, mut records) = (BufReader::new(client.stream(&first)?), Vec::new());
        // Current values that are cut off are dropped, because the next attempt may lack some that they had.
        let (position, has_current) = loop {
            let message = Message::read(&mut stream).ok_or_else(|| lost(&request))?;
            match (message.records()?, message.id) {
                (_, Some(id)) => break (id, message.name.as_deref() == Some("current")),
                (some, None) => records.extend(some),
            }
        };
        Ok(Self {
            client: client.clone(),
            request,
            stream: Box::new(stream),
            opened: Instant::now(),
            first: has_current.then(|| Event { id: position.clone(), records }),
            position,
            failing_since: None,
            on_reconnect: |_| {},
            has_ended: false,
        })
    }

    pub(crate) fn of_prefix(
        client: &Client,
        keyspace: &str,
        prefix: &[u8],
        has_current: bool,
    ) -> Result<Self> {
        let request = Request::get(format!("/v1/{keyspace}/watch"))
            .option("prefix", Some(encoded(prefix)))
            .option("current", has_current.then_some(true));
        client.retrying(client.timeout(), || Self::open(client, request.clone(), None))
    }

    /// Calls this with the cause whenever a stream that has worked breaks.
    #[must_use]
    pub fn on_reconnect(self, on_reconnect: fn(&Error)) -> Self {
        Self { on_reconnect, ..self }
    }

    /// The position after the last event, or a later one if nothing has changed since.
    #[must_use]
    pub fn position(&self) -> &str {
        &self.position
    }

    /// The next event of the present stream.
    fn read(&mut self) -> Result<Event> {
        loop {
            let message = Message::read(&mut self.stream).ok_or_else(|| lost(&self.request))?;
            let records = message.records();
            let is_understood = !records.as_ref().is_err_and(|it| it.kind() == ErrorKind::Other);
            if let Some(id) = message.id.filter(|id| is_understood && *id != self.position) {
                (self.position, self.failing_since) = (id, None);
            }
            let records = records?;
            if !records.is_empty() {
                return Ok(Event { id: self.position.clone(), records });
            }
        }
    }

    fn reconnect(&mut self, cause: Error) -> Result<()> {
        // After missed changes, another node may still have them.
        if !matches!(cause.kind(), ErrorKind::Unavailable | ErrorKind::Compacted) {
            return Err(cause);
        }
        if STABLE <= self.opened.elapsed() {
            self.failing_since = None;
        }
        if self.failing_since.is_none() && cause.kind() == ErrorKind::Unavailable {
            (self.on_reconnect)(&cause);
        }
        let failing_for = self.failing_since.get_or_insert_with(Instant::now).elapsed();
        let left = self.client.timeout().checked_sub(failing_for).ok_or(cause)?;
        thread::sleep(PAUSE);
        let request = self.request.clone().option("after", Some(encoded(&self.position)));
        let stream = self.client.retrying(left, || self.client.stream(&request))?;
        (self.stream, self.opened) = (Box::new(BufReader::new(stream)), Instant::now());
        Ok(())
    }
}

impl Iterator for Watch {
    type Item = Result<Event>;

    fn next(&mut self) -> Option<Result<Event>> {
        while !self.has_ended {
            match self.first.take().map_or_else(|| self.read(), Ok) {
                Ok(event) => return Some(Ok(event)),
                Err(cause) => {
                    if let Err(error) = self.reconnect(cause) {
                        self.has_ended = true;
                        return Some(Err(error));
                    }
                }
            }
        }
        None
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("position", &self.position).finish_non_exhaustive()
    }
}

fn lost(request: &Request) -> Error {
    request.lost("the connection to the node was lost")
}

/// A server-sent event, as nodes write them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Message {
    id: Option<String>,
    name: Option<String>,
    data: Option<String>,
}

impl Message {
    /// The next one; `None` if the stream ends before the empty line that completes it.
    fn read(stream: &mut impl BufRead) -> Option<Self> {
        let mut message = Self::default();
        for line in stream.lines() {
            let line = line.ok()?;
            match line.split_once(": ") {
                Some(("id", id)) => message.id = Some(id.into()),
                Some(("event", name)) => message.name = Some(name.into()),
                Some(("data", data)) => message.data = Some(data.into()),
                _ if line.is_empty() => return Some(message),
                _ => {}
            }
        }
        None
    }

    /// The keys that it reports, or why the node ends the stream.
    fn records(&self) -> Result<Vec<Record>> {
        let Some(data) = &self.data else { return Ok(Vec::new()) };
        let json: Value = serde_json::from_str(data).map_err(Error::unreadable)?;
        let record = |change: &Value| {
            let record = Record::deserialize(change).map_err(Error::unreadable)?;
            Ok(Record { revision: record.revision.or_else(|| json["revision"].as_u64()), ..record })
        };
        match (self.name.as_deref(), json["changes"].as_array()) {
            (Some("end"), _) => {
                Err(Error::reported(&json, false).unwrap_or_else(|| Error::unreadable(data)))
            }
            (Some(_), _) => Ok(Vec::new()),
            (None, Some(changes)) => changes.iter().map(record).collect(),
            (None, None) => Ok(vec![record(&json)?]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_is_cut_off_does_not_count() {
        let text = "id: 12\ndata: {}\n\n";
        for length in 0..text.len() {
            assert_eq!(Message::read(&mut &text.as_bytes()[..length]), None);
        }
        assert_eq!(Message::read(&mut text.as_bytes()).unwrap().id.as_deref(), Some("12"));
    }
}
