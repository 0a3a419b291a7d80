//! DescribeLogDirs (key 35), v1-v5: the log directories of this broker, and what is in them.
//!
//! - The response has every directory, whichever partitions the request names (none, or null for all). Clients also learn this way where
//!   they can move a replica. Partitions that are not on this broker are left out.
//! - The free space is the last measurement, less what the broker has written since. The request never waits for a disk.
//! - A directory that has failed gets KAFKA_STORAGE_ERROR and has no replicas.
//! - A replica that is on its way to another directory is in both; in the new one it is a "future" replica,
//!   and its lag is what has still to be copied.
//!
//! Versions: v3 a code for the whole response, v4 size and free space of the directory's file system (KIP-827), v5 whether it is cordoned
//! (KIP-1066).

use std::{
    collections::{HashMap, HashSet},
    path::{self, Path},
    sync::Arc,
};

use host::request::Context;
use kafka_protocol::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName,
    describe_log_dirs_request::DescribableLogDirTopic,
    describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
    },
};
use protocol::error::ErrorCode;
use replication::{
    partition::{Partition, PartitionName},
    partitions::Relocation,
};
use security::acl::Operation;
use storage::directory::Directory;

use crate::broker::Broker;

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if let Err(forbidden) = ctx.access.cluster(Operation::DESCRIBE) {
        return DescribeLogDirsResponse::default()
            .with_error_code(ErrorCode::from(forbidden).code());
    }
    let requested = req.topics.map(requested_partitions);
    let is_requested = |replica: &ReplicaInDirectory| match &requested {
        None => true,
        Some(requested) => requested
            .get(&*replica.name.topic)
            .is_some_and(|indexes| indexes.contains(&replica.name.index)),
    };
    let partitions = broker.partitions();
    let image = broker.image();
    let current =
        partitions.all().into_iter().map(|partition| ReplicaInDirectory::current(&partition));
    let future =
        partitions.relocations().into_iter().map(|underway| ReplicaInDirectory::future(&underway));
    let mut replicas: Vec<ReplicaInDirectory> =
        current.chain(future).filter(is_requested).collect();
    replicas.sort_by(|a, b| (&a.name.topic, a.name.index).cmp(&(&b.name.topic, b.name.index)));
    let results = partitions.directories().iter().map(|directory| {
        describe(directory, &replicas)
            .with_is_cordoned(image.has_cordoned(broker.node_id(), directory.id()))
    });
    let unusable = partitions.unusable_directories().iter().map(|path| failed(path));
    DescribeLogDirsResponse::default().with_results(results.chain(unusable).collect())
}

/// A replica in a directory: the one that serves, or one that is on its way there.
struct ReplicaInDirectory {
    name: PartitionName,
    directory: Arc<Directory>,
    size: u64,
    lag: i64,
    is_future: bool,
}

impl ReplicaInDirectory {
    fn current(partition: &Partition) -> ReplicaInDirectory {
        let home = partition.location();
        ReplicaInDirectory {
            name: partition.name().clone(),
            directory: Arc::clone(&home.directory),
            size: home.log.size(),
            lag: 0,
            is_future: false,
        }
    }

    fn future(underway: &Relocation) -> ReplicaInDirectory {
        let (size, lag) = underway.progress();
        ReplicaInDirectory {
            name: underway.partition().name().clone(),
            directory: Arc::clone(underway.directory()),
            size,
            lag,
            is_future: true,
        }
    }
}

fn requested_partitions(topics: Vec<DescribableLogDirTopic>) -> HashMap<String, HashSet<i32>> {
    let mut requested: HashMap<String, HashSet<i32>> = HashMap::new();
    for topic in topics {
        requested.entry(topic.topic.to_string()).or_default().extend(topic.partitions);
    }
    requested
}

/// `replicas` are in the order of the response.
fn describe(directory: &Arc<Directory>, replicas: &[ReplicaInDirectory]) -> DescribeLogDirsResult {
    if directory.is_offline() {
        return failed(directory.path());
    }
    let space = directory.estimated_space();
    let mut topics: Vec<DescribeLogDirsTopic> = Vec::new();
    for replica in replicas.iter().filter(|it| Arc::ptr_eq(&it.directory, directory)) {
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(replica.name.index)
            .with_partition_size(saturated(replica.size))
            .with_offset_lag(replica.lag)
            .with_is_future_key(replica.is_future);
        match topics.last_mut() {
            Some(topic) if **topic.name == *replica.name.topic => topic.partitions.push(partition),
            _ => topics.push(
                DescribeLogDirsTopic::default()
                    .with_name(TopicName(replica.name.topic.to_string().into()))
                    .with_partitions(vec![partition]),
            ),
        }
    }
    DescribeLogDirsResult::default()
        .with_topics(topics)
        .with_total_bytes(space.map_or(-1, |it| saturated(it.total)))
        .with_usable_bytes(space.map_or(-1, |it| saturated(it.usable)))
        .with_log_dir(shown(directory.path()).into())
}

fn failed(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult::default()
        .with_error_code(ErrorCode::KafkaStorageError.code())
        .with_log_dir(shown(path).into())
}

/// Clients name a directory by this path when they move a replica, wherever they are themselves.
fn shown(path: &Path) -> String {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.to_string_lossy().into_owned()
}

fn saturated(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

impl_response!(DescribeLogDirsResponse, quota: throttled, errors: [error_code]);
