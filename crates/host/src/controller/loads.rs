//! The brokers' reports of their load. The active controller requests them only while the balancer needs them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use balancer::load::{FEATURE, LoadReport, LoadReports};
use cluster::ClusterImage;
use network::clock;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// The greatest age of a report that counts, in ms.
pub(super) const AGE_MAX_MS: i64 = 60_000;

/// The longest wait for reports. Brokers hear of a request with their next heartbeat, which by default is due within two seconds.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct BrokerLoads {
    /// The last report of each broker, by broker id.
    received: watch::Sender<BTreeMap<i32, ReceivedReport>>,
    /// The time in ms before which reports are to be replaced.
    wanted_since: Mutex<Option<i64>>,
    /// The signal for the broker of this node, which may send no heartbeats.
    requested: Notify,
}

struct ReceivedReport {
    broker_epoch: i64,
    at: i64,
    report: Arc<LoadReport>,
}

impl BrokerLoads {
    /// Whether the response to a heartbeat requests a report from this broker.
    pub fn wants(&self, id: i32, broker_epoch: i64) -> bool {
        let since = *self.wanted_since.lock();
        since.is_some_and(|since| !is_since(self.received.borrow().get(&id), broker_epoch, since))
    }

    /// Returns when the broker of this node is to check [`Self::wants`].
    pub async fn requested(&self) {
        self.requested.notified().await;
    }

    /// Stores a broker's report. The caller has checked that the broker is registered in this epoch.
    pub fn take(&self, id: i32, broker_epoch: i64, report: LoadReport) {
        let at = clock::steady_now();
        let report = Arc::new(report);
        self.received.send_modify(|all| {
            all.insert(id, ReceivedReport { broker_epoch, at, report });
        });
    }

    /// Requests new reports in place of those that are older than `age_ms`.
    pub(super) fn request(&self, age_ms: i64) {
        let mut since = self.wanted_since.lock();
        *since = since.max(Some(clock::steady_now() - age_ms));
        self.requested.notify_one();
    }

    /// Waits until no active broker's report is older than `age_ms`, or for a few seconds.
    pub(super) async fn wait(&self, image: &ClusterImage, age_ms: i64) {
        self.request(age_ms);
        let since = clock::steady_now() - age_ms;
        let are_fresh = |received: &BTreeMap<i32, ReceivedReport>| {
            let mut reporting = image
                .brokers
                .values()
                .filter(|it| it.is_active() && it.features.contains_key(FEATURE));
            reporting.all(|it| is_since(received.get(&it.id), it.epoch, since))
        };
        // The balancer names a broker whose report is missing.
        let _ = tokio::time::timeout(WAIT_MAX, self.received.subscribe().wait_for(are_fresh)).await;
    }

    /// Returns the reports that still count, and forgets the others.
    pub(super) fn current(&self, image: &ClusterImage) -> LoadReports {
        let since = clock::steady_now() - AGE_MAX_MS;
        self.received.send_if_modified(|all| {
            all.retain(|id, it| {
                image.brokers.get(id).is_some_and(|broker| broker.epoch <= it.broker_epoch)
                    && since <= it.at
            });
            false
        });
        let received = self.received.borrow();
        received.iter().map(|(id, it)| (*id, Arc::clone(&it.report))).collect()
    }

    pub(super) fn forget(&self) {
        *self.wanted_since.lock() = None;
        self.received.send_replace(BTreeMap::new());
    }
}

fn is_since(received: Option<&ReceivedReport>, broker_epoch: i64, since: i64) -> bool {
    received.is_some_and(|it| it.broker_epoch == broker_epoch && since <= it.at)
}
