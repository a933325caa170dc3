//! The generated clients of `kv play`. They read and write a few keys below `traffic/`, each time at a random node, and
//! measure what they get.
//!
//! The console, the web page that controls the real nodes, sets the clients' `Plan` and shows their `Measurement`. The
//! `Playground`, which runs the nodes, calls `start_request` at the planned rate.
//!
//! A read is *stale* if it misses a write that was confirmed before the read began. The nodes cannot tell that, but the
//! clients can: they write rising numbers, and only one write of a key is under way at a time. If the write of 7 was
//! confirmed, and a later read finds only 5, that read is stale.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::v1::bodies::auth::KeyspaceName;

/// The highest load, in requests per second.
const PER_SECOND_MAX: u16 = 200;
/// The number of keys in each keyspace. With so few, a read often follows a write of the same key.
const KEYS_PER_KEYSPACE: u32 = 10;
/// The most requests that are under way. Each takes one of Tokio's 512 blocking threads, which the console needs too.
const UNDER_WAY_MAX: usize = 256;
/// The period that a measurement covers.
const WINDOW: Duration = Duration::from_secs(3);
/// How many unconfirmed writes of a key are remembered.
const UNCONFIRMED_MAX: usize = 1_000;

/// How much the clients send, and where.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Zero stops the clients.
    per_second: u16,
    keyspace: KeyspaceName,
}

/// The requests that have ended in the last seconds.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Measurement {
    /// The length of the period.
    span_ms: u64,
    /// The number of requests that succeeded.
    answered: u64,
    /// The number of requests that failed, or whose outcome is unknown.
    failed: u64,
    /// The number of reads that succeeded.
    reads: u64,
    /// The number of successful reads that were stale.
    stale: u64,
    /// The 99th percentile of the durations of successful requests, if there were any.
    p99_us: Option<u64>,
}

/// The generated clients.
pub(super) struct Load {
    agent: ureq::Agent,
    state: Mutex<State>,
}

struct State {
    plan: Plan,
    /// What the clients have written, by the path of each key.
    keys: BTreeMap<String, Writes>,
    /// The number in the latest write of any key.
    last_number: u64,
    under_way: usize,
    /// The requests that have ended lately, oldest first.
    ended: VecDeque<FinishedRequest>,
}

/// The writes of one key.
#[derive(Default)]
struct Writes {
    is_under_way: bool,
    /// The number in the latest write that a node has confirmed.
    confirmed: Option<u64>,
    /// The numbers in the latest writes that failed. Such a write may still take effect, also after a later one.
    unconfirmed: VecDeque<u64>,
}

enum Request {
    Write {
        number: u64,
    },
    /// `confirmed` is the number that the key had when the read began.
    Read {
        confirmed: Option<u64>,
    },
}

/// A request that has ended, and counts for the measurement.
struct FinishedRequest {
    at: Instant,
    took: Duration,
    outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Written,
    Read,
    StaleRead,
    Failed,
}

impl Load {
    /// Clients that send nothing yet.
    pub(super) fn new(agent: ureq::Agent) -> Arc<Self> {
        // The numbers begin at the current time, so that they exceed those that an earlier `kv play` left in the keys.
        // That run has used at most 200 numbers per second, while the time has grown by 1,000.
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let state = State {
            plan: Plan { per_second: 0, keyspace: KeyspaceName::Eventual },
            keys: BTreeMap::new(),
            last_number: since_1970.as_millis() as u64,
            under_way: 0,
            ended: VecDeque::new(),
        };
        Arc::new(Self { agent, state: Mutex::new(state) })
    }

    pub(super) fn plan(&self) -> Plan {
        self.state().plan
    }

    pub(super) fn set_plan(&self, plan: Plan) -> Result<(), String> {
        if plan.per_second > PER_SECOND_MAX {
            return Err(format!(
                "kv play sends at most {PER_SECOND_MAX} requests per second; nothing was changed"
            ));
        }
        self.state().plan = plan;
        Ok(())
    }

    /// The time between two requests, unless the clients are stopped.
    pub(super) fn request_interval(&self) -> Option<Duration> {
        // A rate of zero makes the division return `None`.
        Duration::from_secs(1).checked_div(self.plan().per_second.into())
    }

    pub(super) fn measurement(&self) -> Measurement {
        let mut state = self.state();
        state.forget_old_requests();
        measure(&state.ended)
    }

    /// Starts one request to one of these nodes, unless too many are under way.
    pub(super) fn start_request(self: &Arc<Self>, addresses: &[String]) {
        let mut state = self.state();
        if addresses.is_empty() {
            // With no node to ask, the request fails at once.
            state.record_finished(Duration::ZERO, Outcome::Failed);
            return;
        }
        if state.under_way == UNDER_WAY_MAX {
            return;
        }

        let path = format!(
            "/v1/{}/keys/traffic/{}",
            state.plan.keyspace.name(),
            random(KEYS_PER_KEYSPACE)
        );
        let request = state.choose_request(&path);
        state.under_way += 1;

        let address = addresses[random(addresses.len() as u32) as usize].clone();
        let load = Arc::clone(self);
        tokio::task::spawn_blocking(move || load.send(&address, &path, &request));
    }

    /// Sends a request, waits for its response, and records the outcome.
    fn send(&self, address: &str, path: &str, request: &Request) {
        let url = format!("http://{address}{path}");
        let started = Instant::now();

        let outcome = match *request {
            Request::Write { number } => {
                let response = self.agent.put(url).send(number.to_string());
                let is_confirmed = response.is_ok_and(|response| response.status().is_success());
                self.state().writes(path).end(number, is_confirmed)
            }
            Request::Read { confirmed } => match self.read(&url) {
                Some(numbers) => self.state().writes(path).check_read(&numbers, confirmed),
                None => Outcome::Failed,
            },
        };

        let mut state = self.state();
        state.under_way -= 1;
        state.record_finished(started.elapsed(), outcome);
    }

