//! Replicas that are damaged, or have been away for long, become equal again.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use network::clock;
use protocol::{
    batch::{BatchBuilder, BatchHeader, HEADER_SIZE},
    error::ErrorCode,
};
use simulator::pause;

use super::{
    check_within,
    cluster::{Cluster, THREE, connect, metric, others},
    is_logged, simulate, until_logged,
};
use crate::{
    clients::offsets,
    common::{
        fetch_request, produce_request, read_committed,
        roaming::{Link, Transactions, Wanted, are_in_sync, leader},
        wait::{until, until_equal, until_within},
    },
    disk::Volume,
    node::Roles,
    setup::PLAIN,
};

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const OFFSETS: &str = "__consumer_offsets";

/// A byte of each field of a batch: base offset, length, leader epoch, magic, CRC, attributes, last offset delta, both timestamps, producer
/// id, epoch and sequence, the count, and a record.
const FIELDS: [usize; 14] = [7, 11, 15, 16, 20, 22, 26, 34, 42, 50, 52, 56, 60, HEADER_SIZE + 7];

/// The other files of a segment, each with a byte of its first entry.
const FILES: [(&str, usize); 5] =
    [("index", 7), ("timeindex", 7), ("txnindex", 17), ("txncrc", 0), ("snapshot", 4)];

/// Two passes of the scrub.
const SCRUB_TIMEOUT: Duration = Duration::from_secs(900);

#[test]
fn a_leader_is_repaired() {
    simulate(|| count_through(THREE, &[0]));
}

#[test]
fn a_follower_is_repaired() {
    simulate(|| count_through(THREE, &[1]));
}

#[test]
fn two_replicas_repair_each_other() {
    simulate(|| count_through(THREE, &[0, 1]));
}

#[test]
fn the_only_replica_serves_its_intact_records_and_names_the_others() {
    simulate(|| count_through(Roles::combined(&[1]), &[0]));
}

#[test]
fn a_leader_that_cannot_repair_its_log_yet_gives_up_the_lead() {
    simulate(|| {
        let cluster = Cluster::start(Roles { brokers: &[1, 2], controllers: &[3] });
        connect(1).create_topic_replicated("t", &[1, 2], &[]);
        write(&cluster, "t", "k", Some("v"));
        pause(Duration::from_secs(1));
        let volume = volume(&cluster, 1);
        volume.state().sync_time_max = Duration::from_millis(1500);
        volume.flip(&volume.files("t-0", "log")[0], HEADER_SIZE + 7, 0);
        assert_eq!(read(&cluster, "t"), [(0, "v".to_owned())].into());
        assert_eq!(leader(&mut connect(2), "t"), Some(2));
        until_equal(|| metric(1, "sordini_scrub_repaired_total"), Some(1.0));
        until(|| are_in_sync(&mut connect(2)));
    });
}

#[test]
fn a_coordinator_loses_no_offset_that_another_replica_has() {
    simulate(|| {
        let mut cluster =
            Cluster::start_with(THREE, 1, |_| vec!["offsets.topic.num.partitions=1".to_owned()]);
        connect(1).create_topic_replicated(PLAIN, &[1], &[]);
        let mut group = Link::new(&cluster.bootstrap(), Wanted::Group("g"));
        for offset in [1, 2] {
            group.call(8, &offsets::commit_request("g", offset), |it| {
                it.topics[0].partitions[0].error_code
            });
        }
        let coordinator = leader(&mut connect(1), OFFSETS).unwrap();
        for volume in others(coordinator).map(|id| volume(&cluster, id)) {
            let path = &volume.files("__consumer_offsets-0", "log")[0];
            volume.flip(path, volume.bytes(path).unwrap().len() - 5, 0);
        }
        restart(&mut cluster, coordinator, |_| pause(Duration::from_secs(5)));
        let response = group.call(7, &offsets::fetch_request("g"), |it| it.error_code);
        assert_eq!(offsets::fetched(&response), Ok(2));
    });
}

#[test]
fn a_producer_goes_on_although_its_last_batch_is_deleted_and_damaged() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        connect(1).create_topic_replicated("t", &[1, 2], &[]);
        let produce = |id, sequence| {
            let mut batch = BatchBuilder::new().producer(7, 0, sequence);
            batch.push(clock::now(), None, Some(b"v"), &[]);
            let response = connect(id).produce("t", 0, batch.build().unwrap().bytes().clone());
            response.responses[0].partition_responses[0].error_code
        };
        until_equal(|| produce(1, 0), 0);
        assert_eq!(produce(1, 1), 0);
        let volume = volume(&cluster, 2);
        let path = &volume.files("t-0", "log")[0];
        let last_byte = volume.bytes(path).unwrap().len() - 1;
        write(&cluster, "t", "k", Some("v"));
        connect(1).delete_records("t", 2);
        cluster.nodes[&2].kill();
        volume.flip(path, last_byte, 0);
        restart(&mut cluster, 2, |_| ());
        until_equal(|| metric(2, "sordini_scrub_repaired_total"), Some(1.0));
        restart(&mut cluster, 1, |_| until_equal(|| produce(2, 2), 0));
    });
}

