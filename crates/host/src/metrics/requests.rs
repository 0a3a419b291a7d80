//! The metrics of requests by API: their numbers, their errors, their sizes, and where their time goes.
//!
//! A Fetch is recorded once, as a consumer's or a follower's. Apache Kafka also shows both together, so a scrape adds them up.

use std::{
    array,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kafka_protocol::ResponseError;
use protocol::api::{ApiKey, OWN_CALLS};

use super::{
    Histogram, QuantileWindow, Scrape, histogram::HistogramSnapshot, list, micros, rate::RecentRate,
};

/// A bound above every API key of Kafka.
const KAFKA_API_COUNT: usize = 128;
/// A bound above every version of an API.
const VERSION_COUNT: usize = 24;
/// A bound above every error code, with one more place for -1.
const ERROR_COUNT: usize = 160;

pub(super) struct RequestMetrics {
    /// The metrics of Kafka's APIs by key, and then those of sordini's own calls. An API without requests costs one word of memory.
    apis: [OnceLock<Box<ApiMetrics>>; KAFKA_API_COUNT + OWN_CALLS.len()],
    follower_fetches: OnceLock<Box<ApiMetrics>>,
    request_queue: RecentRate,
    response_queue: RecentRate,
}

/// The counters and histograms of one API's requests.
pub struct ApiMetrics {
    requests: [AtomicU64; VERSION_COUNT],
    errors: [AtomicU64; ERROR_COUNT],
    total_time: Histogram,
    request_queue_time: Histogram,
    local_time: Histogram,
    remote_time: Histogram,
    response_queue_time: Histogram,
    response_send_time: Histogram,
    request_bytes: Histogram,
    response_bytes: Histogram,
}

/// The measurements of one request that has got its response.
#[derive(Debug, Clone, Copy)]
pub struct ServedRequest {
    pub version: i16,
    /// The time from the last byte of the request to the last byte of its response.
    pub total: Duration,
    /// The part that was spent waiting, for replicas or for records.
    pub waited: Duration,
    pub request_size: usize,
    pub response_size: usize,
}

/// More parts of [`ServedRequest::total`]. The rest of it is local time.
#[derive(Debug, Clone, Copy, Default)]
pub struct RequestStages {
    /// The time from the last byte of the request until its handler begins.
    pub request_queue: Duration,
    /// The time for which the finished response waited behind earlier ones of its connection.
    pub response_queue: Duration,
    /// The time until the socket has taken the last byte of the response.
    pub response_send: Duration,
}

impl Default for RequestMetrics {
    fn default() -> RequestMetrics {
        RequestMetrics {
            apis: array::from_fn(|_| OnceLock::new()),
            follower_fetches: OnceLock::new(),
            request_queue: RecentRate::default(),
            response_queue: RecentRate::default(),
        }
    }
}

impl RequestMetrics {
    pub(super) fn api(&self, key: ApiKey) -> Option<&ApiMetrics> {
        Some(self.slot(key)?.get_or_init(ApiMetrics::new))
    }

    fn slot(&self, key: ApiKey) -> Option<&OnceLock<Box<ApiMetrics>>> {
        let (of_kafka, of_own_calls) = self.apis.split_at(KAFKA_API_COUNT);
        let of_own_call = || of_own_calls.get(OWN_CALLS.iter().position(|it| *it == key)?);
        of_kafka.get(key as usize).or_else(of_own_call)
    }

    pub(super) fn follower_fetches(&self) -> &ApiMetrics {
        self.follower_fetches.get_or_init(ApiMetrics::new)
    }

    pub(super) fn count(&self) -> u64 {
        let counts = self.used().flat_map(|api| &api.requests);
        counts.map(|count| count.load(Relaxed)).sum()
    }

    pub(super) fn p99(&self, key: ApiKey, window: &mut QuantileWindow) -> Option<Duration> {
        let api = self.slot(key)?.get()?;
        let times = HistogramSnapshot::of([&api.total_time]);
        let [micros] = window.summarize(&times, [0.99], true).quantiles?;
        Some(Duration::from_micros(micros))
    }

    fn used(&self) -> impl Iterator<Item = &ApiMetrics> {
        let apis = self.apis.iter().chain([&self.follower_fetches]);
        apis.filter_map(|api| api.get().map(|api| &**api))
    }

    pub(super) fn scrape(&self, to: &mut Scrape<'_>) {
        let follower = self.follower_fetches.get().map(|api| &**api);
        let keys = (0_i16..).take(KAFKA_API_COUNT).chain(OWN_CALLS.iter().map(|key| *key as i16));
        for (key, api) in keys.zip(&self.apis) {
            let api = api.get().map(|api| &**api);
            match ApiKey::try_from(key) {
                Ok(ApiKey::Fetch) => {
                    let both: Vec<&ApiMetrics> = api.into_iter().chain(follower).collect();
                    scrape_sum(to, "Fetch", &both);
                    scrape_sum(to, "FetchConsumer", api.as_slice());
                    scrape_sum(to, "FetchFollower", follower.as_slice());
                }
                Ok(key) => scrape_sum(to, &format!("{key:?}"), api.as_slice()),
                Err(_) => (),
            }
        }

        // Little's law: the seconds of waiting that a second adds are the mean length of the queue.
        let now = to.now();
        let length = |rate: &RecentRate, time: fn(&ApiMetrics) -> &Histogram| {
            let micros: f64 = self.used().map(|api| time(api).sum() as f64).sum();
            rate.per_second(now, micros / 1e6)
        };
        let requests = length(&self.request_queue, |api| &api.request_queue_time);
        to.gauge(&list::REQUEST_QUEUE_SIZE, &[], requests);
        let responses = length(&self.response_queue, |api| &api.response_queue_time);
        to.gauge(&list::RESPONSE_QUEUE_SIZE, &[], responses);
    }
}

impl ApiMetrics {
    fn new() -> Box<ApiMetrics> {
        Box::new(ApiMetrics {
            requests: array::from_fn(|_| AtomicU64::new(0)),
            errors: array::from_fn(|_| AtomicU64::new(0)),
            total_time: Histogram::default(),
            request_queue_time: Histogram::default(),
            local_time: Histogram::default(),
            remote_time: Histogram::default(),
            response_queue_time: Histogram::default(),
            response_send_time: Histogram::default(),
            request_bytes: Histogram::default(),
            response_bytes: Histogram::default(),
        })
    }

    /// Records a request that has spent no time in queues or in sending.
    pub fn served(&self, served: ServedRequest) {
        self.record_request(served, RequestStages::default());
    }

    pub fn record_request(&self, served: ServedRequest, stages: RequestStages) {
        let version = usize::try_from(served.version).unwrap_or(0).min(VERSION_COUNT - 1);
        self.requests[version].fetch_add(1, Relaxed);
        self.total_time.record(micros(served.total));
        let mut local = served.total;
        for (histogram, time) in [
            (&self.request_queue_time, stages.request_queue),
            (&self.remote_time, served.waited),
            (&self.response_queue_time, stages.response_queue),
            (&self.response_send_time, stages.response_send),
        ] {
            histogram.record(micros(time));
            local = local.saturating_sub(time);
        }
        self.local_time.record(micros(local));
        self.request_bytes.record(served.request_size as u64);
        self.response_bytes.record(served.response_size as u64);
    }

    /// Counts `times` responses, or parts of one, that carried this code. 0 is a success.
    pub(crate) fn count_error_code(&self, code: i16, times: u64) {
        let place = usize::try_from(i32::from(code) + 1).unwrap_or(0);
        if let Some(count) = self.errors.get(place) {
            count.fetch_add(times, Relaxed);
        }
    }

    /// Counts the error codes of a response, which `codes` passes to its argument.
    pub fn count_error_codes(&self, codes: impl FnOnce(&mut dyn FnMut(i16))) {
        // Most codes are successes, so they are counted in one addition.
        let mut fine = 0;
        codes(&mut |code| match code {
            0 => fine += 1,
            code => self.count_error_code(code, 1),
        });
        self.count_error_code(0, fine);
    }
}

/// Shows the sum of these counters under one name.
fn scrape_sum(to: &mut Scrape<'_>, name: &str, apis: &[&ApiMetrics]) {
    if apis.is_empty() {
        return;
    }
    for version in 0..VERSION_COUNT {
        let counts = apis.iter().map(|api| api.requests[version].load(Relaxed));
        if let count @ 1.. = counts.sum::<u64>() {
            let labels = [("request", name), ("version", &version.to_string())];
            to.counter(&list::REQUESTS, &labels, count as f64);
        }
    }
    for (code, place) in (-1..).zip(0..ERROR_COUNT) {
        let counts = apis.iter().map(|api| api.errors[place].load(Relaxed));
        if let count @ 1.. = counts.sum::<u64>() {
            let labels = [("request", name), ("error", &error_name(code))];
            to.counter(&list::REQUEST_ERRORS, &labels, count as f64);
        }
    }
    let labels = [("request", name)];
    let sum =
        |of: fn(&ApiMetrics) -> &Histogram| HistogramSnapshot::of(apis.iter().map(|api| of(api)));
    for (metric, times) in [
        (&list::TOTAL_TIME, sum(|api| &api.total_time)),
        (&list::REQUEST_QUEUE_TIME, sum(|api| &api.request_queue_time)),
        (&list::LOCAL_TIME, sum(|api| &api.local_time)),
        (&list::REMOTE_TIME, sum(|api| &api.remote_time)),
        (&list::RESPONSE_QUEUE_TIME, sum(|api| &api.response_queue_time)),
        (&list::RESPONSE_SEND_TIME, sum(|api| &api.response_send_time)),
    ] {
        to.times(metric, &labels, &times);
    }
    to.sizes(&list::REQUEST_BYTES, &labels, &sum(|api| &api.request_bytes));
    to.sizes(&list::RESPONSE_BYTES, &labels, &sum(|api| &api.response_bytes));
}

/// Returns an error's name as Kafka spells it in metrics: `UNKNOWN_TOPIC_OR_PARTITION`.
fn error_name(code: i16) -> String {
    if code == 0 {
        return "NONE".to_owned();
    }
    let Some(error) = ResponseError::try_from_code(code) else {
        return code.to_string();
    };
    let mut name = String::new();
    for letter in format!("{error:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}
