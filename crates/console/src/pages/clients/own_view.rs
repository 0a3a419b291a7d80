//! A client as it sees itself, by the metrics that it pushes, beside the brokers' view of it (pure).

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr};

use maud::{Html, html};

use super::diagnosis::Diagnosis;
use crate::{
    context::PageCx,
    pages::words::or_dash,
    reports::telemetry::{InstanceMetrics, SUMMARIZED, TelemetryReport},
    ui::{self, Level, Sentence, Table, fmt, link},
};

/// A consumer that waits in `poll` for less than this share of its time is limited by its application.
const IDLE_RATIO_MIN: f64 = 0.1;

/// A longer time between two polls shows a slow application. It is a tenth of the default `max.poll.interval.ms`.
const BETWEEN_POLLS_MAX_MS: f64 = 30_000.0;

/// The share of its time that `send` may wait for the producer's buffer, and how long a record may wait in that buffer.
const BUFFER_WAIT_RATIO_MAX: f64 = 0.05;
const QUEUE_TIME_MAX_MS: f64 = 5000.0;

/// The factor by which a producer's latency may exceed the broker's, which omits the wait among up to five requests in flight.
const IN_FLIGHT: f64 = 5.0;

/// A smaller difference between the client's and the broker's time is no finding.
const NETWORK_MIN_MS: f64 = 50.0;

/// The metrics in the table, with their labels and units. librdkafka has only the idle ratio and the queue time.
const SHOWN: [(&str, &str, FormatValue); 9] = [
    ("producer_record_send_rate", "Records sent", fmt::rate),
    ("producer_record_error_total", "Records given up", count),
    ("producer_record_retry_total", "Retries", count),
    ("producer_record_queue_time_max", "Longest in the buffer", duration),
    ("producer_bufferpool_wait_ratio", "Buffer full", percent),
    ("consumer_fetch_manager_records_consumed_rate", "Records consumed", fmt::rate),
    ("consumer_fetch_manager_records_lag_max", "Largest lag", count),
    ("consumer_poll_idle_ratio_avg", "Time in poll", percent),
    ("consumer_time_between_poll_max", "Longest time between polls", duration),
];

type FormatValue = fn(f64) -> String;

#[derive(Debug, Default)]
pub(super) struct OwnView {
    instances: Vec<InstanceMetrics>,
    /// The brokers' own times, by broker and the client's host.
    request_ms: BTreeMap<(i32, IpAddr), f64>,
}

impl OwnView {
    /// Merges the brokers' reports. If an instance has changed its broker, its newest push counts.
    pub(super) fn new(reports: Vec<(i32, TelemetryReport)>) -> Self {
        let mut view = Self::default();
        for (node, report) in reports {
            view.instances.extend(report.instances);
            view.request_ms
                .extend(report.request_ms.into_iter().map(|(host, ms)| ((node, host), ms)));
        }
        view.instances.sort_by_cached_key(|it| (it.id.clone(), Reverse(it.received_ms)));
        view.instances.dedup_by(|a, b| a.id == b.id);
        view
    }

    pub(super) fn is_empty(&self) -> bool {
        self.instances.is_empty()
    }

    /// Whether a broker has lately served more than metadata to the client.
    pub(super) fn is_served(&self) -> bool {
        !self.request_ms.is_empty()
    }

    /// Diagnoses each problem once. The network is not blamed if the client `is_throttled`, because a quota's delay looks the same.
    pub(super) fn causes(&self, is_throttled: bool) -> Vec<Diagnosis> {
        let open = || self.instances.iter().filter(|it| !it.is_closed);
        let causes = [
            self.instances.iter().filter_map(given_up).max_by_key(|it| it.level),
            open().find_map(full_buffer),
            open().find_map(slow_application),
            open().filter(|_| !is_throttled).find_map(|it| self.slow_network(it)),
        ];
        causes.into_iter().flatten().collect()
    }

    pub(super) fn table(&self, cx: &PageCx) -> Html {
        let mut table = Table::new(cx, "instances", self.instances.iter().collect())
            .column("Instance", |it| html! {
                span.mono { (it.id) } br; span.muted { (it.host) ", " @if it.is_closed { "closed " } (fmt::time(it.received_ms)) }
            })
            .column("Latency: client, broker", |it| html! {
                @for (node, own_ms, broker_ms) in self.latencies(it) {
                    div { "Node " (link::node(node)) ": " (duration(own_ms)) ", " (duration(broker_ms)) }
                }
            });
        for (name, label, format) in SHOWN {
            if self.instances.iter().any(|it| it.values.contains_key(name)) {
                table = table
                    .number(label, move |it| or_dash(it.values.get(name).copied().map(format)));
            }
        }
        ui::card(
            "The client's own view",
            html! {
                (table.render())
                p.muted { "The brokers' scrapes have all of its metrics, with the prefix " code { "kafka_client_" } "." }
            },
        )
    }

