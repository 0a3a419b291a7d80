//! Mirrors between two clusters of real nodes: what a copy has, and what it refuses. The operator uses `sordini cluster-mirrors`.

mod failover;
mod faults;
mod rounds;
mod security;
mod settings;
mod site;
mod sources;
mod stopped_copies;
mod storage;
mod traffic;

use std::{collections::BTreeMap, ops::Range};

use kafka_protocol::messages::{
    DeleteRecordsRequest,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
};
use protocol::{batch::BatchBuilder, error::ErrorCode};

use self::site::{Site, assert_has, assert_refused};
use crate::common::{
    batch,
    roaming::Transactions,
    topic_name,
    wait::{until, until_equal},
};

#[test]
fn a_copy_has_the_offsets_bytes_and_transactions_of_its_source() {
    let (source, copy) = with_topic();
    let mut producer = Transactions::begin(&source.bootstrap(), "shop", "t");
    (0..3).for_each(|_| producer.write_record_and_end());
    producer.write_record();
    assert_has(&copy.copy(&source, "t"), "Copying 1 topic(s) from the start: t");
    copy.until_copied(&source, "t", 0);
    assert_eq!(copy.read("t"), ["a", "b", "c", "1", "2"], "0 is aborted, and 3 is open");

    producer.end();
    until_equal(|| copy.read("t").join(" "), "a b c 1 2 3".to_owned());
    copy.until_copied(&source, "t", 0);
    let partition = &copy.until_recovery_point()["partitions"][0];
    assert_eq!(
        ["source_end_offset", "end_offset", "lag"].map(|it| partition[it].as_i64()),
        [11, 11, 0].map(Some)
    );
}

#[test]
fn later_topics_and_partitions_are_copied_with_their_settings_unless_they_are_excluded() {
    let (source, copy) = (Site::with(&["log.retention.bytes=123456789"]), Site::new());
    assert_has(
        &copy.copy(&source, "app-.* --exclude app-local"),
        "The source has no topic that matches",
    );
    let mut client = source.client();
    client.create_topic("other", 1);
    client.create_topic("app-local", 1);
    let settings =
        [("max.message.bytes", "4000000"), ("errors.deadletterqueue.group.enable", "true")];
    client.create_topic_with("app-orders", 1, &settings);
    source.write("app-orders", &[&"x".repeat(3_000_000)]);
    copy.until_copied(&source, "app-orders", 0);

    source.run("topics", "--alter --topic app-orders --partitions 2").unwrap();
    source.write_to("app-orders", 1, &["a"]);
    copy.until_copied(&source, "app-orders", 1);
    let described = copy.run("topics", "--describe --topic app-orders").unwrap();
    assert_has(&described, "max.message.bytes=4000000");
    assert_has(&described, "errors.deadletterqueue.group.enable=true");
    assert_has(&described, "retention.bytes=123456789");
    assert_eq!(copy.run("topics", "--list --exclude-internal").unwrap(), "app-orders\n");
}

#[test]
fn no_client_can_change_a_copy() {
    let (source, copy) = mirrored();
    let mut client = copy.client();
    let produced =
        client.produce("t", 0, batch(&["x"])).responses.remove(0).partition_responses.remove(0);
    assert_eq!(produced.error_code, ErrorCode::InvalidRequest.code());
    assert_has(&produced.error_message.unwrap_or_default(), "read-only copy");

    let partition = DeleteRecordsPartition::default().with_offset(1);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let deleted = client.call(2, &DeleteRecordsRequest::default().with_topics(vec![topic]));
    assert_eq!(deleted.topics[0].partitions[0].error_code, ErrorCode::InvalidRequest.code());

    assert_refused(
        copy.run("topics", "--alter --topic t --partitions 2"),
        "It cannot get partitions",
    );
    assert_refused(copy.run("topics", "--delete --topic t"), "It cannot be deleted");
    assert_refused(copy.try_mirror("--delete"), "Stop them first");
    copy.until_copied(&source, "t", 0);
}

#[test]
fn the_offsets_of_groups_follow_in_both_directions() {
    let (source, copy) = with_topic();
    for (group, offset) in [("new", 0), ("busy", 2), ("local", 1)] {
        source.commit(group, "t", offset);
    }
    copy.connect(source.servers(), "groups.exclude=local");
    copy.mirror("--start --topics t");
    copy.until_committed("new", "t", 0);
    copy.until_committed("busy", "t", 2);
    for offset in [3, 1] {
        source.commit("busy", "t", offset);
        copy.until_committed("busy", "t", offset);
    }
    assert_eq!(copy.committed("local", "t").0, -1);
}

#[test]
fn a_group_that_has_moved_early_is_not_rewound() {
    let (source, copy) = mirrored();
    source.commit("job", "t", 1);
    copy.until_committed("job", "t", 1);
    copy.commit("job", "t", 3);
    copy.until_recovery_point();
    assert_eq!(copy.committed("job", "t").0, 3);
}

/// A job has read `t` and purged it, while its output is not yet stable. A failover would lose that output.
#[test]
fn neither_the_offsets_of_groups_nor_start_offsets_overtake_records() {
    let (source, mut copy) = with_topic();
    source.client().create_topic("output", 1);
    source.commit("job", "t", 1);
    copy.copy(&source, "t,output");
    copy.until_committed("job", "t", 1);

    // The next round then reads all of these changes.
    copy.nodes.stop(1);
    let mut producer = Transactions::begin(&source.bootstrap(), "shop", "output");
    producer.write_record();
    source.commit("job", "t", 3);
    source.client().delete_records("t", 3);
    copy.start(1);
    copy.until_described("/held_back_by", "output-0 has an open transaction");
    assert_eq!((copy.committed("job", "t").0, copy.offsets("t", 0)), (1, 0..3));

    producer.end();
    copy.until_committed("job", "t", 3);
    until_equal(|| copy.offsets("t", 0), 3..3);
}

