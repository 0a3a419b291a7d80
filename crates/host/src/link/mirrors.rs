//! A broker's request to change a mirror.

use controller::{
    decisions::mirrors::MirrorChange,
    error::{Error, Reason, Refusal},
};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::extensions::tag;

use super::{CONTROLLER_TIMEOUT, Link};
use crate::request;

/// The reasons for which the controller refuses such a change.
const REASONS: [Reason; 11] = [
    Reason::FencedLeaderEpoch,
    Reason::InvalidConfig,
    Reason::InvalidPartitions,
    Reason::InvalidReplicationFactor,
    Reason::InvalidRequest,
    Reason::InvalidTopic,
    Reason::PolicyViolation,
    Reason::ResourceNotFound,
    Reason::TopicAlreadyExists,
    Reason::UnknownTopicId,
    Reason::UnsupportedVersion,
];

impl Link {
    /// Returns when the change is committed, and in this node's image unless that is far behind.
    pub async fn change_mirror(&self, change: MirrorChange) -> Result<Result<(), Refusal>, Error> {
        // All keys are strings, so this does not fail.
        let change = serde_json::to_vec(&change).unwrap_or_default();
        let request = CreateTopicsRequest::default()
            .with_unknown_tagged_field(tag::MIRROR_CHANGE, change.into());
        let offset = match committed_offset(&self.call(request).await?) {
            Ok(offset) => offset,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let mut images = self.router.watch_image();
        let replayed = async { images.wait_for(|it| offset <= it.offset).await.is_ok() };
        let _ = tokio::time::timeout(CONTROLLER_TIMEOUT, replayed).await;
        Ok(Ok(()))
    }
}

fn committed_offset(response: &CreateTopicsResponse) -> Result<i64, Refusal> {
    if let Some(result) = response.topics.iter().find(|it| it.error_code != 0) {
        let code_of = |reason| request::Error::from(Refusal::bare(reason)).code().code();
        let reason = REASONS.into_iter().find(|it| code_of(*it) == result.error_code);
        let message = result.error_message.as_ref().map_or_else(
            || format!("The active controller responded with error code {}.", result.error_code),
            ToString::to_string,
        );
        return Err(Refusal::new(reason.unwrap_or(Reason::UnknownServerError), message));
    }
    let field = response.unknown_tagged_fields.get(&tag::MIRROR_CHANGE);
    field.and_then(|it| Some(i64::from_be_bytes(*it.first_chunk()?))).ok_or_else(|| {
        let why = "The active controller has no mirrors: it is Apache Kafka.";
        Refusal::new(Reason::UnsupportedVersion, why)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_that_ignores_the_change_has_not_made_it() {
        let refusal = committed_offset(&CreateTopicsResponse::default()).unwrap_err();
        assert_eq!(refusal.reason, Reason::UnsupportedVersion);
    }
}
