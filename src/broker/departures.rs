//! What clients are told of a broker that has just ended.
//!
//! A client asks another broker for metadata as soon as its connection to a leader ends. The cluster needs some milliseconds
//! longer to elect the next leader. librdkafka waits a second before it asks again, so its first answer has to be right:
//!
//! - The answer waits for the election if this broker has lost its own connection to that leader.
//! - The broker that has ended stays in the list of brokers for `broker.session.timeout.ms`. Apache Kafka takes as long to notice
//!   its end. If librdkafka loses a broker and a leader by one answer, it needs another second to move its records.

use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use replication::cluster::{self, ClusterImage};

use super::Broker;
use crate::process::lock;

/// An election takes less, even if the active controller has ended too.
const ELECTION_MAX: Duration = Duration::from_millis(500);

/// When brokers were fenced that had not said that they would stop.
#[derive(Debug, Default)]
pub(super) struct Departures(Mutex<HashMap<i32, Instant>>);

impl Departures {
    /// Compares an image with the one before.
    pub(super) fn note(&self, before: &ClusterImage, after: &ClusterImage, now: Instant) {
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
    /// Returns when other brokers lead what those have led that have just ended.
    pub(crate) async fn elections(&self) {
        let fetchers = self.partitions.fetchers();
        if !fetchers.are_needed() {
            return;
        }
        // The fetcher may learn of the end in the same moment as the client.
        tokio::task::yield_now().await;
        let lost = || fetchers.lost_within(ELECTION_MAX);
        if lost().is_empty() {
            return;
        }
        let is_fenced =
            |image: &ClusterImage, id| image.brokers.get(&id).is_none_or(|it| it.fenced);
        let elected = self
            .partitions
            .applied_so(|image| lost().into_iter().all(|id| is_fenced(image, id)));
        // The broker may live, and only the connection have ended.
        let _ = tokio::time::timeout(ELECTION_MAX, elected).await;
    }

    /// Is the broker in the list that clients get?
    pub(crate) fn is_listed(&self, broker: &cluster::Broker) -> bool {
        let session = self.fixed_config.broker_session_timeout;
        !broker.fenced
            || self
                .departures
                .is_within(session, broker.id, Instant::now())
    }
}
