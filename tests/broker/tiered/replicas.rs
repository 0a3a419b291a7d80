//! A tiered partition on three nodes: new replicas, new leaders, and histories that differ.

use std::{
    fs,
    time::{Duration, Instant},
};

use hyper::Method;
use kafka_protocol::messages::{
    CreatePartitionsRequest, DescribeConfigsRequest,
    create_partitions_request::CreatePartitionsTopic,
    describe_configs_request::DescribeConfigsResource,
};
use nix::sys::signal::Signal;
use protocol::error::ErrorCode;
use tiered::metadata::TOPIC as METADATA_TOPIC;

use super::{
    check::{LOG, MANIFEST},
    cluster::{Cluster, LOCAL_LIMIT, NO_LOCAL_LIMIT, NOT_TIERED, TIERED, TOPIC},
    partition::{BATCH_BYTES, EARLIEST_LOCAL, LATEST_TIERED, SEGMENT_BYTES},
    s3::{Fault, Request},
    until, until_equal,
};
use crate::common::{nodes::Nodes, topic_name};

#[test]
fn a_replica_without_a_log_begins_at_the_leaders_local_start() {
    check_empty_replicas("follower.fetch.last.tiered.offset.enable=false", 18);
}

#[test]
fn a_replica_without_a_log_can_begin_after_the_last_copy() {
    check_empty_replicas("follower.fetch.last.tiered.offset.enable=true", 24);
}

/// Node 2 is a new replica, and node 3 has lost its disk.
fn check_empty_replicas(setting: &str, local_start: i64) {
    let mut cluster = Cluster::three(&[setting]);
    let mut t = cluster.create_on("t", &[1, 3], &[("local.retention.bytes", "1000")]);
    t.write();
    // Only the snapshots in the bucket know this batch's producer.
    let early = t.write();
    t.replace_producer();
    t.write_segments(4);
    t.delete_records(1);
    until_equal(|| [t.offset(EARLIEST_LOCAL), t.offset(LATEST_TIERED)], [18, 23]);

    cluster.reassign(&[1, 2, 3]);
    cluster.stop(3);
    cluster.until_isr(&[1, 2]);
    cluster.nodes.lose_metadata(3);
    cluster.start(3);
    cluster.until_isr(&[1, 2, 3]);
    for replicas in [[2, 3, 1], [3, 1, 2]] {
        let leader = replicas[0];
        assert_eq!(cluster.local_segments(leader, &t)[0], local_start);
        assert!(0.0 < cluster.metric(leader, "buildremotelogauxstaterequests_total"));
        cluster.elect(&replicas);
        cluster.check(&mut t, 1);
        assert_eq!(t.produce(early.clone(), None), 2, "a duplicate");
    }
    t.write_segments(1);
    cluster.until_bucket_has(&[0, 6, 12, 18, 24]);
    cluster.check(&mut t, 1);
}

#[test]
fn a_follower_that_was_away_goes_on_after_the_bucket_and_knows_the_open_transactions() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_on("t", &[1, 2], &[]);
    let aborted = t.begin("aborted");
    cluster.stop(2);
    t.write_until(10);
    // This one keeps the second segment and the first transaction's marker on the leader's disk.
    let open = t.begin("open");
    t.write_segments(1);
    t.abort(aborted);
    until_equal(|| t.offset(EARLIEST_LOCAL), 6);

    cluster.start(2);
    cluster.elect(&[2, 1]);
    t.commit(open);
    cluster.offload(&mut t, 2);
    cluster.check(&mut t, 0);
}

#[test]
fn each_new_leader_goes_on_where_the_killed_one_stopped() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_on("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    t.write();
    for replicas in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        cluster.elect(&replicas);
        t.write_segments(2);
        cluster.kill(replicas[0]);
        cluster.offload(&mut t, 1);
        cluster.check(&mut t, 0);
        cluster.start(replicas[0]);
        cluster.until_isr(&replicas);
        cluster.until_in_sync();
    }
    cluster.until_offloaded(&t);
    cluster.check(&mut t, 0);
    cluster.until_bucket_is_tidy();
}

#[test]
fn a_former_leaders_upload_that_ends_late_leaves_no_object() {
    let cluster = Cluster::new(3, &[]).with_s3().started();
    let mut t = cluster.create_on("t", &[1, 2], &[]);
    let is_manifest = |it: &Request| it.method == Method::PUT && it.key.ends_with(MANIFEST);
    cluster.s3().fail(Fault::HoldRequest, is_manifest);
    t.write_segments(1);
    until(|| 0 < cluster.s3().held());
    let late = cluster.remote_segments("t").remove(0);
    let key = late.key(MANIFEST);
    cluster.s3().fail(Fault::HoldRequest, move |it| it.method == Method::PUT && it.key == key);

    cluster.elect(&[2, 1]);
    cluster.until_offloaded(&t);
    until(|| !cluster.objects().contains(&late.key(LOG)));
    cluster.s3().heal();
    cluster.pass_rounds(1);
    cluster.until_bucket_has(&[0]);
    cluster.check(&mut t, 0);
}

