//! Client telemetry over the wire: subscriptions, pushes, and their series in a scrape.

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsRequest, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
    IncrementalAlterConfigsRequest, PushTelemetryRequest,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};
use protocol::{
    api::ApiKey,
    compression::{Compression, compress},
    error::ErrorCode,
};
use storage::properties::encode_uuid;
use uuid::Uuid;

use crate::common::{Client, TestBroker};

/// Sets `metrics`, `match` and the longest interval.
fn subscribe(client: &mut Client, metrics: &'static str, selectors: &'static str) {
    let configs = [("metrics", metrics), ("match", selectors), ("interval.ms", "3600000")];
    let configs = configs.map(|(key, value)| {
        AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(16)
        .with_resource_name("test".into())
        .with_configs(configs.into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(1, &request).responses[0].error_code, 0);
}

pub(crate) fn subscription(client: &mut Client, id: Uuid) -> GetTelemetrySubscriptionsResponse {
    client.call(0, &GetTelemetrySubscriptionsRequest::default().with_client_instance_id(id))
}

/// The push of a new instance, with its current subscription.
pub(crate) fn new_push(client: &mut Client, metrics: Vec<u8>) -> PushTelemetryRequest {
    let subscribed = subscription(client, Uuid::nil());
    PushTelemetryRequest::default()
        .with_client_instance_id(subscribed.client_instance_id)
        .with_subscription_id(subscribed.subscription_id)
        .with_metrics(metrics.into())
}

/// A `MetricsData` with one gauge. Several can be joined.
pub(crate) fn gauge(name: &str, value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        // Two bytes, also where one would do.
        let size = u16::try_from(bytes.len() << 1).unwrap().to_le_bytes();
        [&[number << 3 | 2, size[0] >> 1 | 0x80, size[1]], bytes].concat()
    }
    let mut point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
    for (key, value) in attributes {
        let value = field(2, &field(1, value.as_bytes()));
        point.extend(field(7, &[field(1, key.as_bytes()), value].concat()));
    }
    let name = field(1, format!("org.apache.kafka.{name}").as_bytes());
    let metric = [name, field(5, &field(1, &point))].concat();
    field(1, &field(2, &field(2, &metric)))
}

fn push(client: &mut Client, request: &PushTelemetryRequest) -> Option<ErrorCode> {
    ErrorCode::try_from_code(client.call(0, request).error_code)
}

/// The lines of the metrics that clients have pushed.
fn scraped(broker: &TestBroker) -> Vec<String> {
    let running = broker.running.as_ref().expect("it runs");
    let text = running.metrics();
    let lines = text.lines().filter(|it| it.contains("kafka_client_") && !it.starts_with("# HELP"));
    lines.map(str::to_owned).collect()
}

#[test]
fn a_client_learns_of_a_subscription_and_its_push_is_scraped() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    let unasked = new_push(&mut client, gauge("unasked", 1.0, &[]));
    let id = unasked.client_instance_id;
    let before = subscription(&mut client, id);
    assert_eq!((before.requested_metrics.len(), before.push_interval_ms), (0, 30_000));
    assert_eq!(push(&mut client, &unasked), None);
    assert_eq!(scraped(&broker), [""; 0]);

    let named = ApiVersionsRequest::default()
        .with_client_software_name("shop".into())
        .with_client_software_version("1.0".into());
    client.call(3, &named);
    subscribe(
        &mut client,
        "org.apache.kafka.producer.",
        "client_software_name=sh.*,client_source_address=127.0.0.1",
    );
    assert_eq!(push(&mut client, &unasked), Some(ErrorCode::UnknownSubscriptionId));
    assert!(subscription(&mut broker.client(), id).requested_metrics.is_empty());
    let after = subscription(&mut client, id);
    assert_eq!(&*after.requested_metrics[0], "org.apache.kafka.producer.");
    assert_eq!(
        (after.client_instance_id, after.push_interval_ms, after.delta_temporality),
        (id, 300_000, false)
    );

    let metrics =
        [gauge("producer.b.total", 7.0, &[]), gauge("producer.a", 0.5, &[("topic", "a\"b")])]
            .concat();
    let first = (unasked.with_subscription_id(after.subscription_id))
        .with_compression_type(4)
        .with_metrics(compress(Compression::Zstd, None, &metrics).into());
    assert_eq!(push(&mut client, &first), None);
    let second = new_push(&mut client, gauge("producer.a", 2.0, &[]));
    assert_eq!(push(&mut client, &second), None);

    let labels = |id| {
        format!(r#"client_id="test",client_instance_id="{}",user="ANONYMOUS""#, encode_uuid(id))
    };
    let mut of_a = [
        (id, format!(r#"kafka_client_producer_a{{{},topic="a\"b"}} 0.5"#, labels(id))),
        (
            second.client_instance_id,
            format!("kafka_client_producer_a{{{}}} 2", labels(second.client_instance_id)),
        ),
    ];
    of_a.sort();
    let expected = [
        "# TYPE kafka_client_producer_a gauge",
        &of_a[0].1,
        &of_a[1].1,
        "# TYPE kafka_client_producer_b_total counter",
        &format!("kafka_client_producer_b_total{{{}}} 7", labels(id)),
    ];
    assert_eq!(scraped(&broker), expected);
    assert_eq!(broker.metric("kafka_server_client_metrics_instance_count"), 2.0);
}

#[test]
fn a_refused_push_has_kafkas_error_and_changes_nothing() {
    use ErrorCode::*;
    let broker = TestBroker::start_with(&[("telemetry.max.bytes", "10000")]);
    let mut client = broker.client();
    subscribe(&mut client, "*", "");
    let valid = new_push(&mut client, gauge("a", 1.0, &[]));
    let last = || valid.clone().with_terminating(true);
    let bomb = compress(Compression::Zstd, None, &vec![0; (16 << 20) + 1]);
    for (request, code) in [
        (last().with_client_instance_id(Uuid::nil()), InvalidRequest),
        (last().with_subscription_id(!valid.subscription_id), UnknownSubscriptionId),
        (last().with_compression_type(5), UnsupportedCompressionType),
        (last().with_metrics(vec![0; 10_001].into()), TelemetryTooLarge),
        (last().with_compression_type(4).with_metrics(bomb.into()), TelemetryTooLarge),
        (last().with_compression_type(4), InvalidRecord),
        (last().with_metrics(Bytes::from_static(b"\x0a\x7f")), InvalidRecord),
    ] {
        assert_eq!(push(&mut client, &request), Some(code));
    }
    for (request, code) in [
        (&valid, None),
        (&valid, Some(ThrottlingQuotaExceeded)),
        (&last(), None),
        (&last(), Some(InvalidRequest)),
    ] {
        assert_eq!(push(&mut client, request), code);
    }
}

/// librdkafka before 2.10.1 sends this, and Apache Kafka closes the connection.
#[test]
fn null_metrics_are_an_empty_push() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    subscribe(&mut client, "*", "");
    let push = new_push(&mut client, Vec::new());
    // Not terminating, zstd, null, and no tagged fields.
    let rest = [0, 4, 0, 0];
    let body =
        [&push.client_instance_id.as_bytes()[..], &push.subscription_id.to_be_bytes(), &rest]
            .concat();
    let response = client.call_own(ApiKey::PushTelemetry, 0, &body).expect("a response");
    assert_eq!(response[4..6], [0, 0]);
    assert_eq!(broker.metric("kafka_server_client_metrics_instance_count"), 1.0);
}

#[test]
fn a_flood_of_pushes_leaves_the_scrape_bounded_and_the_brokers_own_series_whole() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    subscribe(&mut client, "*", "");
    let metrics = (0..2001).flat_map(|index| gauge(&format!("{index:0100}"), 1.0, &[]));
    let metrics: Vec<u8> = metrics.collect();
    for _ in 0..100 {
        let request = new_push(&mut client, metrics.clone());
        assert_eq!(push(&mut client, &request), None);
    }
    // It has the lowest id, and its name sorts after those of the flood.
    let mut request = new_push(&mut client, gauge("producer.a", 1.0, &[]));
    request.client_instance_id = Uuid::from_u128(7);
    request.subscription_id = subscription(&mut client, request.client_instance_id).subscription_id;
    assert_eq!(push(&mut client, &request), None);
    let text = broker.running.as_ref().expect("it runs").metrics();
    assert!(text.len() < 33 << 20 && text.contains("\nkafka_client_producer_a{"));
    let left_out =
        |subject| format!("sordini_metrics_series_left_out{{subject=\"{subject}\"}} 0\n");
    assert!(!text.contains(&left_out("client_metrics")) && text.contains(&left_out("node")));
    assert!(text.contains("sordini_client_metrics_dropped_points_total 100\n"));
}

#[test]
fn the_setting_hides_both_requests() {
    for (is_enabled, count, code) in [("true", 2, 0), ("false", 0, 35)] {
        let broker = TestBroker::start_with(&[("sordini.telemetry.enable", is_enabled)]);
        let mut client = broker.client();
        let keys = client.call(0, &ApiVersionsRequest::default()).api_keys;
        assert_eq!(keys.iter().filter(|it| [71, 72].contains(&it.api_key)).count(), count);
        assert_eq!(subscription(&mut client, Uuid::nil()).error_code, code);
    }
}
