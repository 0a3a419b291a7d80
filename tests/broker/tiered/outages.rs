//! A bucket that is away, slow, hanging, full or refusing.

use std::{fs, time::Duration};

use hyper::Method;
use kafka_protocol::messages::FetchRequest;
use protocol::error::ErrorCode;

use super::{
    check::{LOG, MANIFEST},
    cluster::Cluster,
    partition::{
        BATCH_BYTES, COMMITTED, EARLIEST, HOUR_MS, Partition, SEGMENT_BYTES, UNCOMMITTED,
        records_of, size_of,
    },
    s3::Fault,
    until, until_equal,
};

const SHORT_TIMEOUT: &str = "rsm.config.storage.s3.api.call.timeout=300";
const DENIED: Fault = Fault::Refuse(403, "AccessDenied");

#[test]
fn a_bucket_that_is_away_only_stops_copies_and_remote_reads() {
    check_outage_of_s3(Fault::Disconnect);
}

#[test]
fn a_bucket_that_refuses_only_stops_copies_and_remote_reads() {
    check_outage_of_s3(DENIED);
}

#[test]
fn requests_to_a_hanging_bucket_time_out() {
    check_outage_of_s3(Fault::HoldRequest);
}

#[test]
fn a_full_bucket_is_still_read() {
    let cluster = Cluster::one_with_s3(&[SHORT_TIMEOUT]);
    let mut t = cluster.create_offloaded(2);
    let full = Fault::Refuse(507, "InsufficientStorage");
    cluster.s3().fail(full, |it| it.method == Method::PUT);
    write_backlog(&cluster, &mut t);
    cluster.check(&mut t, 0);
    cluster.s3().heal();
    check_recovery(&cluster, &mut t);
}

/// An empty directory in its place would take the copies to a disk that is not the bucket.
#[test]
fn a_directory_that_is_gone_is_not_created_again() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    let away = cluster.nodes.home(1).join("away");
    fs::rename(cluster.bucket.path(), &away).unwrap();
    write_backlog(&cluster, &mut t);
    assert_eq!(t.error_at(0), Some(ErrorCode::KafkaStorageError));
    assert!(!cluster.bucket.path().exists());
    fs::rename(away, cluster.bucket.path()).unwrap();
    check_recovery(&cluster, &mut t);
}

#[test]
fn a_broker_starts_without_its_bucket_and_keeps_even_expired_segments() {
    let cluster = Cluster::new(1, &[]).with_s3();
    cluster.s3().fail(DENIED, |_| true);
    let cluster = cluster.started();
    cluster.nodes.until_told(&[1], "AccessDenied");
    let mut t = cluster.create(&[]);
    t.write_segments(2);
    cluster.configure(&[("retention.ms", &HOUR_MS.to_string())]);
    cluster.pass_rounds(1);
    assert_eq!(cluster.local_segments(1, &t), [0, 6, 12]);
    cluster.check(&mut t, 0);

    cluster.s3().heal();
    until_equal(|| t.offset(EARLIEST), 14);
    cluster.until_bucket_has(&[]);
}

#[test]
fn a_broker_with_an_archive_class_starts_and_copies_nothing() {
    let cluster = Cluster::one_with_s3(&["rsm.config.storage.s3.storage.class=GLACIER"]);
    cluster.nodes.until_told(&[1], "GLACIER cannot be read without a restore");
    let mut t = cluster.create(&[]);
    t.write_segments(2);
    until(|| 1.0 < cluster.metric(1, "remotecopyerrors_total"));
    assert_eq!(cluster.local_segments(1, &t), [0, 6, 12]);
    assert_eq!(cluster.s3().keys_of(&Method::PUT), [""; 0]);
}

#[test]
fn a_404_of_a_gateway_is_no_corruption_and_finishes_no_deletion() {
    check_outage_of_s3(Fault::NotFound);
    let cluster = Cluster::one_with_s3(&[]);
    cluster.create_offloaded(2);
    cluster.s3().fail(Fault::NotFound, |_| true);
    cluster.delete_topic("t");
    until(|| 20 < cluster.s3().keys_of(&Method::DELETE).len());
    assert_eq!(cluster.metadata().len(), 2 * 3);
    cluster.s3().heal();
    cluster.until_bucket_has(&[]);
}

#[test]
fn failed_copies_do_not_count_as_size() {
    let cluster = Cluster::one_with_s3(&[]);
    let size = (3 * SEGMENT_BYTES + BATCH_BYTES).to_string();
    let mut t = cluster.create(&[("retention.bytes", &size)]);
    cluster.offload(&mut t, 2);
    cluster.s3().fail(DENIED, |it| {
        it.method == Method::DELETE || (it.method == Method::PUT && it.key.ends_with(MANIFEST))
    });
    t.write_segments(1);
    until(|| 6 <= cluster.remote_segments("t").len());
    cluster.pass_rounds(1);
    cluster.check(&mut t, 0);

    cluster.s3().heal();
    cluster.until_bucket_has(&[0, 6, 12]);
    cluster.check(&mut t, 0);
}

#[test]
fn a_deletion_that_the_bucket_refuses_is_recorded_once() {
    let cluster = Cluster::one_with_s3(&[]);
    cluster.create_offloaded(2);
    cluster.s3().fail(DENIED, |it| it.method == Method::DELETE);
    cluster.delete_topic("t");
    until(|| 20 < cluster.s3().keys_of(&Method::DELETE).len());
    // For each segment: the copy's start, its end, and the deletion's start.
    assert_eq!(cluster.metadata().len(), 2 * 3);
    cluster.s3().heal();
    cluster.until_bucket_has(&[]);
}

