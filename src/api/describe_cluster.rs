//! DescribeCluster (key 60), v0-v2: the cluster's id, its brokers, and the node that takes changes.
//!
//! - Brokers are given the address of the listener the client came in by. One without such a listener
//!   is left out: there is no way to it from where the client is.
//! - To clients of brokers `controller_id` is a broker, this one: they cannot reach the controller, and any broker passes
//!   their changes on. A controller's listener names the active controller.
//! - A controller's listener describes controllers, and all others describe brokers. A request for the other type is refused.
//! - Another node can request a [call back](crate::broker::call_back) in a tagged field.
//!
//! Versions: v1 endpoint types (KIP-919), v2 fenced brokers (KIP-1073).

use std::collections::BTreeMap;

use cluster::ClusterImage;
use host::{
    controller::ActiveController,
    request::{Context, Error, ListenerRole},
};
use kafka_protocol::{
    messages::{
        BrokerId, DescribeClusterRequest, DescribeClusterResponse,
        describe_cluster_response::DescribeClusterBroker,
    },
    protocol::StrBytes,
};
use protocol::{error::ErrorCode, extensions::tag};
use security::acl::Operation;

use super::common::operations;
use crate::broker::{
    Broker,
    call_back::{BROKERS, CONTROLLERS},
};

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default();
    let mismatched = |here: &str, wanted: &str| {
        let message = format!(
            "The request was sent to an endpoint of type {here}, but we wanted an endpoint of type {wanted}"
        );
        Some((ErrorCode::MismatchedEndpointType, message))
    };
    let refused = match (req.endpoint_type, ctx.role) {
        (BROKERS, ListenerRole::Broker) | (CONTROLLERS, ListenerRole::Controller) => None,
        (BROKERS, ListenerRole::Controller) => mismatched("CONTROLLER", "BROKER"),
        (CONTROLLERS, ListenerRole::Broker) => mismatched("BROKER", "CONTROLLER"),
        (other, _) => {
            Some((ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}")))
        }
    };
    if let Some((code, message)) = refused {
        return response
            .with_error_code(code.code())
            .with_error_message(Some(message.into()))
            .with_controller_id(BrokerId(-1));
    }

    if ctx.role == ListenerRole::Controller
        // sordini's brokers request the cluster id before they join. Apache Kafka's do not.
        && !ctx.access.has_cluster(Operation::ALTER)
        && let Err(forbidden) = broker.admit_node(ctx)
    {
        let err = Error::from(forbidden);
        return with_error!(response, err).with_controller_id(BrokerId(-1));
    }
    let image = broker.image();
    let (brokers, controller) = match (ctx.role, broker.link().own()) {
        (ListenerRole::Broker, _) => (brokers(broker, &image, ctx, &req), broker.node_id()),
        (ListenerRole::Controller, Some(own)) => {
            (controllers(own, ctx), own.decisions().quorum().leader)
        }
        (ListenerRole::Controller, None) => (Vec::new(), -1),
    };
    let mut response = response
        .with_endpoint_type(req.endpoint_type)
        .with_cluster_id(image.cluster_id.to_string().into())
        .with_controller_id(BrokerId(controller))
        .with_brokers(brokers);
    if let Some(field) = req.unknown_tagged_fields.get(&tag::CALL_BACK) {
        let field = broker.call_back(ctx, field).await;
        response.unknown_tagged_fields.insert(tag::CALL_BACK, field);
    }
    if req.include_cluster_authorized_operations {
        return response.with_cluster_authorized_operations(operations::of_cluster(ctx));
    }
    response
}

fn brokers(
    broker: &Broker,
    image: &ClusterImage,
    ctx: &Context,
    req: &DescribeClusterRequest,
) -> Vec<DescribeClusterBroker> {
    image
        .brokers
        .values()
        .filter(|known| req.include_fenced_brokers || !known.fenced)
        .filter_map(|known| {
            let endpoint = known.endpoint(&ctx.listener)?;
            Some(
                DescribeClusterBroker::default()
                    .with_broker_id(BrokerId(known.id))
                    .with_host(broker.advertised_host(ctx, endpoint).into())
                    .with_port(endpoint.port.into())
                    .with_rack(known.rack.clone().map(StrBytes::from))
                    .with_is_fenced(known.fenced),
            )
        })
        .collect()
}

/// The voters and the registered controllers. A registration has the address that its controller advertises, so it prevails.
fn controllers(own: &ActiveController, ctx: &Context) -> Vec<DescribeClusterBroker> {
    let known = own.controller_addresses(&ctx.listener).into_iter();
    let known: BTreeMap<i32, _> = known.map(|(id, host, port)| (id, (host, port))).collect();
    let described = known.into_iter().map(|(id, (host, port))| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(id))
            .with_host(host.into())
            .with_port(port.into())
    });
    described.collect()
}

impl_response!(DescribeClusterResponse, quota: throttled, errors: [error_code]);
