//! The queries for clients' own metrics. Points of topics and partitions are left out, because the user may not see those.

use std::{collections::BTreeMap, net::IpAddr};

use activity::telemetry::instances::TelemetryPush;
use console::reports::{
    QueryResult,
    telemetry::{
        INSTANCES_MAX, InstanceMetrics, SUMMARIZED, SUMMARIZED_MAX, TelemetryByClient,
        TelemetryQuery, TelemetryReport, TelemetrySummaryQuery,
    },
};
use storage::properties::encode_uuid;

use super::QueryCall;

/// The most values of an instance. The Java client has about 100.
const VALUES_MAX: usize = 200;

pub(super) async fn handle(
    call: QueryCall<'_>,
    query: TelemetryQuery,
) -> QueryResult<TelemetryReport> {
    call.describe_cluster()?;
    let TelemetryQuery { client_id, principal } = query;
    call.blocking(move |broker, _| {
        let pushes = broker.services.telemetry.instances().pushes().into_iter();
        let pushes = pushes.filter(|it| it.client_id == client_id && *it.principal == *principal);
        let mut report = TelemetryReport {
            instances: pushes.take(INSTANCES_MAX).map(|it| instance(&it, |_| true)).collect(),
            ..TelemetryReport::default()
        };
        for activity in broker.connections.activities() {
            if let Some((id, name, ms)) = activity.request_ms()
                && id == client_id
                && name == principal
            {
                note_time(&mut report, activity.address.ip(), ms);
            }
        }
        report
    })
    .await
}

pub(super) async fn summaries(
    call: QueryCall<'_>,
    _: TelemetrySummaryQuery,
) -> QueryResult<TelemetryByClient> {
    call.describe_cluster()?;
    call.blocking(|broker, _| {
        let mut clients: BTreeMap<(String, String), TelemetryReport> = BTreeMap::new();
        let pushes = broker.services.telemetry.instances().pushes_in_turns();
        for push in pushes.iter().take(SUMMARIZED_MAX) {
            let client = clients.entry((push.client_id.clone(), push.principal.to_string()));
            let summary = instance(push, |name| SUMMARIZED.contains(&name));
            client.or_default().instances.push(summary);
        }
        for activity in broker.connections.activities() {
            if let Some((id, principal, ms)) = activity.request_ms() {
                let report = clients.entry((id, principal)).or_default();
                note_time(report, activity.address.ip(), ms);
            }
        }
        TelemetryByClient {
            clients: clients.into_iter().collect(),
            unlisted: pushes.len().saturating_sub(SUMMARIZED_MAX),
        }
    })
    .await
}

fn note_time(report: &mut TelemetryReport, host: IpAddr, request_ms: f64) {
    let slowest = report.request_ms.entry(host).or_default();
    *slowest = slowest.max(request_ms);
}

fn instance(push: &TelemetryPush, is_wanted: fn(&str) -> bool) -> InstanceMetrics {
    let values =
        push.points.iter().filter(|it| it.labels().next().is_none() && is_wanted(it.name()));
    let latencies =
        push.points.iter().filter(|it| it.name().ends_with("_node_request_latency_avg"));
    let latencies = latencies.filter_map(|it| {
        Some((it.labels().find(|label| label.0 == "node_id")?.1.parse().ok()?, it.value))
    });
    InstanceMetrics {
        id: encode_uuid(push.instance_id),
        host: push.host,
        received_ms: push.received_ms,
        is_closed: push.is_terminating,
        values: values.take(VALUES_MAX).map(|it| (it.name().to_owned(), it.value)).collect(),
        request_ms: latencies.take(VALUES_MAX).collect(),
    }
}
