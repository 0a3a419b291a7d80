//! A broker's change of a mirror, in a tagged field of CreateTopics v5-v7 to the active controller. The topics of the request are ignored.
//!
//! The response has one nameless topic with the error code, so that the broker follows NOT_CONTROLLER as for any CreateTopics.

use controller::{active::Controller, error::Refusal};
use kafka_protocol::messages::{
    CreateTopicsResponse, TopicName, create_topics_response::CreatableTopicResult,
};
use protocol::extensions::tag;

use crate::{
    broker::Broker,
    request::{Context, Error},
};

pub(super) async fn handle(broker: &Broker, ctx: &Context, change: &[u8]) -> CreateTopicsResponse {
    let controller = broker.admit_node(ctx).map_err(Error::from);
    match controller.and_then(|()| Ok(broker.controller()?)) {
        Ok(controller) => serve(controller, change).await,
        Err(err) => refused(&err),
    }
}

/// Serves a change whose sender is authorized.
pub(crate) async fn serve(controller: &Controller, change: &[u8]) -> CreateTopicsResponse {
    if let Err(err) = decide(controller, change).await {
        return refused(&err);
    }
    let offset = controller.image().offset.to_be_bytes().to_vec();
    CreateTopicsResponse::default()
        .with_topics(vec![CreatableTopicResult::default()])
        .with_unknown_tagged_field(tag::MIRROR_CHANGE, offset.into())
}

async fn decide(controller: &Controller, change: &[u8]) -> Result<(), Error> {
    // The parser's message could quote a password.
    let unreadable =
        |_| Refusal::invalid_request("The controller cannot read the mirror's change.");
    let change = serde_json::from_slice(change).map_err(unreadable)?;
    Ok(controller.change_mirror(change).await??)
}

fn refused(err: &Error) -> CreateTopicsResponse {
    CreateTopicsResponse::default().with_topics(vec![super::refused(&TopicName::default(), err)])
}
