//! The refusal of the calls that tools and nodes of 0.5.0 send in tagged fields of a CreateTopics without topics.
//!
//! A sender whose field is ignored concludes that this node runs Apache Kafka. Its `tiered clean` would then delete the segments of topics
//! that can still be undeleted.

use bytes::Bytes;
use host::request::{Context, ListenerRole};
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, create_topics_response::CreatableTopicResult,
};
use protocol::{error::ErrorCode, extensions::RETIRED_CALL_TAGS};
use serde_json::json;

/// 0.5.0 reads the outcome of an undelete's calls from the first tag, and that of a mirror's calls from the second.
const OUTCOME_TAGS: [i32; 2] = [20_102, 20_107];

const MESSAGE: &str = "An upgraded node does not serve this call of sordini 0.5.0. Try again with the new tool when all nodes are upgraded.";

pub(crate) fn is_retired_call(req: &CreateTopicsRequest) -> bool {
    req.topics.is_empty() && req.unknown_tagged_fields.range(RETIRED_CALL_TAGS).next().is_some()
}

pub(super) fn refuse(ctx: &Context) -> CreateTopicsResponse {
    // Only UNSUPPORTED_VERSION keeps a broker from undeleting without this one's copies. A tool would take that code for Apache Kafka.
    let code = ctx.node.map_or(ErrorCode::InvalidRequest, |_| ErrorCode::UnsupportedVersion).code();
    let outcome = Bytes::from(json!({ "Err": [code, MESSAGE] }).to_string());
    // A broker reads the outcome of a mirror's change from a nameless topic.
    let topic = CreatableTopicResult::default().with_error_code(code);
    let topic = (ctx.role == ListenerRole::Controller)
        .then(|| topic.with_error_message(Some(MESSAGE.into())));
    CreateTopicsResponse::default()
        .with_topics(Vec::from_iter(topic))
        .with_unknown_tagged_fields(OUTCOME_TAGS.map(|tag| (tag, outcome.clone())).into())
}
