//! The metrics that clients have pushed, and the broker's own about those pushes.

use std::{borrow::Cow, sync::atomic::Ordering::Relaxed};

use activity::telemetry::instances::TelemetryPush;
use host::metrics::{Scrape, list};
use storage::properties::encode_uuid;

use super::label::shortened;
use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let telemetry = &broker.services.telemetry;
    let pushes = telemetry.instances().pushes_in_turns();
    let counts = &telemetry.counts;
    to.gauge(&list::CLIENT_INSTANCES, &[], pushes.len() as f64);
    for (metric, count) in [
        (&list::UNKNOWN_SUBSCRIPTIONS, &counts.unknown_subscriptions),
        (&list::THROTTLED_PUSHES, &counts.throttled),
        (&list::DROPPED_PUSHES, &counts.dropped_pushes),
        (&list::DROPPED_POINTS, &counts.dropped_points),
    ] {
        to.counter(metric, &[], count.load(Relaxed) as f64);
    }

    // The scrape leaves out what comes last.
    for are_of_partitions in [false, true] {
        for push in &pushes {
            let points = push.points.of_partitions(are_of_partitions);
            to.client_metrics(&labels(push), points.map(|it| (it.name(), it.labels(), it.value)));
        }
    }
}

fn labels(push: &TelemetryPush) -> [(&'static str, Cow<'_, str>); 3] {
    let user = push.principal.strip_prefix("User:");
    [
        ("client_id", shortened(&push.client_id)),
        ("client_instance_id", encode_uuid(push.instance_id).into()),
        ("user", shortened(user.unwrap_or(&push.principal))),
    ]
}
