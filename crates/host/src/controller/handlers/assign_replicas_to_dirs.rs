//! AssignReplicasToDirs (key 73), v0: a broker says in which of its directories replicas are (KIP-858).
//!
//! A tagged field of sordini's own carries the broker's load for the balancer, in a request without directories.

use balancer::load::LoadReport;
use cluster::ClusterImage;
use controller::decisions::directories::DirectoryAssignment;
use kafka_protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData},
};
use protocol::{error::ErrorCode, extensions::tag};
use uuid::Uuid;

use crate::{controller::ActiveController, request::Error};

pub async fn handle(
    controller: &ActiveController,
    req: AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    let id = req.broker_id.0;
    let epoch = req.broker_epoch;
    let image = controller.image();
    if let Some(field) = req.unknown_tagged_fields.get(&tag::LOAD_REPORT) {
        let is_registered = image.brokers.get(&id).is_some_and(|it| it.epoch == epoch);
        let code = match LoadReport::decode(field) {
            None => ErrorCode::InvalidRequest.code(),
            Some(_) if !is_registered => ErrorCode::StaleBrokerEpoch.code(),
            Some(_) if !controller.decisions().is_active() => ErrorCode::NotController.code(),
            Some(report) => {
                controller.loads.take(id, epoch, report);
                0
            }
        };
        return AssignReplicasToDirsResponse::default().with_error_code(code);
    }
    let mut places = Vec::new();
    let directories = req.directories.iter().map(|directory| {
        let topics = directory.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let topic_id = topic.topic_id;
                let index = partition.partition_index;
                let code = check(&image, id, topic_id, index);
                if code.is_none() {
                    places.push(DirectoryAssignment { topic_id, index, directory: directory.id });
                }
                PartitionData::default()
                    .with_partition_index(index)
                    .with_error_code(code.map_or(0, |code| code.code()))
            });
            TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
        });
        DirectoryData::default().with_id(directory.id).with_topics(topics.collect())
    });
    let directories = directories.collect();
    let assigned = controller.decisions().assign_directories(id, epoch, places);
    let refused = match assigned.await {
        Ok(Ok(())) => return AssignReplicasToDirsResponse::default().with_directories(directories),
        Ok(Err(refusal)) => Error::from(refusal),
        Err(err) => err.into(),
    };
    AssignReplicasToDirsResponse::default().with_error_code(refused.code().code())
}

fn check(image: &ClusterImage, broker: i32, topic: Uuid, index: i32) -> Option<ErrorCode> {
    let Some(topic) = image.topic_by_id(topic) else {
        return Some(ErrorCode::UnknownTopicId);
    };
    match topic.partitions.get(&index) {
        None => Some(ErrorCode::UnknownTopicOrPartition),
        Some(partition) if !partition.replicas.contains(&broker) => {
            Some(ErrorCode::NotLeaderOrFollower)
        }
        Some(_) => None,
    }
}
