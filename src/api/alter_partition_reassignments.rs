//! AlterPartitionReassignments (key 45), v0-v1: move partitions to other brokers, or cancel such a move (KIP-455).
//!
//! Versions: v1 may forbid that a partition gets more or fewer replicas.

use controller::{decisions::reassignments::Reassignment, error::ChangeRefusal};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    alter_partition_reassignments_response::{
        ReassignablePartitionResponse, ReassignableTopicResponse,
    },
};
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let may_change_factor = req.allow_replication_factor_change;
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(may_change_factor)
        .with_error_message(None);
    if let Err(forbidden) = ctx.access.cluster(Operation::ALTER) {
        // Unlike other refusals, Apache Kafka repeats this one for every partition.
        let err = Error::from(forbidden);
        let topics = req.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let partitions =
                partitions.map(|requested| refused_one(requested.partition_index, &err));
            ReassignableTopicResponse::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        return with_error!(response.with_responses(topics.collect()), err);
    }
    let wanted = wanted(&req);
    if let Some(controller) = broker.link().active() {
        let image = controller.image();
        controller.note_reassignments(wanted.iter().filter_map(|it| {
            let topic = image.topic(&it.topic)?;
            topic.partitions.contains_key(&it.index).then_some((topic.id, it.index))
        }));
    }
    let altered = async {
        let controller = broker.controller()?;
        let altered = controller.alter_partition_reassignments(wanted, may_change_factor);
        altered.await
    };
    let outcomes = match ctx.within(req.timeout_ms, altered).await {
        Ok(Ok(outcomes)) => outcomes,
        Ok(Err(err)) => return with_error!(response, Error::from(err)),
        Err(err) => return with_error!(response, err),
    };
    let mut outcomes = outcomes.into_iter();
    let topics = req.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut outcomes);
        let partitions = partitions
            .map(|(partition, outcome)| partition_response(partition.partition_index, outcome));
        ReassignableTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    response.with_responses(topics.collect())
}

fn wanted(req: &AlterPartitionReassignmentsRequest) -> Vec<Reassignment> {
    let mut wanted = Vec::new();
    for topic in &req.topics {
        wanted.extend(topic.partitions.iter().map(|partition| Reassignment {
            topic: topic.name.to_string(),
            index: partition.partition_index,
            replicas: partition.replicas.as_ref().map(|ids| ids.iter().map(|id| id.0).collect()),
        }));
    }
    wanted
}

fn partition_response(
    index: i32,
    outcome: Result<(), ChangeRefusal>,
) -> ReassignablePartitionResponse {
    match outcome.map_err(Error::from) {
        Ok(()) => ReassignablePartitionResponse::default()
            .with_partition_index(index)
            .with_error_message(None),
        Err(err) => refused_one(index, &err),
    }
}

fn refused_one(index: i32, err: &Error) -> ReassignablePartitionResponse {
    with_error!(ReassignablePartitionResponse::default(), err).with_partition_index(index)
}

impl_response!(AlterPartitionReassignmentsResponse, quota: throttled, errors: [error_code, responses.partitions.error_code]);
