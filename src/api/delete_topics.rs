//! DeleteTopics (key 20), v1-v6: delete topics, by name or by id.
//!
//! - A topic that is named twice in a request, in whatever way, is refused and stays.
//! - The response is sent when the deletion is in the metadata log and this broker no longer serves the topic. Its files are deleted after
//!   `sordini.deleted.topic.retention.ms`, or else `file.delete.delay.ms`.
//! - The active controller logs the client of each deletion.
//! - `delete.topic.enable=false` refuses everything. The topic of a schema registry that is on is refused in any case, and
//!   `__remote_log_metadata` while it is [in use](super::common::guards).
//!
//! Versions: v5 error message, v6 topic ids (KIP-516).

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use cluster::{ClusterImage, Topic};
use config::TopicChange;
use controller::{decisions::topics::TopicRef, error::ChangeRefusal};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    DeleteTopicsRequest, DeleteTopicsResponse, TopicName, delete_topics_request::DeleteTopicState,
    delete_topics_response::DeletableTopicResult,
};
use security::acl::Operation;
use storage::properties::encode_uuid;
use tracing::info;
use uuid::Uuid;

use super::common::{guards, mutations::MutationQuota};
use crate::broker::Broker;

/// The first version that may name a topic by its id.
const TOPIC_IDS: i16 = 6;

/// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
const QUOTAS: i16 = 5;

/// The first version with a code for `delete.topic.enable=false`.
const DELETION_DISABLED: i16 = 3;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let requested = if ctx.version < TOPIC_IDS {
        let by_name = |name| DeleteTopicState::default().with_name(Some(name));
        req.topic_names.into_iter().map(by_name).collect()
    } else {
        req.topics
    };
    if !broker.config().delete_topic_enable {
        let err = match ctx.version {
            ..DELETION_DISABLED => {
                let why = "This version does not support topic deletion.";
                ChangeRefusal::invalid_request(why).into()
            }
            _ => Error::TopicDeletionDisabled,
        };
        return response(
            requested.iter().map(|topic| result(topic.name.clone(), topic.topic_id, Err(&err))),
        );
    }

    let mut results = Vec::with_capacity(requested.len());
    let mut targets = Vec::with_capacity(requested.len());
    let image = broker.image();
    let may_all = ctx.access.has_cluster(Operation::DELETE);
    for topic in RequestedTopic::sort(&image, requested) {
        if let Some(refusal) = topic.refusal {
            results.push(result(topic.name, topic.id, Err(&refusal.into())));
            continue;
        }
        let known = image.topic_by_id(topic.id).map(|topic| &*topic.name);
        let name = topic.name.as_deref().map(|name| &**name).or(known);
        let allowed = name.filter(|_| !may_all);
        let allowed = allowed.map_or(Ok(()), |name| ctx.access.topic(Operation::DELETE, name));
        match allowed {
            Ok(()) => {
                let name = name.unwrap_or_default();
                match guards::refusal(broker, ctx, name, TopicChange::Delete, req.timeout_ms).await
                {
                    Some(why) => {
                        let refusal = ChangeRefusal::invalid_request(why).into();
                        results.push(result(topic.name, topic.id, Err(&refusal)));
                    }
                    None => targets.push(topic),
                }
            }
            Err(forbidden) => {
                // Only a client that may describe the topic gets its name.
                let seen = known.filter(|name| ctx.access.sees_topic(name));
                let name = seen.map(|name| TopicName(name.to_owned().into()));
                let name = topic.name.or(name);
                results.push(result(name, topic.id, Err(&forbidden.into())));
            }
        }
    }
    let mut limit = MutationQuota::new(broker, ctx, QUOTAS);
    let image = broker.image();
    let (targets, throttled) = limit.split(targets, |topic| topic.partition_count(&image));
    results.extend(
        throttled.into_iter().map(|topic| result(topic.name, topic.id, Err(&Error::Throttled))),
    );
    let refs = targets.iter().map(RequestedTopic::reference).collect();
    let was_active = broker.controller().is_ok();
    let deleted =
        ctx.within(req.timeout_ms, async { broker.controller()?.delete_topics(refs).await }).await;
    broker.catch_up(ctx, req.timeout_ms).await;
    match deleted.and_then(|deleted| deleted.map_err(Error::from)) {
        Ok(outcomes) => {
            for (topic, outcome) in targets.into_iter().zip(outcomes) {
                results.push(match outcome {
                    Ok(deleted) => {
                        log(ctx, &deleted.name, deleted.id, "a client has deleted a topic");
                        let name = TopicName(deleted.name.into());
                        result(Some(name), deleted.id, Ok(()))
                    }
                    Err(refusal) => result(topic.name, topic.id, Err(&refusal.into())),
                });
            }
        }
        Err(err) => {
            // The proposal may have been made before the timeout, or before this controller lost the lead.
            for topic in targets.iter().filter(|_| was_active).filter_map(|it| it.find(&image)) {
                log(
                    ctx,
                    &topic.name,
                    topic.id,
                    "a client has requested the deletion of a topic, and the controllers have not confirmed it",
                );
            }
            results
                .extend(targets.into_iter().map(|topic| result(topic.name, topic.id, Err(&err))));
        }
    }
    response(results).with_throttle_time_ms(limit.throttle_time_ms())
}

