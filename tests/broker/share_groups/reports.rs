//! What responses, metrics and the console report about a queue.

use super::{GROUP, Member, RELEASE, acquired, configure, offsets, produce, queue};
use crate::{
    common::{TestBroker, batch, http::CONSOLE, wait::until_equal},
    console::until_shown,
};

#[test]
fn records_that_are_dropped_at_the_delivery_limit_are_a_warning() {
    let broker = queue(1, &[CONSOLE, ("group.share.delivery.count.limit", "2")]);
    let mut a = Member::open(&broker, "a");
    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    assert_eq!(acquired(&a.fetch(0, &[(0, 0, RELEASE)])), [(0, 0, 2)]);
    assert_eq!(a.tell(0, &[(0, 0, RELEASE)]), 0);
    let console = broker.console();
    for target in ["/queue?id=g", "/queues", "/"] {
        let text = until_shown(&console, target, "The queue has dropped 1 record");
        assert!(!text.contains("The cluster is healthy"), "{text}");
    }

    let dead_letters = [("errors.deadletterqueue.topic.name", "dlq.t")];
    configure(&broker, GROUP, "g", &dead_letters);
    let text = until_shown(&console, "/queue?id=g", "has given up on 1 record");
    assert!(!text.contains("has dropped"), "{text}");
}

#[test]
fn each_delivery_counts_as_bytes_out() {
    for sendfile_min in ["0", "2147483647"] {
        let broker = queue(1, &[("sordini.fetch.sendfile.min.bytes", sendfile_min)]);
        let mut a = Member::open(&broker, "a");
        produce(&broker, &["0"]);
        let size = batch(&["0"]).len() as f64;
        let name = "kafka_server_brokertopicmetrics_bytesout_total{topic=\"t\"}";
        for count in [1, 2] {
            assert_eq!(a.records(), [(0, 0, count)]);
            assert_eq!(broker.metric(name), size * f64::from(count));
            assert_eq!(a.tell(0, &[(0, 0, RELEASE)]), 0);
        }
    }
}

#[test]
fn a_response_lists_the_partitions_that_are_new_in_its_session() {
    let broker = queue(3, &[]);
    let mut a = Member::open(&broker, "a");
    let mut listed = |indexes: &[i32]| -> Vec<(i32, i16)> {
        let partitions = a.fetch_with(indexes, |it| it.max_wait_ms = 0);
        partitions.iter().map(|it| (it.partition_index, it.error_code)).collect()
    };
    assert_eq!(listed(&[0, 1]), [(0, 0), (1, 0)]);
    assert!(listed(&[0, 1]).is_empty());
    assert_eq!(listed(&[1, 2]), [(2, 0)]);
}

/// Apache Kafka reports none until the first acknowledgement, and a new leader skips the records that have arrived by then.
#[test]
fn the_start_offset_is_stored_at_the_first_fetch() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let start = || offsets(&broker, 1).groups[0].topics[0].partitions[0].start_offset;
    let mut a = Member::open(&broker, "a");
    assert_eq!(start(), -1);
    a.fetch(0, &[]);
    until_equal(start, 0);
    produce(&broker, &["0"]);
    let broker = broker.restart(&[]);
    assert_eq!(Member::open(&broker, "b").records(), [(0, 0, 1)]);
}
