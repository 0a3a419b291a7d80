//! The cluster as this node knows it, under the names of Apache Kafka's controller.

use balancer::status::BalancerStatus;
use host::{
    controller::fencings::{FencingCause, FencingHistory},
    metrics::{Scrape, list},
};

use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let image = broker.image();
    let is_active = broker.link().active().is_some();
    let fenced = image.brokers.values().filter(|it| it.fenced).count();
    let mut partitions = 0;
    let mut leaderless = 0;
    let mut imbalanced = 0;
    for partition in image.topics().flat_map(|topic| topic.partitions.values()) {
        partitions += 1;
        leaderless += usize::from(!partition.has_leader());
        // Dashboards add this up over all controllers.
        imbalanced += usize::from(is_active && partition.leader != partition.preferred_leader());
    }
    for (metric, count) in [
        (&list::ACTIVE_CONTROLLER_COUNT, usize::from(is_active)),
        (&list::ACTIVE_BROKER_COUNT, image.brokers.len() - fenced),
        (&list::FENCED_BROKER_COUNT, fenced),
        (&list::GLOBAL_TOPIC_COUNT, image.topic_count()),
        (&list::GLOBAL_PARTITION_COUNT, partitions),
        (&list::OFFLINE_PARTITIONS_COUNT, leaderless),
        (&list::PREFERRED_REPLICA_IMBALANCE, imbalanced),
    ] {
        to.gauge(metric, &[], count as f64);
    }
    to.gauge(&list::LAST_APPLIED_RECORD_OFFSET, &[], image.offset as f64);
    if let Some(controller) = broker.link().own() {
        scrape_fencings(&controller.fencings(), to);
        scrape_balancer(&controller.balancer_status().unwrap_or_default(), to);
    }
}

fn scrape_balancer(status: &BalancerStatus, to: &mut Scrape<'_>) {
    for (state, count) in [("moving", status.moving.len()), ("planned", status.planned_count)] {
        to.gauge(&list::BALANCER_MOVES, &[("state", state)], count as f64);
    }
    to.gauge(&list::BALANCER_REMAINING_BYTES, &[], status.remaining_bytes as f64);
    to.gauge(&list::BALANCER_OBSTACLES, &[], status.obstacles.len() as f64);
}

fn scrape_fencings(fencings: &FencingHistory, to: &mut Scrape<'_>) {
    // A series that begins at 0 shows its first increase.
    for reason in FencingCause::ALL.map(|cause| cause.label()) {
        let count = fencings.counts.get(reason).copied().unwrap_or(0);
        to.counter(&list::BROKER_FENCINGS, &[("reason", reason)], count as f64);
    }
    for (id, (cause, at_ms)) in &fencings.last {
        let witnesses: Vec<String> = cause.witnesses().iter().map(i32::to_string).collect();
        let id = id.to_string();
        let witnesses = witnesses.join(",");
        let labels = [("broker", &*id), ("reason", cause.label()), ("witnesses", &*witnesses)];
        to.gauge(&list::BROKER_LAST_FENCED, &labels, *at_ms as f64 / 1000.0);
    }
}