#[test]
fn a_hanging_read_delays_no_local_partition_no_deadline_and_no_stop() {
    let mut cluster = Cluster::one_with_s3(&[
        "remote.fetch.max.wait.ms=3600000",
        "rsm.config.storage.s3.api.call.attempt.timeout=3600000",
    ]);
    let mut t = cluster.create_offloaded(1);
    let mut local = cluster.create_on("local", &[1], &[]);
    cluster.s3().fail(Fault::HoldRequest, |it| !it.key.is_empty());
    let mut request = t.fetch_request(0).with_max_wait_ms(3_600_000);
    request.topics.extend(local.fetch_request(0).topics);
    let mut client = cluster.client();
    client.send(12, &request);
    until(|| 0 < cluster.s3().held());
    local.write();
    // The first fetch is woken by the records, and the second finds them.
    let woken = client.receive::<FetchRequest>(12);
    for response in [woken, client.call(12, &request)] {
        let [remote, found] = [0, 1].map(|at| &response.responses[at].partitions[0]);
        assert_eq!((remote.error_code, size_of(remote)), (0, 0));
        assert_eq!(records_of(found).0, local.records);
    }

    let response = client.call(10, &t.list_offsets_request(0).with_timeout_ms(50));
    let code = response.topics[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::RequestTimedOut.code());

    t.write_segments(1);
    until_equal(|| cluster.remote_segments("t").len(), 2);
    cluster.stop(1);
    cluster.s3().heal();
    cluster.start(1);
    cluster.check(&mut t, 0);
}

#[test]
fn a_read_that_takes_longer_than_a_fetch_waits_is_not_begun_again() {
    let cluster = Cluster::one_with_s3(&["remote.fetch.max.wait.ms=1"]);
    let mut t = cluster.create_offloaded(1);
    let slow = Fault::Delay(Duration::from_millis(200));
    cluster.s3().fail(slow, |_| true);
    let request = t.fetch_request(0).with_max_wait_ms(0);
    assert_eq!(records_of(&t.fetch_records(&request)).0, t.records[..6]);
    let downloads = cluster.s3().keys_of(&Method::GET);
    let logs = downloads.iter().filter(|key| key.ends_with(LOG));
    assert_eq!(logs.count(), 1, "{downloads:?}");
}

#[test]
fn read_committed_downloads_nothing_of_later_segments_if_nothing_was_aborted() {
    let cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create(&[]);
    let mut committed = t.begin("committed");
    t.write_segments(3);
    t.write_in(&mut committed);
    t.commit(committed);
    cluster.offload(&mut t, 2);
    let mut request = t.fetch_request(0).with_isolation_level(COMMITTED);
    request.topics[0].partitions[0].partition_max_bytes = 1;
    let before = cluster.s3().keys_of(&Method::GET).len();
    assert_eq!(records_of(&t.fetch_records(&request)).0, t.records[..2]);
    // The read-ahead may reach the second segment.
    let downloads = cluster.s3().keys_of(&Method::GET).split_off(before);
    for segment in &cluster.remote_segments("t")[2..] {
        let is_of_segment = |key: &String| key.starts_with(&segment.name);
        assert!(!downloads.iter().any(is_of_segment), "{downloads:?}");
    }
}

fn check_outage_of_s3(fault: Fault) {
    let cluster = Cluster::one_with_s3(&[SHORT_TIMEOUT]);
    let mut t = cluster.create_offloaded(2);
    cluster.s3().fail(fault, |_| true);
    write_backlog(&cluster, &mut t);
    assert_eq!(t.error_at(0), Some(ErrorCode::KafkaStorageError));
    cluster.pass_rounds(1);
    assert_eq!(cluster.local_segments(1, &t), [12, 18, 24]);
    cluster.s3().heal();
    check_recovery(&cluster, &mut t);
}

/// Seals two segments after the two in the bucket, and checks that they wait on the disk.
fn write_backlog(cluster: &Cluster, t: &mut Partition) {
    t.write_segments(2);
    until(|| 0.0 < cluster.metric(1, "remotecopyerrors_total"));
    until_equal(|| cluster.metric(1, "remotecopylagsegments"), 2.0);
    let lag_bytes = cluster.metric(1, "remotecopylagbytes");
    assert_eq!(lag_bytes, 2.0 * SEGMENT_BYTES as f64);
    until(|| 0.0 < cluster.metric(1, "sordini_remote_copy_lag_seconds"));
    cluster.nodes.until_told(&[1], "cannot copy a segment");
    assert_eq!(cluster.local_segments(1, t), [12, 18, 24]);
    assert_eq!(t.read(12, UNCOMMITTED), t.written(12, UNCOMMITTED));
}

fn check_recovery(cluster: &Cluster, t: &mut Partition) {
    cluster.until_offloaded(t);
    cluster.check(t, 0);
    cluster.until_bucket_has(&[0, 6, 12, 18]);
    for metric in ["remotecopylagsegments", "sordini_remote_copy_lag_seconds"] {
        until_equal(|| cluster.metric(1, metric), 0.0);
    }
}
