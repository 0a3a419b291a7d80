//! The refusal of requests that would delete records of an internal topic.
//!
//! `__remote_log_metadata` is guarded only while it is in use, that is, while it describes a remote segment. If this node cannot read
//! all of it, or has no index of it, the topic counts as in use while any topic is tiered.

use cluster::is_tiered;
use config::TopicChange;
use host::request::Context;

use crate::broker::Broker;

/// The message for the client, if the topic `name` refuses `change`. Waits at most for the request's `timeout_ms`.
pub(crate) async fn refusal(
    broker: &Broker,
    ctx: &Context,
    name: &str,
    change: TopicChange,
    timeout_ms: i32,
) -> Option<&'static str> {
    let topic = broker.fixed_config().internal_topic(name)?;
    let why = broker.fixed_config().topic_refuses(name, change)?;
    if !topic.allows_while_unused(change) {
        return Some(why);
    }
    // The request gets the error of an unknown topic.
    broker.image().topic(name)?;
    let known = match broker.tiering() {
        // The change itself needs the rest of the time.
        Some(tiering) => ctx.within(timeout_ms / 2, tiering.has_segments()).await.ok().flatten(),
        None => None,
    };
    let is_in_use = known.unwrap_or_else(|| {
        let image = broker.image();
        image.topics().any(|topic| is_tiered(&image, topic))
    });
    is_in_use.then_some(why)
}
