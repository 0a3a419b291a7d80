//! The start and end offsets of partitions, for the lag of groups. A group's coordinator may have no replica of the partitions that the
//! group reads.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{Arc, mpsc},
    time::Duration,
};

use coordinators::share::{lag, session::TopicIdPartition};
use host::Host;
use tokio::runtime::Handle;

/// The timeout for leaders if this broker is in the ISR of each partition. It is short, because a frozen broker delays every scrape until
/// it is fenced.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout for leaders in a query of the console, which itself waits 2 s for this broker.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A handle with which a blocking thread requests offsets from the leaders of partitions.
pub struct ExtentFetcher {
    runtime: Handle,
    timeout: Duration,
}

impl ExtentFetcher {
    pub fn for_scrape(runtime: &Handle) -> Self {
        Self { runtime: runtime.clone(), timeout: lag::REQUEST_TIMEOUT }
    }

    /// Call it on one of the runtime's blocking threads.
    pub fn for_console() -> Self {
        Self { runtime: Handle::current(), timeout: CONSOLE_TIMEOUT }
    }

    /// Requests the offsets from the leaders: a follower learns the high watermark only with its next fetch, and a consumer may have
    /// committed it by then. If a leader does not respond, a replica of the ISR on this broker stands in. Without one the partition has
    /// `None`. The result is in the order of `places`.
    pub(super) fn extents(
        &self,
        host: &Arc<Host>,
        places: &[TopicIdPartition],
    ) -> Vec<Option<Range<i64>>> {
        let mut extents = Vec::with_capacity(places.len());
        let mut remote = Vec::new();
        for of_topic in places.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let topic = host.partitions().topic_by_id(of_topic[0].topic_id);
            for place in of_topic {
                let mut extent = None;
                let mut is_led = false;
                if let Some(partition) = topic.as_ref().and_then(|it| it.get(place.index).ok()) {
                    let leadership = partition.leadership();
                    is_led = leadership.leader == host.node_id();
                    if leadership.isr.contains(&host.node_id()) {
                        extent = Some(lag::extent(&partition));
                    }
                }
                remote.extend((!is_led).then_some(extents.len()));
                extents.push(extent);
            }
        }
        if !remote.is_empty() {
            let timeout = if remote.iter().all(|&at| extents[at].is_some()) {
                LEADER_TIMEOUT
            } else {
                self.timeout
            };
            let (sender, response) = mpsc::channel();
            let wanted: BTreeSet<_> = remote.iter().map(|&at| places[at]).collect();
            let host = Arc::clone(host);
            self.runtime
                .spawn(async move { sender.send(lag::extents(&host, wanted, timeout).await) });
            let found = response.recv_timeout(2 * timeout).unwrap_or_default();
            for at in remote {
                if let Some(extent) = found.get(&places[at]) {
                    extents[at] = Some(extent.clone());
                }
            }
        }
        extents
    }
}