#[test]
fn a_copy_whose_last_record_commits_after_the_leader_has_given_up_stays() {
    let settings = [
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "rlmm.config.remote.log.metadata.topic.replication.factor=2",
        "rlmm.config.remote.log.metadata.consume.wait.ms=2000",
    ];
    let mut cluster = Cluster::new(3, &settings).with_s3();
    cluster.nodes.has_default_timeouts = true;
    let cluster = cluster.started();
    let metadata = cluster.describe(1, METADATA_TOPIC).partitions.remove(0);
    let leader = metadata.leader_id.0;
    let follower = metadata.replica_nodes.iter().find(|it| it.0 != leader).unwrap().0;
    cluster.nodes.until_witnessed(follower);
    let mut t = cluster.create_on("t", &[leader], &[]);
    cluster
        .s3()
        .fail(Fault::HoldResponse, |it| it.method == Method::PUT && it.key.ends_with(MANIFEST));
    t.write_segments(1);
    until(|| 0 < cluster.s3().held());
    let copy = cluster.remote_segments("t").remove(0);
    cluster.nodes.signal(follower, Signal::SIGSTOP);
    cluster.s3().heal();
    until(|| 2.0 <= cluster.metric(leader, "remotecopyerrors_total"));

    cluster.nodes.signal(follower, Signal::SIGCONT);
    cluster.until_in_sync();
    cluster.pass_rounds(leader);
    assert!(cluster.objects().contains(&copy.key(LOG)));
    cluster.check(&mut t, 0);
}

#[test]
fn segments_that_overlap_are_read_once_and_expire() {
    let cluster = Cluster::three(&[]);
    let mut t = cluster.create(&[NO_LOCAL_LIMIT]);
    t.write_segments(2);
    cluster.until_bucket_has(&[0, 6]);
    // Node 2 rolls after 10 records.
    cluster.configure(&[("internal.segment.bytes", "1500")]);
    cluster.elect(&[2, 1]);
    t.write_until(32);
    cluster.until_bucket_has(&[0, 6, 10, 20]);
    cluster.configure(&[LOCAL_LIMIT]);
    until_equal(|| cluster.local_segments(2, &t), vec![30]);
    cluster.check(&mut t, 0);

    cluster.elect(&[1, 2]);
    t.write_until(34);
    cluster.until_bucket_has(&[0, 6, 10, 20, 22]);
    cluster.until_offloaded(&t);
    cluster.check(&mut t, 0);
    for offset in 0..t.end {
        assert_eq!(t.offset(t.time_of(offset)), offset);
    }
    cluster.configure(&[("retention.bytes", "1")]);
    cluster.until_bucket_has(&[]);
    cluster.check(&mut t, 32);
}

#[test]
fn after_an_unclean_election_the_losing_segments_are_not_read() {
    let mut cluster = Cluster::three(&[]);
    let unclean = [("unclean.leader.election.enable", "true")];
    let mut t = cluster.create_on("t", &[2, 3], &unclean);
    cluster.offload(&mut t, 1);
    cluster.stop(3);
    // Broker 3 takes records before the bucket has those of broker 2. Otherwise it would go on after them.
    cluster.configure(&[("remote.log.copy.disable", "true"), NO_LOCAL_LIMIT]);
    t.write_segments(3);
    let mut hand_over = |from, to| {
        cluster.stop(from);
        cluster.start(to);
        cluster.until_leader(to);
    };
    hand_over(2, 3);
    t.truncate(8);
    // Only losing records reach this time.
    let losing_time = t.time_of(20);
    t.time_zero -= 60_000;
    t.write();
    hand_over(3, 2);
    cluster.configure(&[("remote.log.copy.disable", "false"), LOCAL_LIMIT]);
    cluster.until_offloaded(&t);
    cluster.stop(2);
    cluster.start(3);
    cluster.until_leader(3);
    cluster.check(&mut t, 0);
    cluster.offload(&mut t, 2);
    cluster.until_bucket_has(&[0, 6, 6, 12, 12, 18]);
    cluster.check(&mut t, 0);
    assert_eq!(t.offset(losing_time), -1);
    assert_eq!(t.offset(LATEST_TIERED), 17);

    // The former leader's log differs from the new one's below its local start.
    cluster.start(2);
    cluster.elect(&[2, 3]);
    cluster.check(&mut t, 0);
    let size = (4 * SEGMENT_BYTES + BATCH_BYTES).to_string();
    cluster.configure(&[("retention.bytes", &size)]);
    cluster.offload(&mut t, 1);
    cluster.pass_rounds(2);
    cluster.check(&mut t, 0);

    t.delete_records(24);
    cluster.until_bucket_has(&[]);
}

