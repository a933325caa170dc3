//! Runs *watches*, the streams of changes to some keys, for all keyspaces and APIs.
//!
//! The rules of a watch are in a [`Watcher`] from the core, which does no I/O. It only returns the next [`Step`]: send
//! a request to the node, cancel one, report an event to the client, or wait. It names each open request by a *slot*.
//! A [`Runner`] carries out these steps, and keeps the watcher's clock. It also holds a [`Reservation`] for each
//! answer, which counts towards the node's memory budget until it is dropped.
//!
//! [`Watch`] wraps a runner for handlers that only want the next event. [`stream_pages`] streams the values that the
//! keys already have, for clients that want those before the changes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::{self, BoxStream, FuturesUnordered, Stream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use kv_core::model::error::Unavailable;
use kv_core::model::request::Request;
use kv_core::model::time::{Micros, Mono};
use kv_core::shell::watch::{Answer, End, Env, Event, Slot, Step, Watcher};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Error, Service};
use crate::server::driver::WATCH_BYTES;
use crate::server::limits::{Reservation, WatchMemory};

/// How many current values a watch reads at once.
pub(super) const PAGE_KEYS: u32 = 1_000;

/// A watcher with its open requests. Dropping it cancels them.
pub(crate) struct Runner<W> {
    pub(crate) watcher: W,
    service: Service,
    /// When the watcher's clock showed zero. `advance` moves this forward to leave out the time that the client takes.
    clock_origin: Instant,
    /// When the last event was reported, until the caller comes back for the next one.
    reported_at: Option<Instant>,
    /// The handles that cancel the open requests.
    open_requests: BTreeMap<Slot, AbortHandle>,
    /// The futures of the open requests, and of aborted ones that have not been polled since.
    answers: FuturesUnordered<Abortable<BoxFuture<'static, Answered>>>,
    /// The memory of the answer that is being reported.
    answer_memory: Option<Reservation>,
    /// The memory that all requests in a `Slot::Read` share. These are ordinary reads, which do not wait for changes.
    read_memory: Reservation,
}

/// The answer to one of a watcher's requests.
struct Answered {
    slot: Slot,
    answer: Answer,
    memory: Reservation,
}

impl<W: Watcher> Runner<W> {
    pub(crate) fn new(service: &Service, watcher: W) -> Self {
        Self {
            watcher,
            service: service.clone(),
            clock_origin: Instant::now(),
            reported_at: None,
            open_requests: BTreeMap::new(),
            answers: FuturesUnordered::new(),
            answer_memory: None,
            read_memory: service.reservation().separate(),
        }
    }

    /// Carries out steps until there is an event, or the watcher waits.
    pub(crate) fn advance(&mut self) -> Result<Polled<W::Event>, Error> {
        // The watcher's clock stands still while the client reads an event, so a slow client uses up none of the
        // watcher's time limits.
        if let Some(reported_at) = self.reported_at.take() {
            self.clock_origin += reported_at.elapsed();
        }

        loop {
            let step = self.call_watcher(|watcher, env| watcher.poll(env))?;
            // One answer may yield several events, so its memory stays reserved until a step reports nothing.
            if !matches!(step, Step::Report(_)) {
                self.release_memory();
            }

            match step {
                Step::Ask(slot, request, pause) => self.ask(slot, *request, pause),
                Step::Cancel(slot) => self.cancel(slot),
                Step::Wait(deadline) => return Ok(Polled::Waits(deadline)),
                Step::Report(event) => {
                    self.reported_at = Some(Instant::now());
                    return Ok(Polled::Event(event));
                }
            }
        }
    }

    /// Waits until there may be another step, and passes an answer that has arrived to the watcher. Dropping the future
    /// loses nothing, so it is safe in a `select!`.
    pub(crate) async fn wait(&mut self, deadline: Option<Mono>) -> Result<(), Error> {
        // Without a deadline, `until` is not used: its branch below is disabled.
        let until = self.clock_origin + Duration::from_micros(deadline.unwrap_or_default().0);
        let mut status = self.service.status_watch();
        status.mark_unchanged();

        let Answered { slot, answer, memory } = tokio::select! {
            biased;
            () = self.service.stopping() => return Err(Unavailable::Stopping.into()),
            Some(answered) = self.answers.next() => match answered {
                Ok(answered) => answered,
                Err(_cancelled) => return Ok(()),
            },
            () = sleep_until(until), if deadline.is_some() => return Ok(()),
            Ok(()) = status.changed(), if W::FOLLOWS_LAYOUT => return Ok(()),
        };

        self.open_requests.remove(&slot);
        self.answer_memory = Some(memory);
        self.call_watcher(|watcher, env| watcher.on_answer(env, slot, answer))
    }

    async fn next_event(&mut self) -> Result<W::Event, Error> {
        loop {
            match self.advance()? {
                Polled::Event(event) => return Ok(event),
                Polled::Waits(deadline) => self.wait(deadline).await?,
            }
        }
    }

    /// Releases the memory of the answers that have been reported.
    fn release_memory(&mut self) {
        self.answer_memory = None;

        // Reads sort after all other slots, so this range holds exactly the open reads.
        let has_open_read = self.open_requests.range(Slot::Read(0)..).next().is_some();
        if !has_open_read {
            self.read_memory.resize(0);
        }
    }

