//! When segments are copied, and what the operator sees of it.

use std::{
    fs,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, DescribeConfigsRequest,
    alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
    describe_configs_request::DescribeConfigsResource,
};

use super::{
    cluster::{
        ACCESS_KEY, BROKER, Cluster, NO_LOCAL_LIMIT, NOT_TIERED, SECRET_KEY, TIERED, files_under,
    },
    partition::{HOUR_MS, LATEST_TIERED, SEGMENT_BYTES, UNCOMMITTED},
    s3::Fault,
    until, until_equal,
};
use crate::common::topic_name;

#[test]
fn an_open_transaction_holds_copying_up() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[]);
    t.write_segments(1);
    let open = t.begin("open");
    t.write_segments(2);
    cluster.pass_rounds(1);
    cluster.until_bucket_has(&[0]);
    until_equal(|| cluster.local_segments(1, &t), vec![6, 12, 18]);

    t.commit(open);
    cluster.until_bucket_has(&[0, 6, 12]);
    cluster.check(&mut t, 0);
}

#[test]
fn a_segment_waits_until_enough_bytes_follow_it_or_it_is_old_enough() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[
        NO_LOCAL_LIMIT,
        ("remote.copy.lag.bytes", &(2 * SEGMENT_BYTES).to_string()),
        ("remote.copy.lag.ms", &(3 * HOUR_MS).to_string()),
    ]);
    t.write_segments(4);
    cluster.pass_rounds(1);
    cluster.until_bucket_has(&[0, 6]);
    assert_eq!(cluster.metric(1, "sordini_remote_copy_lag_seconds"), 0.0);

    cluster.configure(&[("remote.copy.lag.ms", &HOUR_MS.to_string())]);
    cluster.until_bucket_has(&[0, 6, 12, 18]);
    cluster.check(&mut t, 0);
}

#[test]
fn the_copy_quota_slows_uploads_and_can_be_raised_while_one_waits() {
    const QUOTA: &str = "remote.log.manager.copy.max.bytes.per.second";
    let cluster = Cluster::one(&[
        &format!("{QUOTA}={}", 2 * SEGMENT_BYTES),
        "remote.log.manager.copy.quota.window.num=2",
    ]);
    let began = Instant::now();
    let mut t = cluster.create_offloaded(6);
    assert!(Duration::from_secs(1) < began.elapsed());

    assert_eq!(cluster.alter(BROKER, "", &[(QUOTA, "1")]), Ok(()));
    t.write_segments(1);
    until_equal(|| cluster.metric(1, "remotecopylagsegments"), 1.0);
    assert_eq!(t.offset(LATEST_TIERED), 35);
    assert_eq!(cluster.alter(BROKER, "", &[(QUOTA, "1000000")]), Ok(()));
    cluster.until_offloaded(&t);
    cluster.check(&mut t, 0);
}

#[test]
fn the_fetch_quota_slows_reads_from_the_bucket() {
    let cluster = Cluster::one(&[
        &format!("remote.log.manager.fetch.max.bytes.per.second={}", 2 * SEGMENT_BYTES),
        "remote.log.manager.fetch.quota.window.num=2",
    ]);
    let mut t = cluster.create_offloaded(6);
    let began = Instant::now();
    assert_eq!(t.read(0, UNCOMMITTED), t.records);
    assert!(Duration::from_secs(1) < began.elapsed());
}

/// Apache Kafka wrote no snapshots at the ends of segments before version 2.8.
#[test]
fn segments_without_a_producer_snapshot_are_copied() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[NOT_TIERED]);
    t.write_segments(3);
    cluster.stop(1);
    let dir = cluster.log_dir(1, &t);
    let mut snapshots = files_under(&dir);
    snapshots.retain(|it| it.ends_with(".snapshot"));
    assert!(!snapshots.is_empty());
    for snapshot in snapshots {
        fs::remove_file(dir.join(snapshot)).unwrap();
    }
    cluster.start(1);
    cluster.configure(&[TIERED]);
    cluster.until_offloaded(&t);
    cluster.until_bucket_has(&[0, 6, 12]);
    cluster.check(&mut t, 0);
}