#[test]
fn a_new_leader_does_not_count_its_local_copies_twice() {
    let mut cluster = Cluster::three(&[]);
    let size = (4 * SEGMENT_BYTES + BATCH_BYTES).to_string();
    let configs = [NO_LOCAL_LIMIT, ("retention.bytes", &size)];
    let mut t = cluster.create_on("t", &[1, 2], &configs);
    t.write_segments(4);
    cluster.until_bucket_has(&[0, 6, 12, 18]);
    cluster.stop(2);
    cluster.until_isr(&[1]);
    fs::remove_dir_all(cluster.index_dir(2)).unwrap();
    cluster.start(2);
    cluster.elect(&[2, 1]);
    cluster.pass_rounds(2);
    cluster.check(&mut t, 0);
    cluster.until_bucket_has(&[0, 6, 12, 18]);
}

#[test]
fn a_topic_that_is_deleted_while_its_only_replica_is_down_leaves_the_bucket() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_on("t", &[3], &[]);
    t.write_segments(2);
    cluster.until_bucket_has(&[0, 6]);
    cluster.stop(3);
    // The stopped node may have been the active controller.
    cluster.pass_rounds(1);
    cluster.delete_topic("t");
    cluster.until_bucket_has(&[]);
}

/// The checkpoint of a log that is not tiered omits a start offset that its first segment tells.
#[test]
fn a_topic_that_becomes_tiered_while_its_only_replica_is_down_keeps_its_start() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_on("t", &[3], &[NOT_TIERED]);
    t.write_segments(3);
    t.delete_records(12);
    until_equal(|| cluster.local_segments(3, &t), vec![12, 18]);
    cluster.stop(3);
    until(|| cluster.alter(TOPIC, "t", &[TIERED]).is_ok());
    cluster.start(3);
    cluster.until_bucket_has(&[12]);
    cluster.nodes.until_told(&[3], "the log starts at its first segment");
    cluster.check(&mut t, 12);
}

#[test]
fn the_metadata_topic_is_replicated_never_expires_and_keeps_its_partition_count() {
    let cluster = Cluster::three(&[]);
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(METADATA_TOPIC))
        .with_count(10)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
    let code = cluster.client().call(3, &request).results[0].error_code;
    assert_eq!(code, ErrorCode::InvalidRequest.code());
    for partition in cluster.describe(1, METADATA_TOPIC).partitions {
        assert_eq!(partition.replica_nodes.len(), 3);
    }
    for (key, value, refused) in [
        ("min.insync.replicas", "2", None),
        ("flush.messages", "1", Some("2")),
        ("unclean.leader.election.enable", "false", Some("true")),
        ("retention.ms", "-1", Some("86400000")),
        ("retention.bytes", "-1", Some("1000000")),
        ("cleanup.policy", "delete", Some("compact")),
    ] {
        if let Some(refused) = refused {
            let altered = cluster.alter(TOPIC, METADATA_TOPIC, &[(key, refused)]);
            assert!(altered.is_err(), "{key}");
        }
        let topic = DescribeConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(topic_name(METADATA_TOPIC).0)
            .with_configuration_keys(Some(vec![key.into()]));
        let request = DescribeConfigsRequest::default().with_resources(vec![topic]);
        let response = cluster.client().call(4, &request);
        assert_eq!(response.results[0].configs[0].value, Some(value.into()));
    }
}

#[test]
fn a_round_goes_on_within_two_seconds_of_the_metadata_leaders_freeze() {
    check_goes_on(|| {
        let mut cluster =
            Cluster::new(3, &["rlmm.config.remote.log.metadata.topic.num.partitions=1"]);
        cluster.nodes.has_default_timeouts = true;
        let cluster = cluster.started();
        let victim = cluster.describe(1, METADATA_TOPIC).partitions[0].leader_id.0;
        cluster.nodes.until_witnessed(victim);
        let mut t = cluster.create_on("t", &[1 + victim % 3], &[]);
        cluster.offload(&mut t, 1);
        time_with_frozen(&cluster.nodes, victim, || cluster.offload(&mut t, 1))
    });
}

/// Freezes a node, and returns how long `work` takes from then on.
fn time_with_frozen(nodes: &Nodes, victim: i32, work: impl FnOnce()) -> Duration {
    nodes.signal(victim, Signal::SIGSTOP);
    let frozen = Instant::now();
    work();
    frozen.elapsed()
}

/// One of three runs must take less than 2 s, so that a busy machine fails no test. No request has a timeout below 4.5 s.
#[track_caller]
fn check_goes_on(run: impl Fn() -> Duration) {
    let mut times = Vec::new();
    while times.last().is_none_or(|it| Duration::from_secs(2) <= *it) {
        assert!(times.len() < 3, "{times:?}");
        times.push(run());
    }
}
