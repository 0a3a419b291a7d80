//! ScrubTopic (key 20203), v0: check this broker's replicas of a topic, and report the progress.

use client::scrub::{ScrubProgress, ScrubTopic};
use host::request::Error;

use crate::broker::Broker;

pub(crate) fn handle(broker: &Broker, call: &ScrubTopic) -> Result<ScrubProgress, Error> {
    let topic_id = broker.image().topic(&call.topic).ok_or(Error::UnknownTopicOrPartition)?.id;
    if call.begins {
        broker.services.scrub.request(topic_id);
    }
    Ok(broker.services.scrub.progress(topic_id))
}
