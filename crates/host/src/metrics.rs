//! A node's counters and histograms, which a scrape renders for Prometheus.
//!
//! - Counting is an addition to an atomic. An API's counters are found by its key, and a topic's by its name. A connection holds those of
//!   its listener.
//! - State is not counted: collectors that are registered with [`Metrics::on_scrape`] read it during a scrape.
//! - [`list`] has every metric's name, unit and meaning. Only [`Scrape`] knows the text format, and it bounds the size of the text.
//!
//! Requests do not count through the crate `metrics`. Its Prometheus recorder keeps every sample of a histogram until the next
//! scrape, and a broker serves 100,000 requests a second.

mod histogram;
pub mod list;
mod listeners;
#[cfg(test)]
mod manual;
mod process;
mod rate;
mod requests;
mod scrape;
mod topics;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

pub use histogram::{Histogram, QuantileWindow};
pub use list::Metric;
pub use listeners::{ListenerMetrics, SoftwareToken};
use parking_lot::Mutex;
pub use process::ProcessUsage;
use protocol::api::ApiKey;
pub use rate::RecentRate;
pub use requests::{ApiMetrics, RequestStages, ServedRequest};
pub use scrape::Scrape;
pub use topics::{TopicCounters, TrafficTotals};

use self::{requests::RequestMetrics, scrape::Windows, topics::TopicMetrics};

/// The interval at which the windows of quantiles move on. A quantile covers the last one to two intervals.
const TURN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Metrics {
    requests: RequestMetrics,
    topics: TopicMetrics,
    listeners: Mutex<BTreeMap<String, Arc<ListenerMetrics>>>,
    collectors: Mutex<Vec<Collector>>,
    scraper: Mutex<ScraperState>,
}

/// A node's counts since its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct NodeTotals {
    pub traffic: TrafficTotals,
    pub requests: u64,
    pub refused_connections: u64,
}