    /// Sends a request after a pause. It replaces any open request in the same slot.
    fn ask(&mut self, slot: Slot, request: Request, pause: Micros) {
        let is_read = matches!(slot, Slot::Read(_));
        let memory = if is_read {
            self.read_memory.clone()
        } else {
            // `reserve` has set these bytes aside when the watch began.
            self.service.reservation().separate_including(WATCH_BYTES)
        };
        let handle = self.service.handle.clone().reserving(memory.clone());

        let answering = async move {
            if pause.0 > 0 {
                sleep(Duration::from_micros(pause.0)).await;
            }
            // A request that waits for changes has its own queue in the driver, where it holds up no reads or writes.
            let answer = if is_read {
                Box::pin(handle.request(request)).await
            } else {
                handle.watch(&request).await
            };
            Answered { slot, answer, memory }
        };

        let (answering, abort_handle) = abortable(answering.boxed());
        if let Some(replaced) = self.open_requests.insert(slot, abort_handle) {
            replaced.abort();
        }
        self.answers.push(answering);
    }

    fn cancel(&mut self, slot: Slot) {
        if let Some(request) = self.open_requests.remove(&slot) {
            request.abort();
        }

        // An aborted future keeps its memory until `answers` polls it. Without open requests, that may never happen.
        if self.open_requests.is_empty() {
            self.answers.clear();
        }
    }

    /// Calls a method of the watcher with the present time, layout and settings.
    fn call_watcher<T>(
        &mut self,
        method: impl FnOnce(&mut W, &Env<'_>) -> Result<T, End>,
    ) -> Result<T, Error> {
        let status = self.service.status();
        let env = Env {
            now: Mono(self.clock_origin.elapsed().as_micros() as u64),
            layout: status.layout.as_ref().ok_or(Unavailable::NotMember)?,
            settings: &status.settings,
            is_slower_than_others: status.is_slower_than_others,
        };
        Ok(method(&mut self.watcher, &env)?)
    }
}

/// Where [`Runner::advance`] has stopped.
pub(crate) enum Polled<WatcherEvent> {
    Event(WatcherEvent),
    /// The watcher waits. This is the deadline for [`Runner::wait`].
    Waits(Option<Mono>),
}

/// A watch of `strong` or `eventual` that has begun.
pub(crate) struct Watch<W> {
    runner: Runner<W>,
    /// Formats the watcher's position for clients.
    format_position: Box<dyn Fn(&W) -> String + Send + Sync>,
    /// The memory that `reserve` has set aside for the watch. Dropping the watch releases it.
    _memory: WatchMemory,
}

impl<Change, W: Watcher<Event = Event<Change>>> Watch<W> {
    /// Waits for the watcher's first event, which says that the watch has begun.
    pub(super) async fn begin(
        mut runner: Runner<W>,
        format_position: impl Fn(&W) -> String + Send + Sync + 'static,
        _memory: WatchMemory,
    ) -> Result<Self, Error> {
        runner.next_event().await?;
        Ok(Self { runner, format_position: Box::new(format_position), _memory })
    }

    /// Waits for the next event. An error ends the watch.
    pub(crate) async fn next(&mut self) -> Result<Event<Change>, Error> {
        self.runner.next_event().await.map_err(Error::into_watch_interruption)
    }

    pub(super) fn watcher(&self) -> &W {
        &self.runner.watcher
    }

    /// The position after the last event. A watch that starts from it, on any node, misses nothing.
    pub(crate) fn position(&self) -> String {
        (self.format_position)(&self.runner.watcher)
    }
}

/// The values that the keys have when a watch begins, each in the form of a change. An error is the last item.
pub(crate) type Current<Change> = BoxStream<'static, Result<Change, Error>>;

/// Streams the items of a scan, and reads each page only when the previous one is used up. `read_page` returns the
/// items of one page, and the request for the next page, if any.
pub(super) fn stream_pages<PageRequest, Item, Reading>(
    service: &Service,
    first: PageRequest,
    read_page: impl Fn(Service, PageRequest) -> Reading + Send + 'static,
) -> Current<Item>
where
    PageRequest: Send + 'static,
    Item: Send + 'static,
    Reading: Future<Output = Result<(Vec<Item>, Option<PageRequest>), Error>> + Send + 'static,
{
    let service = service.clone();
    let next_page = move |request: Option<PageRequest>| {
        let page_service = service.with_own_reservation();
        let page_memory = page_service.reservation().clone();
        let reading = request.map(|request| read_page(page_service, request));
        async move {
            let Some(reading) = reading else { return Ok(None) };
            let (items, next_request) = reading.await.map_err(Error::into_watch_interruption)?;
            Ok::<_, Error>(Some((stream_holding(items, page_memory), next_request)))
        }
    };
    stream::try_unfold(Some(first), next_page).try_flatten().boxed()
}

/// Streams some items, and keeps their memory reserved until the stream is dropped.
fn stream_holding<Item>(
    items: Vec<Item>,
    memory: Reservation,
) -> impl Stream<Item = Result<Item, Error>> {
    stream::iter(items).map(move |item| {
        // Naming the reservation moves it into the closure.
        let _held = &memory;
        Ok(item)
    })
}

/// Reserves the memory of a watch, plus `extra_bytes`. `sources` is the number of shards or members whose changes the
/// watch waits for.
pub(crate) async fn reserve(
    service: &Service,
    sources: usize,
    extra_bytes: u64,
) -> Result<WatchMemory, Error> {
    let bytes = WATCH_BYTES * sources as u64 + extra_bytes;
    service.reservation().for_watch(bytes).await.ok_or(Error::TooManyWatches)
}
