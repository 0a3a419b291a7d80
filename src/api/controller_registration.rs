//! ControllerRegistration (key 70), v0: a controller tells the active one its endpoints and features (KIP-919).

use host::{controller::ActiveController, request::Error};
use kafka_protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};
use protocol::records::metadata::{
    ControllerEndpoint, ControllerFeature, RegisterControllerRecord,
};

pub(crate) async fn handle(
    controller: &ActiveController,
    req: ControllerRegistrationRequest,
) -> ControllerRegistrationResponse {
    match register(controller, req).await {
        Ok(()) => ControllerRegistrationResponse::default(),
        Err(err) => with_error!(ControllerRegistrationResponse::default(), err),
    }
}

async fn register(
    controller: &ActiveController,
    req: ControllerRegistrationRequest,
) -> Result<(), Error> {
    let endpoints = req.listeners.iter().map(|listener| ControllerEndpoint {
        name: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = req.features.iter().map(|feature| ControllerFeature {
        name: feature.name.to_string(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    let registration = RegisterControllerRecord {
        controller_id: req.controller_id,
        incarnation_id: req.incarnation_id,
        // Apache Kafka 4 ignores the request's value too.
        zk_migration_ready: false,
        end_points: endpoints.collect(),
        features: features.collect(),
    };
    Ok(controller.decisions().register_controller(registration).await??)
}

impl_response!(ControllerRegistrationResponse, quota: exempt, errors: []);