    fn slow_network(&self, instance: &InstanceMetrics) -> Option<Diagnosis> {
        let is_producer = instance.values.keys().any(|it| it.starts_with("producer_"));
        // Consumers get a margin too: their requests wait at the broker for records, and the two sides average over different periods.
        let factor = if is_producer { IN_FLIGHT } else { 2.0 };
        let mut latencies = self.latencies(instance);
        let (node, own_ms, broker_ms) = latencies
            .find(|(_, own_ms, broker_ms)| factor * broker_ms + NETWORK_MIN_MS < *own_ms)?;
        let sentence = sentence! {
            "The time goes to the network: " (name(instance)) " waits " (duration(own_ms)) " for a response of node " (link::node(node))
            ", which takes " (duration(broker_ms)) " itself. "
            [Muted: "A client whose threads get too little CPU time looks the same."]
            [Effect { "The client reads or writes more slowly than the broker could serve it." }
            Action { "Check the network between the client's host and the node, for example with " [Command: "ping"] ", and the client's CPU." }]
        };
        Some(Diagnosis::new(Level::Warning, "Slow network", sentence))
    }

    /// Returns the id of each broker whose latency both sides have measured, with the client's time and the broker's.
    fn latencies(&self, instance: &InstanceMetrics) -> impl Iterator<Item = (i32, f64, f64)> {
        let own = instance.request_ms.iter();
        own.filter_map(|(node, ms)| {
            Some((*node, *ms, *self.request_ms.get(&(*node, instance.host))?))
        })
    }
}

fn given_up(instance: &InstanceMetrics) -> Option<Diagnosis> {
    let total = value(instance, "producer_record_error_total").filter(|it| 0.0 < *it)?;
    let is_recent = value(instance, "producer_record_error_rate").is_some_and(|it| 0.0 < it);
    let sentence = sentence! {
        "The producer has given up records: " (name(instance)) " has failed " (count(total)) " since its start"
        [if is_recent => ", some in the last minute"] ". No broker may have seen them. The application's callbacks got the errors."
        [Effect { "These records may be missing from their topics." }
        Action { "Look for the errors in the application's log. " [Code: "delivery.timeout.ms"] " says how long the producer retries." }]
    };
    let level = if is_recent { Level::Critical } else { Level::Warning };
    Some(Diagnosis::new(level, "Records given up", sentence))
}

fn full_buffer(instance: &InstanceMetrics) -> Option<Diagnosis> {
    let ratio =
        value(instance, "producer_bufferpool_wait_ratio").filter(|it| BUFFER_WAIT_RATIO_MAX < *it);
    let queued_ms =
        value(instance, "producer_record_queue_time_max").filter(|it| QUEUE_TIME_MAX_MS < *it);
    let sentence = match (ratio, queued_ms) {
        (Some(ratio), _) => sentence! {
            "The producer's buffer is full: " (name(instance)) " waits for room in it for " (percent(ratio))
            " of its time. The application writes faster than its records leave."
        },
        (None, Some(ms)) => sentence! {
            "The producer's buffer fills: records of " (name(instance)) " wait up to " (duration(ms)) " before they are sent. Unless "
            [Code: "linger.ms"] " is that long, the application writes faster than its records leave."
        },
        (None, None) => return None,
    };
    let sentence = sentence! {
        (sentence)
        [Effect { "The application's sends block, and fail after " [Code: "max.block.ms"] "." }
        Action { "Raise the producer's " [Code: "batch.size"] ", or set its " [Code: "compression.type"] "." }]
    };
    Some(Diagnosis::new(Level::Warning, "Buffer full", sentence))
}

