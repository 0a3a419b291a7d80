//! AlterPartition (key 56), v2-v3: a leader proposes new ISRs for its partitions.
//!
//! With a tagged field of sordini's own, the leader of one partition wants a later [leader epoch](leader_epochs) instead. With another,
//! a leader requests its [handovers](controller::decisions::handovers).
//!
//! Version 3 adds the broker epoch with which each member fetches, so that a restarted broker is not taken for its earlier process
//! (KIP-903).

use controller::decisions::{
    handovers::PartitionIds,
    isr::{IsrMember, IsrProposal, LeaderAndIsr},
    leader_epochs::EpochRaise,
};
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId, alter_partition_request,
    alter_partition_response::{PartitionData, TopicData},
};
use protocol::extensions::tag;
use uuid::Uuid;

use crate::{controller::ActiveController, request::Error};

/// A leader's recovery state after an unclean election, until it has made its log whole.
const RECOVERING: i8 = 1;

pub async fn handle(
    controller: &ActiveController,
    req: AlterPartitionRequest,
) -> AlterPartitionResponse {
    if req.unknown_tagged_fields.contains_key(&tag::HANDOVER) {
        let response = exchange_handovers(controller, &req).await;
        return response.unwrap_or_else(|err| refused(&err));
    }
    if let Some(raise) = raise(&req) {
        return match controller.decisions().raise_leader_epoch(raise).await {
            Ok(Ok(())) => AlterPartitionResponse::default(),
            Ok(Err(refusal)) => refused(&refusal.into()),
            Err(err) => refused(&err.into()),
        };
    }
    let topics = req.topics.iter();
    let proposals =
        topics.flat_map(|topic| topic.partitions.iter().map(|it| proposal(topic.topic_id, it)));
    let proposals = proposals.collect();
    let decisions = controller.decisions();
    let altered = decisions.alter_partitions(req.broker_id.0, req.broker_epoch, proposals);
    let granted = match altered.await {
        Ok(Ok(granted)) => granted,
        Ok(Err(refusal)) => return refused(&refusal.into()),
        Err(err) => return refused(&err.into()),
    };
    let mut granted = granted.into_iter();
    let topics = req.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut granted);
        let partitions = partitions.map(|(requested, granted)| {
            let response = PartitionData::default().with_partition_index(requested.partition_index);
            match granted {
                Ok(granted) => with_partition_state(response, granted),
                Err(refusal) => response.with_error_code(Error::from(refusal).code().code()),
            }
        });
        TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
    });
    AlterPartitionResponse::default().with_topics(topics.collect())
}

async fn exchange_handovers(
    controller: &ActiveController,
    req: &AlterPartitionRequest,
) -> Result<AlterPartitionResponse, Error> {
    let mut drained = PartitionIds::new();
    for topic in &req.topics {
        let indexes = topic.partitions.iter().map(|it| it.partition_index);
        drained.extend(indexes.map(|index| (topic.topic_id, index)));
    }
    let decisions = controller.decisions();
    let wanted = decisions.exchange_handovers(req.broker_id.0, &drained);
    let topics = wanted.await?.into_iter().map(|(topic_id, index)| {
        let partition = PartitionData::default().with_partition_index(index);
        TopicData::default().with_topic_id(topic_id).with_partitions(vec![partition])
    });
    let offset = controller.image().offset.to_be_bytes();
    Ok(AlterPartitionResponse::default()
        .with_topics(topics.collect())
        .with_unknown_tagged_field(tag::HANDOVER, offset.to_vec().into()))
}

fn raise(req: &AlterPartitionRequest) -> Option<EpochRaise> {
    let topic = req.topics.first()?;
    let partition = topic.partitions.first()?;
    let field = partition.unknown_tagged_fields.get(&tag::RAISE_LEADER_EPOCH)?;
    Some(EpochRaise {
        broker_id: req.broker_id.0,
        broker_epoch: req.broker_epoch,
        topic_id: topic.topic_id,
        index: partition.partition_index,
        above: i32::from_be_bytes(*field.first_chunk()?),
    })
}

fn refused(err: &Error) -> AlterPartitionResponse {
    AlterPartitionResponse::default().with_error_code(err.code().code())
}

fn proposal(topic_id: Uuid, requested: &alter_partition_request::PartitionData) -> IsrProposal {
    let with_epochs = requested.new_isr_with_epochs.iter().map(|member| IsrMember {
        broker_id: member.broker_id.0,
        broker_epoch: member.broker_epoch,
    });
    let without =
        requested.new_isr.iter().map(|id| IsrMember { broker_id: id.0, broker_epoch: -1 });
    IsrProposal {
        topic_id,
        index: requested.partition_index,
        leader_epoch: requested.leader_epoch,
        partition_epoch: requested.partition_epoch,
        isr: with_epochs.chain(without).collect(),
        recovering: requested.leader_recovery_state == RECOVERING,
    }
}

fn with_partition_state(response: PartitionData, granted: LeaderAndIsr) -> PartitionData {
    response
        .with_leader_id(BrokerId(granted.leader))
        .with_leader_epoch(granted.leader_epoch)
        .with_isr(granted.isr.into_iter().map(BrokerId).collect())
        .with_leader_recovery_state(i8::from(granted.recovering))
        .with_partition_epoch(granted.partition_epoch)
}