/// The gap is the one offset of a marker, which leaves no room for the abort markers of two transactions.
#[test]
fn records_before_a_short_gap_stay_until_the_other_partitions_have_caught_up() {
    let (source, mut copy) = with_topic();
    source.client().create_topic("output", 1);
    let mut first_stage = Transactions::begin(&source.bootstrap(), "first", "t");
    first_stage.write_record();
    Transactions::begin(&source.bootstrap(), "other", "t").write_record();
    copy.copy(&source, "t,output");
    copy.until_copied(&source, "t", 0);

    copy.nodes.stop(1);
    first_stage.end();
    let mut second_stage = Transactions::begin(&source.bootstrap(), "second", "output");
    second_stage.write_record();
    until_equal(|| source.offsets("t", 0), 0..6);
    source.client().delete_records("t", 6);
    copy.start(1);
    copy.until_described("/held_back_by", "output-0 has an open transaction");
    assert_eq!(copy.offsets("t", 0), 0..5);

    second_stage.end();
    until_equal(|| copy.offsets("t", 0), 6..6);
    source.write("t", &["d"]);
    until_equal(|| copy.read("t").join(" "), "d".to_owned());
}

#[test]
fn a_first_copy_begins_where_the_source_starts() {
    let (source, copy) = (Site::new(), Site::new());
    let starts = [
        ("between-batches", 3),
        ("inside-a-batch", 4),
        ("inside-the-first-batch", 1),
        ("empty", 5),
    ];
    for (topic, start) in starts {
        source.client().create_topic(topic, 1);
        source.write(topic, &["a", "b", "c"]);
        source.write(topic, &["d", "e"]);
        source.client().delete_records(topic, start);
    }
    copy.copy(&source, ".*");
    for (topic, _) in starts {
        copy.until_copied(&source, topic, 0);
        source.write(topic, &["f"]);
        copy.until_copied(&source, topic, 0);
    }
}

#[test]
fn records_that_the_source_has_deleted_before_they_were_copied_are_counted() {
    let (source, copy) = mirrored();
    copy.disconnect();
    source.write("t", &["d", "e"]);
    source.write("t", &["f"]);
    source.client().delete_records("t", 5);
    copy.connect(source.servers(), "");
    copy.until_copied(&source, "t", 0);
    assert_eq!(copy.until_recovery_point()["partitions"][0]["missed_offsets"], 2);
}

#[test]
fn the_gaps_of_a_compacted_source_make_no_follower_copy_anew() {
    let copy = Site::of_three(&["min.insync.replicas=3", "log.cleaner.backoff.ms=3600000"]);
    let source = copy_across_compaction(&copy, "86400000");
    let ours = offsets_and_crcs(&copy);
    assert!(!ours.contains_key(&101), "the copy has the gap");
    assert!(
        offsets_and_crcs(&source).iter().all(|(offset, crc)| ours.get(offset) == Some(crc)),
        "{ours:?}"
    );
    assert!(copy.until_recovery_point()["partitions"][0]["mark"].is_null());
    for log in copy.nodes.ids().map(|id| copy.nodes.log(id)) {
        assert!(!log.contains("may have missed tombstones"), "{log}");
    }
}

#[test]
fn a_copy_that_may_have_missed_tombstones_is_marked_and_goes_on() {
    let copy = Site::new();
    copy_across_compaction(&copy, "1");
    copy.until_described("/partitions/0/mark", "INCOMPLETE");
}

/// A [source](source_with), and an empty cluster.
fn with_topic() -> (Site, Site) {
    (source_with(&[]), Site::new())
}

/// A cluster whose topic `t` has one batch of a, b and c.
fn source_with(settings: &[&str]) -> Site {
    let source = Site::with(settings);
    source.client().create_topic("t", 1);
    source.write("t", &["a", "b", "c"]);
    source
}

/// As [`with_topic`], when the second cluster has copied `t`.
fn mirrored() -> (Site, Site) {
    let (source, copy) = with_topic();
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);
    (source, copy)
}

/// Copies a compacted topic `t` of a new source, and then the offsets from 100 on, which the source compacts before the copy gets them.
fn copy_across_compaction(copy: &Site, delete_retention_ms: &str) -> Site {
    const KEY_COUNT: i64 = 7;
    let source = Site::with(&["log.cleaner.backoff.ms=10"]);
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "20"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", delete_retention_ms),
    ];
    source.client().create_topic_with("t", 1, &settings);
    let first_ms = network::clock::now() - 3_600_000;
    let write_and_compact = |offsets: Range<i64>| {
        for offset in offsets.clone() {
            let mut builder = BatchBuilder::new();
            builder.push(
                first_ms + offset,
                Some(&(offset % KEY_COUNT).to_be_bytes()),
                Some(&offset.to_be_bytes()),
                &[],
            );
            source.produce("t", 0, builder.build().expect("a batch").bytes().clone());
        }
        until(|| !offsets_and_crcs(&source).contains_key(&(offsets.start + 1)));
    };
    write_and_compact(0..100);
    copy.copy(&source, "t");
    until_equal(|| copy.offsets("t", 0).end, 100);
    copy.disconnect();
    write_and_compact(100..200);
    copy.connect(source.servers(), "");
    until_equal(|| copy.offsets("t", 0).end, 200);
    source
}

/// The batches of `t` that have records.
fn offsets_and_crcs(site: &Site) -> BTreeMap<i64, u32> {
    let headers = site.batches("t", 0).into_iter().map(|it| *it.header());
    headers.filter(|it| 0 < it.record_count).map(|it| (it.base_offset, it.crc)).collect()
}
