//! Share groups as queues: their lag, and the outcomes of their records.
//!
//! - The lag is known without consumers too: it follows from the share coordinator's state, and from the
//!   ends of partitions. Each broker shows the sum over the partitions whose share coordinator it is.
//! - The other metrics are of the broker that leads the partitions.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use activity::{lag, lag::ExtentFetcher};
use coordinators::share::stats;
use host::metrics::{Scrape, list};
use tokio::runtime::Handle;

use super::label::shortened;
use crate::broker::Broker;

pub(super) fn scrape(broker: &Arc<Broker>, runtime: &Handle, to: &mut Scrape<'_>) {
    for ((group, topic), lag) in lags(broker, runtime) {
        let group = shortened(&group);
        let labels = [("group", &*group), ("topic", &*topic)];
        to.gauge(&list::SHARE_LAG, &labels, lag as f64);
    }
    for ((group, topic), (acquired, counts)) in broker.shares().stats() {
        let group = shortened(&group);
        let labels = [("group", &*group), ("topic", &*topic)];
        to.gauge(&list::SHARE_ACQUIRED, &labels, acquired as f64);
        for (metric, count) in [
            (&list::SHARE_REDELIVERIES, &counts.redelivered),
            (&list::SHARE_EXHAUSTED, &counts.exhausted),
            (&list::DEAD_LETTERS, &counts.dead_lettered),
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

/// Records that are not finished, over all partitions of a topic.
fn lags(broker: &Arc<Broker>, runtime: &Handle) -> BTreeMap<stats::GroupTopic, i64> {
    let mut lags = BTreeMap::new();
    for queued in lag::share_lags(
        &broker.host,
        broker.shares(),
        &ExtentFetcher::for_scrape(runtime),
        |_, _| true,
    ) {
        if let Some(lag) = queued.lag {
            *lags.entry((queued.group, queued.topic)).or_default() += lag;
        }
    }
    lags
}
