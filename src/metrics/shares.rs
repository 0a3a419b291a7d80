//! Share groups as queues: how long they are, and what becomes of their records.
//!
//! - How many records wait is known without consumers too: it follows from what the share coordinator has stored, and from the
//!   ends of partitions. Each partition of a group has its own share coordinator, so each has its own series.
//! - The other metrics are of the broker that leads the partitions.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use tokio::runtime::Handle;

use super::{Scrape, extents::extents, label::shortened, list};
use crate::{
    broker::Broker,
    coordinator::share::Key,
    share::{lag, session::Place},
};

pub(super) fn scrape(broker: &Arc<Broker>, runtime: &Handle, to: &mut Scrape<'_>) {
    scrape_lags(broker, runtime, to);
    for ((group, topic), (acquired, counts)) in broker.shares().figures() {
        let group = shortened(&group);
        let labels = [("group", &*group), ("topic", &*topic)];
        to.gauge(&list::SHARE_ACQUIRED, &labels, acquired as f64);
        for (metric, count) in [
            (&list::SHARE_REDELIVERIES, &counts.redelivered),
            (&list::SHARE_EXHAUSTED, &counts.exhausted),
            (&list::DEAD_LETTERS, &counts.buried),
            (&list::DEAD_LETTERS_LOST, &counts.lost),
        ] {
            to.counter(metric, &labels, count.load(Relaxed) as f64);
        }
        for (kind, count) in [
            ("Accept", &counts.accepted),
            ("Release", &counts.released),
            ("Reject", &counts.rejected),
            ("Renew", &counts.renewed),
        ] {
            let labels = [labels[0], labels[1], ("ackType", kind)];
            let count = count.load(Relaxed) as f64;
            to.counter(&list::SHARE_ACKNOWLEDGEMENTS, &labels, count);
        }
    }
}

fn scrape_lags(broker: &Arc<Broker>, runtime: &Handle, to: &mut Scrape<'_>) {
    let mut positions = Vec::new();
    let coordinator = broker.shares().coordinator();
    coordinator.each(|states| positions.extend(states.positions()));
    let place = |key: &Key| Place {
        topic_id: key.topic_id,
        index: key.partition,
    };
    let extents = extents(broker, runtime, positions.iter().map(|(key, _)| place(key)));
    let image = broker.image();
    for (key, position) in positions {
        if let Some(topic) = image.topic_by_id(key.topic_id)
            && let Some(extent) = extents.get(&place(&key))
            && let Some(lag) = lag::lag(position, extent)
        {
            let (group, partition) = (shortened(&key.group_id), key.partition.to_string());
            let labels = [
                ("group", &*group),
                ("topic", &*topic.name),
                ("partition", &*partition),
            ];
            to.gauge(&list::SHARE_LAG, &labels, lag as f64);
        }
    }
}
