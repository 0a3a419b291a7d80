//! Public dashboards and our own find what they query.

use std::{collections::BTreeSet, net::SocketAddr, time::Instant};

use kafka_protocol::messages::ApiVersionsRequest;
use serde_json::{Value, json};

use super::{commit, produce, prometheus::Prometheus};
use crate::common::{
    Client, fetch_request,
    nodes::{Nodes, brokers},
    roaming::{Link, Wanted},
    wait::WAIT_TIMEOUT,
};

/// Each line has a dashboard and the name of a metric.
const NAMES: &str = include_str!("dashboards.txt");

/// Each line has a condition that must hold for the cluster of the test.
const CONDITIONS: &str = include_str!("conditions.txt");

const OWN_DASHBOARD: &str = include_str!("../../../grafana/dashboards/sordini.json");

const ALERTS: [&str; 3] = [
    include_str!("../../../prometheus/cluster-alerts.yml"),
    include_str!("../../../prometheus/disk-alerts.yml"),
    include_str!("../../../prometheus/tiered-alerts.yml"),
];

#[test]
fn every_metric_of_the_public_dashboards_is_known() {
    let mut missing = names();
    assert!(70 < missing.len(), "{missing:?}");
    for metric in host::metrics::list::ALL {
        missing.remove(metric.name);
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Prometheus 2 stores these labels as they are exported. Prometheus 3 stores `0.50` as `0.5`, and `1` as `1.0`. Such a number needs a
/// pattern for both spellings, as `0.50?` is.
#[test]
fn no_query_selects_a_number_that_prometheus_3_spells_differently() {
    let mut texts = own_queries();
    texts.extend(ALERTS.map(str::to_owned));
    texts.push(CONDITIONS.to_owned());
    for text in &texts {
        for value in selected(text, "quantile").chain(selected(text, "le")) {
            if let Some(number) = value.parse::<f64>().ok().filter(|it| it.is_finite()) {
                assert_eq!(value, format!("{number:?}"), "{text}");
            }
        }
    }
}

#[test]
fn prometheus_answers_the_queries_of_dashboards_with_true_values() {
    if !Prometheus::is_installed() {
        return crate::common::skip("there is no `prometheus` on the PATH");
    }
    let mut nodes = Nodes::new();
    let targets = nodes.ids().map(|id| nodes.free_address(id));
    let targets: Vec<SocketAddr> = targets.collect();
    for (id, target) in nodes.ids().zip(&targets) {
        let listener = format!("sordini.metrics.listener={target}");
        let settings =
            [&listener, "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=3"];
        nodes.start_but(id, &settings);
    }
    for id in nodes.ids() {
        nodes.until("three brokers", id, |client| brokers(client).len() == 3);
    }
    let prometheus = Prometheus::start(&jobs(&targets), targets[0]);
    let mut traffic = Traffic::start(&nodes);

    let present = names().into_iter().map(str::to_owned);
    let mut open: Vec<String> = present.chain(lines(CONDITIONS).map(expand)).collect();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !open.is_empty() && Instant::now() < deadline {
        traffic.step(&nodes);
        open.retain(|query| !prometheus.query(query).is_ok_and(|found| !found.is_empty()));
    }
    // The left side of a condition says what Prometheus has instead.
    let report = open.iter().map(|query| {
        let left = query.rsplitn(3, ' ').last().unwrap_or_default();
        format!("{query}: {:?}", prometheus.query(left))
    });
    assert!(open.is_empty(), "{:#?}", report.collect::<Vec<_>>());

    for never in [
        "min_over_time(kafka_consumergroup_lag[10m]) < 0",
        "max_over_time(sordini_metrics_series_left_out[10m]) > 0",
    ] {
        assert_eq!(prometheus.query(never), Ok(Vec::new()), "{never}");
    }
    check_own_dashboard(&prometheus);
}

/// Every panel has data, except those of quotas, share groups and tiered storage, which this cluster does not use.
fn check_own_dashboard(prometheus: &Prometheus) {
    for query in own_queries() {
        let query = query
            .replace("$job", "kafka-broker")
            .replace("$instance", ".+")
            .replace("$__rate_interval", "5m");
        let found = prometheus.query(&query).expect(&query);
        let unused = [
            "quota",
            "sharegroup",
            "consumer_group_count",
            "brokertopicmetrics_remote",
            "sordini_remote_",
        ];
        let is_unused = unused.iter().any(|it| query.contains(it));
        assert!(is_unused || !found.is_empty(), "{query}");
        for quantile in selected(&query, "quantile") {
            let narrowed = format!(r#"{{quantile=~"{quantile}","#);
            let query = query.replace('{', &narrowed);
            let found = prometheus.query(&query).expect(&query);
            assert!(!found.is_empty(), "{query}");
        }
    }
}

fn own_queries() -> Vec<String> {
    let queries = OWN_DASHBOARD.lines().filter_map(|line| {
        let quoted = line.trim().strip_prefix("\"expr\": ")?;
        serde_json::from_str::<String>(quoted.trim_end_matches(',')).ok()
    });
    let queries: Vec<String> = queries.collect();
    assert!(50 < queries.len(), "{queries:?}");
    queries
}

/// The alternatives in all of the query's matchers for this label.
fn selected<'a>(query: &'a str, label: &'a str) -> impl Iterator<Item = &'a str> {
    let values = query.split(['{', ',']).filter_map(move |matcher| {
        let (name, value) = matcher.split_once(['=', '!'])?;
        value.split('"').nth(1).filter(|_| name.trim() == label)
    });
    values.flat_map(|value| value.split('|'))
}

/// Clients that write to the three partitions of `t`, read them, and commit their ends.
struct Traffic {
    leaders: [Link; 3],
    coordinator: Link,
    /// Has named its software.
    _named: Client,
}

impl Traffic {
    fn start(nodes: &Nodes) -> Traffic {
        let mut named = nodes.client(1);
        let software = ApiVersionsRequest::default()
            .with_client_software_name("kcat".into())
            .with_client_software_version("1.7.1".into());
        named.call(3, &software);
        let mut request = Client::new_topic("t", 3, &[("min.insync.replicas", "3")]);
        request.topics[0].replication_factor = 3;
        assert_eq!(named.call(7, &request).topics[0].error_code, 0);
        let link = |wanted| Link::new(&nodes.bootstrap(), wanted);
        Traffic {
            leaders: [0, 1, 2].map(|index| link(Wanted::Leader("t", index))),
            coordinator: link(Wanted::Group("g")),
            _named: named,
        }
    }

    fn step(&mut self, nodes: &Nodes) {
        for (index, leader) in (0..).zip(&mut self.leaders) {
            let end = produce(leader, index, &["a", "b"]);
            leader.call(12, &fetch_request("t", index, end - 2), |response| {
                response.responses[0].partitions[0].error_code
            });
            commit(&mut self.coordinator, "g", &[(index, end)]);
        }
        // An error, a connection that closes, and a change of the metadata.
        let mut client = nodes.client(1);
        client.fetch("missing", 0, 0);
        let name = format!("new-{}", client.local_address().port() % 16);
        client.call(7, &Client::new_topic(&name, 1, &[]));
    }
}

/// The jobs and labels that the set-ups of Confluent and Strimzi give their targets.
fn jobs(targets: &[SocketAddr]) -> Value {
    let job = |name: &str, labels: &dyn Fn(usize) -> Value| {
        let targets = targets.iter().enumerate();
        let targets = targets.map(|(at, it)| json!({ "targets": [it], "labels": labels(at) }));
        json!({ "job_name": name, "static_configs": targets.collect::<Vec<_>>() })
    };
    let confluent = |_| json!({ "env": "dev" });
    let strimzi = |at| {
        let pod = format!("c-kafka-{at}");
        json!({ "namespace": "n", "strimzi_io_cluster": "c", "kubernetes_pod_name": pod })
    };
    json!([
        job("kafka-broker", &confluent),
        job("kafka-controller", &confluent),
        job("strimzi", &strimzi),
    ])
}

fn expand(condition: &str) -> String {
    condition
        .replace("$BROKER", r#"job="kafka-broker",env="dev""#)
        .replace("$CONTROLLER", r#"job="kafka-controller",env="dev""#)
        .replace("$STRIMZI", r#"namespace="n",strimzi_io_cluster="c""#)
}

fn names() -> BTreeSet<&'static str> {
    let names = lines(NAMES).filter_map(|line| line.split(' ').nth(1));
    names.collect()
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}
