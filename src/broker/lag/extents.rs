//! Where partitions begin and end, for the lag of groups. A group's coordinator need not have the partitions that the group reads.

use std::{
    collections::BTreeSet,
    sync::{Arc, mpsc},
    time::Duration,
};

use tokio::runtime::Handle;

use crate::broker::{
    Broker,
    share::{
        lag::{self, Extents},
        session::Place,
    },
};

/// How long leaders may take if this broker has a replica in the ISR of each partition. A frozen broker delays every scrape
/// until it is fenced.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long leaders may take for the console, which itself waits 2 s for this broker.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The way from a blocking thread to the leaders of partitions.
pub(crate) struct Remote {
    runtime: Handle,
    timeout: Duration,
}

impl Remote {
    pub(crate) fn for_scrape(runtime: &Handle) -> Self {
        Self {
            runtime: runtime.clone(),
            timeout: lag::REQUEST_TIMEOUT,
        }
    }

    /// On one of the runtime's blocking threads.
    pub(crate) fn for_console() -> Self {
        Self {
            runtime: Handle::current(),
            timeout: CONSOLE_TIMEOUT,
        }
    }

    /// Requests the offsets from the leaders: a follower learns the high watermark only with its next fetch, and a consumer may have
    /// committed it by then. If a leader does not respond, a replica of the ISR on this broker stands in. Without one the partition is
    /// left out.
    pub(super) fn extents(
        &self,
        broker: &Arc<Broker>,
        places: impl Iterator<Item = Place>,
    ) -> Extents {
        let (mut extents, mut remote) = (Extents::new(), BTreeSet::new());
        for place in places.collect::<BTreeSet<_>>() {
            let topic = broker.partitions().topic_by_id(place.topic_id);
            if let Some(partition) = topic.and_then(|topic| topic.get(place.index).ok()) {
                let leadership = partition.leadership();
                if leadership.isr.contains(&broker.node_id()) {
                    extents.insert(place, lag::extent(&partition));
                }
                if leadership.leader == broker.node_id() {
                    continue;
                }
            }
            remote.insert(place);
        }
        if !remote.is_empty() {
            let timeout = match remote.iter().all(|place| extents.contains_key(place)) {
                true => LEADER_TIMEOUT,
                false => self.timeout,
            };
            let (sender, response) = mpsc::channel();
            let broker = Arc::clone(broker);
            self.runtime
                .spawn(async move { sender.send(lag::extents(&broker, remote, timeout).await) });
            extents.extend(response.recv_timeout(2 * timeout).unwrap_or_default());
        }
        extents
    }
}
