//! A broker's change of a mirror, in a tagged field of CreateTopics v5-v7 to the active controller. The topics of the request are ignored.
//!
//! The response has one nameless topic with the error code, so that the broker follows NOT_CONTROLLER as for any CreateTopics.

use host::{
    controller::handlers::create_topics::{change_mirror, refused_mirror_change},
    request::{Context, Error},
};
use kafka_protocol::messages::CreateTopicsResponse;

use crate::broker::Broker;

pub(super) async fn handle(broker: &Broker, ctx: &Context, change: &[u8]) -> CreateTopicsResponse {
    let controller = broker.admit_node(ctx).map_err(Error::from);
    match controller.and_then(|()| Ok(broker.controller()?)) {
        Ok(controller) => change_mirror(controller, change).await,
        Err(err) => refused_mirror_change(&err),
    }
}
