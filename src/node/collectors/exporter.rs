//! Brokers, topics and partitions, as `kafka_exporter` (danielqsj) shows them.
//!
//! That exporter runs once for a cluster, and its dashboards add up whatever they find. Each series therefore comes from one broker:
//! a partition's from its leader, and all others from the active broker with the lowest id.

use cluster::{ClusterImage, PartitionInfo};
use host::metrics::{Scrape, list};

use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let image = broker.applied_image();
    let own = broker.node_id();
    let lowest = image.brokers.values().find(|it| it.is_active());
    let shows_cluster = lowest.is_some_and(|it| it.id == own);
    if shows_cluster {
        scrape_brokers(&image, to);
    }
    for topic in image.topics() {
        let name = ("topic", &*topic.name);
        if shows_cluster {
            let count = topic.partitions.len() as f64;
            to.gauge(&list::TOPIC_PARTITIONS, &[name], count);
        }
        for (index, info) in &topic.partitions {
            let leads = info.leader == own;
            if leads || (shows_cluster && !info.has_leader()) {
                let number = index.to_string();
                let labels = [name, ("partition", &*number)];
                scrape_replicas(info, &labels, to);
                if leads && let Ok(partition) = broker.partition(&topic.name, *index) {
                    let start = partition.log().start_offset();
                    let end = partition.high_watermark();
                    to.gauge(&list::TOPIC_OLDEST_OFFSET, &labels, start as f64);
                    to.gauge(&list::TOPIC_CURRENT_OFFSET, &labels, end as f64);
                }
            }
        }
    }
}

/// `kafka_exporter` knows only the brokers that Metadata lists.
fn scrape_brokers(image: &ClusterImage, to: &mut Scrape<'_>) {
    let brokers = image.brokers.values().filter(|it| !it.fenced);
    to.gauge(&list::BROKERS, &[], brokers.clone().count() as f64);
    for broker in brokers {
        if let Some(endpoint) = broker.endpoints.first() {
            let id = broker.id.to_string();
            let address = format!("{}:{}", endpoint.host, endpoint.port);
            let labels = [("id", &*id), ("address", &*address)];
            to.gauge(&list::BROKER_INFO, &labels, 1.0);
        }
    }
}

fn scrape_replicas(info: &PartitionInfo, labels: &[(&str, &str)], to: &mut Scrape<'_>) {
    let replicas = info.replicas.len();
    let isr = info.isr.len();
    let is_preferred = info.leader == info.preferred_leader();
    for (metric, value) in [
        (&list::TOPIC_LEADER, f64::from(info.leader)),
        (&list::TOPIC_REPLICAS, replicas as f64),
        (&list::TOPIC_IN_SYNC_REPLICAS, isr as f64),
        (&list::TOPIC_LEADER_IS_PREFERRED, f64::from(is_preferred)),
        (&list::TOPIC_UNDER_REPLICATED, f64::from(isr < replicas)),
    ] {
        to.gauge(metric, labels, value);
    }
}
