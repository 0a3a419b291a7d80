//! What readers, producers and other standbys find in a copy after its mirror's stop.

use bytes::Bytes;
use kafka_protocol::messages::InitProducerIdRequest;
use protocol::batch::BatchBuilder;

use super::{
    mirrored,
    site::{Site, assert_has, assert_refused},
    with_topic,
};
use crate::common::{
    fetch_request,
    roaming::{Link, Transactions, Wanted},
    values,
    wait::until_equal,
};

/// Debezium's schema history waits until it has got a record with the last offset.
#[test]
fn the_last_offset_of_a_stopped_copy_has_the_last_record() {
    for is_drained in [true, false] {
        let (mut source, mut copy) = mirrored();
        if is_drained {
            copy.mirror("--stop --drain --topics t");
        } else {
            source.nodes.kill(1);
            copy.mirror("--stop --topics t");
            copy.nodes.kill(1);
            copy.start(1);
        }
        let described = copy.until_described("/partitions/0/state", "STOPPED");
        assert_eq!(described["partitions"][0]["end_offset"], 3);
        assert_eq!(copy.offsets("t", 0), 0..3);
        assert_eq!(copy.write("t", &["d"]), 3);
    }
}

#[test]
fn a_gap_is_a_batch_without_records_which_old_readers_never_get_alone() {
    let (source, mut copy) = with_topic();
    source.client().create_topic("output", 1);
    copy.copy(&source, "t,output");
    copy.until_copied(&source, "t", 0);

    // The open transaction holds the mirror's deletions back, so that the older records stay before the gap.
    copy.nodes.stop(1);
    Transactions::begin(&source.bootstrap(), "shop", "output").write_record();
    source.write("t", &["d", "e"]);
    source.client().delete_records("t", 5);
    copy.start(1);
    until_equal(|| copy.offsets("t", 0), 0..5);
    copy.mirror("--stop --topics .*");

    let headers = copy.batches("t", 0).into_iter().map(|it| *it.header());
    let batches =
        headers.map(|it| (it.base_offset..it.next_offset(), it.record_count, it.is_control()));
    assert_eq!(Vec::from_iter(batches), [(0..3, 3, false), (3..5, 0, false)]);
    // kafka-go sends this version, and goes back to offset 1 after a response of only an empty batch.
    let fetch_in_gap = || {
        let request = fetch_request("t", 0, 3).with_max_wait_ms(0);
        let partition = copy.client().call(10, &request).responses.remove(0).partitions.remove(0);
        assert_eq!(partition.error_code, 0);
        partition.records.unwrap_or_default()
    };
    assert_eq!(fetch_in_gap(), Bytes::new());
    copy.write("t", &["f"]);
    assert_eq!(values(fetch_in_gap()), [(5, "f".to_owned())]);
}

/// The first producer of each cluster makes its broker take a block of ids, before there is a mirror.
#[test]
fn a_producer_that_follows_the_bootstrap_name_shares_its_id_with_no_new_one() {
    let (source, copy) = with_topic();
    copy.client().create_topic("own", 1);
    new_producer_id(&source, "t");
    new_producer_id(&copy, "own");
    let following = new_producer_id(&source, "t");
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);
    copy.mirror("--stop --topics t");

    for (id, value) in [(new_producer_id(&copy, "t"), "new"), (following, "following")] {
        copy.produce("t", 0, batch_of(BatchBuilder::new().producer(id, 0, 0), &[value]));
    }
    assert_eq!(copy.read("t"), ["a", "b", "c", "new", "following"]);
}

/// The second standby is behind the first, and has an open transaction that the first has aborted at a later offset.
#[test]
fn a_second_standby_follows_the_first_without_deleting_its_copy() {
    let (mut source, first) = with_topic();
    let second = Site::new();
    Transactions::begin(&source.bootstrap(), "shop", "t").write_record();
    for standby in [&first, &second] {
        standby.copy(&source, "t");
        standby.until_copied(&source, "t", 0);
    }
    second.disconnect();
    source.write("t", &["d"]);
    first.until_copied(&source, "t", 0);
    source.nodes.kill(1);
    first.mirror("--stop --topics t");
    first.write("t", &["e"]);
    first.commit("job", "t", 2);

    let segment = second.nodes.log_of(1, "t-0");
    assert_has(&second.copy(&first, "t"), "from the end here: t");
    second.until_copied(&first, "t", 0);
    second.until_committed("job", "t", 2);
    assert!(second.nodes.log_of(1, "t-0").starts_with(&segment));
    assert_eq!(second.read("t"), ["a", "b", "c", "d", "e"]);
}

#[test]
fn two_standbys_that_have_stopped_at_the_same_offset_stay_equal() {
    let (source, first) = with_topic();
    let second = Site::new();
    Transactions::begin(&source.bootstrap(), "shop", "t").write_record();
    for standby in [&first, &second] {
        standby.copy(&source, "t");
        standby.until_copied(&source, "t", 0);
        standby.mirror("--stop --topics t");
    }
    first.write("t", &["d"]);
    second.copy(&first, "t");
    second.until_copied(&first, "t", 0);
    assert_eq!(second.read("t"), ["a", "b", "c", "d"]);
}

/// A source such as WarpStream builds new batches for each fetch. Here the two clusters have got the same records in other batches.
#[test]
fn records_are_compared_and_not_the_bounds_of_their_batches() {
    let (source, copy) = (Site::new(), Site::new());
    let write = |site: &Site, topic, batches: &[&[&str]]| {
        site.client().create_topic(topic, 1);
        for values in batches {
            site.produce(topic, 0, batch_of(BatchBuilder::new(), values));
        }
    };
    for topic in ["same", "other"] {
        write(&copy, topic, &[&["a", "b", "c"]]);
    }
    write(&source, "same", &[&["a"], &["b", "c", "d", "e"], &["f"]]);
    write(&source, "other", &[&["a"], &["b", "x", "d"]]);

    copy.copy(&source, "same");
    until_equal(|| copy.read("same").join(" "), "a b c d e f".to_owned());
    assert!(copy.until_recovery_point()["partitions"][0]["mark"].is_null());
    assert_refused(copy.try_mirror("--start --topics other"), "has another record");
}

fn new_producer_id(site: &Site, topic: &'static str) -> i64 {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let mut leader = Link::new(&site.bootstrap(), Wanted::Leader(topic, 0));
    leader.call(4, &request, |it| it.error_code).producer_id.0
}

/// All records have the same timestamp.
fn batch_of(mut builder: BatchBuilder, values: &[&str]) -> Bytes {
    values.iter().for_each(|value| builder.push(1_000_000, None, Some(value.as_bytes()), &[]));
    builder.build().expect("a batch").bytes().clone()
}
