//! The requests to the active controller. A controller in the same process gets them without encoding.

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest, EnvelopeRequest,
};
use protocol::error::ErrorCode;

use crate::{
    controller::{
        ActiveController,
        handlers::{
            allocate_producer_ids, alter_partition, assign_replicas_to_dirs, broker_heartbeat,
            broker_registration, create_topics,
        },
    },
    router::Outbound,
};

pub trait ControllerRequest: Outbound + Clone + Send + Sync {
    /// The error code of the response as a whole.
    fn error_code(response: &Self::Response) -> i16;
}

/// A request that a broker of the controller's own process hands over as it is.
pub trait HandOver: ControllerRequest {
    fn hand_over(
        self,
        controller: &ActiveController,
    ) -> impl Future<Output = Self::Response> + Send;
}

impl ControllerRequest for CreateTopicsRequest {
    /// Returns the first topic's code, because the response has none as a whole.
    fn error_code(response: &Self::Response) -> i16 {
        response.topics.first().map_or(0, |topic| topic.error_code)
    }
}

impl ControllerRequest for AlterPartitionRequest {
    /// Returns NOT_CONTROLLER if any partition has that code. A controller that knows less of a partition than its leader is no longer
    /// active.
    fn error_code(response: &Self::Response) -> i16 {
        let not_controller = ErrorCode::NotController.code();
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| partition.error_code == not_controller) {
            not_controller
        } else {
            response.error_code
        }
    }
}

impl HandOver for AlterPartitionRequest {
    async fn hand_over(self, controller: &ActiveController) -> Self::Response {
        alter_partition::handle(controller, self).await
    }
}

impl HandOver for CreateTopicsRequest {
    async fn hand_over(self, controller: &ActiveController) -> Self::Response {
        create_topics::handle(controller, self).await
    }
}

macro_rules! controller_requests {
    ($($request:ident $(, served by $handler:ident)?;)*) => {$(
        impl ControllerRequest for $request {
            fn error_code(response: &Self::Response) -> i16 {
                response.error_code
            }
        }

        $(impl HandOver for $request {
            async fn hand_over(self, controller: &ActiveController) -> Self::Response {
                $handler::handle(controller, self).await
            }
        })?
    )*};
}

controller_requests! {
    BrokerRegistrationRequest, served by broker_registration;
    BrokerHeartbeatRequest, served by broker_heartbeat;
    AllocateProducerIdsRequest, served by allocate_producer_ids;
    AssignReplicasToDirsRequest, served by assign_replicas_to_dirs;
    EnvelopeRequest;
}
