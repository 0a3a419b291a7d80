//! The metrics that clients have pushed, and the broker's own about those pushes.

use std::{borrow::Cow, collections::BTreeMap, sync::atomic::Ordering::Relaxed};

use storage::properties::encode_uuid;

use super::label::shortened;
use crate::{
    broker::Broker,
    metrics::{Scrape, list},
    services::telemetry::{instances::Push, points::Point},
};

/// More series never fit into a scrape, and sorting them would take more memory than their pushes.
const SERIES_MAX: usize = 300_000;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let telemetry = &broker.services.telemetry;
    let (pushes, counts) = (telemetry.instances().pushes(), &telemetry.counts);
    to.gauge(&list::CLIENT_INSTANCES, &[], pushes.len() as f64);
    for (metric, count) in [
        (&list::UNKNOWN_SUBSCRIPTIONS, &counts.unknown_subscriptions),
        (&list::THROTTLED_PUSHES, &counts.throttled),
        (&list::DROPPED_PUSHES, &counts.dropped_pushes),
        (&list::DROPPED_POINTS, &counts.dropped_points),
    ] {
        to.counter(metric, &[], count.load(Relaxed) as f64);
    }

    let labels: Vec<_> = pushes.iter().map(|push| labels(push)).collect();
    let mut by_name = BTreeMap::<&str, Vec<(_, Point<'_>)>>::new();
    let mut points = (pushes.iter().zip(&labels))
        .flat_map(|(push, labels)| push.points.iter().map(move |point| (labels, point)));
    for (labels, point) in points.by_ref().take(SERIES_MAX) {
        by_name
            .entry(point.name())
            .or_default()
            .push((labels, point));
    }
    for (name, points) in by_name {
        let series = points.into_iter().map(|(labels, point)| {
            let labels = labels.iter().map(|(name, value)| (*name, &**value));
            (labels.chain(point.labels()).collect(), point.value)
        });
        to.client_metric(name, series);
    }
    to.leave_out_client_metrics(points.count());
}

fn labels(push: &Push) -> [(&'static str, Cow<'_, str>); 3] {
    let user = push.principal.strip_prefix("User:");
    [
        ("client_id", shortened(&push.client_id)),
        ("client_instance_id", encode_uuid(push.instance_id).into()),
        ("user", shortened(user.unwrap_or(&push.principal))),
    ]
}