type Collector = Box<dyn Fn(&mut Scrape<'_>) + Send + Sync>;

/// The state that is left from one scrape for the next.
struct ScraperState {
    windows: Windows,
    turned: Instant,
}

impl Default for ScraperState {
    fn default() -> ScraperState {
        ScraperState { windows: Windows::new(), turned: Instant::now() }
    }
}

impl Metrics {
    /// The counters of an API, or `None` for Console and SchemaRegistry. Those of Fetch are for consumers.
    pub fn for_api(&self, key: ApiKey) -> Option<&ApiMetrics> {
        self.requests.api(key)
    }

    /// The counters of Fetch requests from other nodes.
    pub fn follower_fetches(&self) -> &ApiMetrics {
        self.requests.follower_fetches()
    }

    /// Calls `count` with the counters of an existing topic. They are looked up by name, because the layer that has an object for each
    /// topic knows no metrics.
    pub fn count(&self, topic: &str, count: impl FnOnce(&TopicCounters)) {
        self.topics.count(topic, count);
    }

    /// Counts bytes of record batches that were sent to a follower.
    pub fn replicated(&self, bytes: usize) {
        self.topics.replicated(bytes);
    }

    /// Counts records whose batch was compressed anew before it was appended.
    pub fn recompressed(&self, records: u64) {
        self.topics.recompressed(records);
    }

    /// Forgets the topics that no longer exist. Their counts stay in the sum over all topics.
    pub fn retain_topics(&self, exists: impl Fn(&str) -> bool) {
        self.topics.retain(exists);
    }

    /// The counters of a listener, by its name.
    pub fn listener(&self, name: &str) -> Arc<ListenerMetrics> {
        Arc::clone(self.listeners.lock().entry(name.to_owned()).or_default())
    }

    pub fn totals(&self) -> NodeTotals {
        let listeners = self.listeners.lock();
        NodeTotals {
            traffic: self.topics.total_traffic(),
            requests: self.requests.count(),
            refused_connections: listeners.values().map(|it| it.refused.load(Relaxed)).sum(),
        }
    }

    pub fn traffic(&self, topic: &str) -> TrafficTotals {
        self.topics.traffic(topic)
    }

    /// Returns the 99th percentile of the Produce requests since the second last call with this window. Returns `None` if there were none.
    pub fn produce_p99(&self, window: &mut QuantileWindow) -> Option<Duration> {
        self.requests.p99(ApiKey::Produce, window)
    }

    /// Registers a collector, which every scrape calls to add its series.
    pub fn on_scrape(&self, collector: impl Fn(&mut Scrape<'_>) + Send + Sync + 'static) {
        self.collectors.lock().push(Box::new(collector));
    }

    /// Returns all metrics in Prometheus' text format.
    pub fn render(&self) -> String {
        self.render_parts(Instant::now()).concat()
    }

    /// Works like [`Self::render`], but returns the text in one or more parts.
    pub fn render_parts(&self, now: Instant) -> Vec<String> {
        let mut scraper = self.scraper.lock();
        let turn = TURN <= now.saturating_duration_since(scraper.turned);
        if turn {
            scraper.turned = now;
        }
        let mut scrape = Scrape::new(now, &mut scraper.windows, turn);
        // The collectors run first, because one of them makes the counters forget deleted topics.
        for collector in self.collectors.lock().iter() {
            collector(&mut scrape);
        }
        self.topics.scrape(&mut scrape);
        self.requests.scrape(&mut scrape);
        for (name, listener) in self.listeners.lock().iter() {
            listener.scrape(&mut scrape, name);
        }
        process::scrape(&mut scrape);
        scrape.finish()
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    #[test]
    fn a_topic_counts_by_itself_and_in_the_sum_and_there_also_when_it_is_gone() {
        let metrics = Metrics::default();
        metrics.count("orders", |counts| counts.appended(2, 100));
        metrics.count("orders", |counts| counts.appended(1, 50));
        metrics.count("pays", |counts| counts.appended(1, 7));
        shows(&metrics, "kafka_server_brokertopicmetrics_bytesin_total{topic=\"orders\"} 150");
        shows(&metrics, "kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"} 3");
        shows(&metrics, "kafka_server_brokertopicmetrics_bytesin_total 157");
        metrics.retain_topics(|topic| topic == "orders");
        let text = metrics.render();
        assert!(!text.contains("pays"), "{text}");
        shows(&metrics, "kafka_server_brokertopicmetrics_bytesin_total 157");
        metrics.count("pays", |counts| counts.appended(1, 1));
        shows(&metrics, "kafka_server_brokertopicmetrics_bytesin_total 158");
    }

    #[test]
    fn requests_are_counted_by_api_version_and_error_and_timed() {
        let metrics = Metrics::default();
        let api = metrics.for_api(ApiKey::Fetch).expect("an API of Kafka");
        api.served(ServedRequest {
            version: 17,
            total: Duration::from_millis(500),
            waited: Duration::from_millis(499),
            request_size: 64,
            response_size: 1 << 20,
        });
        api.count_error_code(0, 1);
        api.count_error_code(3, 1);
        shows(
            &metrics,
            "kafka_network_requestmetrics_requests_total{request=\"Fetch\",version=\"17\"} 1",
        );
        shows(
            &metrics,
            "kafka_network_requestmetrics_errors_total{request=\"Fetch\",error=\"NONE\"} 1",
        );
        shows(
            &metrics,
            "kafka_network_requestmetrics_errors_total{request=\"Fetch\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"} 1",
        );
        shows(
            &metrics,
            "kafka_network_requestmetrics_localtimems_sum{request=\"FetchConsumer\"} 1",
        );
        shows(&metrics, "kafka_network_requestmetrics_totaltimems_count{request=\"Fetch\"} 1");
        shows(
            &metrics,
            "kafka_network_requestmetrics_totaltimems{request=\"Fetch\",quantile=\"0.99\"} 491.52",
        );
    }

    #[test]
    fn times_of_long_ago_do_not_show_in_quantiles() {
        let metrics = Metrics::default();
        let api = metrics.for_api(ApiKey::Metadata).expect("an API of Kafka");
        api.served(ServedRequest {
            version: 13,
            total: Duration::from_micros(4),
            waited: Duration::ZERO,
            request_size: 1,
            response_size: 1,
        });
        let start = Instant::now();
        let median = |text: &str, value| {
            let line = format!("totaltimems{{request=\"Metadata\",quantile=\"0.50\"}} {value}\n");
            assert!(text.contains(&line), "{text}");
        };
        for minutes in 1..=2 {
            median(&metrics.render_parts(start + TURN * minutes).concat(), "0.004");
        }
        let text = metrics.render_parts(start + TURN * 3).concat();
        median(&text, "NaN");
        assert!(text.contains("totaltimems_count{request=\"Metadata\"} 1\n"), "{text}");
    }

    #[test]
    fn collectors_run_at_every_scrape_and_each_metric_has_its_own_heading() {
        let metrics = Metrics::default();
        let calls = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&calls);
        metrics.on_scrape(move |scrape| {
            let size = counter.fetch_add(1, Relaxed) as f64;
            for partition in ["0", "1"] {
                scrape.gauge(&list::LOG_SIZE, &[("topic", "a\"b"), ("partition", partition)], size);
                scrape.gauge(
                    &list::LOG_END_OFFSET,
                    &[("topic", "a\"b"), ("partition", partition)],
                    7.0,
                );
            }
        });
        metrics.render();
        let text = metrics.render();
        let heading = "# HELP kafka_log_log_size The size of a partition's log. Unit: bytes.\n\
                       # TYPE kafka_log_log_size gauge\n\
                       kafka_log_log_size{topic=\"a\\\"b\",partition=\"0\"} 1\n\
                       kafka_log_log_size{topic=\"a\\\"b\",partition=\"1\"} 1\n";
        assert!(text.contains(heading), "{text}");
    }

    #[test]
    fn every_label_value_is_told_from_every_other() {
        for (value, written) in [
            (r"q\x", r"q\\x"),
            (r"q\\x", r"q\\\\x"),
            (r"q\n", r"q\\n"),
            ("q\n", r"q\n"),
            (r#"q\"x"#, r#"q\\\"x"#),
            (r#"q"x"#, r#"q\"x"#),
            (r"q\", r"q\\"),
            ("q\r\tä{},=", "q\r\tä{},="),
        ] {
            let metrics = Metrics::default();
            // Only the second goes through the recorder.
            for (metric, label) in [
                (&list::GROUP_MEMBERS, "consumergroup"),
                (&list::LOG_DIRECTORY_OFFLINE, "logDirectory"),
            ] {
                metrics.on_scrape(move |scrape| scrape.gauge(metric, &[(label, value)], 1.0));
                let line = format!("{}{{{label}=\"{written}\"}} 1\n", metric.name);
                let text = metrics.render();
                assert!(text.contains(&line), "{value:?} in {text}");
            }
        }
    }

    #[test]
    fn a_metric_has_one_heading_and_exact_values_whichever_way_its_series_take() {
        let metrics = Metrics::default();
        metrics.on_scrape(|scrape| {
            scrape.counter(&list::ISR_SHRINKS, &[], 2.0);
            scrape.counter(&list::THROTTLE_TIME, &[], 0.25);
            scrape.gauge(&list::RAFT_COMMIT_LATENCY, &[], f64::NAN);
            scrape.gauge(&list::LOG_SIZE, &[], 1.0);
            scrape.gauge(&list::LOG_SIZE, &[("topic", "t")], 1.0);
        });
        let text = metrics.render();
        assert!(!text.contains("\n\n"), "{text}");
        for (metric, value) in [
            (&list::ISR_SHRINKS, "2"),
            (&list::THROTTLE_TIME, "0.25"),
            (&list::RAFT_COMMIT_LATENCY, "NaN"),
            (&list::LOG_SIZE, "1"),
        ] {
            let name = metric.name;
            let help = metric.help();
            let kind = metric.kind.name();
            let heading = format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
            assert_eq!(text.matches(&heading).count(), 1, "{name} in {text}");
            shows(&metrics, &format!("{name} {value}"));
        }
    }

    #[test]
    fn a_subject_that_fills_its_share_of_a_scrape_takes_nothing_from_the_others() {
        let metrics = Metrics::default();
        metrics.on_scrape(|scrape| {
            let name = "x".repeat(1 << 20);
            for _ in 0..10 {
                scrape.gauge(&list::SHARE_LAG, &[("group", &name), ("topic", "t")], 1.0);
            }
            scrape.gauge(&list::LOG_SIZE, &[("topic", "t")], 7.0);
        });
        assert!(metrics.render().len() < 8 << 20);
        shows(&metrics, "kafka_log_log_size{topic=\"t\"} 7");
        let left_out = "sordini_metrics_series_left_out";
        shows(&metrics, &format!("{left_out}{{subject=\"share_groups\"}} 3"));
        shows(&metrics, &format!("{left_out}{{subject=\"topics\"}} 0"));
    }

    #[test]
    fn two_scrapes_have_their_series_in_the_same_order() {
        let metrics = Metrics::default();
        for name in ["A", "B", "C", "D"] {
            metrics.listener(name);
        }
        let series = || -> Vec<String> {
            let text = metrics.render();
            let names = text.lines().filter_map(|line| line.rsplit_once(' '));
            names.map(|(name, _)| name.to_owned()).collect()
        };
        assert_eq!(series(), series());
    }

    #[test]
    fn connections_are_those_created_and_not_yet_closed() {
        let metrics = Metrics::default();
        let listener = metrics.listener("TC-0");
        listener.created.fetch_add(3, Relaxed);
        listener.closed.fetch_add(1, Relaxed);
        shows(&metrics, "kafka_server_socketservermetrics_connection_count{listener=\"TC-0\"} 2");
    }

    #[test]
    fn the_list_is_numbered_in_its_own_order_and_names_nothing_twice() {
        for (index, metric) in list::ALL.iter().enumerate() {
            assert_eq!(metric.index, index, "{}", metric.name);
            assert!(
                !list::ALL[..index].iter().any(|other| other.name == metric.name),
                "{}",
                metric.name
            );
            let ends = ["_total", "timetotal", "_count", "persec", "_read_bytes", "_write_bytes"];
            let is_total = ends.iter().any(|end| metric.name.ends_with(end));
            assert!(metric.kind != list::MetricKind::Counter || is_total, "{}", metric.name);
            assert!(!metric.name.starts_with(scrape::CLIENT_PREFIX), "{}", metric.name);
            // It is written as it is.
            assert!(!metric.meaning.contains(['\\', '\n']), "{}", metric.name);
        }
    }

    #[track_caller]
    fn shows(metrics: &Metrics, want: &str) {
        let text = metrics.render();
        assert!(text.lines().any(|line| line == want), "no `{want}` in\n{text}");
    }
}
