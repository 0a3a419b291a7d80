//! The query for a client's own metrics. Points of topics and partitions are left out, because the user may not see those.

use std::sync::Arc;

use console::reports::{
    Refusal,
    telemetry::{INSTANCES_MAX, Instance, Report, Telemetry},
};
use storage::properties::encode_uuid;

use super::{blocking, topics::describe_cluster};
use crate::{broker::Broker, request::Context, services::telemetry::instances::Push};

/// The most values of an instance. The Java client has about 100.
const VALUES_MAX: usize = 200;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    query: Telemetry,
) -> Result<Report, Refusal> {
    describe_cluster(ctx)?;
    let Telemetry {
        client_id,
        principal,
    } = query;
    blocking(broker, ctx, move |broker, _| {
        let pushes = broker.services.telemetry.instances().pushes().into_iter();
        let pushes = pushes.filter(|it| it.client_id == client_id && *it.principal == *principal);
        let mut report = Report {
            instances: pushes.take(INSTANCES_MAX).map(|it| instance(&it)).collect(),
            ..Report::default()
        };
        for activity in broker.connections.activities() {
            if let Some(ms) = activity.request_ms(&client_id, &principal) {
                let slowest = report.request_ms.entry(activity.address.ip()).or_default();
                *slowest = slowest.max(ms);
            }
        }
        report
    })
    .await
}

fn instance(push: &Push) -> Instance {
    let values = push.points.iter().filter(|it| it.labels().next().is_none());
    let latencies = push
        .points
        .iter()
        .filter(|it| it.name().ends_with("_node_request_latency_avg"));
    let latencies = latencies.filter_map(|it| {
        Some((
            it.labels()
                .find(|label| label.0 == "node_id")?
                .1
                .parse()
                .ok()?,
            it.value,
        ))
    });
    Instance {
        id: encode_uuid(push.instance_id),
        host: push.host,
        received_ms: push.received_ms,
        is_closed: push.is_terminating,
        values: values
            .take(VALUES_MAX)
            .map(|it| (it.name().to_owned(), it.value))
            .collect(),
        request_ms: latencies.take(VALUES_MAX).collect(),
    }
}
