//! AlterReplicaLogDirs (key 34), v1-v2: move replicas to another log directory of this broker (KIP-113).
//!
//! - The response only says that the move has begun. The replica is copied in the background and keeps serving. DescribeLogDirs shows the
//!   progress of the copy.
//! - A request that names the replica's current directory cancels a move that is under way.
//! - A replica that would take the directory below its reserve is refused with KAFKA_STORAGE_ERROR.
//! - The directory is checked before the partition, so every partition for an unknown directory gets LOG_DIR_NOT_FOUND.

use std::{path, sync::Arc};

use host::request::{Context, Error};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
    alter_replica_log_dirs_response::{
        AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
    },
};
use network::clock;
use replication::partitions::MissingPartition;
use security::acl::Operation;
use storage::directory::Directory;
use tracing::warn;

use super::common::merge::merged;
use crate::broker::Broker;

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let allowed = ctx.access.cluster(Operation::ALTER);
    let results = req.dirs.into_iter().flat_map(|dir| {
        let to = directory(broker, &dir.path);
        dir.topics.into_iter().map(move |topic| {
            let partitions = topic.partitions.iter().map(|&index| {
                let outcome = match allowed {
                    Ok(()) => relocate(broker, &topic.name, index, to),
                    Err(forbidden) => Err(forbidden.into()),
                };
                AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(index)
                    .with_error_code(outcome.err().map_or(0, |err| err.code().code()))
            });
            let partitions = partitions.collect();
            AlterReplicaLogDirTopicResult::default()
                .with_topic_name(topic.name)
                .with_partitions(partitions)
        })
    });
    // A topic may be named under several directories, but the response has it once.
    let results = merged(
        results,
        |result| result.topic_name.clone(),
        |first, later| first.partitions.extend(later.partitions),
    );
    AlterReplicaLogDirsResponse::default().with_results(results)
}

/// Finds a log directory by the exact path that DescribeLogDirs returns. Apache Kafka does not accept an equivalent path either.
fn directory<'a>(broker: &'a Broker, path: &str) -> Option<&'a Arc<Directory>> {
    let is_meant =
        |known: &path::Path| path::absolute(known).is_ok_and(|known| known.as_os_str() == path);
    let directories = broker.partitions().directories();
    directories.iter().find(|directory| is_meant(directory.path()))
}

fn relocate(
    broker: &Broker,
    topic: &str,
    index: i32,
    to: Option<&Arc<Directory>>,
) -> Result<(), Error> {
    let to = to.ok_or(Error::LogDirNotFound)?;
    if to.is_offline() {
        return Err(Error::Offline);
    }
    let partition = match broker.partition(topic, index) {
        // A reassignment may be about to bring it. The tools retry after this error, and after no other.
        Err(MissingPartition::NotHere { .. }) => return Err(Error::ReplicaNotAvailable),
        found => found?,
    };
    if broker.image().has_cordoned(broker.node_id(), to.id()) {
        return Err(Error::CordonedLogDir);
    }
    if !broker.partitions().has_room_to_relocate(&partition, to) {
        // The response has no field for a message.
        warn!(
            partition = %partition.name(),
            dir = %to.path().display(),
            size_bytes = partition.log().size(),
            "a move is refused, because the log directory has no room for the replica"
        );
        return Err(Error::Partition(
            storage::error::Error::NoRoom { dir: to.path().to_owned() }.into(),
        ));
    }
    broker.partitions().relocate(&partition, Arc::clone(to), clock::now);
    Ok(())
}

impl_response!(AlterReplicaLogDirsResponse, quota: throttled, errors: [results.partitions.error_code]);