#[test]
fn the_scrub_keeps_its_rate_and_goes_on_after_a_restart() {
    simulate(|| {
        let mut cluster = Cluster::start_with(Roles::combined(&[1]), 1, |_| {
            vec!["sordini.log.scrub.bytes.per.second=16384".to_owned()]
        });
        connect(1).create_topic_replicated("t", &[1], &[("segment.ms", "1")]);
        for _ in 0..21 {
            write(&cluster, "t", "k", Some("v"));
            pause(Duration::from_millis(5));
        }
        // Each segment has one batch of 70 bytes, and takes 4 seconds.
        let segments = || metric(1, "sordini_scrub_checked_bytes_total").unwrap() / 70.0;
        pause(Duration::from_secs(90));
        assert_eq!(segments(), 8.0);
        restart(&mut cluster, 1, |_| ());
        pause(Duration::from_secs(300));
        assert_eq!(segments(), 13.0);
    });
}

#[test]
fn a_replica_that_was_away_for_longer_than_its_tombstones_serves_what_the_others_serve() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        let configs = [
            COMPACT,
            ("segment.ms", "100"),
            ("delete.retention.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        connect(1).create_topic_replicated("t", &[1, 2], &configs);
        write(&cluster, "t", "kept", Some("kept"));
        write(&cluster, "t", "deleted", Some("deleted"));
        let mut producer = Transactions::begin(&cluster.bootstrap(), "g", "t");
        producer.write();
        restart(&mut cluster, 2, |cluster| {
            producer.end();
            producer.run_one();
            write(cluster, "t", "deleted", None);
            for _ in 0..6 {
                pause(Duration::from_secs(16));
                write(cluster, "t", "last", Some("last"));
            }
        });
        // The second time, its transactions come from its files.
        for _ in 0..2 {
            restart(&mut cluster, 1, |cluster| {
                let mut values = Vec::from_iter(read(cluster, "t").into_values());
                values.dedup();
                assert_eq!(values, ["kept", "1", "last"]);
            });
            restart(&mut cluster, 2, |_| ());
        }
    });
}

#[test]
fn a_short_absence_costs_no_new_copy() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        connect(1).create_topic_replicated("t", &[1, 2], &[COMPACT, ("segment.ms", "100")]);
        write(&cluster, "t", "k", Some("v"));
        restart(&mut cluster, 2, |cluster| {
            for value in [Some("v"), None, None, None] {
                write(cluster, "t", "k", value);
                pause(Duration::from_secs(16));
            }
        });
        assert!(is_logged(&[1], "compacted") && !is_logged(&[2], "anew"));
    });
}

#[test]
fn a_value_is_erased_in_time_although_its_tombstone_is_the_last_write() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        connect(1).create_topic_replicated(
            "t",
            &[1, 2],
            &[COMPACT, ("max.compaction.lag.ms", "20000")],
        );
        write(&cluster, "t", "k", Some("secret"));
        write(&cluster, "t", "k", None);
        let has_secret =
            |id| records(&volume(&cluster, id), "t-0").windows(6).any(|it| it == b"secret");
        assert!(has_secret(2));
        // The cleaner looks every 15 seconds.
        check_within(Duration::from_secs(36), || until(|| !has_secret(1) && !has_secret(2)));
        assert_eq!(read(&cluster, "t"), [(1, String::new())].into());
    });
}