    /// The numbers under a key: none, one, or one for each sibling. `None` if the read fails.
    fn read(&self, url: &str) -> Option<Vec<u64>> {
        let mut response = self.agent.get(url).call().ok()?;
        let body = response.body_mut().read_to_vec().ok()?;

        let values = match response.status().as_u16() {
            200 => vec![body],
            // Concurrent writes have left several values, called siblings.
            300 => siblings(&body)?,
            404 => Vec::new(),
            _ => return None,
        };

        // A user may have stored any text under the key. That counts as newer than all numbers.
        let number = |value: &Vec<u8>| String::from_utf8_lossy(value).parse().unwrap_or(u64::MAX);
        Some(values.iter().map(number).collect())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics with this lock")
    }
}

impl State {
    fn writes(&mut self, path: &str) -> &mut Writes {
        self.keys.entry(path.into()).or_default()
    }

    /// Half of the requests write, as long as no other write of the key is under way.
    fn choose_request(&mut self, path: &str) -> Request {
        let writes = self.writes(path);
        if writes.is_under_way || random(2) == 0 {
            return Request::Read { confirmed: writes.confirmed };
        }

        writes.is_under_way = true;
        self.last_number += 1;
        Request::Write { number: self.last_number }
    }

    fn record_finished(&mut self, took: Duration, outcome: Outcome) {
        self.forget_old_requests();
        self.ended.push_back(FinishedRequest { at: Instant::now(), took, outcome });
    }

    fn forget_old_requests(&mut self) {
        while self.ended.front().is_some_and(|oldest| oldest.at.elapsed() > WINDOW) {
            self.ended.pop_front();
        }
    }
}

impl Writes {
    /// Records the end of the write of `number`.
    fn end(&mut self, number: u64, is_confirmed: bool) -> Outcome {
        self.is_under_way = false;
        if is_confirmed {
            self.confirmed = Some(number);
            return Outcome::Written;
        }

        if self.unconfirmed.len() == UNCONFIRMED_MAX {
            self.unconfirmed.pop_front();
        }
        self.unconfirmed.push_back(number);
        Outcome::Failed
    }

    /// Checks a read that has found these numbers, and began when the key had the number `confirmed`.
    fn check_read(&self, found: &[u64], confirmed: Option<u64>) -> Outcome {
        let Some(confirmed) = confirmed else { return Outcome::Read };

        // Suppose that the write of 2 timed out, and then that of 3 was confirmed. The 2 may have arrived late and
        // replaced the 3, so a read of 2 does not prove anything. Among siblings, one current value is enough.
        let may_be_current =
            |number: &u64| *number >= confirmed || self.unconfirmed.contains(number);
        if found.iter().any(may_be_current) { Outcome::Read } else { Outcome::StaleRead }
    }
}

fn measure(ended: &VecDeque<FinishedRequest>) -> Measurement {
    let mut measurement =
        Measurement { span_ms: WINDOW.as_millis() as u64, ..Measurement::default() };
    let mut durations = Vec::new();

    for request in ended {
        if request.outcome == Outcome::Failed {
            measurement.failed += 1;
            continue;
        }
        measurement.answered += 1;
        if request.outcome != Outcome::Written {
            measurement.reads += 1;
        }
        if request.outcome == Outcome::StaleRead {
            measurement.stale += 1;
        }
        durations.push(request.took);
    }

    durations.sort_unstable();
    let p99 = durations.get(durations.len() * 99 / 100);
    measurement.p99_us = p99.map(|duration| duration.as_micros() as u64);
    measurement
}

/// The values in the body of a response with status 300.
fn siblings(body: &[u8]) -> Option<Vec<Vec<u8>>> {
    let record: Value = serde_json::from_slice(body).ok()?;

    let mut values = Vec::new();
    for sibling in record["siblings"].as_array()? {
        values.push(BASE64_STANDARD.decode(sibling["value_base64"].as_str()?).ok()?);
    }
    Some(values)
}

/// A number below `bound`.
fn random(bound: u32) -> u32 {
    getrandom::u32().unwrap_or(0) % bound
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_stale_only_if_it_certainly_misses_a_confirmed_write() {
        let mut writes = Writes::default();
        assert_eq!(writes.check_read(&[], None), Outcome::Read);

        writes.end(1, true);
        writes.end(2, false);
        writes.end(3, true);
        let check = |found: &[u64]| writes.check_read(found, Some(3));

        assert_eq!(check(&[]), Outcome::StaleRead);
        assert_eq!(check(&[1]), Outcome::StaleRead);
        assert_eq!(check(&[2]), Outcome::Read, "a failed write may take effect late");
        assert_eq!(check(&[1, 3]), Outcome::Read, "one sibling is current");
        assert_eq!(check(&[4]), Outcome::Read, "a write may be under way");
    }

    #[test]
    fn failed_requests_do_not_count_for_the_latency() {
        let ended = |outcome, millis| FinishedRequest {
            at: Instant::now(),
            took: Duration::from_millis(millis),
            outcome,
        };
        let requests = [
            ended(Outcome::Written, 7),
            ended(Outcome::Read, 2),
            ended(Outcome::StaleRead, 1),
            ended(Outcome::Failed, 900),
        ];

        let expected = Measurement {
            span_ms: 3_000,
            answered: 3,
            failed: 1,
            reads: 2,
            stale: 1,
            p99_us: Some(7_000),
        };
        assert_eq!(measure(&requests.into()), expected);
    }
}
