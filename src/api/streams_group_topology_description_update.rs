//! StreamsGroupTopologyDescriptionUpdate (key 93), v0: a member describes the application's graph (KIP-1331).
//!
//! Apache Kafka gives the description to a plugin, which is a Java class. Without one it refuses all descriptions, and heartbeats request
//! none. There are no plugins here. A client without READ on the group gets the same refusal, where Apache Kafka responds
//! GROUP_AUTHORIZATION_FAILED.

use kafka_protocol::messages::StreamsGroupTopologyDescriptionUpdateResponse;
use protocol::error::ErrorCode;

pub(crate) fn handle() -> StreamsGroupTopologyDescriptionUpdateResponse {
    let why = "The broker has no streams group topology description plugin configured.";
    StreamsGroupTopologyDescriptionUpdateResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_error_message(Some(why.into()))
}

impl_response!(StreamsGroupTopologyDescriptionUpdateResponse, quota: exempt, errors: [error_code]);
