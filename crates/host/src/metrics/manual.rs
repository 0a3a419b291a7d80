//! Generates `docs/metrics.md` from the list of metrics. With `UPDATE=1` the test rewrites the page.

use std::{env, fs};

use super::list::{self, Metric};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/metrics.md");

const INTRODUCTION: &str = "\
<!-- Generated from crates/host/src/metrics/list.rs by crates/host/src/metrics/manual.rs. -->
# Metrics

This page lists every metric that a node exports for Prometheus. [Monitoring](monitoring.md) says how to scrape them, and
[Alerts](alerts.md) says which ones to watch. To see the labels and the current values of a metric, scrape a node:

    $ curl -s localhost:9404/metrics | grep kafka_consumergroup_lag

A counter only grows, even if its name ends with `persec`, so query it with `rate()`. A gauge is a current value. A summary has quantiles of
the last one to two minutes, and a `_sum` and a `_count` since the node started. A *recent* rate or mean covers the last 30 to 60 seconds.
These periods are longer if scrapes are rare.

Some metrics have several names with the same values, because public dashboards spell them differently. The metrics that clients push to the
brokers are described in [Client metrics](client-metrics.md).
";

/// Each section of the page has a heading and a first metric. It ends where the next section begins in the list.
static SECTIONS: &[(&str, &Metric)] = &[
    ("Traffic", &list::BYTES_IN),
    ("Requests", &list::REQUESTS),
    ("Memory for requests", &list::MEMORY_POOL_AVAILABLE),
    ("Connections and authentication", &list::CONNECTION_COUNT),
    ("Quotas", &list::THROTTLED),
    ("Partitions and replication", &list::PRODUCER_ID_COUNT),
    ("Logs and compaction", &list::LOG_SIZE),
    ("Log directories", &list::OFFLINE_LOG_DIRECTORY_COUNT),
    ("Balancer", &list::BALANCER_MOVES),
    ("Controller", &list::ACTIVE_CONTROLLER_COUNT),
    ("Quorum", &list::RAFT_STATE),
    ("Authorization", &list::ACLS),
    ("Coordinators of groups and transactions", &list::GROUPS),
    ("Consumer lag", &list::GROUP_LAG),
    ("Queues", &list::SHARE_LAG),
    ("Brokers and topics", &list::BROKERS),
    ("Scrub", &list::SCRUB_CHECKED_BYTES),
    ("Mirrors", &list::MIRROR_LAG),
    ("Stalls", &list::LOG_DIRECTORY_HUNG),
    ("Tiered storage", &list::REMOTE_COPY_BYTES),
    ("Schema registry", &list::REGISTRY_SUBJECTS),
    ("Process", &list::BUILD_INFO),
    ("Pushes of client metrics", &list::CLIENT_INSTANCES),
    ("Scrapes", &list::SERIES_LEFT_OUT),
];

#[test]
fn the_page_of_metrics_is_current() {
    let page = page();
    for metric in list::ALL {
        assert_eq!(page.matches(&format!("`{}`", metric.name)).count(), 1, "{}", metric.name);
    }
    if env::var_os("UPDATE").is_some() {
        fs::write(PAGE, &page).expect("a writable page");
    }
    let is_current = fs::read_to_string(PAGE).is_ok_and(|it| it == page);
    assert!(is_current, "run this test with UPDATE=1 to rewrite {PAGE}");
}

fn page() -> String {
    let ends = SECTIONS.iter().skip(1).map(|(_, first)| first.index).chain([list::ALL.len()]);
    let mut page = INTRODUCTION.to_owned();
    for ((heading, first), end) in SECTIONS.iter().zip(ends) {
        page.push_str(&section(heading, &list::ALL[first.index..end]));
    }
    page
}

fn section(heading: &str, metrics: &[&'static Metric]) -> String {
    let rows: Vec<String> = metrics.iter().copied().filter(|it| !is_alias(it)).map(row).collect();
    format!("\n## {heading}\n\n|metric|type|unit|meaning|\n|---|---|---|---|\n{}", rows.concat())
}

fn is_alias(metric: &Metric) -> bool {
    let mut aliases = list::ALL.iter().copied().flat_map(|it| it.with_aliases().skip(1));
    aliases.any(|alias| alias.index == metric.index)
}

/// The row of a metric also has the names of its aliases.
fn row(metric: &'static Metric) -> String {
    let names: Vec<&str> = metric.with_aliases().map(|it| it.name).collect();
    let (kind, unit) = (metric.kind.name(), metric.unit.name());
    format!("|`{}`|{kind}|{unit}|{}|\n", names.join("`, `"), markdown(metric.meaning))
}

/// Escapes the characters that Markdown would read as emphasis, as a tag or as the end of a cell.
fn markdown(text: &str) -> String {
    "*_<|".chars().fold(text.to_owned(), |it, c| it.replace(c, &format!(r"\{c}")))
}
