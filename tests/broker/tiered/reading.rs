//! Each kind of client reads a tiered topic as it reads any other.

use hyper::Method;
use kafka_protocol::messages::{
    FetchRequest, GroupId, ListOffsetsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
};
use protocol::error::ErrorCode;

use super::{
    cluster::{Cluster, GROUP, LOCAL_LIMIT, NO_LOCAL_LIMIT, NOT_TIERED, TIERED},
    partition::{
        BATCH_BYTES, COMMITTED, EARLIEST, EARLIEST_LOCAL, HOUR_MS, LATEST, LATEST_TIERED,
        Partition, Record, UNCOMMITTED, records_of, size_of, without_padding,
    },
    s3::Fault,
    until, until_equal,
};
use crate::common::{
    roaming::{Link, Wanted},
    topic_name, values,
};

#[test]
fn old_segments_leave_the_disk_and_are_read_from_any_offset_also_after_a_restart() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    assert_eq!(cluster.local_segments(1, &t), [18]);
    cluster.until_bucket_has(&[0, 6, 12]);
    check_each_offset(&mut t, UNCOMMITTED);

    cluster.restart(1);
    cluster.check(&mut t, 0);
    cluster.offload(&mut t, 2);
    cluster.check(&mut t, 0);
    cluster.until_bucket_has(&[0, 6, 12, 18, 24]);
    let log = cluster.nodes.log(1);
    assert!(!log.contains("ERROR"), "{log}");
}

#[test]
fn a_time_finds_its_record_in_the_bucket_and_on_the_disk() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    for offset in 0..t.end {
        let time = t.time_of(offset);
        assert_eq!([t.offset(time - 1), t.offset(time)], [offset; 2]);
    }
    assert_eq!(t.offset(t.time_of(t.end)), -1);
    t.delete_records(9);
    assert_eq!(t.offset(0), 9);
}

#[test]
fn list_offsets_tells_both_starts_and_the_end_of_the_copies() {
    const MAX_TIMESTAMP: i64 = -3;
    const EARLIEST_PENDING_UPLOAD: i64 = -6;
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[("local.retention.bytes", "1000")]);
    let offsets = |t: &Partition| {
        let timestamps = [
            EARLIEST,
            EARLIEST_LOCAL,
            LATEST_TIERED,
            EARLIEST_PENDING_UPLOAD,
            MAX_TIMESTAMP,
            LATEST,
        ];
        timestamps.map(|timestamp| {
            let response = cluster.client().call(11, &t.list_offsets_request(timestamp));
            assert_eq!(response.topics[0].partitions[0].error_code, 0);
            response.topics[0].partitions[0].offset
        })
    };
    t.write();
    assert_eq!(offsets(&t), [0, 0, -1, 0, 1, 2]);
    t.write_segments(3);
    until_equal(|| offsets(&t), [0, 12, 17, 18, 19, 20]);
}

#[test]
fn aborted_transactions_are_hidden_wherever_their_markers_are() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[NO_LOCAL_LIMIT]);
    let (mut long, mut committed) = (t.begin("long"), t.begin("committed"));
    let short = t.begin("short");
    t.abort(short);
    t.write_segments(1);
    t.write_in(&mut long);
    let mut last = t.begin("last");
    t.write_in(&mut committed);
    t.commit(committed);
    t.write_segments(2);
    t.abort(long);
    t.write_in(&mut last);
    t.write_segments(2);
    t.abort(last);

    // The last marker is in the active segment, and the records of its transaction are not.
    cluster.configure(&[LOCAL_LIMIT]);
    cluster.until_offloaded(&t);
    assert!(t.aborted.last().copied() < Some(t.offset(EARLIEST_LOCAL)));
    check_each_offset(&mut t, COMMITTED);

    cluster.offload(&mut t, 2);
    cluster.restart(1);
    check_each_offset(&mut t, COMMITTED);
    cluster.check(&mut t, 0);
}

#[test]
fn a_share_group_begins_with_the_earliest_record_in_the_bucket() {
    let cluster = Cluster::one(&[]);
    let t = cluster.create_offloaded(3);
    let consumed = consume_shared(&cluster, &t, &[("share.auto.offset.reset", "earliest")]);
    assert_eq!(consumed, t.records);
}

