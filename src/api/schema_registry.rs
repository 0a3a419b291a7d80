//! SchemaRegistry (key 20100), v0: a change of the schema registry that another broker forwards to the leader of its topic.
//!
//! The request is not Kafka's and is not advertised. Its sender needs CLUSTER_ACTION, and vouches for the client's principal. The
//! leader authorizes that principal.

use host::request::Context;
use hyper::http::{self, header};
use protocol::{
    between_brokers::{SchemaRegistryRequest, SchemaRegistryResponse},
    error::ErrorCode,
};
use schemas::RegistryCall;
use security::principal::Principal;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: SchemaRegistryRequest,
) -> SchemaRegistryResponse {
    let written = async {
        broker.admit_node(ctx)?;
        let call = call(req).ok_or(ErrorCode::InvalidRequest)?;
        broker.services.registry.write_forwarded(call).await
    };
    match written.await {
        Ok(response) => {
            let content_type = response.headers().get(header::CONTENT_TYPE);
            let content_type = content_type.and_then(|value| value.to_str().ok());
            SchemaRegistryResponse {
                error_code: 0,
                status: response.status().as_u16(),
                content_type: content_type.unwrap_or_default().to_owned().into(),
                body: response.into_body(),
            }
        }
        Err(code) => {
            SchemaRegistryResponse { error_code: code.code(), ..SchemaRegistryResponse::default() }
        }
    }
}

fn call(req: SchemaRegistryRequest) -> Option<RegistryCall> {
    let mut http = http::Request::builder().method(req.method.as_str()).uri(req.target.as_str());
    if let Some(accept) = &req.accept {
        http = http.header(header::ACCEPT, accept.as_str());
    }
    let principal = Principal::parse(&req.principal)?;
    let host = req.client_host.parse().ok()?;
    RegistryCall::new(http.body(req.body).ok()?, principal, host).ok()
}

impl_response!(SchemaRegistryResponse, quota: exempt, errors: [error_code], own_schema);