/// Flips a bit in each field of a batch and in each other file, each in a segment of its own, in a plain, a compacted, a transactional
/// and an internal topic. `victims` are places in the list of replicas, which begins with the leader.
fn count_through(roles: Roles, victims: &[usize]) {
    let replicas = &roles.brokers[..roles.brokers.len().min(2)];
    let settings = [
        "offsets.topic.num.partitions=1",
        &format!("offsets.topic.replication.factor={}", replicas.len()),
        "transaction.state.log.num.partitions=1",
        "log.roll.ms=500",
        "log.index.interval.bytes=100",
        // No replica compacts, so that their bytes stay comparable. The storage's tests have logs that differ.
        "log.cleaner.min.compaction.lag.ms=86400000",
    ];
    let mut cluster = Cluster::start_with(roles, 1, |_| settings.map(str::to_owned).into());
    for (topic, configs) in [(PLAIN, &[][..]), ("compacted", &[COMPACT]), ("transactional", &[])] {
        connect(1).create_topic_replicated(topic, replicas, configs);
    }
    let mut producer = Transactions::begin(&cluster.bootstrap(), "g", "transactional");
    for _ in 0..FIELDS.len() + FILES.len() + 3 {
        for _ in 0..5 {
            producer.run_one();
            write(&cluster, PLAIN, "k", Some("value"));
            write(&cluster, "compacted", "k", Some("value"));
        }
        pause(Duration::from_secs(1));
    }
    let topics = [PLAIN, "compacted", "transactional", OFFSETS];
    let written = topics.map(|it| read(&cluster, it));
    let mut flipped: Vec<(Volume, PathBuf, Vec<u8>)> = Vec::new();
    for topic in topics {
        let (folder, leader) = (format!("{topic}-0"), leader(&mut connect(1), topic));
        let mut holders = Vec::from_iter(
            roles
                .brokers
                .iter()
                .filter(|id| !volume(&cluster, **id).files(&folder, "log").is_empty()),
        );
        holders.sort_by_key(|id| Some(**id) != leader);
        for &victim in victims {
            let volume = volume(&cluster, *holders[victim]);
            let targets = FIELDS.map(|it| ("log", it)).into_iter().chain(FILES);
            for ((suffix, mut position), log) in targets.zip(&volume.files(&folder, "log")[2..]) {
                let path = log.with_extension(suffix);
                let Some(bytes) = volume.bytes(&path) else {
                    continue;
                };
                if suffix == "log" {
                    position += (0..2 * victim)
                        .fold(0, |at, _| at + BatchHeader::parse(&bytes[at..]).unwrap().size);
                }
                volume.flip(&path, position, 0);
                if 1 < replicas.len() || suffix != "log" || position == FIELDS[2] {
                    flipped.push((volume.clone(), path, bytes));
                }
            }
        }
    }

    let lost_max = if 1 < replicas.len() { 0 } else { FIELDS.len() - 1 };
    for (topic, written) in topics.iter().zip(&written) {
        let read = read(&cluster, topic);
        assert!(read.iter().all(|(at, it)| written.get(at) == Some(it)), "{topic}");
        assert!(written.len() - read.len() <= lost_max, "{topic}");
    }
    let total = |series| roles.brokers.iter().map(|id| metric(*id, series).unwrap()).sum::<f64>();
    until_within(SCRUB_TIMEOUT, "all files are repaired", || {
        pause(Duration::from_secs(5));
        total("sordini_scrub_repaired_total") == flipped.len() as f64
    });
    // A snapshot has the time at which it was made.
    for (volume, path, bytes) in
        flipped.iter().filter(|(_, it, _)| it.extension().unwrap() != "snapshot")
    {
        assert!(volume.bytes(path).as_ref() == Some(bytes), "{path:?}");
    }
    restart(&mut cluster, 1, |_| ());
    until_equal(|| total("sordini_scrub_damaged_segments"), (topics.len() * lost_max) as f64);
    if 0 < lost_max {
        until_logged(
            &[1],
            "plain-0/00000000000000000010.log is damaged from offset 10 until 11, and is not repaired",
        );
    }
}

pub(super) fn volume(cluster: &Cluster, id: i32) -> Volume {
    cluster.nodes[&id].disks.0[0].clone()
}

fn records(volume: &Volume, folder: &str) -> Vec<u8> {
    volume.files(folder, "log").iter().flat_map(|it| volume.bytes(it)).flatten().collect()
}

/// Returns when all replicas are in sync again.
pub(super) fn restart(cluster: &mut Cluster, id: i32, meanwhile: impl FnOnce(&Cluster)) {
    cluster.nodes[&id].terminate();
    until(|| cluster.nodes[&id].process().is_none());
    meanwhile(cluster);
    cluster.nodes.get_mut(&id).unwrap().start();
    until(|| are_in_sync(&mut connect(id)));
}

pub(super) fn write(cluster: &Cluster, topic: &'static str, key: &str, value: Option<&str>) {
    let mut batch = BatchBuilder::new();
    batch.push(clock::now(), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    let request = produce_request(topic, 0, batch.build().unwrap().bytes().clone());
    Link::new(&cluster.bootstrap(), Wanted::Leader(topic, 0))
        .call(9, &request, |it| it.responses[0].partition_responses[0].error_code);
}

/// The committed values by their offsets. It skips an offset that gets CORRUPT_MESSAGE.
pub(super) fn read(cluster: &Cluster, topic: &'static str) -> BTreeMap<i64, String> {
    let (mut link, mut values, mut offset) =
        (Link::new(&cluster.bootstrap(), Wanted::Leader(topic, 0)), BTreeMap::new(), 0);
    loop {
        let request =
            fetch_request(topic, 0, offset).with_isolation_level(1).with_max_wait_ms(2000);
        // Only a leader serves this version.
        let response =
            link.call(10, &request, |it| match it.responses[0].partitions[0].error_code {
                code if code == ErrorCode::CorruptMessage.code() => 0,
                code => code,
            });
        let partition = &response.responses[0].partitions[0];
        let (records, next_offset) = read_committed(partition);
        values.extend(records);
        match next_offset {
            None if partition.error_code == 0 => return values,
            next => offset = next.unwrap_or(offset + 1),
        }
    }
}