#[test]
fn a_share_group_begins_at_a_time_in_the_bucket_and_skips_aborted_records() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[]);
    t.time_zero -= 2 * HOUR_MS;
    t.write_until(8);
    t.time_zero += 2 * HOUR_MS;
    t.write();
    let aborted = t.begin("aborted");
    t.write_segments(1);
    t.abort(aborted);
    cluster.offload(&mut t, 2);
    let configs = [
        ("share.auto.offset.reset", "by_duration:PT3H"),
        ("share.isolation.level", "read_committed"),
    ];
    let consumed = consume_shared(&cluster, &t, &configs);
    assert_eq!(consumed, t.written(8, COMMITTED));
}

/// A request of a session names only the partitions whose offsets have changed.
#[test]
fn a_fetch_session_gets_remote_records_of_partitions_that_its_request_does_not_name() {
    let cluster = Cluster::one(&[]);
    let mut partitions = cluster.create_partitions::<3>();
    partitions.iter_mut().for_each(|it| cluster.offload(it, 2));
    let mut client = cluster.client();
    let mut request = fetch_all(&partitions).with_session_epoch(0);
    // One partition fits into a response.
    request.max_bytes = 1;
    let mut wanted = request.topics[0].partitions.clone();
    let mut read = [(); 3].map(|()| Vec::new());
    until(|| {
        let response = client.call(12, &request);
        assert!(response.error_code == 0 && response.session_id != 0);
        request.session_id = response.session_id;
        request.session_epoch += 1;
        request.topics[0].partitions.clear();
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            assert_eq!(data.error_code, 0);
            let at = usize::try_from(data.partition_index).unwrap();
            if let (records, Some(next_offset)) = records_of(data) {
                read[at].extend(records);
                wanted[at].fetch_offset = next_offset;
                request.topics[0].partitions.push(wanted[at].clone());
            }
        }
        wanted.iter().all(|it| it.fetch_offset == 14)
    });
    assert_eq!(read, partitions.map(|it| it.records));
}

#[test]
fn a_fetch_that_does_not_wait_for_new_records_waits_for_the_bucket() {
    let cluster = Cluster::one(&["remote.fetch.max.wait.ms=3600000"]);
    let t = cluster.create_offloaded(1);
    let request = t.fetch_request(0).with_max_wait_ms(0);
    let response = cluster.client().call(12, &request);
    let (records, _) = records_of(&response.responses[0].partitions[0]);
    assert_eq!(records, t.records[..6]);
}

#[test]
fn a_response_with_several_remote_partitions_obeys_both_size_limits() {
    let cluster = Cluster::one(&[]);
    let mut partitions = cluster.create_partitions::<4>();
    partitions.iter_mut().for_each(|it| cluster.offload(it, 1));
    let mut request = fetch_all(&partitions).with_max_bytes(1000);
    for partition in &mut request.topics[0].partitions {
        partition.partition_max_bytes = 600;
    }
    let mut client = cluster.client();
    // A response is full only when two of the reads have finished.
    let response_size = || {
        let response = client.call(12, &request);
        let sizes: Vec<u64> = response.responses[0].partitions.iter().map(size_of).collect();
        let total = sizes.iter().sum();
        assert!(total <= 1000 && sizes.iter().all(|it| *it <= 600), "{sizes:?}");
        total
    };
    until_equal(response_size, 3 * BATCH_BYTES);
    for partition in &mut partitions {
        cluster.check(partition, 0);
    }
}

#[test]
fn a_topic_that_was_compacted_is_tiered_and_read_across_its_gaps() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[NOT_TIERED]);
    // Offset 18 replaces the end of the first segment, all of the second, and the end of the third.
    t.key_of = |offset| match offset {
        2..12 | 14..=18 => Some("same".to_owned()),
        _ => Some(offset.to_string()),
    };
    t.write_segments(4);
    t.records.retain(|(at, _)| !matches!(at, 2..12 | 14..18));
    cluster.configure(&[("cleanup.policy", "compact")]);
    let compacted = t.records.clone();
    until_equal(|| t.read(0, UNCOMMITTED), compacted);

    cluster.configure(&[("cleanup.policy", "delete")]);
    cluster.configure(&[TIERED, ("local.retention.bytes", "1000")]);
    until_equal(|| t.offset(EARLIEST_LOCAL), 18);
    check_each_offset(&mut t, UNCOMMITTED);
    assert_eq!(t.offset(t.time_of(3)), 12);
    cluster.check(&mut t, 0);
}

#[track_caller]
fn check_each_offset(partition: &mut Partition, isolation: i8) {
    for offset in 0..partition.end {
        let read = partition.read(offset, isolation);
        assert_eq!(read, partition.written(offset, isolation), "from {offset}");
    }
    let beyond = partition.error_at(partition.end + 1);
    assert_eq!(beyond, Some(ErrorCode::OffsetOutOfRange));
}

