//! When segments leave the disk, and when they leave the bucket.

use protocol::error::ErrorCode;

use super::{
    cluster::{Cluster, LOCAL_LIMIT, NO_LOCAL_LIMIT, NOT_TIERED, TIERED, TOPIC},
    partition::{BATCH_BYTES, EARLIEST, EARLIEST_LOCAL, HOUR_MS, SEGMENT_BYTES, now},
    until_equal,
};

#[test]
fn old_records_leave_the_disk_and_older_ones_the_bucket() {
    let mut cluster = Cluster::one(&[]);
    let (local_ms, whole_ms) = (HOUR_MS.to_string(), (3 * HOUR_MS).to_string());
    let mut t = cluster.create(&[NO_LOCAL_LIMIT]);
    // The newest record of a segment decides.
    for (age_hours, end) in [(4, 14), (2, 26), (0, 38)] {
        t.time_zero = now() - age_hours * HOUR_MS;
        t.write_until(end);
    }
    cluster.until_bucket_has(&[0, 6, 12, 18, 24, 30]);
    cluster.configure(&[("local.retention.ms", &local_ms), ("retention.ms", &whole_ms)]);
    cluster.until_bucket_has(&[12, 18, 24, 30]);
    cluster.pass_rounds(1);
    assert_eq!(cluster.local_segments(1, &t), [24, 30, 36]);
    assert_eq!(t.error_at(11), Some(ErrorCode::OffsetOutOfRange));

    cluster.kill(1);
    cluster.start(1);
    cluster.check(&mut t, 12);
}

#[test]
fn retention_by_size_counts_each_segment_once() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[("local.retention.bytes", "1000")]);
    t.write_segments(5);
    cluster.until_bucket_has(&[0, 6, 12, 18, 24]);
    let limit = (3 * SEGMENT_BYTES + BATCH_BYTES).to_string();
    cluster.configure(&[("retention.bytes", &limit)]);
    cluster.pass_rounds(1);
    cluster.until_bucket_has(&[12, 18, 24]);
    cluster.check(&mut t, 12);

    t.write_segments(1);
    cluster.until_bucket_has(&[18, 24, 30]);
    cluster.check(&mut t, 18);
}

#[test]
fn a_timestamp_in_the_future_does_not_keep_a_segment_on_the_disk() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[NO_LOCAL_LIMIT, ("local.retention.ms", "1")]);
    t.time_zero = now() + HOUR_MS / 2;
    t.write_segments(2);
    until_equal(|| t.offset(EARLIEST_LOCAL), 14);
    cluster.check(&mut t, 0);
}

#[test]
fn delete_records_removes_the_whole_segments_below_its_offset() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(4);
    t.delete_records(15);
    assert_eq!(t.error_at(14), Some(ErrorCode::OffsetOutOfRange));
    cluster.until_bucket_has(&[12, 18]);
    cluster.kill(1);
    cluster.start(1);
    cluster.check(&mut t, 15);

    t.delete_records(t.end);
    cluster.until_bucket_has(&[]);
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 26);
}

#[test]
fn a_deleted_topic_leaves_the_bucket_and_its_successor_stays() {
    let cluster = Cluster::one(&[]);
    cluster.create_offloaded(3);
    cluster.delete_topic("t");
    let mut t = cluster.create(&[]);
    t.key_of = |_| Some("new".to_owned());
    cluster.offload(&mut t, 1);
    cluster.until_bucket_has(&[0]);
    cluster.check(&mut t, 0);
}

#[test]
fn a_deleted_topic_stays_in_the_bucket_while_abandoned_segments_are_kept() {
    const BROKER: i8 = 4;
    let cluster = Cluster::one(&[]);
    let keep = |value| {
        let configs = [("sordini.remote.log.keep.abandoned", value)];
        assert_eq!(cluster.alter(BROKER, "", &configs), Ok(()));
    };
    cluster.create_offloaded(3);
    let segments = cluster.remote_segments("t").len();
    keep("true");
    cluster.delete_topic("t");
    cluster.pass_rounds(1);
    assert_eq!(cluster.remote_segments("t").len(), segments);
    keep("false");
    cluster.until_bucket_has(&[]);
}

#[test]
fn without_copying_the_bucket_is_still_read_and_still_expires() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    cluster.configure(&[("remote.log.copy.disable", "true"), NO_LOCAL_LIMIT]);
    t.write_segments(2);
    cluster.pass_rounds(1);
    cluster.until_bucket_has(&[0, 6]);
    cluster.check(&mut t, 0);

    let limit = (3 * SEGMENT_BYTES + BATCH_BYTES).to_string();
    cluster.configure(&[("retention.bytes", &limit)]);
    cluster.until_bucket_has(&[6]);
    cluster.configure(&[("remote.log.copy.disable", "false"), LOCAL_LIMIT]);
    cluster.until_offloaded(&t);
    cluster.until_bucket_has(&[6, 12, 18]);
    cluster.check(&mut t, 6);
}

#[test]
fn turning_tiering_off_deletes_the_objects_and_it_can_be_turned_on_again() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[("local.retention.bytes", "1000")]);
    t.write_segments(3);
    cluster.until_bucket_has(&[0, 6, 12]);
    until_equal(|| t.offset(EARLIEST_LOCAL), 12);
    let refusal = cluster.alter(TOPIC, "t", &[NOT_TIERED]).unwrap_err();
    assert!(refusal.contains("remote.log.delete.on.disable"), "{refusal}");

    cluster.configure(&[NOT_TIERED, ("remote.log.delete.on.disable", "true")]);
    until_equal(|| t.offset(EARLIEST), 12);
    cluster.until_bucket_has(&[]);
    cluster.check(&mut t, 12);

    cluster.configure(&[TIERED, LOCAL_LIMIT]);
    cluster.offload(&mut t, 1);
    cluster.until_bucket_has(&[12, 18]);
    cluster.kill(1);
    cluster.start(1);
    cluster.check(&mut t, 12);
}