fn slow_application(instance: &InstanceMetrics) -> Option<Diagnosis> {
    let idle = value(instance, "consumer_poll_idle_ratio_avg").filter(|it| *it < IDLE_RATIO_MIN);
    let Some(pause_ms) = value(instance, "consumer_time_between_poll_max") else {
        // This is only a hint, because librdkafka polls one record at a time, so a burst of records also makes its mean ratio small.
        let sentence = sentence! {
            "The application may be slow: " (name(instance)) " seldom waits in " [Code: "poll"] ". "
            [Muted: "With librdkafka, one that keeps up with bursts of records looks the same. The lag of its group tells."]
        };
        return idle.map(|_| Diagnosis::new(Level::Info, "May be slow", sentence));
    };
    let pause_ms = Some(pause_ms).filter(|it| BETWEEN_POLLS_MAX_MS < *it);
    let sentence = sentence! {
        "The application is slow, and not the cluster: " (name(instance))
        [if let Some(idle) = idle => " spends " (percent(1.0 - idle)) " of its time outside of " [Code: "poll"]]
        [if idle.and(pause_ms).is_some() => ", and"]
        [if let Some(ms) = pause_ms => " takes up to " (duration(ms)) " between two polls"]
        "."
        [Effect { "The consumer falls behind, and drops out of its group after " [Code: "max.poll.interval.ms"] "." }
        Action { "Speed up the processing, add consumers, or lower " [Code: "max.poll.records"] "." }]
    };
    idle.or(pause_ms).map(|_| Diagnosis::new(Level::Warning, "Slow application", sentence))
}

fn value(instance: &InstanceMetrics, name: &str) -> Option<f64> {
    debug_assert!(SUMMARIZED.contains(&name), "the list of clients would lack {name}");
    instance.values.get(name).copied()
}

fn name(instance: &InstanceMetrics) -> Sentence {
    sentence! { "the instance " [Mono: (instance.id)] " at " (instance.host) }
}

#[expect(clippy::cast_possible_truncation, reason = "a client's number may saturate")]
fn count(value: f64) -> String {
    fmt::count(value.round() as i64)
}

#[expect(clippy::cast_possible_truncation, reason = "a client's number may saturate")]
fn duration(ms: f64) -> String {
    if (0.0..10.0).contains(&ms) { format!("{ms:.1} ms") } else { fmt::duration(ms.round() as i64) }
}

fn percent(ratio: f64) -> String {
    format!("{:.0} %", 100.0 * ratio.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::words::{finding, texts};

    /// The findings for an instance with these values and this latency at node 1, which takes 10 ms itself.
    fn findings(values: &[(&str, f64)], latency_ms: f64) -> String {
        let host = IpAddr::from([10, 0, 0, 1]);
        let instance = |received_ms, values: &[(&str, f64)]| InstanceMetrics {
            id: "i".to_owned(),
            host,
            received_ms,
            is_closed: false,
            values: values.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect(),
            request_ms: [(1, latency_ms)].into(),
        };
        let outdated = instance(1, &[("producer_record_error_total", 9.0)]);
        let view = OwnView::new(vec![
            (1, TelemetryReport { instances: vec![outdated], request_ms: [(host, 10.0)].into() }),
            (
                2,
                TelemetryReport {
                    instances: vec![instance(2, values)],
                    ..TelemetryReport::default()
                },
            ),
        ]);
        let causes = view.causes(false).into_iter();
        texts(&Vec::from_iter(causes.map(|it| finding(it.level, it.sentence)))).join(" ")
    }

    #[test]
    fn each_cause_begins_at_its_threshold() {
        for (name, healthy, troubled, expected) in [
            ("producer_record_error_total", 0.0, 1234.0, "has failed 1,234 since its start."),
            (
                "producer_bufferpool_wait_ratio",
                0.05,
                0.9,
                "waits for room in it for 90 % of its time",
            ),
            (
                "producer_record_queue_time_max",
                5000.0,
                8000.0,
                "wait up to 8 s before they are sent",
            ),
            ("consumer_poll_idle_ratio_avg", 0.1, 0.02, "Info: The application may be slow"),
            (
                "consumer_time_between_poll_max",
                30_000.0,
                60_000.0,
                "takes up to 1 min between two polls.",
            ),
        ] {
            assert_eq!(findings(&[(name, healthy)], 10.0), "");
            let text = findings(&[(name, troubled)], 10.0);
            assert!(text.contains(expected), "{text}");
        }
        let java =
            [("consumer_poll_idle_ratio_avg", 0.02), ("consumer_time_between_poll_max", 900.0)];
        assert!(findings(&java, 10.0).contains("spends 98 % of its time outside of poll."));
        let producer = [("producer_record_send_rate", 1.0)];
        assert_eq!(findings(&producer, 100.0), "");
        assert!(
            findings(&producer, 101.0)
                .contains("waits 101 ms for a response of node 1, which takes 10 ms itself")
        );
    }
}
