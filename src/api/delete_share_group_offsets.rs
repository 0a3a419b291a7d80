//! DeleteShareGroupOffsets (key 92), v0: a share group without members forgets topics (KIP-932).
//!
//! - If the group reads one of them again, it begins where its configuration says.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use kafka_protocol::messages::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic,
};
use protocol::error::ErrorCode;
use security::acl::Operation;
use uuid::Uuid;

use super::alter_share_group_offsets::empty_group;
use crate::{
    broker::Broker,
    coordinator::{
        group::share::{StatesChanged, StatesOf},
        share::{Key, request::Request},
    },
    rights::Forbidden,
    server::Context,
    share,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    match delete(broker, ctx, req).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse::default().with_responses(responses),
        Err(code) => DeleteShareGroupOffsetsResponse::default().with_error_code(code.code()),
    }
}

async fn delete(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, ErrorCode> {
    let (group_id, _) = empty_group(broker, ctx, Operation::DELETE, &req.group_id).await?;
    let states = StatesOf(Arc::clone(&group_id));
    let known = broker.groups().ask_group(&group_id, states).await?;
    let image = broker.image();
    // A topic that is named again is not deleted again.
    let mut outcomes = BTreeMap::new();
    let mut responses = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let topic_id = image
            .topic(&topic.topic_name)
            .map_or(Uuid::nil(), |it| it.id);
        let partitions = known.initialized.get(&topic_id);
        let allowed = ctx.rights.topic(Operation::READ, &topic.topic_name);
        let outcome = match (allowed, partitions) {
            (Err(Forbidden(code)), _) => Err(code),
            (Ok(()), None) => Err(ErrorCode::UnknownTopicOrPartition),
            (Ok(()), Some(indexes)) => match outcomes.entry(topic_id) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    *new.insert(delete_states(broker, &group_id, topic_id, indexes).await)
                }
            },
        };
        responses.push(
            DeleteShareGroupOffsetsResponseTopic::default()
                .with_topic_name(topic.topic_name)
                .with_topic_id(topic_id)
                .with_error_code(outcome.err().map_or(0, |code| code.code())),
        );
    }
    outcomes.retain(|_, outcome| outcome.is_ok());
    let forgotten: BTreeSet<Uuid> = outcomes.into_keys().collect();
    if !forgotten.is_empty() {
        let changed = StatesChanged {
            group_id: Arc::clone(&group_id),
            begun: BTreeMap::new(),
            forgotten,
        };
        broker.groups().ask_group(&group_id, changed).await?;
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
        let key = Key {
            group_id: Arc::clone(group_id),
            topic_id,
            partition,
        };
        share::coordinator::ask_patiently(broker, Request::Delete(key)).await?;
    }
    Ok(())
}
