//! Metadata responses just after a broker has crashed or stopped.
//!
//! A client requests metadata from another broker as soon as its connection to a leader closes. The cluster needs some milliseconds longer
//! to elect the next leader. librdkafka waits a second before its next request, so the first response has to be right:
//!
//! - The response waits for the election if this broker has lost its own connection to that leader.
//! - The crashed broker stays in the list of brokers for `broker.session.timeout.ms`, the time that Apache Kafka takes to notice a crash.
//!   If one response removes both a broker and a leader, librdkafka needs another second to move its records.
//!
//! A broker that has stopped stays in the list for as long, but only for librdkafka. That hangs if its cached group coordinator leaves the
//! list (librdkafka#5511), and looks for another if it is merely down. Other clients would only send their admin requests there in vain.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use cluster::{self, ClusterImage};
use host::request::ClientSoftware;
use parking_lot::Mutex;

use crate::broker::Broker;

/// The longest wait for an election. It is enough even if the active controller has crashed too.
const ELECTION_MAX: Duration = Duration::from_millis(500);

/// The last fencing of each broker that has not been unfenced since.
#[derive(Debug, Default)]
pub(in crate::broker) struct Departures(Mutex<HashMap<i32, Departure>>);

#[derive(Debug, Clone, Copy)]
struct Departure {
    fenced_at: Instant,
    is_controlled_shutdown: bool,
}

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
                self.0.lock().remove(id);
            } else if served(id) {
                let departure = Departure {
                    fenced_at: now,
                    is_controlled_shutdown: broker.in_controlled_shutdown,
                };
                self.0.lock().insert(*id, departure);
            }
        }
    }
}

impl Broker {
    /// Waits until the leaders that this broker has just lost its connections to are fenced, and their partitions have new leaders.
    pub(crate) async fn elections(&self) {
        let fetchers = self.partitions().fetchers();
        if !fetchers.has_ever_followed() {
            return;
        }
        // The fetcher may notice the crash at the same moment as the client.
        tokio::task::yield_now().await;
        let lost = || fetchers.disconnected_leaders(ELECTION_MAX);
        if lost().is_empty() {
            return;
        }
        let is_fenced =
            |image: &ClusterImage, id| image.brokers.get(&id).is_none_or(|it| it.fenced);
        let elected = self
            .partitions()
            .wait_for_image(|image| lost().into_iter().all(|id| is_fenced(image, id)));
        // The leader may be alive, with only the connection lost.
        let _ = tokio::time::timeout(ELECTION_MAX, elected).await;
    }

    /// Whether Metadata responses list the broker for a client with this software.
    pub(crate) fn is_listed(
        &self,
        broker: &cluster::RegisteredBroker,
        software: ClientSoftware,
    ) -> bool {
        if !broker.fenced {
            return true;
        }
        let departure = self.membership.departures.0.lock().get(&broker.id).copied();
        departure.is_some_and(|it| {
            (!it.is_controlled_shutdown || software == ClientSoftware::Librdkafka)
                && it.fenced_at.elapsed() < self.fixed_config().broker_session_timeout
        })
    }
}
