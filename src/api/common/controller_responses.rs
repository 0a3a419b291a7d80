//! The responses of the handlers in `host::controller::handlers`, which know nothing of quotas and metrics.

use kafka_protocol::messages::{
    AllocateProducerIdsResponse, AlterPartitionResponse, AssignReplicasToDirsResponse,
    BrokerHeartbeatResponse, BrokerRegistrationResponse,
};

impl_response!(AllocateProducerIdsResponse, quota: exempt, errors: []);
impl_response!(AlterPartitionResponse, quota: exempt, errors: []);
impl_response!(AssignReplicasToDirsResponse, quota: exempt, errors: []);
impl_response!(BrokerHeartbeatResponse, quota: exempt, errors: []);
impl_response!(BrokerRegistrationResponse, quota: exempt, errors: []);
