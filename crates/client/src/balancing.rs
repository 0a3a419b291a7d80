//! Calls to the balancer, which only sordini has.
//!
//! A call is JSON in a tagged field of an AlterPartitionReassignments request without topics, and so is the status in the response. Brokers
//! forward that request to the active controller. Any other controller ignores the field, moves nothing, and responds without a status.

use balancer::status::{Call, Status};
use kafka_protocol::messages::AlterPartitionReassignmentsRequest;
use protocol::{error::ErrorCode, extensions::tag};

use crate::{Client, Error, BrokerError, refused};

impl Client {
    /// Returns the status after the call. UNSUPPORTED_VERSION means that the active controller has no balancer.
    pub async fn call_balancer(&mut self, call: &Call) -> Result<Status, Error> {
        // A call has only strings and numbers, so this does not fail.
        let field = serde_json::to_vec(call).unwrap_or_default();
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_unknown_tagged_field(tag::BALANCER, field.into());
        let response = loop {
            let response = self.any(0, &request).await?;
            if response.error_code != ErrorCode::NotController.code() || !self.pause().await {
                break response;
            }
        };
        refused(response.error_code, response.error_message.as_ref())?;
        let field = response.unknown_tagged_fields.get(&tag::BALANCER);
        field.and_then(|it| serde_json::from_slice(it).ok()).ok_or_else(|| {
            let message = "The active controller has no balancer: it is Apache Kafka.";
            BrokerError::new(ErrorCode::UnsupportedVersion, message).into()
        })
    }
}