#[test]
fn a_move_to_another_log_directory_keeps_the_remote_part_and_the_producers() {
    let mut cluster = Cluster::new(1, &[]);
    cluster.nodes.has_two_directories = true;
    let mut cluster = cluster.started();
    let mut t = cluster.create(&[]);
    let first = t.write();
    t.replace_producer();
    cluster.offload(&mut t, 3);

    let was_in_second = cluster.nodes.is_in_second(1, "t-0");
    let target = if was_in_second { "data" } else { "more" };
    let topic =
        AlterReplicaLogDirTopic::default().with_name(topic_name("t")).with_partitions(vec![0]);
    let path = cluster.nodes.home(1).join(target);
    let dir = AlterReplicaLogDir::default()
        .with_path(path.display().to_string().into())
        .with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    t.call(2, &request, |it| it.results[0].partitions[0].error_code);
    until(|| path.join("t-0").exists() && cluster.log_dir(1, &t).starts_with(&path));
    cluster.check(&mut t, 0);

    cluster.restart(1);
    assert_eq!(t.produce(first, None), 0, "a duplicate");
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 0);
    cluster.until_bucket_has(&[0, 6, 12, 18]);
}

#[test]
fn metrics_count_copies_reads_and_deletions() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    assert_eq!(t.read(0, UNCOMMITTED), t.records);
    t.delete_records(6);
    for (name, expected) in [
        ("remotecopyrequests_total", 3),
        ("remotecopybytes_total", 3 * SEGMENT_BYTES),
        ("remotecopyerrors_total", 0),
        ("remotefetcherrors_total", 0),
        ("remotedeleterequests_total", 1),
        ("remotedeleteerrors_total", 0),
        ("remotelogsizebytes", 2 * SEGMENT_BYTES),
        ("remotelogmetadatacount", 2),
        ("remotecopylagbytes", 0),
        ("remotedeletelagsegments", 0),
    ] {
        until_equal(|| (name, cluster.metric(1, name)), (name, expected as f64));
    }
    // A read that its client has not claimed in time is made again.
    assert!(3.0 <= cluster.metric(1, "remotefetchrequests_total"));
    assert!(3.0 * SEGMENT_BYTES as f64 <= cluster.metric(1, "remotefetchbytes_total"));
}

#[test]
fn metrics_show_the_size_against_its_retention() {
    let cluster = Cluster::one(&[]);
    let limit = (8 * SEGMENT_BYTES).to_string();
    let mut t = cluster.create(&[("retention.bytes", &limit)]);
    // The series begins with the leader's first round.
    cluster.offload(&mut t, 2);
    let percent = || cluster.metric(1, "kafka_log_remote_remotelogmanager_retentionsizeinpercent");
    until(|| (25.0..=37.0).contains(&percent()));
}

#[test]
fn credentials_are_neither_described_nor_logged() {
    let mut cluster = Cluster::new(1, &[]).with_s3();
    cluster.nodes.environment = vec![("SORDINI_LOG", "trace,openraft=off")];
    let refusal = Fault::Refuse(403, "SignatureDoesNotMatch");
    cluster.s3().fail(refusal, |_| true);
    let cluster = cluster.started();
    let mut t = cluster.create(&[]);
    t.write_segments(1);
    until(|| 0.0 < cluster.metric(1, "remotecopyerrors_total"));
    cluster.s3().heal();
    cluster.until_offloaded(&t);
    cluster.check(&mut t, 0);

    let broker = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name("1".into())
        .with_configuration_keys(None);
    let request =
        DescribeConfigsRequest::default().with_resources(vec![broker]).with_include_synonyms(true);
    let described = format!("{:?}", cluster.client().call(4, &request));
    assert!(described.contains("remote.log.storage.system.enable"));
    let log = cluster.nodes.log(1);
    assert!(log.contains("SignatureDoesNotMatch"));
    for line in log.lines().chain([&*described]) {
        let has_secret = line.contains(SECRET_KEY) || line.contains(ACCESS_KEY);
        assert!(!has_secret, "{line}");
    }
}

#[test]
fn a_topic_with_the_longest_name_is_copied_to_a_directory() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_on("t".repeat(249).leak(), &[1], &[]);
    cluster.offload(&mut t, 2);
    assert_eq!(t.read(0, UNCOMMITTED), t.written(0, UNCOMMITTED));
}
