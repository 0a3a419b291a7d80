//! BrokerRegistration (key 62), v0-v4: a starting broker registers with the active controller.
//!
//! Version 2 adds the log directories (KIP-858), version 3 the broker's previous epoch (KIP-966), and version 4 features that may be at
//! level 0.
//!
//! A tagged field of sordini's own names the logs that an unclean stop has left intact.

use cluster::ListenerEndpoint;
use controller::decisions::{
    brokers::{BrokerRegistration, SupportedFeature},
    recovery::IntactLogs,
};
use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use protocol::{error::ErrorCode, extensions::tag};
use tracing::warn;

use crate::controller::ActiveController;

pub async fn handle(
    controller: &ActiveController,
    req: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let broker = req.broker_id.0;
    let intact = req.unknown_tagged_fields.get(&tag::LOG_REPORTS);
    let intact = intact.and_then(|field| IntactLogs::decode(field));
    match controller.register(registration(req), intact).await {
        Ok(epoch) => BrokerRegistrationResponse::default().with_broker_epoch(epoch),
        Err(err) => {
            // NOT_CONTROLLER is ordinary while brokers look for the active controller, and the controller logs duplicates itself.
            let is_told = [ErrorCode::NotController, ErrorCode::DuplicateBrokerRegistration];
            if !is_told.contains(&err.code()) {
                warn!(broker, err = err.message_or_default(), "refused to register a broker");
            }
            BrokerRegistrationResponse::default().with_error_code(err.code().code())
        }
    }
}

fn registration(req: BrokerRegistrationRequest) -> BrokerRegistration {
    let endpoints = req.listeners.into_iter().map(|listener| ListenerEndpoint {
        name: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = req.features.into_iter().map(|feature| SupportedFeature {
        name: feature.name.to_string(),
        min: feature.min_supported_version,
        max: feature.max_supported_version,
    });
    BrokerRegistration {
        broker_id: req.broker_id.0,
        cluster_id: req.cluster_id.to_string(),
        incarnation_id: req.incarnation_id,
        endpoints: endpoints.collect(),
        features: features.collect(),
        rack: req.rack.map(|rack| rack.to_string()),
        log_dirs: req.log_dirs,
        previous_epoch: req.previous_broker_epoch,
        ready: false,
    }
}
