//! How a mirror reaches its source, how much it fetches, and its metrics.

use std::net::SocketAddr;

use super::{site::Site, source_with};
use crate::{
    common::{TestBroker, batch, quotas::limit, wait::until_equal},
    metrics::prometheus::get,
};

const METRICS: &str = "sordini.metrics.listener";

#[test]
fn a_source_is_reached_at_the_host_name_that_it_advertises() {
    let source = TestBroker::start_with(&[
        ("listeners", "PLAINTEXT://localhost:0"),
        ("log.retention.ms", "-1"),
    ]);
    source.client().create_topic("t", 1);
    source.client().produce("t", 0, batch(&["a"]));
    let copy = Site::new();
    copy.connect(format!("localhost:{}", source.address.port()), "");
    copy.mirror("--start --topics t");
    copy.until_recovery_point();
    assert_eq!(copy.read("t"), ["a"]);
}

#[test]
fn a_mirror_obeys_the_sources_quota_and_fetches_nothing_twice() {
    const BATCH_BYTES: f64 = 100_000.0;
    let source = TestBroker::start_with(&[("quota.window.num", "2"), ("log.retention.ms", "-1")]);
    let mut client = source.client();
    limit(&mut client, &[("client-id", "sordini-mirror")], "consumer_byte_rate", 3.0 * BATCH_BYTES);
    client.create_topic("t", 1);
    for _ in 0..12 {
        client.produce("t", 0, batch(&[&"x".repeat(100_000)]));
    }
    let copy = Site::new();
    copy.connect(source.address, "");
    copy.mirror("--start --topics t");
    until_equal(|| copy.offsets("t", 0), 0..12);

    assert!(0.0 < source.metric("sordini_quota_throttled_total"));
    let sent = source.metric("kafka_server_brokertopicmetrics_bytesout_total{topic=\"t\"}");
    assert!(sent < 13.0 * BATCH_BYTES, "{sent}");
}

#[test]
fn the_metrics_show_the_recovery_point_the_lag_and_what_is_wrong() {
    let (source, (copy, metrics)) = (source_with(&[]), Site::with_listener(METRICS));
    let retrying =
        || metric(metrics, r#"sordini_mirror_troubled_partitions{mirror="m",state="retrying"}"#);
    let lag = || metric(metrics, "sordini_mirror_lag{");
    copy.copy(&source, "t");
    copy.until_recovery_point();
    until_equal(|| (lag(), retrying()), (Some(0.0), Some(0.0)));
    let age = metric(metrics, r#"sordini_mirror_recovery_point_age_seconds{mirror="m"}"#);
    assert!(age.is_some_and(|it| (0.0..60.0).contains(&it)), "{age:?}");

    copy.disconnect();
    until_equal(|| (lag(), retrying()), (None, Some(1.0)));
    source.write("t", &["d", "e"]);
    source.client().delete_records("t", 5);
    copy.connect(source.servers(), "");
    until_equal(|| metric(metrics, "sordini_mirror_missed_offsets_total{"), Some(2.0));
}

/// The value of the first series that begins like this.
fn metric(address: SocketAddr, series: &str) -> Option<f64> {
    let text = get(address, "/metrics").expect("the metrics");
    text.lines().find_map(|it| it.strip_prefix(series)?.rsplit(' ').next()?.parse().ok())
}
