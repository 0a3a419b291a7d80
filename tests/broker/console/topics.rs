//! The findings of a topic are on its page, in the list and on the overview.

use network::clock;
use protocol::batch::BatchBuilder;

use super::until_shown;
use crate::common::{Client, TestBroker, http::CONSOLE};

fn produce(client: &mut Client, topic: &str, timestamp: i64, count: usize) {
    let mut builder = BatchBuilder::new();
    for _ in 0..count {
        builder.push(timestamp, Some(b"k"), Some(b"v"), &[]);
    }
    let records = builder.build().expect("a batch").bytes().clone();
    let response = client.produce(topic, 0, records);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn timestamps_in_seconds_are_named_also_after_their_records_are_gone() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let (mut client, console) = (broker.client(), broker.console());
    client.create_topic("orders", 1);
    client.create_topic_with("stamped", 1, &[("message.timestamp.type", "LogAppendTime")]);
    produce(&mut client, "orders", clock::now() - 3_600_000, 1);
    produce(&mut client, "stamped", clock::now() / 1000, 1);
    assert!(until_shown(&console, "/topics", "orders in sync 1").contains("stamped in sync 1"));

    produce(&mut client, "orders", clock::now() / 1000, 1);
    client.delete_records("orders", 2);
    for target in ["/topic?name=orders", "/topics", "/"] {
        let text = until_shown(
            &console,
            target,
            "orders-0 has got records that were already older than retention.ms",
        );
        assert!(text.contains("is in seconds") && !text.contains("healthy"), "{text}");
    }
    until_shown(&console, "/topics", "orders timestamps in seconds 1");
}

#[test]
fn a_partition_with_nearly_all_records_is_hot() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let (mut client, console) = (broker.client(), broker.console());
    client.create_topic("orders", 6);
    produce(&mut client, "orders", clock::now(), 999);
    until_shown(&console, "/topics", "orders in sync 6");
    produce(&mut client, "orders", clock::now(), 1);
    until_shown(&console, "/topics", "orders in sync hot partition 6");
    until_shown(
        &console,
        "/topic?name=orders",
        "orders-0 has 100 % of the records of 6 partitions. One key may be hot",
    );
}