/// A request for the beginning of these partitions of one topic.
fn fetch_all(partitions: &[Partition]) -> FetchRequest {
    let mut request = partitions[0].fetch_request(0);
    let wanted = |it: &Partition| it.fetch_request(0).topics.remove(0).partitions.remove(0);
    request.topics[0].partitions = partitions.iter().map(wanted).collect();
    request
}

/// The records that the only member of a new share group acquires, up to the partition's last one.
fn consume_shared(cluster: &Cluster, t: &Partition, configs: &[(&str, &str)]) -> Vec<Record> {
    const ACCEPT: i8 = 1;
    assert_eq!(cluster.alter(GROUP, "g", configs), Ok(()));
    let mut coordinator = Link::new(&cluster.bootstrap(), Wanted::Group("g"));
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_member_id("member".into())
        .with_subscribed_topic_names(Some(vec![topic_name("t")]));
    until(|| {
        let assignment = coordinator.call(1, &join, |it| it.error_code).assignment;
        assignment.is_some_and(|it| !it.topic_partitions.is_empty())
    });
    let topic = FetchTopic::default()
        .with_topic_id(cluster.describe(1, "t").topic_id)
        .with_partitions(vec![FetchPartition::default()]);
    let mut request = ShareFetchRequest::default()
        .with_group_id(Some(join.group_id))
        .with_member_id(Some(join.member_id))
        .with_max_wait_ms(10_000)
        .with_min_bytes(1)
        .with_max_records(500)
        .with_batch_size(500)
        .with_topics(vec![topic]);
    let (mut client, mut consumed) = (cluster.client(), Vec::new());
    until(|| {
        let response = client.call(1, &request);
        assert_eq!(response.error_code, 0);
        request.share_session_epoch += 1;
        let accepted = &mut request.topics[0].partitions[0].acknowledgement_batches;
        accepted.clear();
        for data in response.responses.into_iter().flat_map(|it| it.partitions) {
            assert_eq!((data.error_code, data.acknowledge_error_code), (0, 0));
            let records = without_padding(values(data.records.unwrap_or_default()));
            for acquired in data.acquired_records {
                let offsets = acquired.first_offset..=acquired.last_offset;
                // A transaction's marker may lie among the acquired offsets.
                let is_wanted = |it: &&Record| offsets.contains(&it.0) && it.1.starts_with("t-");
                consumed.extend(records.iter().filter(is_wanted).cloned());
                let batch = AcknowledgementBatch::default()
                    .with_first_offset(acquired.first_offset)
                    .with_last_offset(acquired.last_offset)
                    .with_acknowledge_types(vec![ACCEPT]);
                accepted.push(batch);
            }
        }
        consumed.last() == t.records.last()
    });
    consumed
}

#[test]
fn look_ups_by_time_run_side_by_side_within_the_limit_of_the_readers() {
    const READERS: usize = 4;
    let mut cluster = Cluster::one_with_s3(&[&format!("remote.log.reader.threads={READERS}")]);
    let mut partitions: [Partition; 10] = cluster.create_partitions();
    partitions.iter_mut().for_each(|it| it.write_segments(2));
    partitions.iter().for_each(|it| cluster.until_offloaded(it));
    // Empties the cache.
    cluster.restart(1);
    let mut request = partitions[0].list_offsets_request(0).with_timeout_ms(600_000);
    request.topics[0].partitions.clear();
    for partition in &mut partitions {
        assert_eq!(partition.offset(EARLIEST), 0);
        let mut one = partition.list_offsets_request(partition.time_of(partition.index.into()));
        request.topics[0].partitions.append(&mut one.topics[0].partitions);
    }
    cluster.s3().fail(Fault::HoldRequest, |it| it.method == Method::GET && !it.key.is_empty());
    let mut client = cluster.client();
    client.send(10, &request);
    until_equal(|| cluster.s3().held(), READERS);
    cluster.pass_rounds(1);
    assert_eq!(cluster.s3().held(), READERS);

    cluster.s3().heal();
    let found = client.receive::<ListOffsetsRequest>(10).topics.remove(0).partitions;
    let found: Vec<_> =
        found.iter().map(|it| (it.partition_index, it.error_code, it.offset)).collect();
    assert_eq!(found, Vec::from_iter((0..10).map(|index| (index, 0, i64::from(index)))));
}