fn log(ctx: &Context, topic: &str, id: Uuid, message: &str) {
    let principal = &ctx.principal;
    let client_id = ctx.client_id.as_deref();
    info!(topic, topic_id = encode_uuid(id), %principal, client_address = %ctx.peer, client_id, "{message}");
}

/// A topic as the client has named it, with the reason for its refusal, if any.
struct RequestedTopic {
    name: Option<TopicName>,
    id: Uuid,
    refusal: Option<ChangeRefusal>,
}

impl RequestedTopic {
    /// Returns one item for each distinct topic. A topic that is named more than once is refused once.
    fn sort(image: &ClusterImage, requested: Vec<DeleteTopicState>) -> Vec<RequestedTopic> {
        let mut by_name: HashMap<TopicName, usize> = HashMap::new();
        let mut by_id: HashMap<Uuid, usize> = HashMap::new();
        for topic in &requested {
            match &topic.name {
                Some(name) => *by_name.entry(name.clone()).or_default() += 1,
                None => *by_id.entry(topic.topic_id).or_default() += 1,
            }
        }
        let mut seen = HashSet::new();
        requested
            .into_iter()
            .filter(|topic| seen.insert((topic.name.clone(), topic.topic_id)))
            .filter_map(|DeleteTopicState { name, topic_id: id, .. }| {
                let known = name.as_ref().and_then(|name| image.topic(name)).map(|topic| topic.id);
                let why = match &name {
                    None if id.is_nil() => Some("Neither topic name nor id were specified."),
                    Some(_) if !id.is_nil() => {
                        Some("You may not specify both topic name and topic id.")
                    }
                    Some(name) if 1 < by_name[name] => Some("Duplicate topic name."),
                    None if 1 < by_id[&id] => Some("Duplicate topic id."),
                    Some(_) if known.is_some_and(|id| by_id.contains_key(&id)) => {
                        Some("The provided topic name maps to an ID that was already supplied.")
                    }
                    // The request also has this topic by its name, and that item gets the result for both.
                    None if Self::is_named(image, id, &by_name) => return None,
                    _ => None,
                };
                let id = match known {
                    Some(known) if id.is_nil() && why.is_some() && by_id.contains_key(&known) => {
                        known
                    }
                    _ => id,
                };
                let refusal = why.map(ChangeRefusal::invalid_request);
                Some(RequestedTopic { name, id, refusal })
            })
            .collect()
    }

    fn is_named(image: &ClusterImage, id: Uuid, by_name: &HashMap<TopicName, usize>) -> bool {
        image.topic_by_id(id).is_some_and(|topic| by_name.keys().any(|name| **name == *topic.name))
    }

    fn partition_count(&self, image: &ClusterImage) -> usize {
        self.find(image).map_or(0, |topic| topic.partitions.len())
    }

    fn find<'a>(&self, image: &'a ClusterImage) -> Option<&'a Arc<Topic>> {
        match &self.name {
            Some(name) => image.topic(name),
            None => image.topic_by_id(self.id),
        }
    }

    fn reference(&self) -> TopicRef {
        match &self.name {
            Some(name) => TopicRef::Name(name.to_string()),
            None => TopicRef::Id(self.id),
        }
    }
}

fn result(name: Option<TopicName>, id: Uuid, outcome: Result<(), &Error>) -> DeletableTopicResult {
    let result = DeletableTopicResult::default().with_name(name).with_topic_id(id);
    match outcome {
        Ok(()) => result,
        Err(err) => result
            .with_error_code(err.code().code())
            .with_error_message(err.message_or_default().map(Into::into)),
    }
}

fn response(results: impl IntoIterator<Item = DeletableTopicResult>) -> DeleteTopicsResponse {
    DeleteTopicsResponse::default().with_responses(results.into_iter().collect())
}

impl_response!(DeleteTopicsResponse, quota: throttled, errors: [responses.error_code]);
