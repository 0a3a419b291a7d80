//! DeleteShareGroupOffsets (key 92), v0: a share group without members forgets topics (KIP-932).
//!
//! - If the group reads one of them again, it begins where its configuration says.
//! - The group must exist. A topic with an error has no id in the response.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use coordinator::{
    group::share::StatesChanged,
    share::{SharePartitionKey, request::ShareRequest},
};
use coordinators::share;
use host::request::Context;
use kafka_protocol::messages::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic,
};
use protocol::error::ErrorCode;
use security::acl::{Operation, access::NotAuthorized};
use uuid::Uuid;

use super::alter_share_group_offsets::{Refusal, empty_group};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    match delete(broker, ctx, req).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse::default().with_responses(responses),
        Err(Refusal { code, message }) => DeleteShareGroupOffsetsResponse::default()
            .with_error_code(code.code())
            .with_error_message(message),
    }
}

async fn delete(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, Refusal> {
    let (group_id, known) = empty_group(broker, ctx, Operation::DELETE, &req.group_id).await?;
    if !known.exists {
        let message = format!("Group {group_id} not found.");
        return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
    }
    let image = broker.image();
    // A topic that is named again is not deleted again.
    let mut outcomes = BTreeMap::new();
    let mut responses = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let topic_id = image.topic(&topic.topic_name).map_or(Uuid::nil(), |it| it.id);
        let partitions = known.initialized.get(&topic_id);
        let allowed = ctx.access.topic(Operation::READ, &topic.topic_name);
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let outcome = match (allowed, partitions) {
            (Err(NotAuthorized(code)), _) => Err(code.into()),
            (Ok(()), None) if topic_id.is_nil() => Err(unknown.into()),
            (Ok(()), None) => {
                Err(Refusal::new(unknown, "There is no offset information to delete."))
            }
            (Ok(()), Some(indexes)) => {
                let deleted = match outcomes.entry(topic_id) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => {
                        *new.insert(delete_states(broker, &group_id, topic_id, indexes).await)
                    }
                };
                deleted.map_err(Refusal::from)
            }
        };
        let response =
            DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name);
        responses.push(match outcome {
            Ok(()) => response.with_topic_id(topic_id),
            Err(Refusal { code, message }) => {
                response.with_error_code(code.code()).with_error_message(message)
            }
        });
    }
    outcomes.retain(|_, outcome| outcome.is_ok());
    let forgotten: BTreeSet<Uuid> = outcomes.into_keys().collect();
    if !forgotten.is_empty() {
        let changed =
            StatesChanged { group_id: Arc::clone(&group_id), begun: BTreeMap::new(), forgotten };
        broker.groups().call_group(&group_id, changed).await?;
    }
    Ok(responses)
}

async fn delete_states(
    broker: &Arc<Broker>,
    group_id: &Arc<str>,
    topic_id: Uuid,
    indexes: &BTreeSet<i32>,
) -> Result<(), ErrorCode> {
    for &partition in indexes {
        let key = SharePartitionKey::new(group_id, topic_id, partition);
        share::persister::call_with_retries(broker.shares(), ShareRequest::Delete(key)).await?;
    }
    Ok(())
}

impl_response!(DeleteShareGroupOffsetsResponse, quota: muted, errors: [error_code]);
