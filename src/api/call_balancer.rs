//! CallBalancer (key 20202), v0: describe or steer the balancer of the active controller.

use balancer::status::{BalancerCall, BalancerStatus};
use host::request::{Context, Error};
use tracing::info;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    call: BalancerCall,
    timeout_ms: i32,
) -> Result<BalancerStatus, Error> {
    let controller = broker.link().active();
    let controller = controller.ok_or(controller::error::Error::NotController { leader: None })?;
    let change = call.is_change().then(|| call.to_string());
    let status = ctx.within(timeout_ms, controller.call_balancer(call)).await??;
    if let Some(change) = change {
        let principal = &ctx.principal;
        let client_id = ctx.client_id.as_deref();
        info!(%principal, client_address = %ctx.peer, client_id, "a client has told the balancer to {change}");
    }
    Ok(status)
}
