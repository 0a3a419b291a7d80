//! Metadata responses just after a broker has crashed.
//!
//! A client requests metadata from another broker as soon as its connection to a leader closes. The cluster needs some milliseconds longer
//! to elect the next leader. librdkafka waits a second before its next request, so the first response has to be right:
//!
//! - The response waits for the election if this broker has lost its own connection to that leader.
//! - The crashed broker stays in the list of brokers for `broker.session.timeout.ms`, the time that Apache Kafka takes to notice a crash.
//!   If one response removes both a broker and a leader, librdkafka needs another second to move its records.

use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use cluster::{self, ClusterImage};

use crate::{broker::Broker, process::lock};

/// The longest wait for an election. It is enough even if the active controller has crashed too.
const ELECTION_MAX: Duration = Duration::from_millis(500);

/// When each broker was fenced without a controlled shutdown.
#[derive(Debug, Default)]
pub(in crate::broker) struct Departures(Mutex<HashMap<i32, Instant>>);

impl Departures {
    /// Records the fencings and unfencings between two images.
    pub(in crate::broker) fn note(
        &self,
        before: &ClusterImage,
        after: &ClusterImage,
        now: Instant,
    ) {
        let served = |id: &i32| before.brokers.get(id).is_some_and(|it| !it.fenced);
        for (id, broker) in &after.brokers {
            if !broker.fenced {
                lock(&self.0).remove(id);
            } else if served(id) && !broker.in_controlled_shutdown {
                lock(&self.0).insert(*id, now);
            }
        }
    }

    fn is_within(&self, time: Duration, id: i32, now: Instant) -> bool {
        let fenced = lock(&self.0).get(&id).copied();
        fenced.is_some_and(|fenced| now.saturating_duration_since(fenced) < time)
    }
}

impl Broker {
    /// Waits until the leaders that this broker has just lost its connections to are fenced, and their partitions have new leaders.
    pub(crate) async fn elections(&self) {
        let fetchers = self.partitions().fetchers();
        if !fetchers.are_needed() {
            return;
        }
        // The fetcher may notice the crash at the same moment as the client.
        tokio::task::yield_now().await;
        let lost = || fetchers.lost_within(ELECTION_MAX);
        if lost().is_empty() {
            return;
        }
        let is_fenced =
            |image: &ClusterImage, id| image.brokers.get(&id).is_none_or(|it| it.fenced);
        let elected = self
            .partitions()
            .applied_so(|image| lost().into_iter().all(|id| is_fenced(image, id)));
        // The leader may be alive, with only the connection lost.
        let _ = tokio::time::timeout(ELECTION_MAX, elected).await;
    }

    /// Whether Metadata responses list the broker.
    pub(crate) fn is_listed(&self, broker: &cluster::Broker) -> bool {
        let session = self.fixed_config().broker_session_timeout;
        !broker.fenced
            || self
                .membership
                .departures
                .is_within(session, broker.id, Instant::now())
    }
}
